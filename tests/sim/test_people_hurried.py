"""The people check with a manager who confirms every default.

`python -m tests.simulators.people SEED --hurried --shrink` explains a failure.
"""

import pytest

from mesh.office.closing.before_theft import TheftTimes
from mesh.office.closing.plan import plan_closing
from tests.simulators.people.money import closing, devices
from tests.simulators.people.money.excuses import Excuse
from tests.simulators.people.money.festival import Assertion
from tests.simulators.people.money.scenes import after
from tests.simulators.people.money.search import draw_history, parse_history, run_history
from tests.simulators.people.money.table import COLLUSION
from tests.support.tiers import seed_sweep

SEEDS = range(1, 1001)
TICKET = "order_credit=30 import_list"
OWN_TILL = "place_register#3"
CLONED = "top_up=50 copy partition@C thief.buy@C=20 buy"
FIRST_CLONE = "top_up=100 copy partition@C thief.buy@C=20 buy=5"
ISSUED_AFRESH = "top_up=50 partition@B lose_wristband ask_at_till!dc next_night top_up@B"
TORN = "top_up partition@B top_up=50!ac"
WAIT = "Bob.check_balance@C " * 6
REPLACED = "lose_wristband ask_at_till"
REPLACED_AT_A_LOST_TILL = "partition@B lose_wristband ask_at_till@B lose@B buy"
READ_BY_A_VOIDED_SALE = "top_up@B=30 partition buy lose buy lose_wristband ask_at_till void_sale"

