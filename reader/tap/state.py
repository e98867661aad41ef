"""State and context of the tap machine, and the transitions that its modules share."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from mesh.core.kinds import Operation
from mesh.payments.formats.cash_rounding import NO_ROUNDING
from mesh.payments.views.register.vouchers import Redemption
from mesh.payments.views.tickets.credit import TicketCredit
from mesh.payments.views.wristbands.standing import WristbandStanding
from mesh.values import replace
from reader.card import record_of
from reader.orders.intent import Basket, Intent, OpenIntent, next_basket
from reader.orders.operations import TOP_UPS
from reader.orders.order import CheckoutOrder
from reader.orders.saved_order import SavedOrder
from reader.payments.handler import PendingPayment
from reader.payments.split import void_basket, wristband_payments
from reader.payments.table import HANDLERS
from reader.payments.top_up_voids import CARD_REFUND_DUE
from reader.tap import events
from reader.tap.events import NO_PREVIOUS_ORDER, Amber, AnyNotice, PreviousOrder, TapNotice
from reader.tap.phases import Aborting, Armed, AwaitingTerminal, Committing, ConfirmingCharge, Idle, Phase, Unfinished
from reader.wristbands.authorisation import AuthorisingDevice, PresentedWristband
from reader.wristbands.interrupted_credits import InterruptedCredits
from reader.wristbands.statement import MiniStatement, empty_statement
from reader.wristbands.terms import VenueTerms


@dataclass(frozen=True, slots=True)
class TapState:
    phase: Phase
    open_intents: tuple[OpenIntent, ...]
    """Stored intents whose result has not been displayed yet, including that of the current phase."""
    last_sale: CheckoutOrder | None = None
    """The sale that `void` would refund."""
    partial: SavedOrder | None = None
    """The order that is, or may be, partially paid. It blocks new orders."""
    terminal_requests: int = 0
    """Number of card terminal requests since start-up."""
    last_charged_request: int = 0
    """The latest request that is known to have charged a card."""
    pending_payment: PendingPayment | None = None
    waiting_payout: Basket | None = None
    """The payout that follows the balance sync in progress."""
    cancelled_load: Intent | None = None
    """The torn load of a ticket's credit that was cancelled since the last order or wristband."""
    instead_of_order: bytes = b""
    """The id of the latest tap that added an interrupted payment in place of an order (:mod:`.completion`)."""
    added_instead: str = ""
    """What staff are told once that sync is written."""
    share: Basket | None = None
    """The amount of which the latest tap pays only a part, because of the per-tap cap."""
    given_up: Intent | None = None
    """The torn tap that staff were last told to cancel."""
    queue: Basket | None = None
    """The crew allowance to arm again once its tap is committed."""
    cancelled_order: CheckoutOrder | None = None
    """The order whose payments staff must undo. It stays saved until they confirm that, or enter another order."""

    @property
    def open_question(self) -> Intent | None:
        """The torn top-up about which staff are being asked whether they kept the money, or the ticket's wristband."""
        if not isinstance(self.phase, Idle) or self.partial is not None:
            return None
        return self.cancelled_load if self.cancelled_load in self.torn_intents else self.unanswered_top_up

    @property
    def unanswered_top_up(self) -> Intent | None:
        """The newest torn top-up of whose payment nobody has said what became. It blocks new orders."""
        torn = (opened.intent for opened in reversed(self.open_intents) if not (opened.committed or opened.is_paid))
        return next((one for one in torn if one.operation in TOP_UPS and one.amount_minor and not one.credit), None)

    @property
    def is_cancelling(self) -> bool:
        """True while the cancellation of a partially paid order waits for a wristband that paid."""
        return self.partial is not None and self.partial.is_cancelling

    @property
    def torn_intents(self) -> list[Intent]:
        return [opened.intent for opened in self.open_intents if not (opened.committed or opened.intent.is_owed)]

    @property
    def committed_intents(self) -> list[Intent]:
        return [opened.intent for opened in self.open_intents if opened.committed]

    @property
    def tap_id(self) -> bytes:
        """The tap id of the current order, or empty."""
        match self.phase:
            case Armed(basket=basket) | AwaitingTerminal(basket=basket) | ConfirmingCharge(basket=basket):
                return basket.tap_id
            case Unfinished(intent=intent):
                return intent.tap_id
            case _:
                return b""


