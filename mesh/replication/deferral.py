"""Under load, handle routine messages in groups, which costs less CPU time and fewer packets than one at a time.

A message is *routine* if it is a small batch, or an announcement, of known money or telemetry logs. Links are always
read at once, and any other message is handled at once. So whatever travels in control logs, such as revocations, proofs
and online checks, never waits for a group. Messages are handled in their order of arrival, across all links.
"""

import math
from typing import Final

from mesh.core.kinds import Lane
from mesh.replication.frontier import Frontier
from mesh.replication.messages import Announce, BatchMessage, Message
from mesh.replication.plumtree import PUSHED_BYTES_MAX

GROUP_INTERVAL_S: Final = 0.1
"""The interval between groups, and so the longest delay that one hop adds."""
GROUP_MESSAGES_MAX: Final = 32
"""A group of this size is handled at once. This bounds its memory, and the work ahead of an urgent message."""
BUSY_BATCHES_PER_S: Final = 40
"""At a lower rate, most groups would have a single batch."""
LOAD_WINDOW_S: Final = 1.0

type LinkMessage = tuple[int, Message]
"""A link id and a message that arrived on it."""


class DeferredMessages:
    """The messages that a node has received but not yet handled."""

    def __init__(self, frontier: Frontier) -> None:
        self._frontier = frontier
        self._waiting: list[LinkMessage] = []
        self._next_group_at = -math.inf
        self._window_start = -math.inf
        self._window_batches = 0
        self._is_busy = False

    @property
    def due_at(self) -> float:
        """The time at which :meth:`take` must be called, or infinity."""
        return self._next_group_at if self._waiting else math.inf

    @property
    def count(self) -> int:
        return len(self._waiting)

    def add(self, link_id: int, message: Message, now: float) -> list[LinkMessage]:
        """Record an arrival, and return the messages to handle now: none, or all that have arrived."""
        self._waiting.append((link_id, message))
        if self._is_routine(message):
            self._measure_load(isinstance(message, BatchMessage), now)
            if self._is_busy and now < self._next_group_at and len(self._waiting) < GROUP_MESSAGES_MAX:
                return []
        return self.take(now)

    def take(self, now: float) -> list[LinkMessage]:
        """Remove and return the waiting messages, oldest first."""
        group, self._waiting = self._waiting, []
        if group:
            self._next_group_at = now + GROUP_INTERVAL_S
        return group

    def _measure_load(self, batches: int, now: float) -> None:
        if (elapsed_s := now - self._window_start) >= LOAD_WINDOW_S:
            self._is_busy = self._window_batches >= BUSY_BATCHES_PER_S * elapsed_s
            self._window_start, self._window_batches = now, 0
        self._window_batches += batches

    def _is_routine(self, message: Message) -> bool:
        match message:
            case BatchMessage():
                return len(message.blob) <= PUSHED_BYTES_MAX and self._may_wait(message.log_id)
            case Announce(heads):
                return all(self._may_wait(log_id) for log_id, _ in heads)
            case _:
                return False

    def _may_wait(self, log_id: bytes) -> bool:
        log = self._frontier.logs.get(log_id)
        return log is not None and log.genesis.lane is not Lane.CONTROL
