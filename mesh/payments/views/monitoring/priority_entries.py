"""The positions of the rare control entries that couriers carry first, so that no log is searched for them."""

from bisect import bisect_left
from contextlib import suppress
from typing import Final, NamedTuple

from mesh.core.chain import EntryBatch
from mesh.core.kinds import Kind
from mesh.core.row_format import RowFormat
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.formats.online_check import decode_check_request, decode_check_response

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
    """An index of the entries of `KEY_KINDS` and `URGENT_KINDS`, and of online checks. Nothing is verified.

    A forged check response only costs its request the priority, which is no worse than withholding the request.
    """

    def __init__(self, tables: Tables) -> None:
        self._by_log: Table[list[PriorityEntry]] = tables.open(
            "priority_entries",
            decode=lambda rows: list(map(_ENTRY_ROW.decode, rows)),
            encode=lambda entries: list(map(_ENTRY_ROW.encode, entries)),
            cached=True,
        )
        self._requests: Table[tuple[int, bytes]] = tables.open("newest check requests", decode=tuple, cached=True)
        """The seq and the subject, by log id. A subject is a wristband id and a record hash."""
        self._responses: Table[tuple[bytes, int]] = tables.open("check response positions", decode=tuple, cached=True)
        """The log id and seq, by subject. Of several responses the highest is kept, so the order does not matter."""

    def fold(self, batch: EntryBatch) -> None:
        """Add a batch of a control log."""
        for fields, data in zip(batch.fields, batch.entries, strict=True):
            if fields[5] in _INDEXED_KINDS:
                entry, known = PriorityEntry(fields[2], fields[5], len(data)), self._by_log.edit(batch.log_id, list)
                index = bisect_left(known, entry)
                if known[index : index + 1] != [entry]:
                    known.insert(index, entry)
            elif fields[5] == Kind.CHECK_REQUEST:
                self._fold_request(batch.log_id, fields[2], fields[6])
            elif fields[5] == Kind.CHECK_ANSWER:
                self._fold_response(batch.log_id, fields[2], fields[6])

    def _fold_request(self, log_id: bytes, seq: int, body: bytes) -> None:
        with suppress(PeerError):
            request = decode_check_request(body)
            new = seq, request.card + request.record_hash
            self._requests[log_id] = max(new, self._requests.get(log_id) or new)

    def _fold_response(self, log_id: bytes, seq: int, body: bytes) -> None:
        with suppress(PeerError):
            response = decode_check_response(body)
            subject, new = response.card + response.record_hash, (log_id, seq)
            self._responses[subject] = max(new, self._responses.get(subject) or new)

    def newest_request(self, log_id: bytes) -> tuple[int, bytes] | None:
        """Return the seq and the subject of a log's last check request. A register waits for one check at a time."""
        return self._requests.get(log_id)

    def response_to(self, subject: bytes) -> tuple[bytes, int] | None:
        """Return the log id and seq of a response to a check request."""
        return self._responses.get(subject)

    def of(self, log_id: bytes) -> tuple[PriorityEntry, ...]:
        """Return a log's indexed entries on all its branches, by seq."""
        return tuple(self._by_log.get(log_id) or ())
