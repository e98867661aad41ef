"""The receipt for a till's last top-up, from a real device."""

import pytest

from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.errors import LocalError
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import Order, SaleBody, Tender, open_amount_line
from mesh.payments.entries.supplement import Supplement
from mesh.payments.entries.tap_body import AbortBody
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.currency import Currency
from mesh.payments.running.device import open_device
from mesh.payments.views.wristbands.number import wristband_number
from reader.register.commands import Register
from reader.register.drawer import load_drawer
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.rules import config_log


class Till:
    def __init__(self, directory):
        venue = Venue()
        enrolled = venue.device("Entrance", Role.TILL)
        self.directory, self.log, self.band = (
            enrolled.write_directory(directory),
            LogWriter(enrolled),
            Wristband(venue, 1),
        )
        store_logs(self.directory, config_log(venue))

    async def tap(self, operation, amount_minor, supplement=None):
        tap = self.band.tap(self.log, operation, amount_minor)
        async with open_device(self.directory) as device:
            if supplement is not None:
                await device.append(Lane.MONEY, Kind.SUPPLEMENT, supplement.encode())
            await device.append(Lane.MONEY, Kind.TAP, tap.encode())
        return tap

    async def append(self, kind, body):
        async with open_device(self.directory) as device:
            await device.append(Lane.MONEY, kind, body.encode())

    async def execute(self, command):
        """Return the reply's text, or the reason for a refusal."""
        async with open_device(self.directory) as device:
            register = Register(device, await load_drawer(device), lambda: Currency("EUR", 2), None)
            try:
                return " ".join((await register.execute(command)).text.split())
            except LocalError as error:
                return str(error)


@pytest.fixture
def till(tmp_path):
    return Till(tmp_path / "till")


@pytest.mark.parametrize(
    ("supplement", "payment"),
    [
        (None, "Cash 20.02"),
        (Supplement(0, rounding_minor=-2), "Rounding -0.02 Cash 20.00"),
        (Supplement(0, PaymentMethod.CARD), "Card 20.02"),
    ],
)
async def test_receipt_has_the_number_the_payment_and_the_balance(till, supplement, payment):
    await till.tap(Operation.ISSUE, 500)
    await till.tap(Operation.TOP_UP, 2002, supplement)
    text = await till.execute("receipt topup")
    assert text.startswith("Riverside Entrance ")
    assert f"Wristband {wristband_number(till.band.card)} Top-up EUR 20.02 {payment} New balance 25.02" in text


async def test_only_a_completed_top_up_has_a_receipt(till):
    await till.tap(Operation.ISSUE, 0)
    assert "no top-up has been made" in await till.execute("receipt top up")
    await till.tap(Operation.TOP_UP, 500)
    await till.tap(Operation.REFUND, 300)
    aborted = await till.tap(Operation.TOP_UP, 900)
    await till.append(Kind.ABORT, AbortBody(aborted.tap_id, record_hash(aborted.written)))
    assert "Top-up EUR 5.00" in await till.execute("receipt topup")
    assert "no printer" in await till.execute("print topup")


async def test_receipt_alone_does_not_show_an_earlier_guests_access_code(till):
    await till.tap(Operation.ISSUE, 500)
    till.band = Wristband(Venue(), 2)
    await till.tap(Operation.ISSUE, 0)
    for command in ("receipt", "print"):
        assert "the last transaction has no receipt" in await till.execute(command)
    assert "Top-up EUR 5.00" in await till.execute("receipt topup")


async def test_receipt_alone_means_the_last_sale_if_there_is_one(till):
    await till.tap(Operation.ISSUE, 500)
    assert "Top-up receipt" in await till.execute("receipt")
    order = Order(b"", 0, 0, 0, (open_amount_line(650),))
    await till.append(Kind.SALE, SaleBody(1, bytes(16), order, (Tender(PaymentMethod.CASH, 650, b""),)))
    await till.tap(Operation.TOP_UP, 900)
    assert "Receipt 1" in await till.execute("receipt")
