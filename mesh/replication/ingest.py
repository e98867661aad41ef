"""What becomes of a run that passed the rules of its log: extension, duplicate, fork, or island. Pure.

* It extends the head of a branch: the usual case.
* Everything in it is held already: nothing happens.
* It leaves a branch below its head: a fork. It is kept as a branch of its own, proven where both entries are signed,
  and contested from there. Only the store knows old ids, so placing it may have to wait for a :class:`ReadBack`.
* Nothing that is held reaches it: an island. Each of its signatures is verified first, because nothing vouches for it.

A fork never stalls another log and never blames who relays it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, Genesis, first_bad_signature, parse_genesis, validate_batch
from mesh.core.entry import Position, entry_id
from mesh.core.fork import check_fork_proof, prove_fork
from mesh.core.kinds import Kind, Lane
from mesh.core.quota import branches_allowed
from mesh.core.revocation import Revocations, RevocationStatement, parse_revocation
from mesh.errors import PeerError
from mesh.limits import (
    BRANCHES_PER_LOG_MAX,
    ENTRY_SEQ_MAX,
    LOGS_MAX,
    PROOF_BYTES_PER_DEVICE_MAX,
    UNTRUSTED_BYTES_PER_LOG_MAX,
)
from mesh.replication.admission import Admission
from mesh.replication.events import (
    Accepted,
    AppendProof,
    Attached,
    Effect,
    LogUntrusted,
    Note,
    ReadBack,
    Relabel,
    Revoked,
)
from mesh.replication.frontier import (
    Branch,
    Duplicate,
    Extends,
    Forks,
    Frontier,
    LogState,
    NeedsComparison,
    Placement,
    Segment,
    TooManyBranches,
    Unconnected,
    place_compared,
)

OWN_BRANCH: Final = 0
"""In a log of this device's own, the branch that this device writes; what others sign with its key is another."""
COMPARISONS_MAX: Final = 64
"""Runs that may wait for the store at once; more are dropped and come back by anti-entropy."""


@dataclass(frozen=True, slots=True)
class _PendingPlacement:
    """A run that waits for what the store holds in its place."""

    run: EntryBatch
    compare: NeedsComparison

    @property
    def log_id(self) -> bytes:
        return self.run.log_id


@dataclass(frozen=True, slots=True)
class _PendingAttachment:
    """An island that may leave a branch below its head; the entries around that place are being read."""

    log_id: bytes
    detached: Branch
    branch: Branch


@dataclass(frozen=True, slots=True)
class _PendingProof:
    """Two entries with one seq in two branches; both are being read."""

    log_id: bytes
    seq: int


