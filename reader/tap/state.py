"""The tap machine's state, what a step may look at, and how an intent ends; `tap.py` has the rules."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Final, TypeAlias

from mesh.entries.sale import PaymentMethod
from mesh.views.register.vouchers import Redemption
from reader.orders.intent import Basket, Intent, OpenIntent, next_basket
from reader.orders.order import CheckoutOrder
from reader.orders.saved_order import SavedOrder
from reader.tap import events
from reader.tap.phases import Aborting, Armed, AwaitingTerminal, Committing, ConfirmingCharge, Idle, Phase, Unfinished
from reader.wristbands.authorisation import AuthorisingDevice, PresentedWristband
from reader.wristbands.statement import MiniStatement, empty_statement
from reader.wristbands.terms import VenueTerms


@dataclass(frozen=True, slots=True)
class PendingVoucher:
    """A voucher that is worth more than was due of an order when staff was asked about it."""

    number: str
    value_minor: int
    nonce: bytes
    """Of the order."""
    due_minor: int

    def is_for(self, rung: CheckoutOrder) -> bool:
        """Whether it is the same order, and as much of it is due."""
        return (rung.nonce, rung.remaining_minor) == (self.nonce, self.due_minor)


@dataclass(frozen=True, slots=True)
class TapState:
    """One terminal: its phase, and every durable intent whose end nobody has seen (the phase's own among them)."""

    phase: Phase
    open_intents: tuple[OpenIntent, ...]
    last_sale: CheckoutOrder | None = None
    """The last sale here, with what paid it, until it is taken back."""
    partial: SavedOrder | None = None
    """The order of which a part is paid, or may be: no other one begins before it is over."""
    terminal_requests: int = 0
    """How often the card terminal was asked since the start."""
    last_charged_request: int = 0
    """The newest of these requests that is known to have charged a card."""
    pending_voucher: PendingVoucher | None = None

    @property
    def tap_id(self) -> bytes:
        """The tap id of the order at the counter; empty when there is none."""
        match self.phase:
            case Armed(basket=basket) | AwaitingTerminal(basket=basket) | ConfirmingCharge(basket=basket):
                return basket.tap_id
            case Unfinished(intent=intent):
                return intent.tap_id
            case _:
                return b""


@dataclass(frozen=True, slots=True)
class TapContext:
    """What a step may look at: the clock (microseconds, monotonic), the venue's terms, this device, names."""

    now_us: int
    terms: VenueTerms | None
    device: AuthorisingDevice
    name_of: Callable[[bytes], str]
    account_of: Callable[[PresentedWristband], MiniStatement] = empty_statement
    """What the merged logs and the wristband say about the money on it; asked when there is no order."""
    storage_obstacle: Callable[[], str | None] = lambda: None
    """Why this device can keep no order now, for staff; None where it can."""
    voucher_uses: Callable[[bytes], Sequence[Redemption]] = lambda number: ()
    """The sales that the voucher with these digits paid, as far as the merged logs say."""


Transition: TypeAlias = tuple[TapState, tuple[events.Effect, ...]]


def commit(machine: TapState, intent: Intent, began_us: int, armed: Basket | None) -> Transition:
    return replace(machine, phase=Committing(intent, began_us, armed)), (events.CommitEntry(intent),)


def abort(machine: TapState, phase: Aborting) -> Transition:
    return replace(machine, phase=phase), (events.AbortEntry(phase.intent),)


def close_intent(machine: TapState, intent: Intent, armed: Basket | None, around: TapContext) -> Transition:
    rest = tuple(one for one in machine.open_intents if one.intent.tap_id != intent.tap_id)
    phase = Armed(armed, around.now_us) if armed else idle_phase(machine, around)
    return replace(machine, phase=phase, open_intents=rest), (events.DropIntent(intent.tap_id),)


def idle_phase(machine: TapState, around: TapContext) -> Idle:
    """No wristband is awaited; what is half paid is not forgotten."""
    is_over = machine.partial is None or machine.partial.order.is_settled
    return Idle() if is_over or machine.partial is None else Idle(next_basket(machine.partial.order), around.now_us)


GOES_BACK: Final = {
    PaymentMethod.WRISTBAND: events.TapNotice.ONLY_WRISTBAND,
    PaymentMethod.CARD: events.TapNotice.ONLY_CARD,
    PaymentMethod.CASH: events.TapNotice.ONLY_CASH,
    PaymentMethod.VOUCHER: events.TapNotice.ONLY_VOUCHER,
    PaymentMethod.GIVEN: events.TapNotice.ONLY_CASH,
}
"""What is said where money goes back, by what paid it."""


def armed_notice(
    basket: Basket,
    before: events.PreviousOrder = events.NO_PREVIOUS_ORDER,
    usual: events.TapNotice = events.TapNotice.ARMED,
) -> events.Amber:
    """An order waits from now on."""
    return order_notice(usual if basket.refund_method is None else GOES_BACK[basket.refund_method], basket, before)


def order_notice(
    notice: events.TapNotice, order: Basket | Intent, before: events.PreviousOrder = events.NO_PREVIOUS_ORDER
) -> events.Amber:
    note = order.note if isinstance(order, Basket) and notice is events.TapNotice.ARMED else ""
    rung = order.order if order.order is not None and order.order.payments else None
    return events.Amber(notice, order.tap_id, order.operation, order.amount_minor, before, note, rung)
