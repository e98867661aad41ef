"""What the closing drafts for each doubt about taps and held balances, and what the guest is then paid."""

import pytest

from gateway.office.closing_state import ClosingState
from gateway.office.closing_steps import closing_steps
from gateway.office.payout_steps import Status
from gateway.office.text.cases import history_lines
from gateway.office.text.cases_json import history_document
from gateway.office.text.closing import summarise_closing
from gateway.settlement.journal.reading import read_journal
from gateway.settlement.journal.text import balance_tables
from mesh.office.adjustments.expiry import plan_restoration
from mesh.office.adjustments.plan import CannotAdjust
from mesh.office.closing.outcome import OPEN, Answers
from mesh.office.closing.plan import has_unsigned_outcomes, plan_closing
from mesh.office.payouts.planning import plan_run
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.night.cases import HeldCases
from tests.simulators.people.money import closing
from tests.simulators.people.money.scenes import TICKET, after, play

DEAD_READER = "top_up=50 partition@C buy@C lose@C buy write_off"
STOLEN_READER = "top_up=50 partition@C buy@C lose@C buy revoke"
STOLEN_TILL = "top_up=10 partition@B top_up@B=50 lose@B buy=30 revoke"
LOST_REPLACEMENT = "top_up=70 partition@B lose_wristband ask_at_till@B lose@B buy@C write_off"


def close(story, answer=lambda event: Answers()):
    """Return the plan, and what a run then pays for the guest's claim."""
    with after(story) as event:
        closing.gather(event)
        play(event, "claim")
        plan = plan_closing(event.office, answer(event))
        if all(row.chosen != OPEN for row in plan.outcomes):
            assert not has_unsigned_outcomes(event.office)
        run = plan_run(event.office, event.claims)
        return plan, sum(payment.payable.amount_minor for payment in run.payments)


def close_with(story, option):
    [row] = close(story)[0].outcomes
    return close(story, lambda event: Answers(changes={row.id: option}))


@pytest.mark.parametrize(
    ("story", "euros"),
    [
        pytest.param("top_up=50 top_up@B=20!bc", 70, id="kept"),
        pytest.param("top_up=50 top_up@B=20!ac", 70, id="written"),
        pytest.param("top_up=50 top_up=20 top_up@B=20!bc", 90, id="equal top-up before"),
        pytest.param("top_up=50 top_up@B=20!bc top_up=30", 100, id="other top-up after"),
        pytest.param("top_up=50 top_up@B=20!bc top_up@B=20", 70, id="again at that till"),
        pytest.param("top_up=50 top_up@B=20!bc buy top_up=20", 80, id="paid again at another till"),
        pytest.param("top_up=50 top_up@B=20!bc top_up=20!bc", 90, id="paid and torn twice"),
        pytest.param("top_up=50 top_up@B=20!bc give_to_guest=20", 90, id="equal gift of the office"),
    ],
)
def test_a_torn_top_up_counts_once(story, euros):
    assert close(story)[1] == 100 * euros


def test_taps_of_a_revoked_device_count_only_if_it_was_not_stolen():
    stolen, paid_minor = close(STOLEN_READER)
    assert (paid_minor, stolen.risk_minor) == (4000, 1000)
    [reader] = stolen.revoked
    honest, paid_minor = close(STOLEN_READER, lambda event: Answers(not_stolen={reader.serial}))
    assert (paid_minor, honest.risk_minor, honest.revoked) == (3000, 0, [reader])


def test_what_was_spent_of_a_rejected_top_up_is_the_organisers_cost():
    plan, paid_minor = close(STOLEN_TILL)
    assert (paid_minor, plan.cost_minor) == (0, 2000)


@pytest.mark.parametrize(
    ("story", "reason"),
    [
        (STOLEN_TILL, "rejected_credit"),
        ("top_up=60 partition@B lose_wristband ask_at_till buy=30 thief.pay_out@B", "charged_cash"),
    ],
)
def test_a_claim_that_a_default_has_emptied_is_listed_as_held_back(story, reason):
    with after(story) as event:
        closing.gather(event)
        play(event, "claim")
        plan_closing(event.office)
        [held] = plan_run(event.office, event.claims).held
        assert (held.amount_minor, held.reasons) == (3000, (reason,))


def test_an_open_row_states_what_it_may_cost_and_a_clone_what_it_does():
    finder = "top_up=40 partition@C lose_wristband ask_at_till thief.buy@C=30"
    assert close(finder)[0].cost_minor == close_with(finder, OPEN)[0].risk_minor == 3000
    plan, _ = close("top_up=50 copy partition@C thief.buy@C=20 buy=5")
    assert plan.cost_minor == plan.clones_minor == 2000


def test_a_dead_readers_record_does_not_vouch_for_a_stolen_tills_credit():
    story = "top_up=20 partition@B top_up@B=50 lose@B partition@C buy@C buy@C revoke lose@C buy write_off#1"
    plan, paid_minor = close(story)
    assert paid_minor <= 1000 and "Till B" in [device.name for device in plan.revoked]


def test_the_preview_states_what_a_lost_replacement_may_pay_twice():
    plan, _ = close(LOST_REPLACEMENT)
    assert plan.risk_minor == 7000 and "EUR 70.00 may be paid twice" in plan.outcomes[0].detail


def test_nothing_is_drafted_that_a_device_in_service_may_deliver():
    with after("top_up=50 top_up@B=20!bc next_night partition@C buy@C buy") as event:
        assert not has_unsigned_outcomes(event.office)
        plan = plan_closing(event.office)
        assert [row.chosen for row in plan.outcomes] == [OPEN] and not plan.entries
        assert "has not ended" in plan.notes[0]


