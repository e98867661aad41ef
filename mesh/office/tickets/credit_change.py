"""How a shop's list changes the credit of one ticket (spec/tickets.md, "Shop lists")."""

from typing import NamedTuple

from mesh.office.tickets.listed_credit import ListedCredit
from mesh.payments.views.tickets.credit import TicketCredit


class CreditChange(NamedTuple):
    after_minor: int
    """The ticket's new credit, loaded or not."""
    kept_absent_minor: int
    """The part of it that stays although the list lacks it."""


def decide_credit(
    published: TicketCredit, listed: ListedCredit, *, has_statuses: bool, withdraw_absent: bool
) -> CreditChange:
    """Return a ticket's credit after an import.

    A ticket has 50.00. The list shows 20.00 as paid, 5.00 as pending and 10.00 as cancelled, and lacks the other 15.00.
    Only the cancelled part is withdrawn, unless the organiser asks to withdraw absent credit too:

    >>> from mesh.office.tickets.shop_list import Place
    >>> published = TicketCredit(b"ticket", amount_minor=5000, imported_minor=5000)
    >>> listed = ListedCredit(Place("A7K2", "1"), paid_minor=2000, unpaid_minor=500, cancelled_minor=1000)
    >>> decide_credit(published, listed, has_statuses=True, withdraw_absent=False)
    CreditChange(after_minor=4000, kept_absent_minor=1500)
    >>> decide_credit(published, listed, has_statuses=True, withdraw_absent=True)
    CreditChange(after_minor=2500, kept_absent_minor=0)

    With the same rows, a new ticket gets only what is paid:

    >>> decide_credit(TicketCredit(b"ticket"), listed, has_statuses=True, withdraw_absent=False)
    CreditChange(after_minor=2000, kept_absent_minor=0)
    """
    # An addition makes a paid order pending again. So pending rows keep credit that was published, but never add any.
    kept_minor = min(published.amount_minor, listed.paid_minor + listed.unpaid_minor)
    supported_minor = max(listed.paid_minor, kept_minor)

    # A list without statuses can show a cancellation only as a smaller amount, so nothing counts as absent from it.
    if withdraw_absent or not has_statuses:
        return CreditChange(after_minor=supported_minor, kept_absent_minor=0)

    # The export may be incomplete, so the part of a reduction that no row explains stays.
    reduction_minor = max(0, published.amount_minor - supported_minor)
    absent_minor = min(reduction_minor, unlisted_minor(published, listed))
    return CreditChange(after_minor=supported_minor + absent_minor, kept_absent_minor=absent_minor)


def unlisted_minor(published: TicketCredit, listed: ListedCredit) -> int:
    """Return the credit that was once imported, and for which the list has no row of any status.

    This starts from the most that the ticket ever had, because cancelled rows stay in later exports. Otherwise a
    cancellation that was already withdrawn would explain a later absence too.
    """
    listed_minor = listed.paid_minor + listed.unpaid_minor + listed.cancelled_minor
    return max(0, published.imported_minor - listed_minor)


def kept_cancelled_minor(published: TicketCredit, listed: ListedCredit) -> int:
    """Return the cancelled credit that pending rows keep. The list does not say which rows were once paid.

    A ticket has 10.00. Its row is cancelled, and a new row of 50.00 is pending, so the ticket keeps the 10.00.
    """
    kept_minor = min(published.amount_minor, listed.paid_minor + listed.unpaid_minor)
    uncancelled_minor = max(listed.paid_minor, published.imported_minor - listed.cancelled_minor)
    return max(0, kept_minor - uncancelled_minor)
