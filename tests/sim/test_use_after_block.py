"""A block protects its owner at the closing, and gains a cheat no more than the cap.

The cap on reimbursements is 30.00 here.
"""

import random

import pytest

from gateway.settlement.journal.reading import read_journal
from mesh.office.cases import case_entries
from mesh.office.closing.open_items import Risk
from mesh.office.closing.outcome import Answers
from mesh.office.closing.plan import has_unsigned_outcomes, plan_closing
from mesh.office.payouts.planning import event_config
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.wristbands.answers import draft_answer
from mesh.payments.views.wristbands.charges import draft_charge
from mesh.payments.views.wristbands.questions import Topic, questions_of
from mesh.payments.views.wristbands.resolution import CannotResolve
from tests.simulators.people.money import blocks, closing
from tests.simulators.people.money.scenes import after
from tests.simulators.people.money.search import parse_history, run_history
from tests.support.tiers import seed_sweep

LOST = "top_up=60 partition@B lose_wristband report_loss"
OWN = "top_up=60 partition@B report_loss"

STORIES = {
    # The story, and in euros: what the guest is paid, the cost, and the risk.
    "finder": (f"{LOST} thief.buy@B=12", 60, 12, 0),
    "till did not know": (f"{LOST} thief.buy@B=20 ask_at_till", 60, 20, 0),
    "till knew": (f"{LOST} thief.buy@B=20 connect_all ask_at_till", 60, 20, 0),
    "own purchase first": (
        "top_up=60 partition@B buy@B=5 lose_wristband report_loss thief.buy@B=20 ask_at_till",
        55,
        20,
        0,
    ),
    "above the cap": (f"{LOST} thief.buy@B=50", 40, 30, 20),
    "cash": (f"{LOST} thief.buy@B=10 thief.pay_out@B", 30, 30, 30),
    "only cash": (f"{LOST} thief.pay_out@B", 30, 30, 30),
    "cash within the cap": ("top_up=25 partition@B lose_wristband report_loss thief.pay_out@B", 25, 25, 0),
    "cash before the replacement": (f"{LOST} thief.pay_out@B ask_at_till", 30, 30, 30),
    "cash after the replacement": (f"{LOST} thief.buy@B=10 ask_at_till thief.pay_out@B", 30, 30, 30),
    "top-up offsets purchases": (f"{LOST} thief.top_up@B=10 thief.buy@B=25", 60, 15, 0),
    "voided": (f"{OWN} buy@B=25 void_sale@B", 60, 0, 0),
    "unblocked": (f"{LOST} thief.buy@B=20 hand_in", 40, 0, 0),
    "blocked again": (f"{LOST} thief.buy@B=20 hand_in lose_wristband report_loss", 40, 0, 0),
    "inherited block": (f"{OWN} swap_wristband@B buy@B=20", 60, 20, 0),
    "clone before the block": ("top_up=60 partition@B partition@C copy thief.buy@C=25 report_loss buy@B=5", 55, 25, 5),
    "torn top-up before the loss": (
        "top_up=60 top_up=30#4!bc partition@B lose_wristband report_loss thief.buy@B=10 connect_all ask_at_till",
        90,
        10,
        30,  # No count covers the completed top-up.
    ),
    "allowance": (
        "top_up=30 give_allowance@B=5 buy=5 partition@B report_loss give_allowance@B=20 buy@B=20",
        30,
        20,
        0,
    ),
    "own wristband": (f"{OWN} buy@B=20 pay_out@B", 30, 30, 30),
    "no replacement renews the cap": (
        f"{OWN} buy@B=20 connect_all lose_wristband ask_at_till partition@B report_loss buy@B=20",
        50,
        30,
        10,
    ),
}


def close(event, choice=None):
    """Return the plan, and what the guest is then owed in all."""
    closing.gather(event)
    changes = {card.hex(): choice for card in event.counters.cards.values()} if choice else {}
    plan = plan_closing(event.office, Answers(changes=changes))
    assert not has_unsigned_outcomes(event.office) and not blocks.warned_wristbands(event)
    return plan, sum(event.payable(band).amount_minor for _, band in event.wristbands())


@pytest.mark.parametrize(("story", "paid", "cost", "risk"), STORIES.values(), ids=STORIES)
def test_standard_outcome(story, paid, cost, risk):
    with after(story) as event:
        plan, paid_minor = close(event)
        assert (paid_minor, plan.cost_minor, plan.risk_minor) == (100 * paid, 100 * cost, 100 * risk)


@pytest.mark.full
@pytest.mark.parametrize("manager", ["", "hurried"], ids=["informed", "hurried"])
@pytest.mark.parametrize("name", STORIES)
def test_story_passes_the_people_check(name, manager):
    outcome = run_history(parse_history(f"{STORIES[name][0]} {manager}"))
    assert not outcome.violations, f"\n{outcome}"


@pytest.mark.parametrize("ending", ["", "ask_at_till"], ids=["kept", "replaced"])
@pytest.mark.parametrize(("choice", "paid"), [("above-cap", 50), ("guest", 0)])
def test_manager_can_change_the_outcome(ending, choice, paid):
    with after(f"top_up=50 partition@B lose_wristband report_loss thief.buy@B=5 thief.pay_out@B {ending}") as event:
        plan, paid_minor = close(event, choice)
        assert plan.outcomes[0].topic == Topic.BLOCK
        assert (paid_minor, plan.cost_minor) == (100 * paid, 100 * paid)


