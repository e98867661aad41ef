"""Compares the organiser's journal with the money and goods that really changed hands."""

from collections.abc import Sequence

from gateway.settlement.journal.accounts import Account, parent_of
from gateway.settlement.journal.entries import EventJournal
from gateway.settlement.journal.text import FINISHED, journal_verdict
from mesh.office.closing.open_items import Risk
from mesh.office.traders.figures import amount_due
from mesh.office.traders.statement import Contents
from tests.simulators.people.money import crew, left_behind
from tests.simulators.people.money.excuses import Doubted, Margin
from tests.simulators.people.money.festival import Assertion, Festival
from tests.simulators.people.money.tolerance import Tolerance
from tests.simulators.people.truth import Deal, Flow, euros, total


def check_journal(
    festival: Festival, tolerance: Tolerance, journal: EventJournal, statements: Sequence[Contents]
) -> None:
    """The statements have been compared with the truth, so the journal must equal them to the cent."""
    truth = festival.truth
    balances, deals = journal.balances(), truth.deals()

    def expect(accounts: Sequence[str], cents: int, doubted: Doubted | None = None) -> None:
        stated = sum(minor for name, minor in balances.items() if name in accounts or parent_of(name) in accounts)
        message = f"{' and '.join(accounts)} should have {euros(cents)}, and has {euros(stated)}"
        doubt = Margin.of_sizes(doubted or {})
        festival.require_within(stated - cents, doubt, Assertion.JOURNAL_TRUE, "organiser", message)

    def of(*flows: Flow) -> list[Deal]:
        return [one for one in deals if one.flow in flows]

    for statement in statements:
        expect([f"{Account.TRADERS}:{statement.trader}"], -amount_due(statement.amounts))
    expect([Account.GUESTS], -sum(map(tolerance.unexpired, truth.guests)))
    for account in (Account.UNVERIFIED, Account.PENDING, Account.SUSPENSE, Account.UNSYNCED, Account.UNATTRIBUTED):
        expect([account], 0)
    expect([Account.LOSSES, Account.GAINS], journal.summary.lost_minor)
    expect([Account.BANK], total(of(Flow.BANK)) - truth.paid_to_traders.total())
    expect([Account.BY_HAND], total(of(Flow.BY_HAND)))

    doubted = tolerance.for_organiser()
    own_goods = [deal for deal in of(Flow.GOODS) if not deal.trader]
    cash_sales = sum(one.cash + one.card for one in own_goods)
    deposits = sum(one.deposit for one in deals if one.trader)
    revenue = Account.SALES, Account.DEPOSITS, Account.CREDITS, Account.ALLOWANCES, Account.VAT
    unspent = sum(crew.unspent(festival, guest) for guest in truth.guests)
    expect(revenue, total(own_goods) - cash_sales + deposits - unspent, doubted)
    own = truth.deals_of("")
    expect([Account.CASH], sum(deal.taken_in_cash for deal in own))
    expect([Account.CARDS], sum(deal.taken_by_card for deal in own))
    shortage = sum(deal.shortage for deal in own) + truth.shortages_taken_over.total()
    # Whatever has expired beyond the balances was the debt to unknown guests.
    expect([Account.DRAWERS, Account.EXPIRED], shortage - journal.summary.expired_minor, tolerance.for_drawers())
    if not any(device.is_till for device in festival.missing):
        expect([Account.EXPIRED], -journal.summary.expired_minor)
    expect([Account.COMMISSION], -sum(statement.amounts.commission for statement in statements))
    expect([Account.VOUCHERS], -total(truth.passers_by.deals), doubted)
    # The closing imports no list after it has refunded the unused credit.
    expect([Account.SHOP], sum(guest.credit for guest in truth.guests), tolerance.unproven(deals))

    left_behind.check_named(festival, journal)

    is_settled = not any(amount_due(one.amounts) for one in statements) and not journal.summary.unloaded_credit_minor
    is_settled = is_settled and not journal.risks[Risk.CLONES]
    festival.require(not journal.unanswered_claims, Assertion.BOOKS_CLOSED, "a claim is unanswered")
    verdict = journal_verdict(journal)
    festival.require(verdict.startswith(FINISHED) == is_settled, Assertion.JOURNAL_TRUE, f"the summary says: {verdict}")
