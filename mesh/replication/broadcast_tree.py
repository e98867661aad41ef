"""Parent selection for Plumtree's spanning trees. Each log has its own tree, rooted at its author.

Follows Leitao, Pereira and Rodrigues, "Epidemic Broadcast Trees" (2007). The first peer to deliver a new entry becomes
the parent, and peers that deliver duplicates are pruned. The author is always the preferred parent.

Every hop can stall, so trees are kept shallow (section 3.8): batches and announcements carry the sender's hop count
from the author, and a nearer peer replaces the parent. Hop counts are not trusted. A parent that is overtaken by
another peer gets a distance penalty, which it works off by delivering further entries.
"""

from collections.abc import Iterator
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from typing import Final

from mesh.limits import HOPS_MAX

NEARER_BY: Final = 1
"""Minimum gain, in hops, for switching to another parent."""
LATE_PENALTY_HOPS: Final = 2
"""Added to a parent's distance each time it is overtaken. Each further delivery, late or not, removes one hop."""


@dataclass(slots=True)
class _Penalty:
    hops: int
    seq: int
    """Only deliveries beyond this seq reduce the penalty, so that repeating a batch earns nothing."""


@dataclass(slots=True)
class _PeerDistances:
    """A peer's claimed hop count and its penalty, by log id."""

    hops: dict[bytes, int] = field(default_factory=dict)
    penalties: dict[bytes, _Penalty] = field(default_factory=dict)

    def distance(self, log_id: bytes) -> int:
        penalty = self.penalties.get(log_id)
        return self.hops.get(log_id, HOPS_MAX) + (0 if penalty is None else penalty.hops)

    def penalise(self, log_id: bytes, seq: int) -> None:
        penalty = self.penalties.setdefault(log_id, _Penalty(0, seq - 1))
        penalty.hops += LATE_PENALTY_HOPS

    def credit(self, log_id: bytes, seq: int) -> None:
        penalty = self.penalties.get(log_id)
        if penalty is not None and seq > penalty.seq:
            penalty.hops, penalty.seq = penalty.hops - 1, seq
            if not penalty.hops:
                del self.penalties[log_id]


class BroadcastTrees:
    """This node's parent link in each log's tree. It is the root for the logs in `own`."""

    def __init__(self, own: AbstractSet[bytes] = frozenset()) -> None:
        self._own = own
        self._parents: dict[bytes, int] = {}
        self.orphaned: dict[bytes, None] = {}
        """Ordered set of logs whose parent link went down."""
        self._links: dict[int, _PeerDistances] = {}

    def hops(self, log_id: bytes) -> int:
        """Return our distance from the log's author, or `HOPS_MAX` if it is unknown."""
        if log_id in self._own:
            return 0
        parent = self._parents.get(log_id)
        return HOPS_MAX if parent is None else min(HOPS_MAX, self._links[parent].hops.get(log_id, HOPS_MAX) + 1)

    def record_hops(self, link: int, log_id: bytes, hops: int) -> None:
        self._link(link).hops[log_id] = hops

    def distance(self, link: int, log_id: bytes) -> int:
        """Return the peer's claimed distance from the log's author plus its penalty."""
        return self._link(link).distance(log_id)

    def is_nearer(self, link: int, log_id: bytes) -> bool:
        """Return True if this peer should replace the log's current parent."""
        parent = self._parents.get(log_id)
        if parent is None or parent == link:
            return False
        return self.distance(link, log_id) + NEARER_BY <= self.distance(parent, log_id)

    def on_batch(self, link: int, log_id: bytes, seq: int, *, is_new: bool, from_author: bool) -> int | None:
        """Update the parent after a batch ending at `seq` arrived, and return the link to prune, if any.

        `is_new` is True if the batch contained an entry that we lacked.
        """
        self._link(link).credit(log_id, seq)
        parent = self._parents.get(log_id)
        if parent is None or parent == link:
            self._set_parent(link, log_id)
            return None
        if is_new and not from_author:
            self._link(parent).penalise(log_id, seq)
            self._set_parent(link, log_id)
            # Do not prune for one delay. If the old parent delivers the duplicate, the nearer of the two stays.
            return None
        if from_author or self.distance(link, log_id) < self.distance(parent, log_id):
            self._set_parent(link, log_id)
            return parent
        return link

    def has_parent(self, log_id: bytes) -> bool:
        return log_id in self._parents

    def graft(self, link: int, log_id: bytes) -> int | None:
        """Make `link` the log's parent, and return the previous one."""
        parent = self._parents.get(log_id)
        self._set_parent(link, log_id)
        return parent

    def remove_parent(self, link: int, log_id: bytes) -> bool:
        """Clear the log's parent if it is `link`. Return True if it was."""
        was_parent = self._parents.get(log_id) == link
        if was_parent:
            del self._parents[log_id]
        return was_parent

    def link_down(self, link: int) -> None:
        self._links.pop(link, None)
        for log_id in [log_id for log_id, parent in self._parents.items() if parent == link]:
            del self._parents[log_id]
            self.orphaned[log_id] = None

    def take_orphaned(self) -> Iterator[bytes]:
        orphaned, self.orphaned = self.orphaned, {}
        return iter(orphaned)

    def _link(self, link: int) -> _PeerDistances:
        return self._links.setdefault(link, _PeerDistances())

    def _set_parent(self, link: int, log_id: bytes) -> None:
        self._link(link)
        self._parents[log_id] = link
        self.orphaned.pop(log_id, None)
