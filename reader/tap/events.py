"""Inputs (events) and outputs (effects) of the tap machine, and the screens that its `Show` effect carries."""

from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from mesh.core.kinds import Operation
from mesh.payments.entries.card_refund import CardRefund
from mesh.payments.entries.completed_top_up import CompletedTopUp
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.formats.approval import Approval
from mesh.payments.formats.cash_rounding import round_cash
from mesh.payments.formats.offline_limits import Limit
from reader.orders.intent import Basket, Intent, IntentDraft, OpenIntent
from reader.orders.operations import OperationInfo
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.orders.saved_order import SavedOrder
from reader.payments.handler import Pay, PaymentNotice
from reader.wristbands.authorisation import PresentedWristband, TapRefusal
from reader.wristbands.statement import EMPTY_STATEMENT, MiniStatement

# --- Events ---


@dataclass(frozen=True, slots=True)
class Arm:
    """Staff entered an order. It replaces any order that was waiting for a wristband."""

    basket: Basket
    amends: bytes = b""
    """The id of the order that this one extends. The event has no effect unless that order is still wholly unpaid."""


@dataclass(frozen=True, slots=True)
class WristbandRead:
    """Both slots of a wristband were read. `began_us` is the start of the poll that detected it."""

    presented: PresentedWristband
    began_us: int


@dataclass(frozen=True, slots=True)
class IntentDurable:
    """The intent, with its signed record, is on disk."""

    opened: OpenIntent


@dataclass(frozen=True, slots=True)
class SlotWritten:
    """The chip acknowledged the write."""

    is_confirmed: bool = False
    """True if the write is atomic and its response is checked, so that it need not be read back."""


@dataclass(frozen=True, slots=True)
class SlotRead:
    """The written slot, read back from the same activation of the same chip."""

    data: bytes


@dataclass(frozen=True, slots=True)
class WristbandLost:
    """The wristband stopped responding during a write or read-back, so it may hold either record."""


@dataclass(frozen=True, slots=True)
class CommitDurable:
    """The TAP entry is on disk."""


@dataclass(frozen=True, slots=True)
class AbortDurable:
    """The ABORT entry is on disk."""


@dataclass(frozen=True, slots=True)
class GreenShown:
    """The green screen was displayed, which ends the tap."""


@dataclass(frozen=True, slots=True)
class Cancel:
    """Staff cancelled the order."""

    abandons_refund: bool = False
    """True if they also state that the next part of a started refund cannot go back the way it was paid."""


@dataclass(frozen=True, slots=True)
class VoidLast:
    """Staff void this reader's last sale. `tap_id` is a fresh id for the void, and `begun_ms` is Unix time."""

    tap_id: bytes
    cashier: int = 0
    begun_ms: int = 0
    supervisor: int = 0
    authorised: bytes | None = None
    """The nonce of the only sale that may be refunded, since a tap may complete another meanwhile. None for any."""


@dataclass(frozen=True, slots=True)
class Served:
    """Staff confirm that the goods of a torn tap were handed over or its money kept, or acknowledge a PAID notice."""


@dataclass(frozen=True, slots=True)
class NotServed:
    """Staff state that the goods of a torn tap were not handed over, or that its money was returned."""


@dataclass(frozen=True, slots=True)
class InvalidCommand:
    """Staff typed an invalid command, which ends the armed order."""

    reason: str


@dataclass(frozen=True, slots=True)
class OrderTimedOut:
    """The armed or declined order has expired."""


@dataclass(frozen=True, slots=True)
class WristbandReplaced:
    """The logs show that the wristband of a torn credit was replaced, so it will not return."""

    intent: Intent


@dataclass(frozen=True, slots=True)
class CardCharged:
    """The card payment or refund succeeded, according to the terminal or to staff."""

    reference: bytes = b""


@dataclass(frozen=True, slots=True)
class CardNotCharged:
    """The card payment failed. `reason` completes the sentence "The card was not charged: "."""

    reason: str = ""


