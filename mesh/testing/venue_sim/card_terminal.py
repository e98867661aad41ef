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

from mesh.testing.virtual.clock import VirtualClock
from reader.bank_cards.worker import STILL_BUSY
from reader.tap.events import CardCharged, CardNotCharged, CardResultUnknown

RESPONSE_S: Final = (0.5, 2.5)
LATE_RESPONSE_S: Final = (9.0, 30.0)
"""Longer than staff waits."""

ChargeResponse: TypeAlias = CardCharged | CardNotCharged | CardResultUnknown


class TerminalBehaviour(Enum):
    """What a terminal does with a request."""

    CHARGES = "charges"
    DECLINES = "declines"
    CHARGES_SILENTLY = "charges silently"
    DECLINES_SILENTLY = "declines silently"
    DISCONNECTS = "hangs up"
    """It charges, and the connection breaks."""
    CHARGES_LATE = "charges late"


@dataclass(slots=True, eq=False)
class ChargeAttempt:
    """What it was asked, and what it shows of that."""

    amount_minor: int
    respond: Callable[[ChargeResponse], None]
    is_finished: bool = False
    has_charged: bool = False
    was_denied: bool = False
    """Staff had said that it charged nothing, which was so then."""


class SimCardTerminal:
    """One bar's."""

    def __init__(self, clock: VirtualClock, chance: random.Random) -> None:
        self._clock, self._rng = clock, chance
        self.failure_rate = 0.0
        """Share of the requests that are not simply paid."""
        self.charged_minor = 0
        """What it took from cards, less what it gave back to them."""
        self.last_request: ChargeAttempt | None = None
        """What its display shows."""
        self.request_count = 0
        self.unreported: list[ChargeAttempt] = []
        """Those that charged a card afterwards all the same, until somebody gives that back."""

    def charge(self, amount_minor: int, answer: Callable[[ChargeResponse], None]) -> None:
        """Take this much, or give it back where it is less than nothing. While it is busy it says so, as the product's
        card desk does."""
        if self.last_request is not None and not self.last_request.is_finished:
            answer(CardNotCharged(STILL_BUSY))
            return
        self.request_count += 1
        request = self.last_request = ChargeAttempt(amount_minor, answer)
        has_trouble = self._rng.random() < self.failure_rate
        mood = (
            self._rng.choice([mood for mood in TerminalBehaviour if mood is not TerminalBehaviour.CHARGES])
            if has_trouble
            else TerminalBehaviour.CHARGES
        )
        after_s = self._rng.uniform(*(LATE_RESPONSE_S if mood is TerminalBehaviour.CHARGES_LATE else RESPONSE_S))
        self._clock.after(after_s, lambda: self._complete(request, mood))

    def _complete(self, request: ChargeAttempt, mood: TerminalBehaviour) -> None:
        request.is_finished = True
        request.has_charged = mood not in {TerminalBehaviour.DECLINES, TerminalBehaviour.DECLINES_SILENTLY}
        if request.has_charged:
            self.charged_minor += request.amount_minor
            self.unreported += [request] * request.was_denied
        match mood:
            case TerminalBehaviour.CHARGES | TerminalBehaviour.CHARGES_LATE:
                request.respond(CardCharged(b"***1234 77"))
            case TerminalBehaviour.DECLINES:
                request.respond(CardNotCharged("the card was refused"))
            case TerminalBehaviour.DISCONNECTS:
                request.respond(CardResultUnknown())
            case TerminalBehaviour.CHARGES_SILENTLY | TerminalBehaviour.DECLINES_SILENTLY:
                pass

    def charge_manually(self, amount_minor: int) -> None:
        """Staff types it into the terminal."""
        self.charged_minor += amount_minor

    def mark_reported(self, request: ChargeAttempt) -> None:
        """Staff is asked again, for the power went before the register had kept their no; now they see the charge."""
        if request in self.unreported:
            self.unreported.remove(request)

    def refund_late_charge(self) -> None:
        """Staff has heard that it charged a card after all, and gives that money back."""
        if self.unreported:
            self.charge_manually(-self.unreported.pop().amount_minor)
