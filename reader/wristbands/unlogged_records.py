"""What a reader's stored entries say about the records that no tap among them wrote."""

from __future__ import annotations

from collections.abc import Container, Sequence
from dataclasses import replace

from mesh.payments.entries.transaction import BLANK, CORRECTED, HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import (
    RECORD_BYTES,
    RECORD_VERSION,
    WristbandRecord,
    decode_record,
    record_hash,
)
from mesh.payments.views.wristbands.adjustments import settled_records
from mesh.payments.views.wristbands.balance import WristbandBalance, compute_balance
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.payments.views.wristbands.witnesses import WitnessedRecord, WriterProof


def is_unposted_write(cards: WristbandsView, card: bytes, digest: bytes) -> bool:
    """Return True if the record with this hash has reached its wristband, but was neither committed nor aborted."""
    is_resolved = cards.writes(card, digest) or cards.given_up_by(digest[:HASH_PREFIX_BYTES])
    return not is_resolved and cards.was_read(card, digest)


def unexplained_records(
    cards: WristbandsView, card: bytes, on_chip: Sequence[bytes], own_logs: Container[bytes]
) -> list[bytes]:
    """Return the records to log among a wristband's current and previous one. None, if a tap has the current one."""
    account = cards.account(card)
    known = {record for txn in account.counted for record in (txn.consumed, txn.written)}
    by_hash = {record_hash(sealed)[:HASH_PREFIX_BYTES]: sealed for sealed in on_chip}
    if next(iter(by_hash)) in known:
        return []
    # Another reader's sighting will not do: a cutoff may yet remove it.
    own = cards.sightings.records(card, lambda entry: cards.log_id(entry) in own_logs)
    known.update(record_hash(sealed)[:HASH_PREFIX_BYTES] for sealed in own)
    return [sealed for record, sealed in by_hash.items() if record not in known and not cards.given_up_by(record)]


def balance_at_reader(cards: WristbandsView, current: WristbandRecord) -> WristbandBalance:
    return compute_balance(cards, current.card, witnesses_in_memory(cards, current.card, [current]))


def witnesses_in_memory(
    cards: WristbandsView, card: bytes, on_chip: Sequence[WristbandRecord]
) -> list[WitnessedRecord]:
    """Like `WristbandSource.witnesses`, for a tap, which has no time to load entries or to verify signatures."""
    trusted, settled = cards.trusted_records(card), settled_records(cards.account(card))
    taps = [(txn, written) for txn, written in cards.taps(card) if txn.operation != MOVED_AWAY]
    seen = {*(one.encode() for one in on_chip), *(one[:RECORD_BYTES] for one in cards.seen_records(card))}
    known = {txn.written: written for txn, written in taps} | {
        record_hash(one)[:HASH_PREFIX_BYTES]: one for one in seen
    }
    reads = {txn.consumed: (txn, written) for txn, written in taps if written in trusted or txn.written in settled}
    seen.update(known[record] for record in reads.keys() & known)
    inferred = [_infer_read(cards, *reads[record]) for record in sorted(reads.keys() - known - {BLANK})]
    return [*inferred, *(WitnessedRecord(one, None, WriterProof.MAC) for one in sorted(seen - trusted))]


def _infer_read(cards: WristbandsView, txn: Transaction, written: bytes) -> WitnessedRecord:
    after, change = decode_record(written), txn.amount_minor if txn.operation == CORRECTED else txn.delta_minor
    spent, parent = max(0, after.offline_spent + min(0, change)), cards.parent_read(after.card, txn)
    read = replace(after, seq=after.seq - 1, balance=after.balance - change, offline_spent=spent, parent=parent)
    return WitnessedRecord(replace(read, version=RECORD_VERSION).encode(), None, inferred_hash=txn.consumed)