@dataclass(frozen=True, slots=True)
class CardResultUnknown:
    """The terminal gave no clear result."""

    is_manual: bool = False
    """True if no terminal is connected, so that staff key in every payment."""
    has_responded: bool = False
    """True for an unclear response, as opposed to a timeout or a lost connection."""


StaffEvent = Arm | Cancel | VoidLast | Served | NotServed | InvalidCommand | OrderTimedOut
TerminalResult = CardCharged | CardNotCharged | CardResultUnknown
type _Completion = IntentDurable | SlotWritten | SlotRead | CommitDurable | AbortDurable | GreenShown
type Event = StaffEvent | Pay | TerminalResult | WristbandRead | WristbandLost | WristbandReplaced | _Completion

# --- Screens ---


@dataclass(frozen=True, slots=True)
class Remainder:
    """What a payout leaves on the wristband because it is, or may be, a crew allowance, and what a chip lacks."""

    allowance_minor: int = 0
    unsynced_minor: int = 0
    shortfall_minor: int = 0


@dataclass(frozen=True, slots=True)
class Green:
    """A successful tap. Shown only after its TAP entry is durable."""

    intent: Intent
    balance_minor: int
    ms: float
    """Time from detecting the wristband to the durable entry."""
    already_paid: bool
    """True if the tap was committed before this presentation, so nothing was charged now."""
    remainder: Remainder = Remainder()
    warning: str = ""
    """For a credit without receipt, what it may repeat. A program that types orders is told only here."""


@dataclass(frozen=True, slots=True)
class Red:
    """A decline. `basket` is None if the wristband was presented without an order."""

    card: bytes
    basket: Basket | None
    refusal: TapRefusal
    account: MiniStatement = EMPTY_STATEMENT
    """The account of an unusable wristband, if this device is a till that can reissue it."""
    available_minor: int = 0
    """The balance, if it is too low for the order but could pay a part."""


class TapNotice(Enum):
    """Kinds of amber screen. The values appear in JSON output; :mod:`reader.display.notices` has the texts."""

    ARMED = "armed"
    STILL_ARMED = "still_armed"
    TAKE_AWAY = "take_away"
    WAITED_TOO_LONG = "waited_too_long"
    CANCELLED = "cancelled"
    NOT_WITHOUT_WRISTBAND = "not_without_wristband"
    COUNTS_AS_PAID = "counts_as_paid"
    MONEY_KEPT = "money_kept"
    MONEY_RETURNED = "money_returned"
    CREDIT_POSTED = "credit_posted"
    BALANCE_SYNCED = "balance_synced"
    NOTHING_TO_CANCEL = "nothing_to_cancel"
    NOTHING_TO_ANSWER = "nothing_to_answer"
    HOLD_AGAIN = "hold_again"
    UNFINISHED_AT_START = "unfinished_at_start"
    ANOTHER_WRISTBAND = "another_wristband"
    CANNOT_FOLLOW = "cannot_follow"
    EARLIER_ORDER_NOT_CHARGED = "earlier_order_not_charged"
    PAID_BEFORE_RESTART = "paid_before_restart"
    PAID_SEEN = "paid_seen"
    ASK_SERVED = "ask_served"
    CREDITED = "credited"
    NOTHING_TO_VOID = "nothing_to_void"
    VOID_ARMED = "void_armed"
    NOT_THE_ONE_THAT_PAID = "not_the_one_that_paid"
    NOT_THE_OLD_ONE = "not_the_old_one"
    HAS_ALLOWANCE = "has_allowance"
    TOP_UP_COMPLETED = "top_up_completed"
    QUEUE_ENDED = "queue_ended"
    CHECK_NEEDED = "check_needed"
    CHECK_ANSWERED = "check_answered"
    CHECK_UNANSWERED = "check_unanswered"
    STILL_TO_PAY = "still_to_pay"
    FINISH_FIRST = "finish_first"
    NOTHING_TO_PAY = "nothing_to_pay"
    AT_TERMINAL = "at_terminal"
    ASK_TERMINAL = "ask_terminal"
    CARD_NOT_CHARGED = "card_not_charged"
    SOLD_BEFORE_RESTART = "sold_before_restart"
    CHARGED_AFTER_ALL = "charged_after_all"
    CHECK_LAST_CARD = "check_last_card"
    TOO_MANY_PARTS = "too_many_parts"
    PART_CREDITED = "part_credited"
    REST_OWED = "rest_owed"
    TOP_UP_PAID = "top_up_paid"
    TOP_UP_WAITS = "top_up_waits"
    TOP_UP_REFUNDED = "top_up_refunded"