def test_summary_names_the_cash_that_the_owner_bears():
    with after(f"{LOST} thief.buy@B=10 thief.pay_out@B connect_all end_event confirm_outcomes") as event:
        risks = read_journal(event.office, event.claims).risks
        assert {risk: minor for risk, minor in risks.items() if minor} == {Risk.UNREIMBURSED: 30_00}


@pytest.mark.parametrize("ending", ["", "ask_at_till"], ids=["kept", "replaced"])
def test_purchase_that_arrives_after_the_decision_is_reimbursed_too(ending):
    with after(f"{LOST} partition@C thief.buy@B=5 thief.buy@C=20 {ending}") as event:
        event.venue.load(event.devices[1], event.venue.office)
        source = HeldCases(event.office)
        (question,) = questions_of(source, next(iter(event.counters.cards.values())))
        answer = draft_answer(source, question, question.standard, event_config(event.office.views))
        for kind, body in case_entries(answer.decision, answer.charge, night=1):
            event.venue.publish(kind, body)
        plan, paid_minor = close(event)
        assert (paid_minor, plan.risk_minor) == (60_00, 0)


def test_managers_charge_stands():
    with after(f"{LOST} thief.buy@B=20 ask_at_till connect_all") as event:
        card, config = next(iter(event.counters.cards.values())), event_config(event.office.views)
        for kind, body in case_entries(None, draft_charge(HeldCases(event.office), card, config, 20_00), night=1):
            event.venue.publish(kind, body)
        plan, paid_minor = close(event)
        assert (plan.outcomes, paid_minor) == ([], 40_00)


def test_suggested_charge_does_not_take_a_finders_purchase_from_the_owner():
    with after(f"{LOST} thief.buy@B=20 ask_at_till connect_all") as event:
        arguments = HeldCases(event.office), next(iter(event.counters.cards.values())), event_config(event.office.views)
        with pytest.raises(CannotResolve, match="after its loss was reported"):
            draft_charge(*arguments)


DOUBLED = {
    "paid out afterwards": "top_up=100 partition@B hand_over ask_at_till@B accomplice.pay_out connect_all",
    "paid out before": "top_up=100 partition@B hand_over accomplice.pay_out ask_at_till@B connect_all",
    "spent afterwards": "top_up=100 partition@B hand_over ask_at_till@B " + "accomplice.buy=50 " * 2 + "connect_all",
}


@pytest.mark.parametrize("use", ["pay_out", "buy=30 buy=30 buy=30", "lose_wristband ask_at_till pay_out"])
@pytest.mark.parametrize("story", DOUBLED.values(), ids=DOUBLED)
def test_guest_cannot_empty_a_replacement_beyond_the_cap_before_the_closing(story, use):
    with after(f"{story} {use}") as event:
        plan, paid_minor = close(event)
        gained_minor = paid_minor - event.truth.guests[0].owed
    assert gained_minor == plan.cost_minor <= 30_00


def test_row_says_that_an_emptied_replacement_costs_more_than_the_cap():
    with after("top_up=100 partition@B hand_over ask_at_till@B pay_out@B accomplice.pay_out") as event:
        plan, _ = close(event)
    assert plan.cost_minor == 100_00 and "lacks EUR 70.00 of what is due" in plan.outcomes[0].detail


def test_managers_pin_at_a_till_that_has_not_heard_of_the_block_gives_a_working_wristband():
    with after(f"{LOST} ask_at_till@B connect_all buy=20") as event:
        plan, paid_minor = close(event)
    assert (paid_minor, plan.cost_minor) == (40_00, 0)


def draw_story(seed):
    """Draw what happens before and after a block, with the wristband in a finder's hands or in its owner's."""
    rng = random.Random(f"block {seed}")

    def tap(holder):
        action = rng.choice(("buy", "buy", "buy_cups", "top_up", "pay_out", "void_sale", "return_cups"))
        return f"{holder}{action}@{rng.choice('ABC')}={rng.choice((2, 5, 10, 30))}"

    before = ["top_up=60", *rng.sample(("partition@B", "partition@C", tap(""), tap(""), "buy_cups"), 4)]
    loss = rng.choice(("lose_wristband", "lose_wristband", "copy", ""))
    holder = "thief." if loss else ""
    office = ("ask_at_till@A", "ask_at_till@B", "connect_all", "hand_in", "ask_at_office", "report_loss", tap(""))
    later = [*(tap(holder) for _ in range(rng.randint(1, 4))), *rng.sample(office, rng.randint(0, 3))]
    rng.shuffle(later)
    unreported = [tap(holder)] * (rng.random() < 0.3)
    return " ".join([*before, loss, *unreported, "report_loss", *later, "hurried" * (seed % 4 > 0)])


@pytest.mark.parametrize("seed", seed_sweep(range(1, 301), in_ci=12))
def test_many_seeds(seed):
    outcome = run_history(parse_history(draw_story(seed)))
    assert not outcome.violations, f"\n{outcome}"
