"""Find the spending with a replaced wristband that the reissuing till did not know of (spec/money.md, "Charges")."""

from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from mesh.core.kinds import Operation
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.transaction import MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.formats.tap_labels import is_lowered
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.refunds import refunds_by_tap
from mesh.payments.views.wristbands.risk import SPENDING
from mesh.payments.views.wristbands.witnesses import Wristbands


class LatePurchase(NamedTuple):
    """Spending that the reissuing till did not know of, less its voids. A filled gap has no `tap` and no time."""

    tap: Transaction | None
    time_ms: int | None
    amount_minor: int
    is_own: bool
    """True if it is presumed to be the guest's. False if it came after the replacement, or is disputed."""
    is_in_doubt: bool = False
    """True if it may be a finder's, and nobody has decided whose it was. It can be presumed the guest's meanwhile."""
    record: bytes = b""

    @property
    def is_payout(self) -> bool:
        return self.tap is not None and self.tap.operation == Operation.PAYOUT


def find_late_purchases(
    cards: Wristbands, card: bytes, account: WristbandAccount, reissue: Transaction, replaced_ms: int
) -> Iterator[LatePurchase]:
    """Yield the debits that do not lead up to the record which `reissue` consumed at the time `replaced_ms`."""
    writers = {tap.written: tap for tap in (*account.uncounted, *account.history)}
    known_to_till = ancestry(reissue.consumed, writers)
    deducted = deducted_by_ledger(cards, card, account, reissue)
    decided = account.disputed.union(*(signed.body.own for signed in account.decisions if signed.body.kept))
    gaps = {signed.body.subject for signed in account.adjustments if signed.body.reason is Reason.MISSING_TAPS}
    starts_of_later_use = {reissue.consumed, *_gaps_after(reissue, gaps, cards, card, account)}

    def is_in_doubt(record: bytes, *, is_own: bool) -> bool:
        if not rules_of(cards.rules()).carries_over or record in decided:
            return False
        if not is_own:
            return True
        return not starts_of_later_use.isdisjoint(ancestry(record, writers))

    for record, amount_minor in sorted(_debits_by_record(account).items()):
        if amount_minor <= 0 or record in known_to_till:
            continue
        tap = None
        time_ms = None
        if record not in gaps:
            tap = writers[record]
            time_ms = cards.time_ms(card, tap)
        is_before_reissue = record in deducted or (time_ms or 0) < replaced_ms  # A gap has no time, so it is earlier.
        is_own = is_before_reissue and record not in account.disputed
        yield LatePurchase(
            tap=tap,
            time_ms=time_ms,
            amount_minor=amount_minor,
            is_own=is_own,
            is_in_doubt=is_in_doubt(record, is_own=is_own),
            record=record,
        )


def deducted_by_ledger(
    cards: Wristbands, card: bytes, account: WristbandAccount, reissue: Transaction
) -> frozenset[bytes]:
    """Return the records of the taps for which a metered till lowered a reissue. They precede it, whatever their times.

    They are the next ones on the chip, up to the first that leaves the amount which was moved.
    """
    if not is_lowered(reissue.tap_id):
        return frozenset()
    known_to_till = ancestry(reissue.consumed, {tap.written: tap for tap in (*account.uncounted, *account.history)})
    counted = {tap for tap in account.counted if tap.operation != MOVED_AWAY}
    known = {tap for tap in counted if tap.written in known_to_till}
    unknown = counted - known
    left_minor, records = sum(tap.delta_minor for tap in known), set[bytes]()
    for _, tap in sorted((decode_record(written).seq, tap) for tap, written in cards.taps(card) if tap in unknown):
        records.add(tap.written)
        left_minor += tap.delta_minor
        if left_minor == reissue.amount_minor:
            return frozenset(records)
    return frozenset()


def _debits_by_record(account: WristbandAccount) -> dict[bytes, int]:
    """Return what each purchase cost after its voids and refunds, with the taps that adjustments post."""
    spending = [tap for tap in account.counted if tap.operation in SPENDING]
    sale_records = {(tap.author, tap.tap_id): tap.written for tap in spending}
    refunded = refunds_by_tap(account)
    debits = {tap.written: -tap.delta_minor - refunded[tap.written] for tap in spending if not tap.voided}
    for tap in spending:
        if tap.voided:
            debits[sale_records[tap.author, tap.voided]] -= tap.amount_minor
    for signed in account.adjustments:
        if signed.body.posts_taps:
            debits[signed.body.subject] = -signed.body.wristband_minor
    return debits


def _gaps_after(
    reissue: Transaction, gaps: Collection[bytes], cards: Wristbands, card: bytes, account: WristbandAccount
) -> list[bytes]:
    """Return the gaps that follow the reissue's record. A gap breaks the chain of hashes, so the counters must tell."""
    if not gaps:
        return []
    seqs = {tap.written: decode_record(written).seq for tap, written in cards.taps(card)}
    seqs |= {signed.body.subject: signed.body.gap.last_seq for signed in account.adjustments if signed.body.gap}
    if reissue.consumed not in seqs:
        return []
    return [gap for gap in gaps if seqs[gap] > seqs[reissue.consumed]]


def ancestry(record: bytes, writers: Mapping[bytes, Transaction]) -> set[bytes]:
    """Return a record and those before it, as far back as their writers are known."""
    records = {record}
    while record in writers:
        record = writers[record].consumed
        if record in records:
            break
        records.add(record)
    return records
