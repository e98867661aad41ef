"""A time that the logs contradict takes nothing from a lost wristband's owner.

The cap on reimbursements is 30.00 here.
"""

from unittest.mock import Mock

import pytest

from gateway.settlement.journal.lost_devices import Unsynced
from gateway.settlement.journal.reading import read_journal
from mesh.core.kinds import Kind, Lane
from mesh.office.closing.open_items import Risk
from mesh.office.closing.plan import preview_guest
from mesh.payments.entries.clocks import LEDGER
from mesh.payments.entries.night_mark import NightEvent, NightMark
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.wristbands.questions import Topic
from tests.simulators.people.money import closing
from tests.simulators.people.money.clocks import OFF_S, report_clock, report_clocks, set_clock
from tests.simulators.people.money.scenes import after, play
from tests.simulators.people.money.search import parse_history, run_history
from tests.simulators.people.money.standard_outcomes import close, outcome, sign

HOUR_S = 3600
STOPPED = "top_up=50 stop_clock_unobserved@B top_up=10"
BLOCKED = "lose_wristband report_loss"
REPLACED = "lose_wristband ask_at_till"

STORIES = {
    # The story, and in euros: what the guest is paid, and the risks.
    "block": (f"{STOPPED} {BLOCKED} thief.buy@B=20", 60, {}),
    "replacement": (f"{STOPPED} {REPLACED} thief.buy@B=20", 60, {}),
    "both": (f"{STOPPED} {BLOCKED} thief.buy@B=20 ask_at_till thief.buy@B=5", 60, {}),
    "inherited block": (f"{STOPPED} partition@A report_loss swap_wristband buy@B=20", 60, {}),
    "cash": (f"{STOPPED} {BLOCKED} thief.pay_out@B", 30, {Risk.UNREIMBURSED: 30}),
    "cash after a replacement": (f"{STOPPED} {REPLACED} thief.pay_out@B", 30, {Risk.UNREIMBURSED: 30}),
    "then a right clock": (f"{STOPPED} partition@C {BLOCKED} thief.buy@B=20 thief.buy@C=5", 60, {}),
    "beside cash after the block": (
        "top_up=60 stop_clock@C partition@B lose_wristband report_loss thief.buy@C=20 thief.pay_out@B",
        30,
        {Risk.UNREIMBURSED: 30},
    ),
    "another wristband's order": (
        f"top_up=60 stop_clock_unobserved@B Bob.top_up {BLOCKED} thief.buy@B=20 Bob.buy@B=10",
        60,
        {},
    ),
    "report": (f"top_up=60 stop_clock@B {BLOCKED} thief.buy@B=20", 60, {}),
    "top-up before a slow till's replacement": (
        f"top_up=30 partition@B stop_clock@A top_up@B=30 {REPLACED} thief.buy@B=20",
        60,
        {},
    ),
    "after a tap at a right clock": (f"{STOPPED} partition@C {BLOCKED} thief.buy@C=5 thief.buy@B=20", 60, {}),
    "vouched-for": (f"{STOPPED} buy@B=20 buy=5 {BLOCKED}", 35, {}),
    "known to the replacing till": (f"{STOPPED} buy@B=20 connect_all {REPLACED}", 40, {}),
    "voided": (f"{STOPPED} report_loss buy@B=20 void_sale@B", 60, {}),
    "unblocked": (f"{STOPPED} {BLOCKED} thief.buy@B=20 hand_in", 40, {}),
    "never lost": (f"{STOPPED} buy@B=20", 40, {}),
    "restart with a right clock": (f"top_up=60 next_night restart@B partition@B buy@B=20 {REPLACED}", 40, {}),
}


@pytest.mark.parametrize(("story", "paid", "risks"), STORIES.values(), ids=STORIES)
def test_standard_outcome(story, paid, risks):
    with after(story) as event:
        assert close(event) == (paid, risks)


@pytest.mark.full
@pytest.mark.parametrize("manager", ["", "hurried"], ids=["informed", "hurried"])
@pytest.mark.parametrize("name", STORIES)
def test_story_passes_the_people_check(name, manager):
    result = run_history(parse_history(f"{STORIES[name][0]} {manager}"))
    assert not result.violations, f"\n{result}"


@pytest.mark.full
@pytest.mark.parametrize("loss", [BLOCKED, REPLACED], ids=["block", "replacement"])
def test_people_check_notices_a_wrong_clock_that_no_log_shows(loss):
    result = run_history(parse_history(f"top_up=60 stop_clock_unobserved@B {loss} thief.buy@B=20 hurried"))
    assert {violation.assertion.name for violation in result.violations} == {"GUEST_WHOLE", "VERDICT_TRUE"}


