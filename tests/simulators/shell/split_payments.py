"""Scripted split payments against the production tap loop, resumed after every power cut.

Unlike in :mod:`mesh.testing.venue_sim.split_payments`, staff makes no random choices, so a test can cut the power at
each disk operation in turn and compare the results.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

import trio

from mesh.core.entry import Entry
from mesh.core.kinds import Operation
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.formats.wristband_id import card_id
from mesh.payments.running.device import Device
from mesh.shell.storage.store import BatchStore
from mesh.testing.venue_sim.cash_drawer import SimCashDrawer, awaits_serving, reconcile_register
from reader.orders.intent import Basket, Intent
from reader.orders.order import CheckoutOrder
from reader.orders.saved_order import split_intent_rows
from reader.payments.handler import Pay
from reader.program.tap_loop import TapLoop
from reader.register.own_sales import newest_first
from reader.tap import events
from reader.tap.commands import BankCardResult, Command, NewOrder, VoidLastSale
from reader.tap.phases import Armed, AwaitingTerminal, ConfirmingCharge, ConfirmingServed, Idle, Unfinished
from tests.simulators.shell.checkout import CheckoutHardware, EmulatedWristband

POLLS_MAX: Final = 60
POLL_S: Final = 0.8
"""Two polls of the tap loop: enough to process a command and detect a removed wristband."""
VERDICT_TIMEOUT_S: Final = 4.0

type ScriptedPayment = EmulatedWristband | Pay


@dataclass(frozen=True, slots=True)
class RunningCheckout:
    """The checkout of a running process, as staff operates it."""

    terminal: TapLoop
    hardware: CheckoutHardware
    command: Callable[[Command], None]
    is_up: Callable[[], bool] = lambda: True


@dataclass(slots=True)
class InstantCardTerminal:
    """A bank card terminal that charges immediately but may fail to respond."""

    responds: Callable[[], bool] = lambda: True
    charged_minor: int = 0
    has_charged: bool = False
    """The result of the latest request, as shown on the display."""

    def charge(self, request: events.RequestCardPayment, command: Callable[[Command], None]) -> None:
        self.charged_minor += request.amount_minor
        self.has_charged = True
        if self.responds():
            command(BankCardResult(events.CardCharged(b"***1234 77"), request.request))


@dataclass(slots=True)
class SimCashier:
    """A bar's staff, with the drawer and bank card terminal. They persist across restarts."""

    card_id_key: bytes
    drawer: SimCashDrawer = field(default_factory=SimCashDrawer)
    card_terminal: InstantCardTerminal = field(default_factory=InstantCardTerminal)
    cash_requested_minor: int = 0
    _seen: int = 0

    def read_new_screens(self, screens: Sequence[events.Screen]) -> list[events.Screen]:
        """Act on the screens not yet seen, and return them. `screens` must cover all of the device's processes."""
        new = list(screens[self._seen :])
        self._seen = len(screens)
        for screen in new:
            self.card_terminal.charged_minor -= self.drawer.on_screen(screen)
        return new

    def wristband_id_of(self, band: EmulatedWristband) -> bytes:
        return card_id(self.card_id_key, band.image.uid, band.image.serial)

    async def reconcile(self, device: Device) -> list[str]:
        """Return the discrepancies between the register's log and the money handled."""
        logs = [device.node.frontier.logs[log_id] for log_id in device.own_logs]

        def read(store: BatchStore) -> list[Entry]:
            return list(newest_first(logs, store.read_entries))[::-1]

        entries = await device.read_store(logs[0].log_id, read)
        _, partial_order = split_intent_rows(await device.read_own(lambda store: store.intents()))
        return list(reconcile_register(self.drawer, self.card_terminal.charged_minor, entries, partial_order))


