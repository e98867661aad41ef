"""The one computation of a wristband's balance, for readers, online checks, the office, carry-over and the totals.

A failed reader may lose the entries of its last taps, but the records that it signed remain on the wristbands, and
their amounts can be reconstructed (:mod:`.views.wristbands.gap_search`). For each gap that no adjustment fills:

* The amount is debited provisionally, until the entry arrives.
* Nothing is debited if the writer aborted the tap, because the guest was not served.
* Nothing is debited if a till or a manager has attributed the write, or the one before it, to someone else,
  or if a manager has disputed all missing writes.
* A top-up that a manager has credited is not credited again.
* A record with a MAC is never debited provisionally, because any device could have made it. Such unproven records are
  netted: a net debit lowers the proven balance, and a net credit is unconfirmed. Their writers can still abort them.
* If the amount is unknown, the signature invalid or the writer untrusted, the write is listed as missing and nothing is
  debited provisionally. It is unproven too, and an untrusted top-up counts as zero.
* With any unproven record, the newest record also limits the proven balance, so that money already spent is not moved.

For example, 100.00 is posted, and the wristband's last record has no entry (spec/money.md, "Balances"):

| That record shows | Apparent | Proven | Provisional | Unconfirmed |
|---|---|---|---|---|
| a sale of 30.00, with a trusted signature | 70.00 | 70.00 | 30.00 | 0.00 |
| the same, unproven | 70.00 | 70.00 | 0.00 | 0.00 |
| a top-up of 50.00, with a trusted signature | 150.00 | 150.00 | -50.00 | 0.00 |
| the same, unproven | 150.00 | 100.00 | 0.00 | 50.00 |
"""

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from mesh.payments.entries.transaction import MOVED_AWAY
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.adjustments import credited_top_ups, settled_records
from mesh.payments.views.wristbands.gap_search import HistoryGap, is_trusted_but_aborted, search_history
from mesh.payments.views.wristbands.payouts import in_doubt_minor, paid_out_minor
from mesh.payments.views.wristbands.reimbursements import gross_debit
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from mesh.payments.views.wristbands.replacements import replacements
from mesh.payments.views.wristbands.witnesses import WitnessedRecord, Wristbands


class WristbandBalance(NamedTuple):
    """The first four figures are equal unless entries are missing or untrusted. Each may be negative."""

    posted_minor: int
    apparent_minor: int
    """With every record believed. Readers go by this, so that a guest can spend a top-up that is in transit."""
    proven_minor: int
    """With the sum of the unproven records counted only if it lowers the balance. The totals count this as owed."""
    available_minor: int
    """The proven balance, less what untrusted entries have paid out or moved. Only this may leave the account."""
    provisional_minor: int
    """The net debit that signed records prove, and that is not posted yet."""
    unconfirmed_minor: int
    """The net credit that only unproven records show. It is not part of the proven balance."""
    gaps: Sequence[HistoryGap]
    unproven: Sequence[HistoryGap]
    in_doubt_minor: int
    """The payouts that an untrusted manager may have made. This and the next amount are proven, but not available."""
    invalid_replacements_minor: int

    @property
    def exact_minor(self) -> int | None:
        """The available balance if every known write was posted, aborted or adjusted; otherwise None."""
        return self.available_minor if all(gap.is_filled or gap.is_cancelled for gap in self.gaps) else None


class _GapDebits(NamedTuple):
    """What the open gaps would take from the posted balance. A negative amount is a net credit."""

    apparent_minor: int
    """For all of them."""
    provisional_minor: int
    """For those whose amounts a trusted signature proves."""
    unproven_minor: int
    unproven_gaps: list[HistoryGap]