@pytest.mark.parametrize(
    ("story", "option", "euros", "cost_minor"),
    [
        (STOLEN_READER, "accept", 30, 0),
        (STOLEN_READER, OPEN, 0, 0),
        ("top_up=50 top_up@B=20!bc", "reject", 50, 0),
        ("top_up=50 top_up@B=20!bc", OPEN, 50, 0),
        (f"{TICKET} load cancel_credit import_list", "charge", 0, 0),
        (f"{TICKET} load cancel_credit import_list", "waive", 30, 3000),
        (f"{TICKET} partition@B load@B lose@B buy write_off", "ticket", 20, 0),
    ],
)
def test_a_row_can_be_changed(story, option, euros, cost_minor):
    plan, paid_minor = close_with(story, option)
    assert (paid_minor, plan.cost_minor) == (100 * euros, cost_minor)


def test_an_unknown_option_is_refused():
    with pytest.raises(CannotAdjust, match="Choose one of: reject, accept"):
        close_with(STOLEN_READER, "acept")


def test_a_change_to_a_row_that_another_answer_has_removed_is_ignored():
    assert close(DEAD_READER, lambda event: Answers(changes={"abc": "reject"}))[1] == 3000


def test_a_payout_that_a_dead_till_reserved_is_not_paid_again_by_default():
    story = "top_up=300 pay_out@B!x lose@B write_off#1"
    plan, paid_minor = close(story)
    assert (paid_minor, plan.entries) == (0, [])
    plan, paid_minor = close_with(story, "paid")
    assert (paid_minor, plan.outcomes[0].guest_minor) == (0, -30000)
    assert close_with(story, "release")[1] == 30000


def read_steps(venue, office):
    return closing_steps(ClosingState(venue, office, night_report(office, 0), lambda: read_journal(office)))


def test_settling_is_not_done_while_a_reserved_payout_awaits_an_answer(tmp_path):
    with after("top_up=300 pay_out@B!x lose@B write_off#1") as event:
        closing.gather(event)
        steps = read_steps(tmp_path, event.office)
    assert steps["settle"].status is Status.CHECK


def test_a_stolen_tills_reservation_is_released_and_named():
    plan, paid_minor = close("top_up=300 pay_out@B!x lose@B revoke")
    assert (paid_minor, plan.risk_minor) == (30000, 30000)


def test_a_torn_ticket_load_that_another_till_repeated_counts_once():
    with after(f"top_up Bob.top_up {TICKET} partition@B load@B!bc load") as event:
        closing.gather(event)
        plan_closing(event.office)
        assert sum(event.payable(band).amount_minor for _, band in event.wristbands()) == 5000


def sign(event, plan):
    for kind, body in plan.entries:
        event.venue.publish(kind, body)
    event.venue.sync()


def preview(event, *, is_honest=False):
    snapshot = event.copy_office("Office", event.venue.office).as_holdings()
    serials = [device.serial for device in snapshot.views.devices.all()]
    return plan_closing(snapshot, Answers(not_stolen=serials if is_honest else ()))


@pytest.mark.parametrize(
    ("story", "effect"),
    [
        (STOLEN_READER, "The guest is not charged, and so gains EUR 10.00."),
        (f"{STOLEN_READER} find", "The guest is not charged, and so gains EUR 10.00."),
        (STOLEN_TILL, "The guest does not get EUR 50.00."),
    ],
)
def test_a_rejection_says_what_it_means_for_the_guest(story, effect):
    assert close(story)[0].outcomes[0].detail.endswith(effect)
    assert "guest" not in close_with(story, "accept")[0].outcomes[0].detail


@pytest.mark.parametrize(
    ("story", "is_honest", "chosen"),
    [
        (STOLEN_READER, True, ["accept"]),
        (STOLEN_READER, False, ["reject"]),
        ("top_up=50 partition@C buy@C buy@C lose@C buy revoke", True, ["reject", "reject"]),
    ],
)
def test_a_tap_that_arrives_after_its_decision_names_that_decision(story, is_honest, chosen):
    with after(story) as event:
        closing.gather(event)
        sign(event, preview(event, is_honest=is_honest))
        play(event, "find")
        plan = preview(event)
        assert [row.chosen for row in plan.outcomes] == chosen
        assert all(f"A manager {'accepted' if is_honest else 'rejected'}" in row.detail for row in plan.outcomes)
        sign(event, plan)
        history = history_document(HeldCases(event.office), plan.outcomes[0].card)
        assert ("accepted by a manager" in " ".join(history_lines(history))) == (chosen == ["accept"])


def test_a_purchase_that_an_expired_balance_covers_is_explained_until_the_next_expiry(tmp_path):
    with after("top_up=50 partition@C buy@C lose@C revoke") as event:
        closing.gather(event)
        play(event, "expire find")
        plan = preview(event, is_honest=True)
        assert "Expired balances cover EUR 10.00" in plan.notes[0]
        assert "Expired balances cover EUR 10.00" in summarise_closing(plan)
        sign(event, plan)
        assert plan_restoration(event.office).notes[0] == "This restores EUR 40.00 to guests."
        label = "Counted as both expired and lost, until you expire balances again"
        assert balance_tables(read_journal(event.office))["For information"][label] == 1000
        step = read_steps(tmp_path, event.office)["expire"]
        assert step.status is Status.CHECK
        assert "EUR 10.00" in step.text
        play(event, "expire")
        assert read_steps(tmp_path, event.office)["expire"].status is Status.DONE
        journal = read_journal(event.office)
        assert label not in balance_tables(journal)["For information"]
        assert (journal.summary.expired_minor, journal.summary.lost_minor) == (4000, 0)
