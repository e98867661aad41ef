"""The refunds to bank cards that are still due after the voids of top-ups, according to the CARD_REFUND entries."""

from contextlib import suppress
from typing import Final, NamedTuple

from mesh.core.chain import EntryBatch
from mesh.core.kinds import Kind
from mesh.core.row_format import RowFormat
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.card_refund import CardRefund, decode_card_refund
from mesh.payments.entries.fields import BODY, KIND, SEQ, TIME_MS
from mesh.replication.trust import TrustView


class DueRefund(NamedTuple):
    time_ms: int
    """The time of the void."""
    refund: CardRefund


class _Row(NamedTuple):
    time_ms: int
    log_id: bytes
    seq: int
    entry_id: bytes
    body: bytes


_ROW_FORMAT: Final = RowFormat(_Row, ("time_ms", "log_id", "seq", "entry_id", "body"))


class CardRefundsView:
    def __init__(self, trust: TrustView, tables: Tables | None = None) -> None:
        self._trust = trust
        self._rows: Table[set[_Row]] = (tables or Tables()).open(
            "card refunds",
            decode=lambda rows: set(map(_ROW_FORMAT.decode, rows)),
            encode=lambda rows: sorted(map(_ROW_FORMAT.encode, rows)),
            cached=True,
        )
        """By the till's serial number."""

    def fold(self, batch: EntryBatch) -> None:
        """Add a batch of a selling device's money log. A malformed entry is ignored."""
        for fields, entry_id in zip(batch.fields, batch.ids, strict=True):
            if fields[KIND] == Kind.CARD_REFUND and (serial := self._trust.author(batch.log_id)) is not None:
                with suppress(PeerError):
                    decode_card_refund(fields[BODY])
                    row = _Row(fields[TIME_MS], batch.log_id, fields[SEQ], entry_id, fields[BODY])
                    self._rows.edit(_key(serial), set).add(row)

    def due(self, serial: int) -> list[DueRefund]:
        """Return a till's refunds that have no outcome, oldest first.

        A void after a revocation's cutoff is not posted, so nothing is due for it.
        """
        rows = [(row, decode_card_refund(row.body)) for row in sorted(self._rows.get(_key(serial)) or ())]
        finished, due = {refund.void for _, refund in rows if not refund.is_due}, dict[bytes, DueRefund]()
        for row, refund in rows:
            if refund.void not in finished and not self._trust.is_cut_off(row.log_id, row.seq, row.entry_id):
                due.setdefault(refund.void, DueRefund(row.time_ms, refund))
        return list(due.values())


def _key(serial: int) -> bytes:
    return str(serial).encode()
