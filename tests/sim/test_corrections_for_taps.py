"""A correction that makes up for a tap counts once, and one of the same amount that does not stands."""

from functools import partial

import pytest

from mesh.office.adjustments.manual import parse_party, plan_cancellation, plan_correction
from mesh.office.adjustments.plan import CannotAdjust
from mesh.office.adjustments.purpose import NO_TAP, PurposeNeeded
from mesh.office.closing.outcome import Answers
from mesh.office.closing.plan import has_unsigned_outcomes, plan_closing
from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.planning import plan_run
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.views.wristbands.adjustments import adjustment_id
from tests.simulators.people.money import closing
from tests.simulators.people.money.scenes import after, play
from tests.simulators.people.money.search import parse_history, run_history

TORN = "top_up=50 top_up@B=20#4!bc"
UNSEEN = "top_up=50 partition@B top_up@B=20 lose@B write_off"


def newest(event):
    return event.truth.guests[0].wristbands[-1]


def request(event, euros, note="receipt"):
    """A positive amount credits the guest at the venue's cost, as the command does by default."""
    parties = [parse_party("venue"), parse_party(f"wristband:{event.number(newest(event))}")]
    source, target = parties if euros > 0 else reversed(parties)
    return partial(plan_correction, amount=str(abs(euros)), source=source, target=target, note=note)


def choices(event, draft):
    with pytest.raises(PurposeNeeded) as question:
        draft(event.office)
    return list(question.value.choices)


def correct(event, euros, note="receipt"):
    """Choose the first answer, which is a known tap if there is one, and otherwise the lost register."""
    draft = request(event, euros, note)
    return event.adjust("adjust correct", partial(draft, replaces=choices(event, draft)[0]))


def closed_euros(event):
    closing.gather(event)
    plan_closing(event.office)
    assert not has_unsigned_outcomes(event.office)
    return event.payable(newest(event)).amount_minor / 100


def test_nothing_is_asked_if_no_tap_can_be_missing():
    with after("top_up=50") as event:
        assert request(event, 20)(event.office).adjustments


@pytest.mark.parametrize("later", ["", "check_balance@B", "lose_wristband ask_at_till"])
def test_credit_for_a_torn_top_up_counts_once(later):
    with after(TORN) as event:
        assert correct(event, 20) and not correct(event, 20, "she asked again")
        assert event.payable(newest(event)).amount_minor == 70_00
        event.venue.sync()
        play(event, later)
        assert closed_euros(event) == 70


@pytest.mark.parametrize("euros", [20, 30])
def test_credit_for_an_unseen_tap_and_a_torn_top_up_of_its_till_both_count(euros):
    with after(f"{TORN} lose@B write_off") as event:
        draft = request(event, euros)
        _tap, register, _no_tap = choices(event, draft)
        assert event.adjust("adjust correct", partial(draft, replaces=register))
        assert closed_euros(event) == 70 + euros


def test_credit_for_an_unseen_tap_waits_for_the_known_ones():
    with after("top_up=50 partition@B top_up@B=20 lose@B buy=1") as event:
        draft = request(event, 30)
        with pytest.raises(CannotAdjust, match="another tap is undecided"):
            draft(event.office, replaces="Till B")


def test_credit_for_a_known_tap_must_have_its_amount():
    with after(TORN) as event:
        draft = request(event, 25)
        tap, _no_tap = choices(event, draft)
        with pytest.raises(CannotAdjust, match=r"not for EUR 25\.00.*interrupted top-up of EUR 20\.00"):
            draft(event.office, replaces=tap)


@pytest.mark.parametrize(
    ("before", "later", "euros"),
    [
        ("", "", 70),
        ("", "find", 70),
        ("", "buy=5", 65),
        ("", "buy=5 find", 65),
        ("buy=5", "", 65),
        ("buy=5", "find", 65),
    ],
)
def test_credit_for_a_lost_tills_top_up_counts_once(before, later, euros):
    with after(f"{UNSEEN} {before}") as event:
        correct(event, 20)
        play(event, later)
        assert closed_euros(event) == euros


