"""A till replaces a wristband that has 10.00, and is then revoked. Other money reaches the old number."""

from contextlib import contextmanager
from functools import partial

import pytest

from gateway.office.text.guest_statement import payout_fields
from gateway.settlement.journal.reading import read_journal
from mesh.office.adjustments.expiry import plan_expiry
from mesh.office.adjustments.missing_taps import plan_missing_taps
from mesh.office.adjustments.plan import CannotAdjust
from mesh.office.closing.open_items import Risk
from mesh.office.closing.outcome import OPEN, Answers
from mesh.office.closing.plan import plan_closing, preview_guest
from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.planning import plan_run
from mesh.payments.remedies import Caution
from mesh.payments.views.adjusting.unposted import Verdict
from tests.simulators.people.money import closing, payouts
from tests.simulators.people.money.adjustments import move_between
from tests.simulators.people.money.desk import Desk
from tests.simulators.people.money.scenes import after, play
from tests.simulators.people.money.search import parse_history, run_history
from tests.simulators.people.money.steps import Step

REPLACED = "partition@A lose_wristband ask_at_till"
REVOKED = "lose revoke find"
LATE = f"top_up partition@B top_up@B=30 {REPLACED}"
STORIES = {
    # The story, and the euros that the guest lacks once the reissue is accepted.
    "nothing else": (f"top_up {REPLACED} {REVOKED}", 0),
    "late top-up": (f"{LATE} {REVOKED}", 30),
    "torn top-up": (f"top_up partition@B top_up@B=30#4!bc {REPLACED} {REVOKED}", 30),
    "own purchase": (f"top_up partition@B top_up@B=30 buy@B=5 {REPLACED} {REVOKED}", 25),
    "finder's purchase": (f"{LATE} thief.buy@B=5 {REVOKED}", 30),
    "only a finder's purchase": (f"top_up {REPLACED} thief.buy@B=5 {REVOKED}", 0),
    "reimbursed finder": (f"top_up partition@C lose_wristband report_loss thief.buy@C=5 {REPLACED} {REVOKED}", 0),
    "trusted reissue": (f"{LATE} connect@A {REVOKED}", 0),
}


def close(event, *, was_stolen=False, moves_rest=False):
    """Sign the standard outcomes. Unless `moves_rest`, leave open the row that carries the rest over."""
    closing.gather(event)
    honest = () if was_stolen else [device.certificate.serial for device in event.missing]
    plan = plan_closing(event.copy_office("Office", event.venue.office).as_holdings(), Answers(not_stolen=honest))
    if not moves_rest and (changes := {row.id: OPEN for row in plan.outcomes if "move" in row.options}):
        answers = Answers(not_stolen=honest, changes=changes)
        plan = plan_closing(event.copy_office("Office", event.venue.office).as_holdings(), answers)
    for kind, body in plan.entries:
        event.venue.publish(kind, body)
    event.venue.sync()
    return plan


def wristbands(event):
    return event.person(Step("")).wristbands


@pytest.mark.parametrize(("story", "lacking"), STORIES.values(), ids=STORIES)
def test_accepted_reissue_names_the_rest_until_it_is_moved(story, lacking):
    with after(story) as event:
        plan, (old, new) = close(event), wristbands(event)
        risks = read_journal(event.office).risks
        assert event.payable(new).amount_minor + risks[Risk.LEFT_BEHIND] == event.person(Step("")).guest.owed
        assert risks[Risk.LEFT_BEHIND] == 100 * lacking
        assert plan.total_risk_minor == sum(risks.values())
        advice = f"wristband {event.number(old)}, so EUR {lacking}.00 was not carried over to {event.number(new)}"
        assert any(advice in row.detail for row in plan.outcomes) == bool(lacking)
        page = preview_guest(event.office, event.counters.cards[new])
        assert [row.chosen for row in page.rows] == ["move"] * bool(lacking)
        named_minor = sum(row.risk_minor for row in page.rows)
        assert page.payable_minor + named_minor == event.person(Step("")).guest.owed
        assert named_minor == (5_00 if "thief" in story and lacking else 0)

        if "thief" in story and lacking:
            assert "EUR 5.00 was spent afterwards" in page.rows[0].detail
            play(event, "ask_at_office")
        move_between(event, 100 * lacking, old, new)
        assert read_journal(event.office).risks[Risk.LEFT_BEHIND] == 0
        assert event.payable(new).amount_minor == event.person(Step("")).guest.owed


@pytest.mark.parametrize("name", ["nothing else", "late top-up", "own purchase", "finder's purchase"])
def test_rejected_reissue_is_a_risk_of_all_that_the_guest_lacks(name):
    with after(STORIES[name][0]) as event:
        plan = close(event, was_stolen=True)
        play(event, "claim expire")
        risks = read_journal(event.office).risks
        assert (risks[Risk.REJECTED], risks[Risk.LEFT_BEHIND]) == (event.person(Step("")).guest.owed, 0)
        assert plan.total_risk_minor == risks[Risk.REJECTED]


