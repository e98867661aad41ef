"""Post entries to the ledger in transactions, and state what it has stored. Independent of the storage backend."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cache, partial
from typing import ClassVar

from gateway.settlement.accounting import results
from gateway.settlement.accounting.accounts import WristbandAccounts
from gateway.settlement.accounting.closing import list_losses
from gateway.settlement.accounting.ingest import LedgerIngest
from gateway.settlement.accounting.ledger_reports import LedgerReports
from gateway.settlement.accounting.logs import BranchHead, LedgerLog, LedgerLogs
from gateway.settlement.accounting.online_checks import OnlineCheckTable
from gateway.settlement.accounting.rebuild import (
    current_generation_row,
    has_current_postings,
    has_current_stock,
    replay_entries,
)
from gateway.settlement.accounting.replica import LedgerReplica
from gateway.settlement.accounting.rows import LedgerRows, OrderRow, RefusedForkRow
from gateway.settlement.accounting.standings import LedgerStandings
from gateway.settlement.accounting.stock import LedgerStock, ShopOrderRequest
from gateway.settlement.accounting.usage import heads_that_fit
from gateway.settlement.accounting.verification import VerificationQueue
from gateway.settlement_api import BatchResult, LogHeads, OfferedBatch
from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, encode_batch
from mesh.core.log_flags import is_decision_log, is_standings_log
from mesh.core.quota import Quotas
from mesh.errors import PeerError
from mesh.payments.formats.acknowledgement_batch import AcknowledgedHead
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.wristbands.payouts import PayoutsView
from mesh.progress import track


class VenueLedger:
    """The ledger of one venue. Not thread-safe, and every method may block on the disk.

    Each write is one transaction, durable when the call returns. After a :class:`~mesh.errors.StorageError` the object
    must be discarded. Queries about the event are in :attr:`reports`.
    """

    posts_bank_payouts: ClassVar[bool] = True
    """If False, the ledger ignores bank payouts and managers' adjustments."""

    def __init__(self, rows: LedgerRows, root: VenueRoot, *, read_only: bool = False) -> None:
        """Load the ledger. Pass `read_only` if `rows` cannot be written, to skip what only posting needs."""
        self._rows = rows
        self.root = root
        self.epoch = rows.epoch
        """A random 16-byte id that changes when the ledger is restored."""
        self.is_original = False
        """True if its store is known not to be a copy, so that it has everything that it ever acknowledged."""
        self._logs = LedgerLogs(rows, root)
        self._checks = OnlineCheckTable(rows, self._logs)
        self.replica = LedgerReplica(rows, self._logs, self._checks)
        self._ingest = LedgerIngest(rows, root, self._logs, self._checks, posts_payouts=self.posts_bank_payouts)
        if not read_only:
            self._ingest.load_decisions()  # Before an upload stores more. The night report needs none of them.
        self._accounts = WristbandAccounts(rows, self._logs, self._ingest, self._checks, read_only=read_only)
        self.standings = LedgerStandings(rows, self._logs, self._ingest, self._accounts)
        self._stock = LedgerStock(rows, self._logs)
        self.is_up_to_date = has_current_postings(rows, self._logs, self._ingest, self._accounts)
        """True if everything was posted under the current rules. Otherwise the service rebuilds at its next start."""
        self._unverified = VerificationQueue(rows, self._logs, self._ingest)
        read_losses = partial(list_losses, rows, self._accounts, self._logs)
        # A snapshot does not change, and one report asks for its losses several times.
        self._list_losses = cache(read_losses) if read_only else read_losses

    # -- Writing ---------------------------------------------------------------------------------------------------

    def accept(self, runs: Sequence[OfferedBatch]) -> list[BatchResult]:
        """Idempotently store and post the valid batches in `runs`. Return one result per batch, in order."""
        with self._posting_transaction():
            outcomes = self._ingest.ingest_all(runs)
        self._unverified.add(batch.log_id for batch in runs)
        return outcomes

    def accept_own(self, batches: Sequence[EntryBatch]) -> None:
        """Store batches that the service has just signed. They need no verification, and so change their logs once."""
        offers = [OfferedBatch(batch.log_id, len(batch.entries), encode_batch(batch.entries)) for batch in batches]
        with self._posting_transaction():
            self._ingest.ingest_all(offers)
            for log_id in {batch.log_id for batch in batches} & self._logs.by_id.keys():
                self._unverified.skip(self._logs.by_id[log_id])

    @property
    def needs_rebuild(self) -> bool:
        """True if :meth:`book_anew` must be called before the first write."""
        return not (self.is_up_to_date and has_current_stock(self._rows, self._logs, self._ingest))

    def begin_epoch(self) -> None:
        """Durably begin a new epoch, keeping every entry."""
        self._rows.begin_epoch()
        self.epoch = self._rows.epoch

    def disable_quotas(self) -> None:
        """Stop enforcing quotas, for an audit that replays entries which another ledger has admitted."""
        self._ingest.enforces_quotas = False

    def mark_verified(self, work: results.UnverifiedEntries, bad_seqs: Sequence[int]) -> None:
        """Record that `work` was verified. Quarantine the entries at `bad_seqs`, and distrust the log from there."""
        self.mark_all_verified([(work, bad_seqs)])

    def mark_all_verified(self, checked: Sequence[tuple[results.UnverifiedEntries, Sequence[int]]]) -> None:
        """Like :meth:`mark_verified` for each pair of arguments, in one transaction."""
        with self._posting_transaction():
            for work, bad_seqs in checked:
                self._unverified.record(work, bad_seqs)

    def heed(self, proofs: Iterable[bytes]) -> None:
        """Apply the fork proofs from another ledger's :meth:`refused_forks`, ignoring invalid ones."""
        with self._posting_transaction():
            for proof in proofs:
                with suppress(PeerError):
                    self._ingest.import_fork_proof(proof)

    def book_anew(self, progress: Callable[[str], None] = lambda message: None) -> None:
        """Rebuild all postings from the stored entries. `progress` receives messages for the operator."""
        with self._rows.transaction():
            replay_entries(self._rows, self._logs, self._ingest, self._accounts, progress)
            if count := len(self._ingest.dirty):
                progress(f"all entries read; recomputing {count:,} wristbands with irregular histories")
            self._accounts.recompute_dirty()
            self._rows.keep(current_generation_row(self._logs))
        self.is_up_to_date = True

    def order(self, wanted: ShopOrderRequest) -> OrderRow:
        """Idempotently reserve stock for an online shop order. The result's `state` shows if enough was left.

        Raises `stock.InvalidShopOrder` for an unknown bar or product, or a reused id.
        """
        return self._store_order(self._stock.plan_order(wanted))

    def give_back(self, order: str) -> OrderRow:
        """Permanently cancel the shop order with this id, even if it has not arrived yet."""
        return self._store_order(self._stock.plan_cancellation(order))

    def _store_order(self, order: OrderRow) -> OrderRow:
        # Access is single-threaded, so the stock cannot have changed since the order was planned.
        if not self._stock.is_stored(order):
            with self._rows.transaction():
                self._stock.store(order)
        return order

    @contextmanager
    def _posting_transaction(self) -> Iterator[None]:
        """Open a transaction that posts the ingested changes before it commits."""
        before = self._logs.changes
        with self._rows.transaction():
            yield
            self._accounts.post_pending()
            if self._logs.changes != before:
                # Skipped for an upload of duplicates, which then needs no write and no fsync.
                self._rows.keep(current_generation_row(self._logs))

    # -- Reading ---------------------------------------------------------------------------------------------------

    @property
    def payouts(self) -> PayoutsView:
        """The bank payouts and donations, in memory."""
        return self._ingest.payouts

    @property
    def reports(self) -> LedgerReports:
        return LedgerReports(
            self._rows, self._logs, self._ingest, self._accounts, self._stock, self.is_up_to_date, self._list_losses
        )

    def heads(self) -> list[LogHeads]:
        """Return the heads of all logs, or as many as fit in one response."""
        return heads_that_fit(self._logs.by_id.values())

    def uploaded_heads(self) -> list[LogHeads]:
        """Like :meth:`heads`, for the logs that :meth:`totals` counts."""
        return heads_that_fit(log for log in self._logs.by_id.values() if not is_standings_log(log.genesis))

    def manager_heads(self) -> list[LogHeads]:
        """Return the heads of the logs in which managers record decisions, also those of revoked managers."""
        return heads_that_fit(log for log in self._logs.by_id.values() if is_decision_log(log.genesis))

    @property
    def quotas(self) -> Quotas:
        """Each device's quota usage in this ledger."""
        return self._ingest.usage.quotas

    def chains(self) -> Iterator[results.UnverifiedEntries]:
        """Yield every branch of every log in full, from genesis to head."""
        for log in track(list(self._logs.by_id.values()), "Reading entries"):
            for head in log.heads:
                entries = tuple(data for _, data in self._logs.chain(log, head.position, 0))
                yield results.UnverifiedEntries(log.log_id, head.branch, 0, entries, log.certificate.log_key)

    def refused_forks(self) -> list[bytes]:
        """Return a proof for each log whose earliest fork is a branch that was refused."""
        return [proof for _, proof in self._rows.held(RefusedForkRow)]

    def head_states(self, log_ids: Sequence[bytes]) -> list[results.HeadState]:
        """Return the data to acknowledge for these logs, omitting unknown ones."""
        logs = (self._logs.by_id.get(log_id) for log_id in dict.fromkeys(log_ids))
        return [state for log in logs if log is not None for state in self._head_states(log)]

    def highest_heads(self, log_ids: Iterable[bytes]) -> tuple[AcknowledgedHead, ...]:
        """Return the highest head of each of these logs, by log id, omitting unknown ones. Does not read the disk."""
        logs = (self._logs.by_id.get(log_id) for log_id in sorted(set(log_ids)))
        return tuple(log.highest_head() for log in logs if log is not None)

    def changes(self, since: int, heads_max: int) -> results.HeadChanges:
        """Return the heads of logs changed after the cursor `since` (0 for all), oldest change first."""
        states: list[results.HeadState] = []
        for log in self._logs.changed_since(since):
            if len(states) >= heads_max:
                return results.HeadChanges(tuple(states), since, more=True)
            states += self._head_states(log)
            since = log.changed
        return results.HeadChanges(tuple(states), since, more=False)

    def first_head_states(self, log_ids: Sequence[bytes], heads_max: int) -> results.HeadChanges:
        """Like :meth:`changes`, for these logs. The cursor is the number of logs that the result covers."""
        states: list[results.HeadState] = []
        for index, log_id in enumerate(log_ids):
            if len(states) >= heads_max:
                return results.HeadChanges(tuple(states), index, more=True)
            states += self.head_states([log_id])
        return results.HeadChanges(tuple(states), len(log_ids), more=False)

    def _head_states(self, log: LedgerLog) -> list[results.HeadState]:
        if is_standings_log(log.genesis):
            return []  # Nobody waits for the ledger to acknowledge its own entries.
        quarantined = list(dict.fromkeys((row.seq, row.id) for row in self._rows.set_aside(log.number)))
        return [self._head_state(log, head, quarantined) for head in log.listed_heads]

    def _head_state(
        self, log: LedgerLog, head: BranchHead, quarantined: Sequence[tuple[int, bytes]]
    ) -> results.HeadState:
        ids = [identifier for _, identifier in quarantined]
        if ids and log.is_forked:
            on_chain = {identifier for identifier, _ in self._logs.chain(log, head.position, quarantined[0][0])}
            ids = [identifier for identifier in ids if identifier in on_chain]
        return results.HeadState(
            log.log_id, head.position, log.entries, head.sum_minor, head.verified_up_to, tuple(ids)
        )

    def answered(self, since: int, limit: int) -> results.DecidedChecks:
        """Return the online check decisions changed after the cursor `since` (0 for all), oldest first."""
        return self._checks.decided_since(since, limit)

    def next_unverified(self, entries_max: int) -> results.UnverifiedEntries | None:
        """Return the next entries to verify and pass to :meth:`mark_verified`, or None if all are verified."""
        return self._unverified.next_branch(entries_max)

    def next_unverified_logs(self, entries_max: int) -> list[results.UnverifiedEntries]:
        """Like :meth:`next_unverified`, but continue with further logs until there are `entries_max` entries."""
        return self._unverified.next_branches(entries_max)

    def totals(self, *, scan: bool = True) -> results.LedgerTotals:
        """Without `scan`, trust the logs' own counts of entries instead of reading most of the file.

        The counts leave out standing updates, which follow a timer: the same uploads must give the same totals.
        """
        entries, taps, wristbands = self._rows.count() if scan else (self.count_entries(), *self._rows.count_taps())
        updates = self._logs.standings_logs()
        entries -= sum(log.entries for log in updates)
        verified = max(0, entries - self.count_unverified())
        return results.LedgerTotals(
            len(self._logs.by_id) - len(updates), entries, taps, wristbands, verified, self._accounts.accounts()
        )

    def count_unverified(self) -> int:
        """Count the entries whose signatures are not verified yet, without reading the disk."""
        return self._unverified.count_entries()

    def document(self) -> VenueConfig | None:
        """Return the venue configuration, or None if it has not arrived."""
        return self._logs.document.document()

    def count_entries(self) -> int:
        """Return the number of stored entries without reading the disk."""
        return self._logs.count_entries()

    def count_uploaded_entries(self) -> int:
        """Like :meth:`count_entries`, without the standing updates."""
        return self.count_entries() - sum(log.entries for log in self._logs.standings_logs())

    def revoked_serials(self) -> frozenset[int]:
        """Return the serial numbers of all revoked devices, including those with no stored log."""
        return frozenset(self._logs.trust.revocations.serials())