STORIES = {
    "clones_gap_begins_at_the_record_that_no_write_follows": (
        "top_up=100 copy partition@A partition@B partition@C buy=3 thief.buy@C=8 thief.buy@B=2 thief.buy@B=3 "
        "thief.buy@C=6 buy=2 lose@B"
    ),
    "untrusted_repeat_of_a_cancelled_top_up_is_decided_once": (
        "top_up=300 top_up=50#8!dc restart top_up=50 steal#8 revoke buy@B tills:1 bars:2"
    ),
    "kept_top_up_counts_once_after_a_written_off_night": (
        "top_up partition@B copy top_up@B=30#7!ac thief.buy@B=1 copy thief.buy@B=20 end_event"
    ),
    "clones_purchases_after_a_gap_are_reimbursed": (
        "top_up=50 copy partition@A partition@B partition@C buy=5 thief.buy@C thief.buy@C=2 thief.buy@B=2 "
        "thief.buy@B=2 thief.buy lose@B"
    ),
    "withdrawn_carry_over_is_charged_to_the_second_replacement": (
        "top_up=20 partition@B top_up@B=20 partition@C buy@C=15 lose_wristband ask_at_till connect@B "
        "lose_wristband ask_at_till"
    ),
    "refunded_purchase_is_not_taken_for_the_clones": (
        "top_up=50 copy partition@A thief.buy@A=2 buy@B=5 refund_purchase"
    ),
    "readers_show_what_a_clone_has_left": (
        "top_up=300 partition@C copy thief.pay_out return_cups@C buy@C=2 lose@C check_balance@B"
    ),
    # Taps
    "repaid_debit_is_not_taken_for_a_torn_void": "top_up=50 debit_wrong_guest#1 buy@C void_sale@C!dc",
    "torn_void_costs_the_trader_no_deposit": "top_up=50 buy_cups void_sale!dc",
    "torn_void_of_a_sale_with_returned_cups": "top_up=50 return_cups@C#8 void_sale@C!dc",
    "accepted_void_with_deposits_is_completed": (
        "top_up=50 buy_cups void_sale!ac end_event confirm_outcomes check_balance"
    ),
    "refund_beside_a_lost_tills_torn_void_is_named": (
        "top_up=50 buy_cups=5#15 partition refund_purchase#24 void_sale#10!ac buy@C lose"
    ),
    "lost_top_up_is_accepted": "partition@B top_up@B=50 lose@B check_balance",
    "voided_sale_shows_a_lost_one": READ_BY_A_VOIDED_SALE,
    "voided_sale_shows_an_unsigned_lost_one": " ".join(f"Bob.{word}" for word in READ_BY_A_VOIDED_SALE.split()),
    "tap_of_a_device_in_service_waits": "top_up partition@B top_up@B=30 buy=5 confirm_outcomes",
    "forged_top_up_is_rejected": "top_up steal@B top_up_for_free=30 revoke",
    "forged_top_up_hides_behind_a_lost_sale": (
        "top_up partition@B steal@B top_up_for_free=30 partition@C buy@C=2 buy@C=2 lose@C check_balance"
    ),
    "lost_sale_after_a_revoked_tills_is_accepted": (
        "top_up@B=30 partition@B partition buy lose revoke buy find pay_out lose check_balance"
    ),
    "torn_top_up_is_accepted": "top_up top_up=30!bc",
    "torn_top_up_is_paid_once": "top_up pay_once=30",
    "torn_first_top_up_is_paid_once": "partition pay_once",
    "volunteers_rejected_payout_is_paid_again": "top_up give_allowance pay_out@B check_balance steal@B#2",
    "lost_sale_takes_nothing_from_an_allowance": "give_allowance partition buy lose",
    "cancelled_sale_is_no_part_of_a_gap": "top_up=30 buy@C!ac partition top_up=5 lose check_balance@B",
    "torn_top_up_stands_beside_an_equal_one": "top_up top_up=30!bc top_up@B=30",
    "kept_top_up_is_paid_beside_an_equal_one": (
        "enter_float top_up top_up=20#4!bc count_drawer next_night enter_float@B top_up@B=20 count_drawer@B"
    ),
    "kept_top_up_outlives_its_till": "top_up top_up@B=20#4!bc lose@B",
    "torn_return_costs_the_trader_nothing": "top_up return_cups!dcr",
    "torn_return_above_the_cap_is_rejected": "top_up invent_torn_return@C=1500",
    "purchase_beside_a_credited_top_up_is_charged": (
        "top_up=100 partition partition@B top_up@B=50 lose@B revoke credit_top_ups buy=2 lose buy=2 bars:0"
    ),
    "lost_allowance_costs_at_most_its_amount": "place_register#3 top_up partition give_allowance=20 lose buy@C=5",
    "void_on_a_rejected_replacement_costs_no_guest": (
        "give_allowance=30 lose_wristband ask_at_till@B void_allowance steal@B#2"
    ),
    # Held balances
    "correction_is_cancelled_when_its_tap_arrives": (
        "top_up=50 partition@B lose_wristband ask_at_till@B lose@B buy write_off decide_truthfully find"
    ),
    "credit_of_an_unknown_ticket_is_kept": (
        f"Bob.order_credit {TICKET} partition load lose buy write_off decide_truthfully Bob.cancel_credit"
    ),
    "rejected_replacement_costs_nothing": "top_up@B partition lose_wristband ask_at_till#7!dc lose revoke find",
    "reserved_replacement_is_paid_once": "top_up=300 lose_wristband ask_at_till@B!x lose@B buy=5 write_off#1",
    "cancelled_replacement_beside_an_equal_top_up_is_released": (
        "top_up=20 lose_wristband ask_at_till@B!cx Bob.top_up@B=20 lose@B Bob.buy=1 write_off#1"
    ),
    "reservation_is_released": "top_up=300 pay_out@B!cx lose@B revoke",
    "dead_tills_payout_is_not_paid_again": "top_up=300 pay_out@B!x lose@B",
    "open_reservation_hides_no_cost": "top_up=300 steal@C forge=30 revoke pay_out@B!x lose@B",
    "awaited_tap_hides_no_cost": "top_up=50 steal@C forge=30 revoke partition@B top_up@B buy confirm_outcomes",
    "gift_with_a_recovered_taps_amount_stands": "top_up partition@B top_up@B=20 lose@B write_off give_to_guest=20 find",
    "unpaid_credit_keeps_no_cancelled_credit": "order_credit order_credit=50#23 import_list cancel_credit",
    "duplicate_ticket_credit_is_charged": f"{TICKET} partition load friend.load@B",
    "valid_ticket_credit_is_given_back": f"{TICKET} load cancel_credit import_list charge_tickets pay_again",
    "credit_at_a_traders_lost_till_counts_as_a_top_up": "partition@B Bob.top_up lose Bob.refund lose Bob.buy",
    # Replacements
    "purchase_before_a_replacement_is_charged": "top_up=50 partition@C buy@C=20 lose_wristband ask_at_till",
    "purchase_after_a_replacement_is_not": (
        "top_up=50 partition@C lose_wristband ask_at_till thief.buy@C=20 claim_every_number"
    ),
    "finder_spends_a_top_up_that_the_replacement_lacked": (
        "top_up@C=2 partition top_up lose_wristband ask_at_till@C thief.buy tills:3 bars:0 ceiling:15000"
    ),
    "cash_above_the_cap_is_charged": "top_up=50 partition@B lose_wristband ask_at_till thief.pay_out@B",
    "one_of_two_replacements_is_paid": "top_up=50 partition lose_wristband ask_at_till buy replace_again@B",
    "lost_replacement_is_paid_once_for_one_guest": (
        f"{OWN_TILL} top_up=50 partition lose_wristband ask_at_till lose buy claim_every_number"
    ),
    "lost_replacement_hides_a_debt_from_the_old_wristband": (
        f"{TICKET} top_up partition@B lose_wristband ask_at_till@B lose@B load buy=30 cancel_credit refund_cancelled "
        "import_list claim_every_number"
    ),
    "torn_replacement_is_not_taken_for_purchases": f"{ISSUED_AFRESH} buy@B=2 lose@B buy@C=2 commission:10",
    "torn_replacement_is_no_part_of_a_longer_gap": f"{ISSUED_AFRESH} buy@B=2 buy@B=2 lose@B buy@C=2 commission:10",
    "lost_replacement_costs_at_most_the_cap": (
        f"{OWN_TILL} top_up=300 partition lose_wristband ask_at_till lose buy claim_every_number"
    ),
    "chain_of_replacements_at_a_lost_till_is_paid_once": (
        f"{OWN_TILL} top_up=300 partition {REPLACED} {REPLACED} lose buy claim_every_number"
    ),
    "lost_replacement_of_a_replacement_leaves_no_claim_open": (
        f"{OWN_TILL} top_up=300 {REPLACED} partition {REPLACED} lose buy claim_every_number"
    ),
    "finder_of_what_a_lost_till_replaced_costs_at_most_the_cap": f"top_up=100 {REPLACED_AT_A_LOST_TILL} spree",
    "rest_of_what_a_lost_till_replaced_is_not_paid_too": (
        f"top_up=100 {REPLACED_AT_A_LOST_TILL} thief.buy=50 claim_every_number"
    ),
    "purchase_that_a_lost_replacement_lacked_costs_at_most_the_cap": (
        "top_up=300 partition@B buy=50 lose_wristband ask_at_till@B lose@B buy"
    ),
    "replacement_undoes_no_purchase_at_a_till_that_is_stolen_later": (
        "top_up partition buy@B lose_wristband ask_at_till steal@B"
    ),
    "expiry_before_a_late_replacement_charges_nothing": (
        "top_up=300 partition lose_wristband ask_at_till spree@C end_event expire tills:1 bars:2"
    ),
    "torn_top_up_pays_for_no_finder_after_a_block": f"{TORN} lose_wristband report_loss thief.buy@B",
    "torn_top_up_pays_for_no_finder_after_a_replacement": f"{TORN} lose_wristband ask_at_till thief.buy@B",
    "torn_top_up_pays_for_no_finder_at_a_stopped_clock": (
        "top_up stop_clock@B top_up=50!ac lose_wristband report_loss thief.buy@B"
    ),
    "torn_top_up_moves_no_purchase_behind_a_block": f"{TORN} buy@B lose_wristband report_loss thief.buy@B=5 {WAIT}",
    "torn_top_up_moves_no_purchase_behind_a_replacement": f"{TORN} buy@B {WAIT} lose_wristband ask_at_till",
    # Clones
    "finder_of_the_guests_copy_uses_up_no_reimbursement": (
        f"top_up=300 copy partition thief.buy buy@B=5 {REPLACED} thief.buy@B"
    ),
    "clone_is_reimbursed": CLONED,
    "unsynced_top_ups_hide_a_second_copy": (
        "top_up=50 partition@B copy top_up top_up top_up copy spree@B ceiling:1000000"
    ),
    "clone_can_be_decided_later": f"{CLONED} defer_clones",
    "refusal_is_named": "partition top_up=30 copy thief.buy buy@B ask_at_till connect_all write_off_cases",
    "clone_behind_cancelled_writes_is_reimbursed": (
        "partition top_up=100 copy top_up#12!ac thief.buy=2 buy@C=30!ac buy@C!ac pay_out ceiling:1000000"
    ),
    "second_clone_is_reimbursed": f"{FIRST_CLONE} copy partition@B thief.buy@B=20 buy=2",
    "finder_hides_no_clone": f"{FIRST_CLONE} partition@B lose_wristband ask_at_till thief.buy@B=20",
    "replacement_from_a_clones_record_keeps_the_guests_branch": (
        "top_up=50 copy partition@C buy@C=5 thief.buy=2 partition@B thief.buy@B=20 lose_wristband ask_at_till"
    ),
    "clones_cash_payout_is_reimbursed": "top_up=30 copy partition thief.pay_out buy@B=2",
    "own_purchase_arrives_after_a_reimbursement": "top_up copy partition buy=5 thief.buy@B ask_at_office ask_at_till@B",
    # Traders
    "bar_is_paid_for_a_cancelled_sale_that_it_may_have_repeated": "place_register@C top_up buy@C!ac pay_out lose@C",
    "credited_top_up_is_charged_to_its_trader_once": "top_up partition@B top_up@B lose@B revoke credit_top_ups buy=5",
    "trader_loses_a_till_with_top_ups": "top_up partition@B top_up@B=50 buy@B lose@B check_balance commission:10",
    "trader_is_not_charged_for_a_replacement": "top_up@B=30 partition lose_wristband ask_at_till lose buy",
    "void_after_a_move_cancels_the_sale_at_its_own_bar": (
        "partition@B place_register@B top_up=300 buy@B lose_wristband connect@B ask_at_till void_sale@B"
    ),
    "lost_load_that_was_spent_at_once_is_a_named_guess": f"{TICKET} partition@B load@B buy@B=30 lose@B check_balance",
    "lost_payout_beside_a_withdrawn_charge_is_a_named_guess": (
        f"{TICKET} top_up@B=100 load@B cancel_credit import_list charge_tickets pay_again import_list partition@B "
        "pay_out@B lose@B check_balance"
    ),
    "trader_forges_a_sale": "top_up=50 buy@C steal@C forge=30 revoke commission:10",
    # Drawers
    "torn_top_up_is_in_the_drawer_once": f"{OWN_TILL} enter_float top_up top_up=20!bc count_drawer",
    "false_answer_leaves_its_cashier_short": f"{OWN_TILL} enter_float top_up=5 answer_falsely=400 count_drawer",
    "false_answer_is_not_paid_beside_an_equal_top_up": (
        f"{OWN_TILL} enter_float top_up answer_falsely=20 count_drawer top_up@B=20"
    ),
    "next_shift_is_not_blamed_for_a_false_answer": (
        f"{OWN_TILL} enter_float top_up answer_falsely=20#2 count_drawer#1 enter_float buy@C count_drawer"
    ),
    "staffs_mistakes_lose_no_cash": (
        f"{OWN_TILL} top_up enter_float enter_card_as_cash=80 count_drawer#1 next_night top_up count_drawer"
    ),
    "change_of_shift_blames_nobody": (
        f"{OWN_TILL} enter_float top_up count_drawer#1 top_up count_drawer#1 top_up enter_float count_drawer"
    ),
    "missing_cash_is_named": f"{OWN_TILL} enter_float mistype_top_up pocket_cash=5 count_drawer",
}