@pytest.mark.parametrize("is_paid", [False, True])
@pytest.mark.parametrize("again", ["", "lose_wristband ask_at_till"], ids=["once", "twice"])
def test_rest_does_not_expire_once_the_replacement_is_claimed(again, is_paid):
    with after(f"{LATE} {again} {REVOKED}") as event:
        close(event)
        old, *_, new = wristbands(event)
        assert f"{event.number(old)} to {event.number(new)}" in read_journal(event.office).open_items[0].text
        payouts.file_claim(event, new, "Ann")
        if is_paid:
            payouts.pay(event, Desk(event.venue.office, event.venue))
        plan = plan_expiry(event.office, event.claims)
        assert not plan.adjustments
        assert any(f"not carried over from {event.number(old)}" in note for note in plan.notes)


def test_unclaimed_rest_expires_and_stays_named():
    with after(f"{LATE} {REVOKED}") as event:
        close(event)
        play(event, "expire")
        journal = read_journal(event.office)
    assert (journal.summary.expired_minor, journal.risks[Risk.LEFT_BEHIND]) == (40_00, 30_00)
    assert "It has expired" in journal.open_items[0].text


@pytest.mark.parametrize("was_stolen", [False, True], ids=["accepted", "rejected"])
def test_claim_for_the_old_number_may_be_a_finders_only_if_the_reissue_is_accepted(was_stolen):
    holds = [] if was_stolen else [(ClaimHold.REPLACED_WRISTBAND,)]
    with after(f"{LATE} {REVOKED}") as event:
        close(event, was_stolen=was_stolen)
        payouts.file_claim(event, wristbands(event)[0], "Finder")
        plan = plan_run(event.office, event.claims)
    assert [held.reasons for held in plan.held] == holds and bool(plan.payments) == was_stolen


def decide(event, band, verdict):
    return event.adjust("decide", partial(plan_missing_taps, wristband=event.number(band), verdict=verdict))


@pytest.mark.parametrize("side", [0, 1], ids=["old", "new"])
def test_changed_decision_applies_to_both_wristbands(side):
    with after(f"{LATE} {REVOKED}") as event:
        close(event, was_stolen=True)
        for verdict, balances in {Verdict.ACCEPT: [30_00, 10_00], Verdict.REJECT: [40_00, 0]}.items():
            plan = decide(event, wristbands(event)[side], verdict)
            assert [event.payable(band).amount_minor for band in wristbands(event)] == balances
            assert "both the old and the new" in plan.notes[-1]


def test_deciding_one_end_of_a_chain_names_the_wristband_that_decides_both():
    with after(f"{LATE} lose_wristband ask_at_till {REVOKED}") as event:
        close(event, was_stolen=True)
        old, middle, _ = wristbands(event)
        assert decide(event, old, Verdict.ACCEPT).notes[-1].endswith(f"decide for {event.number(middle)}.")
        assert not any(isinstance(note, Caution) for note in decide(event, middle, Verdict.ACCEPT).notes)
        assert [event.payable(band).amount_minor for band in wristbands(event)] == [30_00, 0, 10_00]


@pytest.mark.parametrize("name", ["nothing else", "late top-up"])
def test_page_of_a_rejected_replacement_says_where_the_money_is(name):
    with after(STORIES[name][0]) as event:
        close(event, was_stolen=True)
        card = event.counters.cards[wristbands(event)[-1]]
        [item] = preview_guest(event.office, card).signed_items
        assert "stayed on the old one" in item.text and ("EUR 30.00" in item.text) == (name == "late top-up")
        assert payout_fields(event.office, card, [])["uncharged_minor"] == 0


def test_risk_of_a_rejected_reissue_outlasts_a_payout_to_the_old_number():
    with after(f"{LATE} {REVOKED}") as event:
        close(event, was_stolen=True)
        payouts.file_claim(event, wristbands(event)[0], "Finder")
        payouts.pay(event, Desk(event.venue.office, event.venue))
        assert event.bank.transfers and read_journal(event.office).risks[Risk.REJECTED] == 40_00


def refusal(event, band, verdict):
    with pytest.raises(CannotAdjust, match="would be paid twice") as refused:
        plan_missing_taps(event.office, wristband=event.number(band), verdict=verdict)
    return str(refused.value)


def test_accepting_is_refused_if_a_correction_has_moved_the_money():
    with after(f"{LATE} {REVOKED}") as event:
        close(event, was_stolen=True)
        old, new = wristbands(event)
        move_between(event, 40_00, old, new)
        assert "cancel it first" in refusal(event, new, Verdict.ACCEPT)


def test_one_end_of_a_chain_cannot_be_decided_so_that_both_ends_have_the_money():
    with after(f"{LATE} lose_wristband ask_at_till {REVOKED}") as event:
        close(event, was_stolen=True)
        old, middle, new = wristbands(event)
        assert f"decide for {event.number(middle)}" in refusal(event, new, Verdict.ACCEPT)
        decide(event, middle, Verdict.ACCEPT)
        assert f"decide for {event.number(middle)}" in refusal(event, old, Verdict.REJECT)


