"""The ledger's records as SQL rows. SQLite and PostgreSQL have their columns in the same order."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, TypeVar

from gateway.settlement.accounting import rows
from gateway.settlement.accounting.authorisation import CheckRow
from gateway.settlement.accounting.ledger import AbortRow
from mesh.payments.entries.transaction import Transaction
from mesh.payments.views.lists.stock import StockMovement

_Record = TypeVar("_Record")

_FIELDS: Final[dict[type, tuple[str, ...]]] = {
    rows.LogRow: ("number", "log_id", "genesis", "contested_from", "entries", "changed"),
    rows.LogSizeRow: ("log", "entries", "size_bytes"),
    rows.HeadRow: ("log", "branch", "seq", "id", "sum_minor", "verified_up_to"),
    rows.RevocationRow: ("body",),
    rows.ForkedRow: ("log_id", "from_seq"),
    rows.RefusedForkRow: ("log", "proof"),
    AbortRow: ("tap_id", "log", "seq", "entry_id"),
    rows.ClaimRow: ("card", "consumed", "tap_id", "amount_minor", "entry_id", "log", "seq"),
    CheckRow: ("card", "record_hash", "log", "verdict", "allowed_minor", "entries", "changed"),
    rows.GenerationRow: ("number", "changed"),
    rows.OrderRow: ("place", "id", "state", "bar", "product", "name", "quantity", "still"),
    rows.QuarantineRow: ("log", "seq", "id", "reason"),
}
"""The field that each column of a small table stores. Taps and stock movements are numerous, and have faster code."""


def encode_row(record: rows.WritableRow) -> tuple[Any, ...]:
    return tuple(getattr(record, name) for name in _FIELDS[type(record)])


def decode_row(kind: type[_Record], row: Sequence[Any]) -> _Record:
    return kind(**dict(zip(_FIELDS[kind], row, strict=True)))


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
