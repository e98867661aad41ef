"""Plumtree broadcast: push new entries along one spanning tree per log, and repair the trees.

* **Eager push.** A new batch goes straight to the peers that subscribe to its log. An author pushes to all its peers.
* **Lazy push.** Other peers only get the new head (:mod:`.announcements`).
* **Graft.** A `Want` fetches missing entries and subscribes to the log, which adds the link to the tree.
* **Prune.** A duplicate batch reveals a redundant path, and a `Prune` removes it.

:mod:`.broadcast_tree` chooses the parents. Forked logs and detached segments are not relayed by eager push.
"""

from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from typing import Final

from mesh.core.chain import EntryBatch
from mesh.core.entry import Position
from mesh.replication.announcements import Announcer
from mesh.replication.broadcast_tree import NEARER_BY, BroadcastTrees
from mesh.replication.events import Accepted, Effect, Send, Serve
from mesh.replication.frontier import Branch, Frontier, LogState, Segment
from mesh.replication.messages import Announce, Prune, Want, encode_message
from mesh.replication.peer import PeerState
from mesh.replication.priority import LIVE_ENTRIES_MAX, priority_of

PUSHED_BYTES_MAX: Final = 4 * 1024
"""Batches up to this size are relayed from memory. Larger ones are read from the store when the link is ready."""
IDLE_LOG_S: Final = 900.0
"""The tree of a log that has been silent for this long is not repaired. Most logs are closed for good, and grafting
them all would make every lost link cost more as the event goes on. Lazy push still delivers a later entry.
"""


