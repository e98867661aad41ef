"""What wristbands show and no entry in the ledger tells of: taps of devices that died, or that have not been heard yet.

A tap has the record that it read. Where no entry here wrote that record, an entry is missing, and the records before
and after say how much it was (`mesh.views.wristbands.gaps`). Who wrote it stands in the record, by a few bytes that no
seal
proves here. So this names what to look for, and books nothing.
"""

from __future__ import annotations

from collections import defaultdict

from gateway.settlement.ledger import AbortIndex
from gateway.settlement.logs import LedgerLogs
from gateway.settlement.results import MissingTaps
from gateway.settlement.rows import LedgerRows
from mesh.entries.transaction import BLANK, MOVED_AWAY
from mesh.entries.wristband_record import RECORD_BYTES, decode_record, is_writer, key_id
from mesh.views.wristbands.gaps import Gap, KnownRecord, gap_ending_at, known_record


def find_missing_taps(rows: LedgerRows, logs: LedgerLogs, aborts: AbortIndex, cards_max: int) -> list[MissingTaps]:
    """By the device that the wristbands name, as far as these many wristbands show; "" where it is not known here."""
    names = {log.context.author.log_key: log.certificate.name for log in logs.by_id.values()}
    gaps: defaultdict[str, list[Gap]] = defaultdict(list)
    for card in rows.unexplained_cards(BLANK, MOVED_AWAY, cards_max):
        for record, gap in _find_gaps(rows, logs, card):
            writers = [log_key for log_key in names if is_writer(record, key_id(log_key))]
            hashed = known_record(decode_record(record)).hash
            given_up = {logs.contexts[abort.log].author.log_key for abort in aborts.of_record.get(hashed, ())}
            if gap.writes > 1 or not given_up.intersection(writers):
                gaps[" or ".join(sorted({names[log_key] for log_key in writers}))].append(gap)
    return [
        MissingTaps(
            name,
            sum(gap.writes for gap in found),
            sum(gap.spent_minor or 0 for gap in found),
            sum(gap.credited_minor or 0 for gap in found),
            sum(gap.writes for gap in found if gap.spent_minor is None),
        )
        for name, found in sorted(gaps.items())
    ]


def _find_gaps(rows: LedgerRows, logs: LedgerLogs, card: bytes) -> list[tuple[bytes, Gap]]:
    """The holes of one card, each with the record that ends it."""
    written: dict[bytes, KnownRecord] = {}
    read: dict[bytes, bytes] = {}
    for fact in rows.taps(card):
        if fact.operation == MOVED_AWAY:
            continue
        tap = logs.tap(fact)
        written[fact.written] = known_record(decode_record(tap.written[:RECORD_BYTES]))
        if tap.witness:
            read[fact.consumed] = tap.witness[:RECORD_BYTES]
    missing = {hashed: record for hashed, record in read.items() if hashed not in written}
    shown = {hashed: known_record(decode_record(record)) for hashed, record in missing.items()}
    known = [*written.values(), *shown.values()]
    return [(missing[hashed], gap_ending_at(shown[hashed], known)) for hashed in sorted(missing)]
