"""The cash and card totals that the treasurer received, against those of the logs (spec/journal.md, "Totals")."""

from __future__ import annotations

from dataclasses import dataclass

from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.draft import JournalDraft, sum_balances
from mesh.payments.entries.takings import CashAndCard, ReceivedTakings


@dataclass(frozen=True, slots=True, kw_only=True)
class TotalsCheck:
    stated: ReceivedTakings | None
    recorded: CashAndCard
    """By the organiser's registers. No decision of a manager's about a tap changes this."""
    expected: CashAndCard
    """That, less the top-ups that are untrusted or rejected."""
    unverified_minor: int
    """What managers have added, and the registers did not record."""
    is_proven_by_counts: bool

    @property
    def is_outdated(self) -> bool:
        return self.stated is not None and self.stated.recorded != self.recorded

    @property
    def is_needed(self) -> bool:
        if self.stated is None:
            return not self.is_proven_by_counts
        return self.is_outdated

    def surplus_minor(self, received: CashAndCard) -> int:
        """Return a negative amount for a shortage."""
        return sum(received) - sum(self.expected) - self.unverified_minor


def cash_and_card(draft: JournalDraft) -> CashAndCard:
    """Return the balances so far. The cash may be in a drawer or in the safe."""
    balances = sum_balances(draft.entries())
    return CashAndCard(balances[Account.CASH] + balances[Account.CASH_MOVED], balances[Account.CARDS])


def post_totals(draft: JournalDraft, check: TotalsCheck, received: CashAndCard) -> None:
    """Clear the unverified money, and post one difference. A card payment that was entered as cash makes none."""
    moved_minor = sum_balances(draft.entries())[Account.CASH_MOVED]
    for description, debit, credit, amount_minor in (
        ("Totals: cash outside the drawers", Account.CASH, Account.CASH_MOVED, moved_minor),
        ("Totals: cash", Account.CASH, Account.UNVERIFIED, received.cash_minor - check.expected.cash_minor),
        ("Totals: card payments", Account.CARDS, Account.UNVERIFIED, received.card_minor - check.expected.card_minor),
        ("Totals: difference", Account.UNVERIFIED, Account.DRAWERS, check.surplus_minor(received)),
    ):
        draft.post(draft.at_end(description), amount_minor, debit=debit, credit=credit)
