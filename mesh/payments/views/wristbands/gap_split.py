"""Divide a gap between sales and till operations (spec/adjustments.md, "What the office drafts").

Records show amounts, but not operations. A credit may be a void or a top-up, and a debit that empties the wristband a
sale or a cash payout. That makes no difference to the guest, but it does to traders.
"""

from collections.abc import Collection
from enum import StrEnum
from typing import NamedTuple

from mesh.core.kinds import Role
from mesh.payments.views.wristbands.gap_search import HistoryGap


class CountAs(StrEnum):
    """The manager's choice for ambiguous amounts."""

    SALES = "sales"
    """Sales, voids and refunds."""
    CASH = "cash"
    """Top-ups and cash payouts."""
    TICKET = "ticket"
    """Ticket credit, for which the till took no money."""
    DEPOSITS = "deposits"
    """Returned deposits, and sales."""


class GapSplit(NamedTuple):
    sales_minor: int
    """Sales less voids."""
    top_ups_minor: int
    """Top-ups less cash payouts."""
    is_guess: bool = False
    """True if an amount is ambiguous, and the manager has not chosen how it counts."""
    returns_minor: int = 0
    """Returned deposits, which the organiser bears."""


def split_gap(
    gap: HistoryGap,
    roles: Collection[Role],
    other_roles: Collection[Role],
    *,
    voidable_minor: Collection[int],
    credited_minor: int,
    is_payout_likely: bool,
    count_as: CountAs | None,
) -> GapSplit:
    """Return the net amounts of a gap.

    For example, a reader wrote last in a gap that has debits of 12.00, and a till is lost too. A credit of 5.00 fits a
    sale, so it is guessed to be a void: sales are 7.00. A credit of 20.00 does not: sales are 12.00, and top-ups 20.00.

    Args:
        roles: Those of its last writer.
        other_roles: Those of the devices that may have made its earlier writes.
        voidable_minor: The amounts of the last writer's known sales to this wristband.
        credited_minor: What a manager has credited for lost top-ups.
        is_payout_likely: Whether a debit that empties the wristband at a till is guessed to be a payout, or a sale.
    """
    possible_roles = {*roles, *other_roles}
    if Role.TILL not in possible_roles:
        return GapSplit(sales_minor=-gap.change_minor, top_ups_minor=0)
    if Role.READER not in possible_roles:
        return GapSplit(sales_minor=0, top_ups_minor=gap.change_minor)

    credit_minor = _credit_minor(gap, credited_minor)
    debit_minor = credit_minor - gap.change_minor
    is_till = Role.TILL in roles
    fits_a_sale = credit_minor in voidable_minor or credit_minor <= debit_minor
    has_credit_after_issue = credit_minor > 0 and not gap.begins_blank
    may_be_void = has_credit_after_issue and (fits_a_sale or not is_till)
    may_be_payout = is_till and debit_minor > 0 and gap.record.balance == 0

    if count_as is None:
        is_void = may_be_void and fits_a_sale and not is_till
        is_payout = may_be_payout and is_payout_likely
        is_guess = may_be_void or may_be_payout
    else:
        is_void = may_be_void and count_as is CountAs.SALES
        is_payout = may_be_payout and count_as not in {CountAs.SALES, CountAs.DEPOSITS}
        is_guess = False

    voided_minor = credit_minor if is_void else 0
    paid_out_minor = debit_minor if is_payout else 0
    sold_minor = debit_minor - paid_out_minor
    paid_in_minor = credit_minor - voided_minor
    return GapSplit(
        sales_minor=sold_minor - voided_minor, top_ups_minor=paid_in_minor - paid_out_minor, is_guess=is_guess
    )


def _credit_minor(gap: HistoryGap, credited_by_manager_minor: int) -> int:
    """Return the sum of a gap's credits. If that is unknown, purchases may hide a top-up that a manager credited."""
    if gap.amounts.credited_minor is None and gap.writes > 1:
        return max(gap.credit_minor, credited_by_manager_minor)
    return gap.credit_minor


def split_returns(
    gap: HistoryGap,
    split: GapSplit,
    deposits_minor: Collection[int],
    *,
    voidable_minor: Collection[int],
    has_lost_till: bool,
    count_as: CountAs | None,
) -> GapSplit:
    """Revise the split of a bar's gap if its credit is for returned deposits, which have these prices.

    A void costs the trader, and a return the organiser. For example, a cup's deposit is 2.00, and the bar has sold to
    this wristband for 4.00 and for 5.00. A credit of 5.00 remains a void. One of 4.00 is guessed to be two cups. One of
    10.00 exceeds those sales, so it is returned deposits. That is no guess, unless a till may have written in the gap.
    """
    credit_minor = gap.credit_minor or max(0, gap.change_minor)
    if not credit_minor or gap.begins_blank or gap.is_disputed:
        return split
    debit_minor = credit_minor - gap.change_minor
    may_be_void = credit_minor <= debit_minor + sum(voidable_minor)
    may_be_top_up = split.top_ups_minor > 0

    is_guess = split.is_guess
    match count_as:
        case None:
            equals_a_sale = credit_minor in {debit_minor, *voidable_minor}
            fits_deposits = any(credit_minor % price_minor == 0 for price_minor in deposits_minor)
            is_void = equals_a_sale and not fits_deposits
            is_top_up = has_lost_till and may_be_top_up
            is_return = not (is_void or is_top_up)
            is_guess = is_guess or may_be_void
        case CountAs.DEPOSITS:
            is_return = True
        case CountAs.SALES:
            is_return = not may_be_void
        case _:  # Cash, or a ticket's credit.
            is_return = not may_be_top_up
    if not is_return:
        return split
    return GapSplit(sales_minor=debit_minor, top_ups_minor=0, is_guess=is_guess, returns_minor=credit_minor)
