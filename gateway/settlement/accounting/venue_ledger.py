"""The ledger's public interface and transaction boundaries, independent of the storage backend."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import ClassVar, Final

from gateway.settlement.accounting import closing, results
from gateway.settlement.accounting.accounts import WristbandAccounts
from gateway.settlement.accounting.case_source import LedgerCases
from gateway.settlement.accounting.drawers import register_drawers
from gateway.settlement.accounting.holdings import LedgerHoldings
from gateway.settlement.accounting.ingest import LedgerIngest
from gateway.settlement.accounting.ledger import CONTRA_ACCOUNT, Account
from gateway.settlement.accounting.logs import BranchHead, LedgerLog, LedgerLogs
from gateway.settlement.accounting.missing_taps import find_missing_taps
from gateway.settlement.accounting.online_checks import OnlineCheckTable
from gateway.settlement.accounting.overview import LedgerOverview
from gateway.settlement.accounting.posted_amounts import WristbandHistory
from gateway.settlement.accounting.rebuild import (
    current_rules_row,
    has_current_postings,
    has_current_stock,
    replay_entries,
)
from gateway.settlement.accounting.reissues import ReissueTracker
from gateway.settlement.accounting.replica import LedgerReplica
from gateway.settlement.accounting.rows import LedgerRows, OrderRow, RefusedForkRow
from gateway.settlement.accounting.sales_journal import SalesJournalReader
from gateway.settlement.accounting.stock import LedgerStock, ProductStock, ShopOrderRequest, read_movements
from gateway.settlement.accounting.takings import TakingsReport, compute_takings
from gateway.settlement.accounting.usage import heads_that_fit
from gateway.settlement.accounting.verification import VerificationQueue
from gateway.settlement_api import BatchResult, LogHeads, OfferedBatch
from mesh.core.acknowledgement_batch import AcknowledgedHead
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import Kind, Lane, Operation
from mesh.core.log_flags import is_decision_log
from mesh.core.quota import Quotas
from mesh.core.tables import Tables
from mesh.entries.catalogue import Catalogue
from mesh.entries.transaction import Transaction
from mesh.errors import PeerError
from mesh.limits import ACCUSATIONS_PER_READER_MAX
from mesh.views.config.document import VenueConfig
from mesh.views.lists.staff import cashier_names
from mesh.views.monitoring.open_bars import OpenBar
from mesh.views.night.provisional import Finality, find_finality
from mesh.views.night.scope import WHOLE_EVENT, Scope
from mesh.views.night.shifts import RegisterShift
from mesh.views.register.sales import product_names
from mesh.views.wristbands.account import WristbandAccount
from mesh.views.wristbands.caps import CapViolation
from mesh.views.wristbands.case_status import find_resolution
from mesh.views.wristbands.cases import assess_cases, read_tap
from mesh.views.wristbands.corroboration import SoleWitness, find_sole_witnesses, uncorroborated_taps
from mesh.views.wristbands.reissues import paid_before_reissue_minor

_UNLIMITED: Final = 2**63 - 1


class VenueLedger:
    """The ledger of one venue. Not thread-safe, and every method may block on the disk.

    Each write is one transaction, durable when the call returns. After a :class:`~mesh.errors.StorageError` the object
    must be discarded. Amounts are in the currency's minor unit, and `card` means a wristband id.
    """

    posts_bank_payouts: ClassVar[bool] = True

    def __init__(self, rows: LedgerRows, root: VenueRoot) -> None:
        self._rows = rows
        self.root = root
        self.epoch = rows.epoch
        """A random 16-byte id that changes when the ledger is restored."""
        self._logs = LedgerLogs(rows, root)
        self._checks = OnlineCheckTable(rows, self._logs)
        self.replica = LedgerReplica(rows, self._logs, self._checks)
        self._ingest = LedgerIngest(rows, root, self._logs, self._checks, posts_payouts=self.posts_bank_payouts)
        self.payouts = self._ingest.payouts
        """The bank payouts and donations, in memory."""
        self._accounts = WristbandAccounts(rows, self._logs, self._ingest, self._checks)
        self._stock = LedgerStock(rows, self._logs)
        self.is_up_to_date = has_current_postings(rows, self._logs, self.payouts)
        """True if everything was posted under the current rules. Otherwise the service rebuilds at its next start."""
        self._unverified = VerificationQueue(rows, self._logs, self._ingest)

    # -- Writing ---------------------------------------------------------------------------------------------------

    def accept(self, runs: Sequence[OfferedBatch]) -> list[BatchResult]:
        """Idempotently store and post the valid batches in `runs`. Return one result per batch, in order."""
        with self._posting_transaction():
            outcomes = self._ingest.ingest_all(runs)
        self._unverified.add(batch.log_id for batch in runs)
        return outcomes

    @property
    def needs_rebuild(self) -> bool:
        """True if :meth:`book_anew` must be called before the first write."""
        return not has_current_stock(self._rows, self._logs, self.payouts)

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
            self._rows.keep(current_rules_row(self._logs))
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
                self._rows.keep(current_rules_row(self._logs))

    # -- Reading ---------------------------------------------------------------------------------------------------

    def heads(self) -> list[LogHeads]:
        """Return the heads of all logs, or as many as fit in one response."""
        return heads_that_fit(self._logs.by_id.values())

    def manager_heads(self) -> list[LogHeads]:
        """Return the heads of the logs in which managers record decisions, also those of revoked managers."""
        return heads_that_fit(log for log in self._logs.by_id.values() if is_decision_log(log.genesis))

    @property
    def quotas(self) -> Quotas:
        """Each device's quota usage in this ledger."""
        return self._ingest.usage.quotas

    def chains(self) -> Iterator[results.UnverifiedEntries]:
        """Yield every branch of every log in full, from genesis to head."""
        for log in list(self._logs.by_id.values()):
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
        """Without `scan`, trust the logs' own counts of entries instead of reading most of the file."""
        entries, taps, wristbands = self._rows.count() if scan else (self.count_entries(), *self._rows.count_taps())
        verified = max(0, entries - self.count_unverified())
        return results.LedgerTotals(
            len(self._logs.by_id), entries, taps, wristbands, verified, self._accounts.accounts()
        )

    def count_unverified(self) -> int:
        """Count the entries whose signatures are not verified yet, without reading the disk."""
        return self._unverified.count_entries()

    def count_double_spent(self, limit: int) -> int:
        """Count the wristbands with a double spend, up to `limit`, without reading their taps."""
        return len(self._rows.cards_in_conflict(limit))

    def set_aside(self, limit: int) -> list[results.QuarantinedEntry]:
        """Return up to `limit` quarantined entries, sorted by log id and seq."""
        entries: list[results.QuarantinedEntry] = []
        for log in sorted(self._logs.by_id.values(), key=lambda log: log.log_id):
            rows = self._rows.set_aside(log.number)
            entries += [
                results.QuarantinedEntry(log.log_id, log.certificate.name, row.seq, row.id, row.reason) for row in rows
            ]
            if len(entries) >= limit:
                break
        return entries[:limit]

    def conflicts(self, limit: int) -> list[results.PostedConflict]:
        """Return up to `limit` double spends, sorted by wristband and consumed record."""
        logs = {log.number: log for log in self._logs.by_id.values()}

        def tap(tx: Transaction) -> results.ConflictTap:
            log = logs[tx.log]
            is_void = tx.operation == Operation.PAYOUT and read_tap(source, tx).is_top_up_void
            return results.ConflictTap(
                log.log_id, log.certificate.name, tx.seq, tx.named_operation, tx.amount_minor, is_void
            )

        source, posted = self.cases(), []
        for wristband in source.disputed_wristbands():
            account = self._accounts.account(wristband)
            posted += [
                results.PostedConflict(
                    wristband,
                    conflict.consumed,
                    risk.at_risk_minor,
                    tuple(map(tap, conflict.facts)),
                    risk.lost_minor,
                    find_resolution(account, conflict)[0],
                )
                for conflict, risk in assess_cases(source, wristband, account)
                if conflict in account.conflicts
            ]
        return sorted(posted, key=lambda conflict: (conflict.card, conflict.consumed))[:limit]

    def named_devices(self, cards_max: int) -> list[results.ImplicatedDevice]:
        """Return the devices in the double spends of up to `cards_max` wristbands, most frequent sole witness first."""
        serials = {log.number: log.certificate.serial for log in self._logs.by_id.values()}
        names = {log.certificate.serial: log.certificate.name for log in self._logs.by_id.values()}
        counts: Counter[int] = Counter()
        uncorroborated: list[set[int]] = []
        for wristband in self._rows.prefetch_taps(self._rows.cards_in_conflict(cards_max)):
            account = self._accounts.account(wristband)
            counts.update({serials[tx.log] for branches in account.conflicts for tx in branches.facts})
            uncorroborated.append({serials[tx.log] for tx in uncorroborated_taps(account)})
        witnesses = defaultdict(SoleWitness, find_sole_witnesses(uncorroborated, ACCUSATIONS_PER_READER_MAX))
        devices = [
            results.ImplicatedDevice(
                names[serial],
                serial,
                count,
                witnesses[serial].cards,
                tuple(sorted(names[other] for other in witnesses[serial].like)),
            )
            for serial, count in counts.items()
        ]
        return sorted(devices, key=lambda device: (-device.alone, -device.cards, device.name, device.serial))

    def contested_logs(self, limit: int) -> list[results.UntrustedLog]:
        """Return up to `limit` logs that have a fork or bad signature."""
        untrusted = [
            results.UntrustedLog(log.log_id, log.certificate.name, from_seq, len(log.heads))
            for log in self._logs.by_id.values()
            if (from_seq := self._logs.trust.contested_from(log.log_id)) is not None
        ]
        return sorted(untrusted, key=lambda log: log.log_id)[:limit]

    def stock(self) -> list[ProductStock]:
        """Return the stock levels, sorted by bar and product."""
        if not self.needs_rebuild:
            return self._stock.levels(self._rows.taken)
        movements = read_movements(self._rows, self._logs)
        return self._stock.levels(lambda bar, product: movements.get((bar, product), ()))

    def bars_behind(self) -> list[str]:
        """Return the names of bars with missing entries, whose stock may be lower than reported."""
        return self._stock.incomplete_bars()

    def document(self) -> VenueConfig | None:
        """Return the venue configuration, or None if it has not arrived."""
        return self._logs.document.document()

    def catalogue(self) -> Catalogue | None:
        """Return the current price list, or None if there is none."""
        return self._logs.catalogue.current()

    def card(self, card: bytes) -> WristbandHistory:
        """Return a wristband's transactions and postings."""
        transactions, postings = self._accounts.history(card)
        ingest, logs = self._ingest, self._logs
        return WristbandHistory(
            card,
            transactions,
            postings,
            ingest.claims.get(card, ()),
            logs.contexts,
            ingest.aborts,
            logs.rules_version(),
        )

    def cards(self) -> Iterator[WristbandHistory]:
        """Yield the history of every wristband that has taps, sorted by id."""
        logs = (log.number for log in self._logs.by_id.values() if log.lane is Lane.MONEY)
        wristbands = sorted({wristband for log in logs for wristband in self._rows.cards_of_log(log, 0)})
        for wristband in self._rows.prefetch_taps(wristbands):
            yield self.card(wristband)

    def tap_times(self) -> dict[tuple[int, int], int]:
        """Return each money entry's device timestamp in Unix milliseconds, by (log number, seq). For display only."""
        return {
            (log.number, entry.seq): entry.time_ms
            for log in self._logs.by_id.values()
            if log.lane is Lane.MONEY
            for entry in (decode_entry(data) for _, data in self._rows.entries(log.number))
        }

    def entries_of(self, lane: Lane, kind: Kind) -> Iterator[tuple[DeviceCertificate, Entry]]:
        """Yield every stored entry of this lane and kind, with its author's certificate."""
        for log in self._logs.by_id.values():
            for _, data in self._rows.entries(log.number) if log.lane is lane else ():
                entry = decode_entry(data)
                if entry.kind == kind:
                    yield log.certificate, entry

    def author(self, log: int) -> DeviceCertificate:
        """Return the certificate of the device that writes the log with this number."""
        return next(stored.certificate for stored in self._logs.by_id.values() if stored.number == log)

    def shifts(self, scope: Scope = WHOLE_EVENT) -> Iterator[RegisterShift]:
        """Yield the totals and postings of every register's shifts, by register name and then oldest first."""
        return SalesJournalReader(self._rows, self._logs, self._accounts).shifts(scope)

    def takings(self, hour_of: Callable[[int], int] = lambda time_ms: 0, scope: Scope = WHOLE_EVENT) -> TakingsReport:
        """Read every sale, and group the postings. `hour_of` rounds Unix milliseconds down to the hour."""
        return compute_takings(self.shifts(scope), hour_of, product_names(self._logs.catalogue.known()))

    def cash_by_till(self) -> list[results.TillCash]:
        return [totals for totals, _ in register_drawers(self.takings())]

    def sold_by_device(self) -> list[results.DeviceSales]:
        return self.takings().sold_by_device()

    def posted_by_device(self) -> dict[str, int]:
        """Return the stored sales and top-up postings by device and operation, for an audit."""
        totals: Counter[str] = Counter()
        names = {log.number: log.certificate.name for log in self._logs.by_id.values()}
        for account in (Account.VENUE_SALES, Account.TOP_UP_CASH):
            operations = [operation for operation, contra in CONTRA_ACCOUNT.items() if contra is account]
            for log, operation, amount_minor in self._rows.posted(account, operations):
                totals[f"{names[log]} {Operation(operation).name.lower()}"] += abs(amount_minor)
        return dict(sorted(totals.items()))

    def cashier_names(self) -> dict[int, str]:
        """Return the names of current and former cashiers by number."""
        return cashier_names(self._logs.read_staff_lists().known())

    def wristband_balances(self) -> dict[bytes, int]:
        """Return the balances that are not zero. One can be negative if a top-up's entry is missing."""
        if not self.is_up_to_date:
            balances = ((history.card, history.books.account.balance_minor) for history in self.cards())
            return {wristband: balance for wristband, balance in balances if balance}
        overdrawn = {wristband: -overdraft for wristband, overdraft in self._rows.debtors()}
        return dict(self._rows.creditors(_UNLIMITED)) | overdrawn

    def paid_before_reissue(self, wristband: bytes, account: WristbandAccount | None = None) -> int:
        """Return the part of a balance that an offline till moved here, although the office had paid it out."""
        account = account or self._accounts.account(wristband)
        if all(tx.operation != Operation.REISSUE for tx in account.counted):
            return 0
        predecessors = ReissueTracker(self._rows, self._logs, ()).predecessors(wristband, self._accounts.account)
        return min(paid_before_reissue_minor(predecessors), max(0, account.balance_minor))

    def left_on_wristbands(self, limit: int) -> list[tuple[bytes, int]]:
        """Return (wristband id, balance) for the `limit` largest balances."""
        return self._rows.creditors(limit)

    def beyond_caps(self) -> list[CapViolation]:
        """Return the top-up and payout caps that devices exceeded."""
        return closing.exceeded_caps(self._rows, self._logs)

    def holdings(self, tables: Tables | None = None) -> LedgerHoldings:
        """Return the logs as the input of the night report. `tables` may come from a checkpoint."""
        return LedgerHoldings(self._rows, self._logs, self.quotas, tables)

    def cases(self) -> LedgerCases:
        """Return the ledger as a source of double-spend cases."""
        return LedgerCases(self._rows, self._logs, self._accounts)

    def count_entries(self) -> int:
        """Return the number of stored entries without reading the disk."""
        return self._logs.count_entries()

    def finality(self) -> Finality:
        """Return whether the reports are final, or else the devices that they wait for."""
        holdings = self.holdings()
        holdings.fold_closes()
        return find_finality(holdings)

    def overview(self) -> LedgerOverview:
        """Return :meth:`finality` together with the activity of bars and gateways."""
        return LedgerOverview(self.holdings())

    def open_bars(self) -> list[OpenBar]:
        """Return the selling devices that have not shut down, longest silent first."""
        return self.overview().unstopped_bars()

    def losses(self) -> list[results.PostedLoss]:
        """Return the items of the loss and suspense accounts, largest first."""
        return closing.list_losses(self._rows, self._accounts, self._logs)

    def borne_by_venue(self, limit: int) -> list[results.PostedReimbursement]:
        """Return up to `limit` reimbursements to owners of cloned wristbands."""
        return closing.list_reimbursements(self._rows, self._accounts, self._logs, limit)

    def credited_top_ups(self) -> int:
        """Return the sum of the managers' credits for missing top-ups, in minor units."""
        wristbands = self._rows.prefetch_taps(dict(self._accounts.claims()))
        accounts = (self._accounts.account(wristband) for wristband in wristbands)
        return sum(credit.amount_minor for account in accounts for credit in account.borne if credit.is_top_up)

    def untrusted_top_ups(self) -> int:
        """Return the top-ups that are in suspense because their till was revoked, in minor units."""
        return closing.sum_untrusted_top_ups(self._rows, self._accounts, self._logs)

    def vouchers_used_twice(self) -> list[results.ReusedVoucher]:
        return closing.vouchers_used_twice(self._rows, self._logs)

    def missing_taps(self, cards_max: int) -> list[results.MissingTaps]:
        """Infer the taps whose entries have not arrived from the gaps of up to `cards_max` wristbands."""
        return find_missing_taps(self._rows, self._logs, self._ingest.aborts, cards_max)

    def revoked_serials(self) -> frozenset[int]:
        """Return the serial numbers of all revoked devices, including those with no stored log."""
        return frozenset(self._logs.trust.revocations.serials())

    def revoked_logs(self, limit: int) -> list[results.RevokedLog]:
        trust = self._logs.trust
        revoked = [
            results.RevokedLog(
                log.log_id,
                log.certificate.name,
                trust.revocations.number(log.certificate.serial),
                trust.log_trust(log.log_id).counted_to,
            )
            for log in self._logs.by_id.values()
            if log.certificate.serial in trust.revocations
        ]
        return sorted(revoked, key=lambda log: log.log_id)[:limit]