@dataclass(frozen=True, slots=True)
class TapContext:
    """Read-only inputs of a transition. `now_us` is monotonic; :mod:`reader.tap.ports` describes the callables."""

    now_us: int
    terms: VenueTerms | None
    device: AuthorisingDevice
    name_of: Callable[[bytes], str]
    account_of: Callable[[PresentedWristband], MiniStatement] = empty_statement
    storage_obstacle: Callable[[], str | None] = lambda: None
    voucher_uses: Callable[[bytes], Sequence[Redemption]] = lambda number: ()
    standing_after: Callable[[Intent], WristbandStanding | None] = lambda intent: None
    """Looks up the evidence about the record that a torn tap may have written."""
    usable_after: Callable[[Intent], int] = lambda intent: record_of(intent.written).balance
    ticket_credit: Callable[[bytes], TicketCredit] = TicketCredit
    remainder_after: Callable[[Intent], events.Remainder] = lambda intent: events.Remainder()
    interrupted_credits: Callable[[bytes], InterruptedCredits] = lambda card: InterruptedCredits()

    @property
    def cash_increment(self) -> int:
        return NO_ROUNDING if self.terms is None else self.terms.cash_rounding_minor


type Transition = tuple[TapState, tuple[events.Effect, ...]]


def commit(state: TapState, intent: Intent, began_us: int, armed: Basket | None) -> Transition:
    return replace(state, phase=Committing(intent, began_us, armed)), (events.CommitEntry(intent),)


def abort(state: TapState, phase: Aborting) -> Transition:
    return replace(state, phase=phase), (events.AbortEntry(phase.intent),)


def close_intent(state: TapState, intent: Intent, armed: Basket | None, context: TapContext) -> Transition:
    rest = tuple(opened for opened in state.open_intents if opened.intent.tap_id != intent.tap_id)
    phase = Armed(armed, context.now_us) if armed else idle_phase(state, context)
    return replace(state, phase=phase, open_intents=rest), (events.DropIntent(intent.tap_id),)


def idle_phase(state: TapState, context: TapContext) -> Idle | Armed:
    """Return the phase between taps. A partially paid order stays payable, and a cancelled one awaits its refund."""
    if state.partial is None or state.partial.is_aborted or state.partial.order.is_settled:
        return Idle()
    if state.is_cancelling:
        return Armed(void_basket(state.partial.order), context.now_us)
    return Idle(next_basket(state.partial.order), context.now_us)


def armed_notice(
    basket: Basket, previous: PreviousOrder = NO_PREVIOUS_ORDER, default: TapNotice = TapNotice.ARMED
) -> Amber:
    if basket.refund_method is None:
        return order_notice(default, basket, previous)
    handler = HANDLERS[basket.refund_method]
    notice = handler.repayment_notice if basket.operation is Operation.SALE else handler.refund_notice
    return order_notice(notice or default, basket, previous)


def waiting_notice(state: TapState) -> Amber:
    """Return the notice that says how to complete the armed order."""
    assert isinstance(state.phase, Armed)
    basket = state.phase.basket
    if basket.is_paid_by_card:
        return order_notice(TapNotice.TOP_UP_PAID, basket)
    if basket.order is not None and basket.order.payments:
        return order_notice(TapNotice.STILL_TO_PAY, basket)
    return armed_notice(basket, default=TapNotice.VOID_ARMED if basket.operation is Operation.VOID else TapNotice.ARMED)


def order_notice(notice: AnyNotice, tap: Basket | Intent, previous: PreviousOrder = NO_PREVIOUS_ORDER) -> Amber:
    note = tap.note if isinstance(tap, Basket) and notice is TapNotice.ARMED else ""
    order = tap.order if tap.order is not None and tap.order.payments else None
    details = tap.is_refund, tap.cash_minor, tap if isinstance(tap, Basket) else None, tap.info
    return Amber(
        notice,
        tap.tap_id,
        tap.operation,
        tap.amount_minor,
        previous,
        note,
        order,
        *details,
        is_ticket=tap.credit is not None,
    )


def cancellation_notice(order: CheckoutOrder) -> Amber:
    """Name the whole of a cancelled order, with the payments that it had."""
    notice = TapNotice.PART_CREDITED if wristband_payments(order) else TapNotice.CANCELLED
    return replace(order_notice(notice, next_basket(replace(order, payments=(), refunds_due=()))), order=order)


def notify(state: TapState, notice: AnyNotice, tap: Basket | Intent, note: str = "") -> Transition:
    """Return a transition to `state` whose only effect is to show a notice about `tap`."""
    screen = order_notice(notice, tap)
    return state, (events.Show(replace(screen, note=note) if note else screen),)


def remind_of_partial_order(state: TapState, notice: TapNotice = TapNotice.STILL_TO_PAY) -> Transition:
    """Show how to continue the saved order. A top-up has its own notices, because nothing is left to pay."""
    assert state.partial is not None
    if state.is_cancelling:
        return notify(state, TapNotice.VOID_ARMED, void_basket(state.partial.order))
    basket = next_basket(state.partial.order)
    if state.partial.order.is_card_refund:
        return notify(state, CARD_REFUND_DUE, basket)
    if basket.is_paid_by_card:
        notice = TapNotice.TOP_UP_WAITS if isinstance(state.phase, Idle) else TapNotice.TOP_UP_PAID
    return notify(state, notice, basket)
