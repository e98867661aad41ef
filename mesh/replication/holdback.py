"""A hold-back queue, for applications that deliver each author's logs in the order written.

A log that arrives before one of its predecessors is stored, but held back. It is not served either, because a peer
would take the gap for a loss. It is released when the gap is filled, or when nothing is going to fill it: no import is
in progress, and a :mod:`.survey` shows that no peer offers an older log. Control logs are never held back.
"""

import heapq
import math
from collections.abc import Iterator
from typing import Final

from mesh.core.chain import Genesis
from mesh.core.entry import Position
from mesh.core.kinds import Lane
from mesh.core.lineage import log_order
from mesh.replication.events import Accepted, Effect
from mesh.replication.peer import PeerState
from mesh.replication.survey import Survey, Surveyor

_POLL_S: Final = 0.25
STALL_S: Final = 10.0
"""An offer counts for this long without progress, even after its link has dropped. This outlasts a reconnection."""


class _HeldLog:
    def __init__(self, genesis: Genesis, surveys: list[Survey], now: float) -> None:
        self.genesis, self.surveys, self.since = genesis, surveys, now
        self.offered_by: dict[int, PeerState] = {}


class HoldbackQueue:
    """The logs that one node holds back. Only each author's oldest is examined, so the others cost nothing."""

    def __init__(self, surveyor: Surveyor) -> None:
        self._surveyor, self._logs = surveyor, surveyor.frontier.logs
        self.is_enabled = False
        self.imports = 0
        """The number of imports in progress, any of which may bring a predecessor."""
        self.due_at = math.inf
        self._held: dict[bytes, _HeldLog] = {}
        self._heaps: dict[int, list[tuple[tuple[int, int, bytes], bytes]]] = {}
        self._next_surveys: list[Survey] = []
        """Shared by the logs that arrive until one of them needs the surveys."""

    def __contains__(self, log_id: object) -> bool:
        return log_id in self._held

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._held)

    def hold_new_logs(self, effects: list[Effect], now: float) -> None:
        if not self.is_enabled:
            return
        new = [e for e in effects if isinstance(e, Accepted) and e.run.first_seq == 0 and not e.on_disk]
        for order, log_id in sorted((log_order(accepted.genesis), accepted.run.log_id) for accepted in new):
            genesis = self._logs[log_id].genesis
            heap = self._heaps.setdefault(genesis.certificate.serial, [])
            if genesis.lane is Lane.MONEY and ((heap and heap[0][0] < order) or self._find_gaps(genesis)):
                self._held[log_id], self.due_at = _HeldLog(genesis, self._next_surveys, now), now
                heapq.heappush(heap, (order, log_id))

    def release(self, now: float) -> list[bytes]:
        """Remove and return the logs that need not wait any longer."""
        released = []
        for heap in self._heaps.values():
            while heap and not self._must_wait(self._held[heap[0][1]], now):
                released.append(heapq.heappop(heap)[1])
                del self._held[released[-1]]
        self.due_at = now + _POLL_S if self._held else math.inf
        return released

    def _find_gaps(self, genesis: Genesis) -> list[bytes]:
        lacks = self._surveyor.lacks
        return [head.log_id for head in genesis.known_heads if lacks(head.log_id, Position(head.seq, head.id))]

    def _must_wait(self, held: _HeldLog, now: float) -> bool:
        if not (gaps := self._find_gaps(held.genesis)) or self.imports:
            return bool(gaps)
        links, lacks = self._surveyor.live_links(), self._surveyor.lacks
        held.offered_by = {
            link: peer
            for link, peer in (held.offered_by | links).items()
            if any(log_id in peer.has and lacks(log_id, peer.has[log_id]) for log_id in gaps)
        }
        if not held.offered_by and held.surveys is self._next_surveys:
            held.surveys.extend(map(self._surveyor.request, links))
            held.since, self._next_surveys = now, []
        return any(now < max(held.since, _progress_at(peer)) + STALL_S for peer in self._possible_sources(held))

    def _possible_sources(self, held: _HeldLog) -> Iterator[PeerState]:
        yield from held.offered_by.values()
        yield from (survey.peer for survey in held.surveys if not survey.is_done)
        # A lost log hides its own predecessors, and an offer does not name the author.
        for log_id, link, head in self._surveyor.fetches.offers():
            log = self._logs.get(log_id)
            if (log is None or _precedes(log.genesis, held.genesis)) and self._surveyor.lacks(log_id, head):
                yield self._surveyor.links[link]


def _precedes(first: Genesis, second: Genesis) -> bool:
    return first.certificate.serial == second.certificate.serial and log_order(first) < log_order(second)


def _progress_at(peer: PeerState) -> float:
    """On a slow link, a single frame may take longer than `STALL_S`."""
    return peer.received_at if peer.session.buffered_bytes else peer.served_at
