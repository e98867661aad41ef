"""The overlay's records of candidates, links and zones, with jittered exponential backoff. Times are in seconds."""

import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from mesh.core.backoff import backoff_s

SPREAD_S: Final = 0.2
"""Jitter window for dials, so that devices do not all react to a discovery at the same moment."""
RETRY_S_MIN: Final = 0.2
RETRY_S_MAX: Final = 60.0
RETRY_LACKING_S_MAX: Final = 10.0
"""The lower backoff cap for static peers and for zones with too few links."""
ZONE_PAUSE_S_MAX: Final = 2.0
type Jitter = Callable[[float, float], float]
"""A function like `random.uniform`."""


@dataclass(slots=True)
class DialCandidate:
    """A dial target: a discovered node or a static address, with its backoff state."""

    name: str
    node: str | None = None
    zone: str | None = None
    is_gateway: bool = False
    is_announced: bool = True
    dialled_at: float = -math.inf
    failures: int = 0
    failed_at: float = -math.inf
    pause_s: float = 0.0
    not_before: float = -math.inf
    linked_at: float = -math.inf
    found_at: float = -math.inf
    refuses_until: float = -math.inf
    """The end of the pause after it refused this device's zone."""
    was_cut_off: bool = False
    """True if the last poll of it brought entries that no other link had delivered."""

    def ready_at(self, pause_s_max: float) -> float:
        return max(self.not_before, self.refuses_until, self.failed_at + min(self.pause_s, pause_s_max))

    def record_failure(self, now: float, jitter: Jitter) -> None:
        self.failures += 1
        self.failed_at = now
        self.pause_s = jitter(0.75, 1.0) * backoff_s(self.failures, first_s=RETRY_S_MIN, longest_s=RETRY_S_MAX)


@dataclass(slots=True)
class OverlayLink:
    """An open link. `candidate` is the name that was dialled, or None for an inbound link."""

    node: str
    bridges: bool
    candidate: str | None
    zone: str | None
    since: float
    ready: bool = False
    in_sync: bool = False
    leaving: bool = False


@dataclass(slots=True)
class ZoneBackoff:
    """The earliest time of the next dial into a zone, and the number of consecutive failures there."""

    next_at: float = -math.inf
    misses: int = 0

    def record_failure(self, now: float, jitter: Jitter) -> None:
        longest = backoff_s(self.misses, first_s=SPREAD_S, longest_s=ZONE_PAUSE_S_MAX)
        self.misses += 1
        self.next_at = max(self.next_at, now + longest * jitter(0.5, 1.0))
