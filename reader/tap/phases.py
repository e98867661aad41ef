"""Phases of the tap machine and its transition table. :mod:`reader.tap.machine` states the rules.

In every phase, `began_us` is when the wristband was detected and `armed` is the order to arm once the tap has ended.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Final

from reader.orders.intent import Basket, Intent, IntentDraft
from reader.payments.handler import Pay
from reader.tap import events
from reader.tap.events import Arm, Cancel, Event, InvalidCommand, NotServed, Served, VoidLast, WristbandRead
from reader.wristbands.authorisation import TapRefusal


@dataclass(frozen=True, slots=True)
class Idle:
    """No order waits for a wristband."""

    unpaid: Basket | None = None
    """An order that was declined, or timed out partially paid, and can still be paid by another method."""
    since_us: int = 0


@dataclass(frozen=True, slots=True)
class Armed:
    """An order waits for a wristband."""

    basket: Basket
    since_us: int
    """Time of the last activity on this order, for its timeout."""
    previous: events.PreviousOrder = events.NO_PREVIOUS_ORDER


@dataclass(frozen=True, slots=True)
class IntentPending:
    """The intent is being stored. The wristband's current record is still unchanged."""

    draft: IntentDraft
    is_torn: bool
    """True if the target slot contains a torn write."""
    began_us: int


@dataclass(frozen=True, slots=True)
class Writing:
    intent: Intent
    slot: int
    began_us: int


@dataclass(frozen=True, slots=True)
class ReadingBack:
    intent: Intent
    began_us: int


@dataclass(frozen=True, slots=True)
class Committing:
    """The wristband holds the new record, and the TAP entry is being stored."""

    intent: Intent
    began_us: int
    armed: Basket | None
    is_unconfirmed: bool = False
    """True for a torn credit that counts as paid although its record was not read back."""


@dataclass(frozen=True, slots=True)
class Acknowledging:
    """The TAP entry is durable, and the green screen is being displayed."""

    intent: Intent
    armed: Basket | None


class AbortReason(Enum):
    CANCELLED = "cancelled"
    BASKET_CHANGED = "basket changed"
    SPENT_ELSEWHERE = "spent elsewhere"
    DECLINED = "declined"
    NOT_SERVED = "not served"
    REFUND_ABANDONED = "refund abandoned"


@dataclass(frozen=True, slots=True)
class Aborting:
    """The ABORT entry is being stored. If `read` is set, that wristband is processed next."""

    intent: Intent
    reason: AbortReason
    armed: Basket | None = None
    read: WristbandRead | None = None
    refusal: TapRefusal | None = None


@dataclass(frozen=True, slots=True)
class ConfirmingServed:
    """A torn tap was written and the wristband has been used since. Staff must say whether they served the guest."""

    intent: Intent
    armed: Basket | None
    began_us: int


@dataclass(frozen=True, slots=True)
class Unfinished:
    """A tap is torn. Staff must present the wristband again or cancel."""

    intent: Intent


@dataclass(frozen=True, slots=True)
class AwaitingTerminal:
    """The card terminal is processing the amount due."""

    basket: Basket
    request: int
    """The request's sequence number, which tells its result from a late result of an earlier request."""


@dataclass(frozen=True, slots=True)
class ConfirmingCharge:
    """The card terminal gave no result, so staff must read it off the terminal. The request is never repeated."""

    basket: Basket
    request: int = 0
    """The request's sequence number; 0 if it was made before a restart."""
    tap_confirms_since_us: int | None = None
    """Set for a top-up on a manual terminal. As with cash, its tap confirms the payment, until the order times out."""


type _TapInProgress = IntentPending | Writing | ReadingBack | Committing | Acknowledging | Aborting
type Phase = Idle | Armed | _TapInProgress | ConfirmingServed | Unfinished | AwaitingTerminal | ConfirmingCharge

_CARD_RESULTS: Final = (events.CardCharged, events.CardNotCharged)


