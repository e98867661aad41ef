"""A clone's purchases are reimbursed by default, and Summary names what a manager defers or refuses."""

import pytest

from gateway.settlement.journal.reading import read_journal
from mesh.office.closing.open_items import Risk
from mesh.office.closing.outcome import Answers
from mesh.office.closing.plan import plan_closing
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.wristbands.cases import cases_of
from mesh.payments.views.wristbands.questions import Choice
from tests.simulators.people.money import closing
from tests.simulators.people.money.scenes import after, play
from tests.simulators.people.money.steps import Step

CLONED = "top_up=50 copy partition@C thief.buy@C=20 buy=5"
TWICE = "top_up=100 copy partition@C thief.buy@C=20 buy=5 copy partition@B thief.buy@B=20 buy=2"
STORIES = {
    "clone": CLONED,
    "replaced clone": f"{CLONED} lose_wristband ask_at_till",
    "overdrawn": "top_up=30 copy partition@C thief.buy@C=30 buy=10",
    "above the cap": TWICE,
    "finder too": f"{CLONED} partition@B lose_wristband ask_at_till thief.buy@B=20",
}


def sign(event, **answers):
    plan = plan_closing(event.copy_office("Office", event.venue.office).as_holdings(), Answers(**answers))
    for kind, body in plan.entries:
        event.venue.publish(kind, body)
    event.venue.sync()
    risks = read_journal(event.office).risks
    assert plan.total_risk_minor == sum(risks.values())
    return plan, (risks[Risk.CLONES], risks[Risk.UNREIMBURSED])


def payable_minor(event):
    return event.payable(event.person(Step("")).wristbands[-1]).amount_minor


@pytest.mark.parametrize("story", STORIES.values(), ids=STORIES)
def test_refusal_is_a_risk_of_what_a_reimbursement_pays(story):
    with after(story) as event:
        closing.gather(event)
        _, (undecided_minor, above_cap_minor) = sign(event)
        assert (undecided_minor, above_cap_minor) == (0, 10_00 * (story == TWICE))
        reimbursed_minor = payable_minor(event)
    with after(story) as event:
        closing.gather(event)
        _, risks = sign(event, clones=Choice.GUEST)
        assert risks == (0, reimbursed_minor - payable_minor(event)) and any(risks)


@pytest.mark.parametrize("ending", ["", "lose_wristband ask_at_till"])
@pytest.mark.parametrize("refused", [0, 1])
def test_refusing_one_of_two_cases_counts_no_money_twice(refused, ending):
    with after(f"{TWICE} {ending}") as event:
        closing.gather(event)
        _, (undecided_minor, _) = sign(event, clones=Choice.DEFER)
        case = list(cases_of(HeldCases(event.office), event.counters.cards[event.person(Step("")).wristbands[0]]))[
            refused
        ]
        _, risks = sign(event, clones=Choice.DEFER, changes={case.id: Choice.GUEST})
    assert sum(risks) == undecided_minor and risks[1]


def test_preview_asks_for_what_it_reimburses_although_a_finders_purchase_is_undecided():
    with after(STORIES["finder too"]) as event:
        closing.gather(event)
        assert sign(event, clones=Choice.REIMBURSE)[0].clones_minor == 20_00


def test_deferred_reimbursement_is_the_default_of_the_next_preview():
    with after(CLONED) as event:
        closing.gather(event)
        assert sign(event, clones=Choice.DEFER)[1] == (20_00, 0)
        assert (sign(event)[1], payable_minor(event)) == ((0, 0), 45_00)


def test_later_reimbursement_ends_the_risk():
    with after(CLONED) as event:
        closing.gather(event)
        assert sign(event, clones=Choice.GUEST)[1] == (0, 20_00)
        play(event, "ask_at_office")
        assert sign(event)[1] == (0, 0)


CANCELLED = "partition top_up=50 copy top_up#12!ac"
HIDDEN = {
    # The story, and the euros that the closing reimburses.
    "clone": (f"{CANCELLED} thief.buy=2 buy@C=5!ac buy@C=5!ac check_balance@C", 2),
    "above the cap": (f"{CANCELLED} thief.buy=20 thief.buy=20 buy@C=5!ac check_balance@C", 30),
    "guest has complained": (f"{CANCELLED} thief.buy=2 buy@C=5!ac check_balance@C connect_all ask_at_office", 0),
    "case": (f"{CANCELLED} thief.buy=2 check_balance@C buy@C=5", 5),
    "no clone": (f"{CANCELLED} buy@C=5!ac buy@C=5!ac check_balance@C buy@C=2", 0),
}


@pytest.mark.parametrize(("story", "euros"), HIDDEN.values(), ids=HIDDEN)
def test_clone_that_forks_only_from_a_cancelled_write_is_reimbursed(story, euros):
    with after(story) as event:
        closing.gather(event)
        assert sign(event)[0].cost_minor == 100 * euros