@pytest.mark.parametrize(("name", "spent"), [("block", 20), ("replacement", 20), ("both", 25)])
def test_manager_can_leave_the_purchases_to_the_guest(name, spent):
    with after(STORIES[name][0]) as event:
        closing.gather(event)
        assert sign(event, "guest").outcomes[0].topic == Topic.CLOCK
        assert outcome(event) == (60 - spent, {Risk.UNREIMBURSED: spent})
        assert not sign(event).outcomes


def test_guest_is_reimbursed_after_the_balance_has_expired():
    with after(STORIES["block"][0]) as event:
        closing.gather(event)
        play(event, "expire")
        assert outcome(event) == (0, {Risk.UNREIMBURSED: 20})
        sign(event)
        assert outcome(event) == (20, {})


@pytest.mark.parametrize(("choice", "paid", "risks"), [(None, 40, {Risk.UNREIMBURSED: 20}), ("above-cap", 60, {})])
def test_manager_decides_what_exceeds_the_cap(choice, paid, risks):
    with after(f"{STOPPED} {BLOCKED} thief.buy@B=50") as event:
        closing.gather(event)
        assert sign(event, choice).cost_minor == 100 * (paid - 10)
        assert outcome(event) == (paid, risks)


@pytest.mark.parametrize("name", ["block", "replacement"])
def test_wristbands_page_shows_the_same_outcome(name):
    with after(f"{STORIES[name][0]} connect_all") as event:
        preview = preview_guest(event.office, next(iter(event.counters.cards.values())))
    assert (preview.rows[0].topic, preview.payable_minor) == (Topic.CLOCK, 60_00)


@pytest.mark.parametrize("loss", [BLOCKED, REPLACED], ids=["block", "replacement"])
def test_small_skew_is_no_evidence(loss):
    with after("top_up=50 partition@B") as event:
        set_clock(event.devices[1], -200_000)
        report_clock(event.devices[1], 200)
        play(event, f"top_up=10 buy@B=20 {loss}")
        assert close(event) == (40, {})


def test_report_doubts_only_the_taps_within_its_offset():
    with after("top_up=60 partition@B") as event:
        event.venue.wait(2 * HOUR_S)
        set_clock(event.devices[1], -1000 * HOUR_S)
        report_clock(event.devices[1], HOUR_S)
        play(event, "buy@B=5")
        event.venue.wait(2 * HOUR_S)
        play(event, f"{BLOCKED} thief.buy@B=20")
        assert close(event) == (55, {})


def test_later_report_counts_even_after_the_clock_was_set():
    with after("top_up=60 stop_clock_unobserved@B") as event:
        bar = event.devices[1]
        report_clock(bar, 0)
        play(event, f"{BLOCKED} thief.buy@B=20")
        report_clock(bar, OFF_S, key_id(event.venue.office.certificate.log_key))
        set_clock(bar, 0)
        report_clock(bar, 0)
        assert close(event) == (60, {})


def test_report_before_the_clock_was_set_does_not_doubt_later_taps():
    with after("top_up=60 stop_clock_unobserved@B") as event:
        report_clock(bar := event.devices[1], OFF_S)
        set_clock(bar, 0)
        report_clock(bar, 0)
        play(event, f"buy@B=20 {BLOCKED}")
        assert close(event) == (40, {})


def test_managers_clock_is_ahead():
    with after("top_up=60 partition@B") as event:
        set_clock(event.venue.office, 1000 * HOUR_S)
        report_clock(event.venue.office, -HOUR_S)
        play(event, f"{BLOCKED} thief.buy@B=20")
        assert close(event) == (60, {})


def test_replacing_tills_clock_is_ahead():
    with after("top_up=60 partition@B") as event:
        set_clock(event.devices[0], 1000 * HOUR_S)
        play(event, f"{REPLACED} thief.buy@B=20 buy@C=5")
        assert close(event) == (55, {})


def test_venue_bears_the_owners_purchase_before_a_slow_tills_replacement():
    with after(f"top_up=60 partition@B stop_clock@A buy@B=20 {REPLACED}") as event:
        closing.gather(event)
        assert [(row.topic, row.cost_minor) for row in sign(event).outcomes] == [(Topic.REPLACEMENT, 20_00)]
        assert outcome(event) == (60, {})


