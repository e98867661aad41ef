"""Reconstruct the amounts of wristband writes whose log entries are missing.

A wristband record has a write counter (`seq`), the balance, and the amount spent since its offline limits were last
renewed. The totals of a *gap* between two known records therefore follow from the records alone::

    spent = difference of offline_spent        credited = difference of balance + spent

* A gap of one write lies between a record and its parent. Its amount is exact, and protected by the parent hash.
* A longer gap starts at the nearest known earlier record. Its totals are exact, but the individual amounts, and all
  writers except the last, are unknown. A dishonest reader can distort such a gap.
* The amounts are unknown if the offline limits were renewed within a longer gap, or if the records do not form a single
  chain (a clone, or a dishonest reader).
* Writes after the last known record leave no gap and cannot be detected.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import Final, NamedTuple

from msgspec import Struct

from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import NO_PARENT, WristbandRecord, is_parent, record_hash


class KnownRecord(NamedTuple):
    """A wristband record that is known to have been written. `hash` is a 16-byte prefix."""

    hash: bytes
    seq: int
    balance: int
    spent: int
    parent: bytes
    allowance_seq: int = 1
    """The seq at which `spent` was last reset; 1 if it never was."""


BLANK_WRISTBAND: Final = KnownRecord(bytes(HASH_PREFIX_BYTES), 0, 0, 0, NO_PARENT)


class Gap(Struct, frozen=True):
    """Consecutive writes to one wristband, `first_seq` to `last_seq` inclusive, that have no log entries."""

    first_seq: int
    last_seq: int
    spent_minor: int | None
    """None if the records do not determine the amounts. Only the last write is then certain."""
    credited_minor: int | None

    @property
    def writes(self) -> int:
        return self.last_seq - self.first_seq + 1


def known_record(record: WristbandRecord) -> KnownRecord:
    return KnownRecord(
        record_hash(record.encode())[:HASH_PREFIX_BYTES],
        record.seq,
        record.balance,
        record.offline_spent,
        record.parent,
        record.allowance_seq,
    )


def gap_ending_at(shown: KnownRecord, known: Collection[KnownRecord]) -> Gap:
    """Return the gap whose last write produced the record `shown`. `known` are the same wristband's known records.

    In writes 2 to 4 below, the balance fell by 7.00 although 12.00 was spent, so 5.00 was credited:

    >>> issued = KnownRecord(b"a" * 16, seq=1, balance=5000, spent=0, parent=NO_PARENT)
    >>> shown = KnownRecord(b"d" * 16, seq=4, balance=4300, spent=1200, parent=b"c" * 8)
    >>> gap_ending_at(shown, [issued, shown])
    Gap(first_seq=2, last_seq=4, spent_minor=1200, credited_minor=500)
    """
    unknown = Gap(shown.seq, shown.seq, None, None)
    if shown.seq <= BLANK_WRISTBAND.seq:
        return unknown
    earlier = [BLANK_WRISTBAND, *(record for record in known if record.seq < shown.seq)]
    nearest_seq = max(record.seq for record in earlier)
    nearest = [record for record in earlier if record.seq == nearest_seq]
    is_single_write = nearest_seq == shown.seq - 1
    if is_single_write:
        nearest = [record for record in nearest if is_parent(shown.parent, record.hash)]
    elif not _is_linear(known):
        return unknown
    if len(nearest) != 1:
        return unknown
    (before,) = nearest
    if is_single_write:
        spent = max(0, before.balance - shown.balance)
        if shown.spent not in {before.spent + spent, spent}:  # The second applies if this write renewed the limits.
            return unknown
    else:
        were_limits_renewed = shown.allowance_seq > max(before.allowance_seq, 1)
        if were_limits_renewed:
            return unknown
        spent = shown.spent - before.spent
    credited = shown.balance - before.balance + spent
    if spent < 0 or credited < 0:
        return unknown
    return Gap(before.seq + 1, shown.seq, spent, credited)


def counted_debits(shown: KnownRecord, known: Iterable[KnownRecord]) -> int:
    """Return the debits that `shown` counts for the gap that it ends, even if a clone or a renewal hides the totals.

    The record counts all debits since the limits were renewed. Only a record from after that renewal can have some too.
    Below, the limits were renewed within the gap, and 12.00 was spent afterwards:

    >>> issued = KnownRecord(b"a" * 16, seq=1, balance=5000, spent=0, parent=NO_PARENT)
    >>> shown = KnownRecord(b"e" * 16, seq=5, balance=5300, spent=1200, parent=b"d" * 8, allowance_seq=2)
    >>> counted_debits(shown, [issued, shown])
    1200
    """
    since_renewal = (record for record in known if shown.allowance_seq == record.allowance_seq < record.seq < shown.seq)
    return shown.spent - record_before(shown, (record for record in since_renewal if record.spent <= shown.spent)).spent


def balance_fall(shown: KnownRecord, known: Iterable[KnownRecord]) -> int:
    """Return the net amount by which the balance fell in the gap that ends at `shown`; negative if it rose."""
    return record_before(shown, known).balance - shown.balance


def overstated_fall(shown: KnownRecord, known: Collection[KnownRecord]) -> int:
    """Return by how much :func:`balance_fall` is too high, or too low, because it begins at a clone's record.

    If the gap's first write renewed the limits, the balance cannot have fallen by more than `shown` has spent.
    """
    renewed_seq = shown.allowance_seq
    starts = [record for record in known if record.seq == renewed_seq]
    # A later record that lacks this renewal is on another copy.
    is_renewal_known = any(record.allowance_seq == renewed_seq < record.seq < shown.seq for record in known)
    if len(starts) < 2 or is_renewal_known or renewed_seq >= shown.seq - 1:
        return 0
    before = record_before(shown, known)
    if is_parent(shown.parent, before.hash):
        return 0
    fitting = [record for record in starts if record.balance - shown.balance <= shown.spent]
    # It would take a further copy for the gap to begin at a record that has another child.
    childless = [record for record in fitting if not _has_child(record, known)]
    return before.balance - max((record.balance for record in childless or fitting), default=before.balance)


def rival_debits(shown: KnownRecord, known: Collection[KnownRecord]) -> dict[bytes, int]:
    """Map the last record of each copy that can have led to `shown` to the debits which the gap would then have.

    Below, the gap has three writes for 11.00 after the first copy's record, or two for 4.00 after the second's:

    >>> issued = KnownRecord(b"a" * 16, seq=1, balance=5000, spent=0, parent=NO_PARENT)
    >>> first = KnownRecord(b"b" * 16, seq=2, balance=4500, spent=500, parent=b"a" * 8)
    >>> twin = KnownRecord(b"c" * 16, seq=2, balance=4000, spent=1000, parent=b"a" * 8)
    >>> second = KnownRecord(b"d" * 16, seq=3, balance=3800, spent=1200, parent=b"c" * 8)
    >>> shown = KnownRecord(b"f" * 16, seq=5, balance=3400, spent=1600, parent=b"e" * 8)
    >>> rival_debits(shown, [issued, first, twin, second, shown])[first.hash]
    1100
    """
    by_seq = defaultdict[int, list[KnownRecord]](list)
    for record in (BLANK_WRISTBAND, *known):
        by_seq[record.seq].append(record)

    def has_parent(record: KnownRecord) -> bool:
        return any(is_parent(record.parent, other.hash) for other in by_seq[record.seq - 1])

    def is_last_of_copy(record: KnownRecord) -> bool:
        return len(by_seq[record.seq]) > 1 and not _has_child(record, by_seq[record.seq + 1])

    if has_parent(shown):
        return {}
    # An earlier gap has the same doubt, and a copy can have continued with only one of the two.
    first_seq = max((record.seq for record in known if record.seq < shown.seq and not has_parent(record)), default=0)
    debits = {}
    for start in (record for record in known if first_seq <= record.seq < shown.seq - 1 and is_last_of_copy(record)):
        # Only a gap's first write can renew the limits.
        spent_before = {start.allowance_seq: start.spent, start.seq: 0}.get(shown.allowance_seq)
        if spent_before is not None and shown.spent - spent_before >= max(0, start.balance - shown.balance):
            debits[start.hash] = shown.spent - spent_before
    return debits


def without_continued(
    shown: KnownRecord, branch: Collection[KnownRecord], known: Collection[KnownRecord]
) -> Collection[KnownRecord]:
    """Leave out a gap's possible starts that a known write follows, if another fits. They would take a third copy."""
    start_seq = record_before(shown, branch).seq
    starts = {record for record in branch if record.seq == start_seq < shown.seq - 1}
    continued = {record for record in starts if _has_child(record, known)}
    if any(start.balance - shown.balance <= counted_debits(shown, [start]) for start in starts - continued):
        return [record for record in branch if record not in continued]
    return branch


