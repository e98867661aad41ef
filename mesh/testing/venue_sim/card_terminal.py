"""A bar's card terminal in virtual time. It has a battery, and really charges cards, whatever it says and to whom.

It says yes or no at once, mostly. Now and then it says nothing, or so late that nobody waits any more; then only its
own display shows what it did. A register that lost its power meanwhile does not hear it.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from typing import Final, TypeAlias

from mesh.testing.virtual.clock import Clock
from reader.bank_cards.worker import STILL_BUSY
from reader.tap.events import CardCharged, CardNotCharged, CardUnknown

SOON_S: Final = (0.5, 2.5)
LATE_S: Final = (9.0, 30.0)
"""Longer than staff waits."""

Said: TypeAlias = CardCharged | CardNotCharged | CardUnknown


class Mood(Enum):
    """What a terminal does with a request."""

    CHARGES = "charges"
    DECLINES = "declines"
    CHARGES_SILENTLY = "charges silently"
    DECLINES_SILENTLY = "declines silently"
    HANGS_UP = "hangs up"
    """It charges, and the connection breaks."""
    CHARGES_LATE = "charges late"


@dataclass(slots=True, eq=False)
class Request:
    """What it was asked, and what it shows of that."""

    amount_minor: int
    answer: Callable[[Said], None]
    is_over: bool = False
    has_charged: bool = False
    was_denied: bool = False
    """Staff had said that it charged nothing, which was so then."""


class CardMachine:
    """One bar's."""

    def __init__(self, clock: Clock, chance: random.Random) -> None:
        self._clock, self._random = clock, chance
        self.trouble = 0.0
        """Share of the requests that are not simply paid."""
        self.taken_minor = 0
        """What it took from cards, less what it gave back to them."""
        self.newest: Request | None = None
        """What its display shows."""
        self.asked = 0
        self.denied: list[Request] = []
        """Those that charged a card afterwards all the same, until somebody gives that back."""

    def ask(self, amount_minor: int, answer: Callable[[Said], None]) -> None:
        """Take this much, or give it back where it is less than nothing. While it is busy it says so, as the product's
        card desk does."""
        if self.newest is not None and not self.newest.is_over:
            answer(CardNotCharged(STILL_BUSY))
            return
        self.asked += 1
        request = self.newest = Request(amount_minor, answer)
        has_trouble = self._random.random() < self.trouble
        mood = self._random.choice([mood for mood in Mood if mood is not Mood.CHARGES]) if has_trouble else Mood.CHARGES
        after_s = self._random.uniform(*(LATE_S if mood is Mood.CHARGES_LATE else SOON_S))
        self._clock.after(after_s, lambda: self._decides(request, mood))

    def _decides(self, request: Request, mood: Mood) -> None:
        request.is_over = True
        request.has_charged = mood not in {Mood.DECLINES, Mood.DECLINES_SILENTLY}
        if request.has_charged:
            self.taken_minor += request.amount_minor
            self.denied += [request] * request.was_denied
        match mood:
            case Mood.CHARGES | Mood.CHARGES_LATE:
                request.answer(CardCharged(b"***1234 77"))
            case Mood.DECLINES:
                request.answer(CardNotCharged("the card was refused"))
            case Mood.HANGS_UP:
                request.answer(CardUnknown())
            case Mood.CHARGES_SILENTLY | Mood.DECLINES_SILENTLY:
                pass

    def by_hand(self, amount_minor: int) -> None:
        """Staff types it into the terminal."""
        self.taken_minor += amount_minor

    def owns_up(self, request: Request) -> None:
        """Staff is asked again, for the power went before the register had kept their no; now they see the charge."""
        if request in self.denied:
            self.denied.remove(request)

    def undo(self) -> None:
        """Staff has heard that it charged a card after all, and gives that money back."""
        if self.denied:
            self.by_hand(-self.denied.pop().amount_minor)
