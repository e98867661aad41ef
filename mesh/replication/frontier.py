"""The frontier: an in-memory index of the stored logs and their heads, with the digests that anti-entropy compares.

A log consists of *branches*, which are contiguous ranges of entries. Normally there is one, starting at seq 0. A branch
is *attached* if its ancestors back to the genesis are stored, and *detached* if a gap precedes it. Two attached
branches that overlap in seq are a fork: the author has equivocated.

Digests cover entry ids rather than log lengths, so forks of equal length differ.

Logs that have a fork proof, or whose author is revoked or over quota, are *quarantined*. They have a separate digest
and are compared less often, so that a misbehaving author cannot keep the main digests from converging.
"""

import hashlib
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby, takewhile
from typing import Final

from msgspec import Struct, field

from mesh.core.chain import EntryBatch, Genesis
from mesh.core.entry import Position
from mesh.errors import PeerError
from mesh.limits import BRANCHES_PER_LOG_MAX, BUCKETS_COUNT, LOCATOR_IDS_MAX

_LOG_DIGEST_BYTES: Final = 32
DIGEST_BYTES: Final = 16
"""Length of the truncated digests of a bucket, a log and the quarantine."""
EMPTY_QUARANTINE_DIGEST: Final = hashlib.sha256().digest()[:DIGEST_BYTES]


class TooManyBranches(PeerError):
    """A log has reached its branch limit, so the new branch is not stored."""


class TooManyLogs(PeerError):
    """A device has more logs, or larger ones, than its quota allows."""


class DetachedSegment(Struct, frozen=True):
    """A stored range of entries whose predecessor is missing."""

    from_seq: int
    tip: Position


class LogSummary(Struct, frozen=True):
    """The heads and detached segments of a log, as advertised to peers."""

    log_id: bytes
    heads: tuple[Position, ...]
    detached: tuple[DetachedSegment, ...]


class Branch(Struct):
    """A contiguous range of entries that follows the id `prev`. `number` is local to this node and starts at 0."""

    number: int
    from_seq: int
    prev: bytes
    head: Position
    parent: int | None
    """The branch that this one forks from; None for the first branch and for detached ones."""
    attached: bool
    tips: list[Position] = field(default_factory=list)
    """Positions cached in memory, ascending: the first, and others at exponentially growing distances from the head."""

    def advance(self, head: Position) -> None:
        self.head = head
        self.tips.append(head)
        if len(self.tips) > 4:
            self.tips = _thin_tips(self.tips)


def attached_heads(branches: Iterable[Branch]) -> list[Position]:
    """Return the heads of one log's attached branches that no other continues, in ascending order."""
    attached = [branch for branch in branches if branch.attached]
    followed = {branch.prev for branch in attached}
    return sorted(branch.head for branch in attached if branch.head.id not in followed)


class Segment(Struct, frozen=True):
    """An inclusive range of seqs on one branch: the unit in which the store is read."""

    branch: int
    first_seq: int
    last_seq: int


