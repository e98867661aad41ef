"""TAP: what a reader did to a wristband. `mesh.entries.tap_validation` decides whether it counts, and as what."""

from __future__ import annotations

from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Lane
from mesh.entries.definition import Meaning, Shown
from mesh.entries.tap_body import AbortBody, TapBody, decode_abort, decode_tap
from mesh.entries.tap_validation import Refusal, author_of, read_tap
from mesh.entries.wristband_record import RECORD_BYTES, decode_record, record_hash


def _show(tap: TapBody) -> dict[str, Shown]:
    return {
        "tap": tap.tap_id.hex(),
        "operation": tap.operation.name,
        "amount_minor": tap.amount_minor,
        "read": _record(tap.witness) if tap.witness else None,
        "written": _record(tap.written),
        "document": tap.document.hex(),
    }


def _record(sealed: bytes) -> dict[str, Shown]:
    record = decode_record(sealed[:RECORD_BYTES])
    return {
        "card": record.card.hex(),
        "card_seq": record.seq,
        "balance_minor": record.balance,
        "reader": record.reader.hex(),
        "parent": record.parent.hex(),
        "hash": record_hash(sealed).hex(),
    }


def _judge(body: bytes, author: DeviceCertificate) -> str | None:
    judged = read_tap(body, author_of(author), entry_id=bytes(32), log=0, seq=0)
    return f"the tap counts for nothing: {judged.value}" if isinstance(judged, Refusal) else None


TAP: Final = Meaning(Kind.TAP, Lane.MONEY, lambda body, root: decode_tap(body), _show, judge=_judge)


def _show_abort(abort: AbortBody) -> dict[str, Shown]:
    return {"tap": abort.tap_id.hex(), "written_hash": abort.written_hash.hex()}


ABORT: Final = Meaning(Kind.ABORT, Lane.MONEY, lambda body, root: decode_abort(body), _show_abort)
