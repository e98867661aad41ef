"""What a reader's stored entries say about the records that no tap among them wrote."""

from collections.abc import Container, Sequence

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
from mesh.values import replace
from reader.card import record_of


def is_unposted_write(cards: WristbandsView, card: bytes, digest: bytes) -> bool:
    """Return True if the record with this hash has reached its wristband, but was neither committed nor aborted."""
    is_resolved = cards.writes(card, digest) or cards.given_up_by(digest[:HASH_PREFIX_BYTES])
    return not is_resolved and cards.was_read(card, digest)


def unexplained_records(
    cards: WristbandsView, card: bytes, on_chip: Sequence[bytes], own_logs: Container[bytes]
) -> list[bytes]:
    """Return the records to log among a wristband's current and previous one."""
    account = cards.account(card)
    known = {record for txn in account.counted for record in (txn.consumed, txn.written)}
    by_hash = {record_hash(sealed)[:HASH_PREFIX_BYTES]: sealed for sealed in on_chip}
    current, aborted_writes = next(iter(by_hash)), cards.aborted_writes(card)
    if current in known:
        # Only the record that directly follows a cancelled write shows whether that one had reached the chip.
        next_seqs = {decode_record(write.record).seq + 1 for write in aborted_writes}
        by_hash = {digest: sealed for digest, sealed in by_hash.items() if record_of(sealed).seq in next_seqs}
        if by_hash.keys() <= known:
            return []
    # Another reader's sighting will not do: a cutoff may yet remove it.
    own = cards.sightings.records(card, lambda entry: cards.log_id(entry) in own_logs)
    known.update(record_hash(sealed)[:HASH_PREFIX_BYTES] for sealed in own)
    # An aborted write before a missing one is logged too. Otherwise its amount would be posted as a part of that gap.
    # So is an aborted debit, because its device may have made the same sale again, and be lost before it syncs that.
    is_debit = any(write.change_minor < 0 and on_chip[0].startswith(write.record) for write in aborted_writes)
    if cards.given_up_by(current) and not is_debit:
        known.update(filter(cards.given_up_by, by_hash))
    return [sealed for record, sealed in by_hash.items() if record not in known]


def balance_at_reader(cards: WristbandsView, current: WristbandRecord) -> WristbandBalance:
    return compute_balance(cards, current.card, witnesses_in_memory(cards, current.card, [current]))


def held_on_chip_minor(cards: WristbandsView, current: WristbandRecord, held_minor: int) -> int:
    """Return the part of a hold that a record shows. What the account has beyond the record covers the hold first."""
    if not held_minor:
        return 0  # The usual tap has no time for a search for gaps.
    balance = balance_at_reader(cards, current)
    # A credit whose entry is missing may be a balance sync, which adds nothing to the account. So it must not pay for
    # missing debits, as it does in the proven balance.
    open_gaps = (gap for gap in balance.gaps if not (gap.is_filled or gap.is_disputed or gap.is_cancelled))
    unposted_minor = sum(gap.credit_minor - gap.change_minor - max(0, -gap.posted_minor) for gap in open_gaps)
    deducted_minor = balance.posted_minor - balance.proven_minor
    netted_minor = max(0, unposted_minor - deducted_minor)
    off_chip_minor = max(0, balance.available_minor - netted_minor - current.balance)
    return max(0, held_minor - off_chip_minor)


def witnesses_in_memory(
    cards: WristbandsView, card: bytes, on_chip: Sequence[WristbandRecord]
) -> list[WitnessedRecord]:
    """Return the records that were on a wristband, although no trusted tap wrote them. They reveal missing taps.

    Like `WristbandSource.witnesses`, for a tap, which has no time to load entries or to verify signatures.
    """
    trusted = cards.trusted_records(card)
    adjusted = settled_records(cards.account(card))
    taps = [(txn, written) for txn, written in cards.taps(card) if txn.operation != MOVED_AWAY]

    seen = {record.encode() for record in on_chip}
    seen.update(sealed[:RECORD_BYTES] for sealed in cards.seen_records(card))
    records_by_hash = {txn.written: written for txn, written in taps}
    records_by_hash.update((record_hash(record)[:HASH_PREFIX_BYTES], record) for record in seen)

    # A tap that is trusted, or that a manager has settled, proves that the record which it read was on the wristband.
    reads = {txn.consumed: (txn, written) for txn, written in taps if written in trusted or txn.written in adjusted}
    seen.update(records_by_hash[digest] for digest in reads.keys() & records_by_hash)
    known_only_by_hash = sorted(reads.keys() - records_by_hash - {BLANK})

    inferred = [_infer_read(cards, *reads[digest]) for digest in known_only_by_hash]
    observed = [WitnessedRecord(record, None, WriterProof.MAC) for record in sorted(seen - trusted)]
    return inferred + observed


def _infer_read(cards: WristbandsView, txn: Transaction, written: bytes) -> WitnessedRecord:
    """Reconstruct the record that a tap read, by undoing the tap on the record that it wrote."""
    after = decode_record(written)
    # A balance sync raises the chip by its amount, although it leaves the account as it is.
    chip_change_minor = txn.amount_minor if txn.operation == CORRECTED else txn.delta_minor
    debit_minor = max(0, -chip_change_minor)
    read = replace(
        after,
        seq=after.seq - 1,
        balance=after.balance - chip_change_minor,
        offline_spent=max(0, after.offline_spent - debit_minor),
        parent=cards.parent_read(after.card, txn),
        version=RECORD_VERSION,
    )
    return WitnessedRecord(read.encode(), None, inferred_hash=txn.consumed)
