"""What can happen to a tap (events), what must then be done (effects), and what is seen (screens)."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from typing import Final, TypeAlias

from mesh.core.kinds import Operation
from mesh.core.online_check import CheckRequest
from reader.orders.intent import Basket, Intent, IntentDraft, OpenIntent
from reader.orders.order import CheckoutOrder
from reader.orders.saved_order import SavedOrder
from reader.wristbands.authorisation import PresentedWristband, TapRefusal
from reader.wristbands.statement import EMPTY_STATEMENT, MiniStatement

# --- Events -----------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Arm:
    """Staff rang up an order; it waits for a wristband, in place of the one that waited before."""

    basket: Basket


@dataclass(frozen=True, slots=True)
class WristbandRead:
    """A wristband is on the reader and both slots were read; `began_us` is when sensing it began."""

    presented: PresentedWristband
    began_us: int


@dataclass(frozen=True, slots=True)
class IntentDurable:
    """The intent, sealed, survives a power cut."""

    opened: OpenIntent


@dataclass(frozen=True, slots=True)
class SlotWritten:
    """The chip acknowledged the write; that alone proves nothing."""


@dataclass(frozen=True, slots=True)
class SlotRead:
    """The written slot, read back from the same activation of the same chip."""

    data: bytes


@dataclass(frozen=True, slots=True)
class WristbandLost:
    """The wristband stopped answering during a write or a read back: it may show either state."""


@dataclass(frozen=True, slots=True)
class CommitDurable:
    """The TAP entry survives a power cut; only now may anything be green."""


@dataclass(frozen=True, slots=True)
class AbortDurable:
    """The ABORT entry survives a power cut."""


@dataclass(frozen=True, slots=True)
class GreenShown:
    """The green light was on: the tap is over."""


@dataclass(frozen=True, slots=True)
class Cancel:
    """Staff gave the order up."""


@dataclass(frozen=True, slots=True)
class VoidLast:
    """Staff takes back the last sale of this reader; `tap_id` was minted for the void."""

    tap_id: bytes


@dataclass(frozen=True, slots=True)
class Served:
    """Staff answers: the goods of the unfinished tap were handed out (or: the PAID notice was seen)."""


@dataclass(frozen=True, slots=True)
class NotServed:
    """Staff answers: they were not."""


@dataclass(frozen=True, slots=True)
class InvalidCommand:
    """Staff typed something that cannot be meant, and `why` says why not. It ends the order that waits."""

    reason: str


@dataclass(frozen=True, slots=True)
class OrderTimedOut:
    """The order that waits has done so for longer than its guest would."""


@dataclass(frozen=True, slots=True)
class PayCash:
    """The order is paid in cash, or given back. `handed_minor` is what the guest gave; None: just what is due."""

    handed_minor: int | None = None


@dataclass(frozen=True, slots=True)
class PayCard:
    """The order is paid with a bank card, or given back on it."""


@dataclass(frozen=True, slots=True)
class PayWristband:
    """A wristband pays the order after all, or so much of it; None: all."""

    amount_minor: int | None = None


@dataclass(frozen=True, slots=True)
class PayVoucher:
    """A paper voucher pays the order, or so much of it; or what it paid goes back on it.

    `number` is its digits; empty: the one that staff was asked about.
    """

    number: str = ""


@dataclass(frozen=True, slots=True)
class CardCharged:
    """The card terminal took the money, or gave it back: it says so itself, or staff reads it there."""

    reference: bytes = b""


@dataclass(frozen=True, slots=True)
class CardNotCharged:
    """It did not. `why` is for staff, behind "The card was not charged: "."""

    reason: str = ""


@dataclass(frozen=True, slots=True)
class CardResultUnknown:
    """It does not say, or nobody waits for it any more."""


Event: TypeAlias = (
    Arm
    | WristbandRead
    | IntentDurable
    | SlotWritten
    | SlotRead
    | WristbandLost
    | CommitDurable
    | AbortDurable
    | GreenShown
    | Cancel
    | VoidLast
    | Served
    | NotServed
    | InvalidCommand
    | OrderTimedOut
    | PayCash
    | PayCard
    | PayWristband
    | PayVoucher
    | CardCharged
    | CardNotCharged
    | CardResultUnknown
)

# --- Screens ----------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Green:
    """Paid: serve. Shown only after the TAP entry was durable."""

    intent: Intent
    balance_minor: int
    ms: float
    """From sensing the wristband to the durable entry."""
    already_paid: bool
    """The entry was there before this presentation (a restart, a torn tap): nothing was charged just now."""


@dataclass(frozen=True, slots=True)
class Red:
    """Declined; `order` is `None` when a wristband was only looked at."""

    card: bytes
    basket: Basket | None
    refusal: TapRefusal
    account: MiniStatement = EMPTY_STATEMENT
    """At a till, of a wristband that is of no use any more: the money that a new one can have."""
    available_minor: int = 0
    """What is on it, where that is less than the order and could pay a part."""


class TapNotice(Enum):
    """Things staff must know that are neither green nor red."""

    ARMED = "armed"
    STILL_ARMED = "still_armed"
    """The end of another order was shown since; this one still waits."""
    TAKE_AWAY = "take_away"
    WAITED_TOO_LONG = "waited_too_long"
    CANCELLED = "cancelled"
    NOT_WITHOUT_WRISTBAND = "not_without_wristband"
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
    CHECK_NEEDED = "check_needed"
    CHECK_ANSWERED = "check_answered"
    CHECK_UNANSWERED = "check_unanswered"
    STILL_TO_PAY = "still_to_pay"
    """A part is paid; a wristband, cash or a card pays the rest."""
    FINISH_FIRST = "finish_first"
    """A part of an order is paid, or given back: the next one waits until it is over."""
    NOTHING_TO_PAY = "nothing_to_pay"
    ONLY_CASH = "only_cash"
    ONLY_CARD = "only_card"
    """It goes back on what paid it."""
    ONLY_VOUCHER = "only_voucher"
    ONLY_WRISTBAND = "only_wristband"
    AT_TERMINAL = "at_terminal"
    ASK_TERMINAL = "ask_terminal"
    """Only the card terminal knows whether the card was charged, and staff reads it there."""
    CARD_NOT_CHARGED = "card_not_charged"
    SOLD_BEFORE_RESTART = "sold_before_restart"
    """For cash or a card, and nobody saw that it was: staff must not take the money again."""
    CHARGED_AFTER_ALL = "charged_after_all"
    """Staff had said that it was not."""
    VOUCHER_DIGITS = "voucher_digits"
    """So many digits were typed, and a voucher's number has others."""
    NO_VOUCHER = "no_voucher"
    """Mistyped, invented, or of another event."""
    VOUCHER_UNCHECKED = "voucher_unchecked"
    """This device has no key yet to tell."""
    VOUCHER_USED = "voucher_used"
    VOUCHER_PAYS_ALREADY = "voucher_pays_already"
    VOUCHER_WORTH_MORE = "voucher_worth_more"
    """The guest would lose the rest: staff says first that it is taken all the same."""
    TOO_MANY_PARTS = "too_many_parts"
    PART_CREDITED = "part_credited"
    """What was paid of an order is the guest's again: the ledger has it, the wristband not yet."""