def test_owners_top_up_at_a_fast_clock_does_not_silently_pay_for_a_finder():
    with after("top_up=30 partition@C") as event:
        set_clock(event.devices[0], 1000 * HOUR_S)
        play(event, f"top_up=30 {BLOCKED} thief.buy@C=20")
        assert close(event) == (60, {})


def close_first_night(event):
    for station in event.devices:
        station.close_night()


@pytest.mark.parametrize("loss", [BLOCKED, REPLACED], ids=["block", "replacement"])
def test_nights_number_shows_a_stopped_clock(loss):
    with after("top_up=60") as event:
        close_first_night(event)
        play(event, "stop_clock_unobserved@B")
        for station in event.devices:
            station.open_night()
        play(event, f"{loss} thief.buy@B=20")
        assert close(event) == (60, {})


@pytest.mark.parametrize(("off_s", "restart"), [(0, ""), (5 * HOUR_S, "restart@B")], ids=["stays on", "short break"])
def test_bar_may_begin_a_night_long_before_the_others(off_s, restart):
    with after("top_up=60 partition@B") as event:
        close_first_night(event)
        event.venue.wait(off_s)
        play(event, restart)
        event.devices[1].open_night()
        play(event, "buy@B=20")
        event.venue.wait(OFF_S)
        event.devices[0].open_night()
        play(event, f"Bob.top_up {BLOCKED}")
        assert close(event) == (40, {})


def archive(event):
    night = find_nights(event.office.views)[0]
    event.venue.publish(Kind.NIGHT_MARK, NightMark(NightEvent.ARCHIVED, night.number).encode())
    event.venue.publish(Kind.NIGHT_END, night.end_body().encode())


