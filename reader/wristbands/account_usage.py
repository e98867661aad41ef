"""What a reader's stored entries say about a wristband's use of its offline limits.

The counters on a chip are copied with the chip, so each copy would get the limits anew. The entries are not: they show
the debits of every copy that this reader has served or heard of.
"""

from collections.abc import Callable
from itertools import pairwise
from typing import Final, NamedTuple

from mesh.core.kinds import Operation
from mesh.payments.entries.transaction import CORRECTED, HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import WristbandRecord, decode_record, is_parent, reader_field, record_hash
from mesh.payments.views.wristbands.carry import has_reissue
from mesh.payments.views.wristbands.gap_search import HistoryGap
from mesh.payments.views.wristbands.replacements import with_predecessors
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.values import replace
from reader.wristbands.unlogged_records import balance_at_reader, held_on_chip_minor

_DEBITS: Final = frozenset({Operation.SALE, Operation.PAYOUT, CORRECTED})
"""A correction stands for the torn sales that it undoes, which have no entries."""


class _Write(NamedTuple):
    record: WristbandRecord
    debit_minor: int


def unsettled_debits(cards: WristbandsView, card: bytes, is_settled: Callable[[bytes, int], bool]) -> list[int]:
    """Return the amounts of the unsettled sales and payouts of a wristband, and of all those that it replaced.

    `is_settled` takes a log id and a seq. As on the chip, a sale still counts after it was voided, aborted or
    corrected. Otherwise a thief could raise a copy's counter for free, until :func:`fits_history` accepts it elsewhere.
    """
    debits = [cards.ref(member, txn) for member in with_predecessors(cards, card) for txn in _debits(cards, member)]
    return [debit.amount_minor for debit in debits if not is_settled(debit.log_id, debit.seq)]


def unsettled_in_record_minor(
    cards: WristbandsView, presented: WristbandRecord, is_settled: Callable[[bytes, int], bool]
) -> int:
    """Return the sum of the unsettled debits from which an unbroken chain of valid taps leads to this record.

    A debit before a gap does not count, even if it fits the history: it may be a copy's.
    """
    card = presented.card
    writers = {txn.written: txn for txn in cards.account(card).counted if txn.operation != MOVED_AWAY}
    debits = []
    ancestor = record_hash(presented.encode())[:HASH_PREFIX_BYTES]
    while ancestor in writers:
        txn = writers.pop(ancestor)
        if txn.operation in _DEBITS:
            debits.append(cards.ref(card, txn))
        ancestor = txn.consumed
    return sum(debit.amount_minor for debit in debits if not is_settled(debit.log_id, debit.seq))


def _debits(cards: WristbandsView, card: bytes) -> list[Transaction]:
    account = cards.account(card)
    taps = (*account.counted, *filter(cards.is_aborted, account.uncounted))
    return [txn for txn in taps if txn.operation in _DEBITS]


def deducted_minor(cards: WristbandsView, presented: WristbandRecord) -> int:
    """Return the part of a record's balance that its account lacks, after adjustments and cancelled top-ups."""
    return min(presented.balance, _excess_minor(cards, presented))


def deduction_at(cards: WristbandsView, earlier: WristbandRecord) -> int:
    """Like :func:`deducted_minor`, for a record that other taps may have followed."""
    records = (earlier, *map(decode_record, sorted(cards.trusted_records(earlier.card))))
    newest = max(records, key=lambda record: record.seq)
    return min(earlier.balance, _excess_minor(cards, newest))


def usable_after(
    cards: WristbandsView, read: WristbandRecord | None, written: WristbandRecord, held_minor: int = 0
) -> int:
    """Return what can be spent after a tap, whether or not the views have its entry yet."""
    if not held_minor and _changes_only_by_taps(cards, written.card):
        return written.balance
    # A tap changes the record and the account alike, and an unknown record would cost a search for gaps.
    known = written if read is None or _is_known(cards, written) else read
    return max(0, written.balance - _excess_minor(cards, known) - held_on_chip_minor(cards, known, held_minor))


def shortfall_after(cards: WristbandsView, read: WristbandRecord, written: WristbandRecord) -> int:
    """Return what a chip shows too little after a tap, if the record that it read belongs to a cancelled one."""
    if not cards.given_up_by(record_hash(read.encode())[:HASH_PREFIX_BYTES]):
        return 0  # The usual tap has no time for a search for gaps.
    known = written if _is_known(cards, written) else read
    return max(0, (balance_at_reader(cards, known).exact_minor or 0) - known.balance)


