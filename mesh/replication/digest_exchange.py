"""Timing for anti-entropy: when to send a digest, start a comparison, or report a link as in sync.

A link is *catching up* from its hello, or from a digest mismatch, until both ends have sent the same digest. Meanwhile
each end sends its digest whenever it has changed and no fetch is pending, so both detect convergence within a round
trip. Once in sync, digests are sent only as keepalives.

The exchange terminates, because a node replies to a matching digest only if the last one it sent was different. Under
continuous writes two digests rarely match, so the intervals back off exponentially until they do.

Only one end of a link, the *leader*, starts comparisons. Both ends learn from them.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from mesh.limits import LINK_SILENCE_S_MAX

COMPARE_PAUSE_S: Final = 1.0
COMPARE_PAUSE_S_MAX: Final = 8.0
"""The interval between comparisons on a link doubles up to this."""
SLOW_COMPARE_PAUSE_S: Final = 120.0
"""The pause on a slow link, where comparing hundreds of logs every few seconds would leave no bandwidth for entries."""
DIGEST_PAUSE_S: Final = 0.05
DIGEST_PAUSE_S_MAX: Final = 1.0
"""The interval between mismatching digests doubles up to this."""


class DigestAction(Enum):
    """The next step on a link that is catching up."""

    SEND_DIGEST = auto()
    COMPARE = auto()
    """Start a comparison by sending our bucket digests."""
    IN_SYNC = auto()
    """Report that both ends store the same entries."""


@dataclass(slots=True)
class _Link:
    leads: bool
    sent: bytes
    sent_at: float = -math.inf
    send_pause_s: float = DIGEST_PAUSE_S
    received: bytes = b""
    compared_at: float = -math.inf
    compare_pause_s: float = 0.0
    slow_until: float = -math.inf
    fresh: bool = True
    """True if a digest arrived since the link was last polled."""
    due: bool = False
    """True if a mismatch has not led to a comparison yet."""


class DigestExchange:
    """The digests sent and received on each link. The argument `ours` is always the node's current digest."""

    def __init__(self) -> None:
        self._links: dict[int, _Link] = {}
        self._catching_up: set[int] = set()

    def link_up(self, link: int, digest: bytes, *, leads: bool) -> None:
        """Register a link whose outgoing hello carries `digest`."""
        self._links[link] = _Link(leads, digest)

    def link_down(self, link: int) -> None:
        self._links.pop(link, None)
        self._catching_up.discard(link)

    def link_slow(self, link: int, now: float) -> None:
        """Compare rarely for as long as the link is reported slow."""
        if link in self._links:  # Our hello may still be waiting for the peer's.
            self._links[link].slow_until = now + LINK_SILENCE_S_MAX

    def postpone(self, link: int, until: float) -> None:
        """Count the pause before the next comparison from `until`."""
        self._links[link].compared_at = until

    def on_hello(self, link: int) -> None:
        self._catching_up.add(link)

    def on_sent(self, link: int, digest: bytes, now: float) -> None:
        """Record an outgoing digest, and back off if it closely follows the previous one."""
        state = self._links[link]
        if now - state.sent_at < 2 * state.send_pause_s:
            state.send_pause_s = min(DIGEST_PAUSE_S_MAX, 2 * state.send_pause_s)
        else:
            state.send_pause_s = DIGEST_PAUSE_S
        state.sent, state.sent_at = digest, now

    def on_received(self, link: int, digest: bytes, ours: bytes, now: float) -> bool:
        """Record the peer's digest. Return True if a comparison should start now."""
        state = self._links[link]
        state.received, state.due, state.fresh = digest, digest != ours, True
        if state.due:
            self._catching_up.add(link)
        return self._begin_comparison(state, now)

    @property
    def is_catching_up(self) -> bool:
        return bool(self._catching_up)

    def is_due(self, now: float) -> bool:
        """Return True if :meth:`take_actions` may yield anything. Avoids computing a digest on every event."""
        return any(
            state.fresh or now - state.sent_at >= state.send_pause_s
            for state in (self._links[link_id] for link_id in self._catching_up)
        )

    def take_actions(self, ours: bytes, now: float) -> Iterator[tuple[int, DigestAction]]:
        """Yield the due (link id, action) pairs. Call when no fetch is pending, and on every tick."""
        for link_id in sorted(self._catching_up):
            state = self._links[link_id]
            state.fresh = False
            same = state.received == ours
            if state.sent != ours and (same or now - state.sent_at >= state.send_pause_s):
                yield link_id, DigestAction.SEND_DIGEST
            if same:
                self._catching_up.discard(link_id)
                state.compare_pause_s = 0.0
                yield link_id, DigestAction.IN_SYNC
            elif self._begin_comparison(state, now):
                yield link_id, DigestAction.COMPARE

    @staticmethod
    def _begin_comparison(state: _Link, now: float) -> bool:
        is_throttled = state.compare_pause_s > 0 and now < state.slow_until
        pause_s = SLOW_COMPARE_PAUSE_S if is_throttled else state.compare_pause_s
        if not state.leads or not state.due or now - state.compared_at < pause_s:
            return False
        state.compare_pause_s = min(COMPARE_PAUSE_S_MAX, max(COMPARE_PAUSE_S, 2 * state.compare_pause_s))
        state.due, state.compared_at = False, now
        return True