@pytest.mark.parametrize("is_archived", [False, True], ids=["not archived", "archived"])
@pytest.mark.parametrize("on_s", [0, 2 * HOUR_S], ids=["off at once", "off later"])
@pytest.mark.parametrize("losses", [(BLOCKED, ""), ("", BLOCKED)], ids=["lost at night", "lost next day"])
def test_every_registers_clock_stands_still(losses, on_s, is_archived):
    with after("top_up=60 partition@B") as event:
        for station in event.devices:
            report_clock(station, 0)
        close_first_night(event)
        event.venue.wait(on_s + HOUR_S // 2)
        for station in event.devices:
            report_clock(station, 0)
        event.venue.wait(HOUR_S // 2)
        play(event, losses[0])
        event.venue.wait(OFF_S)
        if is_archived:
            archive(event)
        for station in event.devices:
            set_clock(station, -1000 * (OFF_S + HOUR_S // 2))
            station.restart()
            station.open_night()
        play(event, f"{losses[1]} thief.buy@B=20")
        assert close(event) == (60, {})


def test_replacement_in_an_earlier_night_than_the_purchase():
    with after("top_up=60 partition@B") as event:
        bar = event.devices[1]
        bar.close_night()
        event.venue.wait(2 * HOUR_S)
        play(event, REPLACED)
        set_clock(bar, -1000 * HOUR_S)
        bar.open_night()
        play(event, "thief.buy@B=20")
        assert close(event) == (60, {})


def test_breakfast_stall_with_a_right_clock_and_a_late_archive():
    with after("top_up=60") as event:
        close_first_night(event)
        event.venue.wait(3 * HOUR_S)
        play(event, "restart@B")
        event.devices[1].open_night()
        play(event, "buy@B=20")
        event.venue.wait(9 * HOUR_S)
        event.devices[0].open_night()
        archive(event)
        play(event, f"Bob.top_up {BLOCKED}")
        assert close(event) == (40, {})


def test_nights_may_follow_each_other_at_once():
    with after("top_up=60") as event:
        close_first_night(event)
        for station in event.devices:
            station.restart()
            station.open_night()
        play(event, f"buy@B=20 {BLOCKED}")
        assert close(event) == (40, {})


def test_slightly_fast_bar_does_not_cast_doubt_on_another_for_hours():
    with after("top_up=60 Bob.top_up") as event:
        set_clock(event.devices[2], 600_000)
        play(event, "Bob.buy@C=5 Bob.buy@B=5 buy@B=20")
        event.venue.wait(5 * HOUR_S)
        play(event, BLOCKED)
        assert close(event) == (40, {})


@pytest.mark.parametrize(("purchases", "paid"), [("Bob.buy@C=5 Bob.buy@B=5", 40), ("buy@C=5", 35)], ids=["Bob", "Ann"])
def test_bar_that_is_reported_as_fast_casts_no_doubt_on_another(purchases, paid):
    with after("top_up=60 Bob.top_up") as event:
        set_clock(event.devices[2], 1000 * HOUR_S)
        report_clock(event.devices[2], -HOUR_S)
        play(event, f"{purchases} buy@B=20")
        event.venue.wait(HOUR_S + 600)
        play(event, BLOCKED)
        assert close(event) == (paid, {})


def test_bar_that_is_reported_as_slow_casts_no_doubt_on_a_replacing_till():
    with after(f"top_up=60 stop_clock@C partition@B buy@B=20 {REPLACED} buy@C=5") as event:
        assert close(event) == (35, {})


def test_small_contradiction_after_a_power_cut_may_hide_a_large_error():
    with after("top_up=60 buy@B=5 partition@B") as event:
        event.venue.wait(HOUR_S // 2)
        play(event, "Bob.top_up")
        event.venue.wait(3 * HOUR_S)
        set_clock(event.devices[1], -3500 * HOUR_S)
        play(event, f"restart@B {BLOCKED} thief.buy@B=20 Bob.buy@B=5")
        assert close(event) == (55, {})


PHONE, OTHER_PHONE = b"phone 01", b"phone 02"
PEERS = {b"bar1": 0, b"bar2": 0}
DAY_S = 24 * HOUR_S


@pytest.mark.parametrize(
    "reports",
    [
        [{}, {PHONE: DAY_S}, {}],
        [{PHONE: DAY_S}, {PHONE: DAY_S, OTHER_PHONE: 0}],
        [{PHONE: DAY_S, LEDGER: 0}],
        [{PHONE: DAY_S, **PEERS}],
    ],
    ids=["withdrawn", "another phone", "the ledger", "peers"],
)
def test_phone_with_a_wrong_date_is_outvoted(reports):
    with after("top_up=60 buy@B=20") as event:
        for offsets_s in reports:
            report_clocks(event.devices[1], offsets_s)
        play(event, f"buy@B=5 {BLOCKED}")
        assert close(event) == (35, {})


def test_peers_cannot_outvote_a_phone_after_a_power_cut():
    with after("top_up=60 buy@B=5 stop_clock_unobserved@B") as event:
        report_clocks(event.devices[1], {PHONE: OFF_S, **PEERS})
        play(event, f"{BLOCKED} thief.buy@B=20")
        assert close(event) == (55, {})


def test_report_stands_if_the_clock_may_have_been_set_before_the_next():
    with after("top_up=60 partition@B") as event:
        bar = event.devices[1]
        event.venue.wait(2 * HOUR_S)
        set_clock(bar, -1000 * HOUR_S)
        report_clock(bar, HOUR_S)
        play(event, f"{BLOCKED} thief.buy@B=20")
        set_clock(bar, 0)
        report_clock(bar, 0)
        assert close(event) == (60, {})


def test_right_clocks_cost_no_telemetry_and_no_other_guests_accounts(monkeypatch):
    with after(f"top_up=60 Bob.top_up Bob.buy@B=5 buy@B=20 {BLOCKED}") as event:
        report_clock(event.devices[1], 0)
        closing.gather(event)
        office, cards = event.office, event.office.views.cards
        monkeypatch.setattr(office, "batches", batches := Mock(wraps=office.batches))
        monkeypatch.setattr(cards, "account", account := Mock(wraps=cards.account))
        assert not any(HeldCases(office).doubts(next(iter(event.counters.cards.values()))))
        assert {office.geneses[call.args[0]].lane for call in batches.call_args_list} == {Lane.MONEY}
        assert len({call.args[0] for call in account.call_args_list}) == 1


@pytest.mark.parametrize("opens_alone", [False, True], ids=["together", "alone"])
@pytest.mark.parametrize("ahead_s", [0, 3 * HOUR_S], ids=["right", "fast"])
def test_fast_clock_does_not_make_a_lost_till_count_as_found(ahead_s, opens_alone):
    """If it opens alone, the office knows no second night, so the close of the first is the till's newest."""
    with after("top_up=60") as event:
        set_clock(event.devices[1], 1000 * ahead_s)
        close_first_night(event)
        play(event, "connect_all partition@B")
        for station in [event.devices[1]] if opens_alone else event.devices:
            station.open_night()
        play(event, "Bob.top_up@B=50 lose@B write_off")
        closing.gather(event)
        assert read_journal(event.office).unknown_amounts[Unsynced.TOP_UPS] == [event.devices[1].certificate]
