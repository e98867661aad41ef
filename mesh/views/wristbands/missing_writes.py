"""Holes in what is known of a wristband: a tap read a record, and no entry says who wrote that. Pure.

While there is a hole money may still be on its way, so an account below zero accuses nobody and is no loss yet.

A record leaves no hole where a tap that is held wrote it, whether or not that tap counts. Nor does one that was given
up and is on the wristband all the same: an ABORT of the device that wrote it names it, and the record before is known.
Nor does the state in which an earlier reissue left the wristband, which no wristband ever shows.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable

from mesh.entries.tap_body import TapBody
from mesh.entries.transaction import BLANK, HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.entries.wristband_record import RECORD_BYTES, decode_record, is_parent, is_writer, key_id, record_hash
from mesh.views.wristbands.reissues import record_after_reissue


def has_gaps(
    facts: Iterable[Transaction],
    given_up_by: Callable[[bytes], Collection[bytes]],
    record_read: Callable[[Transaction], bytes],
) -> bool:
    """Whether some record that these taps of one wristband read is not accounted for.

    `given_up_by` has the log keys of the devices whose aborts name a record, by 16 bytes of its hash; `record_read` the
    record that a tap consumed (:func:`record_consumed`), and is asked only where that is needed.
    """
    facts = list(facts)
    known = {BLANK, *(fact.written for fact in facts)}
    missing = {fact.consumed: fact for fact in facts if fact.consumed not in known}
    if not missing:
        return False
    moves = [fact for fact in facts if fact.operation == MOVED_AWAY]
    if len(moves) > 1:
        left = {record_hash(record_after_reissue(record_read(move)))[:HASH_PREFIX_BYTES] for move in moves}
        missing = {consumed: fact for consumed, fact in missing.items() if consumed not in left}
    return any(
        not (by := given_up_by(consumed)) or not _is_aborted_write(record_read(fact), by, known)
        for consumed, fact in missing.items()
    )


def record_consumed(tap: TapBody, fact: Transaction) -> bytes:
    """The 42 bytes that a tap consumed, on the side of it that `fact` is."""
    return tap.about if fact.operation == MOVED_AWAY else tap.witness[:RECORD_BYTES]


def _is_aborted_write(record: bytes, by: Iterable[bytes], known: Iterable[bytes]) -> bool:
    if not any(is_writer(record, key_id(log_key)) for log_key in by):
        return False
    fields = decode_record(record)
    return fields.seq == 1 or any(is_parent(fields.parent, written) for written in known if written != BLANK)
