"""Writes at lost devices that may have moved no money count once, or at the venue's expense (spec/adjustments.md)."""

from copy import replace
from functools import partial

import pytest

from gateway.settlement.journal.reading import read_journal
from mesh.office.adjustments.manual import Party, PartyType, plan_correction
from mesh.office.closing.outcome import Answers
from mesh.office.closing.plan import has_unsigned_outcomes, plan_closing
from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.planning import plan_run
from mesh.office.traders.book import TraderBook
from mesh.office.traders.figures import amount_due
from mesh.office.traders.lost_tills import find_lost_tills
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, Reason
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.views.wristbands.adjustments import adjustment_id
from tests.simulators.people.money import adjustments, closing, search, treasurer
from tests.simulators.people.money.excuses import Excuse
from tests.simulators.people.money.scenes import after, play

pytestmark = pytest.mark.full

OWN_TILLS = "place_register#3 place_register@B#3"
TORN = "top_up=100 top_up=20!ac partition@C buy@C=7 buy@C=4 buy@C=2 buy@C=4 lose@C"
FORGOTTEN = "top_up pay_out copy top_up=30#28!ac thief.buy"
FORKED = "top_up=50 copy partition@C buy thief.buy@C=5 partition@B"
OFFLINE_FORK = "top_up=50 copy partition@A partition@B partition@C buy thief.buy@C=5"
MIXED_AT_B = "buy@B top_up@B=20 buy@B=2 buy@B=2 lose@B"
GIFT, KEPT = "top_up give_to_guest=20 partition@B", "top_up top_up=20#4!bc"
PAIRS = {
    # A history in which the lost till took no money, and one in which it took 20.00. Then the balance with that.
    "balance_sync": (f"{GIFT} ask_at_till@B", f"{GIFT} top_up@B=20", 48),
    "completion_and_sync": (f"{KEPT} partition@B ask_at_till@B", f"{KEPT} partition@B top_up@B=20", 48),
    "sync_after_a_known_completion": (
        f"{KEPT} check_balance@B partition@B ask_at_till@B",
        f"{KEPT} check_balance@B partition@B top_up@B=20",
        48,
    ),
    "cancelled_top_up": ("top_up top_up@B=20#2!ac partition@B", "top_up top_up@B=20#2!bc partition@B top_up@B=20", 28),
    "torn_write": (
        "top_up top_up=20#4!ac partition@B buy@B=2 buy@B=2",
        "top_up top_up=20#4!bc partition@B top_up@B=20 buy@B=2 buy@B=2",
        44,
    ),
    "own torn write": ("top_up top_up@B=20#4!ac partition@B", "top_up top_up@B=20#4!bc partition@B top_up@B=20", 48),
    "own torn write among several": (
        "top_up top_up@B=20#4!ac partition@B top_up@B=5 buy@B=2",
        "top_up top_up@B=20#4!bc partition@B top_up@B=25 buy@B=2",
        51,
    ),
}


def close(story):
    outcome = search.run_history(search.parse_history(story))
    assert not outcome.violations, f"\n{outcome}"
    return outcome


def payable(festival):
    return sum(festival.payable(band).amount_minor for _, band in festival.wristbands()) / 100


def confirm_and_count(festival):
    closing.gather(festival)
    adjustments.assign_traders(festival)
    play(festival, "confirm_outcomes")
    festival.is_hurried = True
    treasurer.enter_takings(festival)


@pytest.mark.parametrize("tills", [OWN_TILLS, ""], ids=["organiser's", "trader's"])
@pytest.mark.parametrize("name", PAIRS)
def test_guest_is_credited_until_the_count_lacks_the_amount(name, tills):
    unpaid, paid, balance = PAIRS[name]
    for story, counted in ((unpaid, balance - 20), (paid, balance)):
        with after(f"{tills} {story} lose@B buy@C=2") as festival:
            confirm_and_count(festival)
            assert payable(festival) == balance
            play(festival, "confirm_outcomes")
            assert payable(festival) == counted
            assert not festival.violations


@pytest.mark.parametrize("name", PAIRS)
def test_credit_is_a_risk_until_the_count(name):
    with after(f"{OWN_TILLS} {PAIRS[name][0]} lose@B buy@C=2") as festival:
        closing.gather(festival)
        play(festival, "confirm_outcomes")
        bodies = (signed.body for signed in festival.office.views.cards.adjustments(Reason.MISSING_TAPS))
        (credit,) = (body for body in bodies if body.top_ups_minor > 0 and body.gap != UNFINISHED_TOP_UP)
        risks = {item.row_id: item.risk_minor for item in read_journal(festival.office).open_items}
        assert risks[adjustment_id(credit)] == credit.top_ups_minor
        confirm_and_count(festival)
        assert not any(read_journal(festival.office).risks.values())


