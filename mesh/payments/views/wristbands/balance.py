"""The one computation of a wristband's balance, for readers, online checks, the office, carry-over and the totals.

A failed reader may lose the entries of its last taps, but the records that it signed remain on the wristbands, and
their amounts can be reconstructed (:mod:`.views.wristbands.gap_search`). For each gap that no adjustment fills:

* The amount is debited provisionally, until the entry arrives.
* Nothing is debited if the writer aborted the tap, because the guest was not served.
* Nothing is debited if a till or a manager has attributed the write, or the one before it, to someone else,
  or if a manager has disputed all missing writes.
* A top-up that a manager has credited is not credited again.
* A record with a MAC is never debited, because any device could have made it. Its writer can still abort it.
* If the amount is unknown, the signature invalid or the writer untrusted, the write is listed as missing and nothing is
  debited. A reissue then withholds the fall in the balance that such records show, and is limited to the balance of
  the newest record, so that money already spent is not moved.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from mesh.payments.entries.transaction import MOVED_AWAY
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.adjustments import credited_top_ups, settled_records
from mesh.payments.views.wristbands.gap_search import HistoryGap, search_history
from mesh.payments.views.wristbands.payouts import in_doubt_minor, paid_out_minor
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from mesh.payments.views.wristbands.replacements import replacements
from mesh.payments.views.wristbands.witnesses import WitnessedRecord, Wristbands


class WristbandBalance(NamedTuple):
    """The first four figures are equal unless entries are missing or untrusted. Each may be negative."""

    posted_minor: int
    apparent_minor: int
    """With every record believed. Readers go by this, so that a guest can spend a top-up that is in transit."""
    proven_minor: int
    """With unproven records counted only where they lower it. The totals count this as owed."""
    available_minor: int
    """The proven balance, less what untrusted entries have paid out or moved. Only this may leave the account."""
    provisional_minor: int
    unconfirmed_minor: int
    gaps: Sequence[HistoryGap]
    unproven: Sequence[HistoryGap]

    @property
    def exact_minor(self) -> int | None:
        """The available balance if every known write was posted, aborted or adjusted; otherwise None."""
        return self.available_minor if all(gap.is_filled or gap.is_cancelled for gap in self.gaps) else None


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
    account, gaps = account or cards.account(card), list(search_history(cards, card, witnesses, trusted_only=True))
    open_gaps = [gap for gap in gaps if not (gap.is_filled or gap.is_disputed or gap.is_cancelled)]
    provisional, withheld, unproven = list[int](), list[int](), list[HistoryGap]()
    for gap in (gap for gap in open_gaps if not _is_lone_abort(gap)):
        spent, credited = gap.amounts.spent_minor, gap.amounts.credited_minor
        if gap.is_aborted or gap.is_untrusted or gap.witness.log_key is None or spent is None or credited is None:
            fall = gap.posted_minor - gap.change_minor
            unproven.append(gap)
            withheld.append(max(0, fall) if gap.is_untrusted else fall)  # An untrusted top-up pays for nothing.
        else:
            provisional += [spent + min(0, gap.posted_minor), max(0, gap.posted_minor) - credited]
    provisional_minor, withheld_minor = _net_of_credited(provisional, account), _net_of_credited(withheld, account)
    posted = account.balance_minor
    apparent = posted - _net_of_credited([gap.posted_minor - gap.change_minor for gap in open_gaps], account)
    proven = posted - provisional_minor - max(0, withheld_minor)
    if unproven:
        on_chip = decode_record(newest_record({gap.data for gap in gaps} | cards.trusted_records(card))).balance
        cancelled = (gap for gap in gaps if gap.is_cancelled and rules_of(cards.rules()).restores_aborted_debits)
        on_chip += sum(max(0, -gap.change_minor) for gap in cancelled)
        proven = min(proven, on_chip + _not_on_chip_minor(account, gaps))
    available = proven - in_doubt_minor(account.payouts) - _spent_from_invalid_reissues(cards, card, into)
    unconfirmed_minor = max(0, -withheld_minor)
    return WristbandBalance(posted, apparent, proven, available, provisional_minor, unconfirmed_minor, gaps, unproven)


def direct_amounts(account: WristbandAccount) -> list[int]:
    """Return the adjusted and carried amounts that stand for no tap, so that the chip's balance lacks them."""
    adjusted = (one.body.wristband_minor for one in account.adjustments if not one.body.posts_taps)
    return [*adjusted, *(one.amount_minor for one in account.carried)]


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


def _not_on_chip_minor(account: WristbandAccount, gaps: Sequence[HistoryGap]) -> int:
    """Return an upper bound on the net amount by which the account exceeds its newest record for known reasons."""
    moved = sum(reissue.amount_minor for reissue in outgoing_reissues(account)) + paid_out_minor(account.payouts)
    disputed = (gap for gap in gaps if gap.is_disputed and not (gap.is_filled or _is_lone_abort(gap)))
    restored = sum(max(0, -gap.change_minor) for gap in disputed) + sum(credit.amount_minor for credit in account.borne)
    written_off = sum(gap.posted_minor - gap.change_minor for gap in gaps if gap.is_filled)
    direct = sum(direct_amounts(account))
    for_taps = sum(one.body.wristband_minor for one in account.adjustments if one.body.posts_taps)
    for_later_taps = max(0, for_taps - sum(gap.posted_minor for gap in gaps))
    return restored + written_off + direct + for_later_taps - moved


def _net_of_credited(debits: Sequence[int], account: WristbandAccount) -> int:
    """Sum unposted debits. The negative ones are top-ups, which count only as far as no manager has credited them."""
    credited = sum(credit.amount_minor for credit in account.borne if credit.is_top_up)
    credited += sum(credited_top_ups(account).values())
    return sum(debits) + min(credited, -sum(debit for debit in debits if debit < 0))


def newest_record(records: Iterable[bytes]) -> bytes:
    return max(records, key=lambda data: (decode_record(data).seq, data), default=b"")
