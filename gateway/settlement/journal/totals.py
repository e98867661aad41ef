"""The cash and card totals that the treasurer received, against those of the logs (spec/journal.md, "Totals")."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from typing import NamedTuple

from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.draft import JournalDraft, sum_balances
from gateway.settlement.reports.sellers import Sellers
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.takings import CashAndCard, ReceivedTakings
from mesh.payments.entries.trader import ORGANISER
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.kept_cash import is_due_to_guest
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.unfinished_top_ups import kept_top_ups, unfinished_top_ups


class KeptPayments(NamedTuple):
    """What the organiser's staff say that they kept for torn top-ups. As in the drawers, it needs no decision."""

    total: CashAndCard
    accepted_minor: int
    """The part that a manager has credited to the guests, and so is among the unverified money."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TotalsCheck:
    stated: ReceivedTakings | None
    recorded: CashAndCard
    """By the organiser's registers. No decision of a manager's about a tap changes this."""
    expected: CashAndCard
    """That, less the top-ups that are untrusted or rejected."""
    unverified_minor: int
    """What managers have added, and the registers did not record."""
    kept: KeptPayments
    is_proven_by_counts: bool

    @property
    def expected_with_kept(self) -> CashAndCard:
        kept = self.kept.total
        return CashAndCard(self.expected.cash_minor + kept.cash_minor, self.expected.card_minor + kept.card_minor)

    @property
    def unknown_method_minor(self) -> int:
        """The unverified money of which nobody has said whether it was paid in cash or by card."""
        return self.unverified_minor - self.kept.accepted_minor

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
        return sum(received) - sum(self.expected_with_kept) - self.unknown_method_minor


def sum_kept_payments(holdings: Holdings, sellers: Sellers) -> KeptPayments:
    views = holdings.views
    index = NightIndex(find_nights(views))
    undecided = {top_up.tap.tap_id for top_up in unfinished_top_ups(views)}
    by_method, accepted_minor = Counter[PaymentMethod](), 0
    for tap_id, top_up in kept_top_ups(views).items():
        if top_up.kept is None or top_up.money is None or not is_due_to_guest(views, top_up):
            continue
        night = index.night_of(top_up.money.log_id, top_up.money.seq)
        bar = views.venue.bars().stated(holdings.geneses[top_up.money.log_id])
        if sellers.holder(top_up.till.serial, night, bar) != ORGANISER:
            continue
        by_method[top_up.kept.method] += top_up.tap.amount_minor
        if tap_id not in undecided:
            accepted_minor += top_up.tap.amount_minor
    return KeptPayments(CashAndCard(by_method[PaymentMethod.CASH], by_method[PaymentMethod.CARD]), accepted_minor)


def cash_and_card(draft: JournalDraft) -> CashAndCard:
    """Return the balances so far. The cash may be in a drawer or in the safe."""
    balances = sum_balances(draft.entries())
    return CashAndCard(balances[Account.CASH] + balances[Account.CASH_MOVED], balances[Account.CARDS])


def post_totals(draft: JournalDraft, check: TotalsCheck, received: CashAndCard) -> None:
    """Clear the unverified money, and post one difference. A card payment that was entered as cash makes none.

    A kept payment stays unverified until a manager decides on its top-up.
    """
    moved_minor = sum_balances(draft.entries())[Account.CASH_MOVED]
    for description, debit, credit, amount_minor in (
        ("Totals: cash outside the drawers", Account.CASH, Account.CASH_MOVED, moved_minor),
        ("Totals: cash", Account.CASH, Account.UNVERIFIED, received.cash_minor - check.expected.cash_minor),
        ("Totals: card payments", Account.CARDS, Account.UNVERIFIED, received.card_minor - check.expected.card_minor),
        ("Totals: difference", Account.UNVERIFIED, Account.DRAWERS, check.surplus_minor(received)),
    ):
        draft.post(draft.at_end(description), amount_minor, debit=debit, credit=credit)
