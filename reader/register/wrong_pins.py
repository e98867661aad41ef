"""The delay after wrong PINs, which all screens of a register share.

Only time forgives a wrong PIN. If a right one did, cashiers could enter their own between guesses at a supervisor's.
"""

from typing import Final, NamedTuple

FREE_ATTEMPTS: Final = 3
FIRST_DELAY_MS: Final = 5000
FORGIVEN_AFTER_MS: Final = 300_000
"""Each such period without a wrong PIN forgives one. It is also the longest delay."""


class WrongPins(NamedTuple):
    number: int = 0
    latest_ms: int = 0
    """Unix time, so that a restart does not end the delay."""

    def at(self, now_ms: int) -> WrongPins:
        """Follow a clock that was set back, which would otherwise lock the register for as long."""
        return self._replace(latest_ms=min(self.latest_ms, now_ms))

    def wait_ms(self, now_ms: int) -> int:
        if self.number < FREE_ATTEMPTS:
            return 0
        delay_ms = min(FIRST_DELAY_MS << (self.number - FREE_ATTEMPTS), FORGIVEN_AFTER_MS)
        return max(0, self.latest_ms + delay_ms - now_ms)

    def with_another(self, now_ms: int) -> WrongPins:
        forgiven = max(0, now_ms - self.latest_ms) // FORGIVEN_AFTER_MS
        return WrongPins(max(0, self.number - forgiven) + 1, now_ms)
