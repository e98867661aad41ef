"""Quota usage in the ledger, and each device's share of the heads response."""

from collections import Counter
from collections.abc import Iterable
from functools import cached_property
from typing import Final

from gateway.settlement.accounting.logs import LedgerLog, LedgerLogs
from gateway.settlement.accounting.rows import LedgerRows, LogSizeRow
from gateway.settlement_api import LogHeads
from mesh.core.chain import EntryBatch
from mesh.core.quota import Quotas, charged_bytes
from mesh.limits import BATCH_ENTRIES_MAX, LOGS_MAX, UPSTREAM_BATCH_BYTES_MAX

# Upper bounds on the CBOR encoding of the heads response.
_ENVELOPE_BYTES: Final = 32
_LOG_BYTES: Final = 19
_HEAD_BYTES: Final = 40


class LedgerUsage:
    """Tracks quota usage. Log sizes are cached in rows, so that a start does not read every entry."""

    def __init__(self, rows: LedgerRows, logs: LedgerLogs) -> None:
        self._rows = rows
        self._logs = logs
        self._sizes = {row.log: row for row in rows.held(LogSizeRow)}
        self._unsaved: list[LogSizeRow] = []

    @cached_property
    def quotas(self) -> Quotas:
        """The usage of every device. Logs that an earlier version wrote to are measured on first access."""
        quotas = Quotas(self._logs.trust.revocations)
        for log in self._logs.by_id.values():
            row = self._sizes.get(log.number)
            if row is None or row.entries != log.entries:
                row = self._sizes[log.number] = LogSizeRow(log.number, log.entries, self._measure(log))
                self._unsaved.append(row)
            quotas.charge(log.genesis, log.log_id, row.size_bytes)
        return quotas

    def charge(self, log: LedgerLog, batch: EntryBatch) -> None:
        """Count a batch of new entries in the open transaction, before it is stored."""
        size_bytes = charged_bytes(batch)
        self.quotas.charge(log.genesis, log.log_id, size_bytes)
        before = self._sizes.get(log.number, LogSizeRow(log.number, 0, 0))
        self._sizes[log.number] = LogSizeRow(
            log.number, before.entries + len(batch.ids), before.size_bytes + size_bytes
        )
        for row in (*self._unsaved, self._sizes[log.number]):
            self._rows.keep(row)
        self._unsaved.clear()

    def _measure(self, log: LedgerLog) -> int:
        last_seq = max((head.position.seq for head in log.heads), default=0)
        return sum(
            len(data)
            for first_seq in range(1, last_seq + 1, BATCH_ENTRIES_MAX)
            for _, data in self._rows.entries(log.number, first_seq, first_seq + BATCH_ENTRIES_MAX - 1)
        )


def heads_that_fit(logs: Iterable[LedgerLog]) -> list[LogHeads]:
    """Return the heads for one response, by log id. If not all fit, the devices with the most heads lose theirs.

    Omitting a log is safe: a gateway sends it again, and the ledger stores each entry once.
    """
    used: Counter[int] = Counter()
    ranked: list[tuple[int, bytes, int, LedgerLog]] = []
    for log in sorted(logs, key=lambda log: (-log.entries, log.log_id)):
        size_bytes = _LOG_BYTES + _HEAD_BYTES * len(log.listed_heads)
        used[log.certificate.serial] += size_bytes
        ranked.append((used[log.certificate.serial], log.log_id, size_bytes, log))
    room_bytes = UPSTREAM_BATCH_BYTES_MAX - _ENVELOPE_BYTES
    listed: list[LogHeads] = []
    for _, log_id, size_bytes, log in sorted(ranked)[:LOGS_MAX]:
        room_bytes -= size_bytes
        if room_bytes < 0:
            break
        listed.append(LogHeads(log_id, tuple(head.position for head in log.listed_heads)))
    return sorted(listed, key=lambda log: log.log_id)
