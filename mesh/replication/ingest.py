"""Adds validated batches to the frontier, and detects equivocation. A batch is one of:

* An extension of a branch: the usual case.
* A duplicate, which is ignored.
* A fork: the author signed two entries with one seq. Both branches are stored, the log is untrusted from that seq, and
  a fork proof is published if both signatures are valid.
* A detached segment, whose predecessor is missing. All its signatures are verified before it is stored.

Most entry ids are only on disk, so classifying a batch may have to wait for a :class:`ReadBack`. A fork never stalls
another log, and the peer that relays it is not blamed.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from typing import Final

from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, Genesis, first_bad_signature, parse_genesis, validate_batch, verify_tip
from mesh.core.entry import Position, decode_entry, entry_id
from mesh.core.fork import check_fork_proof, prove_fork
from mesh.core.kinds import Kind, Lane
from mesh.core.quota import branches_allowed, charged_bytes
from mesh.core.revocation import Revocations, RevocationStatement, parse_revocation
from mesh.errors import PeerError
from mesh.limits import (
    BRANCHES_PER_LOG_MAX,
    ENTRY_SEQ_MAX,
    LOGS_MAX,
    PROOF_BYTES_PER_DEVICE_MAX,
    UNTRUSTED_BYTES_PER_LOG_MAX,
)
from mesh.replication import events, placement
from mesh.replication.admission import Admission
from mesh.replication.events import Effect, Note
from mesh.replication.frontier import Branch, Frontier, LogState, Segment, TooManyBranches
from mesh.replication.priority import BACKGROUND_LOG_ENTRIES, Priority, priority_of

OWN_BRANCH: Final = 0
"""The branch of an own log that this device writes. Entries signed elsewhere with its key get other branches."""
COMPARISONS_MAX: Final = 64
"""Batches that may wait for a store read at once. Further ones are dropped, and anti-entropy fetches them again."""
STILL_GROWING: Final = "forked or was revoked, and is still growing"
_SAMPLE_ENTRIES: Final = 2 * BACKGROUND_LOG_ENTRIES
VERIFY_AT_ONCE_ENTRIES_MAX: Final = 8
"""Batches up to this size are fully verified on arrival, which costs less than reading them back from the store."""


def authenticate(batch: EntryBatch, log_key: bytes) -> EntryBatch:
    """Verify the batch's last signature, or raise `BadSignature`. Hash links tie the earlier entries to that one.

    A small batch is returned with `is_signed` if all its signatures are valid. Any other is left to background
    verification, because a bad signature below the tip is the fault of the author and not of the relay.
    """
    verify_tip(batch, log_key)
    count = len(batch.ids)
    if count > VERIFY_AT_ONCE_ENTRIES_MAX:
        return batch
    if count > 1 and first_bad_signature(batch.front(count - 1), log_key) is not None:
        return batch
    return EntryBatch(batch.log_id, batch.entries, batch.fields, batch.ids, batch.received, is_signed=True)


@dataclass(frozen=True, slots=True)
class _PendingPlacement:
    """A read of the stored entries that a batch overlaps."""

    log_id: bytes
    batch: EntryBatch
    comparison: placement.NeedsComparison


@dataclass(frozen=True, slots=True)
class _PendingAttachment:
    """A read that tests whether a detached segment forks from a branch."""

    log_id: bytes
    detached: Branch
    branch: Branch


@dataclass(frozen=True, slots=True)
class _PendingProof:
    """A read of the two conflicting entries for a fork proof."""

    log_id: bytes
    seq: int


@dataclass(frozen=True, slots=True)
class _PendingSample:
    """A read of a restored control log's newest entries, which shows whether it is full of background entries."""

    log_id: bytes


type _PendingRead = _PendingPlacement | _PendingAttachment | _PendingProof | _PendingSample