@pytest.mark.parametrize("tills", [OWN_TILLS, ""], ids=["organiser's", "trader's"])
@pytest.mark.parametrize("is_paid", [False, True], ids=["unpaid", "paid"])
def test_run_waits_for_the_count_and_its_outcome(is_paid, tills):
    def paid():
        return [payment.payable.amount_minor for payment in plan_run(festival.office, festival.claims).payments]

    with after(f"{tills} {PAIRS['completion_and_sync'][is_paid]} lose@B buy@C=2 claim") as festival:
        closing.gather(festival)
        adjustments.assign_traders(festival)
        play(festival, "confirm_outcomes")
        assert [held.reasons for held in plan_run(festival.office, festival.claims).held] == [
            (ClaimHold.UNCOUNTED_CREDIT,)
        ]
        confirm_and_count(festival)
        assert paid() == [48_00] * is_paid
        play(festival, "confirm_outcomes")
        assert paid() == [48_00 if is_paid else 28_00]


@pytest.mark.parametrize("tills", [OWN_TILLS, ""], ids=["organiser's", "trader's"])
@pytest.mark.parametrize(("pocketed", "balance"), [("", 45), ("pocket_cash@B=5", 5)], ids=["covered", "short"])
def test_rejected_top_up_is_accepted_if_the_count_has_its_money(pocketed, balance, tills):
    story = f"{tills} Bob.top_up steal@C revoke partition@B Bob.top_up@B=40 {pocketed} lose@B Bob.buy=5"
    with after(story) as festival:
        confirm_and_count(festival)
        assert payable(festival) == 5
        play(festival, "confirm_outcomes")
        assert payable(festival) == balance
        assert not festival.violations


def test_row_says_that_the_credit_may_be_no_payment():
    with after(f"{OWN_TILLS} {GIFT} ask_at_till@B lose@B buy@C=2") as festival:
        closing.gather(festival)
        (row,) = plan_closing(festival.copy_office("Office", festival.venue.office).as_holdings()).outcomes
        assert "EUR 20.00 of it may be no new payment" in row.detail


@pytest.mark.parametrize("clock", ["", "stop_clock@B"], ids=["right clock", "stopped clock"])
def test_cancelled_top_up_is_not_repeated_by_a_till_that_was_found(clock):
    with after(f"top_up top_up@B=20#2!ac buy@C=2 end_event {clock} lose@B write_off find") as festival:
        closing.gather(festival)
        play(festival, "confirm_outcomes")
        assert payable(festival) == 8


def test_shortage_of_another_amount_cancels_nothing():
    with after(f"{OWN_TILLS} {GIFT} top_up@B=20 lose@B buy@C=2 pocket_cash=5") as festival:
        confirm_and_count(festival)
        assert not has_unsigned_outcomes(festival.office)


def test_manager_can_keep_a_credit_that_the_count_lacks():
    with after(f"{OWN_TILLS} {GIFT} ask_at_till@B lose@B buy@C=2") as festival:
        confirm_and_count(festival)
        (row,) = plan_closing(festival.copy_office("Office", festival.venue.office).as_holdings()).outcomes
        snapshot = festival.copy_office("Office", festival.venue.office).as_holdings()
        for kind, body in plan_closing(snapshot, Answers(changes={row.id: "keep"})).entries:
            festival.venue.publish(kind, body)
        assert payable(festival) == 48
        assert not has_unsigned_outcomes(festival.office)


@pytest.mark.parametrize("manager", [" hurried", ""], ids=["hurried", "informed"])
@pytest.mark.parametrize("story", [story for *stories, _ in PAIRS.values() for story in stories])
def test_no_guest_or_trader_lacks_anything(story, manager):
    close(f"{story} lose@B buy@C=2{manager}")


