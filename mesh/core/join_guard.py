"""Brute-force protection for the server that accepts join codes.

The server delays its reply to a wrong code while the connection stays counted, so the connection limits also bound the
guess rate. An address is blocked after too many wrong codes. After `JOIN_WRONG_CODES_MAX` in total the server stops.
"""

from collections import Counter
from dataclasses import dataclass, field
from enum import Enum

from mesh import limits


class GuardAction(Enum):
    """The server's reaction to a wrong code."""

    GO_ON = "still accepting codes"
    SHUT_OUT = "this address is now ignored"
    CLOSE = "too many wrong codes, so joining is closed"


@dataclass(slots=True)
class JoinGuard:
    """The counters of one server process. `address` is always the host part of a client's address."""

    wrong: int = 0
    _connected: Counter[str] = field(default_factory=Counter)
    _wrong_by: Counter[str] = field(default_factory=Counter)
    _answers: Counter[bytes] = field(default_factory=Counter)

    def admit(self, address: str) -> bool:
        """Return True if the connection may be served. The caller must then call :meth:`leave` when it ends."""
        if self._wrong_by[address] >= limits.JOIN_WRONG_CODES_PER_ADDRESS_MAX:
            return False
        full = self._connected.total() >= limits.JOIN_CONNECTIONS_MAX
        if full or self._connected[address] >= limits.JOIN_CONNECTIONS_PER_ADDRESS_MAX:
            return False
        self._connected[address] += 1
        return True

    def leave(self, address: str) -> None:
        assert self._connected[address] > 0, "leave() called without admit()"
        self._connected[address] -= 1
        if not self._connected[address]:
            del self._connected[address]

    def wrong_code(self, address: str) -> GuardAction:
        """Count a wrong code and return the action to take."""
        self.wrong += 1
        self._wrong_by[address] += 1
        if self.wrong >= limits.JOIN_WRONG_CODES_MAX:
            return GuardAction.CLOSE
        return (
            GuardAction.SHUT_OUT
            if self._wrong_by[address] == limits.JOIN_WRONG_CODES_PER_ADDRESS_MAX
            else GuardAction.GO_ON
        )

    def may_answer(self, log_key: bytes) -> bool:
        """Count an enrolment response to this device. Return False if it has had too many."""
        self._answers[log_key] += 1
        return self._answers[log_key] <= limits.JOIN_ANSWERS_PER_DEVICE_MAX