@pytest.mark.parametrize("name", STORIES)
def test_story(name):
    outcome = run_history(parse_history(f"{STORIES[name]} hurried"))
    assert not outcome.violations, f"\n{outcome}"


@pytest.mark.parametrize("index", range(len(COLLUSION)))
@pytest.mark.parametrize("manager", ["hurried", ""])
def test_a_guest_and_an_accomplice_gain_at_most_the_cap(index, manager):
    outcome = run_history(parse_history(f"{COLLUSION[index]} ceiling:1000000 {manager}"))
    assert not outcome.violations, f"\n{outcome}"


@pytest.mark.parametrize("seed", seed_sweep(SEEDS, quick=2, in_ci=8))
def test_many_seeds(seed):
    outcome = run_history(draw_history(seed, is_hurried=True))
    assert not outcome.violations, f"\n{outcome}"


@pytest.mark.full
@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(474028, id="unwritten_load_is_refunded"),
        pytest.param(474155, id="withdrawn_carry_over_explains_an_overdraft"),
        pytest.param(475080, id="nothing_points_to_a_replaced_wristband"),
        pytest.param(475108, id="use_of_a_replaced_wristband_is_deducted_once"),
        pytest.param(476007, id="found_bar_may_still_deliver_a_tap"),
        pytest.param(476116, id="statement_has_the_money_for_a_rejected_credit"),
        pytest.param(477002, id="kept_top_up_is_in_an_earlier_drawer"),
        pytest.param(477390, id="lapsed_refund_is_charged_to_the_replacement"),
        pytest.param(478391, id="void_of_a_large_return_is_given_up"),
        pytest.param(479083, id="corrected_wristband_still_equals_its_replacement"),
        pytest.param(481042, id="restart_opens_its_control_log_once"),
        pytest.param(600029, id="clone_beside_a_posted_top_up"),
        pytest.param(600203, id="reimbursed_replacement_pays_its_charge"),
    ],
)
def test_seed_that_has_failed(seed):
    outcome = run_history(draw_history(seed, is_hurried=True))
    assert not outcome.violations, f"\n{outcome}"