@pytest.mark.parametrize("manager", [" hurried", ""], ids=["hurried", "informed"])
@pytest.mark.parametrize(
    "story",
    [
        f"{TORN} pay_out",
        f"{TORN} buy@B",
        f"Bob.buy_cups {TORN} buy@B",
        " ".join(f"Bob.{word}" for word in f"{TORN} buy@B".split()),
        "top_up=100 copy top_up=30#4!ac thief.buy=50 top_up=50",
        "top_up copy top_up=5#13!ac thief.buy buy next_night",
        "top_up top_up=30#28!bc make_good@B partition top_up=50 lose buy@B",
        "top_up top_up=30#28!bc make_good@B partition top_up=30 lose buy@B",
        "top_up top_up=30#28!bc make_good@B partition top_up=50 buy buy lose buy@B",
        "top_up top_up=30#28!bc partition top_up=20 buy lose buy@B",
        "top_up top_up=30#28!bc partition lose",
        "top_up=50 top_up@B=20#2!ac partition@B lose@B buy write_off confirm_outcomes find",
        "top_up=50 buy@C=5!ac buy lose@C write_off find",
    ],
    ids=[
        "completed",
        "listed",
        "with deposits",
        "unsigned",
        "forgotten",
        "forgotten in an earlier night",
        "completed before a lost top-up",
        "completed before an equal one",
        "completed before several writes",
        "kept before several writes",
        "kept at a lost till",
        "top-up was not repeated",
        "nor was the sale",
    ],
)
def test_torn_tap_counts_exactly(story, manager):
    assert close(story + manager).excused.keys() <= {Excuse.STALE_READER, Excuse.UNREIMBURSED_THEFT}


@pytest.mark.parametrize("manager", [" hurried", ""], ids=["hurried", "informed"])
@pytest.mark.parametrize(
    "story",
    [
        f"{FORGOTTEN} top_up=50!ac",
        f"{FORGOTTEN} top_up=30!ac",
        f"{FORGOTTEN} top_up=30#28!ac",
        f"{FORGOTTEN} next_night top_up=30!ac",
        f"{FORGOTTEN} buy forget_to_open post_missing_taps open_late top_up=50!ac",
        f"{FORGOTTEN} buy forget_to_open post_missing_taps open_late partition top_up=50 lose buy@B",
        "top_up pay_out top_up=30#28!ac top_up=50!ac",
    ],
    ids=["torn", "equal", "equal and kept", "equal in the next night", "after the posting", "lost", "without a copy"],
)
def test_forgotten_write_does_not_displace_the_next_top_up(story, manager):
    assert close(story + manager).excused.keys() <= {Excuse.STALE_READER}


@pytest.mark.parametrize("earlier", ["", "top_up@B=50 "], ids=["empty drawer", "synced top-up"])
def test_count_covers_a_night_that_the_lost_till_may_have_reopened(earlier):
    assert not close(f"{earlier}forget_to_open partition@B top_up@B next_night Bob.lose@B buy hurried").excused


@pytest.mark.parametrize(
    ("night_change", "count_from"), [("next_night partition@B", 2), ("forget_to_open partition@B next_night", 1)]
)
def test_count_begins_in_the_last_night_that_the_till_is_known_to_have_been_in(night_change, count_from):
    with after(f"top_up@B=50 {night_change} top_up@B lose@B buy") as festival:
        confirm_and_count(festival)
        (till,) = find_lost_tills(festival.office, TraderBook.read(festival.office)).values()
        assert (till.night, till.count_from, till.credits.taken_minor) == (2, count_from, 10_00)


@pytest.mark.parametrize("manager", [" hurried", ""], ids=["hurried", "informed"])
@pytest.mark.parametrize("guest", ["", "Bob."], ids=["signed", "unsigned"])
def test_sale_is_not_netted_with_a_top_up_after_the_limits_were_renewed(guest, manager):
    story = "top_up=50 buy partition@B buy@B top_up@B=20 buy@B=2 buy@B=2 lose@B check_balance"
    outcome = close(" ".join(guest + word for word in story.split()) + f" commission:10{manager}")
    assert outcome.excused.keys() <= {Excuse.STALE_READER}


def known_records(festival):
    """Leave out the parent hashes, which say nothing without the missing records."""
    cards = festival.office.views.cards
    (card,) = cards.cards()
    known = (*(written for _, written in cards.taps(card)), *cards.seen_records(card))
    return {replace(decode_record(data[:RECORD_BYTES]), parent=b"") for data in known}


def posted_for_gaps(festival):
    """Return the sales and the top-ups, in euros."""
    bodies = [signed.body for signed in festival.office.views.cards.adjustments(Reason.MISSING_TAPS)]
    return sum(body.sales_minor for body in bodies) / 100, sum(body.top_ups_minor for body in bodies) / 100


