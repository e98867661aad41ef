"""Validates uploaded batches of entries and stores them idempotently.

* Hash links and each batch's last signature are checked here (`mesh.core.chain`). Other signatures are verified later.
* Entries are keyed by (log, seq, id). A second id at one seq is a fork: both entries are stored, and the log is
  untrusted from that seq on.
* Stored logs have no gaps. A batch whose predecessor is missing is not stored.
* As on readers, a fork proof in any control log also makes the forked log untrusted, even if that log arrives later. A
  branch beyond the limit is refused, but still makes its log untrusted.
* New entries must fit in their author's quota (`mesh.core.quota`).
* An invalid batch is refused without affecting the rest of the upload.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final

from gateway.settlement.accounting.ledger import AbortIndex, AbortRow, aborted_by, signed_sales_minor
from gateway.settlement.accounting.log_contents import LogContents, classify_batch, classify_entries
from gateway.settlement.accounting.logs import BranchHead, LedgerLog, LedgerLogs
from gateway.settlement.accounting.online_checks import OnlineCheckTable
from gateway.settlement.accounting.rows import (
    ClaimRow,
    EntryRange,
    LedgerRows,
    QuarantineRow,
    RefusedForkRow,
    RevocationRow,
)
from gateway.settlement.accounting.usage import LedgerUsage
from gateway.settlement_api import BatchResult, BatchStatus, OfferedBatch
from mesh.core.certificate import VenueRoot
from mesh.core.chain import BrokenLink, EntryBatch, Genesis, parse_genesis, split_batch, validate_batch, verify_tip
from mesh.core.codec import decode_unchecked
from mesh.core.entry import NO_PREV, SIGNATURE_BYTES, Position, decode_entry
from mesh.core.fork import ForkProof, check_fork_proof, prove_fork
from mesh.core.kinds import SELLING, Kind, Lane, Operation, Role
from mesh.core.quota import branches_allowed
from mesh.core.revocation import RevocationStatement
from mesh.core.tables import Tables
from mesh.errors import PeerError
from mesh.limits import BATCH_ENTRIES_MAX, BRANCHES_PER_LOG_MAX, CHECKS_PER_LOG_MAX
from mesh.payments.entries.bank_payout import PAYOUT_KINDS
from mesh.payments.entries.fields import TIME_MS
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.sighting import logs_sightings
from mesh.payments.entries.tap_body import AbortBody, decode_abort
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, Transaction
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.quota_text import quota_problem
from mesh.payments.views.wristbands.aborted_writes import AbortedWritesView
from mesh.payments.views.wristbands.account import ReimbursementClaim
from mesh.payments.views.wristbands.carry import has_reissue
from mesh.payments.views.wristbands.claims import (
    MANAGER_CLAIM_KINDS,
    TOP_UP_CLAIM_KINDS,
    has_adjustment,
    signed_adjustments,
    top_up_claim,
)
from mesh.payments.views.wristbands.payouts import EntryPosition, PayoutsView
from mesh.payments.views.wristbands.sightings import SightingsView
from mesh.replication.frontier import TooManyBranches, TooManyLogs

# These quarantine reasons are stored in ledgers and compared by audits, so their wording must not change.
TOO_MANY_CHECKS: Final = f"its log asked more than {CHECKS_PER_LOG_MAX} questions; this one is not answered"
BAD_SIGNATURE: Final = "its signature does not verify, though a later entry vouches for it"


class LedgerIngest:
    """Stores batches in the open transaction, and collects the changes for `WristbandAccounts` to post."""

    def __init__(
        self,
        rows: LedgerRows,
        root: VenueRoot,
        logs: LedgerLogs,
        checks: OnlineCheckTable,
        *,
        posts_payouts: bool = True,
    ) -> None:
        self._posts_payouts = posts_payouts
        self._checks = checks
        self._rows = rows
        self._root = root
        self._logs = logs
        self.usage = LedgerUsage(rows, logs)
        self.enforces_quotas = True
        self.new_taps: defaultdict[bytes, list[Transaction]] = defaultdict(list)
        """Unposted taps from fully trusted logs, by wristband."""
        self.dirty: set[bytes] = set()
        """Wristbands affected by any other change, which must be recomputed from all their taps."""
        self.aborted_records: set[bytes] = set()
        """Hash prefixes of the wristband records whose aborts have arrived or changed validity."""
        self.aborts = AbortIndex()
        self._aborted_taps: set[tuple[int, bytes]] = set()
        """The (log, tap id) pairs whose wristbands are not in `dirty` yet."""
        aborts = rows.held(AbortRow)
        rows.prefetch_entries((abort.log, abort.seq, abort.seq) for abort in aborts)
        for abort in aborts:
            self.aborts.add(decode_abort(logs.body(abort.log, abort.seq, abort.entry_id)), abort)
        self._aborted_writes = AbortedWritesView(Tables(), self._counts_aborted_write)
        self._unread_aborts = list(aborts)
        """Those whose preceding entries are not in `_aborted_writes` yet."""
        self._claims: defaultdict[bytes, list[ReimbursementClaim]] = defaultdict(list)
        self._abortable: defaultdict[bytes, set[bytes]] = defaultdict(set)
        """The wristbands whose claims an abort can affect, by their entry id or by the record that ends a gap."""
        for row in rows.held(ClaimRow):
            self._index_claim(row.card, self._load_claim(row))
        self._payouts = PayoutsView(
            Tables(),
            lambda entry: not logs.contexts[entry.log].is_contested(entry.seq, entry.entry_id),
            logs.rules_version,
        )
        self._sightings: SightingsView | None = None
        self._has_decisions = False
        self._releases = list(checks.stored_releases())
        """Releases of approvals that the next upload applies, each with the number of its log."""

    @property
    def claims(self) -> dict[bytes, list[ReimbursementClaim]]:
        """All reimbursement claims and managers' decisions, by wristband."""
        self.load_decisions()
        return self._claims

    @property
    def payouts(self) -> PayoutsView:
        self.load_decisions()
        return self._payouts

    @property
    def sightings(self) -> SightingsView:
        """The records that readers have logged. They post nothing, so they are loaded only when first needed."""
        if self._sightings is None:
            logs = self._logs
            view = SightingsView(Tables(), self._counts_sighting)
            for log, entry in logs.sighting_entries():
                for seen in classify_entries(
                    log, [(entry.seq, entry.id, entry.kind, entry.body)], self._root
                ).sightings:
                    view.add(*seen)
            self._sightings = view
        return self._sightings

    def _counts_sighting(self, entry: EntryPosition) -> bool:
        log = self._logs.contexts[entry.log]
        is_recognised = logs_sightings(log.author.selling_roles, self._logs.rules_version())
        return is_recognised and not log.is_contested(entry.seq, entry.entry_id)

    @property
    def aborted_writes(self) -> AbortedWritesView:
        """The records of torn taps, each of which directly precedes its abort. They too are loaded when needed."""
        if not self._unread_aborts:  # Even an empty prefetch would replace the entries that were read ahead.
            return self._aborted_writes
        self._rows.prefetch_entries((abort.log, abort.seq - 1, abort.seq - 1) for abort in self._unread_aborts)
        for abort in self._unread_aborts:
            for entry_id, data in self._rows.entries(abort.log, abort.seq - 1, abort.seq - 1):
                if (entry := decode_entry(data)).kind == Kind.ABORTED_WRITE:
                    position = EntryPosition(abort.log, entry.seq, entry_id[:HASH_PREFIX_BYTES])
                    self._aborted_writes.add(entry.body, position)
        self._unread_aborts.clear()
        return self._aborted_writes

    def _counts_aborted_write(self, entry: EntryPosition, written: bytes) -> bool:
        log = self._logs.contexts[entry.log]
        is_aborted_by_author = log.author.log_key in aborted_by(written, self._logs.contexts, self.aborts)
        return is_aborted_by_author and not log.is_contested(entry.seq, entry.entry_id)

    def load_decisions(self) -> None:
        """Read the managers' decisions and payouts once, and have the next upload recompute the decided wristbands.

        An older version stores decisions without posting them. This catches up without rebuilding the ledger.
        Adjustments can be too many to recompute at every start, so `rebuild` catches up with those.
        """
        if self._has_decisions:
            return
        claims = []
        for log, entry in self._logs.manager_entries({*MANAGER_CLAIM_KINDS, *PAYOUT_KINDS}):
            fields = entry.seq, entry.id, entry.kind, entry.body
            if entry.kind in PAYOUT_KINDS:
                self._add_payout(log, *fields, time_ms=entry.time_ms)
                continue
            for wristband, claim in classify_entries(log, [fields], self._root).claims:
                claims.append((wristband, claim))
                if entry.kind != Kind.MANAGER_ADJUSTMENT:
                    self.dirty.add(wristband)
        # Indexing is not idempotent, so it follows the reads, which may fail and be retried.
        for wristband, claim in claims:
            self._index_claim(wristband, claim)
        self._has_decisions = True

    def _add_payout(
        self, log: LedgerLog, seq: int, entry_id: bytes, kind: int, body: bytes, *, time_ms: int
    ) -> list[bytes]:
        """Add a manager's entry about payouts, and return the wristbands whose accounts it may change."""
        position = EntryPosition(log.number, seq, entry_id[:HASH_PREFIX_BYTES])
        return self._payouts.add(kind, body, position, time_ms) if self._posts_payouts else []

    def ingest_all(self, batches: Sequence[OfferedBatch]) -> list[BatchResult]:
        """Call :meth:`ingest` for each batch of an upload."""
        self._rows.prefetch_ids(self._overlaps(batches))
        return [self.ingest(batch) for batch in batches]

    def _overlaps(self, batches: Sequence[OfferedBatch]) -> Iterator[EntryRange]:
        """Yield the ranges whose ids `_ingest_known_log` will read, judging by each batch's first entry."""
        for batch in batches:
            if (log := self._logs.by_id.get(batch.log_id)) is None:
                continue
            with suppress(PeerError):
                first = decode_unchecked(batch.blob)
                if isinstance(first, bytes) and log.head_at((entry := decode_entry(first)).prev) is None:
                    count = min(batch.count, len(batch.blob) // SIGNATURE_BYTES)  # The count is not validated yet.
                    yield log.number, entry.seq - 1, entry.seq + max(0, count - 1)

    def ingest(self, offered: OfferedBatch) -> BatchResult:
        """Validate a batch and store its new entries. A `PeerError` becomes a REFUSED result."""
        try:
            batch = validate_batch(offered.log_id, split_batch(offered.count, offered.blob))
            log = self._logs.by_id.get(batch.log_id)
            if log is None:
                return self._ingest_new_log(batch)
            return self._ingest_known_log(log, batch)
        except PeerError as error:
            return BatchResult(BatchStatus.REFUSED, sentence=f"log {offered.log_id.hex()}: {error}")

    def replay(self, log: LedgerLog) -> None:
        """Process a log's stored entries as if they had just arrived. Raises `PeerError` if they are corrupt."""
        replayed: set[bytes] = set()
        for head in log.heads:
            head.sum_minor = 0
            chain = self._logs.chain(log, head.position, 0)
            known = sum(entry_id in replayed for entry_id, _ in chain)
            tip = NO_PREV
            for first, end in _batch_ranges(known, len(chain)):
                ids, entries = zip(*chain[first:end], strict=True)
                batch = validate_batch(log.log_id, entries)
                if (batch.first_seq, batch.prev, tuple(batch.ids)) != (first, tip, ids):
                    raise BrokenLink(f"an entry between seq {first} and {end - 1} does not match its stored id")
                contents = classify_batch(log, batch, self._root)
                head.sum_minor += signed_sales_minor(tx for _, tx in contents.transactions)
                if first >= known:
                    self._apply(log, batch, contents)
                tip = batch.tip_id
            replayed.update(entry_id for entry_id, _ in chain)

    def _ingest_new_log(self, batch: EntryBatch) -> BatchResult:
        if batch.first_seq == 0:
            genesis = parse_genesis(batch.entries[0], self._root)
        elif (deferred := self.usage.quotas.deferred(batch.log_id)) is not None and batch.first_seq == 1:
            genesis, batch = deferred, validate_batch(batch.log_id, [deferred.entry, *batch.entries])
            self._admit(genesis, batch)
            log = self._open_log(batch.log_id, genesis)
            self._store(log, batch.front(1), parent=None)
            return self._store(log, batch.tail(1), parent=log.heads[0])
        else:
            return BatchResult(BatchStatus.NEED, need_from=0)
        self._admit(genesis, batch)
        return self._store(self._open_log(batch.log_id, genesis), batch, parent=None)

    def _open_log(self, log_id: bytes, genesis: Genesis) -> LedgerLog:
        log = self._logs.open_log(log_id, genesis)
        for earlier in self._logs.link(log):
            self._invalidate_log(earlier, 0)
        return log

    def _admit(self, genesis: Genesis, new: EntryBatch) -> None:
        """Check the last signature of a batch of new entries and its author's quota, or raise a `PeerError`."""
        verify_tip(new, genesis.certificate.log_key)
        if self.enforces_quotas and not self.usage.quotas.admit(genesis, new):
            raise TooManyLogs(quota_problem(self.usage.quotas.usage(genesis.certificate, genesis.lane)))

    def _ingest_known_log(self, log: LedgerLog, batch: EntryBatch) -> BatchResult:
        head = log.head_at(batch.prev)
        if head is None:
            stored_ids = self._rows.ids(log.number, batch.first_seq - 1, batch.last_seq)
            if batch.first_seq and batch.prev not in stored_ids:
                return BatchResult(BatchStatus.NEED, need_from=_resend_from(log, batch))
            return self._ingest_overlapping(log, batch, stored_ids)
        self._admit(log.genesis, batch)
        return self._store(log, batch, parent=head)

    def _ingest_overlapping(self, log: LedgerLog, batch: EntryBatch, stored_ids: Collection[bytes]) -> BatchResult:
        """Handle a batch that does not extend a head: a duplicate, a partial overlap, or a fork."""
        # Stored chains have no gaps, so the known entries are a prefix of the batch.
        known = sum(entry_id in stored_ids for entry_id in batch.ids)
        if known == len(batch.ids):
            return BatchResult(BatchStatus.ACCEPTED, known=known)
        new = batch.tail(known)
        self._admit(log.genesis, new)
        parent = log.head_at(new.prev)
        if parent is None:
            parent = self._open_branch(log, new)
        return self._store(log, new, parent=parent, known=known)

    def _open_branch(self, log: LedgerLog, new: EntryBatch) -> BranchHead:
        """Record a fork, and return a head for the new branch at the last common entry."""
        is_lowest = self.distrust(log, new.first_seq)
        cutoffs = self.usage.quotas.cutoffs(log.certificate, log.log_id)
        missing = (cutoff for cutoff in cutoffs if cutoff.id not in self._rows.ids(log.number, cutoff.seq, cutoff.seq))
        if self.enforces_quotas and len(log.heads) >= branches_allowed(new, len(log.heads), missing):
            if is_lowest:
                self._store_fork_proof(log, new)
            raise TooManyBranches(
                f"the log forked more than {BRANCHES_PER_LOG_MAX - 1} times; this branch was not stored"
            )
        fork_point = Position(new.first_seq - 1, new.prev)
        chain = self._logs.chain(log, fork_point, 0)
        entries = [decode_entry(data) for _, data in chain]
        contents = classify_entries(log, ((e.seq, e.id, e.kind, e.body) for e in entries), self._root)
        verified = 0 if log.is_forked else min(log.heads[0].verified_up_to, new.first_seq)
        branch = 1 + max(head.branch for head in log.heads)
        return BranchHead(branch, fork_point, signed_sales_minor(tx for _, tx in contents.transactions), verified)

    def _store(self, log: LedgerLog, new: EntryBatch, *, parent: BranchHead | None, known: int = 0) -> BatchResult:
        """Store a batch of new entries, and advance the head that it extends."""
        self.usage.charge(log, new)
        self._rows.add_entries(log.number, new.first_seq, new.ids, new.entries)
        contents = classify_batch(log, new, self._root)
        self._apply(log, new, contents)
        if self._logs.track_if_revoked(log, new.first_seq, new.prev, list(new.ids)):
            self._invalidate_log(log, 0)
        head = parent if parent is not None else BranchHead(0, Position(0, new.ids[0]), 0, 0)
        head.position = Position(new.last_seq, new.tip_id)
        head.sum_minor += signed_sales_minor(tx for _, tx in contents.transactions)
        self._logs.advance(log, head, len(new.ids))
        return BatchResult(BatchStatus.ACCEPTED, stored=len(new.ids), known=known, set_aside=len(contents.quarantined))

    def _apply(self, log: LedgerLog, batch: EntryBatch, contents: LogContents) -> None:
        self._rows.add_taps(contents.transactions)
        if self._logs.is_fully_trusted(log):
            for wristband, tx in contents.transactions:
                self.new_taps[wristband].append(tx)
        else:
            self.dirty.update(wristband for wristband, _ in contents.transactions)
        for abort, seq, entry_id in contents.aborts:
            row = AbortRow(abort.tap_id, log.number, seq, entry_id)
            self._rows.keep(row)
            self.aborts.add(abort, row)
            self._unread_aborts.append(row)
            self._invalidate_aborted(log, abort)
        for wristband, claim in contents.claims:
            self._add_claim(wristband, claim)
        self._add_top_up_claims(contents.top_up_claims)
        for seen in contents.sightings if self._sightings is not None else ():
            self.sightings.add(*seen)
        for seq, entry_id, kind, body in contents.payouts:
            time_ms = batch.fields[seq - batch.first_seq][TIME_MS]
            self.dirty.update(self._add_payout(log, seq, entry_id, kind, body, time_ms=time_ms))
        rules = self._logs.rules_version()
        for proof in contents.forks:
            self._apply_fork_proof(proof)
        for statement in contents.revocations:
            self._revoke(statement)
        for manager_entry in contents.manager_entries:
            self._logs.apply_manager_entry(log, *manager_entry)
        self._rows.add_taken(contents.stock_withdrawals)
        if self._logs.rules_version() != rules:
            self._add_top_up_claims(self._stored_top_up_claims())
            self.dirty.update(self.claims, self.payouts.wristbands(), self._with_versioned_taps())
            self._sightings = None
            for revoked in self._logs.revoked_logs():
                self._invalidate_log(revoked, 0)
        if contents.revocations or contents.manager_entries:
            # The caps may have changed, and online check decisions depend on them.
            self.dirty.update(self._checks.wristbands())
        self._apply_checks(log, contents)
        for seq, entry_id, reason in contents.quarantined:
            self.quarantine(log, seq, entry_id, reason)

    def _apply_checks(self, log: LedgerLog, contents: LogContents) -> None:
        for seq, entry_id, request in contents.checks:
            if self._checks.add_request(request, log.number):
                self.dirty.add(request.card)
            else:
                contents.quarantined.append((seq, entry_id, TOO_MANY_CHECKS))
        self._releases += ((approval, log.number) for approval in contents.releases)
        while self._releases:
            approval, number = self._releases.pop()
            if self._checks.release(approval, number):
                self.dirty.add(approval.card)
        for response, body in contents.check_responses:
            if self._checks.adopt(response, body, log.number):
                self.dirty.add(response.card)

    def _add_claim(self, wristband: bytes, claim: ReimbursementClaim) -> None:
        if not claim.decision or claim.kind in TOP_UP_CLAIM_KINDS:
            self._rows.keep(ClaimRow.from_claim(wristband, claim))
        self._index_claim(wristband, claim)
        self.dirty.add(wristband)

    def _add_top_up_claims(self, claims: Iterable[tuple[bytes, ReimbursementClaim]]) -> None:
        """Under earlier rules they get no row, so that a ledger which an earlier version posted passes its audit."""
        if rules_of(self._logs.rules_version()).completes_top_ups:
            for wristband, claim in claims:
                if claim not in self._claims[wristband]:
                    self._add_claim(wristband, claim)

    def _stored_top_up_claims(self) -> Iterator[tuple[bytes, ReimbursementClaim]]:
        tills = [log for log in self._logs.by_id.values() if Role.TILL in log.certificate.roles]
        for log, entry in list(self._logs.entries_of(tills, TOP_UP_CLAIM_KINDS)):
            yield from classify_entries(log, [(entry.seq, entry.id, entry.kind, entry.body)], self._root).top_up_claims

    def _load_claim(self, row: ClaimRow) -> ReimbursementClaim:
        """The row of a claim about a top-up names no record, and only locates its entry."""
        if row.consumed:
            return row.to_claim()
        log, body = self._logs.by_number[row.log], self._logs.body(row.log, row.seq, row.entry_id)
        kind = Kind.KEPT_TOP_UP if log.lane is Lane.MONEY else Kind.COMPLETED_TOP_UP
        return top_up_claim(kind, body, log.certificate.serial, (row.entry_id, row.log, row.seq))[1]

    def _index_claim(self, wristband: bytes, claim: ReimbursementClaim) -> None:
        if claim.kind == Kind.MANAGER_ADJUSTMENT and not self._posts_payouts:
            return
        self._claims[wristband].append(claim)
        self._abortable[claim.entry_id].add(wristband)
        if has_adjustment([claim], (Reason.MISSING_TAPS,)) or claim.kind == Kind.KEPT_TOP_UP:
            for signed in signed_adjustments(self._claims[wristband]):
                self._abortable[signed.body.subject].add(wristband)

    def quarantine(self, log: LedgerLog, seq: int, entry_id: bytes, reason: str) -> None:
        """Record why a stored entry is invalid."""
        self._rows.keep(QuarantineRow(log.number, seq, entry_id, reason))

    def distrust(self, log: LedgerLog, from_seq: int) -> bool:
        """Distrust a log from a fork or bad signature at `from_seq`. Return False if it already was untrusted there."""
        if not self._logs.distrust(log, from_seq):
            return False
        self._invalidate_log(log, from_seq)
        return True

    def _store_fork_proof(self, log: LedgerLog, refused: EntryBatch) -> None:
        """Store a proof in place of a refused branch, so that an audit can reproduce the log's loss of trust."""
        (_, ours), *_ = self._rows.entries(log.number, refused.first_seq, refused.first_seq)
        with suppress(PeerError):
            if (proof := prove_fork(log.genesis.entry, ours, refused.entries[0], self._root)) is not None:
                self._rows.keep(RefusedForkRow(log.number, proof.body))

    def import_fork_proof(self, body: bytes) -> None:
        """Apply a fork proof from another ledger. Raises `PeerError` if it is invalid."""
        self._apply_fork_proof(check_fork_proof(body, self._root))

    def _apply_fork_proof(self, proof: ForkProof) -> None:
        log = self._logs.by_id.get(proof.log_id)
        if log is None:
            self._logs.record_early_fork(proof.log_id, proof.seq)
        else:
            self.distrust(log, proof.seq)

    def _revoke(self, statement: RevocationStatement) -> None:
        """Apply a revocation, and store it separately so that startup need not scan all entries."""
        self._rows.keep(RevocationRow(statement.body))
        for log in self._logs.revoke(statement):
            self._invalidate_log(log, 0)

    def _with_versioned_taps(self) -> Iterator[bytes]:
        """Yield the wristbands with a reissue or a deposit return, whose postings depend on the rules version."""
        registers = (log.number for log in self._logs.by_id.values() if log.certificate.roles & SELLING)
        served = sorted({wristband for log in registers for wristband in self._rows.cards_of_log(log, 0)})
        for wristband in self._rows.prefetch_taps(served):
            taps = self._rows.taps(wristband)
            if has_reissue(taps) or any(tx.operation == Operation.DEPOSIT_RETURN for tx in taps):
                yield wristband

    def _invalidate_log(self, log: LedgerLog, from_seq: int) -> None:
        """Mark dirty every wristband that depends on the log's entries from `from_seq` on."""
        self.dirty.update(self._rows.cards_of_log(log.number, from_seq))
        if Role.MANAGER in log.certificate.roles:
            self.dirty.update(self.payouts.wristbands_of_log(log.number))
        for wristband, claims in self.claims.items():
            if any(claim.log == log.number and claim.seq >= from_seq for claim in claims):
                self.dirty.add(wristband)
        for seq, abort in self.aborts.of_log.get(log.number, ()):
            if seq >= from_seq:
                self._invalidate_aborted(log, abort)

    def invalidate_aborted_taps(self) -> None:
        """Complete `dirty` with the wristbands of the aborted taps, which are looked up together."""
        if self._aborted_taps:
            self.dirty.update(self._rows.cards_of_taps(self._aborted_taps))
            self._aborted_taps.clear()

    def _invalidate_aborted(self, log: LedgerLog, abort: AbortBody) -> None:
        """Mark dirty the wristband of an aborted tap or claim, and any checked or adjusted one with its record.

        An abort applies only to its own log and to logs that its genesis names (`entries.tap_validation`).
        """
        self.aborted_records.add(abort.written_hash[:HASH_PREFIX_BYTES])
        for log_id in {log.log_id, *(head.log_id for head in log.context.known_heads)}:
            if (tap_log := self._logs.by_id.get(log_id)) is not None:
                self._aborted_taps.add((tap_log.number, abort.tap_id))
        self.dirty.update(self._checks.wristbands_consuming(abort.written_hash[:HASH_PREFIX_BYTES]))
        for key in (abort.tap_id, abort.written_hash[:HASH_PREFIX_BYTES]):
            self.dirty.update(self._abortable.get(key, ()))


def _batch_ranges(known: int, count: int) -> Iterator[tuple[int, int]]:
    """Split `range(count)` into batch-sized half-open ranges, with a boundary at `known`."""
    for first, end in ((0, known), (known, count)):
        for start in range(first, end, BATCH_ENTRIES_MAX):
            yield start, min(start + BATCH_ENTRIES_MAX, end)


def _resend_from(log: LedgerLog, batch: EntryBatch) -> int:
    """Return the seq to request: the first missing one, or halfway back if the batch is on an unknown branch."""
    highest = max(head.position.seq for head in log.heads)
    return highest + 1 if highest < batch.first_seq - 1 else batch.first_seq // 2