class Ingester:
    """Places runs in a frontier. `new_heads` collects what neighbours should hear of, until somebody takes it."""

    def __init__(self, frontier: Frontier, root: VenueRoot) -> None:
        self.own: set[bytes] = set()
        """This device's own logs."""
        self.untrusted_from: dict[bytes, int] = {}
        self.revocations = Revocations()
        self.admission = Admission(frontier, self.revocations)
        self.new_heads: dict[bytes, Position] = {}
        self.frontier = frontier
        self._root = root
        self._proven: dict[bytes, int] = {}
        """The lowest seq at which a fork of a log is proven in somebody's control log."""
        self._proof_bytes: Counter[int] = Counter()
        """Size of the fork proofs published by this process, by the serial of the device that forked."""
        self._untrusted_bytes: dict[bytes, int] = {}
        """By log that is set aside: what was taken in of it that counts for nothing."""
        self._overflowing: set[bytes] = set()
        self._pending_reads: dict[int, _PendingPlacement | _PendingAttachment | _PendingProof] = {}
        self._tokens = 0

    def offer(self, genesis: Genesis, run: EntryBatch, effects: list[Effect]) -> bool:
        """Take in a verified run, opening its log if needed. Returns False if its author's quota has no room."""
        if not self.admission.admit(genesis, run):
            return False
        if run.log_id not in self.frontier.logs:
            self.quarantine_if_revoked(self.frontier.open_log(run.log_id, genesis))
            if len(self.frontier.logs) == LOGS_MAX + 1:
                effects.append(Note(f"this venue has more than {LOGS_MAX} logs: upgrade devices that refuse new ones"))
            if run.first_seq:
                self._ingest(validate_batch(run.log_id, [genesis.entry]), effects)
        self._ingest(run, effects)
        return True

    def _ingest(self, run: EntryBatch, effects: list[Effect]) -> None:
        """Place a run that passed every rule, piece by piece where islands begin inside it."""
        log = self.frontier.logs[run.log_id]
        room = self._trim_to_budget(run, effects)
        if room is None:
            return
        run = room
        self._connect_detached(log, effects)
        for piece in self.frontier.split(run):
            self._place(piece, self.frontier.place(piece), effects)
        self._connect_detached(log, effects)

    def quarantine_if_revoked(self, log: LogState) -> None:
        """A log begins to be held: whether it is compared with the others is known from what was heard before."""
        if log.genesis.certificate.serial in self.revocations:
            self.frontier.quarantine(log.log_id)

    def on_restored(self, log: LogState, effects: list[Effect]) -> None:
        """The branches of a log are back: not every fork has a proof in a control log that says where it began."""
        forked_at = [branch.from_seq for branch, _ in log.forks()]
        if forked_at:
            self.distrust(log.log_id, min(forked_at), effects)

    def overflows(self, log_id: bytes, seq: int) -> bool:
        """Whether an entry of a log that is set aside counts for nothing, and there is no room for more such."""
        if (
            log_id not in self.frontier.quarantined
            or self._untrusted_bytes.get(log_id, 0) < UNTRUSTED_BYTES_PER_LOG_MAX
        ):
            return False
        return seq >= self._first_untrusted_seq(log_id)

    def is_below_cutoff(self, log_id: bytes) -> bool:
        """Whether a revocation names an entry beyond every head of this held log."""
        log = self.frontier.logs[log_id]
        height = max((head.seq for head in log.heads()), default=-1)
        return any(cutoff.seq > height for cutoff in self.admission.quotas.cutoffs(log.genesis.certificate, log_id))

    def _trim_to_budget(self, run: EntryBatch, effects: list[Effect]) -> EntryBatch | None:
        """The run, or what there is room for of a log that is set aside: all that may count, and so much besides."""
        log_id = run.log_id
        if not self.overflows(log_id, run.last_seq):
            return run
        if log_id not in self._overflowing:
            self._overflowing.add(log_id)
            name = self.frontier.logs[log_id].genesis.certificate.name
            most = f"more than {UNTRUSTED_BYTES_PER_LOG_MAX} bytes of what counts for nothing are not kept here"
            effects.append(Note(f"log {log_id.hex()} of {name} forked or was revoked, and goes on: {most}"))
        free = self._first_untrusted_seq(log_id) - run.first_seq
        return run.front(min(free, len(run.ids))) if free > 0 else None

    def _first_untrusted_seq(self, log_id: bytes) -> int:
        """The seq from which on nothing of a log that is set aside can count as things are."""
        serial = self.frontier.logs[log_id].genesis.certificate.serial
        if serial in self.revocations:
            cuts = self.revocations.cuts(serial, log_id)
            return max((cut.seq + 1 for cut in cuts if cut is not None), default=0)
        return self.untrusted_from.get(log_id, ENTRY_SEQ_MAX)

    def _place(self, run: EntryBatch, placement: Placement | NeedsComparison, effects: list[Effect]) -> None:
        log = self.frontier.logs[run.log_id]
        match placement:
            case Extends(branch, new) if branch.number == OWN_BRANCH and log.log_id in self.own:
                # Signed with this device's key, and not by this process: kept beside the log that it goes on writing.
                self._add_branch(log, new, branch, effects)
            case Extends(branch, new) if branch.attached:
                self.frontier.extend(branch, new)
                self.accept(log, branch, new, effects)
            case Extends(island, new):
                if self._all_signed(log, new, effects):
                    self.frontier.extend(island, new)
                    self.accept(log, island, new, effects, verified=True)
            case Duplicate():
                pass
            case NeedsComparison(candidates):
                if len(self._pending_reads) < COMPARISONS_MAX:
                    pieces = [candidate.segments for candidate in candidates]
                    self._read_back(_PendingPlacement(run, placement), run.log_id, pieces, effects)
            case Forks(parent, new, _) if parent.attached:
                self._add_branch(log, new, parent, effects)
            case Forks(_, new, _):
                self._add_unconnected(log, new, effects)
            case Unconnected():
                self._add_unconnected(log, run, effects)

    def _add_unconnected(self, log: LogState, run: EntryBatch, effects: list[Effect]) -> None:
        if not log.branches:
            self.accept(log, self.frontier.add_branch(run, None, attached=True), run, effects)
        elif self._all_signed(log, run, effects):
            self._add_branch(log, run, None, effects)

    def _add_branch(self, log: LogState, run: EntryBatch, parent: Branch | None, effects: list[Effect]) -> None:
        """Hold a fork, or an island where there is no parent."""
        cutoffs = self.admission.quotas.cutoffs(log.genesis.certificate, log.log_id)
        missing = (one for one in cutoffs if not self.frontier.holds(log.log_id, one, False))
        allowed = branches_allowed(run, len(log.branches), missing)
        try:
            branch = self.frontier.add_branch(run, parent, attached=parent is not None, branches_max=allowed)
        except TooManyBranches as error:
            # Its author's doing; whoever relays it is blameless. It stays where it was received.
            effects.append(Note(str(error)))
            if parent is not None and not log.detached():  # Otherwise there may be room once a gap is filled.
                self.admission.refuse_tip(run)
            return
        self.accept(log, branch, run, effects, verified=parent is None)
        if len(log.branches) == BRANCHES_PER_LOG_MAX:
            self._prove_lowest_fork(log, effects)

    def _prove_lowest_fork(self, log: LogState, effects: list[Effect]) -> None:
        """No more branches are kept: the one that told of the lowest fork may reach nobody else from now on."""
        lowest = self.untrusted_from.get(log.log_id)
        if lowest is None or not self._needs_proof(log, lowest):
            return
        for fork, parent in log.forks():
            if fork.from_seq == lowest:
                pieces = [log.path(branch, lowest, lowest) for branch in (parent, fork)]
                self._read_back(_PendingProof(log.log_id, lowest), log.log_id, pieces, effects)
                return

    def _all_signed(self, log: LogState, run: EntryBatch, effects: list[Effect]) -> bool:
        """An island is folded before anything vouches for its place, so each signature in it must be good."""
        bad = first_bad_signature(run, log.genesis.certificate.log_key)
        if bad is not None:
            effects.append(Note(f"a piece of log {log.log_id.hex()} has a bad signature at seq {bad}: not kept"))
        return bad is None

    def _connect_detached(self, log: LogState, effects: list[Effect]) -> None:
        """Join the islands that a head has reached, and look for the predecessor of those it has passed.

        Not while the store is read for this log: what a read names must be there until it has been answered.
        """
        if all(branch.attached for branch in log.branches.values()):
            return
        if any(waiting.log_id == log.log_id for waiting in self._pending_reads.values()):
            return
        for island, branch in self.frontier.join_detached(log.log_id):
            effects.append(Relabel(log.log_id, island.number, branch.number))
            self._record_head(log, branch)
        for island, branch in self.frontier.possible_forks(log.log_id):
            at = island.from_seq
            pieces = [[Segment(branch.number, at - 1, at)], [Segment(island.number, at, at)]]
            self._read_back(_PendingAttachment(log.log_id, island, branch), log.log_id, pieces, effects)

    def _finish_attachment(
        self, hanging: _PendingAttachment, entries: Sequence[Sequence[bytes]], effects: list[Effect]
    ) -> None:
        log, island, branch = self.frontier.logs[hanging.log_id], hanging.detached, hanging.branch
        (before, ours), (theirs,) = entries
        log.ruled_out.add((island.number, branch.number))
        if not island.attached and entry_id(before) == island.prev and ours != theirs:
            self.frontier.attach(log.log_id, island, branch)
            effects.append(Attached(log.log_id, island.number, branch.number))
            self._record_head(log, island)
            self._on_fork(log, island.from_seq, ours, theirs, effects)

    def accept(
        self,
        log: LogState,
        branch: Branch,
        run: EntryBatch,
        effects: list[Effect],
        *,
        verified: bool = False,
        on_disk: bool = False,
    ) -> None:
        """Say that a run was taken in; `on_disk` for this device's own entries, which were durable first."""
        effects.append(
            Accepted(run, branch.number, log.genesis, on_disk, branch.attached, branch.parent, verified or on_disk)
        )
        self.admission.charge(log.genesis, run, effects)
        if log.log_id in self.frontier.quarantined:
            beyond = max(0, self._first_untrusted_seq(log.log_id) - run.first_seq)
            size = sum(map(len, run.entries[beyond:]))
            self._untrusted_bytes[log.log_id] = self._untrusted_bytes.get(log.log_id, 0) + size
        if log.genesis.lane is Lane.CONTROL:
            self.read_control(run, effects)
        self._record_head(log, branch)

    def append_own(self, run: EntryBatch, effects: list[Effect]) -> Branch:
        """Hold an entry of this device's own that is on its disk; nobody else's run ever moves that branch's head."""
        log = self.frontier.logs.get(run.log_id)
        if log is None:
            self.own.add(run.log_id)
            log = self.frontier.open_log(run.log_id, parse_genesis(run.entries[0], self._root))
            self.quarantine_if_revoked(log)
            branch = self.frontier.add_branch(run, None, attached=True)
        else:
            branch = log.branches[OWN_BRANCH]
            self.frontier.extend(branch, run)
            for rival in log.attached():
                if rival is not branch and rival.prev == run.prev:
                    # Somebody else signed here with this device's key before we did: now there are two entries.
                    at = run.first_seq
                    pieces = [[Segment(number, at, at)] for number in (branch.number, rival.number)]
                    self._read_back(_PendingProof(log.log_id, at), log.log_id, pieces, effects)
        self.accept(log, branch, run, effects, on_disk=True)
        return branch

    def _record_head(self, log: LogState, branch: Branch) -> None:
        """Neighbours hear of a new head; of an island they hear when frontiers are compared."""
        if branch.attached:
            self.new_heads[log.log_id] = branch.head

    def _read_back(
        self,
        waiting: _PendingPlacement | _PendingAttachment | _PendingProof,
        log_id: bytes,
        pieces: Sequence[Sequence[Segment]],
        effects: list[Effect],
    ) -> None:
        self._tokens += 1
        self._pending_reads[self._tokens] = waiting
        effects.append(ReadBack(self._tokens, log_id, tuple(map(tuple, pieces))))

    def on_read_back(self, token: int, entries: Sequence[Sequence[bytes]], effects: list[Effect]) -> None:
        waiting = self._pending_reads.pop(token)
        match waiting:
            case _PendingAttachment():
                self._finish_attachment(waiting, entries, effects)
            case _PendingProof(log_id, seq):
                (ours,), (theirs,) = entries
                self._on_fork(self.frontier.logs[log_id], seq, ours, theirs, effects)
            case _PendingPlacement(run, compare):
                self._finish_placement(run, compare, entries, effects)
        self._connect_detached(self.frontier.logs[waiting.log_id], effects)

    def _finish_placement(
        self, run: EntryBatch, compare: NeedsComparison, entries: Sequence[Sequence[bytes]], effects: list[Effect]
    ) -> None:
        log = self.frontier.logs[run.log_id]
        if self.frontier.split(run) != [run] or self.frontier.place(run) != compare:
            # The frontier moved on while the store was read; what it says now is what counts.
            self._ingest(run, effects)
            return
        branches = [candidate.branch for candidate in compare.candidates]
        ids = [[entry_id(data) for data in held] for held in entries]
        placement = place_compared(run, list(zip(branches, ids, strict=True)))
        self._place(run, placement, effects)
        if isinstance(placement, Forks):
            at = branches.index(placement.branch)
            ours = entries[at][placement.at_seq - compare.candidates[at].segments[0].first_seq]
            self._on_fork(log, placement.at_seq, ours, placement.run.entries[0], effects)

    def _on_fork(self, log: LogState, seq: int, ours: bytes, theirs: bytes, effects: list[Effect]) -> None:
        self.distrust(log.log_id, seq, effects)
        if not self._needs_proof(log, seq):
            return
        try:
            proof = prove_fork(log.genesis.entry, ours, theirs, self._root)
        except PeerError as error:
            effects.append(Note(f"log {log.log_id.hex()} forks at seq {seq}, without proof for others: {error}"))
            return
        if proof is not None:
            self._proof_bytes[log.genesis.certificate.serial] += len(proof.body)
            self._proven[log.log_id] = seq
            self.frontier.quarantine(log.log_id)
            effects.append(AppendProof(log.log_id, proof.body))

    def _needs_proof(self, log: LogState, seq: int) -> bool:
        """One proof convicts a log; its branches tell everybody of lower forks. Where no more branches of it are kept,
        this one may reach nobody else, and what counts of the log would not be the same everywhere."""
        if self._proof_bytes[log.genesis.certificate.serial] >= PROOF_BYTES_PER_DEVICE_MAX:
            return False
        proven = self._proven.get(log.log_id)
        return proven is None or (seq < proven and len(log.branches) >= BRANCHES_PER_LOG_MAX)

    def read_control(self, run: EntryBatch, effects: list[Effect]) -> None:
        for fields in run.fields:
            body = fields[6]
            assert isinstance(body, bytes)
            match fields[5]:
                case Kind.FORK_PROOF:
                    self._read_proof(run.log_id, body, effects)
                case Kind.REVOCATION:
                    self._read_revocation(run.log_id, body, effects)
                case _:
                    pass

    def _read_proof(self, log_id: bytes, body: bytes, effects: list[Effect]) -> None:
        try:
            proof = check_fork_proof(body, self._root)
        except PeerError as error:
            effects.append(Note(f"log {log_id.hex()} holds a fork proof that proves nothing: {error}"))
            return
        self._proven[proof.log_id] = min(proof.seq, self._proven.get(proof.log_id, proof.seq))
        self.frontier.quarantine(proof.log_id)
        self.distrust(proof.log_id, proof.seq, effects)

    def _read_revocation(self, log_id: bytes, body: bytes, effects: list[Effect]) -> None:
        try:
            self.revoke(parse_revocation(body, self._root), effects)
        except PeerError as error:
            effects.append(Note(f"log {log_id.hex()} holds a revocation that revokes nobody: {error}"))

    def revoke(self, statement: RevocationStatement, effects: list[Effect]) -> None:
        """Take in a checked statement of the authority, whoever carried it."""
        if self.revocations.add(statement):
            self.admission.reconsider()
            for log in self.frontier.logs.values():
                self.quarantine_if_revoked(log)
            effects.append(Revoked(statement))

    def distrust(self, log_id: bytes, seq: int, effects: list[Effect]) -> None:
        if seq < self.untrusted_from.get(log_id, seq + 1):
            self.untrusted_from[log_id] = seq
            effects.append(LogUntrusted(log_id, seq))
