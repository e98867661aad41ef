"""The ledger's records as SQL rows. SQLite and PostgreSQL have their columns in the same order."""

from collections.abc import Sequence
from typing import Any, Final

from gateway.settlement.accounting import rows
from gateway.settlement.accounting.authorisation import CheckRow
from gateway.settlement.accounting.ledger import AbortRow
from mesh.core.row_format import RowFormat
from mesh.payments.entries.transaction import Transaction
from mesh.payments.views.lists.stock import StockMovement

_FORMATS: Final[tuple[RowFormat[Any], ...]] = (
    RowFormat(rows.LogRow, ("number", "log_id", "genesis", "contested_from", "entries", "changed")),
    RowFormat(rows.LogSizeRow, ("log", "entries", "size_bytes")),
    RowFormat(rows.HeadRow, ("log", "branch", "seq", "id", "sum_minor", "verified_up_to")),
    RowFormat(rows.RevocationRow, ("body",)),
    RowFormat(rows.ForkedRow, ("log_id", "from_seq")),
    RowFormat(rows.RefusedForkRow, ("log", "proof")),
    RowFormat(AbortRow, ("tap_id", "log", "seq", "entry_id")),
    RowFormat(rows.ClaimRow, ("card", "consumed", "tap_id", "amount_minor", "entry_id", "log", "seq")),
    RowFormat(CheckRow, ("card", "record_hash", "log", "verdict", "allowed_minor", "entries", "changed")),
    RowFormat(rows.GenerationRow, ("number", "changed")),
    RowFormat(rows.OrderRow, ("place", "id", "state", "bar", "product", "name", "quantity", "still")),
    RowFormat(rows.QuarantineRow, ("log", "seq", "id", "reason")),
)
"""The field that each column of a small table stores. Taps and stock movements are numerous, and have faster code."""
_FORMAT_OF: Final = {row_format.cls: row_format for row_format in _FORMATS}


def encode_row(record: rows.WritableRow) -> tuple[Any, ...]:
    return _FORMAT_OF[type(record)].encode(record)


def decode_row[Record](kind: type[Record], row: Sequence[Any]) -> Record:
    row_format: RowFormat[Record] = _FORMAT_OF[kind]
    return row_format.decode(row)


def encode_tap_row(wristband: bytes, tap: Transaction) -> tuple[Any, ...]:
    return (
        wristband,
        tap.consumed,
        tap.written,
        tap.tap_id,
        tap.entry_id,
        tap.log,
        tap.seq,
        tap.amount_minor,
        tap.operation,
    )


def decode_tap_row(row: Sequence[Any]) -> Transaction:
    """Decode the columns that follow the wristband id. The table has neither `author` nor `voided`."""
    consumed, written, tap_id, entry_id, log, seq, amount_minor, operation = row
    return Transaction(consumed, written, tap_id, entry_id, log, seq, amount_minor, operation, b"", b"")


def encode_movement_row(movement: StockMovement) -> tuple[Any, ...]:
    return movement.bar, movement.product, movement.nonce, movement.receipt, movement.quantity, movement.about


def decode_movement_row(row: Sequence[Any]) -> StockMovement:
    bar, product, nonce, receipt, quantity, about = row
    return StockMovement(bar, product, nonce, receipt, quantity, about)
