"""Ground truth for the books: what changed hands, and how much of that the surviving evidence can show.

This model imports nothing from the product, and reads no log or record. It knows the order of the writes to each
wristband, which devices saw them, and which devices have met.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from enum import Enum, IntEnum, auto
from itertools import groupby
from typing import TypeAlias

Survives: TypeAlias = Callable[[int | None], bool]
"""Tells whether what a device recorded at some moment has reached the office."""


class BooksAssertion(IntEnum):
    BOOKS_CLOSED = 1
    GUEST_PAID = 2
    TRADER_PAID = 3
    LOSS_NAMED = 4
    GUEST_SERVED = 5

    def __str__(self) -> str:
        return self.name.lower().replace("_", "-")


class Purpose(Enum):
    GOODS = auto()
    MONEY = auto()
    TICKET = auto()


@dataclass(slots=True, eq=False)
class Write:
    """A complete write to a wristband. Amounts are in cents, and positive in the guest's favour."""

    device: str
    purpose: Purpose
    begun: int
    """The moment of the write."""
    change: int
    paid: int = 0
    """What changed hands for it, once it has ended. Nothing does for a cancelled tap or a balance sync."""
    ended: int | None = None
    """The moment at which the device recorded the outcome."""
    is_cancelled: bool = False
    seen: list[int] = field(default_factory=list)
    """The moments at which a till read the result."""
    earlier_attempt: int | None = None
    """The moment at which the device cancelled a failed attempt to write exactly the same bytes."""


@dataclass(frozen=True, slots=True)
class Bounds:
    """An amount that the evidence fixes, or the limits that it sets."""

    low: int = 0
    high: int = 0

    def __add__(self, other: Bounds) -> Bounds:
        return Bounds(self.low + other.low, self.high + other.high)

    def __neg__(self) -> Bounds:
        return Bounds(-self.high, -self.low)

    def __contains__(self, cents: int) -> bool:
        return self.low <= cents <= self.high

    def __str__(self) -> str:
        return f"EUR {self.low / 100:.2f}" + f" to {self.high / 100:.2f}" * (self.high != self.low)

    def positive_part(self) -> Bounds:
        return Bounds(max(0, self.low), max(0, self.high))


def proven_change(writes: list[Write], survives: Survives, device: str | None = None) -> Bounds:
    """Return a wristband's proven balance, or the part of it that is due to one device.

    A write whose outcome survives counts with what changed hands. Any other counts as written, if a later balance
    survives. Two balances show only the sum of the writes between them, so next to a lost write it may stay unknown
    how much a cancelled one took, and which of several devices made which.
    """
    total, shown = Bounds(), [_as_recorded(write, survives) for write in _shown_writes(writes, survives)]
    for _, (*run,) in groupby(shown, lambda write: _has_entry(write, survives)):
        lost = {write.device for write in run if not survives(write.ended)}
        for write in run:
            is_lost, is_wanted = not survives(write.ended), device is None or device in lost
            if lost and is_wanted and (not is_lost or (device is not None and len(lost) > 1)):
                total += Bounds(min(0, write.change), max(0, write.change))
            elif device in {None, write.device}:
                cents = write.change if is_lost else write.paid
                total += Bounds(cents, cents)
    return total


def _as_recorded(write: Write, survives: Survives) -> Write:
    """Nothing distinguishes a lost write from an identical, cancelled one that reached the wristband."""
    if survives(write.earlier_attempt) and not survives(write.ended):
        return replace(write, paid=0, ended=write.earlier_attempt, is_cancelled=True)
    return write


def _shown_writes(writes: list[Write], survives: Survives) -> list[Write]:
    """Return the writes up to the last balance that survives."""
    shown = (count for count, one in enumerate(writes, 1) if _has_entry(one, survives) or any(map(survives, one.seen)))
    return writes[: max(shown, default=0)]


def _has_entry(write: Write, survives: Survives) -> bool:
    return survives(write.ended) and not write.is_cancelled