@dataclass(frozen=True, slots=True)
class PreviousOrder:
    """What became of the order that staff dealt with before."""

    ended: Basket | None = None
    """It waited, and does so no more. It was charged to no wristband."""
    unfinished: Intent | None = None
    """Its wristband may show it already, and ends it when it is held here again."""


NO_PREVIOUS_ORDER: Final = PreviousOrder()


@dataclass(frozen=True, slots=True)
class Amber:
    """A notice about one order."""

    notice: TapNotice
    tap_id: bytes = b""
    operation: Operation | None = None
    amount_minor: int = 0
    previous: PreviousOrder = NO_PREVIOUS_ORDER
    note: str = ""
    """As in the basket; of a card that was not charged: why; of a voucher: how many digits, where and when it was used,
    or what it is worth."""
    order: CheckoutOrder | None = None
    """Where a part is paid: all that is known of the order."""


@dataclass(frozen=True, slots=True)
class CommandRejected:
    """What staff typed cannot be meant, and was not done."""

    reason: str
    previous: PreviousOrder = NO_PREVIOUS_ORDER


@dataclass(frozen=True, slots=True)
class Balance:
    """No order was waiting: what the wristband holds."""

    card: bytes
    seq: int
    balance_minor: int
    account: MiniStatement = EMPTY_STATEMENT