class LogState(Struct):
    """The branch structure of one log, without its entries."""

    log_id: bytes
    genesis: Genesis
    branches: dict[int, Branch]
    ruled_out: set[tuple[int, int]] = field(default_factory=set)
    """Pairs of (detached, attached) branch numbers that were already tested for a fork."""
    background_entries: int = 0
    """A lower bound for the number of a control log's entries that have one of the application's background kinds."""

    def attached(self) -> Iterator[Branch]:
        return (branch for branch in self.branches.values() if branch.attached)

    def forks(self) -> Iterator[tuple[Branch, Branch]]:
        """Yield (branch, parent) for each fork. A branch that only continues its parent's head is not a fork."""
        for branch in self.attached():
            parent = None if branch.parent is None else self.branches[branch.parent]
            if parent is not None and branch.from_seq <= parent.head.seq:
                yield branch, parent

    def heads(self) -> list[Position]:
        """Return the attached entries that have no stored successor, in ascending order."""
        if len(self.branches) == 1:
            return [branch.head for branch in self.attached()]
        return attached_heads(self.branches.values())

    @property
    def height(self) -> int | None:
        """The last seq of branch 0, or None unless it starts at the genesis."""
        first = self.branches.get(0)
        return first.head.seq if first is not None and first.attached and first.from_seq == 0 else None

    @property
    def highest_seq(self) -> int:
        """The seq of the highest head on any attached branch, or -1."""
        return max((branch.head.seq for branch in self.attached()), default=-1)

    def detached(self) -> list[DetachedSegment]:
        branches = (branch for branch in self.branches.values() if not branch.attached)
        return sorted(
            (DetachedSegment(branch.from_seq, branch.head) for branch in branches), key=lambda detached: detached.tip
        )

    def summary(self) -> LogSummary:
        if len(self.branches) > BRANCHES_PER_LOG_MAX:
            # The wire format has no room for more. The newest branches were admitted for a revocation's cutoff.
            newest = sorted(self.branches.items())[-BRANCHES_PER_LOG_MAX:]
            return LogState(self.log_id, self.genesis, dict(newest)).summary()
        return LogSummary(self.log_id, tuple(self.heads()), tuple(self.detached()))

    def starts_rival_branch(self, batch: EntryBatch) -> bool:
        """Return True if the batch's first entry already starts a child branch.

        This happens in our own logs: entries that another machine signed with our key never extend our branch.
        """
        first = Position(batch.first_seq, batch.ids[0])
        return len(self.branches) > 1 and any(
            branch.parent is not None and branch.prev == batch.prev and branch.tips[0] == first
            for branch in self.attached()
        )

    def branch_of(self, position: Position) -> Branch | None:
        """Return the branch containing `position`. Only cached positions are found, so None is not conclusive."""
        for branch in self.branches.values():
            if position.seq <= branch.head.seq and (branch.head == position or position in branch.tips):
                return branch
        return None

    def branch_to_serve(self, target: Position) -> Branch | None:
        """Like :meth:`branch_of`, but presume that an only branch contains `target` if it is long enough."""
        if len(self.branches) == 1:
            (only,) = self.branches.values()
            return only if only.head.seq >= target.seq else None
        return self.branch_of(target)

    def segments(self, first_seq: int, last_seq: int) -> list[Segment]:
        """Return the part of each attached branch that lies from `first_seq` to `last_seq`."""
        return [
            Segment(branch.number, max(first_seq, branch.from_seq), min(last_seq, branch.head.seq))
            for branch in self.attached()
            if branch.from_seq <= last_seq and first_seq <= branch.head.seq
        ]

    def path(self, branch: Branch, first_seq: int, last_seq: int) -> list[Segment]:
        """Return the segments that cover `first_seq` to `last_seq` along `branch` and its ancestors, in order."""
        segments: list[Segment] = []
        upper = min(last_seq, branch.head.seq)
        current: Branch | None = branch
        while current is not None and upper >= first_seq:
            lower = max(first_seq, current.from_seq)
            if lower <= upper:
                segments.append(Segment(current.number, lower, upper))
            upper = min(upper, current.from_seq - 1)
            current = None if current.parent is None else self.branches[current.parent]
        return segments[::-1]

    def locator(self, target: Branch | None = None) -> list[Position]:
        """Return exponentially spaced positions, newest first, from which a peer can find a common ancestor."""
        branches = [target] if target is not None else [b for b in self.branches.values() if b.attached]
        positions = {position for branch in branches for position in (*branch.tips, branch.head)}
        newest_first = sorted(positions, reverse=True)
        if len(newest_first) <= LOCATOR_IDS_MAX:
            return newest_first
        return [*newest_first[: LOCATOR_IDS_MAX - 1], newest_first[-1]]


