"""Compares what each wristband's page states before a payout run with what that run signs, and the bank then pays."""

from collections.abc import Sequence

from gateway.office.text.cases_json import history_document
from gateway.office.text.guest_statement import payout_fields, related_wristbands, word_statement
from mesh.office.payouts.planning import Plan
from mesh.office.payouts.selection import current_claims
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.wristbands.number import wristband_number
from tests.simulators.people.bank import BankTransfer
from tests.simulators.people.money.festival import Assertion, Festival
from tests.simulators.people.truth import euros


def read_statements(festival: Festival, holdings: Holdings, plan: Plan) -> dict[bytes, int]:
    """Add up each wristband's printed terms, as its guest would. `plan` has no limits."""
    cards = holdings.views.cards.known_cards() | {stored.claim.wristband for stored in festival.claims}
    planned = {payment.claim.wristband: payment.payable.amount_minor for payment in plan.payments}
    claimed = current_claims(festival.claims, holdings.views.cards)
    stated = {}
    for card in sorted(cards):
        related = related_wristbands(holdings, card)
        payout = payout_fields(holdings, card, [x for x in festival.claims if x.claim.wristband in related])
        statement = word_statement(history_document(HeldCases(holdings), card) | {"payout": payout}, euros)
        number, total = wristband_number(card), 0
        for row in statement.rows:
            if row.is_sum:
                message = f"for {number}, '{row.label}' is {euros(row.amount_minor)}, and its terms make {euros(total)}"
                festival.require(row.amount_minor == total, Assertion.STATEMENT_TRUE, message)
            else:
                total += row.amount_minor
        stated[card] = 0 if payout["outcome"] == "needs_claim" else total
        message = f"for {number}, the page states {euros(stated[card])}, and the run has {euros(planned.get(card, 0))}"
        festival.require(stated[card] == planned.get(card, 0), Assertion.STATEMENT_TRUE, message)
        if card in claimed:
            holds = filter(None, (payout["hold"], *payout["further_holds"]))
            shown = [(hold["amount_minor"], *hold["reasons"]) for hold in holds]
            held = [(hold.amount_minor, *hold.reasons) for hold in plan.held if hold.wristband == card]
            message = f"for {number}, the page holds back {shown}, and the run {held}"
            festival.require(shown == held, Assertion.STATEMENT_TRUE, message)
    return stated


def check_transfers(festival: Festival, holdings: Holdings, transfers: Sequence[BankTransfer]) -> None:
    """Check the amounts that the bank has read from its files."""
    payouts = {
        payout.id.hex(): payout.body
        for card in {stored.claim.wristband for stored in festival.claims}
        for payout in holdings.views.cards.payouts.of(card)
    }
    for transfer in transfers:
        body = payouts[transfer.reference]
        stated = festival.stated[body.run][body.card]
        number = wristband_number(body.card)
        message = f"for {number}, the page stated {euros(stated)}, and the bank paid {euros(transfer.cents)}"
        festival.require(transfer.cents == stated, Assertion.STATEMENT_TRUE, message)
