"""Detect gaps in a wristband's history: records that a tap read but that no stored entry wrote.

While there is a gap, credits may still be in transit, so a negative balance is neither fraud nor a loss yet.
A record is accounted for if

* a stored tap wrote it, whether or not that tap is valid;
* an adjustment fills its gap;
* its writer aborted the tap although the write had succeeded, and the previous record is accounted for; or
* it is the virtual record left by an earlier reissue (:func:`record_after_reissue`).
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from functools import cache

from mesh.payments.entries.aborted_write import AbortedWrite
from mesh.payments.entries.tap_body import TapBody
from mesh.payments.entries.transaction import BLANK, HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, is_writer, key_id, record_hash
from mesh.payments.views.wristbands.aborted_writes import continues, find_attached
from mesh.payments.views.wristbands.account import SignedAdjustment
from mesh.payments.views.wristbands.gaps import known_record
from mesh.payments.views.wristbands.reissues import record_after_reissue


def has_gaps(
    facts: Iterable[Transaction],
    given_up_by: Callable[[bytes], Collection[bytes]],
    record_read: Callable[[Transaction], bytes],
    adjustments: Iterable[SignedAdjustment],
    aborted_writes: Callable[[], Iterable[AbortedWrite]],
) -> bool:
    """Return True if a transaction consumed a record that is not accounted for.

    Args:
        facts: All transactions of one wristband.
        given_up_by: Maps a record's hash prefix to the log keys of the devices whose aborts name it.
        record_read: Loads the record that a transaction consumed (:func:`record_consumed`). Called only when needed.
        adjustments: The wristband's adjustments in effect.
        aborted_writes: Loads the wristband's trusted aborted writes. Called only when needed.
    """
    facts = list(facts)
    fills = [signed.body for signed in adjustments if signed.body.gap is not None]
    known = {BLANK, *(txn.written for txn in facts), *(fill.subject for fill in fills)}

    @cache
    def with_aborted_writes() -> set[bytes]:
        return known.union(record.hash for record in find_attached(aborted_writes(), known))

    def is_accounted_for(txn: Transaction) -> bool:
        data = record_read(txn)
        record = known_record(decode_record(data))
        if any(fill.covers(txn.consumed, record.seq) for fill in fills):
            return True
        is_aborted = any(is_writer(data, key_id(log_key)) for log_key in given_up_by(txn.consumed))
        return is_aborted and continues(record, with_aborted_writes())

    return not all(map(is_accounted_for, missing_records(facts, record_read).values()))


def missing_records(
    facts: Collection[Transaction], record_read: Callable[[Transaction], bytes]
) -> dict[bytes, Transaction]:
    """Map each record that a tap read or a reissue replaced, but that no tap wrote, to a transaction that did so."""
    known = {BLANK, *(txn.written for txn in facts)}
    missing = {txn.consumed: txn for txn in facts if txn.consumed not in known}
    reissues = [txn for txn in facts if txn.operation == MOVED_AWAY]
    if missing and len(reissues) > 1:
        virtual = {record_hash(record_after_reissue(record_read(reissue)))[:HASH_PREFIX_BYTES] for reissue in reissues}
        missing = {consumed: txn for consumed, txn in missing.items() if consumed not in virtual}
    return missing


def unexplained_reads(transactions: tuple[Transaction, ...]) -> Iterator[Transaction]:
    """Yield the taps of a wristband that read a record which none of them wrote."""
    written = {BLANK, *(txn.written for txn in transactions)}
    return (txn for txn in transactions if txn.consumed not in written and txn.operation != MOVED_AWAY)


def record_consumed(tap: TapBody, fact: Transaction) -> bytes:
    """Return the 42-byte record that the transaction `fact` consumed, from the body of its entry."""
    return tap.about if fact.operation == MOVED_AWAY else tap.witness[:RECORD_BYTES]