class _Bucket:
    """Sorted log ids and their concatenated digests, so that a change to one log does not visit the others."""

    def __init__(self) -> None:
        self.log_ids: list[bytes] = []
        self._log_digests = bytearray()
        self._digest: bytes | None = None

    def add(self, log_id: bytes) -> None:
        """Insert a log. Call :meth:`update` for it before :meth:`digest`."""
        self.log_ids.insert(bisect_left(self.log_ids, log_id), log_id)
        start = self._place(log_id).start
        self._log_digests[start:start] = bytes(_LOG_DIGEST_BYTES)

    def update(self, log_id: bytes, log_digest: bytes) -> None:
        self._log_digests[self._place(log_id)] = log_digest
        self._digest = None

    def remove(self, log_id: bytes) -> None:
        self.update(log_id, b"")
        self.log_ids.remove(log_id)

    def digest(self) -> bytes:
        if self._digest is None:
            self._digest = _combine_digests([bytes(self._log_digests)])
        return self._digest

    def _place(self, log_id: bytes) -> slice:
        start = bisect_left(self.log_ids, log_id) * _LOG_DIGEST_BYTES
        return slice(start, start + _LOG_DIGEST_BYTES)


class Frontier:
    """The index of all logs that a node stores. Digests are computed lazily and cached."""

    def __init__(self) -> None:
        self.logs: dict[bytes, LogState] = {}
        self.quarantined: set[bytes] = set()
        """May include logs that are not stored yet."""
        self._buckets = [_Bucket() for _ in range(BUCKETS_COUNT)]
        """The logs that are not quarantined."""
        self._outdated: set[bytes] = set()
        """Logs that have changed since their buckets were updated."""
        self._log_digests: dict[bytes, bytes] = {}
        self._logs_by_digest: dict[bytes, bytes] = {}
        """The inverse of `_log_digests`, by truncated digest."""
        self._main_digest: bytes | None = None
        self._quarantine_digest: bytes | None = None
        self._digest: bytes | None = None
        self._entry_counts: dict[bytes, int] = {}
        self._uncounted: set[bytes] = set()
        """Logs that have changed since their entries were counted."""
        self.version = 0
        """Rises with every change to a log."""
        self._versions: dict[bytes, int] = {}
        """The version of each log's latest change, oldest first."""

    def changed_since(self, version: int) -> list[LogState]:
        """Return the logs that have changed after `version`, at a cost that does not depend on the others."""
        changed = takewhile(lambda log_id: self._versions[log_id] > version, reversed(self._versions))
        return [self.logs[log_id] for log_id in changed if log_id in self.logs]

    def count_entries(self) -> int:
        """Count the entries of all logs, including forks and detached segments."""
        return sum(self.entry_counts().values())

    def entry_counts(self) -> Mapping[bytes, int]:
        """Return the number of entries in each log, at a cost that depends only on the logs that have changed."""
        for log_id in self._uncounted & self.logs.keys():
            self._entry_counts[log_id] = entry_count([self.logs[log_id]])
        self._uncounted.clear()
        return self._entry_counts

    # -- Digests ---------------------------------------------------------------------------------------------------

    def digest(self) -> bytes:
        """Return a 32-byte digest of all logs, quarantined or not. Equal digests mean equal sets of entries."""
        if self._digest is None:
            buckets = self.bucket_digests()
            for index, quarantined in groupby(sorted(self.stored_quarantined(), key=_bucket_index), _bucket_index):
                log_ids = sorted([*self.bucket_ids(index), *quarantined])
                buckets[index] = _combine_digests(map(self._log_digest, log_ids))
            self._digest = hashlib.sha256(b"".join(buckets)).digest()
        return self._digest

    def main_digest(self) -> bytes:
        """Return a 32-byte digest of the logs that are not quarantined."""
        if self._main_digest is None:
            self._main_digest = hashlib.sha256(b"".join(self.bucket_digests())).digest()
        return self._main_digest

    def quarantine_digest(self) -> bytes:
        if self._quarantine_digest is None:
            self._quarantine_digest = _combine_digests(map(self._log_digest, self.stored_quarantined()))
        return self._quarantine_digest

    def bucket_digests(self) -> list[bytes]:
        """Return the 64 digests below the main digest. A log's bucket is the first byte of its id, modulo 64."""
        for log_id in self._outdated - self.quarantined:
            self._buckets[_bucket_index(log_id)].update(log_id, self._log_digest(log_id))
        self._outdated.clear()
        return [bucket.digest() for bucket in self._buckets]

    def bucket_logs(self, index: int) -> dict[bytes, bytes]:
        """Map truncated log digest to log id, for the logs of :meth:`bucket_ids`."""
        return {self._log_digest(log_id)[:DIGEST_BYTES]: log_id for log_id in self.bucket_ids(index)}

    def logs_with_digests(self, digests: Iterable[bytes]) -> list[bytes]:
        """Return the logs that have these truncated digests now, excluding quarantined ones."""
        self.bucket_digests()  # Brings the index up to date.
        found = (self._logs_by_digest.get(digest) for digest in digests)
        return [log_id for log_id in found if log_id is not None and log_id not in self.quarantined]

    def quarantine(self, log_id: bytes) -> None:
        """Permanently move a log, stored or not, from the main digest to the quarantine digest."""
        if log_id not in self.quarantined:
            self.quarantined.add(log_id)
            if log_id in self.logs:
                self._buckets[_bucket_index(log_id)].remove(log_id)
            self._invalidate(log_id)

    def stored_quarantined(self) -> list[bytes]:
        return sorted(self.quarantined & self.logs.keys())

    def bucket_ids(self, index: int) -> Sequence[bytes]:
        """Return the sorted ids of a bucket's logs, excluding quarantined ones."""
        return self._buckets[index].log_ids

    def _log_digest(self, log_id: bytes) -> bytes:
        digest = self._log_digests.get(log_id)
        if digest is None:
            log = self.logs[log_id]
            content = hashlib.sha256(log_id)
            for head in log.heads():
                content.update(b"H" + head.id)
            for detached in log.detached():
                content.update(b"I" + detached.from_seq.to_bytes(4, "big") + detached.tip.id)
            digest = self._log_digests[log_id] = content.digest()
            self._logs_by_digest[digest[:DIGEST_BYTES]] = log_id
        return digest

    def _invalidate(self, log_id: bytes) -> None:
        if (digest := self._log_digests.pop(log_id, None)) is not None:
            self._logs_by_digest.pop(digest[:DIGEST_BYTES], None)
        self._outdated.add(log_id)
        self._digest = self._main_digest = self._quarantine_digest = None
        self._uncounted.add(log_id)
        self._versions.pop(log_id, None)
        self._versions[log_id] = self.version = self.version + 1

    def holds(self, log_id: bytes, position: Position, allow_detached: bool) -> bool:
        """Return True if the cached ids show that `position` is stored, with all ancestors unless `allow_detached`."""
        log = self.logs.get(log_id)
        branch = None if log is None else log.branch_of(position)
        return branch is not None and (branch.attached or allow_detached)

    def missing_entries(self, log_id: bytes, last_seq: int) -> int:
        """Count the seqs up to `last_seq` that lie beyond every attached branch of a log."""
        log = self.logs.get(log_id)
        missing = last_seq + 1
        if log is not None:
            for branch in log.branches.values():
                if branch.attached:
                    missing = min(missing, last_seq - branch.head.seq)
        return max(0, missing)

    # -- Updates ---------------------------------------------------------------------------------------------------

    def open_log(self, log_id: bytes, genesis: Genesis) -> LogState:
        """Register a log whose genesis is valid. Its first batch adds the first branch."""
        log = self.logs[log_id] = LogState(log_id, genesis, {})
        if log_id not in self.quarantined:
            self._buckets[_bucket_index(log_id)].add(log_id)
        self._invalidate(log_id)
        return log

    def extend(self, branch: Branch, batch: EntryBatch) -> None:
        """Advance a branch's head over a batch that follows it."""
        self._invalidate(batch.log_id)
        branch.advance(Position(batch.last_seq, batch.tip_id))

    def join_detached(self, log_id: bytes) -> list[tuple[Branch, Branch]]:
        """Merge detached segments into the branches that reach them. Return (segment, branch) pairs to relabel."""
        log = self.logs[log_id]
        joined: list[tuple[Branch, Branch]] = []
        while (pair := _find_joinable(log)) is not None:
            detached, branch = pair
            del log.branches[detached.number]
            log.ruled_out = {known for known in log.ruled_out if detached.number not in known}
            branch.advance(detached.head)
            joined.append(pair)
            self._invalidate(log_id)
        return joined

    def possible_forks(self, log_id: bytes) -> list[tuple[Branch, Branch]]:
        """Return the untested (detached, attached) pairs in which the first may fork from the second."""
        log = self.logs[log_id]
        return [
            (detached, branch)
            for detached in log.branches.values()
            for branch in log.attached()
            if not detached.attached
            and branch.from_seq < detached.from_seq <= branch.head.seq
            and (detached.number, branch.number) not in log.ruled_out
        ]

    def attach(self, log_id: bytes, detached: Branch, parent: Branch) -> None:
        """Record that a detached segment forks from `parent`."""
        detached.attached, detached.parent = True, parent.number
        self._invalidate(log_id)

    def add_branch(
        self, batch: EntryBatch, parent: Branch | None, *, attached: bool, branches_max: int = BRANCHES_PER_LOG_MAX
    ) -> Branch:
        """Start a branch: a log's first, a fork of `parent`, or a detached segment. May raise `TooManyBranches`."""
        log = self.logs[batch.log_id]
        if len(log.branches) >= branches_max:
            raise TooManyBranches(f"log {batch.log_id.hex()} has more than {BRANCHES_PER_LOG_MAX} branches")
        number = max(log.branches, default=-1) + 1
        head = Position(batch.last_seq, batch.tip_id)
        tips = [Position(batch.first_seq, batch.ids[0])] if len(batch.ids) > 1 else []
        branch = Branch(
            number, batch.first_seq, batch.prev, head, None if parent is None else parent.number, attached, tips
        )
        branch.tips.append(head)
        log.branches[number] = branch
        self._invalidate(batch.log_id)
        return branch

    def restore_branch(self, log_id: bytes, branch: Branch) -> None:
        """Load a stored branch at startup."""
        self.logs[log_id].branches[branch.number] = branch
        branch.tips = _thin_tips(branch.tips)
        self._invalidate(log_id)


