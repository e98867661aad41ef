"""Compact storage for a wristband's transactions.

The transactions are concatenated into one byte string (`held` below) at 119 bytes each, which is one row of
the checkpoint.
"""

import struct
from collections.abc import Mapping
from typing import Final

from mesh.payments.entries.tap_body import TAP_ID_BYTES
from mesh.payments.entries.wristband_record import RECORD_BYTES, SHORT_PARENT_BYTES, record_hash

PACKED: Final = struct.Struct(f">16s16s16sIIiB{RECORD_BYTES}s8sQ")
"""Consumed hash, tap id, entry id, log number, seq, amount, operation, written record, the read record's `parent`, and
the entry's time.

The written record is hashed on demand, because hashing it eagerly would take a tenth of the folding time.
"""
CONSUMED_AT: Final = 0
TAP_ID_AT: Final = 16
_LOG_AT: Final = 48
_SEQ_AT: Final = 52
_RECORD_AT: Final = 61
_TIME_AT: Final = 111
_COUNTER_END: Final = 17
"""A record begins with its version, wristband and event, and then its 4-byte counter."""
PARENT_OF_READ: Final = slice(RECORD_BYTES - 8, RECORD_BYTES)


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


def latest_time_before(held: bytes, written: bytes) -> int:
    """Return the latest time of the stored transactions with a lower counter than this record's, or 0."""
    counter = slice(_COUNTER_END - 4, _COUNTER_END)
    rows = PACKED.iter_unpack(held)
    return max((time_ms for *_, record, _, time_ms in rows if record[counter] < written[counter]), default=0)


def may_fork(held: bytes, witness: bytes, written: bytes) -> bool:
    """Return True if a new tap contradicts a stored tap whose counter is within two of its own.

    That reveals a fork even if the taps at the fork itself are not stored. There are false positives. This runs for
    every tap, so it compares only the counters' last bytes, and hashes only where it must.
    """
    counters, counter = held[_RECORD_AT + _COUNTER_END - 1 :: PACKED.size], written[_COUNTER_END - 1]
    if len(counters) >= 256 - 2:
        return _may_fork_exactly(held, witness, written)
    if counter in counters:
        return True
    if (counter - 1) & 255 in counters:
        if witness[:RECORD_BYTES] not in held:
            return True
    elif (index := counters.find((counter - 2) & 255)) >= 0:
        grandparent = record_hash(held[index * PACKED.size + _RECORD_AT :])
        if grandparent[:SHORT_PARENT_BYTES] != witness[PARENT_OF_READ][:SHORT_PARENT_BYTES]:
            return True
    has_successor = (counter + 1) & 255 in counters or (counter + 2) & 255 in counters
    return has_successor and record_hash(written)[:SHORT_PARENT_BYTES] not in held


def _may_fork_exactly(held: bytes, witness: bytes, written: bytes) -> bool:
    """Narrow a history in which the counters' last bytes repeat to the new tap's neighbours."""
    head, counter = written[: _COUNTER_END - 4], int.from_bytes(written[_COUNTER_END - 4 : _COUNTER_END])
    found = (held.find(head + (other % 2**32).to_bytes(4)) - _RECORD_AT for other in range(counter - 2, counter + 3))
    return may_fork(b"".join(held[start : start + PACKED.size] for start in found if start >= 0), witness, written)


def canonical_form(held: bytes, log_ids: Mapping[bytes, bytes]) -> bytes:
    """Deduplicate and sort the transactions, with log ids instead of local log numbers, to compare between devices."""
    rows = {held[position : position + _TIME_AT] for position in range(0, len(held), PACKED.size)}
    return b"".join(sorted(row[:_LOG_AT] + log_ids[row[_LOG_AT:_SEQ_AT]] + row[_SEQ_AT:] for row in rows))