@pytest.mark.parametrize("guest", ["", "Bob."], ids=["signed", "unsigned"])
@pytest.mark.parametrize(
    "story",
    [
        f"top_up=50 partition@C copy thief.buy@C=5 buy=1 partition@B {MIXED_AT_B} check_balance",
        f"top_up=50 partition@C partition@B {MIXED_AT_B} copy buy=1 thief.buy@C=5",
    ],
    ids=["before", "after"],
)
def test_sale_is_not_netted_with_a_top_up_beside_a_clone(story, guest):
    story = " ".join(guest + word for word in story.split())
    with after(story) as festival:
        confirm_and_count(festival)
        assert posted_for_gaps(festival) == (14, 20)
    close(story)
    close(f"{story} hurried")


@pytest.mark.parametrize("manager", [" hurried", ""], ids=["hurried", "informed"])
@pytest.mark.parametrize("guest", ["", "Bob."], ids=["signed", "unsigned"])
def test_gap_does_not_begin_at_a_clones_record_that_is_too_rich(guest, manager):
    story = f"{FORKED} buy@B=5 buy@B=5 buy@B lose@B check_balance"
    outcome = close(" ".join(guest + word for word in story.split()) + manager)
    assert Excuse.UNKNOWN_OPERATION not in outcome.excused


@pytest.mark.parametrize("manager", [" hurried", ""], ids=["hurried", "informed"])
@pytest.mark.parametrize("guest", ["", "Bob."], ids=["signed", "unsigned"])
def test_gap_does_not_begin_on_the_branch_that_a_clone_continued(guest, manager):
    story = f"{FORKED} buy@B=7 top_up@B=20 top_up@B=5 buy=1 lose@B thief.buy@C=2"
    story = " ".join(guest + word for word in story.split())
    with after(story) as festival:
        confirm_and_count(festival)
        assert posted_for_gaps(festival) == (7, 25)
    close(story + manager)


@pytest.mark.parametrize("manager", [" hurried", ""], ids=["hurried", "informed"])
@pytest.mark.parametrize(
    "story",
    [
        "top_up=50 copy partition@B thief.buy buy@B buy@B check_balance",
        "top_up=50 copy partition@B buy@B buy@B lose@B check_balance revoke thief.buy",
        "top_up=50 copy partition@B thief.buy=2 buy@B buy@B buy@B check_balance buy=1",
    ],
    ids=["clone first", "sighting first", "after a further sale"],
)
def test_reader_deducts_a_clones_sale_that_only_a_sighting_reveals(story, manager):
    close(story + manager)


def test_clones_sales_are_credited_if_the_guests_link_starts_between_them():
    story = "top_up=50 copy partition@B thief.buy buy_cups@B thief.buy top_up@B buy@B lose@B check_balance buy"
    outcome = close(" ".join(f"Bob.{word}" for word in story.split()))
    assert Excuse.UNREIMBURSED_THEFT not in outcome.excused


def test_lost_tills_void_has_two_histories():
    """The till voids its sale of 10.00, or takes 10.00 for a top-up."""
    evidence = []
    for credit, excused in (("void_sale@B", 10_00), ("top_up@B", 0)):
        story = f"top_up=50 partition@B buy@B {credit} lose@B check_balance"
        with after(story) as festival:
            confirm_and_count(festival)
            evidence.append(known_records(festival))
            assert (posted_for_gaps(festival), payable(festival)) == ((10, 10), 50)
        for manager in (" hurried", ""):
            assert close(story + manager).excused.get(Excuse.UNKNOWN_OPERATION, 0) == excused
    assert evidence[0] == evidence[1]


def test_lost_tills_torn_top_up_has_two_histories():
    """The torn write reached the chip, or it did not and the guest paid again. The guest lacks nothing either way."""
    evidence = []
    for taps, excused in zip(PAIRS["own torn write"][:2], ({Excuse.UNKNOWN_OPERATION: 20_00}, {}), strict=True):
        with after(story := f"{taps} lose@B buy@C=2") as festival:
            confirm_and_count(festival)
            evidence.append(known_records(festival))
        assert close(f"{story} hurried").excused == excused
    assert evidence[0] == evidence[1]


