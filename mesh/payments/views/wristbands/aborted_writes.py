"""The torn taps that registers have cancelled, and their place among a wristband's missing writes.

A cancelled write may or may not have reached the chip, and only a later record's `parent` can tell. Suppose that a sale
of 5.00 is cancelled at record 2, and that a lost reader then sells for 9.00 in all. The balance has fallen by 14.00:

* If record 3 is known, its parent shows that the chip had record 2. The guest pays 9.00, and the trader gets that.
* If only record 4 is known, the lost reader may as well have made all three writes. The guest pays 9.00, the trader
  gets 14.00, and the venue bears the difference (spec/adjustments.md, "Aborted writes").
"""

from collections.abc import Callable, Collection, Iterable
from contextlib import suppress

from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.aborted_write import AbortedWrite, decode_aborted_write
from mesh.payments.entries.transaction import BLANK, HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import decode_record, is_parent, record_hash
from mesh.payments.views.wristbands.gaps import KnownRecord, known_record
from mesh.payments.views.wristbands.payouts import EntryPosition


class AbortedWritesView:
    """`counts` tells whether an entry is trusted, and a trusted abort of its author names a record's hash prefix."""

    def __init__(self, tables: Tables, counts: Callable[[EntryPosition, bytes], bool]) -> None:
        self._counts = counts
        self._by_card: Table[dict[EntryPosition, AbortedWrite]] = tables.open(
            "aborted writes",
            decode=lambda rows: {
                EntryPosition(log=log, seq=seq, entry_id=entry_id): AbortedWrite(record, change_minor)
                for log, seq, entry_id, record, change_minor in rows
            },
            encode=lambda writes: [(entry.log, entry.seq, entry.entry_id, *write) for entry, write in writes.items()],
        )

    def add(self, body: bytes, position: EntryPosition) -> None:
        """Add an ABORTED_WRITE. Ignore it if it is malformed."""
        with suppress(PeerError):
            write = decode_aborted_write(body)
            self._by_card.edit(decode_record(write.record).card, dict)[position] = write

    def of(self, card: bytes) -> list[AbortedWrite]:
        writes = (self._by_card.get(card) or {}).items()
        return sorted(
            {write for entry, write in writes if self._counts(entry, record_hash(write.record)[:HASH_PREFIX_BYTES])}
        )


def continues(record: KnownRecord, known: Iterable[bytes]) -> bool:
    """Return True if this is a wristband's first record, or follows one of those with these hash prefixes."""
    return record.seq == 1 or any(is_parent(record.parent, other) for other in known if other != BLANK)


def find_attached(writes: Iterable[AbortedWrite], known: Collection[bytes]) -> dict[KnownRecord, bytes]:
    """Return the unknown aborted records that continue the known ones, oldest first, each with its 42 bytes.

    A wristband may be pulled away several times in a row, so they may also continue one another.
    """
    records = {known_record(decode_record(write.record)): write.record for write in writes}
    reached, attached = set(known), {}
    for record in sorted(records, key=lambda record: record.seq):
        if record.hash not in reached and continues(record, reached):
            reached.add(record.hash)
            attached[record] = records[record]
    return attached


def find_on_chip(writes: Iterable[AbortedWrite], known: Collection[KnownRecord]) -> set[bytes]:
    """Return the unknown aborted records through which an unbroken chain leads from one known record to another."""
    attached = find_attached(writes, [record.hash for record in known])
    on_chip: list[KnownRecord] = []
    for record in reversed(attached):
        if any(is_parent(other.parent, record.hash) for other in (*known, *on_chip)):
            on_chip.append(record)
    return {attached[record] for record in on_chip}


def possibly_cancelled_minor(writes: Iterable[AbortedWrite], start: KnownRecord, end: KnownRecord) -> int:
    """Return the most that cancelled debits can contribute to the gap from after `start` up to `end`."""
    debits_by_seq: dict[int, int] = {}
    for write in writes:
        record = known_record(decode_record(write.record))
        if _may_lead_to(start, record) and (record.hash == end.hash or _may_lead_to(record, end)):
            debits_by_seq[record.seq] = max(debits_by_seq.get(record.seq, 0), -write.change_minor)
    return sum(debits_by_seq.values())


def _may_lead_to(earlier: KnownRecord, later: KnownRecord) -> bool:
    if later.seq == earlier.seq + 1:
        return later.seq == 1 or is_parent(later.parent, earlier.hash)
    # The amount spent only falls when the offline limits are renewed.
    return later.seq > earlier.seq and (later.allowance_seq, later.spent) >= (earlier.allowance_seq, earlier.spent)
