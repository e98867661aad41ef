"""Who feeds this node which log: the trees that entries spread on, one a log.

After Leitao, Pereira and Rodrigues, "Epidemic Broadcast Trees" (2007): the first neighbour to bring an entry goes on
feeding that log, those that bring it again are asked to be quiet, and whoever announces what was missed is grafted back
by a want. The author of a log feeds it to every neighbour, and is the best feeder there is.

Each hop may stall, so trees are kept short (there, 3.8): whoever sends or announces a log says over how many links it
comes from its author, and a neighbour that is nearer takes over. Nobody has to tell the truth: a feeder that others
overtook counts as farther away than it says, until it has brought entries again.
"""

from __future__ import annotations

from collections.abc import Iterator
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from typing import Final

from mesh.limits import HOPS_MAX

NEARER_BY: Final = 1
"""Hops that a change of feeder must gain."""
LATE_PENALTY_HOPS: Final = 2
"""So much farther away does a feeder count each time that somebody else was first; each entry that it brings from then
on, late or not, takes one back, once."""


@dataclass(slots=True)
class _Penalty:
    hops: int
    seq: int
    """Only what is beyond this entry makes up for it."""


@dataclass(slots=True)
class _PeerDistances:
    """By log: what a neighbour said of its distance, and what is added to that."""

    hops: dict[bytes, int] = field(default_factory=dict)
    penalties: dict[bytes, _Penalty] = field(default_factory=dict)

    def distance(self, log_id: bytes) -> int:
        late = self.penalties.get(log_id)
        return self.hops.get(log_id, HOPS_MAX) + (0 if late is None else late.hops)

    def penalise(self, log_id: bytes, seq: int) -> None:
        late = self.penalties.setdefault(log_id, _Penalty(0, seq - 1))
        late.hops += LATE_PENALTY_HOPS

    def credit(self, log_id: bytes, seq: int) -> None:
        late = self.penalties.get(log_id)
        if late is not None and seq > late.seq:
            late.hops, late.seq = late.hops - 1, seq
            if not late.hops:
                del self.penalties[log_id]


class BroadcastTrees:
    """By log, the link that brings its newest entries. `own` are this device's own logs."""

    def __init__(self, own: AbstractSet[bytes] = frozenset()) -> None:
        self._own = own
        self._parents: dict[bytes, int] = {}
        self.orphaned: dict[bytes, None] = {}
        """Logs whose feeder is gone, until somebody looks for another."""
        self._links: dict[int, _PeerDistances] = {}

    def hops(self, log_id: bytes) -> int:
        """Over how many links a log comes from its author to here."""
        if log_id in self._own:
            return 0
        feeder = self._parents.get(log_id)
        return HOPS_MAX if feeder is None else min(HOPS_MAX, self._links[feeder].hops.get(log_id, HOPS_MAX) + 1)

    def record_hops(self, link: int, log_id: bytes, hops: int) -> None:
        """A neighbour says how far it is from the author of a log."""
        self._link(link).hops[log_id] = hops

    def distance(self, link: int, log_id: bytes) -> int:
        """How far from the author of a log a neighbour counts as being, in hops."""
        return self._link(link).distance(log_id)

    def is_nearer(self, link: int, log_id: bytes) -> bool:
        """Whether a neighbour should feed a log in the place of who does."""
        feeder = self._parents.get(log_id)
        if feeder is None or feeder == link:
            return False
        return self.distance(link, log_id) + NEARER_BY <= self.distance(feeder, log_id)

    def on_batch(self, link: int, log_id: bytes, seq: int, *, is_new: bool, from_author: bool) -> int | None:
        """Part of a log, up to `seq`, came on a link; `is_new` if any of it was not held.

        Returns the link whose peer is to be asked to be quiet, if there is one.
        """
        self._link(link).credit(log_id, seq)
        feeder = self._parents.get(log_id)
        if feeder is None or feeder == link:
            self._set_parent(link, log_id)
            return None
        if is_new and not from_author:
            self._link(feeder).penalise(log_id, seq)
            self._set_parent(link, log_id)
            # It may be late this once; if it brings the same later, the nearer of both goes on.
            return None
        if from_author or self.distance(link, log_id) < self.distance(feeder, log_id):
            self._set_parent(link, log_id)
            return feeder
        return link

    def has_parent(self, log_id: bytes) -> bool:
        """Whether somebody feeds us this log."""
        return log_id in self._parents

    def graft(self, link: int, log_id: bytes) -> int | None:
        """A neighbour is asked for what will follow, before anything is missed; returns who fed the log until now."""
        feeder = self._parents.get(log_id)
        self._set_parent(link, log_id)
        return feeder

    def remove_parent(self, link: int, log_id: bytes) -> bool:
        """A neighbour has a log from nobody, or from us: it feeds it no more. Whether it did until now."""
        is_feeder = self._parents.get(log_id) == link
        if is_feeder:
            del self._parents[log_id]
        return is_feeder

    def link_down(self, link: int) -> None:
        self._links.pop(link, None)
        for log_id in [log_id for log_id, feeder in self._parents.items() if feeder == link]:
            del self._parents[log_id]
            self.orphaned[log_id] = None

    def take_orphaned(self) -> Iterator[bytes]:
        """Logs whose feeder has gone since this was asked last."""
        unfed, self.orphaned = self.orphaned, {}
        return iter(unfed)

    def _link(self, link: int) -> _PeerDistances:
        return self._links.setdefault(link, _PeerDistances())

    def _set_parent(self, link: int, log_id: bytes) -> None:
        self._link(link)
        self._parents[log_id] = link
        self.orphaned.pop(log_id, None)