def test_credit_follows_the_guest_to_a_replacement():
    with after(f"{UNSEEN} lose_wristband ask_at_till") as event:
        correct(event, 20)
        play(event, "find")
        assert closed_euros(event) == 70


@pytest.mark.parametrize(("story", "later"), [(UNSEEN, "find"), (UNSEEN, "buy=5 top_up=5"), (TORN, "")])
def test_gift_of_the_same_amount_stands(story, later):
    with after(story) as event:
        event.adjust("adjust correct", partial(request(event, 20), replaces=NO_TAP))
        play(event, later)
        assert closed_euros(event) == 90


def test_debit_for_a_lost_bars_sale_counts_once():
    with after("top_up=60 partition@C buy@C=20 lose@C write_off") as event:
        correct(event, -20)
        play(event, "find")
        assert closed_euros(event) == 40


@pytest.mark.parametrize(("amounts", "euros"), [([50], 100), ([5], 70), ([20, 20], 90), ([15, 5], 70)])
@pytest.mark.parametrize("shown_by", ["find", "check_balance"])
def test_credits_give_way_only_as_far_as_taps_arrive(amounts, euros, shown_by):
    with after(UNSEEN) as event:
        for index, credit in enumerate(amounts):
            correct(event, credit, f"receipt {index}")
        play(event, shown_by)
        assert closed_euros(event) == euros


@pytest.mark.parametrize("story", ["top_up@B=20 partition@B", "top_up=25 partition@B buy@B=5"], ids=["known", "sale"])
def test_earlier_top_ups_and_sales_at_that_till_cancel_no_credit(story):
    with after(f"{story} lose@B write_off") as event:
        correct(event, 20)
        play(event, "find")
        assert closed_euros(event) == 40


def test_manager_can_keep_a_credit_that_was_for_another_tap():
    with after(UNSEEN) as event:
        correct(event, 20)
        play(event, "find")
        [row] = plan_closing(event.copy_office("Office", event.venue.office).as_holdings()).outcomes
        plan_closing(event.office, Answers(changes={row.id: "keep"}))
        assert event.payable(newest(event)).amount_minor == 90_00 and not has_unsigned_outcomes(event.office)


@pytest.mark.parametrize("shown_by", ["find", "check_balance"])
@pytest.mark.parametrize("visit", ["ask_at_till", "lose_wristband ask_at_till"], ids=["sync", "replacement"])
def test_credit_that_counts_twice_is_not_written_to_a_wristband(shown_by, visit):
    with after(UNSEEN) as event:
        correct(event, 20)
        play(event, f"{shown_by} {visit}")
        person = event.people[0, ""]
        screen = event.counters.look(event.devices[0], person, person.chips[-1])
        assert decode_record(screen.account.signed_record[:RECORD_BYTES]).balance == 70_00


def test_credit_that_counts_twice_is_not_paid_out():
    with after(UNSEEN) as event:
        correct(event, 20)
        play(event, "find pay_out claim")
        [held] = plan_run(event.office, event.claims).held
        assert (held.amount_minor, held.reasons) == (90_00, (ClaimHold.STALE_ADJUSTMENT,))


def test_credit_that_counts_twice_can_be_cancelled_once_it_is_spent():
    with after(UNSEEN) as event:
        [credit] = correct(event, 20).adjustments
        play(event, "find pay_by_hand=90")
        assert event.adjust("adjust cancel", partial(plan_cancellation, wanted_id=adjustment_id(credit)))


@pytest.mark.parametrize("later", ["", "find", "buy=5", "buy=5 find"])
@pytest.mark.parametrize("manager", ["", "hurried"])
def test_people_check(later, manager):
    outcome = run_history(parse_history(f"{UNSEEN} make_up_for_top_up {later} claim {manager}"))
    assert not outcome.violations, f"\n{outcome}"
