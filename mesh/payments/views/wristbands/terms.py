"""A guest's statement: the signed terms that lead from the posted balance to what a payout run pays.

Each reader takes as many terms as its data allows (spec/money.md, "A guest's statement"):

1. :func:`balance_terms` needs only the wristbands' accounts, so the ledger and the guest page have these too.
2. :mod:`mesh.payments.views.payable` adds what depends on the registers' caps, and finds the account's holds.
3. :mod:`mesh.office.payouts.holds` adds what depends on the claim. The sum is then the transfer.

For example, a volunteer has an allowance of 30.00, tops up 50.00, and returns cups for 12.00 at a bar above its cap.
The wristband also shows a purchase of 8.00 whose entry has not arrived:

| Term | Amount | Sum |
|---|---|---|
| posted | 92.00 | 92.00 |
| missing_taps | -8.00 | 84.00 |
| crew_allowance | -30.00 | 54.00 |
| excess_return | -12.00 | 42.00 |
| on_hold, until that entry arrives | -42.00 | 0.00 |

A run computes the terms of every claimed wristband, so they are only numbers. Their wording is the office's.
"""

from collections.abc import Mapping
from enum import StrEnum

from mesh.payments.views.wristbands.statement import AccountStatement


class Term(StrEnum):
    """The terms in the order in which they apply. The values are JSON keys."""

    POSTED = "posted"
    MISSING_TAPS = "missing_taps"
    PAYOUT_IN_DOUBT = "payout_in_doubt"
    INVALID_REPLACEMENT = "invalid_replacement"
    REJECTED_REPLACEMENT = "rejected_replacement"
    OVERDRAFT = "overdraft"
    UNKNOWN_WRISTBAND = "unknown_wristband"
    PAID_BEFORE = "paid_before"
    CREW_ALLOWANCE = "crew_allowance"
    UNDECIDED_CHARGE = "undecided_charge"
    ABOVE_MAXIMUM = "above_maximum"
    EXCESS_RETURN = "excess_return"
    ON_HOLD = "on_hold"
    NEEDS_CLAIM = "needs_claim"


type Terms = Mapping[Term, int]
"""Signed amounts in minor units. A term that is zero is left out."""


def balance_terms(statement: AccountStatement) -> Terms:
    """Return the terms whose sum is the guest's own money, less what a previous wristband holds back."""
    overdraft_minor = max(0, -statement.available_minor)
    terms = {
        Term.POSTED: statement.posted_minor,
        Term.MISSING_TAPS: statement.unposted_minor,
        # This money may have left the account, although no valid entry says so.
        Term.PAYOUT_IN_DOUBT: -statement.in_doubt_minor,
        Term.INVALID_REPLACEMENT: -statement.invalid_replacements_minor,
        Term.REJECTED_REPLACEMENT: statement.rejected_replacements_minor,
        # A payout is never negative. So the sum stops at zero here, and no later term takes more than is left.
        Term.OVERDRAFT: overdraft_minor,
        Term.UNKNOWN_WRISTBAND: statement.movable_minor - max(0, statement.available_minor),
        Term.PAID_BEFORE: statement.owed_minor - statement.movable_minor,
        Term.CREW_ALLOWANCE: statement.own_minor - statement.owed_minor,
        Term.UNDECIDED_CHARGE: -min(statement.own_minor, statement.undecided_minor),
    }
    return {term: amount_minor for term, amount_minor in terms.items() if amount_minor}


def deduct(terms: Terms, term: Term, amount_minor: int) -> Terms:
    """Return the terms with a further deduction.

    >>> {term.value: minor for term, minor in deduct({Term.POSTED: 6200}, Term.EXCESS_RETURN, 1200).items()}
    {'posted': 6200, 'excess_return': -1200}
    """
    return {**terms, term: -amount_minor} if amount_minor else terms


def deducted_minor(terms: Terms, term: Term) -> int:
    """Return a deduction as a positive amount."""
    return -terms.get(term, 0)