def _is_known(cards: WristbandsView, record: WristbandRecord) -> bool:
    """Return True if a valid tap read or wrote this record, or a device has logged it."""
    digest = record_hash(record.encode())[:HASH_PREFIX_BYTES]
    if any(digest in (txn.consumed, txn.written) for txn in cards.account(record.card).counted):
        return True
    return any(record_hash(seen).startswith(digest) for seen in cards.seen_records(record.card))


def _excess_minor(cards: WristbandsView, record: WristbandRecord) -> int:
    """Return what a record shows above the apparent balance of its account (spec/money.md, "Balances")."""
    if _changes_only_by_taps(cards, record.card) and not _may_have_unproven_copy(cards, record.card):
        return 0
    return max(0, record.balance - balance_at_reader(cards, record).apparent_minor)


def _may_have_unproven_copy(cards: WristbandsView, card: bytes) -> bool:
    """Return True if a logged record lacks its tap. It may show that a copy has spent, although no case is open."""
    return bool(cards.seen_records(card)) and not cards.account(card).conflicts


def _changes_only_by_taps(cards: WristbandsView, card: bytes) -> bool:
    """Return True if no adjustment, carry-over or aborted credit can have left the account below the chip."""
    account = cards.account(card)
    return not (account.adjustments or has_reissue(account.counted) or cards.has_aborted_credit(card))


def is_excess_suspect(cards: WristbandsView, presented: WristbandRecord) -> bool:
    """Return True if a balance above the known account may have another cause than a top-up in transit.

    The causes are a credit that is invalid or aborted, and a copy (spec/check.md, "Limits of the account").
    """
    account = cards.account(presented.card)
    posted = {txn.written for txn in account.counted}
    posted |= {signed.body.subject for signed in account.adjustments if signed.body.wristband_minor > 0}
    has_invalid_credit = any(txn.delta_minor > 0 and txn.written not in posted for txn in account.uncounted)
    return has_invalid_credit or not fits_history(cards, presented) or _may_show_aborted_credit(cards, presented)


def _may_show_aborted_credit(cards: WristbandsView, presented: WristbandRecord) -> bool:
    """Return True if a credit of this wristband was aborted, and its history does not rule out such money.

    The venue has returned an aborted credit, but a copy may show it. Each partition that does not know of the abort
    lets that copy spend the ceiling. `tapmesh exposure` leaves out one partition, so that of the aborting device must
    accept no such credit, not even another till's. It has all of that device's entries, and so loses nothing if only
    the unlogged credits of that device are believed.

    Suppose that a till aborts a top-up of 20.00, and later takes 50.00. A cut-off bar that knows only of the abort
    accepts the 50.00 if it sees that this till wrote them onto a known record. It does not if another till wrote them.
    """
    aborters = cards.credits_aborted_by(presented.card)
    if not aborters:
        return False
    for gap in balance_at_reader(cards, presented).gaps:
        if not gap.is_change_exact:
            return True
        if gap.change_minor <= 0:
            continue
        if gap.writes > 1 or gap.is_aborted:  # A longer gap may hide the aborted write.
            return True
        if not all(_is_written_by(gap, aborter, presented.version) for aborter in aborters):
            return True
    return False


def _is_written_by(gap: HistoryGap, key_id: bytes, version: int) -> bool:
    """Test who made a gap's last write. If only the next tap shows that record, its hash is the only evidence."""
    candidate = replace(decode_record(gap.data), reader=reader_field(version, key_id), version=version)
    return record_hash(candidate.encode()).startswith(gap.record.hash)


def fits_history(cards: WristbandsView, presented: WristbandRecord) -> bool:
    """Return True if one chip could have held every validly written record, and then the presented one.

    This exposes copies whose double spend cannot be proven yet, because the entries that link them are missing.
    """
    counted = {txn for txn in cards.account(presented.card).counted if txn.operation != MOVED_AWAY}
    writes = [
        _Write(decode_record(written), max(0, -txn.delta_minor))
        for txn, written in cards.taps(presented.card)
        if txn in counted
    ]
    writes.sort(key=lambda write: write.record.seq)
    if not writes or writes[-1].record != presented:
        writes.append(_Write(presented, 0))
    return all(_may_follow(earlier.record, later) for earlier, later in pairwise(writes))


def _may_follow(earlier: WristbandRecord, write: _Write) -> bool:
    """Return True if one chip could have held `earlier`, and then the written record."""
    later = write.record
    if later.seq <= earlier.seq:
        return False
    if later.seq == earlier.seq + 1:
        return is_parent(later.parent, record_hash(earlier.encode()))
    # The records between them are missing, so only the offline counters can contradict each other.
    was_renewed = later.allowance_seq != earlier.allowance_seq
    if was_renewed:
        return later.allowance_seq >= earlier.seq  # Otherwise `earlier` would show that renewal too.
    return later.offline_spent >= earlier.offline_spent + write.debit_minor
