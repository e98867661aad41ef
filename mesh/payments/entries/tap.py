"""TAP and ABORT: a write to a wristband, and its cancellation. See `tap_body` (format) and `tap_validation` (rules)."""

from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.tap_body import AbortBody, TapBody, decode_abort, decode_tap
from mesh.payments.entries.tap_validation import TapRejection, author_of, read_tap
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, record_hash


def _show(tap: TapBody) -> dict[str, DisplayValue]:
    return {
        "tap": tap.tap_id.hex(),
        "operation": tap.operation.name,
        "amount_minor": tap.amount_minor,
        "read": show_record(tap.witness) if tap.witness else None,
        "written": show_record(tap.written),
        "document": tap.document.hex(),
    }


def show_record(data: bytes) -> dict[str, DisplayValue]:
    record = decode_record(data[:RECORD_BYTES])
    return {
        "card": record.card.hex(),
        "card_seq": record.seq,
        "balance_minor": record.balance,
        "reader": record.reader.hex(),
        "parent": record.parent.hex(),
        "hash": record_hash(data).hex(),
    }


def _validate(body: bytes, author: DeviceCertificate) -> str | None:
    result = read_tap(body, author_of(author), entry_id=bytes(32), log=0, seq=0)
    return f"invalid tap: {result.value}" if isinstance(result, TapRejection) else None


def _show_abort(abort: AbortBody) -> dict[str, DisplayValue]:
    return {"tap": abort.tap_id.hex(), "written_hash": abort.written_hash.hex()}


TAP: Final = EntryDefinition(Kind.TAP, Lane.MONEY, decode_tap, _show, validate=_validate)
ABORT: Final = EntryDefinition(Kind.ABORT, Lane.MONEY, decode_abort, _show_abort)