def compute_balance(
    cards: Wristbands,
    card: bytes,
    witnesses: Collection[WitnessedRecord] = (),
    account: WristbandAccount | None = None,
    into: bytes = b"",
) -> WristbandBalance:
    """Compute a balance from the entries, and from the records that were seen without one.

    Carry-over passes the `account` that it is building, and the replacement that the balance moves `into`.
    """
    account = account or cards.account(card)
    gaps = list(search_history(cards, card, witnesses, trusted_only=True))
    debits = _sum_open_gaps(gaps, account)
    # Any device could have made an unproven record, so together they can lower the balance, but not raise it.
    withheld_minor = max(0, debits.unproven_minor)
    proven_minor = account.balance_minor - debits.provisional_minor - withheld_minor
    if debits.unproven_gaps:
        ceiling_minor = _on_chip_minor(cards, card, account, gaps) + _not_on_chip_minor(account, gaps)
        proven_minor = min(proven_minor, ceiling_minor)
    doubtful_payouts_minor = in_doubt_minor(account.payouts)
    invalid_replacements_minor = _spent_from_invalid_reissues(cards, card, but_for=into)
    possibly_paid_minor = doubtful_payouts_minor + invalid_replacements_minor
    return WristbandBalance(
        posted_minor=account.balance_minor,
        apparent_minor=account.balance_minor - debits.apparent_minor,
        proven_minor=proven_minor,
        available_minor=proven_minor - possibly_paid_minor,
        provisional_minor=debits.provisional_minor,
        unconfirmed_minor=max(0, -debits.unproven_minor),
        gaps=gaps,
        unproven=debits.unproven_gaps,
        in_doubt_minor=doubtful_payouts_minor,
        invalid_replacements_minor=invalid_replacements_minor,
    )


def _sum_open_gaps(gaps: Iterable[HistoryGap], account: WristbandAccount) -> _GapDebits:
    apparent_debits: list[int] = []
    proven_debits: list[int] = []
    unproven_debits: list[int] = []
    unproven_gaps: list[HistoryGap] = []
    for gap in gaps:
        if gap.is_filled or gap.is_disputed or gap.is_cancelled:
            continue
        debit_minor = _unposted_debit_minor(gap)
        apparent_debits.append(debit_minor)
        if _is_lone_abort(gap):
            continue
        if proven := _proven_debits(gap):
            proven_debits += proven
            continue
        if gap.is_untrusted:
            debit_minor = max(0, debit_minor)  # An untrusted top-up pays for nothing.
        unproven_debits.append(debit_minor)
        unproven_gaps.append(gap)
    credited_minor = _credited_top_ups_minor(account)
    return _GapDebits(
        apparent_minor=_net_of_credited(apparent_debits, credited_minor),
        provisional_minor=_net_of_credited(proven_debits, credited_minor),
        unproven_minor=_net_of_credited(unproven_debits, credited_minor),
        unproven_gaps=unproven_gaps,
    )


def _unposted_debit_minor(gap: HistoryGap) -> int:
    """Return the fall in the chip's balance across a gap, less what adjustments have debited for it."""
    return gap.posted_minor - gap.change_minor


def _proven_debits(gap: HistoryGap) -> list[int]:
    """Return a gap's unposted spending, and its unposted top-ups as a negative debit. Empty if they are unproven."""
    has_trusted_signature = gap.witness.log_key is not None
    if gap.is_aborted or gap.is_untrusted or not has_trusted_signature:
        return []
    if gap.amounts.spent_minor is None or gap.amounts.credited_minor is None:
        return []
    posted_debit_minor = max(0, -gap.posted_minor)
    posted_credit_minor = max(0, gap.posted_minor)
    spending_minor = gap.amounts.spent_minor - posted_debit_minor
    top_ups_minor = gap.amounts.credited_minor - posted_credit_minor
    return [spending_minor, -top_ups_minor]


def direct_amounts(account: WristbandAccount) -> list[int]:
    """Return the adjusted and carried amounts that stand for no tap, so that the chip's balance lacks them."""
    adjusted = (signed.body.wristband_minor for signed in account.adjustments if not signed.body.posts_taps)
    return [*adjusted, *(carried.amount_minor for carried in account.carried)]