@pytest.mark.parametrize("tills", [OWN_TILLS, ""], ids=["organiser's", "trader's"])
@pytest.mark.parametrize(("amount", "doubted"), [(20, 20), (40, 30)], ids=["within the cap", "above the cap"])
def test_write_of_a_till_that_stopped_with_it_open_has_two_histories(amount, doubted, tills):
    """The torn write reached the chip. Or the till reopened unseen, and the guest paid again. The count decides."""
    evidence = []
    for tear, later, counted in (("!ac", "", 0), ("!bc", f"top_up@B={amount}", doubted)):
        with after(f"{tills} top_up top_up@B={amount}#4{tear}") as festival:
            till = festival.devices[1]
            till.close_night()
            festival.venue.sync()
            play(festival, "partition@B")
            till.open_night()
            play(festival, f"{later} lose@B buy@C=2")
            confirm_and_count(festival)
            evidence.append(known_records(festival))
            assert payable(festival) == 8 + amount + doubted
            play(festival, "confirm_outcomes")
            assert payable(festival) == 8 + amount + counted
    assert evidence[0] == evidence[1]


def test_lost_tills_credit_has_two_histories():
    """The till gives 1.00 without a receipt, or takes 1.00 for a top-up."""
    evidence = []
    for credit, excused in (("refund", {Excuse.UNKNOWN_OPERATION: 1_00}), ("top_up=1", {})):
        story = f"top_up partition {credit} lose buy"
        with after(story) as festival:
            confirm_and_count(festival)
            evidence.append(known_records(festival))
            assert (posted_for_gaps(festival), payable(festival)) == ((0, 1), 1)
        for manager in (" hurried", ""):
            assert close(story + manager).excused == excused
    assert evidence[0] == evidence[1]


def test_missing_credit_beside_a_hold_has_two_histories():
    """Of 105.00, 50.00 is held. A cut-off till writes the one gift that it knows of, or takes 5.00 for a top-up."""
    held = "top_up=80 partition@B hand_over ask_at_till accomplice.pay_out@B"
    evidence = []
    for credit, spendable in (("ask_at_till", 55_00), ("top_up=5", 60_00)):
        story = f"{held} give_to_guest=5 partition give_to_guest=20 {credit} connect@B check_balance@B"
        with after(story) as festival:
            chip, till = festival.people[0, ""].chips[-1], festival.venue.readers[1]
            evidence.append(decode_record(chip.state.data[:RECORD_BYTES]))
            assert till.preview(chip).balance_minor == 55_00
            play(festival, "connect_all")
            assert till.preview(chip).balance_minor == spendable
        assert close(story).excused == {Excuse.STALE_READER: 5_00}
    assert evidence[0] == evidence[1]


def test_traders_lost_payout_beside_a_credit_has_two_histories():
    """The till takes 10.00 and pays it out, or it replaces a wristband and sells for 10.00. Its drawer is empty."""
    paid_out, sold = "partition top_up pay_out", "top_up partition lose_wristband ask_at_till buy"
    for taps in (paid_out, sold):
        with after(f"{taps} lose check_balance") as festival:
            confirm_and_count(festival)
            assert posted_for_gaps(festival) == (10, 10)
            (till,) = find_lost_tills(festival.office, TraderBook.read(festival.office)).values()
            assert (till.credits.reconstructed_minor, till.credits.taken_minor) == (10_00, 0)
        # The trader is paid for the sale either way. The venue bears the payout, or the replacement.
        assert close(f"{taps} lose check_balance hurried").excused == {Excuse.UNKNOWN_OPERATION: 10_00}
    assert not close(f"{paid_out} lose check_balance").excused


def test_gap_after_a_fork_has_two_histories():
    """The guest's chip has 40.00 and the clone 45.00, and the lost till sells for 4.00. Or conversely, and 9.00."""
    evidence = []
    for fork, sale in (("buy thief.buy@C=5", 2), ("thief.buy buy@C=5", 7)):
        story = f"top_up=50 copy partition@B partition@C {fork} top_up@B=20 buy@B={sale} buy@B=2 lose@B check_balance"
        with after(story) as festival:
            confirm_and_count(festival)
            evidence.append(known_records(festival))
            assert (posted_for_gaps(festival), payable(festival)) == ((9, 20), 56)
        close(f"{story} hurried")
    assert evidence[0] == evidence[1]


