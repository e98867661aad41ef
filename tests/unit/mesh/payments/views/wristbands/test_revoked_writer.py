"""A record written by a revoked reader is accepted if a valid entry confirms it, or its account covers it."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.wristband_record import key_id, record_hash
from mesh.payments.formats.currency import Currency
from mesh.payments.running.device import Device, open_device
from mesh.payments.views.wristbands.standing import WristbandStanding
from mesh.shell.storage.store import BatchStore, Durability
from reader.card import ValidWristband
from reader.program.app import identity_of
from reader.tap.venue_views import VenueViews
from reader.wristbands.authorisation import (
    AuthorisingDevice,
    DeclineReason,
    PresentedWristband,
    TapRefusal,
    authorise,
)
from reader.wristbands.decline_text import GO_TO_TILL
from reader.wristbands.order_checks import TapRequest
from reader.wristbands.terms import VenueTerms
from tests.support.factory import NO_DOCUMENT, LogWriter, Venue, Wristband
from tests.support.replication.network import runs_of
from tests.support.rules import config_log
from tests.support.wording import Effect

VENUE = Venue("Revoked writer")
BAR, STOLEN = VENUE.device("bar", Role.READER), VENUE.device("gone", Role.READER)
TILL = VENUE.device("till", Role.TILL)


class Checkout:
    """A bar that has replicated a till's issue and a stolen reader's sales of 6.50 and 7.00."""

    def __init__(self, device: Device) -> None:
        self.device = device
        self.venue = VenueViews(device.views, lambda log_id: log_id.hex(), has_peers=lambda: False)

    async def revoke(self, seq: int, number: int = 1) -> None:
        body = VENUE.revocation(STOLEN, (SOLD, seq), number=number)
        await self.device.append(Lane.CONTROL, Kind.REVOCATION, body)

    def standing(self, band: Wristband) -> WristbandStanding:
        record = band.record
        assert record is not None
        writer = record.reader if band.mac_key is None else None
        return self.venue.standing(band.card, record_hash(band.sealed), record.parent, bytes(16), writer)

    def sale(self, band: Wristband) -> object:
        """Authorise a sale of 1.00."""
        record = band.record
        assert record is not None
        shown = ValidWristband(record, band.sealed, idle=0, previous=None)
        terms = VenueTerms(band.event, bytes(16), Currency("EUR", 2), 5000, NO_DOCUMENT)
        presented = PresentedWristband(
            band.card, shown, self.standing(band), self.venue.settlement_status(band.card, record)
        )
        device = AuthorisingDevice(identity_of(self.device).roles, key_id(BAR.public_key))
        return authorise(TapRequest(Operation.SALE, 100), presented, terms, device, self.venue.name_of)


CONFIG = config_log(VENUE)
ISSUED, SOLD = LogWriter(TILL), LogWriter(STOLEN)
BAND = Wristband(VENUE, 1)
BAND.issue(ISSUED, 5000)
BAND.sell(SOLD, 650)
INSIDE = BAND.clone()
BAND.sell(SOLD, 700)


@pytest.fixture
async def checkout(tmp_path: Path) -> AsyncIterator[Checkout]:
    directory = BAR.write_directory(tmp_path / "bar")
    store = BatchStore(directory / "replica.db", Durability.PROCESS)
    with store.transaction():
        for log in (CONFIG, ISSUED, SOLD):
            store.add_log(log.log_id, log.entries[0])
            store.add_branch(log.log_id, 0, 0, bytes(32), parent=None, attached=True)
            for batch in runs_of(log):
                store.append_batch(batch, 0, verified=True)
    store.close()
    async with open_device(directory, zone="north") as device:
        yield Checkout(device)


@pytest.mark.proves("M7")
async def test_record_after_the_cutoff_pays_because_its_account_covers_it(checkout: Checkout) -> None:
    await checkout.revoke(1)
    assert checkout.standing(BAND).unvouched == "gone"
    assert not isinstance(checkout.sale(BAND), TapRefusal)
    await checkout.revoke(2, number=2)
    assert checkout.standing(BAND).unvouched is None


@pytest.mark.proves("M7")
async def test_record_inside_the_cutoff_is_accepted(checkout: Checkout) -> None:
    await checkout.revoke(1)
    assert checkout.standing(INSIDE).unvouched is None
    assert not isinstance(checkout.sale(INSIDE), TapRefusal)


@pytest.mark.proves("M7")
async def test_balance_forged_with_a_revoked_key_is_declined(checkout: Checkout) -> None:
    await checkout.revoke(2)
    forged = BAND.clone()
    forged.tap(LogWriter(STOLEN, number=9), Operation.TOP_UP, 100_000)
    refusal = checkout.sale(forged)
    assert isinstance(refusal, TapRefusal)
    assert refusal.reason is DeclineReason.UNVOUCHED
    assert Effect.NOTHING_CHARGED in refusal.staff
    assert refusal.attendee == GO_TO_TILL
    assert refusal.taps == ()


@pytest.mark.proves("B10")
async def test_forged_balance_behind_a_sale_needs_a_cutoff_before_the_theft(checkout: Checkout) -> None:
    """A valid sale confirms the record that it wrote, whatever the origin of the previous record."""
    forged, log = Wristband(VENUE, 8), LogWriter(STOLEN, number=8)
    forged.issue(log, 100_000)
    forged.sell(log, 1)
    checkout.device.views.fold(validate_batch(log.log_id, log.entries), parse_genesis(log.entries[0], VENUE.root), None)
    cutoffs = {"all stored entries": [(SOLD, 2), (log, 2)], "before the theft": [(SOLD, 2)]}
    accepted = {}
    for number, (name, cutoff) in enumerate(cutoffs.items(), start=1):
        await checkout.device.append(Lane.CONTROL, Kind.REVOCATION, VENUE.revocation(STOLEN, *cutoff, number=number))
        accepted[name] = not isinstance(checkout.sale(forged), TapRefusal)
    assert accepted == {"all stored entries": True, "before the theft": False}


async def test_mac_record_of_a_cancelled_tap_pays_after_an_unrelated_revocation(checkout: Checkout) -> None:
    small, till = Wristband(VENUE, 7, mac_key=b"m" * 16), LogWriter(TILL, number=5)
    small.issue(till, 5000)
    torn = small.tap(LogWriter(TILL, number=6), Operation.PAYOUT, 100)
    till.abort(torn.tap_id, torn.written)
    checkout.device.views.fold(
        validate_batch(till.log_id, till.entries), parse_genesis(till.entries[0], VENUE.root), None
    )
    await checkout.revoke(2)
    assert not isinstance(checkout.sale(small), TapRefusal)


@pytest.mark.proves("M7")
async def test_after_a_revocation_mac_records_need_a_known_top_up(
    checkout: Checkout,
) -> None:
    """Every device has the key: a stolen one could write any balance in anybody's name."""
    small = Wristband(VENUE, 7, mac_key=b"m" * 16)
    issued = LogWriter(TILL, number=5)
    small.issue(issued, 5000)
    assert not isinstance(checkout.sale(small), TapRefusal)
    await checkout.revoke(2)
    refusal = checkout.sale(small)
    assert isinstance(refusal, TapRefusal) and refusal.reason is DeclineReason.UNVOUCHED
    assert "cannot confirm" in refusal.staff
    checkout.device.views.fold(
        validate_batch(issued.log_id, issued.entries), parse_genesis(issued.entries[0], VENUE.root), None
    )
    assert not isinstance(checkout.sale(small), TapRefusal)


@pytest.mark.proves("M7")
async def test_revoked_reader_stops_selling(checkout: Checkout) -> None:
    assert identity_of(checkout.device).roles == {Role.READER}
    await checkout.device.append(Lane.CONTROL, Kind.REVOCATION, VENUE.revocation(BAR))
    refusal = checkout.sale(INSIDE)
    assert isinstance(refusal, TapRefusal)
    assert refusal.reason is DeclineReason.NOT_THIS_DEVICES_ROLE
