"""Corrections of a top-up on a real device: the cap, and a card refund that a restore interrupted."""

import pytest

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.currency import Currency
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.entries.adjustment import Adjustment
from mesh.entries.payment_methods import PaymentMethod
from mesh.entries.supplement import Supplement
from mesh.replication.events import BatchImported
from mesh.shell.devices.device import open_device
from mesh.views.config.automerge_document import ConfigFields, make_initial_change
from reader.register.drawer import RegisterError
from reader.register.last_top_up import build_correction
from reader.register.recovery import open_recovery
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Venue, Wristband

EUR = Currency("EUR", 2)


@pytest.fixture
def till(tmp_path):
    """Return a till's directory, a log with its key, and a wristband."""
    venue = Venue()
    enrolled, office = (
        venue.device("Entrance", Role.TILL),
        LogWriter(venue.device("Office", Role.MANAGER), Lane.CONTROL),
    )
    fields = ConfigFields("Test", "EUR", 2, ("north",), 5000, venue.root.venue_id[:4], bytes(16))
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


@pytest.mark.parametrize(
    ("method", "has_later_tap", "is_reminded"),
    [(PaymentMethod.CARD, False, True), (PaymentMethod.CARD, True, False), (PaymentMethod.CASH, False, False)],
)
async def test_restored_till_names_a_card_refund_that_may_be_open(till, method, has_later_tap, is_reminded):
    directory, log, band = till
    log.append(Kind.ADJUSTMENT, Adjustment(band.issue(log, 3000).tap_id).encode())
    log.append(Kind.SUPPLEMENT, Supplement(0, method).encode())
    band.tap(log, Operation.PAYOUT, 3000)
    if has_later_tap:
        band.top_up(log, 700)
    async with open_device(directory) as device:
        recovery = await open_recovery(device, 0)
        device.post(BatchImported(parse_genesis(log.entries[0], device.root), validate_batch(log.log_id, log.entries)))
        (alert,) = recovery.alerts()
    assert ("voided top-up, EUR 30.00, was refunded" in alert.text) == is_reminded
