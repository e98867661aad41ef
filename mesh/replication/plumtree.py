"""How new entries spread: whom this node feeds, whom it asks to feed it, and what it says when either changes. Pure.

:mod:`mesh.replication.broadcast_tree` remembers who feeds which log, and how far away each neighbour is; here is what
follows.
"""

from __future__ import annotations

from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from typing import Final

from mesh.core.chain import EntryBatch
from mesh.core.entry import Position
from mesh.replication.announcements import Announcer
from mesh.replication.broadcast_tree import NEARER_BY, BroadcastTrees
from mesh.replication.events import Accepted, Effect, Send, Serve
from mesh.replication.frontier import Frontier, LogState, Segment
from mesh.replication.messages import Announce, Prune, Want, encode_message
from mesh.replication.peer import PeerState

PUSHED_BYTES_MAX: Final = 4 * 1024
"""Runs up to this size are passed on as they came; larger ones are read from the store when the link can take them."""


class Plumtree:
    """For one node. `links` are its neighbours and `own` its own logs; both are watched, not copied."""

    def __init__(
        self,
        frontier: Frontier,
        links: Mapping[int, PeerState],
        own: AbstractSet[bytes],
        feeders: BroadcastTrees,
        news: Announcer,
    ) -> None:
        self._frontier = frontier
        self._links = links
        self._own = own
        self._trees = feeders
        self._announcer = news
        self._signed_tips: set[bytes] = set()
        """Ids of entries that ended the newest runs, and whose signatures were verified."""

    # -- Being fed -------------------------------------------------------------------------------------------------

    def send_want(self, number: int, log_id: bytes, target: Position, effects: list[Effect]) -> None:
        """Ask a neighbour for a log up to a position, and for what will follow."""
        link = self._links[number]
        link.requested.add(log_id)
        link.awaiting_plan.add(log_id)
        link.pruned.discard(log_id)
        log = self._frontier.logs.get(log_id)
        locator = () if log is None else tuple(log.locator())
        if target in locator:
            # Whoever has an entry has all that is before it: this only asks for what will follow.
            locator = locator[: locator.index(target) + 1]
        effects.append(Send(number, encode_message(Want(log_id, target, locator))))

    def on_announce(self, number: int, message: Announce, effects: list[Effect]) -> None:
        """A neighbour said how far from the authors of some logs it is: the nearer one feeds the other."""
        link, farther = self._links[number], []
        for log_id, head in message.heads:
            self._trees.record_hops(number, log_id, message.hops)
            log = self._frontier.logs.get(log_id)
            if log is None or len(log.branches) != 1 or log_id in link.eager:
                continue
            ours = _head_of(log)
            if head == ours and self._trees.is_nearer(number, log_id):
                feeder = self._trees.graft(number, log_id)
                self.send_want(number, log_id, ours, effects)
                if feeder is not None:
                    self._prune(feeder, log_id, effects)
            elif head.seq <= ours.seq and self._trees.hops(log_id) + NEARER_BY < message.hops:
                farther.append((log_id, ours))
        if farther:
            effects += [
                Send(number, encode_message(announce)) for announce in self._announcer.build_announcements(farther)
            ]

    def on_batch(self, number: int, run: EntryBatch, hops: int, effects: list[Effect], *, is_new: bool) -> None:
        """A run of a held log came from a neighbour that is so far from its author."""
        log, link = self._frontier.logs[run.log_id], self._links[number]
        from_author = log.genesis.certificate.log_key == link.peer.log_key
        self._trees.record_hops(number, log.log_id, 0 if from_author else hops)
        # Whoever was asked to be quiet had sent this before.
        if len(log.branches) == 1 and (from_author or log.log_id not in link.pruned):
            too_many = self._trees.on_batch(number, log.log_id, run.last_seq, is_new=is_new, from_author=from_author)
            if too_many is not None:
                self._prune(too_many, log.log_id, effects)

    def repair(self, effects: list[Effect]) -> None:
        """Replace the feeders whose links have gone down."""
        for log_id in self._trees.take_orphaned():
            self._find_parent(log_id, effects, turns=True)

    def _find_parent(self, log_id: bytes, effects: list[Effect], *, turns: bool) -> None:
        """Ask the neighbour nearest to the author for what will follow, before anything is missed.

        Who is fed by us has it from us. Where there is nobody else one of those is asked all the same (`turns`): it
        looks for another feeder then, and feeds us.
        """
        log = self._frontier.logs.get(log_id)
        if log is None or self._trees.has_parent(log_id) or len(log.branches) != 1:
            return
        live = [number for number, link in sorted(self._links.items()) if link.live]
        others = [number for number in live if log_id not in self._links[number].eager]
        if others or (live and turns):
            has = {number: self._links[number].has.get(log_id) for number in others or live}
            number = min(has, key=lambda number: (self._trees.distance(number, log_id), -_seq(has[number])))
            self._links[number].eager.discard(log_id)
            self._trees.graft(number, log_id)
            self.send_want(number, log_id, has[number] or _head_of(log), effects)

    def _prune(self, number: int, log_id: bytes, effects: list[Effect]) -> None:
        """Ask a neighbour that feeds us what somebody else does to stop; once, until the log is wanted there again."""
        quieted = self._links[number].pruned
        if log_id not in quieted:
            quieted.add(log_id)
            effects.append(Send(number, encode_message(Prune(log_id))))

    # -- Feeding others --------------------------------------------------------------------------------------------

    def on_want(self, number: int, log_id: bytes, effects: list[Effect]) -> None:
        """A neighbour wanted a log here: it gets what follows unasked. If it fed us the log, it has lost its feeder."""
        self._links[number].eager.add(log_id)
        if self._trees.remove_parent(number, log_id):
            self._find_parent(log_id, effects, turns=False)

    def mark_verified(self, run: EntryBatch) -> None:
        """The signature that ends a run is good: so the run can be passed on as it came."""
        self._signed_tips.add(run.tip_id)

    def push(self, effects: list[Effect]) -> None:
        """Push what the event at hand let in to whoever is fed its log and has all that is before it."""
        for accepted in [effect for effect in effects if isinstance(effect, Accepted) and effect.attached]:
            log = self._frontier.logs[accepted.run.log_id]
            is_own = log.log_id in self._own
            if accepted.on_disk if is_own else len(log.branches) == 1:
                self._push(log, accepted, effects, is_own=is_own)
        self._signed_tips.clear()

    def _push(self, log: LogState, accepted: Accepted, effects: list[Effect], *, is_own: bool) -> None:
        run, log_id = accepted.run, log.log_id
        head = Position(run.last_seq, run.tip_id)
        before = None if run.first_seq == 0 else Position(run.first_seq - 1, run.prev)
        blob: bytes | None = None
        for number, link in self._links.items():
            if not link.live or not (is_own or log_id in link.eager) or link.has.get(log_id) != before:
                continue
            if blob is None:
                is_signed = is_own or run.tip_id in self._signed_tips
                blob = run.blob if is_signed and sum(map(len, run.entries)) <= PUSHED_BYTES_MAX else b""
            link.has[log_id] = head
            link.announcements.pop(log_id, None)
            segments = (Segment(accepted.branch, run.first_seq, run.last_seq),)
            lane, hops = self._announcer.lane_of(log), self._trees.hops(log_id)
            effects.append(Serve(number, log_id, segments, (), lane, pushed=True, hops=hops, blob=blob))


def _head_of(log: LogState) -> Position:
    """Of a log with one branch."""
    return log.branches[min(log.branches)].head


def _seq(position: Position | None) -> int:
    return -1 if position is None else position.seq