def _spent_from_invalid_reissues(cards: Wristbands, card: bytes, but_for: bytes) -> int:
    """Sum the overdrafts of the replacements whose reissue has become invalid, until a manager decides who pays."""
    account = cards.own_account(card)
    decided = settled_records(account) if rules_of(cards.rules()).charges_all_debits else ()
    invalid = [txn for txn in account.uncounted if txn.operation == MOVED_AWAY and txn.written not in decided]
    others = (new for new in replacements(cards, card, invalid) if new != but_for)
    return sum(max(0, -cards.own_account(new).balance_minor) for new in others)


def _is_lone_abort(gap: HistoryGap) -> bool:
    """Return True if the last write was aborted, and the records prove no other."""
    return gap.is_aborted and gap.amounts.writes == 1


def _on_chip_minor(cards: Wristbands, card: bytes, account: WristbandAccount, gaps: Sequence[HistoryGap]) -> int:
    """Return the newest record's balance, plus the debits that it shows although their writers aborted them."""
    newest = newest_record({gap.data for gap in gaps} | cards.trusted_records(card))
    balance_minor = decode_record(newest).balance
    rules = rules_of(cards.rules())
    if rules.restores_aborted_debits:
        balance_minor += sum(max(0, -gap.change_minor) for gap in gaps if gap.is_cancelled)
    if rules.restores_aborted_taps:
        balance_minor += gross_debit(tap for tap in account.uncounted if is_trusted_but_aborted(cards, tap))
    return balance_minor


def _not_on_chip_minor(account: WristbandAccount, gaps: Sequence[HistoryGap]) -> int:
    """Return an upper bound on the net amount by which the account exceeds its newest record for known reasons."""
    # Spending that the chip may show, but that the guest does not pay for.
    disputed_gaps = (gap for gap in gaps if gap.is_disputed and not (gap.is_filled or _is_lone_abort(gap)))
    disputed_minor = sum(max(0, -gap.change_minor) for gap in disputed_gaps)
    reimbursed_minor = sum(credit.amount_minor for credit in account.borne)
    written_off_minor = sum(_unposted_debit_minor(gap) for gap in gaps if gap.is_filled)

    # Changes to the account that no known record shows.
    direct_minor = sum(direct_amounts(account))
    adjusted_taps_minor = sum(signed.body.wristband_minor for signed in account.adjustments if signed.body.posts_taps)
    later_credits_minor = max(0, adjusted_taps_minor - sum(gap.posted_minor for gap in gaps))
    reissued_minor = sum(reissue.amount_minor for reissue in outgoing_reissues(account))

    added_minor = disputed_minor + reimbursed_minor + written_off_minor + direct_minor + later_credits_minor
    return added_minor - reissued_minor - paid_out_minor(account.payouts)


def _credited_top_ups_minor(account: WristbandAccount) -> int:
    """Sum the top-ups without an entry that managers have credited (spec/money.md, "Top-up credits")."""
    missing_minor = sum(credit.amount_minor for credit in account.borne if credit.is_top_up)
    unfinished_minor = sum(credited_top_ups(account).values())
    return missing_minor + unfinished_minor


def _net_of_credited(debits: Sequence[int], credited_minor: int) -> int:
    """Sum unposted debits. The negative ones are top-ups, which count only as far as no manager has credited them.

    >>> _net_of_credited([3000, -5000], credited_minor=0)
    -2000
    >>> _net_of_credited([3000, -5000], credited_minor=5000)
    3000
    """
    top_ups_minor = sum(-debit for debit in debits if debit < 0)
    already_posted_minor = min(credited_minor, top_ups_minor)
    return sum(debits) + already_posted_minor


def newest_record(records: Iterable[bytes]) -> bytes:
    return max(records, key=lambda data: (decode_record(data).seq, data), default=b"")
