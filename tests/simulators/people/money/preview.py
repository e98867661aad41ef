"""Compares what the closing's preview states with what Summary shows once that preview is signed."""

from collections.abc import Iterable

from gateway.settlement.journal.accounts import Account, parent_of
from gateway.settlement.journal.entries import EventJournal
from gateway.settlement.journal.reading import read_journal
from mesh.office.closing.open_items import Risk
from mesh.office.closing.outcome import OPEN, Outcome
from mesh.office.closing.plan import ClosingPlan
from mesh.office.payouts.planning import closing_obstacles
from mesh.payments.views.night.wristbands import AttributedLoss, TapReader, examine_wristbands
from mesh.payments.views.tickets.duplicates import holders_of
from mesh.payments.views.wristbands.losses import TOP_UP_REASONS, LossAccount
from mesh.payments.views.wristbands.number import wristband_number
from tests.simulators.people.money.festival import Assertion, Festival
from tests.simulators.people.truth import euros


def list_losses(festival: Festival) -> list[AttributedLoss]:
    """Return the items of Summary's losses. This costs much less than a journal."""
    losses = examine_wristbands(festival.office, TapReader(festival.office)).losses
    return [item for item in losses if item.loss.reason not in TOP_UP_REASONS]


def check_preview(festival: Festival, plan: ClosingPlan, earlier: list[AttributedLoss]) -> None:
    """Check a plan that has just been signed. `earlier` has the losses before that."""
    journal = read_journal(festival.office)
    _check_cost(festival, plan, journal, earlier)
    _check_risk(festival, plan, journal)
    if not any(closing_obstacles(festival.office)):
        _check_warnings(festival, plan, journal)


def _check_risk(festival: Festival, plan: ClosingPlan, journal: EventJournal) -> None:
    """Only an open row may name more than Summary does, which has that row's loss in its accounts."""
    open_risk = sum(row.risk_minor for row in plan.outcomes if row.chosen == OPEN)
    named = sum(journal.risks.values())
    message = f"the preview may cost {euros(plan.total_risk_minor)}, and Summary {euros(named)}"
    festival.require(0 <= plan.total_risk_minor - named <= open_risk, Assertion.PREVIEW_TRUE, message)


def _check_warnings(festival: Festival, plan: ClosingPlan, journal: EventJournal) -> None:
    """A warning about a guest's money outlasts the closing only if the preview showed it as open."""
    left_open = _wristbands(festival, (row for row in plan.outcomes if row.chosen == OPEN))
    shown = {*map(wristband_number, left_open), *(item.wristband for item in plan.other_items if item.warning)}
    for warning in journal.undecided:
        festival.require(warning.subject in shown, Assertion.PREVIEW_TRUE, f"no row was about this: {warning.text}")


def _check_cost(festival: Festival, plan: ClosingPlan, journal: EventJournal, earlier: list[AttributedLoss]) -> None:
    """Summary's losses are the preview's cost, plus the earlier losses that it does not decide.

    Those are what the venue had already agreed to bear, and the overdrafts of wristbands with no row or an open one.
    """
    left_open = (row for row in plan.outcomes if row.chosen == OPEN)
    decided = _wristbands(festival, plan.outcomes) - _wristbands(festival, left_open)
    standing = sum(
        loss.amount_minor
        for card, loss, _ in earlier
        if loss.account is LossAccount.BORNE_BY_VENUE or (loss.account is LossAccount.LOSS and card not in decided)
    )
    accounts = {Account.LOSSES, Account.GAINS}
    lost = sum(minor for name, minor in journal.balances().items() if parent_of(name) in accounts)
    message = (
        f"the preview costs {euros(plan.cost_minor)} beside earlier losses of {euros(standing)}, "
        f"and Summary has lost {euros(lost)}"
    )
    festival.require(plan.cost_minor + standing == lost, Assertion.PREVIEW_TRUE, message)
    reimbursed = plan.clones_minor - journal.risks[Risk.CLONES]
    message = f"reimbursing costs {euros(reimbursed)}, and the whole closing only {euros(plan.cost_minor)}"
    festival.require(reimbursed <= max(0, plan.cost_minor), Assertion.PREVIEW_TRUE, message)


def _wristbands(festival: Festival, rows: Iterable[Outcome]) -> set[bytes]:
    named = (card for row in rows for card in (row.card, *row.other_cards))
    return {holder for card in named for holder in holders_of(festival.office.views.cards, card)}