type AnyNotice = TapNotice | PaymentNotice


@dataclass(frozen=True, slots=True)
class PreviousOrder:
    """The order that a command displaced."""

    ended: Basket | None = None
    """An order that was disarmed without being charged."""
    unfinished: Intent | None = None
    """A torn tap, which is resolved when its wristband is presented again."""


NO_PREVIOUS_ORDER: Final = PreviousOrder()


@dataclass(frozen=True, slots=True)
class Amber:
    """A notice about one order."""

    notice: AnyNotice
    tap_id: bytes = b""
    operation: Operation | None = None
    amount_minor: int = 0
    previous: PreviousOrder = NO_PREVIOUS_ORDER
    note: str = ""
    """Detail for the notice's text, such as the basket's note or the reason why a card was declined."""
    order: CheckoutOrder | None = None
    """The whole order, if it already has payments."""
    is_refund: bool = False
    """True if the order refunds a sale."""
    cash_minor: int | None = None
    """The amount in cash, if rounding changes it."""
    basket: Basket | None = field(default=None, compare=False, repr=False)
    """The waiting amount, which determines the methods that a prompt may offer."""
    info: OperationInfo | None = field(default=None, compare=False, repr=False)
    """The names of the tap, which may be more specific than those of `operation`."""
    is_ticket: bool = False
    """True for the load of a ticket's credit, or its void."""

    @property
    def is_paid_by_card(self) -> bool:
        """True for a top-up or issue for which a bank card has been charged."""
        return self.order is not None and self.order.top_up is not None


@dataclass(frozen=True, slots=True)
class CommandRejected:
    reason: str
    previous: PreviousOrder = NO_PREVIOUS_ORDER


@dataclass(frozen=True, slots=True)
class Balance:
    """The balance of a wristband that was presented without an order."""

    card: bytes
    seq: int
    balance_minor: int
    account: MiniStatement = EMPTY_STATEMENT


@dataclass(frozen=True, slots=True)
class OrderSettled:
    """A sale or refund whose last payment was not a tap. Shown only after its SALE entry is durable."""

    order: CheckoutOrder
    tendered_minor: int = 0
    """Cash tendered for the last payment; 0 if staff entered no amount."""
    receipt: int = 0

    @property
    def change_minor(self) -> int:
        """The cash to hand to the guest for the last payment: the change, or all of a refund in cash."""
        if not self.order.payments:
            return 0
        last = self.order.payments[-1]
        if last.amount_minor < 0:
            return -last.rounded_minor if last.kind is PaymentMethod.CASH else 0
        return max(0, round_cash(self.tendered_minor, self.order.cash_increment) - last.rounded_minor)


type Screen = Green | Red | Amber | CommandRejected | Balance | OrderSettled

# --- Effects: those that name no response event need none ---


@dataclass(frozen=True, slots=True)
class StoreIntent:
    """Sign the draft's record and store the intent. Respond with :class:`IntentDurable`."""

    draft: IntentDraft


@dataclass(frozen=True, slots=True)
class WriteSlot:
    """Write a slot, zeroing it first if `erases`. Respond with :class:`SlotWritten` or :class:`WristbandLost`."""

    slot: int
    data: bytes
    erases: bool