def _stays(phase: type[Phase], *event_types: type[Event]) -> Mapping[type[Event], frozenset[type[Phase]]]:
    """Build table rows for events that never leave the phase."""
    return {event: frozenset({phase}) for event in event_types}


TRANSITIONS: Final[Mapping[type[Phase], Mapping[type[Event], frozenset[type[Phase]]]]] = {
    Idle: {
        Arm: frozenset({Idle, Armed, Unfinished}),
        Cancel: frozenset({Idle, Armed, Aborting}),
        VoidLast: frozenset({Idle, Armed}),
        Served: frozenset({Idle}),
        NotServed: frozenset({Idle, Aborting}),
        InvalidCommand: frozenset({Idle}),
        events.OrderTimedOut: frozenset({Idle}),
        events.WristbandReplaced: frozenset({Idle, Committing, ConfirmingServed, Aborting}),
        Pay: frozenset({Idle, Armed, AwaitingTerminal}),
        WristbandRead: frozenset({Idle, Writing, Committing, Acknowledging, Aborting, ConfirmingServed}),
        **_stays(Idle, *_CARD_RESULTS),
    },
    Armed: {
        Arm: frozenset({Idle, Armed, Unfinished}),
        Cancel: frozenset({Idle, Armed, Aborting}),
        VoidLast: frozenset({Idle, Armed}),
        Served: frozenset({Idle, Armed}),
        NotServed: frozenset({Idle, Armed}),
        InvalidCommand: frozenset({Idle, Armed}),
        events.OrderTimedOut: frozenset({Idle, Armed}),
        Pay: frozenset({Idle, Armed, AwaitingTerminal}),
        WristbandRead: frozenset({Idle, Armed, IntentPending, Committing, Acknowledging, Aborting, ConfirmingServed}),
        **_stays(Armed, *_CARD_RESULTS),
    },
    IntentPending: {events.IntentDurable: frozenset({Writing})},
    Writing: {
        events.SlotWritten: frozenset({ReadingBack, Committing, Acknowledging}),
        events.WristbandLost: frozenset({Unfinished, Idle}),
    },
    ReadingBack: {
        events.SlotRead: frozenset({Committing, Unfinished, Acknowledging, Idle}),
        events.WristbandLost: frozenset({Unfinished, Idle}),
    },
    Committing: {events.CommitDurable: frozenset({Acknowledging, Armed, Idle})},
    Acknowledging: {events.GreenShown: frozenset({Idle, Armed})},
    Aborting: {events.AbortDurable: frozenset({Idle, Armed, IntentPending})},
    ConfirmingServed: {
        Cancel: frozenset({Aborting}),
        Served: frozenset({Committing}),
        NotServed: frozenset({Aborting}),
        **_stays(ConfirmingServed, Arm, VoidLast, InvalidCommand, WristbandRead, Pay, *_CARD_RESULTS),
    },
    Unfinished: {
        Arm: frozenset({Idle, Armed, Unfinished}),
        Cancel: frozenset({Aborting, Committing, Idle, Armed}),
        WristbandRead: frozenset({Unfinished, Writing, Committing, Aborting, ConfirmingServed}),
        **_stays(Unfinished, VoidLast, Served, NotServed, InvalidCommand, Pay, *_CARD_RESULTS),
    },
    AwaitingTerminal: {
        events.CardCharged: frozenset({Idle, Armed}),
        events.CardNotCharged: frozenset({Idle}),
        events.CardResultUnknown: frozenset({ConfirmingCharge}),
        Cancel: frozenset({ConfirmingCharge}),
        **_stays(AwaitingTerminal, Arm, VoidLast, Served, NotServed, InvalidCommand, WristbandRead, Pay),
    },
    ConfirmingCharge: {
        events.CardCharged: frozenset({Idle, Armed}),
        events.CardNotCharged: frozenset({Idle}),
        **_stays(ConfirmingCharge, Arm, Cancel, VoidLast, Served, NotServed, InvalidCommand, WristbandRead, Pay),
    },
}
"""Phase -> allowed event -> possible next phases. Any other event raises `UnexpectedTapEvent`."""
