"""Infers taps whose entries have not arrived, for example because their device failed or is still offline.

Every tap includes the wristband record that it read, and a reissue the one that it replaced. If no stored entry wrote
that record, an entry is missing, and the adjacent records reveal its amount (`mesh.views.wristbands.gaps`). A record
identifies its writer only by a few bytes that cannot be authenticated here, so the results are advisory and nothing is
posted.
"""

from __future__ import annotations

from collections import defaultdict
from typing import Final

from gateway.settlement.accounting.ledger import AbortIndex
from gateway.settlement.accounting.logs import LedgerLogs
from gateway.settlement.accounting.results import MissingTaps
from gateway.settlement.accounting.rows import LedgerRows
from mesh.entries.transaction import BLANK, MOVED_AWAY, Transaction
from mesh.entries.wristband_record import RECORD_BYTES, decode_record, is_writer, key_id
from mesh.views.wristbands.gaps import Gap, gap_ending_at, known_record
from mesh.views.wristbands.missing_writes import missing_records, record_consumed

_NO_OPERATION: Final = -1
"""The operation of no transaction, so that none is ignored."""


def find_missing_taps(rows: LedgerRows, logs: LedgerLogs, aborts: AbortIndex, limit: int) -> list[MissingTaps]:
    """Summarise the gaps of up to `limit` wristbands by writing device. An unknown device has an empty name."""
    names = {log.context.author.log_key: log.certificate.name for log in logs.by_id.values()}
    gaps: defaultdict[str, list[Gap]] = defaultdict(list)
    for wristband in rows.prefetch_taps(rows.unexplained_cards(BLANK, _NO_OPERATION, limit)):
        for record, gap in _find_gaps(rows, logs, wristband):
            writers = [log_key for log_key in names if is_writer(record, key_id(log_key))]
            hashed = known_record(decode_record(record)).hash
            aborted_by = {logs.contexts[abort.log].author.log_key for abort in aborts.of_record.get(hashed, ())}
            if gap.writes > 1 or not aborted_by.intersection(writers):
                gaps[" or ".join(sorted({names[log_key] for log_key in writers}))].append(gap)
    return [
        MissingTaps(
            name,
            sum(gap.writes for gap in device_gaps),
            sum(gap.spent_minor or 0 for gap in device_gaps),
            sum(gap.credited_minor or 0 for gap in device_gaps),
            sum(gap.writes for gap in device_gaps if gap.spent_minor is None),
        )
        for name, device_gaps in sorted(gaps.items())
    ]


def _find_gaps(rows: LedgerRows, logs: LedgerLogs, wristband: bytes) -> list[tuple[bytes, Gap]]:
    """Return each gap in a wristband's history, with the record that ends it."""
    taps = rows.taps(wristband)

    def record_read(tx: Transaction) -> bytes:
        return record_consumed(logs.tap(tx), tx)

    written = {
        tx.written: known_record(decode_record(logs.tap(tx).written[:RECORD_BYTES]))
        for tx in taps
        if tx.operation != MOVED_AWAY
    }
    missing = {hashed: record_read(tx) for hashed, tx in missing_records(taps, record_read).items()}
    presented = {hashed: known_record(decode_record(record)) for hashed, record in missing.items()}
    known = [*written.values(), *presented.values()]
    return [(missing[hashed], gap_ending_at(presented[hashed], known)) for hashed in sorted(missing)]