@dataclass(frozen=True, slots=True)
class ReadBack:
    """Read a slot. Respond with :class:`SlotRead` or :class:`WristbandLost`."""

    slot: int


@dataclass(frozen=True, slots=True)
class CommitEntry:
    """Append the TAP entry and mark the intent as committed. Respond with :class:`CommitDurable`."""

    intent: Intent


@dataclass(frozen=True, slots=True)
class AbortEntry:
    """Append the ABORT entry and delete the intent. Respond with :class:`AbortDurable`."""

    intent: Intent


@dataclass(frozen=True, slots=True)
class RecordKept:
    """Store the intent with the answer "kept", and log that answer if it is about money."""

    opened: OpenIntent


@dataclass(frozen=True, slots=True)
class PostCredit:
    """Append the TAP entry of a torn credit, and mark it as committed. `saved` is the saved order before that."""

    intent: Intent
    saved: SavedOrder | None


@dataclass(frozen=True, slots=True)
class LogCompletions:
    """Append a COMPLETED_TOP_UP entry for each top-up."""

    top_ups: tuple[CompletedTopUp, ...]


@dataclass(frozen=True, slots=True)
class LogSightings:
    """Append a SIGHTING entry for each record."""

    records: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class DropIntent:
    """Delete the stored intent."""

    tap_id: bytes


@dataclass(frozen=True, slots=True)
class RequestOnlineCheck:
    """Ask the settlement service about a wristband, on behalf of the order with this tap id."""

    approval: Approval
    limit: Limit
    tap_id: bytes


@dataclass(frozen=True, slots=True)
class ReleaseApproval:
    """Append an APPROVAL_RELEASE entry, because the approval's order has ended without a tap."""

    approval: Approval


@dataclass(frozen=True, slots=True)
class RecordSale:
    """Append the SALE entry of a settled order, and save the order until it has been displayed."""

    order: CheckoutOrder


@dataclass(frozen=True, slots=True)
class RecordCardRefund:
    """Append the CARD_REFUND entry of a refund that was made, and delete its saved order."""

    refund: CardRefund


@dataclass(frozen=True, slots=True)
class SaveOrder:
    """Store the partially paid order, or delete it if `saved` is None."""

    saved: SavedOrder | None


@dataclass(frozen=True, slots=True)
class AbortOrder:
    """Append an ABORT entry for each wristband payment, and save the order until staff confirm its cancellation."""

    order: CheckoutOrder
    torn_voids: tuple[Intent, ...]
    """Torn attempts to void those payments, which are aborted too."""


@dataclass(frozen=True, slots=True)
class RefundInLedger:
    """Make the order's latest refund by aborting the tap of `due`. Append the SALE entry if that settles it."""

    order: CheckoutOrder
    due: OrderPayment
    torn_voids: tuple[Intent, ...]


@dataclass(frozen=True, slots=True)
class OweRest:
    """Append a refund's SALE entry, and store its last payment as an unfinished tap, in place of the saved order."""

    order: CheckoutOrder
    opened: OpenIntent


@dataclass(frozen=True, slots=True)
class RequestCardPayment:
    """Start a card payment, or a refund if negative. A :data:`TerminalResult` arrives asynchronously."""

    amount_minor: int
    request: int
    """Sequence number, from 1 at start-up."""


@dataclass(frozen=True, slots=True)
class Show:
    """Display a screen. After a :class:`Green`, respond with :class:`GreenShown`."""

    screen: Screen


type _TapEffect = StoreIntent | WriteSlot | ReadBack | CommitEntry | AbortEntry | DropIntent
type _CheckEffect = RequestOnlineCheck | ReleaseApproval
type _OrderEffect = (
    RecordSale | RecordCardRefund | SaveOrder | AbortOrder | RefundInLedger | OweRest | RequestCardPayment
)
type Effect = _TapEffect | _CheckEffect | _OrderEffect | RecordKept | PostCredit | LogSightings | LogCompletions | Show
