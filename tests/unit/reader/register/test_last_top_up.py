"""Corrections of a top-up on a real device: the cap, and a card refund that a restore interrupted."""

from copy import replace

import pytest

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.card_refund import CardRefund, RefundState
from mesh.payments.formats.currency import Currency
from mesh.payments.running.device import open_device
from mesh.payments.views.config.automerge_document import make_initial_change
from mesh.payments.views.night.card_refunds import card_refund_problems
from mesh.payments.views.night.wording import Wording
from mesh.replication.events import BatchImported
from reader.orders.saved_order import SavedOrder
from reader.payments.top_up_voids import refund_order
from reader.register.drawer import RegisterError
from reader.register.last_top_up import build_correction
from reader.register.recovery import open_recovery
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.rules import make_config

EUR = Currency("EUR", 2)


@pytest.fixture
def till(tmp_path):
    """Return a till's directory, a log with its key, and a wristband."""
    venue = Venue()
    enrolled, office = (
        venue.device("Entrance", Role.TILL),
        LogWriter(venue.device("Office", Role.MANAGER), Lane.CONTROL),
    )
    fields = make_config(event=venue.root.venue_id[:4])
    office.append(Kind.VENUE_CHANGE, make_initial_change(office.log_id, fields))
    directory = enrolled.write_directory(tmp_path / "till")
    store_logs(directory, office)
    return directory, LogWriter(enrolled), Wristband(venue, 1)


async def test_top_up_cannot_be_raised_above_the_cap(till):
    directory, log, band = till
    async with open_device(directory) as device:
        await device.append(Lane.MONEY, Kind.TAP, band.issue(log, 30_000).encode())
        assert (await build_correction(device, 50_000, EUR)).amount_minor == 20_000
        with pytest.raises(RegisterError, match=r"EUR 500\.01 is above the top-up limit of EUR 500\.00"):
            await build_correction(device, 50_001, EUR)


@pytest.mark.parametrize("outcome", [None, RefundState.REFUNDED, RefundState.PUT_BACK])
async def test_returned_entries_say_whether_a_card_refund_is_due(till, outcome):
    directory, log, _band = till
    due = CardRefund(bytes(16), RefundState.DUE, 3000)
    log.append(Kind.CARD_REFUND, due.encode())
    if outcome:
        log.append(Kind.CARD_REFUND, replace(due, state=outcome).encode())
    async with open_device(directory) as device:
        recovery = await open_recovery(device, 0)
        device.post(BatchImported(parse_genesis(log.entries[0], device.root), validate_batch(log.log_id, log.entries)))
        assert recovery.take_returned().finishes(SavedOrder(refund_order(due))) == bool(outcome)
        problems = [problem.text for problem in card_refund_problems(device.views, Wording(EUR, 0))]
    assert [text.split(",")[0] for text in problems] == (
        [] if outcome else ["A card refund of EUR 30.00 is still due at Entrance"]
    )
