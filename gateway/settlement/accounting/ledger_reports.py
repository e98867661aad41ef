"""Read-only queries about a ledger's wristbands, sales, stock and losses."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import chain, islice

from gateway.settlement.accounting import closing, results
from gateway.settlement.accounting.accounts import WristbandAccounts
from gateway.settlement.accounting.case_source import LedgerCases
from gateway.settlement.accounting.holdings import LedgerHoldings
from gateway.settlement.accounting.ingest import LedgerIngest
from gateway.settlement.accounting.ledger import CONTRA_ACCOUNT, Account
from gateway.settlement.accounting.logs import LedgerLogs
from gateway.settlement.accounting.missing_taps import find_missing_taps, gap_candidates
from gateway.settlement.accounting.overview import LedgerOverview
from gateway.settlement.accounting.rebuild import has_current_stock
from gateway.settlement.accounting.reissues import ReissueTracker
from gateway.settlement.accounting.revisions import WristbandHistory
from gateway.settlement.accounting.rows import LedgerRows
from gateway.settlement.accounting.sales_journal import LedgerRegister, SalesJournalReader
from gateway.settlement.accounting.stock import LedgerStock, ProductStock, read_movements
from gateway.settlement.accounting.takings import TakingsReport, compute_takings, place_adjustments
from mesh.core.certificate import DeviceCertificate
from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import Kind, Lane, Operation
from mesh.core.tables import Tables
from mesh.limits import ACCUSATIONS_PER_READER_MAX
from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.entries.ticket import TicketLoad
from mesh.payments.entries.transaction import Transaction
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.formats.tap_labels import ALLOWANCE
from mesh.payments.views.lists.catalogue import current_product_names
from mesh.payments.views.lists.staff import cashier_names
from mesh.payments.views.monitoring.open_bars import OpenBar
from mesh.payments.views.night.missing_money import sum_missing_sales, sum_unposted_changes, unposted_changes
from mesh.payments.views.night.provisional import Finality, find_finality
from mesh.payments.views.night.scope import WHOLE_EVENT, Scope
from mesh.payments.views.night.shifts import RegisterShift
from mesh.payments.views.tickets.view import TicketsView
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.allowance import is_interrupted_allowance
from mesh.payments.views.wristbands.caps import CapViolation
from mesh.payments.views.wristbands.cases import assess_cases, read_tap, status_of
from mesh.payments.views.wristbands.corroboration import SoleWitness, find_sole_witnesses, uncorroborated_taps
from mesh.payments.views.wristbands.losses import TOP_UP_REASONS, LossAccount
from mesh.payments.views.wristbands.reissues import paid_before_reissue_minor
from mesh.payments.views.wristbands.statement import unspent_allowances


@dataclass(frozen=True, slots=True)
class LedgerReports:
    """Every method may block on the disk. Amounts are in minor units, and `card` means a wristband id."""

    _rows: LedgerRows
    _logs: LedgerLogs
    _ingest: LedgerIngest
    _accounts: WristbandAccounts
    _stock: LedgerStock
    _is_up_to_date: bool
    _list_losses: Callable[[], list[results.PostedLoss]]

    def count_double_spent(self, limit: int) -> int:
        """Count the wristbands with a double spend, up to `limit`, without reading their taps."""
        return len(self._rows.cards_in_conflict(limit))

    def set_aside(self, limit: int) -> list[results.QuarantinedEntry]:
        """Return up to `limit` quarantined entries, sorted by log id and seq."""
        entries = (
            results.QuarantinedEntry(log_id, log.certificate.name, row.seq, row.id, row.reason)
            for log_id, log in sorted(self._logs.by_id.items())
            for row in self._rows.set_aside(log.number)
        )
        return list(islice(entries, limit))

    def conflicts(self, limit: int) -> list[results.PostedConflict]:
        """Return up to `limit` double spends, sorted by wristband and consumed record."""

        def tap(tx: Transaction) -> results.ConflictTap:
            log = self._logs.by_number[tx.log]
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
                    status_of(source, wristband, account, conflict)[0],
                    conflict.is_clone,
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

    def revoked_logs(self, limit: int) -> list[results.RevokedLog]:
        trust = self._logs.trust
        revoked = [
            results.RevokedLog(
                log.log_id,
                log.certificate.name,
                trust.revocations.number(log.certificate.serial),
                trust.log_trust(log.log_id).counted_to,
            )
            for log in self._logs.revoked_logs()
        ]
        return sorted(revoked, key=lambda log: log.log_id)[:limit]

    def stock(self) -> list[ProductStock]:
        """Return the stock levels, sorted by bar and product."""
        if has_current_stock(self._rows, self._logs, self._ingest):
            return self._stock.levels(self._rows.taken)
        movements = read_movements(self._rows, self._logs)
        return self._stock.levels(lambda bar, product: movements.get((bar, product), ()))

    def bars_behind(self) -> list[str]:
        """Return the names of bars with missing entries, whose stock may be lower than reported."""
        return self._stock.incomplete_bars()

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

    def entries_of(self, lane: Lane, kind: Kind) -> Iterator[tuple[DeviceCertificate, Entry]]:
        """Yield every stored entry of this lane and kind, with its author's certificate."""
        for log in self._logs.by_id.values():
            for _, data in self._rows.entries(log.number) if log.lane is lane else ():
                entry = decode_entry(data)
                if entry.kind == kind:
                    yield log.certificate, entry

    def author(self, log: int) -> DeviceCertificate:
        """Return the certificate of the device that writes the log with this number."""
        return self._logs.by_number[log].certificate

    def shifts(self, scope: Scope = WHOLE_EVENT) -> Iterator[RegisterShift]:
        """Yield the totals and postings of every register's shifts, by register name and then oldest first."""
        return chain.from_iterable(register.shifts(scope) for register in self.registers())

    def registers(self) -> Iterator[LedgerRegister]:
        return SalesJournalReader(self._rows, self._logs, self._accounts).registers()

    def takings(self, hour_of: Callable[[int], int] = lambda time_ms: 0, scope: Scope = WHOLE_EVENT) -> TakingsReport:
        """Read every sale, and group the postings. `hour_of` rounds Unix milliseconds down to the hour."""
        name_of, bars = current_product_names(self._logs.catalogue.known()), self._logs.document.bars()
        report = compute_takings(self.shifts(scope), hour_of, name_of, bars)
        self.add_adjustments(report, scope)
        return report

    def add_adjustments(self, report: TakingsReport, scope: Scope = WHOLE_EVENT) -> None:
        """Add the managers' adjustments to the takings of the registers."""
        if adjustments := self._accounts.takings_adjustments():
            holdings = self.holdings()
            holdings.fold_closes()  # This also finds the certificates of devices that never synced.
            report.add_adjustments(place_adjustments(adjustments, holdings.views), scope.night)

    def sold_by_device(self) -> list[results.DeviceSales]:
        return self.takings().sold_by_device()

    def posted_by_device(self) -> dict[str, int]:
        """Return the stored sales and top-up postings by device and operation, for an audit."""
        totals: Counter[str] = Counter()
        for account in (Account.VENUE_SALES, Account.TOP_UP_CASH):
            operations = [operation for operation, contra in CONTRA_ACCOUNT.items() if contra is account]
            for log, operation, amount_minor in self._rows.posted(account, operations):
                totals[f"{self.author(log).name} {Operation(operation).name.lower()}"] += abs(amount_minor)
        return dict(sorted(totals.items()))

    def cashier_names(self) -> dict[int, str]:
        """Return the names of current and former cashiers by number."""
        return cashier_names(self._logs.read_staff_lists().known())

    def wristband_balances(self) -> dict[bytes, int]:
        """Return the balances that are not zero. One can be negative if a top-up's entry is missing."""
        if not self._is_up_to_date:
            balances = ((history.card, history.books.account.balance_minor) for history in self.cards())
            return {wristband: balance for wristband, balance in balances if balance}
        return self._accounts.stored_balances()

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

    def beyond_caps(self, overview: LedgerOverview | None = None) -> list[CapViolation]:
        """Return the caps that devices exceeded. Pass a current overview to save reading the closes again."""
        return closing.exceeded_caps(self._rows, self._logs, (overview or self.overview()).renewals.count)

    def holdings(self, tables: Tables | None = None) -> LedgerHoldings:
        """Return the logs as the input of the night report. `tables` may come from a checkpoint."""
        return LedgerHoldings(self._rows, self._logs, self._ingest.usage.quotas, tables)

    def tickets(self, holdings: LedgerHoldings) -> tuple[TicketsView, Callable[[TicketLoad], bool]]:
        """Return the ticket credit with the ledger's own accounts, and a test for the loads that need none of them."""
        tickets = TicketsView(self._accounts.wristbands(), holdings.views.tables)
        written, doubtful = holdings.fold_tickets(tickets), set(self._rows.irregular_cards())
        return tickets, lambda load: load.tap_id in written and load.card not in doubtful

    def irregular(self) -> Iterable[bytes]:
        """Return the wristbands that are not stored as sums. From rules version 6, that includes the replaced ones."""
        return self._rows.prefetch_taps(self._rows.irregular_cards())

    def cases(self) -> LedgerCases:
        """Return the ledger as a source of double-spend cases."""
        return LedgerCases(self._rows, self._logs, self._accounts)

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
        return list(self._list_losses())

    def borne_by_venue(self, limit: int) -> list[results.PostedReimbursement]:
        """Return up to `limit` reimbursements to owners of cloned wristbands."""
        return closing.list_reimbursements(self._rows, self._accounts, self._logs, limit)

    def credited_top_ups(self) -> int:
        """Return the managers' credits for missing top-ups, less the untrusted top-ups that they rejected."""
        return sum(loss.amount_minor for loss in self.losses() if loss.reason in TOP_UP_REASONS)

    def untrusted_top_ups(self) -> int:
        """Return the top-ups that are in suspense because their till was revoked, in minor units."""
        return closing.sum_untrusted_top_ups(self._rows, self._accounts, self._logs)

    def vouchers_used_twice(self) -> list[results.ReusedVoucher]:
        return closing.vouchers_used_twice(self._rows, self._logs)

    def missing_taps(self) -> list[results.MissingTaps]:
        """Infer the taps whose entries have not arrived from the gaps of all wristbands."""
        cases, wristbands = self.cases(), gap_candidates(self._rows, self._ingest.sightings.cards())
        return find_missing_taps(self._rows.prefetch_taps(wristbands), partial(cases.wristband_source, cases.authors()))

    def owed_to_guests(self, posted_minor: int, missing_sales_minor: int) -> int:
        """Return the sum of the balances that tills show. Earlier accounting rules deduct only the missing sales."""
        if not rules_of(self._logs.rules_version()).reports_all_missing_taps:
            return max(0, posted_minor - missing_sales_minor)
        return posted_minor + sum_unposted_changes(self.cases().wristband_source(), self._uncertain_wristbands())

    def unspent_allowances(self, takings: TakingsReport) -> int:
        """Return the part of :meth:`owed_to_guests` that is crew allowance, and so owed to nobody."""
        recipients = {placed.body.card for placed in takings.placed if is_interrupted_allowance(placed.body)}
        if takings.total().credits_minor:
            recipients.update(self._rows.cards_with_label(ALLOWANCE))
        return unspent_allowances(self.cases().wristband_source(), recipients).total() if recipients else 0

    def unposted_changes(self) -> dict[bytes, int]:
        return unposted_changes(self.cases().wristband_source(), self._uncertain_wristbands())

    def _uncertain_wristbands(self) -> Iterable[bytes]:
        in_suspense = (loss.card for loss in self.losses() if loss.account is LossAccount.SUSPENSE)
        return self._rows.prefetch_taps(gap_candidates(self._rows, [*self._ingest.sightings.cards(), *in_suspense]))

    def missing_sales(self) -> int:
        """Return the sales that only wristbands show, which the night report does not count as owed to guests."""
        if not (wristbands := gap_candidates(self._rows, self._ingest.sightings.cards())):
            return 0
        holdings = self.holdings()
        holdings.fold_closes()
        return sum_missing_sales(holdings.views, self.cases().wristband_source(), self._rows.prefetch_taps(wristbands))
