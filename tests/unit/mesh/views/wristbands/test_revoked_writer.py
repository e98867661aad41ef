"""A record written by a revoked reader is accepted only if a valid entry confirms it."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.currency import Currency
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.entries.wristband_record import key_id, record_hash
from mesh.shell.devices.device import Device, open_device
from mesh.shell.storage.store import BatchStore, Durability
from mesh.views.wristbands.view import WristbandStanding
from reader.card import ValidWristband
from reader.program.app import identity_of
from reader.tap.venue_views import ANY_WRITER, VenueViews
from reader.wristbands.authorisation import AuthorisingDevice as Asking
from reader.wristbands.authorisation import DeclineReason, PresentedWristband, TapRefusal, TapRequest, authorise
from reader.wristbands.decline_text import GO_TO_TILL
from reader.wristbands.terms import VenueTerms
from tests.factory import NO_DOCUMENT, LogWriter, Venue, Wristband
from tests.harness import runs_of

VENUE = Venue("Revoked writer")
BAR, GONE = VENUE.device("bar", Role.READER), VENUE.device("gone", Role.READER)
TILL = VENUE.device("till", Role.TILL)


class Counter:
    """Bar `bar` holds what a till issued, and what the reader that is gone sold: 6.50, then 7.00."""

    def __init__(self, device: Device) -> None:
        self.device = device
        self.venue = VenueViews(device.views, lambda log_id: log_id.hex())

    async def revoke(self, seq: int, number: int = 1) -> None:
        body = VENUE.revocation(GONE, (SOLD, seq), number=number)
        await self.device.append(Lane.CONTROL, Kind.REVOCATION, body)

    def standing(self, band: Wristband) -> WristbandStanding:
        record = band.record
        assert record is not None
        writer = record.reader if band.mac_key is None else ANY_WRITER
        return self.venue.standing(band.card, record_hash(band.sealed), record.parent, bytes(16), writer)

    def sale(self, band: Wristband) -> object:
        """What becomes of a sale of 1.00."""
        record = band.record
        assert record is not None
        shown = ValidWristband(record, band.sealed, idle=0, previous=None)
        terms = VenueTerms(band.event, bytes(16), Currency("EUR", 2), 5000, NO_DOCUMENT)
        presented = PresentedWristband(band.card, shown, self.standing(band))
        asking = Asking(identity_of(self.device).roles, key_id(BAR.public_key))
        return authorise(TapRequest(Operation.SALE, 100), presented, terms, asking, self.venue.name_of)


ISSUED, SOLD = LogWriter(TILL), LogWriter(GONE)
BAND = Wristband(VENUE, 1)
BAND.issue(ISSUED, 5000)
BAND.sell(SOLD, 650)
INSIDE = BAND.clone()
BAND.sell(SOLD, 700)


@pytest.fixture
async def counter(tmp_path: Path) -> AsyncIterator[Counter]:
    directory = BAR.write_directory(tmp_path / "bar")
    store = BatchStore(directory / "replica.db", Durability.PROCESS)
    with store.transaction():
        for log in (ISSUED, SOLD):
            store.add_log(log.log_id, log.entries[0])
            store.add_branch(log.log_id, 0, 0, bytes(32), parent=None, attached=True)
            for run in runs_of(log):
                store.append_batch(run, 0, verified=True)
    store.close()
    async with open_device(directory, zone="north") as device:
        yield Counter(device)


@pytest.mark.proves("M7")
async def test_record_beyond_the_cutoff_is_unknown_and_counts_again_with_a_raised_cutoff(counter: Counter) -> None:
    assert not isinstance(counter.sale(BAND), TapRefusal)
    await counter.revoke(1)
    refusal = counter.sale(BAND)
    assert isinstance(refusal, TapRefusal)
    assert refusal.reason is DeclineReason.UNVOUCHED
    assert "Nothing was charged" in refusal.staff
    assert refusal.attendee == GO_TO_TILL
    assert refusal.taps == ()
    await counter.revoke(2, number=2)
    assert not isinstance(counter.sale(BAND), TapRefusal)


@pytest.mark.proves("M7")
async def test_record_whose_tap_is_inside_the_cutoff_is_served_though_its_writer_is_revoked(counter: Counter) -> None:
    await counter.revoke(1)
    assert counter.standing(INSIDE).unvouched is None
    assert not isinstance(counter.sale(INSIDE), TapRefusal)


@pytest.mark.proves("M7")
async def test_balance_that_a_stolen_key_made_up_buys_nothing(counter: Counter) -> None:
    await counter.revoke(2)
    forged = BAND.clone()
    forged.tap(LogWriter(GONE, number=9), Operation.TOP_UP, 100_000)
    refusal = counter.sale(forged)
    assert isinstance(refusal, TapRefusal)
    assert refusal.reason is DeclineReason.UNVOUCHED


@pytest.mark.proves("B10")
async def test_made_up_balance_behind_a_false_sale_ends_only_with_a_cut_from_before_the_theft(counter: Counter) -> None:
    """A sale that counts vouches for the record that it wrote, and nobody asks where the one before came from."""
    forged, log = Wristband(VENUE, 8), LogWriter(GONE, number=8)
    forged.issue(log, 100_000)
    forged.sell(log, 1)
    counter.device.views.fold(validate_batch(log.log_id, log.entries), parse_genesis(log.entries[0], VENUE.root), None)
    cuts = {"all that is held": [(SOLD, 2), (log, 2)], "before the theft": [(SOLD, 2)]}
    taken = {}
    for number, (name, cut) in enumerate(cuts.items(), start=1):
        await counter.device.append(Lane.CONTROL, Kind.REVOCATION, VENUE.revocation(GONE, *cut, number=number))
        taken[name] = not isinstance(counter.sale(forged), TapRefusal)
    assert taken == {"all that is held": True, "before the theft": False}


@pytest.mark.proves("M7")
async def test_once_a_device_is_revoked_a_record_under_a_mac_is_taken_only_with_the_entry_of_its_tap(
    counter: Counter,
) -> None:
    """Every device has the key: a stolen one could write any balance in anybody's name."""
    small = Wristband(VENUE, 7, mac_key=b"m" * 16)
    issued = LogWriter(TILL, number=5)
    small.issue(issued, 5000)
    assert not isinstance(counter.sale(small), TapRefusal)
    await counter.revoke(2)
    refusal = counter.sale(small)
    assert isinstance(refusal, TapRefusal) and refusal.reason is DeclineReason.UNVOUCHED
    assert "may have been last written by gone" in refusal.staff
    counter.device.views.fold(
        validate_batch(issued.log_id, issued.entries), parse_genesis(issued.entries[0], VENUE.root), None
    )
    assert not isinstance(counter.sale(small), TapRefusal)


@pytest.mark.proves("M7")
async def test_reader_that_hears_of_its_own_revocation_sells_nothing_more(counter: Counter) -> None:
    assert identity_of(counter.device).roles == {Role.READER}
    await counter.device.append(Lane.CONTROL, Kind.REVOCATION, VENUE.revocation(BAR))
    refusal = counter.sale(INSIDE)
    assert isinstance(refusal, TapRefusal)
    assert refusal.reason is DeclineReason.NOT_THIS_DEVICES_ROLE
