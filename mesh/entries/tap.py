"""TAP: what a reader did to a wristband. `mesh.entries.tap_validation` decides whether it counts, and as what."""

from __future__ import annotations

from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Lane
from mesh.entries.definition import DisplayValue, EntryDefinition
from mesh.entries.tap_body import AbortBody, TapBody, decode_abort, decode_tap
from mesh.entries.tap_validation import TapRejection, author_of, read_tap
from mesh.entries.wristband_record import RECORD_BYTES, decode_record, record_hash


def _show(tap: TapBody) -> dict[str, DisplayValue]:
    return {
        "tap": tap.tap_id.hex(),
        "operation": tap.operation.name,
        "amount_minor": tap.amount_minor,
        "read": _show_record(tap.witness) if tap.witness else None,
        "written": _show_record(tap.written),
        "document": tap.document.hex(),
    }


def _show_record(sealed: bytes) -> dict[str, DisplayValue]:
    record = decode_record(sealed[:RECORD_BYTES])
    return {
        "card": record.card.hex(),
        "card_seq": record.seq,
        "balance_minor": record.balance,
        "reader": record.reader.hex(),
        "parent": record.parent.hex(),
        "hash": record_hash(sealed).hex(),
    }


def _validate(body: bytes, author: DeviceCertificate) -> str | None:
    judged = read_tap(body, author_of(author), entry_id=bytes(32), log=0, seq=0)
    return f"the tap counts for nothing: {judged.value}" if isinstance(judged, TapRejection) else None


TAP: Final = EntryDefinition(Kind.TAP, Lane.MONEY, lambda body, root: decode_tap(body), _show, validate=_validate)


def _show_abort(abort: AbortBody) -> dict[str, DisplayValue]:
    return {"tap": abort.tap_id.hex(), "written_hash": abort.written_hash.hex()}


ABORT: Final = EntryDefinition(Kind.ABORT, Lane.MONEY, lambda body, root: decode_abort(body), _show_abort)
