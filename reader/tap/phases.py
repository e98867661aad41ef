"""The phases of a tap, each with what must be remembered in it, and what may happen in each; `tap.py` has the rules."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Final, TypeAlias

from reader.orders.intent import Basket, Intent, IntentDraft
from reader.tap.events import (
    NO_PREVIOUS_ORDER,
    AbortDurable,
    Arm,
    Cancel,
    CardCharged,
    CardNotCharged,
    CardResultUnknown,
    CommitDurable,
    Event,
    GreenShown,
    IntentDurable,
    InvalidCommand,
    NotServed,
    OrderTimedOut,
    PayCard,
    PayCash,
    PayVoucher,
    PayWristband,
    PreviousOrder,
    Served,
    SlotRead,
    SlotWritten,
    VoidLast,
    WristbandLost,
    WristbandRead,
)
from reader.wristbands.authorisation import TapRefusal


@dataclass(frozen=True, slots=True)
class Idle:
    """No order waits for a wristband."""

    unpaid: Basket | None = None
    """One that was declined, or waited too long with a part paid: staff may have it paid in another way."""
    since_us: int = 0


@dataclass(frozen=True, slots=True)
class Armed:
    """An order waits for a wristband."""

    basket: Basket
    since_us: int
    """When staff or a wristband had to do with it last."""
    previous: PreviousOrder = NO_PREVIOUS_ORDER


@dataclass(frozen=True, slots=True)
class IntentPending:
    """The intent is being made durable; nothing is on the card yet."""

    draft: IntentDraft
    is_torn: bool
    """Whether a torn write is in the slot that will be written."""
    began_us: int


@dataclass(frozen=True, slots=True)
class Writing:
    """The idle slot is being written."""

    intent: Intent
    slot: int
    began_us: int


@dataclass(frozen=True, slots=True)
class ReadingBack:
    """The slot is being read back."""

    intent: Intent
    began_us: int


@dataclass(frozen=True, slots=True)
class Committing:
    """The card holds the record; the TAP entry is being made durable."""

    intent: Intent
    began_us: int
    armed: Basket | None


@dataclass(frozen=True, slots=True)
class Acknowledging:
    """Durable; the green light is being shown."""

    intent: Intent
    armed: Basket | None


class AbortReason(Enum):
    """Why an intent is aborted."""

    CANCELLED = "cancelled"
    BASKET_CHANGED = "basket changed"
    SPENT_ELSEWHERE = "spent elsewhere"
    DECLINED = "declined"
    NOT_SERVED = "not served"


@dataclass(frozen=True, slots=True)
class Aborting:
    """The ABORT entry is being made durable; then `armed` goes on with the card that was `read`, if both are there."""

    intent: Intent
    reason: AbortReason
    armed: Basket | None = None
    read: WristbandRead | None = None
    refusal: TapRefusal | None = None


@dataclass(frozen=True, slots=True)
class ConfirmingServed:
    """The card was used since: only staff knows whether the goods of this tap were handed out."""

    intent: Intent
    armed: Basket | None
    began_us: int


@dataclass(frozen=True, slots=True)
class Unfinished:
    """The card may show either state: hold it again, or cancel."""

    intent: Intent


@dataclass(frozen=True, slots=True)
class AwaitingTerminal:
    """The card terminal was asked for what is left of the order."""

    basket: Basket
    request: int
    """Its number since the start: a late answer to an earlier one is not for this one."""


@dataclass(frozen=True, slots=True)
class ConfirmingCharge:
    """It does not say whether the card was charged: staff reads it there. Nothing is asked of it twice."""

    basket: Basket
    request: int = 0
    """As above; 0: it was asked before the start, and nobody hears its answer any more."""


Phase: TypeAlias = (
    Idle
    | Armed
    | IntentPending
    | Writing
    | ReadingBack
    | Committing
    | Acknowledging
    | Aborting
    | ConfirmingServed
    | Unfinished
    | AwaitingTerminal
    | ConfirmingCharge
)

_PAYS: Final = (PayCash, PayCard, PayWristband, PayVoucher)
_ANSWERS: Final = (CardCharged, CardNotCharged)


def _stays(phase: type[Phase], *events: type[Event]) -> Mapping[type[Event], frozenset[type[Phase]]]:
    """Answered, and nothing changes."""
    return {event: frozenset({phase}) for event in events}


TRANSITIONS: Final[Mapping[type[Phase], Mapping[type[Event], frozenset[type[Phase]]]]] = {
    Idle: {
        Arm: frozenset({Idle, Armed}),
        Cancel: frozenset({Idle, Armed}),
        VoidLast: frozenset({Idle, Armed}),
        Served: frozenset({Idle}),
        NotServed: frozenset({Idle}),
        InvalidCommand: frozenset({Idle}),
        OrderTimedOut: frozenset({Idle}),
        PayCash: frozenset({Idle, Armed}),
        PayCard: frozenset({Idle, AwaitingTerminal}),
        PayWristband: frozenset({Idle, Armed}),
        PayVoucher: frozenset({Idle, Armed}),
        WristbandRead: frozenset({Idle, Committing, Acknowledging, Aborting, ConfirmingServed}),
        **_stays(Idle, *_ANSWERS),
    },
    Armed: {
        Arm: frozenset({Idle, Armed}),
        Cancel: frozenset({Idle, Armed}),
        VoidLast: frozenset({Idle, Armed}),
        Served: frozenset({Idle, Armed}),
        NotServed: frozenset({Idle, Armed}),
        InvalidCommand: frozenset({Idle, Armed}),
        OrderTimedOut: frozenset({Idle}),
        PayCash: frozenset({Idle, Armed}),
        PayCard: frozenset({Armed, AwaitingTerminal}),
        PayWristband: frozenset({Armed}),
        PayVoucher: frozenset({Idle, Armed}),
        WristbandRead: frozenset({Idle, Armed, IntentPending, Committing, Acknowledging, Aborting, ConfirmingServed}),
        **_stays(Armed, *_ANSWERS),
    },
    IntentPending: {IntentDurable: frozenset({Writing})},
    Writing: {SlotWritten: frozenset({ReadingBack}), WristbandLost: frozenset({Unfinished})},
    ReadingBack: {SlotRead: frozenset({Committing, Unfinished}), WristbandLost: frozenset({Unfinished})},
    Committing: {CommitDurable: frozenset({Acknowledging, Armed})},
    Acknowledging: {GreenShown: frozenset({Idle, Armed})},
    Aborting: {AbortDurable: frozenset({Idle, Armed, IntentPending})},
    ConfirmingServed: {
        Arm: frozenset({ConfirmingServed}),
        Cancel: frozenset({Aborting}),
        VoidLast: frozenset({ConfirmingServed}),
        Served: frozenset({Committing}),
        NotServed: frozenset({Aborting}),
        InvalidCommand: frozenset({ConfirmingServed}),
        WristbandRead: frozenset({ConfirmingServed}),
        **_stays(ConfirmingServed, *_PAYS, *_ANSWERS),
    },
    Unfinished: {
        Arm: frozenset({Idle, Armed, Unfinished}),
        Cancel: frozenset({Aborting, Idle}),
        VoidLast: frozenset({Unfinished}),
        Served: frozenset({Unfinished}),
        NotServed: frozenset({Unfinished}),
        InvalidCommand: frozenset({Unfinished}),
        WristbandRead: frozenset({Unfinished, Writing, Committing, Aborting, ConfirmingServed}),
        **_stays(Unfinished, *_PAYS, *_ANSWERS),
    },
    AwaitingTerminal: {
        CardCharged: frozenset({Idle, Armed}),
        CardNotCharged: frozenset({Idle}),
        CardResultUnknown: frozenset({ConfirmingCharge}),
        Cancel: frozenset({ConfirmingCharge}),
        **_stays(AwaitingTerminal, Arm, VoidLast, Served, NotServed, InvalidCommand, WristbandRead, *_PAYS),
    },
    ConfirmingCharge: {
        CardCharged: frozenset({Idle, Armed}),
        CardNotCharged: frozenset({Idle}),
        **_stays(ConfirmingCharge, Arm, Cancel, VoidLast, Served, NotServed, InvalidCommand, WristbandRead, *_PAYS),
    },
}
"""For each phase the events that may come, and the phases each may lead to. Anything else is `OutOfPlace`."""
