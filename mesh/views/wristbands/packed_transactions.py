"""Compact storage for a wristband's transactions.

The transactions are concatenated into one byte string (`held` below) at 103 bytes each, which is one row of
the checkpoint.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from typing import Final

from mesh.entries.tap_body import TAP_ID_BYTES
from mesh.entries.wristband_record import RECORD_BYTES

PACKED: Final = struct.Struct(f">16s16s16sIIiB{RECORD_BYTES}s")
"""Consumed hash, tap id, entry id, log number, seq, amount, operation, written record.

The written record is hashed on demand, because hashing it eagerly would take a tenth of the folding time.
"""
CONSUMED_AT: Final = 0
TAP_ID_AT: Final = 16
_LOG_AT: Final = 48
_SEQ_AT: Final = 52


def contains_field(held: bytes, offset: int, value: bytes) -> bool:
    """Return True if any packed transaction has `value` at the field offset `offset`."""
    position = held.find(value)
    while position >= 0:
        if position % PACKED.size == offset:
            return True
        position = held.find(value, position + 1)
    return False


def collides(held: bytes, packed: bytes) -> bool:
    """Return True if a stored transaction shares its consumed record or its tap id with `packed`."""
    consumed, tap_id = packed[CONSUMED_AT:TAP_ID_AT], packed[TAP_ID_AT : TAP_ID_AT + TAP_ID_BYTES]
    return contains_field(held, CONSUMED_AT, consumed) or contains_field(held, TAP_ID_AT, tap_id)


def canonical_form(held: bytes, log_ids: Mapping[bytes, bytes]) -> bytes:
    """Deduplicate and sort the transactions, with log ids instead of local log numbers, to compare between devices."""
    rows = {held[position : position + PACKED.size] for position in range(0, len(held), PACKED.size)}
    return b"".join(sorted(row[:_LOG_AT] + log_ids[row[_LOG_AT:_SEQ_AT]] + row[_SEQ_AT:] for row in rows))