def test_a_voided_sale_after_a_cutoff_proves_no_lost_one():
    with after(f"{READ_BY_A_VOIDED_SALE} steal@B") as event:
        till = event.devices[1]
        devices.revoke_device(event, till, event.positions[till][2])  # It was last seen after the top-up.
        closing.gather(event)
        [row] = (row for row in plan_closing(event.office).outcomes if row.detail.startswith("Till A"))
        assert (row.chosen, set(row.suspects)) == ("reject", {till.certificate.serial})


def test_top_up_that_was_read_before_the_theft_has_no_excuse(monkeypatch):
    history = parse_history("Bob.top_up partition@B Bob.top_up@B=50 lose@B Bob.buy top_up buy@C steal@C hurried")
    outcome = run_history(history)
    assert not outcome.violations and Excuse.UNPROVEN_TAP not in outcome.excused, f"\n{outcome}"
    monkeypatch.setattr(TheftTimes, "find_cleared", lambda *_: set())
    assert Assertion.GUEST_WHOLE in run_history(history).broken


def test_clone_that_repeats_a_cancelled_sale_leaves_no_fork():
    def observe(story):
        assert not (outcome := run_history(parse_history(f"{story} hurried"))).violations, f"\n{outcome}"
        with after(story) as event:
            cards, (card,) = event.office.views.cards, event.counters.cards.values()
            taps = sorted((record, tap.consumed, tap.delta_minor) for tap, record in cards.taps(card))
            return taps, cards.aborted_writes(card), cards.sightings.records(card), cards.account(card).conflicts

    by_clone = observe("Bob.top_up=30 Bob.copy Bob.buy=5!ac Bob.thief.buy=5 Bob.buy")
    assert by_clone == observe("Bob.top_up=30 Bob.copy Bob.buy=5!dc Bob.buy=5 Bob.buy")