def without_disowned(
    shown: KnownRecord, known: Collection[KnownRecord], disowned: Collection[bytes]
) -> Collection[KnownRecord]:
    """Leave out the records that were someone else's, if the guest's own history can continue with this gap."""
    own = [record for record in known if record.hash not in disowned]
    start = record_before(shown, own)
    is_parent_known = any(is_parent(shown.parent, record.hash) for record in known)
    lacks_renewal = start.allowance_seq < shown.allowance_seq < start.seq
    if is_parent_known or _has_child(start, known) or lacks_renewal or start.seq >= shown.seq - 1:
        return known
    # Unless a later write renewed the limits, the balance cannot have fallen by more than the counted debits.
    fits = shown.allowance_seq > start.seq or start.balance - shown.balance <= counted_debits(shown, own)
    return own if fits else known


def record_before(shown: KnownRecord, known: Iterable[KnownRecord]) -> KnownRecord:
    """Return a record's parent or, if that is unknown, the richest of the nearest earlier records."""
    earlier = [BLANK_WRISTBAND, *(record for record in known if record.seq < shown.seq)]
    return max(earlier, key=lambda record: (is_parent(shown.parent, record.hash), record.seq, record.balance))


def _has_child(record: KnownRecord, known: Iterable[KnownRecord]) -> bool:
    return any(is_parent(other.parent, record.hash) for other in known)


def _is_linear(known: Collection[KnownRecord]) -> bool:
    """Return True if the records have distinct seqs, and consecutive ones are linked by their parent hashes."""
    by_seq: dict[int, KnownRecord] = {0: BLANK_WRISTBAND}
    for record in known:
        if by_seq.setdefault(record.seq, record) != record:
            return False
    return all(
        record.seq - 1 not in by_seq or is_parent(record.parent, by_seq[record.seq - 1].hash)
        for record in by_seq.values()
    )


def balance_last_seen(known: Collection[KnownRecord]) -> int:
    """Return the balance of the newest known record (the highest if several tie), or 0 without records."""
    last_seq = max((record.seq for record in known), default=0)
    return max((record.balance for record in known if record.seq == last_seq), default=0)