class Ingester:
    """Updates the frontier and the trust state. The node drains `new_heads` to announce them."""

    def __init__(self, frontier: Frontier, root: VenueRoot, background_kinds: AbstractSet[int]) -> None:
        self.own: set[bytes] = set()
        """Ids of this device's own logs."""
        self.untrusted_from: dict[bytes, int] = {}
        self.revocations = Revocations()
        self.admission = Admission(frontier, self.revocations)
        self.new_heads: dict[bytes, Position] = {}
        self.frontier = frontier
        self._root = root
        self._background_kinds = background_kinds
        self._proven: dict[bytes, int] = {}
        """The lowest seq with a published fork proof, by log."""
        self._proof_bytes: Counter[int] = Counter()
        """Size of the fork proofs published by this process, by the serial of the device that forked."""
        self._untrusted_bytes: dict[bytes, int] = {}
        """Bytes accepted beyond the trusted prefix, by quarantined log."""
        self.exempt_authors: list[int] = []
        """The serials whose untrusted entries are limited only by their quota."""
        self._overflowing: set[bytes] = set()
        self._pending_reads: dict[int, _PendingRead] = {}
        self._tokens = 0

    def offer(self, genesis: Genesis, batch: EntryBatch, effects: list[Effect]) -> bool:
        """Ingest a verified batch, opening its log if needed. Return False if its author is over quota."""
        if not self.admission.admit(genesis, batch):
            return False
        if batch.log_id not in self.frontier.logs:
            self.open_log(batch.log_id, genesis)
            if len(self.frontier.logs) == LOGS_MAX + 1 and not self._root.is_chained:
                effects.append(Note(f"this mesh has more than {LOGS_MAX} logs: upgrade devices that refuse new ones"))
            if batch.first_seq:
                self._ingest(validate_batch(batch.log_id, [genesis.entry]), effects)
        self._ingest(batch, effects)
        return True

    def _ingest(self, batch: EntryBatch, effects: list[Effect]) -> None:
        log = self.frontier.logs[batch.log_id]
        trimmed = self._trim_to_budget(batch, effects)
        if trimmed is None:
            return
        batch = trimmed
        self._connect_detached(log, effects)
        for part in placement.split_at_detached(log, batch):
            self._place(part, placement.place(log, part), effects)
            # Join at once. Otherwise the next part would extend a detached segment, at a signature check per entry.
            self._connect_detached(log, effects)

    def open_log(self, log_id: bytes, genesis: Genesis) -> LogState:
        log = self.frontier.open_log(log_id, genesis)
        self.quarantine_if_revoked(log)
        if any(map(self.admission.was_refused, self.revocations.link(log_id, genesis))):
            self.admission.reconsider()
        return log

    def quarantine_if_revoked(self, log: LogState) -> None:
        if log.genesis.certificate.serial in self.revocations:
            self.frontier.quarantine(log.log_id)

    def on_restored(self, log: LogState, effects: list[Effect]) -> None:
        """Rediscover a log's forks at startup, because not every fork has a published proof, and its priority."""
        forked_at = [branch.from_seq for branch, _ in log.forks()]
        if forked_at:
            self.distrust(log.log_id, min(forked_at), effects)
        if priority_of(self.frontier, log) is Priority.CONTROL and (height := log.height or 0) >= _SAMPLE_ENTRIES:
            newest = Segment(0, height - _SAMPLE_ENTRIES + 1, height)
            self._read_back(_PendingSample(log.log_id), [[newest]], effects)

    def overflows(self, log_id: bytes, seq: int) -> bool:
        """Return True if `seq` is in the untrusted part of a quarantined log that has used up its byte budget."""
        if (
            log_id not in self.frontier.quarantined
            or self._untrusted_bytes.get(log_id, 0) < UNTRUSTED_BYTES_PER_LOG_MAX
            or self.frontier.logs[log_id].genesis.certificate.serial in self.exempt_authors
        ):
            return False
        return seq >= self._first_untrusted_seq(log_id)

    def renew_untrusted_budget(self, log_id: bytes) -> None:
        self._untrusted_bytes.pop(log_id, None)

    def is_below_cutoff(self, log_id: bytes) -> bool:
        """Return True if a revocation's cutoff lies beyond every stored head of the log."""
        log = self.frontier.logs[log_id]
        cutoffs = self.admission.quotas.cutoffs(log.genesis.certificate, log_id)
        return any(cutoff.seq > log.highest_seq for cutoff in cutoffs)

    def _trim_to_budget(self, batch: EntryBatch, effects: list[Effect]) -> EntryBatch | None:
        """Return the whole batch or, once the budget for untrusted bytes is spent, its trusted prefix if any."""
        log_id = batch.log_id
        if not self.overflows(log_id, batch.last_seq):
            return batch
        if log_id not in self._overflowing:
            self._overflowing.add(log_id)
            name = self.frontier.logs[log_id].genesis.certificate.name
            limit = f"more than {UNTRUSTED_BYTES_PER_LOG_MAX} bytes of untrusted entries are not stored"
            effects.append(Note(f"log {log_id.hex()} of {name} {STILL_GROWING}: {limit}"))
        trusted_count = self._first_untrusted_seq(log_id) - batch.first_seq
        return batch.front(min(trusted_count, len(batch.ids))) if trusted_count > 0 else None

    def _first_untrusted_seq(self, log_id: bytes) -> int:
        """Return the end of the trusted prefix. A revocation's cutoff takes precedence over forks."""
        serial = self.frontier.logs[log_id].genesis.certificate.serial
        if serial in self.revocations:
            cutoffs = self.revocations.cuts(serial, log_id)
            return max((cutoff.seq + 1 for cutoff in cutoffs if cutoff is not None), default=0)
        return self.untrusted_from.get(log_id, ENTRY_SEQ_MAX)

    def _place(
        self, batch: EntryBatch, result: placement.Placement | placement.NeedsComparison, effects: list[Effect]
    ) -> None:
        log = self.frontier.logs[batch.log_id]
        match result:
            case placement.Extends(branch, new) if branch.number == OWN_BRANCH and log.log_id in self.own:
                # Another machine signed this with our key. It must not move the head that we append to.
                self._add_branch(log, new, branch, effects)
            case placement.Extends(branch, new) if branch.attached:
                self.frontier.extend(branch, new)
                self.accept(log, branch, new, effects)
            case placement.Extends(detached, new):
                if self._all_signed(log, new, effects):
                    self.frontier.extend(detached, new)
                    self.accept(log, detached, new, effects, verified=True)
            case placement.Duplicate():
                pass
            case placement.NeedsComparison(candidates):
                if len(self._pending_reads) < COMPARISONS_MAX:
                    ranges = [candidate.segments for candidate in candidates]
                    self._read_back(_PendingPlacement(batch.log_id, batch, result), ranges, effects)
            case placement.Forks(parent, new, _) if parent.attached:
                self._add_branch(log, new, parent, effects)
            case placement.Forks(_, new, _):
                self._add_unconnected(log, new, effects)
            case placement.Unconnected():
                self._add_unconnected(log, batch, effects)

    def _add_unconnected(self, log: LogState, batch: EntryBatch, effects: list[Effect]) -> None:
        if not log.branches:
            self.accept(log, self.frontier.add_branch(batch, None, attached=True), batch, effects)
        elif self._all_signed(log, batch, effects):
            self._add_branch(log, batch, None, effects)

    def _add_branch(self, log: LogState, batch: EntryBatch, parent: Branch | None, effects: list[Effect]) -> None:
        """Store a fork of `parent`, or a detached segment if `parent` is None."""
        cutoffs = self.admission.quotas.cutoffs(log.genesis.certificate, log.log_id)
        missing = (cutoff for cutoff in cutoffs if not self.frontier.holds(log.log_id, cutoff, False))
        allowed = branches_allowed(batch, len(log.branches), missing)
        try:
            branch = self.frontier.add_branch(batch, parent, attached=parent is not None, branches_max=allowed)
        except TooManyBranches as error:
            # The author is at fault, not the relay, so the link stays open.
            effects.append(Note(str(error)))
            if parent is not None and not log.detached():  # Otherwise there may be room once a gap is filled.
                self.admission.refuse_tip(batch)
            return
        self.accept(log, branch, batch, effects, verified=parent is None)
        if len(log.branches) == BRANCHES_PER_LOG_MAX:
            self._prove_lowest_fork(log, effects)

    def _prove_lowest_fork(self, log: LogState, effects: list[Effect]) -> None:
        """Prove the earliest fork of a log at its branch limit, because peers may no longer accept that branch."""
        lowest = self.untrusted_from.get(log.log_id)
        if lowest is None or not self._needs_proof(log, lowest):
            return
        for fork, parent in log.forks():
            if fork.from_seq == lowest:
                ranges = [log.path(branch, lowest, lowest) for branch in (parent, fork)]
                self._read_back(_PendingProof(log.log_id, lowest), ranges, effects)
                return

    def _all_signed(self, log: LogState, batch: EntryBatch, effects: list[Effect]) -> bool:
        """Verify every signature. Detached entries reach the views before a chain connects them to the genesis."""
        bad_seq = first_bad_signature(batch, log.genesis.certificate.log_key)
        if bad_seq is not None:
            effects.append(
                Note(f"a detached segment of log {log.log_id.hex()} has a bad signature at seq {bad_seq}: not stored")
            )
        return bad_seq is None

    def _connect_detached(self, log: LogState, effects: list[Effect]) -> None:
        """Join detached segments that a head has reached, and test those that it has passed for forks.

        Deferred while a read of this log is pending, because joining would remove branches that the read refers to.
        """
        if all(branch.attached for branch in log.branches.values()):
            return
        if any(pending.log_id == log.log_id for pending in self._pending_reads.values()):
            return
        for detached, branch in self.frontier.join_detached(log.log_id):
            effects.append(events.Relabel(log.log_id, detached.number, branch.number))
            self._record_head(log, branch)
        for detached, branch in self.frontier.possible_forks(log.log_id):
            seq = detached.from_seq
            ranges = [[Segment(branch.number, seq - 1, seq)], [Segment(detached.number, seq, seq)]]
            self._read_back(_PendingAttachment(log.log_id, detached, branch), ranges, effects)

    def _finish_attachment(
        self, pending: _PendingAttachment, entries: Sequence[Sequence[bytes]], effects: list[Effect]
    ) -> None:
        log, detached, branch = self.frontier.logs[pending.log_id], pending.detached, pending.branch
        (before, ours), (theirs,) = entries
        log.ruled_out.add((detached.number, branch.number))
        if not detached.attached and entry_id(before) == detached.prev and ours != theirs:
            self.frontier.attach(log.log_id, detached, branch)
            effects.append(events.Attached(log.log_id, detached.number, branch.number))
            self._record_head(log, detached)
            self._on_fork(log, detached.from_seq, ours, theirs, effects)

    def accept(
        self,
        log: LogState,
        branch: Branch,
        batch: EntryBatch,
        effects: list[Effect],
        *,
        verified: bool = False,
        on_disk: bool = False,
    ) -> None:
        """Emit `Accepted` and do the bookkeeping. `on_disk` marks our own entries, which are already durable."""
        verified = verified or batch.is_signed
        effects.append(
            events.Accepted(
                batch, branch.number, log.genesis, on_disk, branch.attached, branch.parent, verified or on_disk
            )
        )
        self.admission.charge(log.genesis, batch.log_id, charged_bytes(batch), effects)
        if log.log_id in self.frontier.quarantined:
            trusted_count = max(0, self._first_untrusted_seq(log.log_id) - batch.first_seq)
            size = sum(map(len, batch.entries[trusted_count:]))
            self._untrusted_bytes[log.log_id] = self._untrusted_bytes.get(log.log_id, 0) + size
        if log.genesis.lane is Lane.CONTROL:
            log.background_entries += self._count_background([fields[5] for fields in batch.fields])
            self.read_control(batch, effects)
        self._record_head(log, branch)

    def _count_background(self, kinds: Sequence[int]) -> int:
        return sum(kinds.count(kind) for kind in self._background_kinds)

    def append_own(self, batch: EntryBatch, effects: list[Effect]) -> Branch:
        """Add durable entries that this device wrote. Nothing else advances `OWN_BRANCH` of an own log."""
        log = self.frontier.logs.get(batch.log_id)
        if log is None:
            self.own.add(batch.log_id)
            log = self.open_log(batch.log_id, parse_genesis(batch.entries[0], self._root))
            branch = self.frontier.add_branch(batch, None, attached=True)
        else:
            branch = log.branches[OWN_BRANCH]
            self.frontier.extend(branch, batch)
            for rival in log.attached():
                if rival is not branch and rival.prev == batch.prev:
                    # Another machine already signed this seq with our key, so our entry completes a fork.
                    seq = batch.first_seq
                    ranges = [[Segment(number, seq, seq)] for number in (branch.number, rival.number)]
                    self._read_back(_PendingProof(log.log_id, seq), ranges, effects)
        self.accept(log, branch, batch, effects, on_disk=True)
        return branch

    def _record_head(self, log: LogState, branch: Branch) -> None:
        """Queue an attached head for announcement. Detached segments spread only by anti-entropy."""
        if branch.attached:
            self.new_heads[log.log_id] = branch.head

    def _read_back(self, pending: _PendingRead, ranges: Sequence[Sequence[Segment]], effects: list[Effect]) -> None:
        self._tokens += 1
        self._pending_reads[self._tokens] = pending
        effects.append(events.ReadBack(self._tokens, pending.log_id, tuple(map(tuple, ranges))))

    def on_read_back(self, token: int, entries: Sequence[Sequence[bytes]], effects: list[Effect]) -> None:
        pending = self._pending_reads.pop(token)
        if not entries:
            return  # The store is damaged, so nothing can be concluded.
        match pending:
            case _PendingAttachment():
                self._finish_attachment(pending, entries, effects)
            case _PendingProof(log_id, seq):
                (ours,), (theirs,) = entries
                self._on_fork(self.frontier.logs[log_id], seq, ours, theirs, effects)
            case _PendingPlacement(_, batch, comparison):
                self._finish_placement(batch, comparison, entries, effects)
            case _PendingSample(log_id):
                kinds = [decode_entry(entry).kind for entry in entries[0]]
                log = self.frontier.logs[log_id]
                log.background_entries = max(log.background_entries, self._count_background(kinds))
        self._connect_detached(self.frontier.logs[pending.log_id], effects)

    def _finish_placement(
        self,
        batch: EntryBatch,
        comparison: placement.NeedsComparison,
        entries: Sequence[Sequence[bytes]],
        effects: list[Effect],
    ) -> None:
        log = self.frontier.logs[batch.log_id]
        if placement.split_at_detached(log, batch) != [batch] or placement.place(log, batch) != comparison:
            # The frontier changed during the read, so classify the batch again.
            self._ingest(batch, effects)
            return
        branches = [candidate.branch for candidate in comparison.candidates]
        ids = [[entry_id(data) for data in stored] for stored in entries]
        result = placement.place_compared(batch, list(zip(branches, ids, strict=True)))
        self._place(batch, result, effects)
        if isinstance(result, placement.Forks):
            index = branches.index(result.branch)
            ours = entries[index][result.at_seq - comparison.candidates[index].segments[0].first_seq]
            self._on_fork(log, result.at_seq, ours, result.batch.entries[0], effects)

    def _on_fork(self, log: LogState, seq: int, ours: bytes, theirs: bytes, effects: list[Effect]) -> None:
        self.distrust(log.log_id, seq, effects)
        if not self._needs_proof(log, seq):
            return
        try:
            proof = prove_fork(log.genesis.entry, ours, theirs, self._root)
        except PeerError as error:
            effects.append(Note(f"log {log.log_id.hex()} forks at seq {seq}, but no proof can be built: {error}"))
            return
        if proof is not None:
            self._proof_bytes[log.genesis.certificate.serial] += len(proof.body)
            self._proven[log.log_id] = seq
            self.frontier.quarantine(log.log_id)
            effects.append(events.AppendProof(log.log_id, proof.body))

    def _needs_proof(self, log: LogState, seq: int) -> bool:
        """Return True if a proof of the fork at `seq` should be published.

        One proof per log is normally enough, since peers find earlier forks in the replicated branches. At the branch
        limit those may not replicate, and nodes would disagree on the trusted prefix without another proof.
        """
        if self._proof_bytes[log.genesis.certificate.serial] >= PROOF_BYTES_PER_DEVICE_MAX:
            return False
        proven = self._proven.get(log.log_id)
        return proven is None or (seq < proven and len(log.branches) >= BRANCHES_PER_LOG_MAX)

    def read_control(self, batch: EntryBatch, effects: list[Effect]) -> None:
        """Apply the fork proofs and revocations in a batch of a control log."""
        readers: dict[int, Callable[[bytes, bytes, list[Effect]], None]] = {
            Kind.FORK_PROOF: self._read_proof,
            Kind.REVOCATION: self._read_revocation,
        }
        for fields in batch.fields:
            if fields[5] in readers:
                readers[fields[5]](batch.log_id, fields[6], effects)

    def _read_proof(self, log_id: bytes, body: bytes, effects: list[Effect]) -> None:
        try:
            proof = check_fork_proof(body, self._root)
        except PeerError as error:
            effects.append(Note(f"log {log_id.hex()} contains an invalid fork proof: {error}"))
            return
        self._proven[proof.log_id] = min(proof.seq, self._proven.get(proof.log_id, proof.seq))
        self.frontier.quarantine(proof.log_id)
        self.distrust(proof.log_id, proof.seq, effects)

    def _read_revocation(self, log_id: bytes, body: bytes, effects: list[Effect]) -> None:
        try:
            self.revoke(parse_revocation(body, self._root), effects)
        except PeerError as error:
            effects.append(Note(f"log {log_id.hex()} contains an invalid revocation: {error}"))

    def revoke(self, statement: RevocationStatement, effects: list[Effect]) -> None:
        """Apply a verified revocation, regardless of which device relayed it."""
        if self.revocations.add(statement):
            self.admission.reconsider()
            for log in self.frontier.logs.values():
                self.quarantine_if_revoked(log)
                # The counted entries may now be trusted. A cutoff beyond them is fetched without any budget.
                if log.genesis.certificate.serial == statement.serial and not self.is_below_cutoff(log.log_id):
                    self.renew_untrusted_budget(log.log_id)
                    self._overflowing.discard(log.log_id)
            effects.append(events.Revoked(statement))

    def distrust(self, log_id: bytes, seq: int, effects: list[Effect]) -> None:
        if seq < self.untrusted_from.get(log_id, seq + 1):
            self.untrusted_from[log_id] = seq
            effects.append(events.LogUntrusted(log_id, seq))
