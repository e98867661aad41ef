"""The taps of one card, packed end to end: 103 bytes each, so that 400,000 fit into a small board's memory. Pure."""

from __future__ import annotations

import struct
from collections.abc import Mapping
from typing import Final

from mesh.entries.tap_body import TAP_ID_BYTES
from mesh.entries.wristband_record import RECORD_BYTES

PACKED: Final = struct.Struct(f">16s16s16sIIiB{RECORD_BYTES}s")
"""consumed, tap id, entry id, log, seq, amount, operation, written record. The record is hashed when somebody asks:
hashing it at once would be a tenth of the fold."""
CONSUMED_AT: Final = 0
TAP_ID_AT: Final = 16
_LOG_AT: Final = 48
_SEQ_AT: Final = 52


def contains_field(held: bytes, offset: int, value: bytes) -> bool:
    """Whether some packed fact has `value` at `offset`."""
    at = held.find(value)
    while at >= 0:
        if at % PACKED.size == offset:
            return True
        at = held.find(value, at + 1)
    return False


def collides(held: bytes, packed: bytes) -> bool:
    """Whether one that is held consumed the same record as this one, or has its tap id."""
    consumed, tap_id = packed[CONSUMED_AT:TAP_ID_AT], packed[TAP_ID_AT : TAP_ID_AT + TAP_ID_BYTES]
    return contains_field(held, CONSUMED_AT, consumed) or contains_field(held, TAP_ID_AT, tap_id)


def canonical_form(held: bytes, log_ids: Mapping[bytes, bytes]) -> bytes:
    """A card's facts once each, in order, with log ids for a view's own numbers."""
    facts = {held[at : at + PACKED.size] for at in range(0, len(held), PACKED.size)}
    return b"".join(sorted(f[:_LOG_AT] + log_ids[f[_LOG_AT:_SEQ_AT]] + f[_SEQ_AT:] for f in facts))
