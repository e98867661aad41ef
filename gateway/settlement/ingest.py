"""Taking runs in: every rule is checked first, then the entries are stored, once each, whatever was sent before.

* The chain rules and a run's last signature are those of `mesh.core.chain`; the other signatures are checked later.
* An entry's id names its log and seq, so (log, seq, id) holds an entry once. A second id at one seq is a fork: both are
  kept, and the log is contested from there.
* What is stored of a log is always complete down to its genesis: a run whose predecessor is not there is not stored.
* As on readers, a log is contested too where an entry of some control log proves that it forked; such a proof is kept
  for a log that is not held yet. A branch too many is refused, and the log is contested from it all the same.
* New entries need room in their author's quota (`mesh.core.quota`).
* A run that breaks a rule is refused by itself; the other runs of its batch are not affected.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Final

from gateway.settlement.ledger import AbortIndex, AbortRow, signed_sales_minor
from gateway.settlement.log_contents import LogContents, classify_batch, classify_entries
from gateway.settlement.logs import BranchHead, LedgerLog, LedgerLogs
from gateway.settlement.online_checks import OnlineCheckTable
from gateway.settlement.rows import ClaimRow, LedgerRows, QuarantineRow, RefusedForkRow, RevocationRow
from gateway.settlement.usage import LedgerUsage
from gateway.settlement_api import BatchResult, BatchStatus, OfferedBatch
from mesh.core.certificate import VenueRoot
from mesh.core.chain import BrokenLink, EntryBatch, Genesis, parse_genesis, split_batch, validate_batch, verify_tip
from mesh.core.entry import NO_PREV, Position, decode_entry
from mesh.core.fork import ForkProof, check_fork_proof, prove_fork
from mesh.core.quota import branches_allowed
from mesh.core.revocation import RevocationStatement
from mesh.entries.tap_body import AbortBody, decode_abort
from mesh.entries.transaction import HASH_PREFIX_BYTES, Transaction
from mesh.errors import PeerError
from mesh.limits import BATCH_ENTRIES_MAX, BRANCHES_PER_LOG_MAX, CHECKS_PER_LOG_MAX
from mesh.replication.frontier import TooManyBranches, TooManyLogs
from mesh.views.wristbands.reimbursements import ReimbursementClaim

TOO_MANY_CHECKS: Final = f"its log asked more than {CHECKS_PER_LOG_MAX} questions; this one is not answered"
BAD_SIGNATURE: Final = "its signature does not verify, though a later entry vouches for it"


class LedgerIngest:
    """Takes runs into an open transaction; collects for `gateway.settlement.accounts` what is to be booked at its
    end."""

    def __init__(self, rows: LedgerRows, root: VenueRoot, logs: LedgerLogs, questions: OnlineCheckTable) -> None:
        self._questions = questions
        self._rows = rows
        self._root = root
        self._logs = logs
        self.usage = LedgerUsage(rows, logs)
        self.enforces_quotas = True
        self.new_taps: defaultdict[bytes, list[Transaction]] = defaultdict(list)
        """By card: taps of logs that nobody contests and whose device is not revoked."""
        self.dirty: set[bytes] = set()
        """Cards about which anything else was learned: their books must be made anew from all their taps."""
        self.aborted_records: set[bytes] = set()
        """Records about whose giving up anything was learned, by 16 bytes of their hashes."""
        self.aborts = AbortIndex()
        for abort in rows.held(AbortRow):
            self.aborts.add(decode_abort(logs.body(abort.log, abort.seq, abort.entry_id)), abort)
        self.claims: defaultdict[bytes, list[ReimbursementClaim]] = defaultdict(list)
        """By card: what tills say that the venue bears. They are few."""
        for card, *claim in rows.held(ClaimRow):
            self.claims[card].append(ReimbursementClaim._make(claim))

    def ingest(self, offered: OfferedBatch) -> BatchResult:
        """Check one run and store what is new of it. Never raises a `PeerError`: that is an outcome."""
        try:
            run = validate_batch(offered.log_id, split_batch(offered.count, offered.blob))
            log = self._logs.by_id.get(run.log_id)
            if log is None:
                return self._ingest_new_log(run)
            return self._ingest_known_log(log, run)
        except PeerError as error:
            return BatchResult(BatchStatus.REFUSED, sentence=f"log {offered.log_id.hex()}: {error}")

    def replay(self, log: LedgerLog) -> None:
        """Read all that is stored of a log anew, as if it came now; raises a `PeerError` where that was damaged."""
        taken: set[bytes] = set()
        for head in log.heads:
            head.sum_minor = 0
            chain = self._logs.chain(log, head.position, 0)
            known = sum(identifier in taken for identifier, _ in chain)
            tip = NO_PREV
            for first, end in _batch_ranges(known, len(chain)):
                ids, entries = zip(*chain[first:end], strict=True)
                run = validate_batch(log.log_id, entries)
                if (run.first_seq, run.prev, tuple(run.ids)) != (first, tip, ids):
                    raise BrokenLink(
                        f"between seq {first} and {end - 1} an entry does not have the id that it is stored under"
                    )
                contents = classify_batch(log, run, self._root)
                head.sum_minor += signed_sales_minor(fact for _, fact in contents.transactions)
                if first >= known:
                    self._apply(log, contents)
                tip = run.tip_id
            taken.update(identifier for identifier, _ in chain)

    def _ingest_new_log(self, run: EntryBatch) -> BatchResult:
        if run.first_seq == 0:
            genesis = parse_genesis(run.entries[0], self._root)
        elif (deferred := self.usage.quotas.deferred(run.log_id)) is not None and run.first_seq == 1:
            genesis, run = deferred, validate_batch(run.log_id, [deferred.entry, *run.entries])
            self._admit(genesis, run)
            log = self._logs.open_log(run.log_id, genesis)
            self._store(log, run.front(1), parent=None)
            return self._store(log, run.tail(1), parent=log.heads[0])
        else:
            return BatchResult(BatchStatus.NEED, need_from=0)
        self._admit(genesis, run)
        log = self._logs.open_log(run.log_id, genesis)
        return self._store(log, run, parent=None)

    def _admit(self, genesis: Genesis, new: EntryBatch) -> None:
        """Check the last signature of a run of new entries and its author's quota, or raise a `PeerError`."""
        verify_tip(new, genesis.certificate.log_key)
        if self.enforces_quotas and not self.usage.quotas.admit(genesis, new):
            raise TooManyLogs(self.usage.quotas.usage(genesis.certificate, genesis.lane).problem())

    def _ingest_known_log(self, log: LedgerLog, run: EntryBatch) -> BatchResult:
        head = log.head_at(run.prev)
        if head is None:
            held = self._rows.ids(log.number, run.first_seq - 1, run.last_seq)
            if run.first_seq and run.prev not in held:
                return BatchResult(BatchStatus.NEED, need_from=_resend_from(log, run))
            return self._ingest_overlapping(log, run, held)
        self._admit(log.genesis, run)
        return self._store(log, run, parent=head)

    def _ingest_overlapping(self, log: LedgerLog, run: EntryBatch, held: Collection[bytes]) -> BatchResult:
        """The run follows something that has a successor already: a repetition, an overlap, or a fork."""
        # The first ones of the run, because held chains are complete.
        known = sum(identifier in held for identifier in run.ids)
        if known == len(run.ids):
            return BatchResult(BatchStatus.ACCEPTED, known=known)
        new = run.tail(known)
        self._admit(log.genesis, new)
        parent = log.head_at(new.prev)
        if parent is None:
            parent = self._open_branch(log, new)
        return self._store(log, new, parent=parent, known=known)

    def _open_branch(self, log: LedgerLog, new: EntryBatch) -> BranchHead:
        """A head for a second branch, standing where it leaves the first one."""
        is_lowest = self.distrust(log, new.first_seq)
        cutoffs = self.usage.quotas.cutoffs(log.certificate, log.log_id)
        missing = (one for one in cutoffs if one.id not in self._rows.ids(log.number, one.seq, one.seq))
        if self.enforces_quotas and len(log.heads) >= branches_allowed(new, len(log.heads), missing):
            if is_lowest:
                self._store_fork_proof(log, new)
            raise TooManyBranches(
                f"it forked more than {BRANCHES_PER_LOG_MAX - 1} times; this branch stays where it is"
            )
        at = Position(new.first_seq - 1, new.prev)
        chain = self._logs.chain(log, at, 0)
        entries = [decode_entry(data) for _, data in chain]
        contents = classify_entries(log, ((e.seq, e.id, e.kind, e.body) for e in entries), self._root)
        verified = 0 if log.is_forked else min(log.heads[0].verified_up_to, new.first_seq)
        branch = 1 + max(head.branch for head in log.heads)
        return BranchHead(branch, at, signed_sales_minor(fact for _, fact in contents.transactions), verified)

    def _store(self, log: LedgerLog, new: EntryBatch, *, parent: BranchHead | None, known: int = 0) -> BatchResult:
        """Store a run of which every entry is new, and move the head it follows over it."""
        self.usage.charge(log, new)
        self._rows.add_entries(log.number, new.first_seq, new.ids, new.entries)
        contents = classify_batch(log, new, self._root)
        self._apply(log, contents)
        if self._logs.track_if_revoked(log, new.first_seq, new.prev, list(new.ids)):
            self._invalidate_log(log, 0)
        head = parent if parent is not None else BranchHead(0, Position(0, new.ids[0]), 0, 0)
        head.position = Position(new.last_seq, new.tip_id)
        head.sum_minor += signed_sales_minor(fact for _, fact in contents.transactions)
        self._logs.advance(log, head, len(new.ids))
        return BatchResult(BatchStatus.ACCEPTED, stored=len(new.ids), known=known, set_aside=len(contents.quarantined))

    def _apply(self, log: LedgerLog, contents: LogContents) -> None:
        self._rows.add_taps(contents.transactions)
        if self._logs.is_fully_trusted(log):
            for card, fact in contents.transactions:
                self.new_taps[card].append(fact)
        else:
            self.dirty.update(card for card, _ in contents.transactions)
        for abort, seq, identifier in contents.aborts:
            row = AbortRow(abort.tap_id, log.number, seq, identifier)
            self._rows.keep(row)
            self.aborts.add(abort, row)
            self._invalidate_aborted(log, abort)
        for card, claim in contents.claims:
            self._rows.keep(ClaimRow(card, *claim))
            self.claims[card].append(claim)
            self.dirty.add(card)
        rules = self._logs.rules_version()
        for proof in contents.forks:
            self._apply_fork_proof(proof)
        for statement in contents.revocations:
            self._revoke(statement)
        for decision in contents.manager_entries:
            self._logs.apply_manager_entry(log, *decision)
        self._rows.add_taken(contents.stock_withdrawals)
        if self._logs.rules_version() != rules:
            for revoked in self._logs.revoked_logs():
                self._invalidate_log(revoked, 0)
        if contents.revocations or contents.manager_entries:
            # Caps may be others now, and with them what is answered.
            self.dirty.update(self._questions.wristbands())
        for seq, identifier, request in contents.checks:
            if self._questions.add_request(request, log.number):
                self.dirty.add(request.card)
            else:
                contents.quarantined.append((seq, identifier, TOO_MANY_CHECKS))
        for seq, identifier, reason in contents.quarantined:
            self.quarantine(log, seq, identifier, reason)

    def quarantine(self, log: LedgerLog, seq: int, identifier: bytes, reason: str) -> None:
        """Name an entry that is kept and is not in order."""
        self._rows.keep(QuarantineRow(log.number, seq, identifier, reason))

    def distrust(self, log: LedgerLog, from_seq: int) -> bool:
        """A log forked at `from_seq`, or a signature there is bad below a verified one: its author's doing.

        False if it was contested from there or earlier already.
        """
        if not self._logs.distrust(log, from_seq):
            return False
        self._invalidate_log(log, from_seq)
        return True

    def _store_fork_proof(self, log: LedgerLog, refused: EntryBatch) -> None:
        """What is refused is not among the entries, from which the books must follow: its proof stands for it."""
        (_, ours), *_ = self._rows.entries(log.number, refused.first_seq, refused.first_seq)
        with suppress(PeerError):
            if (proof := prove_fork(log.genesis.entry, ours, refused.entries[0], self._root)) is not None:
                self._rows.keep(RefusedForkRow(log.number, proof.body))

    def import_fork_proof(self, body: bytes) -> None:
        """Take in a proof of a fork that another ledger kept; raises a `PeerError` where it proves none."""
        self._apply_fork_proof(check_fork_proof(body, self._root))

    def _apply_fork_proof(self, proof: ForkProof) -> None:
        """Some device proves that a log forked, whether or not the log is held."""
        log = self._logs.by_id.get(proof.log_id)
        if log is None:
            self._logs.record_early_fork(proof.log_id, proof.seq)
        else:
            self.distrust(log, proof.seq)

    def _revoke(self, statement: RevocationStatement) -> None:
        """The authority's word is kept by itself, so that a start need not look for it among all entries."""
        self._rows.keep(RevocationRow(statement.body))
        for log in self._logs.revoke(statement):
            self._invalidate_log(log, 0)

    def _invalidate_log(self, log: LedgerLog, from_seq: int) -> None:
        """What counts of a log from here on has changed: the cards it concerns are booked anew."""
        self.dirty.update(self._rows.cards_of_log(log.number, from_seq))
        for card, claims in self.claims.items():
            if any(one.log == log.number and one.seq >= from_seq for one in claims):
                self.dirty.add(card)
        for seq, abort in self.aborts.of_log.get(log.number, ()):
            if seq >= from_seq:
                self._invalidate_aborted(log, abort)

    def _invalidate_aborted(self, log: LedgerLog, abort: AbortBody) -> None:
        """The wristband of the tap or claim, where that is held; and one that shows its record, if that is asked about.

        A tap can only be undone from its own log, or from one whose genesis names that log
        (`mesh.entries.tap_validation`).
        """
        self.aborted_records.add(abort.written_hash[:HASH_PREFIX_BYTES])
        for log_id in {log.log_id, *(head.log_id for head in log.context.known_heads)}:
            if (where := self._logs.by_id.get(log_id)) is not None:
                self.dirty.update(self._rows.cards_of_tap(where.number, abort.tap_id))
        self.dirty.update(self._questions.wristbands_consuming(abort.written_hash[:HASH_PREFIX_BYTES]))
        self.dirty.update(
            card for card, claims in self.claims.items() if abort.tap_id in [one.entry_id for one in claims]
        )


def _batch_ranges(known: int, count: int) -> Iterator[tuple[int, int]]:
    """Where the runs of a chain begin and end: none has entries from both sides of `known`."""
    for first, end in ((0, known), (known, count)):
        for at in range(first, end, BATCH_ENTRIES_MAX):
            yield at, min(at + BATCH_ENTRIES_MAX, end)


def _resend_from(log: LedgerLog, run: EntryBatch) -> int:
    """Where a sender should try next: right after what is held, or, on a branch unknown here, half way back."""
    highest = max(head.position.seq for head in log.heads)
    return highest + 1 if highest < run.first_seq - 1 else run.first_seq // 2