@pytest.mark.parametrize(
    "story",
    [*(STORIES[name][0] for name in ("late top-up", "torn top-up")), f"{LATE} lose_wristband ask_at_till {REVOKED}"],
)
def test_rest_moves_by_default_if_the_till_was_not_stolen(story):
    with after(story) as event:
        close(event, moves_rest=True)
        *older, newest = (event.payable(band).amount_minor for band in wristbands(event))
        assert (sum(older), newest) == (0, 40_00)
        assert read_journal(event.office).risks[Risk.LEFT_BEHIND] == 0


def test_rest_returns_if_the_replacement_is_rejected_after_all():
    with after(f"{LATE} {REVOKED}") as event:
        close(event, moves_rest=True)
        decide(event, wristbands(event)[1], Verdict.REJECT)
        plan_closing(event.office)
        assert [event.payable(band).amount_minor for band in wristbands(event)] == [40_00, 0]


def confirm(event, choice=None):
    """Sign the standard outcomes, or that choice for the rest. The till counts as stolen."""
    plan = plan_closing(event.copy_office("Office", event.venue.office).as_holdings())
    if choice is not None:
        answers = Answers(changes={row.id: choice for row in plan.outcomes if "move" in row.options})
        plan = plan_closing(event.copy_office("Office", event.venue.office).as_holdings(), answers)
    for kind, body in plan.entries:
        event.venue.publish(kind, body)
    return [row.chosen for row in plan.outcomes if "move" in row.options]


def balances(event):
    return [event.payable(band).amount_minor / 100 for band in wristbands(event)]


@contextmanager
def accepted_at_stolen_till(late_euros, *, is_forged=False):
    """Staff replace a lost wristband, or the till's thief replaces one that its guest still wears."""
    with after(f"top_up partition@B top_up@B={late_euros}") as event:
        till, (old,) = event.devices[0], wristbands(event)
        last_seen = event.positions[till][-1]
        if is_forged:
            event.missing[till] = last_seen
            event.people[0, "thief"].wristbands.append(old)
            play(event, "thief.ask_at_till")
        else:
            play(event, "lose_wristband ask_at_till")
        play(event, "steal")
        event.missing[till] = last_seen
        assert (event.people[0, ""].chips[-1].wristband is old) == is_forged
        close(event, was_stolen=True)
        decide(event, old, Verdict.ACCEPT)
        yield event, old, old.replaced_by


def test_accepted_reissue_at_a_stolen_till_has_two_histories():
    evidence = []
    for is_forged in (False, True):
        with accepted_at_stolen_till(30, is_forged=is_forged) as (event, old, new):
            assert confirm(event) == ["move"]
            assert (event.payable(old).amount_minor, event.payable(new).amount_minor) == (0, 40_00)
            cards = event.office.views.cards
            evidence.append([sorted(written for _, written in cards.taps(card)) for card in sorted(cards.cards())])
    assert evidence[0] == evidence[1]


def test_guest_is_paid_the_rest_by_default_although_the_till_was_stolen():
    with accepted_at_stolen_till(30) as (event, _, new):
        confirm(event)
        payouts.file_claim(event, new, "Ann")
        payouts.pay(event, Desk(event.venue.office, event.venue))
        assert event.person(Step("")).guest.owed == 0
        assert not any(read_journal(event.office).risks.values())


def test_rest_above_the_cap_waits_for_one_choice():
    with accepted_at_stolen_till(50) as (event, *_):
        assert (confirm(event), balances(event)) == (["cap"], [20, 40])
        assert (confirm(event), balances(event)) == ([OPEN], [20, 40])
        assert read_journal(event.office).risks[Risk.LEFT_BEHIND] == 20_00
        assert (confirm(event, "move"), balances(event)) == (["move"], [0, 60])
        assert not confirm(event)


def test_forged_reissue_costs_its_victim_nothing_and_the_venue_its_amount_and_the_cap():
    with accepted_at_stolen_till(50, is_forged=True) as (event, old, new):
        confirm(event)
        payouts.file_claim(event, new, "Thief")
        payouts.pay(event, Desk(event.venue.office, event.venue))
        payouts.file_claim(event, old, "Ann")
        assert [held.reasons for held in plan_run(event.office, event.claims).held] == [(ClaimHold.REPLACED_WRISTBAND,)]
        decide(event, old, Verdict.REJECT)
        confirm(event)
        assert len(plan_run(event.office, event.claims).payments) == 1
        assert event.payable(old).amount_minor == 60_00
        assert event.office.views.cards.account(event.counters.cards[new]).balance_minor == -40_00


@pytest.mark.parametrize("manager", ["", "hurried"])
@pytest.mark.parametrize("name", STORIES)
def test_people_check(name, manager):
    outcome = run_history(parse_history(f"{STORIES[name][0]} {manager}"))
    assert not outcome.violations, f"\n{outcome}"
