"""The positions of the rare control entries that couriers carry first, so that no log is searched for them."""

from __future__ import annotations

from bisect import bisect_left
from typing import Final, NamedTuple

from mesh.core.chain import EntryBatch
from mesh.core.kinds import Kind
from mesh.core.row_format import RowFormat
from mesh.core.tables import Table, Tables

KEY_KINDS: Final = frozenset({Kind.REVOCATION, Kind.DEVICE, Kind.BUNDLE_KEY, Kind.CARD_KEY, Kind.CHIP_KEY})
"""Kinds that a revoked device may safely read: any keys in them are encrypted for individual devices."""
DECISION_KINDS: Final = frozenset({Kind.CASE_DECISION, Kind.CASE_RULING, Kind.TOP_UP_CREDIT})
URGENT_KINDS: Final = DECISION_KINDS | {
    Kind.REVOCATION,
    Kind.FORK_PROOF,
    Kind.DOUBLE_SPEND,
    Kind.SUCCESSION,
    Kind.DEVICE_RETURN,
    Kind.WRISTBAND_BLOCK,
}
"""Managers' decisions, and kinds that withdraw trust from a device, a log, a wristband or a ledger epoch."""
_INDEXED_KINDS: Final = KEY_KINDS | URGENT_KINDS


class PriorityEntry(NamedTuple):
    seq: int
    kind: int
    size_bytes: int


_ENTRY_ROW: Final = RowFormat(PriorityEntry, ("seq", "kind", "size_bytes"))


class PriorityEntriesView:
    """An index of the entries of `KEY_KINDS` and `URGENT_KINDS`. Their bodies are not validated."""

    def __init__(self, tables: Tables) -> None:
        self._by_log: Table[list[PriorityEntry]] = tables.open(
            "priority_entries",
            decode=lambda rows: list(map(_ENTRY_ROW.decode, rows)),
            encode=lambda entries: list(map(_ENTRY_ROW.encode, entries)),
            cached=True,
        )

    def fold(self, batch: EntryBatch) -> None:
        """Add a batch of a control log."""
        for fields, data in zip(batch.fields, batch.entries, strict=True):
            if fields[5] in _INDEXED_KINDS:
                entry, known = PriorityEntry(fields[2], fields[5], len(data)), self._by_log.edit(batch.log_id, list)
                index = bisect_left(known, entry)
                if known[index : index + 1] != [entry]:
                    known.insert(index, entry)

    def of(self, log_id: bytes) -> tuple[PriorityEntry, ...]:
        """Return a log's indexed entries on all its branches, by seq."""
        return tuple(self._by_log.get(log_id) or ())