@pytest.mark.parametrize("guest", ["", "Bob."], ids=["signed", "unsigned"])
@pytest.mark.parametrize(
    "story",
    [
        f"{FORKED} buy@B=7 top_up@B buy",
        f"{FORKED} buy@B=7 top_up@B check_balance",
        f"{FORKED} connect@C ask_at_office buy@B=7 top_up@B buy",
        f"{OFFLINE_FORK} buy@B=7 buy@B=2 buy",
        f"{OFFLINE_FORK} thief.buy@C=2 buy@B=7 buy@B=2 buy@B=2 buy",
    ],
    ids=["top-up", "only sighted", "named before the posting", "sales", "longer clone"],
)
def test_gap_follows_the_history_that_the_manager_names(story, guest):
    outcome = close(" ".join(guest + word for word in f"{story} lose@B".split()))
    assert outcome.excused.keys() <= {Excuse.STALE_READER}


def test_closing_revises_the_gap_once_the_other_history_is_named():
    with after(f"{FORKED} buy@B=7 top_up@B buy lose@B") as festival:
        closing.gather(festival)
        adjustments.decide_missing_taps(festival)
        assert (posted_for_gaps(festival), payable(festival)) == ((7, 5), 28)
        assert has_unsigned_outcomes(festival.office)
        play(festival, "confirm_outcomes")
        assert (posted_for_gaps(festival), payable(festival)) == ((7, 10), 33)
        assert not festival.violations


def test_gap_that_the_guest_disowns_stays_on_the_clones_history():
    with after(f"{OFFLINE_FORK} thief.buy@B=7 thief.buy@B=2 thief.buy@C=2 lose@B") as festival:
        closing.gather(festival)
        adjustments.decide_missing_taps(festival)
        play(festival, "confirm_outcomes")
        assert posted_for_gaps(festival) == (9, 0)


def test_guess_of_the_cheapest_history_invents_no_top_up():
    close(f"{OFFLINE_FORK} top_up=20 buy@B=7 buy@B=2 buy@B=2 buy lose@B hurried")


def test_no_check_renews_the_limits_after_a_missing_write():
    """So only a gap's first write can renew them, and its last record counts all of its debits."""
    with after("top_up=90 partition@B buy@B=50 top_up@B=30 buy@B=30 buy@C=30 lose@B") as festival:
        assert "online check, declined" in festival.story[-2]
        confirm_and_count(festival)
        assert posted_for_gaps(festival) == (80, 30)


def test_sale_in_the_place_of_a_clones_has_two_histories():
    """A clone buys for 5.00 while the lost till sells for 14.00, or the guest does before it sells for 9.00.

    Nothing shows a clone, so only a correction gives the trader the rest.
    """
    evidence = []
    for taps in (f"copy thief.buy@C=5 {MIXED_AT_B}", "buy@C=5 top_up@B=20 buy@B=7 buy@B=2 lose@B"):
        with after(f"top_up=50 buy partition@B partition@C {taps} check_balance") as festival:
            confirm_and_count(festival)
            evidence.append(known_records(festival))
            assert (posted_for_gaps(festival), payable(festival)) == ((9, 20), 46)
            assert not any(festival.office.views.cards.all_conflicts())
            parties = {"source": Party(PartyType.VENUE), "target": Party(PartyType.TRADER, "Till B")}
            assert festival.adjust("adjust correct", partial(plan_correction, amount="5", note="order pad", **parties))
            due = {statement.trader: amount_due(statement.amounts) for statement in closing.trader_statements(festival)}
            assert (due["Till B"], payable(festival)) == (14_00 - 20_00, 46)
    assert evidence[0] == evidence[1]


def test_voided_allowance_on_a_rejected_replacement_has_two_histories():
    """Staff replace a lost wristband, or the till's thief replaces one that its volunteer still wears."""
    evidence = []
    for is_thiefs in (False, True):
        with after("give_allowance=30") as festival:
            till, (old,) = festival.devices[1], festival.truth.guests[0].wristbands
            last_seen = festival.positions[till][-1]
            if is_thiefs:
                festival.missing[till] = last_seen
                festival.people[0, "thief"].wristbands.append(old)
                play(festival, "thief.ask_at_till@B")
            else:
                play(festival, "lose_wristband ask_at_till@B")
            play(festival, "void_allowance steal@B")
            festival.missing[till] = last_seen
            assert (festival.people[0, ""].chips[-1].wristband is old) == is_thiefs
            confirm_and_count(festival)
            cards = festival.office.views.cards
            taps = [written for card in sorted(cards.cards()) for _, written in cards.taps(card)]
            evidence.append((taps, sorted(signed.body.amounts for signed in cards.adjustments())))
            assert (festival.payable(old).crew_allowance_minor, payable(festival)) == (30_00, 0)
    assert evidence[0] == evidence[1]
