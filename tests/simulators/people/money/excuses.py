"""The reasons for which a comparison may be inexact, and a record of how much each was used (docs/design/simulator.md).

A comparison's `Margin` is the sum of its excuses' bounds. An exact result counts for no excuse, however wide those are.
A tolerated difference counts in full, for the narrowest excuse that covers it. If none does alone, the widest takes
its share first. So an excuse without which the comparison would fail always counts, and no cent counts twice.

Suppose that a guest lacks 30.00, with excuses of 25.00 for a theft, 20.00 for unproven taps and 5.00 for a gift. The
theft counts 25.00, the gift 5.00, and the taps nothing.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, IntEnum, auto
from typing import Final

from tests.simulators.people.truth import Bounds, Deal, margin


class Excuse(Enum):
    """docs/design/simulator.md defines each."""

    # What the logs cannot show
    UNPROVEN_TAP = auto()
    UNKNOWN_OPERATION = auto()
    CANCELLED_TAP = auto()
    FORGERY = auto()
    STALE_READER = auto()
    # Between sellers
    UNKNOWN_SELLER = auto()
    COMMISSION_IN_DOUBT = auto()
    ROUNDING = auto()
    # What a guest lacks
    UNREIMBURSED_THEFT = auto()
    NEVER_CLAIMED = auto()
    # What the venue loses
    UNFORESEEABLE = auto()
    UNTRUSTED_THEFT = auto()
    BENEFIT_OF_THE_DOUBT = auto()
    PAID_WITH_CUPS = auto()

    def __str__(self) -> str:
        return self.name.lower().replace("_", "-")

    def within(self, bounds: Bounds) -> Margin:
        return Margin(((self, bounds),))

    def up_to(self, cents: int) -> Margin:
        return self.within(Bounds(0, cents))

    def either_way(self, cents: int) -> Margin:
        return self.within(Bounds(-cents, cents))


THROUGH_LOST_DEVICES: Final = frozenset(
    {Excuse.UNPROVEN_TAP, Excuse.UNKNOWN_OPERATION, Excuse.UNKNOWN_SELLER, Excuse.COMMISSION_IN_DOUBT}
)
"""These excuse an amount, but no silence about it (:mod:`tests.simulators.people.money.verdict`)."""

type Doubted = Mapping[Deal, Excuse]
"""Deals that the books may miscount, each with the reason."""


@dataclass(frozen=True, slots=True)
class Margin:
    """By how much a comparison may be off, and why."""

    parts: tuple[tuple[Excuse, Bounds], ...] = ()
    unnamed: int = 0
    """How much of the upper bound Summary would have to name, but does not. A negative amount is of the lower one."""

    @classmethod
    def of_amounts(cls, doubted: Doubted) -> Margin:
        """Let the books count any part of each deal."""
        return cls(tuple((excuse, margin([deal])) for deal, excuse in doubted.items()))

    @classmethod
    def of_sizes(cls, doubted: Doubted) -> Margin:
        """Let each deal be posted to any account."""
        return cls(tuple((excuse, Bounds(-deal.size, deal.size)) for deal, excuse in doubted.items()))

    @property
    def bounds(self) -> Bounds:
        return sum((bounds for _, bounds in self.parts), Bounds())

    @property
    def without_lost_devices(self) -> Bounds:
        return sum((bounds for excuse, bounds in self.parts if excuse not in THROUGH_LOST_DEVICES), Bounds())

    def if_named(self, cents: int) -> Margin:
        """Return this margin for a loss of which Summary must tell, and names so much."""
        return Margin(self.parts, max(0, self.bounds.high - cents))

    @property
    def named(self) -> Bounds:
        return self.bounds + Bounds(max(0, -self.unnamed), min(0, -self.unnamed))

    def __add__(self, other: Margin) -> Margin:
        return Margin(self.parts + other.parts, self.unnamed + other.unnamed)

    def __neg__(self) -> Margin:
        parts = tuple((excuse, Bounds(-bounds.high, -bounds.low)) for excuse, bounds in self.parts)
        return Margin(parts, -self.unnamed)

    def __str__(self) -> str:
        return str(self.bounds)

    def divide(self, difference: int) -> Iterator[tuple[Excuse, int]]:
        """Yield each excuse's share of a difference that is within the bounds, without its sign."""
        widths = dict.fromkeys(Excuse, 0)  # Their order breaks ties.
        for excuse, bounds in self.parts:
            widths[excuse] += bounds.high if difference > 0 else -bounds.low
        left = abs(difference)
        while left:
            covering = [excuse for excuse, width in widths.items() if width >= left]
            chosen = min(covering, key=widths.__getitem__) if covering else max(widths, key=widths.__getitem__)
            share = min(left, widths.pop(chosen))
            yield chosen, share
            left -= share


class ExcuseRecord:
    """What each excuse has covered in one history.

    Many comparisons see the same money. An excuse therefore counts with its largest share for each guest or seller,
    and with the assertion in which those add up to most.
    """

    def __init__(self) -> None:
        self._shares = defaultdict[tuple[Excuse, IntEnum], Counter[str]](Counter)

    def add(self, assertion: IntEnum, party: str, difference: int, excused: Margin) -> None:
        for excuse, cents in excused.divide(difference):
            by_party = self._shares[excuse, assertion]
            by_party[party] = max(by_party[party], cents)

    def amounts(self) -> dict[Enum, int]:
        amounts: dict[Enum, int] = {}
        for (excuse, _), by_party in self._shares.items():
            amounts[excuse] = max(amounts.get(excuse, 0), by_party.total())
        return amounts