@dataclass(frozen=True, slots=True)
class OrderSettled:
    """Paid, or given back, with something else than one wristband: shown once the SALE entry was durable."""

    order: CheckoutOrder
    tendered_minor: int = 0
    """Cash that the guest gave for the last part; 0 where nobody said."""
    receipt: int = 0

    @property
    def change_minor(self) -> int:
        """Cash that the guest gets back."""
        return max(0, self.tendered_minor - self.order.payments[-1].amount_minor) if self.order.payments else 0


Screen: TypeAlias = Green | Red | Amber | CommandRejected | Balance | OrderSettled

# --- Effects ----------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class StoreIntent:
    """Seal the draft's record, make the intent durable, answer :class:`IntentDurable`."""

    draft: IntentDraft


@dataclass(frozen=True, slots=True)
class WriteSlot:
    """Write these bytes, over zeros if it `erases` first; answer :class:`SlotWritten` or :class:`WristbandLost`."""

    slot: int
    data: bytes
    erases: bool


@dataclass(frozen=True, slots=True)
class ReadBack:
    """Read the slot; answer :class:`SlotRead` or :class:`WristbandLost`."""

    slot: int


@dataclass(frozen=True, slots=True)
class CommitEntry:
    """Append the TAP entry of this intent, and mark it as committed; answer :class:`CommitDurable`."""

    intent: Intent


@dataclass(frozen=True, slots=True)
class AbortEntry:
    """Append the ABORT entry of this intent, and forget it; answer :class:`AbortDurable`."""

    intent: Intent


@dataclass(frozen=True, slots=True)
class DropIntent:
    """Forget the stored intent; no answer."""

    tap_id: bytes


@dataclass(frozen=True, slots=True)
class RequestOnlineCheck:
    """Ask the settlement service about a wristband, for the sake of this order; no answer to the machine."""

    request: CheckRequest
    tap_id: bytes


@dataclass(frozen=True, slots=True)
class RecordSale:
    """Append the SALE entry of an order that needs no tap any more, and keep it until that was seen; no answer."""

    order: CheckoutOrder


@dataclass(frozen=True, slots=True)
class SaveOrder:
    """Keep an order of which a part is paid, or may be; None: forget it. No answer."""

    saved: SavedOrder | None


@dataclass(frozen=True, slots=True)
class AbortOrder:
    """Append an ABORT entry for each wristband that paid a part, and keep the order until staff has seen what is to be
    handed back; no answer."""

    order: CheckoutOrder
    torn_voids: tuple[Intent, ...]
    """Taps that were to put it back onto the wristbands: they are given up too."""


@dataclass(frozen=True, slots=True)
class RefundInLedger:
    """Give back in the ledger what was last given back of an order, for the wristband is gone; no answer.

    Where that was all of it, append the SALE entry too.
    """

    order: CheckoutOrder
    torn_voids: tuple[Intent, ...]


@dataclass(frozen=True, slots=True)
class RequestCardPayment:
    """Have the card terminal take this much, or give it back where it is less than nothing.

    Answered when it says something, while other things go on, by :class:`CardCharged` and its like.
    """

    amount_minor: int
    request: int
    """Counted from 1 since the start."""


@dataclass(frozen=True, slots=True)
class Show:
    """Show it. After a :class:`Green`, answer :class:`GreenShown`; otherwise no answer."""

    screen: Screen


Effect: TypeAlias = (
    StoreIntent
    | WriteSlot
    | ReadBack
    | CommitEntry
    | AbortEntry
    | DropIntent
    | RequestOnlineCheck
    | RecordSale
    | SaveOrder
    | AbortOrder
    | RefundInLedger
    | RequestCardPayment
    | Show
)
