"""Stores readers' online check requests with their current decisions.

A check is decided in the transaction that stores the request or the entries that it was waiting for, and again whenever
its wristband is recomputed. An unchanged decision keeps its exact bytes. A decision is not updated to SPENT, because
the reader no longer needs it by then.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from itertools import takewhile

from gateway.settlement.authorisation import CheckRow, decide_check, find_writer
from gateway.settlement.logs import LedgerLogs
from gateway.settlement.results import DecidedChecks
from gateway.settlement.rows import LedgerRows
from mesh.core.online_check import CheckRequest, CheckVerdict
from mesh.entries.transaction import Transaction
from mesh.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.limits import CHECKS_PER_DEVICE_MAX, CHECKS_PER_LOG_MAX
from mesh.views.wristbands.account import WristbandAccount


class OnlineCheckTable:
    """All online checks of one ledger. Changes are written to the open transaction."""

    def __init__(self, rows: LedgerRows, logs: LedgerLogs) -> None:
        self._rows = rows
        self._logs = logs
        self._by_wristband: dict[bytes, dict[bytes, CheckRow]] = {}
        """Keyed by wristband, then by record hash. Few wristbands are ever checked."""
        self._decided: dict[tuple[bytes, bytes], CheckRow] = {}
        """Decided checks, oldest change first."""
        self._consumers: defaultdict[bytes, set[bytes]] = defaultdict(set)
        """Checked wristbands, keyed by the hash prefix of each record that their taps consumed."""
        self._count_by_log: Counter[int] = Counter()
        self._count_by_device: Counter[int | None] = Counter()
        for row in sorted(rows.held(CheckRow), key=lambda row: row.changed):
            self._cache(row)
            self._count_by_log[row.log] += 1
            self._count_by_device[self._device(row.log)] += 1
        for wristband in rows.prefetch_taps(self._by_wristband):
            self._index_consumed(wristband, rows.taps(wristband))

    def wristbands(self) -> Collection[bytes]:
        """Return a live view of the wristbands that have a check."""
        return self._by_wristband.keys()

    def wristbands_consuming(self, record: bytes) -> Collection[bytes]:
        """Return the checked wristbands with a tap that consumed the record with this hash prefix."""
        return self._consumers.get(record, ())

    def add_request(self, request: CheckRequest, log: int) -> bool:
        """Store a request. Return False if it exceeds its log's limit and must be quarantined."""
        if request.record_hash in self._by_wristband.get(request.card, ()):
            return True
        if self._count_by_log[log] >= CHECKS_PER_LOG_MAX:
            return False
        if self._count_by_device[self._device(log)] >= CHECKS_PER_DEVICE_MAX:
            return True  # Ignored. Quarantining it would make the ledger depend on the order in which logs arrive.
        self._count_by_log[log] += 1
        self._count_by_device[self._device(log)] += 1
        self._write(CheckRow(request.card, request.record_hash, log))
        return True

    def update_decisions(
        self,
        wristband: bytes,
        transactions: Sequence[Transaction],
        account: WristbandAccount,
        *,
        has_gaps: bool,
        is_reissued_twice: bool,
        tap_minor_max: int,
    ) -> None:
        """Decide a wristband's checks again after its account was recomputed."""
        self._index_consumed(wristband, transactions)
        for record, row in sorted(self._by_wristband.get(wristband, {}).items()):
            decision = decide_check(
                record,
                self._record_balance_minor(record, transactions),
                account,
                has_gaps=has_gaps,
                is_reissued_twice=is_reissued_twice,
                tap_minor_max=tap_minor_max,
            )
            is_obsolete = row.verdict is not None and decision is not None and decision.verdict is CheckVerdict.SPENT
            if decision is None or decision == row.judgement or is_obsolete:
                continue
            entries, changed = self._logs.count_entries(), self._last_change() + 1
            self._write(
                CheckRow(wristband, record, row.log, int(decision.verdict), decision.allowed_minor, entries, changed)
            )

    def decided_since(self, since: int, limit: int) -> DecidedChecks:
        """Return the decisions made or changed after `since`, oldest first."""
        if since > self._last_change():
            since = 0  # The cursor is from before a rollback that kept the epoch.
        newer = list(takewhile(lambda row: row.changed > since, reversed(self._decided.values())))[::-1]
        page = newer[:limit]
        return DecidedChecks(page, page[-1].changed if page else since, len(newer) > limit)

    def _device(self, log: int) -> int | None:
        return self._logs.trust.author(self._logs.contexts[log].log_id)

    def _last_change(self) -> int:
        return next((row.changed for row in reversed(self._decided.values())), 0)

    def _write(self, row: CheckRow) -> None:
        self._rows.keep(row)
        self._cache(row)

    def _cache(self, row: CheckRow) -> None:
        self._by_wristband.setdefault(row.card, {})[row.record_hash] = row
        if row.changed:
            self._decided.pop((row.card, row.record_hash), None)
            self._decided[row.card, row.record_hash] = row

    def _index_consumed(self, wristband: bytes, transactions: Sequence[Transaction]) -> None:
        for tx in transactions:
            self._consumers[tx.consumed].add(wristband)

    def _record_balance_minor(self, record: bytes, transactions: Sequence[Transaction]) -> int:
        """Return the balance in a record, or 0 if the entry that wrote it is not stored."""
        writer = find_writer(record, transactions)
        if writer is None:
            return 0
        return decode_record(self._logs.tap(writer).written[:RECORD_BYTES]).balance