@dataclass(slots=True)
class ScriptedOrder:
    """An order and its payments. A wristband pays `part_minor`, or the remainder if it is the last payment."""

    amount_minor: int
    payments: Sequence[ScriptedPayment]
    part_minor: int = 0
    is_void: bool = False
    """True to void the last sale instead of ringing up an order."""
    is_over: bool = False
    _nonces: set[bytes] = field(default_factory=set)
    """The nonce of each attempt. An order lost in a power cut is rung up again."""

    async def complete(
        self, checkout: RunningCheckout, staff: SimCashier, screens: Callable[[], Sequence[events.Screen]]
    ) -> bool:
        """Continue the order until it is shown as complete. Return False if the process ends first."""
        checkout.terminal.ask_card_terminal = lambda request: staff.card_terminal.charge(request, checkout.command)
        for _ in range(POLLS_MAX):
            await trio.sleep(POLL_S)
            if not checkout.is_up():
                return False
            completed = {_completed_nonce(screen) for screen in staff.read_new_screens(screens())}
            self.is_over = self.is_over or not completed.isdisjoint(self._nonces)
            if await self._step(checkout, staff):
                return True
        raise AssertionError(f"the order is stuck in phase {checkout.terminal.machine.phase}")

    async def _step(self, checkout: RunningCheckout, staff: SimCashier) -> bool:
        """Take the next action that the screen asks for. Return True if the order is finished."""
        machine = checkout.terminal.machine
        if awaits_serving(machine):
            checkout.command(events.Served())
            return False
        match machine.phase:
            case AwaitingTerminal():
                checkout.command(events.Cancel())
            case ConfirmingCharge():
                checkout.command(events.CardCharged() if staff.card_terminal.has_charged else events.CardNotCharged())
            case ConfirmingServed():
                checkout.command(events.NotServed())
            case Unfinished(intent=intent):
                await self._present(checkout, staff, intent.card)
            case (
                Armed(basket=Basket(order=CheckoutOrder() as order))
                | Idle(unpaid=Basket(order=CheckoutOrder() as order))
            ):
                await self._pay(checkout, staff, order)
            case _ if self.is_over:
                return True
            case _:
                checkout.command(VoidLastSale() if self.is_void else NewOrder(Operation.SALE, self.amount_minor))
        return False

    async def _pay(self, checkout: RunningCheckout, staff: SimCashier, order: CheckoutOrder) -> None:
        """Make the next payment or refund."""
        self._nonces.add(order.nonce)
        if order.refunds_due:
            await self._refund(checkout, staff, order)
            return
        payment = self.payments[min(len(order.payments), len(self.payments) - 1)]
        is_last = len(order.payments) >= len(self.payments) - 1
        match payment:
            case Pay(PaymentMethod.CASH, amount_minor=handed):
                due = order.remaining_minor if is_last or handed is None else handed
                due = staff.drawer.in_coins(due)
                staff.cash_requested_minor += due - staff.drawer.on_counter_minor
                staff.drawer.on_counter_minor = due
                checkout.command(Pay(PaymentMethod.CASH, due))
            case Pay(PaymentMethod.CARD):
                staff.card_terminal.has_charged = False
                checkout.command(payment)
            case Pay():
                checkout.command(payment)
            case EmulatedWristband() as band:
                checkout.command(Pay(PaymentMethod.WRISTBAND, None if is_last else self.part_minor))
                await trio.sleep(POLL_S)
                await self._present(checkout, staff, staff.wristband_id_of(band))

    async def _refund(self, checkout: RunningCheckout, staff: SimCashier, order: CheckoutOrder) -> None:
        if order.refunds_due[0].card:
            if isinstance(checkout.terminal.machine.phase, Idle):
                checkout.command(Pay(PaymentMethod.WRISTBAND))
                await trio.sleep(POLL_S)
            await self._present(checkout, staff, order.refunds_due[0].card)
        else:
            staff.card_terminal.has_charged = False
            checkout.command(Pay(order.refunds_due[0].kind))

    async def _present(self, checkout: RunningCheckout, staff: SimCashier, band_id: bytes) -> None:
        """Present the requested wristband, or cancel if it belongs to an earlier guest."""
        bands = (payment for payment in self.payments if isinstance(payment, EmulatedWristband))
        band = next((band for band in bands if staff.wristband_id_of(band) == band_id), None)
        if band is None:
            checkout.command(events.Cancel())
            return
        since = len(checkout.hardware.screens)
        checkout.hardware.present(band)
        await checkout.hardware.wait_for_verdict(since, VERDICT_TIMEOUT_S)
        checkout.hardware.remove_wristband()


def _completed_nonce(screen: events.Screen) -> bytes:
    """Return the nonce of the order that a screen shows as paid or refunded, or b"" if there is none."""
    match screen:
        case events.OrderSettled(order=order) | events.Green(intent=Intent(order=CheckoutOrder() as order)):
            return order.nonce
        case events.Amber(notice=notice, order=CheckoutOrder() as order) if (
            order.is_settled or notice is events.TapNotice.PAID_BEFORE_RESTART
        ):
            return order.nonce
        case _:
            return b""
