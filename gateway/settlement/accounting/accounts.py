"""Maintains the stored postings of every wristband.

Fast path: a wristband whose taps are all valid is stored as running sums, plus a fingerprint per tap. An independent
new tap (`ledger.is_independent`) is added to the sums, at a cost that does not grow with the
ledger. Any other change marks the wristband dirty, and it is recomputed from all its taps. A wristband with an invalid
tap, a double spend or a cost to the venue is stored as individual posting lines. So is one that may carry a balance
over a reissue. A bank payout or an expiry leaves the sums in use, and adds only the line in its own account.

An overdraft is a loss, or in suspense while entries are missing. Later entries can change which, so overdrafts are
classified only when totals are requested.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final

from gateway.settlement.accounting import ledger
from gateway.settlement.accounting.authorisation import tap_minor_max
from gateway.settlement.accounting.ingest import LedgerIngest
from gateway.settlement.accounting.logs import LedgerLogs
from gateway.settlement.accounting.online_checks import OnlineCheckTable
from gateway.settlement.accounting.reissues import ReissueTracker
from gateway.settlement.accounting.rows import SUMMED_ACCOUNTS, LedgerRows, WristbandSums
from gateway.settlement.accounting.wristbands import LedgerWristbands
from mesh.core.kinds import Operation
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.manager_adjustment import EXCEPT_EXPIRY, ManagerAdjustment
from mesh.payments.entries.transaction import BLANK, MOVED_AWAY, Transaction, is_premature
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.account import ReimbursementClaim, WristbandAccount
from mesh.payments.views.wristbands.carry import has_reissue
from mesh.payments.views.wristbands.claims import has_adjustment, may_open_case, signed_adjustments

type PostedCallback = Callable[[Mapping[bytes, Sequence[Transaction]], Collection[bytes]], None]
"""Receives the new independent taps by wristband, and the wristbands that were recomputed."""
_COLUMN: Final = {account: column for column, account in enumerate(SUMMED_ACCOUNTS)}
_LIABILITY_COLUMN: Final = _COLUMN[ledger.Account.CARD_LIABILITY]
_UNLIMITED: Final = 2**63 - 1
_OVERDRAFTS_EXAMINED_MAX: Final = 16
"""Overdrawn wristbands that one upload recomputes, to find and announce a double spend at a missing tap. In a backlog
most overdrafts are top-ups that come later, and the next tap of a copy brings its wristband up again.
"""


class WristbandAccounts:
    """Posts the changes collected by `LedgerIngest` in the open transaction, and reads balances."""

    def __init__(
        self, rows: LedgerRows, logs: LedgerLogs, ingest: LedgerIngest, checks: OnlineCheckTable, *, read_only: bool
    ) -> None:
        self._rows = rows
        self._logs = logs
        self._ingest = ingest
        self._checks = checks
        self._reissues = ReissueTracker(rows, logs, checks.wristbands())
        self.on_posted: PostedCallback | None = None
        """Called inside the posting transaction."""
        self._replaced_by_record: defaultdict[bytes, set[bytes]] = defaultdict(set)
        """The replaced wristbands, by each record that their taps consumed. Its abort can release a carry-over."""
        # Only posting needs it. It is built now, because that scans a table, which an upload must not wait for.
        if not read_only and rules_of(logs.rules_version()).carries_over:
            for wristband in rows.prefetch_taps(rows.irregular_cards()):
                self._index_if_replaced(wristband, list(rows.taps(wristband)))

    # -- Writing ---------------------------------------------------------------------------------------------------

    def post_pending(self) -> None:
        """Post everything ingested since the last call."""
        new = {} if self.on_posted is None else dict(self._ingest.new_taps)
        self.add_new_taps()
        recomputed = self.recompute_dirty()
        if self.on_posted is not None:
            independent = {wristband: taps for wristband, taps in new.items() if wristband not in recomputed}
            self.on_posted(independent, recomputed)
        self._ingest.aborted_records.clear()

    def add_new_taps(self) -> None:
        """Add independent new taps to the running sums. Mark the wristbands of all other new taps dirty."""
        ingest = self._ingest
        dirty = ingest.dirty
        checked = self._checks.wristbands()
        ingest.invalidate_aborted_taps()
        dirty.update(
            wristband
            for wristband in ingest.new_taps
            if wristband in checked or wristband in ingest.claims or wristband in ingest.payouts
        )
        wristbands = sorted(ingest.new_taps.keys() - dirty)
        stored = {sums[0]: sums for sums in self._rows.sums(wristbands)}
        added: list[WristbandSums] = []
        overdrafts = 0
        rules = self._logs.rules_version()
        for wristband in wristbands:
            _, sums, fingerprints = stored.get(wristband) or (wristband, [0] * len(SUMMED_ACCOUNTS), b"")
            if fingerprints is None:  # It is stored as posting lines.
                dirty.add(wristband)
                continue
            for tx in ingest.new_taps[wristband]:
                if is_premature(tx.operation, rules) or not ledger.is_independent(tx, fingerprints, ingest.aborts):
                    dirty.add(wristband)
                    break
                contra, debit_minor = ledger.contra_line(tx)
                sums[_COLUMN[contra]] += debit_minor
                sums[_LIABILITY_COLUMN] -= debit_minor
                fingerprints += ledger.tap_fingerprint(tx)
            else:  # All its new taps are independent.
                is_overdrawn = sums[_LIABILITY_COLUMN] > 0  # What a guest is owed is a credit, and so negative.
                if is_overdrawn and overdrafts < _OVERDRAFTS_EXAMINED_MAX:
                    overdrafts += 1
                    dirty.add(wristband)
                else:
                    added.append((wristband, sums, fingerprints))
        self._rows.write_sums(added)
        ingest.new_taps.clear()

    def recompute_dirty(self) -> set[bytes]:
        """Recompute the postings and online check decisions of all dirty wristbands, and return their ids."""
        dirty = self._ingest.dirty
        checked = self._checks.wristbands()
        cap_minor = tap_minor_max(self._logs.document.document())
        for record in self._ingest.aborted_records:
            dirty.update(self._replaced_by_record.get(record, ()))
        recomputed = self.with_linked(dirty)
        for wristband in self._rows.prefetch_taps(sorted(recomputed | self._reissues.successors(dirty))):
            transactions, postings = self.history(wristband)
            self._write(wristband, transactions, postings)
            self._index_if_replaced(wristband, transactions)
            if wristband in checked or postings.account.conflicts or self._checks.is_overdrawn(postings.account):
                self._checks.update_decisions(
                    wristband,
                    transactions,
                    postings.account,
                    cards=self.wristbands(),
                    has_gaps=postings.has_holes,
                    is_reissued_twice=bool(self._reissues.duplicates(wristband, self.account, self.transactions)),
                    tap_minor_max=cap_minor,
                    is_aborted=lambda record: bool(ledger.aborted_by(record, self._logs.contexts, self._ingest.aborts)),
                )
        dirty.clear()
        return recomputed

    def with_linked(self, wristbands: Collection[bytes]) -> set[bytes]:
        """Add the wristbands whose balances depend on these, or the reverse, because reissues connect them."""
        found = set(wristbands)
        if not rules_of(self._logs.rules_version()).carries_over:
            return found
        pending = sorted(found)
        while pending:
            taps = (tx for wristband in self._rows.prefetch_taps(pending) for tx in self._rows.taps(wristband))
            reissues = [self._logs.tap(tx) for tx in taps if has_reissue([tx])]
            records = (record for reissue in reissues for record in (reissue.about, reissue.written))
            ends = {decode_record(record[:RECORD_BYTES]).card for record in records}
            pending = sorted(ends - found)
            found |= ends
        return found

    def _index_if_replaced(self, wristband: bytes, transactions: Sequence[Transaction]) -> None:
        if any(tx.operation == MOVED_AWAY for tx in transactions):
            for record in {tx.consumed for tx in transactions} - {BLANK}:
                self._replaced_by_record[record].add(wristband)

    def _write(self, wristband: bytes, transactions: Sequence[Transaction], postings: ledger.WristbandPostings) -> None:
        """Store a wristband as running sums if possible, and otherwise as lines. No amount is in both."""
        sums = [0] * len(SUMMED_ACCOUNTS)
        may_carry_over = rules_of(self._logs.rules_version()).carries_over and has_reissue(transactions)
        # A later tap can contradict a revoked device's across a missing write, which no fingerprint shows.
        may_be_contradicted = any(self._logs.contexts[tx.log].is_revoked for tx in transactions)
        if may_carry_over or may_be_contradicted or not postings.is_plain:
            self._rows.write_books((wristband, sums, None), postings.lines, postings.conflicts)
            return
        other_lines: ledger.PostingLines = {}
        for (entry_id, account), amount_minor in postings.lines.items():
            if account in _COLUMN:
                sums[_COLUMN[account]] += amount_minor
            else:
                other_lines[entry_id, account] = amount_minor
        fingerprints = b"".join(map(ledger.tap_fingerprint, transactions))
        self._rows.write_books((wristband, sums, fingerprints), other_lines, postings.conflicts)

    # -- Reading ---------------------------------------------------------------------------------------------------

    def accounts(self) -> dict[ledger.Account, int]:
        """Return the balance of every ledger account.

        An overdraft is not a guest's debt, so it must not reduce card liability. It is a loss, or in suspense while a
        gap may hide a top-up (spec/money.md, "Postings").
        """
        accounts = dict.fromkeys(ledger.Account, 0) | self._rows.balances()
        overdrafts = dict(self._rows.debtors())
        for wristband in self._rows.prefetch_taps(overdrafts):
            bearer = ledger.Account.SUSPENSE if self._has_gaps(wristband) else ledger.Account.LOSS
            accounts[bearer] += overdrafts[wristband]
            accounts[ledger.Account.CARD_LIABILITY] -= overdrafts[wristband]
        return accounts

    def _has_gaps(self, wristband: bytes) -> bool:
        # Adjustments fill gaps. They are among the claims, so no other account needs to be computed.
        adjustments = self.account(wristband).adjustments if wristband in self._ingest.claims else ()
        return ledger.history_has_gaps(
            self.transactions(wristband),
            self._logs.contexts,
            self._ingest.aborts,
            self._logs.tap,
            lambda: self._ingest.aborted_writes.of(wristband),
            adjustments,
        )

    def stored_balances(self) -> dict[bytes, int]:
        """Return the posted balances that are not zero."""
        overdrawn = {wristband: -overdraft for wristband, overdraft in self._rows.debtors()}
        return dict(self._rows.creditors(_UNLIMITED)) | overdrawn

    def stale_wristbands(self) -> list[bytes]:
        """Return the irregular and adjusted wristbands whose balances would change if they were recomputed."""
        stored = self.stored_balances()
        claims = self._ingest.claims
        adjusted = (wristband for wristband in claims if has_adjustment(claims[wristband], EXCEPT_EXPIRY))
        wristbands = self._rows.prefetch_taps(sorted({*self._rows.irregular_cards(), *adjusted}))
        return [
            wristband for wristband in wristbands if self.account(wristband).balance_minor != stored.get(wristband, 0)
        ]

    def account(self, wristband: bytes) -> WristbandAccount:
        """Compute a wristband's account from all its taps."""
        return self.history(wristband)[1].account

    def history(self, wristband: bytes) -> tuple[list[Transaction], ledger.WristbandPostings]:
        """Return a wristband's transactions and the postings computed from them."""
        transactions, postings = self._own_history(wristband)
        if has_reissue(transactions):
            postings = ledger.post_carry_over(postings, self.wristbands().account(wristband))
        return transactions, postings

    def wristbands(self) -> LedgerWristbands:
        return LedgerWristbands(self._rows, self._logs, self._ingest, self._own_history)

    def disputed(self) -> list[bytes]:
        """Return the sorted ids of the wristbands that may have a case. This scans all taps for gaps."""
        with_gaps = self._rows.unexplained_cards(BLANK, MOVED_AWAY, ENTRY_SEQ_MAX)
        return sorted({*self._rows.irregular_cards(), *dict(self.claims()), *with_gaps})

    def claims(self) -> list[tuple[bytes, list[ReimbursementClaim]]]:
        """Return the tills' and managers' claims, sorted by wristband. Omit wristbands that have only adjustments."""
        return sorted(
            (wristband, claims) for wristband, claims in self._ingest.claims.items() if any(map(may_open_case, claims))
        )

    def takings_adjustments(self) -> list[ManagerAdjustment]:
        """Return the adjustments in effect of the wristbands that have one with sales or top-ups."""
        wristbands = [
            wristband
            for wristband, claims in self._ingest.claims.items()
            if has_adjustment(claims, EXCEPT_EXPIRY)
            if any(signed.body.sales_minor or signed.body.top_ups_minor for signed in signed_adjustments(claims))
        ]
        accounts = map(self.account, self._rows.prefetch_taps(sorted(wristbands)))
        return [signed.body for account in accounts for signed in account.adjustments]

    def _own_history(self, wristband: bytes) -> tuple[list[Transaction], ledger.WristbandPostings]:
        transactions = self.transactions(wristband)
        claims = self._ingest.claims.get(wristband, ())
        payouts = self._ingest.payouts.of(wristband)
        rules = self._logs.rules_version()
        postings = ledger.compute_postings(
            transactions,
            self._logs.contexts,
            self._ingest.aborts,
            self._logs.tap,
            lambda: self._ingest.aborted_writes.of(wristband),
            claims,
            rules,
            payouts,
        )
        return transactions, postings

    def transactions(self, wristband: bytes) -> list[Transaction]:
        logs = self._logs.contexts
        taps = [Transaction._make((*tx[:8], logs[tx.log].author.key_id, b"")) for tx in self._rows.taps(wristband)]
        # The id of a voided sale is stored only in the void's entry. Voids are rare, so reading it is cheap.
        return [tx._replace(voided=self._logs.tap(tx).about) if tx.operation == Operation.VOID else tx for tx in taps]
