"""A simulated bank card terminal that records what it actually charged.

The terminal usually approves or declines promptly. Sometimes it responds unclearly, late or never, and then only its
display shows the result. It runs on a battery, so it completes a charge even if the register loses power.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from typing import Final

from mesh.testing.virtual.clock import VirtualClock
from reader.bank_cards.worker import STILL_BUSY
from reader.tap.events import CardCharged, CardNotCharged, CardResultUnknown

RESPONSE_S: Final = (0.5, 2.5)
LATE_RESPONSE_S: Final = (9.0, 30.0)
"""Longer than staff waits before cancelling."""

type ChargeResponse = CardCharged | CardNotCharged | CardResultUnknown


class TerminalBehaviour(Enum):
    CHARGES = "charges"
    DECLINES = "declines"
    CHARGES_SILENTLY = "charges silently"
    DECLINES_SILENTLY = "declines silently"
    DISCONNECTS = "disconnects"
    """The card is charged, but the connection breaks before the response."""
    CHARGES_LATE = "charges late"
    CHARGES_WITHOUT_NUMBERS = "charges without numbers"
    """The approval has no card or authorisation number, so the register cannot tell it from an interim response."""
    CHARGES_AFTER_INTERIM = "charges after an interim response"
    DECLINES_AFTER_INTERIM = "declines after an interim response"


_INTERIM: Final = {TerminalBehaviour.CHARGES_AFTER_INTERIM, TerminalBehaviour.DECLINES_AFTER_INTERIM}
_DECLINING: Final = {
    TerminalBehaviour.DECLINES,
    TerminalBehaviour.DECLINES_SILENTLY,
    TerminalBehaviour.DECLINES_AFTER_INTERIM,
}


@dataclass(slots=True, eq=False)
class ChargeAttempt:
    """A request to the terminal, with the result shown on its display."""

    amount_minor: int
    respond: Callable[[ChargeResponse], None]
    is_finished: bool = False
    has_charged: bool = False
    was_denied: bool = False
    """True if staff reported "not charged" while the request was still in progress."""


class SimCardTerminal:
    def __init__(self, clock: VirtualClock, rng: random.Random) -> None:
        self._clock, self._rng = clock, rng
        self.failure_rate = 0.0
        """Fraction of requests with a behaviour other than `CHARGES`."""
        self.charged_minor = 0
        """Total charges minus refunds."""
        self.last_request: ChargeAttempt | None = None
        """The request shown on the display."""
        self.request_count = 0
        self.unreported: list[ChargeAttempt] = []
        """Charges that completed after staff reported "not charged", and that have not been refunded."""

    def charge(self, amount_minor: int, respond: Callable[[ChargeResponse], None]) -> None:
        """Start a charge, or a refund if the amount is negative. As in production, a busy terminal declines."""
        if self.last_request is not None and not self.last_request.is_finished:
            respond(CardNotCharged(STILL_BUSY))
            return
        self.request_count += 1
        request = self.last_request = ChargeAttempt(amount_minor, respond)
        misbehaves = self._rng.random() < self.failure_rate
        failures = [behaviour for behaviour in TerminalBehaviour if behaviour is not TerminalBehaviour.CHARGES]
        behaviour = self._rng.choice(failures) if misbehaves else TerminalBehaviour.CHARGES
        after_s = self._rng.uniform(*(LATE_RESPONSE_S if behaviour is TerminalBehaviour.CHARGES_LATE else RESPONSE_S))
        if behaviour in _INTERIM:
            self._clock.after(RESPONSE_S[0] / 2, lambda: respond(CardResultUnknown(has_responded=True)))
        self._clock.after(after_s, lambda: self._complete(request, behaviour))

    def _complete(self, request: ChargeAttempt, behaviour: TerminalBehaviour) -> None:
        request.is_finished = True
        request.has_charged = behaviour not in _DECLINING
        if request.has_charged:
            self.charged_minor += request.amount_minor
            self.unreported += [request] * request.was_denied
        match behaviour:
            case TerminalBehaviour.CHARGES | TerminalBehaviour.CHARGES_LATE | TerminalBehaviour.CHARGES_AFTER_INTERIM:
                request.respond(CardCharged(b"***1234 77"))
            case TerminalBehaviour.DECLINES | TerminalBehaviour.DECLINES_AFTER_INTERIM:
                request.respond(CardNotCharged("the card was refused"))
            case TerminalBehaviour.DISCONNECTS:
                request.respond(CardResultUnknown())
            case TerminalBehaviour.CHARGES_WITHOUT_NUMBERS:
                request.respond(CardResultUnknown(has_responded=True))
            case TerminalBehaviour.CHARGES_SILENTLY | TerminalBehaviour.DECLINES_SILENTLY:
                pass

    def charge_manually(self, amount_minor: int) -> None:
        """Record an amount that staff typed directly into the terminal."""
        self.charged_minor += amount_minor

    def mark_reported(self, request: ChargeAttempt) -> None:
        """Record that staff saw a late charge when asked again, after a power cut lost their first answer."""
        if request in self.unreported:
            self.unreported.remove(request)

    def refund_late_charge(self) -> None:
        """Refund the newest unreported charge."""
        if self.unreported:
            self.charge_manually(-self.unreported.pop().amount_minor)
