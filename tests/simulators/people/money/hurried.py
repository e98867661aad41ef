"""The hurried manager, who sees only what the office shows, and confirms whatever is preselected."""

from mesh.office.closing.outcome import OPEN, Answers
from mesh.office.closing.plan import ClosingPlan, has_unsigned_outcomes, plan_closing
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment
from mesh.payments.views.wristbands.questions import Choice
from tests.simulators.people.money import blocks, preview, treasurer
from tests.simulators.people.money.festival import STEP_S, Assertion, Festival, action
from tests.simulators.people.money.steps import Step
from tests.simulators.people.truth import euros


@action
def confirm_outcomes(festival: Festival, step: Step) -> None:
    """Sign the closing's preview as it is. Only the treasurer can say whether a dead till made a reserved tap."""
    changes = {}
    for row in _sign_preview(festival, {}).outcomes:
        if "paid" in row.options:
            is_paid = treasurer.confirm_lost_payout(festival, row.card)
            if row.chosen == OPEN:
                changes[row.id] = "paid" if is_paid else "release"
        elif "replaced" in row.options and row.chosen == OPEN:
            changes[row.id] = "replaced" if treasurer.is_credited_anew(festival, row.card) else "release"
    if changes:
        _sign_preview(festival, changes)


def _sign_preview(festival: Festival, changes: dict[str, str]) -> ClosingPlan:
    venue = festival.venue
    venue.wait(STEP_S)  # A decision must be later than what it answers.
    blocks.note_use_after_reports(festival)
    snapshot = festival.copy_office("Office", venue.office)  # Planning changes it.
    clones = Choice.DEFER if festival.defers_clones else Answers().clones
    plan = plan_closing(snapshot.as_holdings(), Answers(clones=clones, changes=changes))
    names = {card: band.name for band, card in festival.counters.cards.items()}
    for row in plan.outcomes:
        amounts = f"guest {euros(row.guest_minor)}, cost {euros(row.cost_minor)}, risk {euros(row.risk_minor)}"
        festival.story.append(f"Office confirms '{row.chosen}' for {names.get(row.card)}: {row.detail} ({amounts})")
    earlier = {signed.body for signed in venue.office.cards.adjustments()}
    earlier_losses = preview.list_losses(festival)
    for kind, body in plan.entries:
        venue.publish(kind, body)
    preview.check_preview(festival, plan, earlier_losses)
    for signed in venue.office.cards.adjustments():
        if signed.body not in earlier and signed.body.wristband_minor:
            _note_acceptance(festival, signed.body)
    is_done = festival.defers_clones or not has_unsigned_outcomes(festival.office)
    festival.require(is_done, Assertion.BOOKS_CLOSED, "one preview was not enough")
    venue.sync()
    return plan


def _note_acceptance(festival: Festival, adjustment: ManagerAdjustment) -> None:
    if adjustment.gap == UNFINISHED_TOP_UP:
        if deal := festival.counters.deals.get(adjustment.subject):
            festival.counters.credited.add(deal)
    elif adjustment.gap is not None and festival.office.views.closes.last_night() is None:
        in_service = {reader.certificate.serial for reader in festival.venue.readers}
        message = "a tap was accepted, although its device may still deliver or abort it"
        festival.require(adjustment.serial not in in_service, Assertion.PAID_ONCE, message)


@action
def defer_clones(festival: Festival, step: Step) -> None:
    """From now on, the manager chooses to decide about clones later."""
    festival.defers_clones = True
