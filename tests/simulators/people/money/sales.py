"""Compares the reported sales with what people really bought, and the credits with what they were given.

The other checks compare sums of both, which would not notice an amount that moved from one to the other.
"""

from collections.abc import Iterable

from gateway.settlement.journal.accounts import Account, parent_of
from gateway.settlement.journal.entries import EventJournal
from gateway.settlement.reports.summary import closing_summary
from mesh.payments.views.night.assemble import night_report
from tests.simulators.people.money import crew
from tests.simulators.people.money.excuses import Margin
from tests.simulators.people.money.festival import Assertion, Festival
from tests.simulators.people.money.tolerance import Tolerance
from tests.simulators.people.truth import Deal, Flow, Truth, euros, total


def check_sales(festival: Festival, tolerance: Tolerance, journal: EventJournal) -> None:
    truth, ledger = festival.truth, festival.venue.ledger
    credited = _credits(truth)
    sales = [deal for deal in truth.deals() if deal.flow is Flow.GOODS and deal not in credited]
    doubt = Margin.of_sizes(tolerance.for_organiser())

    def expect(name: str, stated: int, cents: int, doubt: Margin = doubt) -> None:
        message = f"{name} should be {euros(cents)}, and are {euros(stated)}"
        festival.require_within(stated - cents, doubt, Assertion.SALES_TRUE, "organiser", message)

    def balance(*accounts: Account) -> int:
        return sum(minor for name, minor in journal.balances().items() if parent_of(name) in accounts)

    takings = ledger.reports.takings().total()
    sold = _price(sales) - tolerance.taken_for_payouts()
    oversold = tolerance.oversold_beside_clones(truth.deals())
    expect("the sales", takings.turnover_minor, sold, doubt + tolerance.voids_taken_for_top_ups() + oversold)
    # A lost till's credit counts as a top-up, whoever its trader is.
    as_top_ups = {deal: excuse for deal, excuse in tolerance.for_drawers().items() if deal in credited}
    misplaced = Margin.of_sizes(as_top_ups | tolerance.for_organiser()) + tolerance.credits_taken_for_top_ups(credited)
    expect("the credits", takings.credits_minor, total(credited), misplaced)

    # Whatever is in doubt, every report must make the same of it.
    report, summary = night_report(festival.office, now_ms=0), closing_summary(ledger)
    stated = {
        "the takings": (takings.turnover_minor, takings.credits_minor),
        "the night report": (sum(night.turnover_minor for night in report.nights), report.credits_minor),
        "the summary": (summary.wristband_turnover_minor + takings.by_method.total(), summary.credits_minor),
    }
    festival.require(len(set(stated.values())) == 1, Assertion.SALES_TRUE, f"the sales and credits differ: {stated}")

    # The organiser sells all cups, also at traders' bars. An allowance costs it only what was spent.
    own_sales = _price(deal for deal in sales if not deal.trader) - sum(deal.deposit for deal in sales if deal.trader)
    oversold = tolerance.oversold_beside_clones(truth.deals_of(""))
    expect("the journal's sales", -balance(Account.SALES, Account.DEPOSITS, Account.VAT), own_sales, doubt + oversold)
    given = total(deal for deal in credited if not deal.trader)
    unspent = sum(crew.unspent(festival, guest) for guest in truth.guests)
    expect("the journal's credits", balance(Account.CREDITS, Account.ALLOWANCES), given - unspent)


def _credits(truth: Truth) -> set[Deal]:
    """Return the allowances and their voids, and the taps that gave money for neither a purchase nor cups."""
    voids = {void for deal in truth.deals() for void in deal.voids}
    taps = (deal for deal in truth.deals() if deal.wristband and deal.amount > 0)
    gifts = {deal for deal in taps if not deal.deposit and deal not in voids}
    allowances = {deal for guest in truth.guests for deal in guest.allowances}
    return {deal for deal in gifts | allowances if deal.flow is Flow.GOODS}


def _price(deals: Iterable[Deal]) -> int:
    """Return what people paid by any method, less what they got back."""
    return sum(deal.cash + deal.card - deal.cents for deal in deals)
