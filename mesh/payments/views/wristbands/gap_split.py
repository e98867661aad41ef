"""Divide a gap between sales and till operations (docs/spec/adjustments.md).

Records show amounts, but not operations. A credit may be a void or a top-up, and a debit that empties the wristband a
sale or a cash payout. That makes no difference to the guest, but it does to traders.
"""

from __future__ import annotations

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
    top_ups_minor: int
    is_guess: bool = False
    returns_minor: int = 0
    """Returned deposits, which the organiser bears."""


def split_gap(
    gap: HistoryGap,
    roles: Collection[Role],
    other_roles: Collection[Role],
    *,
    voidable_minor: Collection[int],
    credited_minor: int,
    count_as: CountAs | None,
) -> GapSplit:
    """Return the net amounts of a gap.

    Args:
        roles: Those of its last writer.
        other_roles: Those of the devices that may have made its earlier writes.
        voidable_minor: The amounts of the last writer's known sales to this wristband.
        credited_minor: What a manager has credited for lost top-ups.
    """
    change_minor, possible = gap.change_minor, {*roles, *other_roles}
    if Role.TILL not in possible:
        return GapSplit(-change_minor, 0)
    if Role.READER not in possible:
        return GapSplit(0, change_minor)
    credit_minor = gap.amounts.credited_minor
    if credit_minor is None:
        credit_minor = max(0, change_minor, credited_minor if gap.writes > 1 else 0)
    debit_minor, is_till = credit_minor - change_minor, Role.TILL in roles
    fits_a_sale = credit_minor in voidable_minor or credit_minor <= debit_minor
    may_be_void = credit_minor > 0 and gap.extent.first_seq > 1 and (fits_a_sale or not is_till)
    may_be_payout = is_till and debit_minor > 0 and gap.record.balance == 0
    is_void = may_be_void and (fits_a_sale and not is_till if count_as is None else count_as is CountAs.SALES)
    is_payout = may_be_payout and count_as not in {CountAs.SALES, CountAs.DEPOSITS}
    sales_minor = (0 if is_payout else debit_minor) - (credit_minor if is_void else 0)
    return GapSplit(sales_minor, sales_minor + change_minor, count_as is None and (may_be_void or may_be_payout))


def split_returns(
    gap: HistoryGap,
    split: GapSplit,
    deposits_minor: Collection[int],
    *,
    voidable_minor: Collection[int],
    has_lost_till: bool,
    count_as: CountAs | None,
) -> GapSplit:
    """Revise the split of a bar's gap if its credit is for returned deposits, which have these prices."""
    credit_minor = gap.amounts.credited_minor or max(0, gap.change_minor)
    debit_minor = credit_minor - gap.change_minor
    may_be_void = credit_minor <= debit_minor + sum(voidable_minor)
    if count_as is None:
        is_void = credit_minor in {debit_minor, *voidable_minor} and all(credit_minor % one for one in deposits_minor)
        is_other = is_void or (has_lost_till and split.top_ups_minor > 0)
    elif count_as is CountAs.DEPOSITS:
        is_other = False
    else:
        is_other = may_be_void if count_as is CountAs.SALES else split.top_ups_minor > 0
    if is_other or not credit_minor or gap.extent.first_seq == 1 or gap.is_disputed:
        return split
    return GapSplit(debit_minor, 0, split.is_guess or (count_as is None and may_be_void), credit_minor)
