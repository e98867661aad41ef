"""What a reader's stored entries say about the records that no tap among them wrote."""

from __future__ import annotations

from collections.abc import Sequence

from mesh.payments.entries.transaction import BLANK, HASH_PREFIX_BYTES, MOVED_AWAY
from mesh.payments.entries.wristband_record import WristbandRecord, decode_record, record_hash
from mesh.payments.views.wristbands.adjustments import settled_records
from mesh.payments.views.wristbands.view import WristbandsView


def is_unposted_write(cards: WristbandsView, card: bytes, digest: bytes) -> bool:
    """Return True if the record with this hash has reached its wristband, but was neither committed nor aborted."""
    is_resolved = cards.writes(card, digest) or cards.given_up_by(digest[:HASH_PREFIX_BYTES])
    return not is_resolved and cards.was_read(card, digest)


def unexplained_records(cards: WristbandsView, card: bytes, on_chip: Sequence[bytes]) -> list[bytes]:
    """Return the records to log among a wristband's current and previous one. None, if a tap has the current one."""
    account = cards.account(card)
    known = {record for txn in account.counted for record in (txn.consumed, txn.written)}
    by_hash = {record_hash(sealed)[:HASH_PREFIX_BYTES]: sealed for sealed in on_chip}
    if next(iter(by_hash)) in known:
        return []
    known.update(record_hash(sealed)[:HASH_PREFIX_BYTES] for sealed in cards.sightings.records(card))
    return [sealed for record, sealed in by_hash.items() if record not in known and not cards.given_up_by(record)]


def exact_balance(cards: WristbandsView, current: WristbandRecord) -> int | None:
    """Return the account's balance if each write up to this record was posted, aborted or adjusted; otherwise None."""
    account, trusted = cards.account(current.card), cards.trusted_records(current.card)
    fills, settled = [signed.body for signed in account.adjustments], settled_records(account)
    seqs, explained = {record_hash(current.encode())[:HASH_PREFIX_BYTES]: current.seq}, {BLANK}
    for txn, written in cards.taps(current.card):
        if txn.operation != MOVED_AWAY and (written in trusted or txn.written in settled):
            seq = decode_record(written).seq
            seqs |= {txn.consumed: seq - 1, txn.written: seq}
            explained.add(txn.written)
    for record in seqs.keys() - explained:
        if not cards.given_up_by(record) and not any(fill.covers(record, seqs[record]) for fill in fills):
            return None
    next_seq = 1
    for first, last in sorted([*((seq, seq) for seq in seqs.values()), *(fill.gap[:2] for fill in fills if fill.gap)]):
        if first <= next_seq <= last:
            next_seq = last + 1
    return account.balance_minor if next_seq > current.seq else None