def test_lost_replacement_above_the_cap_has_no_excuse(monkeypatch):
    monkeypatch.setattr("mesh.office.payouts.doubted_claims.possible_replacements", lambda views: [])
    outcome = run_history(parse_history(f"{STORIES['lost_replacement_costs_at_most_the_cap']} hurried"))
    assert Assertion.FRAUD_UNREWARDED in outcome.broken


def test_refund_that_counts_twice_must_be_named(monkeypatch):
    monkeypatch.setattr("mesh.office.closing.open_items._possibly_voided_refunds", lambda *_: [])
    outcome = run_history(parse_history(f"{STORIES['refund_beside_a_lost_tills_torn_void_is_named']} hurried"))
    assert outcome.broken == {Assertion.VERDICT_TRUE}


def test_hurried_history_can_be_pasted_into_a_story():
    history = draw_history(1, is_hurried=True)
    assert parse_history(str(history)) == history


@pytest.mark.parametrize(
    ("taps", "paid_minor"),
    [
        pytest.param("buy=5 buy=4 thief.buy@B=7 thief.buy@B=9 thief.buy@C=3", 91_00, id="on its branch"),
        pytest.param("buy=3 thief.buy@C=8 thief.buy@B=2 thief.buy@B=3 thief.buy@C=6 buy=2", 95_00, id="on no branch"),
    ],
)
def test_guest_pays_nothing_for_a_clones_purchases_at_a_lost_register(taps, paid_minor):
    story = f"top_up=100 copy partition@A partition@B partition@C {taps} lose@B hurried"
    assert f"Office signs [[{paid_minor}]]" in str(run_history(parse_history(story)))


def test_replacements_clone_gets_none_of_a_cap_that_the_old_wristband_has_used():
    story = "top_up=300 partition@B partition@C lose_wristband ask_at_till thief.buy@B=40 copy thief.buy@C=20 buy=1"
    assert "Office signs [[27900]]" in str(run_history(parse_history(f"{story} hurried")))
