"""A lost register's gap may continue either copy of a cloned wristband. Its trader is paid for the greater sales."""

import pytest

from mesh.office.closing.outcome import Answers
from mesh.office.closing.plan import has_unsigned_outcomes, plan_closing
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.views.wristbands.adjustments import disputed_gaps_cost_minor
from mesh.payments.views.wristbands.questions import Choice
from mesh.payments.views.wristbands.replacements import guests_cap_minor
from tests.simulators.people.money import closing
from tests.simulators.people.money.excuses import Excuse
from tests.simulators.people.money.scenes import after, play
from tests.simulators.people.money.search import parse_history, run_history

pytestmark = pytest.mark.full

OFFLINE = "top_up=50 copy partition@A partition@B partition@C"
SHORTER = f"{OFFLINE} buy=5 thief.buy@C thief.buy@C=2 buy@B=7 buy@B=2 buy@B=2 buy lose@B"
"""The guest's copy has the shorter history, and the lost till sells for 11.00."""
LONGER = f"{OFFLINE} thief.buy=5 buy@C buy@C=2 buy@B=2 buy@B=2 buy lose@B"
"""It has the longer one, and the till sells for 4.00."""
CLONES = f"{OFFLINE} buy=5 thief.buy@C thief.buy@C=2 thief.buy@B=2 thief.buy@B=2 thief.buy lose@B"
"""The clone makes all the later purchases, so the guest is reimbursed for them in every history."""
NEAR_THE_CAP = f"{OFFLINE} buy=5 thief.buy@C=20 thief.buy@C=2 buy@B=20 buy@B=2 buy@B=2 buy lose@B"
"""The clone spends 22.00, and hides 17.00 of sales of 24.00. The cap is 30.00."""
STORIES = {
    "shorter": SHORTER,
    "longer": LONGER,
    "near the cap": NEAR_THE_CAP,
    "unsigned": " ".join(f"Bob.{word}" for word in SHORTER.split()),
    "only sighted": SHORTER.replace("buy lose@B", "buy@B=2 lose@B check_balance"),
    "with a top-up": SHORTER.replace("buy@B=2 buy@B=2", "top_up@B=20 buy@B=2"),
    "renewed": SHORTER.replace(" partition@A", ""),
    "replaced": f"{SHORTER} connect_all lose_wristband ask_at_till",
    "organiser's till": f"place_register@B#3 {SHORTER}",
    "accomplice": NEAR_THE_CAP.replace("copy", "share_copy").replace("thief", "accomplice"),
    "found": f"{SHORTER} write_off find",
}


def amounts(festival):
    """Return the lost till's sales, the guest's payout and the venue's loss, in euros."""
    cards = festival.office.views.cards
    sold = sum(signed.body.sales_minor for signed in cards.adjustments(Reason.MISSING_TAPS))
    payable = sum(festival.payable(band).amount_minor for _, band in festival.wristbands())
    known = -sum(tap.delta_minor for tap in cards.counted())
    return sold / 100, payable / 100, (sold + payable + known) / 100


def sign(festival, answers):
    snapshot = festival.copy_office("Office", festival.venue.office).as_holdings()
    plan = plan_closing(snapshot, answers)
    for kind, body in plan.entries:
        festival.venue.publish(kind, body)
    return plan


@pytest.mark.parametrize("manager", ["hurried", ""], ids=["hurried", "informed"])
@pytest.mark.parametrize("story", STORIES.values(), ids=STORIES)
def test_no_guest_or_trader_lacks_anything(story, manager):
    outcome = run_history(parse_history(f"{story} {manager}"))
    assert not outcome.violations, f"\n{outcome}"
    assert outcome.excused.keys() <= {Excuse.BENEFIT_OF_THE_DOUBT, Excuse.UNFORESEEABLE, Excuse.STALE_READER}


def test_gap_beside_a_longer_copy_has_three_histories():
    evidence = []
    for story in (SHORTER, LONGER, CLONES):
        with after(story) as festival:
            closing.gather(festival)
            play(festival, "confirm_outcomes")
            (card,) = festival.office.views.cards.cards()
            records = (decode_record(written) for _, written in festival.office.views.cards.taps(card))
            evidence.append(sorted((record.seq, record.balance, record.offline_spent) for record in records))
            assert amounts(festival) == (11, 42, 30)
    assert evidence[0] == evidence[1] == evidence[2]


@pytest.mark.parametrize("is_deferred", [False, True], ids=["reimbursed first", "reimbursed later"])
def test_hidden_sales_and_the_reimbursement_share_one_cap(is_deferred):
    with after(NEAR_THE_CAP) as festival:
        closing.gather(festival)
        if is_deferred:
            sign(festival, Answers(clones=Choice.DEFER))
            assert amounts(festival) == (24, 6, 17)
        sign(festival, Answers())
        assert amounts(festival) == (24, 19, 30)
        assert not has_unsigned_outcomes(festival.office)


def test_disputed_gap_of_a_replacement_counts_towards_the_cap_of_the_old_wristband():
    offline = OFFLINE.replace("top_up=50", "top_up=100 lose_wristband ask_at_till")
    with after(f"{offline} buy=3 thief.buy@C=8 thief.buy@B=2 thief.buy@B=3 thief.buy@C=6 buy=2 lose@B") as festival:
        closing.gather(festival)
        plan = sign(festival, Answers())
        old, new = festival.counters.cards.values()
        cards = festival.office.views.cards
        assert disputed_gaps_cost_minor(cards.account(new))
        assert guests_cap_minor(cards, old, 30_00) == 30_00 - plan.cost_minor


@pytest.mark.parametrize("story", STORIES.values(), ids=STORIES)
def test_reimbursing_costs_what_the_guest_gains_by_it(story):
    with after(story) as festival:
        closing.gather(festival)
        plan = sign(festival, Answers())
        assert plan.clones_minor == sum(row.guest_minor for row in plan.outcomes if row.chosen == Choice.REIMBURSE)
        assert plan.clones_minor <= plan.cost_minor


@pytest.mark.parametrize(("choice", "expected"), [("guest", (11, 38, 26)), ("reject", (4, 45, 26))])
def test_manager_can_choose_otherwise(choice, expected):
    with after(SHORTER) as festival:
        closing.gather(festival)
        preview = plan_closing(festival.copy_office("Office", festival.venue.office).as_holdings())
        (row,) = (row for row in preview.outcomes if row.chosen == "venue")
        assert "it sold for EUR 7.00 more" in row.detail
        sign(festival, Answers(changes={row.id: choice}))
        assert amounts(festival) == expected
        assert not has_unsigned_outcomes(festival.office)


def test_outcome_lapses_when_the_till_is_found():
    with after(SHORTER) as festival:
        closing.gather(festival)
        play(festival, "confirm_outcomes find")
        assert amounts(festival) == (0, 34, 22)  # The signed reimbursement of the last purchase keeps its effect.
