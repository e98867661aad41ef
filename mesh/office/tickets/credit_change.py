"""How a shop's list changes the credit of one ticket (spec/tickets.md, "Rows").

An addition makes a paid order pending again. So a pending row keeps the credit that it had, but never gains any. A
ticket has 30.00 from row 2. The next list shows row 2 as cancelled, and a new row 3 of 30.00 as pending: nothing stays.

That needs the rows which make up the published credit. Where they are unknown, only the amounts can tell.
"""

from collections.abc import Sequence
from itertools import combinations
from typing import Final, NamedTuple

from mesh.office.tickets.listed_credit import CreditRow, ListedCredit
from mesh.office.tickets.orders import CreditedRows
from mesh.office.tickets.shop_status import Status
from mesh.payments.views.tickets.credit import TicketCredit

_COMBINED_ROWS_MAX: Final = 12
"""The most rows of one ticket whose combinations are tried."""


class CreditChange(NamedTuple):
    after_minor: int
    """The ticket's new credit, loaded or not."""
    rows: CreditedRows | None
    """The rows that make it up, if they are known."""
    kept_absent_minor: int
    """The part of it that stays although the list lacks it."""
    kept_cancelled_minor: int = 0
    """The part of it that stays although it may be that of a cancelled row."""


def decide_credit(
    published: TicketCredit, credited: CreditedRows | None, listed: ListedCredit, *, has_moved: bool, keeps_absent: bool
) -> CreditChange:
    """Return a ticket's credit after an import. `has_moved` is true if it is now in another order or shop."""
    if credited is not None and _are_comparable(credited, listed.rows, has_moved=has_moved):
        return _compare_rows(credited, listed.rows, keeps_absent=keeps_absent)
    change = _compare_sums(published, listed, keeps_absent=keeps_absent)
    if not all(row.name for row in listed.rows):
        return change._replace(rows=credited if change.after_minor == published.amount_minor else None)
    if change.after_minor == listed.paid_minor:
        return _compare_rows({}, listed.rows, keeps_absent=False)
    return change


def _are_comparable(credited: CreditedRows, rows: Sequence[CreditRow], *, has_moved: bool) -> bool:
    """Return False if the rows have no names, or if one that seems absent may be listed under another name."""
    amounts = {row.name: row.amount_minor for row in rows}
    if "" in amounts:
        return False
    has_grown = any(amounts.get(name, 0) > minor for name, minor in credited.items())
    return credited.keys() <= amounts.keys() or not (has_moved or has_grown)


def _compare_rows(credited: CreditedRows, rows: Sequence[CreditRow], *, keeps_absent: bool) -> CreditChange:
    names = {row.name for row in rows}
    absent = {name: minor for name, minor in credited.items() if keeps_absent and name not in names}
    after = dict(absent)
    for row in rows:
        if row.status is Status.PAID:
            after[row.name] = row.amount_minor
        elif row.is_pending and row.name in credited:
            after[row.name] = min(row.amount_minor, credited[row.name])
    return CreditChange(sum(after.values()), after, kept_absent_minor=sum(absent.values()))


def _compare_sums(published: TicketCredit, listed: ListedCredit, *, keeps_absent: bool) -> CreditChange:
    """Leave the guest whatever the pending rows, or rows that the list lacks, may have had."""
    kept_minor = min(published.amount_minor, listed.paid_minor + _once_paid_minor(published.amount_minor, listed))
    supported_minor = max(listed.paid_minor, kept_minor)
    uncancelled_minor = max(listed.paid_minor, published.imported_minor - listed.cancelled_minor)

    # The export may be incomplete, so the part of a reduction that no row explains stays.
    reduction_minor = max(0, published.amount_minor - supported_minor)
    absent_minor = min(reduction_minor, unlisted_minor(published, listed)) if keeps_absent else 0
    return CreditChange(supported_minor + absent_minor, None, absent_minor, max(0, kept_minor - uncancelled_minor))


def _once_paid_minor(published_minor: int, listed: ListedCredit) -> int:
    """Return the most that the pending rows can have contributed to the published credit.

    That is a sum of whole rows. So 30.00 came from a cancelled row of 30.00, and not from a pending one of 50.00.
    """
    if not (listed.unpaid_minor and listed.cancelled_minor) or len(listed.rows) > _COMBINED_ROWS_MAX:
        return listed.unpaid_minor
    choices = (rows for count in range(len(listed.rows) + 1) for rows in combinations(listed.rows, count))
    fitting = (rows for rows in choices if sum(row.amount_minor for row in rows) == published_minor)
    pending_sums = (sum(row.amount_minor for row in rows if row.is_pending) for rows in fitting)
    return max(pending_sums, default=listed.unpaid_minor)


def unlisted_minor(published: TicketCredit, listed: ListedCredit) -> int:
    """Return the credit that was once imported, and for which the list has no row of any status.

    This starts from the most that the ticket ever had, because cancelled rows stay in later exports. Otherwise a
    cancellation that was already withdrawn would explain a later absence too.
    """
    listed_minor = listed.paid_minor + listed.unpaid_minor + listed.cancelled_minor
    return max(0, published.imported_minor - listed_minor)
