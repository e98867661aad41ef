"""Taps and payments that are under way when a register learns of its revocation."""

import math
from unittest.mock import Mock

import pytest
import trio

from mesh.core.kinds import Kind, Operation, Role
from mesh.core.revocation import parse_revocation
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.running.device import open_device
from mesh.payments.service.program import Program, ProgramOptions
from mesh.shell.net.network import Network
from mesh.shell.system.output import Output
from reader.card import read_card
from reader.display.lines import format_line
from reader.orders.intent import next_basket
from reader.orders.order import order_for_amount
from reader.payments.handler import Pay
from reader.program.app import ScreenOptions, serve
from reader.program.equipment import EquipmentOptions
from reader.register.revocation import starts_payment
from reader.tap.events import Arm
from tests.support.deadline import DEADLINE_S
from tests.support.devices.replicas import store_logs
from tests.support.factory import Venue
from tests.support.register.checkout import EUR, greens, reds
from tests.support.rules import config_log


def revoke(world, bar):
    bar._counter._identity.trust.revoke(parse_revocation(world.venue.revocation(bar.signer), world.venue.root))


@pytest.mark.parametrize("operation", [Operation.SALE, Operation.TOP_UP])
@pytest.mark.parametrize("is_torn", [False, True])
def test_unwritten_wristband_is_left_usable(world, bar, operation, is_torn):
    chip = world.chip(2000)
    bar.ring(operation, 500)
    if is_torn:
        bar.hold(chip, torn_after=10)
    revoke(world, bar)
    assert "revoked" in format_line(reds(bar.hold(chip))[0], EUR)
    assert not bar.taps and not bar.stored
    other = world.counter("bar B")
    other.sale(100)
    assert greens(other.hold(chip))[0].balance_minor == 1900


def test_tap_that_reached_the_wristband_is_recorded(world, bar):
    chip = world.chip(2000)
    bar.sale(500)
    bar.hold(chip, away_after_write=True)
    revoke(world, bar)
    assert greens(bar.hold(chip)) and len(bar.taps) == 1


def test_cancelled_reissue_is_not_written_afterwards(world, bar):
    lost, new = world.chip(2000), world.chip(300)
    bar.ring(Operation.REISSUE, 2000, read_card(tuple(lost.slots), world.keys_by_id).record.encode())
    bar.hold(new, torn_after=10)
    bar.cancel()
    revoke(world, bar)
    before = list(new.slots)
    assert not greens(bar.hold(new)) and new.slots == before


def test_started_refund_may_be_completed_but_a_partly_paid_sale_may_not(world, bar):
    chip, cash = world.chip(2000), Pay(PaymentMethod.CASH)
    bar.happens(Arm(next_basket(order_for_amount(900, bytes(range(16)), 0))))
    bar.happens(Pay(PaymentMethod.CASH, 300))
    assert bar.machine.partial and starts_payment(cash, bar.machine)
    bar.hold(chip)
    bar.void_last()
    assert starts_payment(cash, bar.machine)
    bar.hold(chip)
    revoke(world, bar)
    assert not starts_payment(cash, bar.machine)
    bar.happens(cash)
    assert bar.machine.partial is None and len(bar.sales) == 2


class Console(Output):
    """A register's keyboard, and its replies to what is typed there."""

    def __init__(self):
        super().__init__(as_json=True)
        self._keyboard, self.typed = trio.open_memory_channel(0)
        self._send_reply, self._replies = trio.open_memory_channel(math.inf)

    def emit(self, event, text, /, **fields):
        if event in {"drawer", "amber", "paid", "refused"}:
            self._send_reply.send_nowait(event)

    reply = emit

    async def request(self, line):
        """Type a line, and return the name of the event that answers it."""
        with trio.fail_after(DEADLINE_S):
            await self._keyboard.send(line)
            return await self._replies.receive()


async def serve_without_antenna(device, console):
    options = ProgramOptions(device.identity.directory, None, None, (), False, None, as_json=True, until_eof=False)
    program = Program(device, Network(device, options.settings()), console, options, console.typed)
    await serve(program, Mock(), ScreenOptions(), EquipmentOptions("by hand", takes_wristbands=False), ())


async def test_revoked_register_takes_no_order_and_no_payment(tmp_path):
    venue, console = Venue(), Console()
    register, office = venue.device("bar", Role.READER), config_log(venue)
    office.append(Kind.REVOCATION, venue.revocation(register))
    directory = register.write_directory(tmp_path / "bar")
    store_logs(directory, office)
    async with open_device(directory) as device, trio.open_nursery() as nursery:
        nursery.start_soon(serve_without_antenna, device, console)
        assert await console.request("float 50") == "drawer"
        for line in ("sale 5", "cash", "card", "void"):
            assert await console.request(line) == "refused", line
        nursery.cancel_scope.cancel()
