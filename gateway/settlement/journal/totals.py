"""The cash and card totals that the treasurer received, against those of the logs (spec/journal.md, "Totals")."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from gateway.settlement.accounting.takings import TakingsReport
from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.draft import JournalDraft, sum_balances
from gateway.settlement.reports.sellers import Sellers
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.takings import CashAndCard, ReceivedTakings
from mesh.payments.entries.trader import ORGANISER
from mesh.payments.views.night.drawers import DrawerShift
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.kept_cash import is_due_to_guest
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.sales.postings import SalesAccount
from mesh.payments.views.unfinished_top_ups import kept_top_ups, unfinished_top_ups

_OUTSIDE_DRAWERS: Final = frozenset({SalesAccount.CARDS, SalesAccount.CASH_MOVEMENTS})


class KeptPayments(NamedTuple):
    """What the organiser's staff say that they kept for torn top-ups. As in the drawers, it needs no decision."""

    total: CashAndCard
    accepted_minor: int
    """The part that a manager has credited to the guests, and so is among the unverified money."""
    has_card_payment: bool
    """Also if a manager has rejected its top-up: the terminal may have charged the guest all the same."""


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
    has_card_payment = False
    for tap_id, top_up in kept_top_ups(views).items():
        if top_up.kept is None or top_up.money is None:
            continue
        night = index.night_of(top_up.money.log_id, top_up.money.seq)
        bar = views.venue.bars().stated(holdings.geneses[top_up.money.log_id])
        if sellers.holder(top_up.till.serial, night, bar) != ORGANISER:
            continue
        has_card_payment |= top_up.kept.method is PaymentMethod.CARD
        if not is_due_to_guest(views, top_up):
            continue
        by_method[top_up.kept.method] += top_up.tap.amount_minor
        if tap_id not in undecided:
            accepted_minor += top_up.tap.amount_minor
    total = CashAndCard(by_method[PaymentMethod.CASH], by_method[PaymentMethod.CARD])
    return KeptPayments(total, accepted_minor, has_card_payment)


def has_money_outside_drawers(takings: TakingsReport, sellers: Sellers) -> bool:
    """Return True if a register of the organiser's recorded a card payment, or cash put in or taken out.

    No count sees a card terminal or the safe. The amounts do not matter, even if they cancel out: a top-up that the
    terminal declined may have been refunded to the card, and the cash that was put in need not be what was taken out.
    """
    return any(
        posting.account in _OUTSIDE_DRAWERS
        for serial, days in takings.days.items()
        for day, postings in days.items()
        if sellers.holder(serial, day.night, day.bar) == ORGANISER
        for posting in postings
    )


def is_all_cash_counted(draft: JournalDraft, shifts: Sequence[DrawerShift]) -> bool:
    """Return True if the counts of the organiser's drawers found exactly the cash in the journal.

    That no count has a difference is not enough. Suppose that a till takes 200.00, and that staff then enter a float of
    100.00. A count of 100.00 is exact, but nobody has seen the 200.00. The same goes for the organiser's cash in a
    drawer that a trader took over before it was counted.
    """
    if any(shift.drawer.difference_minor != 0 for shift in shifts):  # It is None without a count or a float.
        return False
    balances = sum_balances(draft.entries())
    late_minor = sum(shift.late_minor for shift in shifts)
    found_minor = sum(shift.drawer.expected_minor - shift.opening_minor for shift in shifts)
    return balances[Account.UNVERIFIED] == late_minor and balances[Account.CASH] + late_minor == found_minor


def cash_and_card(draft: JournalDraft) -> CashAndCard:
    """Return the balances so far. The cash may be in a drawer or in the safe."""
    balances = sum_balances(draft.entries())
    return CashAndCard(balances[Account.CASH] + balances[Account.CASH_MOVED], balances[Account.CARDS])


def post_totals(draft: JournalDraft, check: TotalsCheck, received: CashAndCard, *, has_lost_till: bool) -> None:
    """Clear the unverified money, and post one difference. A card payment that was entered as cash makes none.

    A kept payment stays unverified until a manager decides on its top-up.
    """
    moved_minor = sum_balances(draft.entries())[Account.CASH_MOVED]
    surplus_minor = check.surplus_minor(received)
    remainder = Account.UNATTRIBUTED if has_lost_till and surplus_minor > 0 else Account.DRAWERS
    for description, debit, credit, amount_minor in (
        ("Totals: cash outside the drawers", Account.CASH, Account.CASH_MOVED, moved_minor),
        ("Totals: cash", Account.CASH, Account.UNVERIFIED, received.cash_minor - check.expected.cash_minor),
        ("Totals: card payments", Account.CARDS, Account.UNVERIFIED, received.card_minor - check.expected.card_minor),
        ("Totals: difference", Account.UNVERIFIED, remainder, surplus_minor),
    ):
        draft.post(draft.at_end(description), amount_minor, debit=debit, credit=credit)
