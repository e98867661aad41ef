"""Exponential backoff, as a pure function, because its callers are state machines that do not sleep."""

from typing import Final

_DOUBLINGS_MAX: Final = 16
"""Enough to reach every ceiling. Without a bound, a long outage would overflow the float."""


def backoff_s(doublings: int, *, first_s: float, longest_s: float) -> float:
    """Return `first_s` doubled that many times, but at most `longest_s`. The caller adds any jitter."""
    return min(longest_s, first_s * 2.0 ** min(doublings, _DOUBLINGS_MAX))
