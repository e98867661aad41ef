"""The age of the oldest item in an upstream's backlog on this device. Pure.

The timestamps in entries cannot tell: their authors' clocks may be wrong, and a courier may bring entries that are
hours old to a gateway that forwards them at once. The backlog is therefore modelled as a first-in, first-out queue,
from periodic observations of its size and of the number of items delivered. A busy upstream whose backlog is never
empty has a low age as long as it keeps up.
"""

from collections import deque
from dataclasses import dataclass
from itertools import batched
from typing import Final

GROUPS_MAX: Final = 1024
"""Beyond this, neighbouring groups are merged and keep the earlier time."""


@dataclass(slots=True)
class _Group:
    """Items that were first seen in the same observation."""

    count: int
    since_s: float


class BacklogAge:
    """The queue model of one upstream. Times are in seconds on a monotonic clock."""

    def __init__(self, count: int = 0, since_s: float = 0.0) -> None:
        """Begin with `count` items that have waited since `since_s`, as saved by an earlier process."""
        self.count = count
        self._groups = deque([_Group(count, since_s)] if count else [])
        self._delivered = 0

    def observe(self, count: int, delivered: int, now_s: float) -> None:
        """Record the size of the backlog, and a running total of delivered items, which may restart from zero."""
        self._remove(delivered - self._delivered, oldest=True)
        self._delivered = delivered
        # Items that left without being delivered were overestimated, and those are the newest.
        self._remove(self.count - count, oldest=False)
        if count > self.count:
            if len(self._groups) >= GROUPS_MAX:
                pairs = batched(self._groups, 2)
                self._groups = deque(_Group(sum(group.count for group in pair), pair[0].since_s) for pair in pairs)
            self._groups.append(_Group(count - self.count, now_s))
            self.count = count

    def age_s(self, now_s: float) -> float:
        """Return the age of the oldest item, or 0 if the backlog is empty."""
        return now_s - self._groups[0].since_s if self._groups else 0.0

    def _remove(self, count: int, *, oldest: bool) -> None:
        end = 0 if oldest else -1
        while count > 0 and self._groups:
            group = self._groups[end]
            taken = min(count, group.count)
            group.count, self.count, count = group.count - taken, self.count - taken, count - taken
            if not group.count:
                del self._groups[end]