class Plumtree:
    """Sends one node's pushes, grafts and prunes. Keeps live references to its arguments."""

    def __init__(
        self,
        frontier: Frontier,
        links: Mapping[int, PeerState],
        own: AbstractSet[bytes],
        trees: BroadcastTrees,
        announcer: Announcer,
    ) -> None:
        self._frontier = frontier
        self._links = links
        self._own = own
        self._trees = trees
        self._announcer = announcer
        self._signed_tips: set[bytes] = set()
        """Ids of the batch tips whose signatures were verified during the current event."""
        self._delivered_at: dict[bytes, float] = {}

    # -- As a child ------------------------------------------------------------------------------------------------

    def send_want(self, link_id: int, log_id: bytes, target: Position, effects: list[Effect]) -> None:
        """Request a log up to `target`, and subscribe to it."""
        link = self._links[link_id]
        link.requested.setdefault(log_id, target.seq)
        link.awaiting_plan.add(log_id)
        link.pruned.discard(log_id)
        log = self._frontier.logs.get(log_id)
        locator = () if log is None else tuple(log.locator())
        if target in locator:
            # We have the target and only want to subscribe, so older positions are redundant.
            locator = locator[: locator.index(target) + 1]
        effects.append(Send(link_id, encode_message(Want(log_id, target, locator))))

    def on_announce(self, link_id: int, message: Announce, effects: list[Effect]) -> None:
        """Shorten the trees: graft onto a peer that is nearer to the author, or advertise our own shorter path."""
        link, shortcuts = self._links[link_id], []
        for log_id, head in message.heads:
            self._trees.record_hops(link_id, log_id, message.hops)
            log = self._frontier.logs.get(log_id)
            if log is None or len(log.branches) != 1 or log_id in link.eager:
                continue
            ours = _head_of(log)
            if head == ours and self._trees.is_nearer(link_id, log_id):
                parent = self._trees.graft(link_id, log_id)
                self.send_want(link_id, log_id, ours, effects)
                if parent is not None:
                    self._prune(parent, log_id, effects)
            elif head.seq <= ours.seq and self._trees.hops(log_id) + NEARER_BY < message.hops:
                shortcuts.append((log_id, ours))
        if shortcuts:
            effects += [
                Send(link_id, encode_message(announce)) for announce in self._announcer.build_announcements(shortcuts)
            ]

    def on_batch(
        self, link_id: int, batch: EntryBatch, hops: int, now: float, effects: list[Effect], *, is_new: bool
    ) -> None:
        """Update the log's tree after a delivery, and prune the link that has become redundant."""
        log, link = self._frontier.logs[batch.log_id], self._links[link_id]
        self._delivered_at[log.log_id] = now
        from_author = log.genesis.certificate.log_key == link.peer.log_key
        self._trees.record_hops(link_id, log.log_id, 0 if from_author else hops)
        # A batch on a pruned link was sent before our prune arrived, and must not change the parent.
        if len(log.branches) == 1 and (from_author or log.log_id not in link.pruned):
            redundant = self._trees.on_batch(
                link_id, log.log_id, batch.last_seq, is_new=is_new, from_author=from_author
            )
            if redundant is not None:
                self._prune(redundant, log.log_id, effects)

    def repair(self, now: float, effects: list[Effect]) -> None:
        """Replace the parents whose links have gone down."""
        for log_id in self._trees.take_orphaned():
            if now < self._delivered_at.get(log_id, now) + IDLE_LOG_S:
                self._find_parent(log_id, effects, may_reverse=True)

    def _find_parent(self, log_id: bytes, effects: list[Effect], *, may_reverse: bool) -> None:
        """Graft onto the peer nearest to the author, without waiting until an entry is missed.

        Our children are skipped, because they depend on us. If there are only children and `may_reverse` is set, one
        of them is grafted anyway. That reverses the edge, and the child looks for a new parent in turn.
        """
        log = self._frontier.logs.get(log_id)
        if log is None or self._trees.has_parent(log_id) or len(log.branches) != 1:
            return
        live = [link_id for link_id, link in sorted(self._links.items()) if link.live]
        others = [link_id for link_id in live if log_id not in self._links[link_id].eager]
        if others or (live and may_reverse):
            has = {link_id: self._links[link_id].has.get(log_id) for link_id in others or live}
            link_id = min(has, key=lambda link_id: (self._trees.distance(link_id, log_id), -_seq(has[link_id])))
            self._links[link_id].eager.discard(log_id)
            self._trees.graft(link_id, log_id)
            self.send_want(link_id, log_id, has[link_id] or _head_of(log), effects)

    def _prune(self, link_id: int, log_id: bytes, effects: list[Effect]) -> None:
        """Unsubscribe from a log on this link, at most once per subscription."""
        pruned = self._links[link_id].pruned
        if log_id not in pruned:
            pruned.add(log_id)
            effects.append(Send(link_id, encode_message(Prune(log_id))))

    # -- As a parent -----------------------------------------------------------------------------------------------

    def on_want(self, link_id: int, want: Want, branch: Branch, effects: list[Effect]) -> None:
        """Subscribe a peer to a log, and send it what it lacks of `branch`."""
        link, log, log_id = self._links[link_id], self._frontier.logs[want.log_id], want.log_id
        link.has[log_id] = branch.head
        link.eager.add(log_id)
        if self._trees.remove_parent(link_id, log_id):  # Our parent has lost its source.
            self._find_parent(log_id, effects, may_reverse=False)
        segments = tuple(log.path(branch, 0 if branch.attached else branch.from_seq, branch.head.seq))
        lane, hops = priority_of(self._frontier, log), self._trees.hops(log_id)
        entries = branch.head.seq - (want.locator[0].seq if want.locator else -1)
        is_live = log_id in link.announced and entries <= LIVE_ENTRIES_MAX
        link.announced.discard(log_id)
        effects.append(Serve(link_id, log_id, segments, want.locator, lane, pushed=False, hops=hops, is_live=is_live))

    def mark_verified(self, batch: EntryBatch) -> None:
        """Record that the batch ends in a valid signature, so that it can be relayed unchanged."""
        self._signed_tips.add(batch.tip_id)

    def push(self, effects: list[Effect]) -> None:
        """Push each batch accepted in `effects` to the subscribers that have exactly its predecessor."""
        for accepted in [effect for effect in effects if isinstance(effect, Accepted) and effect.attached]:
            log = self._frontier.logs[accepted.run.log_id]
            is_own = log.log_id in self._own
            if accepted.on_disk if is_own else len(log.branches) == 1:
                self._push(log, accepted, effects, is_own=is_own)
        self._signed_tips.clear()

    def _push(self, log: LogState, accepted: Accepted, effects: list[Effect], *, is_own: bool) -> None:
        batch, log_id = accepted.run, log.log_id
        head = Position(batch.last_seq, batch.tip_id)
        before = None if batch.first_seq == 0 else Position(batch.first_seq - 1, batch.prev)
        blob: bytes | None = None
        for link_id, link in self._links.items():
            if not link.live or not (is_own or log_id in link.eager) or link.has.get(log_id) != before:
                continue
            if blob is None:
                is_signed = is_own or batch.tip_id in self._signed_tips
                blob = batch.blob if is_signed and sum(map(len, batch.entries)) <= PUSHED_BYTES_MAX else b""
            link.has[log_id] = head
            link.announcements.pop(log_id, None)
            segments = (Segment(accepted.branch, batch.first_seq, batch.last_seq),)
            lane, hops = priority_of(self._frontier, log), self._trees.hops(log_id)
            is_live = len(batch.ids) <= LIVE_ENTRIES_MAX
            effects.append(
                Serve(link_id, log_id, segments, (), lane, pushed=True, hops=hops, blob=blob, is_live=is_live)
            )


def _head_of(log: LogState) -> Position:
    """Return the head of a single-branch log."""
    return log.branches[min(log.branches)].head


def _seq(position: Position | None) -> int:
    return -1 if position is None else position.seq