def _bucket_index(log_id: bytes) -> int:
    return log_id[0] % BUCKETS_COUNT


def _combine_digests(log_digests: Iterable[bytes]) -> bytes:
    return hashlib.sha256(b"".join(log_digests)).digest()[:DIGEST_BYTES]


def _find_joinable(log: LogState) -> tuple[Branch, Branch] | None:
    """Find a detached segment and the branch whose head it follows, preferring attached branches."""
    unattached = [branch for branch in log.branches.values() if not branch.attached]
    for branch in (*log.attached(), *unattached):
        for detached in unattached:
            if detached.prev == branch.head.id and detached.from_seq == branch.head.seq + 1:
                return detached, branch
    return None


def _thin_tips(tips: list[Position]) -> list[Position]:
    """Reduce ascending positions to O(log n): the oldest in each power-of-two band of distance from the newest."""
    newest = tips[-1].seq
    thinned: list[Position] = []
    band = -1
    for position in tips:
        width = (newest - position.seq).bit_length()
        if width != band or position is tips[0]:
            thinned.append(position)
            band = width
    return thinned


def entry_count(logs: Iterable[LogState]) -> int:
    """Count the entries on all branches, including forks and detached segments."""
    return sum(branch.head.seq - branch.from_seq + 1 for log in logs for branch in log.branches.values())
