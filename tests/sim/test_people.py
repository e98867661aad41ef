"""The check that follows money. `python -m tests.simulators.people SEED --shrink` explains a failure."""

from functools import cache

import pytest
from click.testing import CliRunner

from mesh.office.closing.plan import ClosingPlan
from tests.simulators.people.__main__ import main
from tests.simulators.people.money import checks, devices, search
from tests.simulators.people.money.coverage import REQUIRED
from tests.simulators.people.money.excuses import Excuse, ExcuseRecord
from tests.simulators.people.money.festival import ACTIONS, Assertion
from tests.simulators.people.money.search import draw_history, parse_history, run_history, shrink
from tests.simulators.people.money.steps import parse_step
from tests.simulators.people.money.table import BLOCKS, COLLUSION, CREW_WORDS, HURRIED_WORDS, RARE, SCRIPTED
from tests.simulators.people.truth import Bounds
from tests.support.tiers import seed_sweep

SEEDS = range(1, 1001)
TICKET = "order_credit=30 import_list"
ENDED = "top_up=50 Bob.top_up=40 end_event claim Bob.claim#1"
CONTESTED = "top_up copy partition buy=5 thief.buy@B ask_at_office@B ask_at_till@B lose@B connect_all lose revoke"
LATER_COPY = "buy=0.1 buy=0.1 buy=0.1 buy=0.1 copy thief.buy@B=50"
"""After four taps, the copy could descend from the previous one."""

EPISODES = {
    "allowance_is_never_paid_out": (
        "place_register#3 top_up=10 give_allowance=30 buy_cups@C lose_wristband ask_at_till pay_out buy_cups@C"
    ),
    "lost_torn_allowance_is_deducted": "place_register#3 top_up give_allowance=2!acr steal revoke check_balance@C",
    "lost_allowance_is_deducted_only_if_unspent": (
        "place_register#3 top_up give_allowance=5 partition give_allowance=20 lose buy@C=12"
    ),
    # Managers' refunds
    "refund_is_spent_after_a_balance_sync": "top_up buy_cups@C refund_purchase#1 refund_purchase ask_at_till buy=8",
    "refund_and_a_torn_offline_void": (
        "top_up buy_cups@C partition@C refund_purchase ask_at_till void_sale@C!ac connect_all check_balance"
    ),
    "refund_and_a_void_for_the_replacement": "top_up buy@C lose_wristband ask_at_till refund_purchase void_sale@C",
    "refund_after_the_bank_payout": "top_up=50 buy@C end_event claim sign export refund_purchase",
    "refund_after_expiry": "top_up=50 buy@C never_claim end_event expire refund_purchase",
    # Copies, finders and stolen devices
    "copies_share_one_ceiling": (
        f"top_up=300 partition@B copy spree@B {LATER_COPY} {LATER_COPY} restart@B {LATER_COPY} pay_out tills:1"
    ),
    "approval_reserves_the_balance": "top_up=500 copy pay_out@B!x thief.pay_out",
    "declined_check_reserves_nothing": "top_up=500 toggle_uplink pay_out",
    "large_reissue_needs_the_ledger": (
        "top_up=500 copy partition@B thief.pay_out lose_wristband ask_at_till@B#11 bars:0"
    ),
    "cancelled_split_order_is_no_double_spend": "top_up=30 copy partition@C thief.pay_out split_order@C!c",
    "sale_voided_for_the_replacement_is_no_double_spend": (
        "top_up=30 copy partition@C thief.buy buy@C lose_wristband ask_at_till connect_all void_sale@C"
    ),
    "cancelled_sale_starts_a_branch": "top_up=300 copy buy@B=50!ac buy@B=50 thief.buy@C=2",
    "finder_of_a_blocked_wristband_gets_nothing": (
        "top_up=50 lose_wristband claim_as_finder report_loss restart try_every_way ask_at_till buy"
    ),
    "finder_cannot_finish_a_torn_payout": "top_up=50 pay_out!ac lose_wristband report_loss try_every_way",
    "blocked_balances_are_paid_or_expire": (
        "top_up=50 Bob.top_up partition@B lose_wristband report_loss thief.buy@B claim_as_finder "
        "Bob.lose_wristband Bob.report_loss Bob.never_claim"
    ),
    "finder_is_disputed_without_a_fork": "top_up=100 lose_wristband thief.buy ask_at_till ask_at_office",
    "late_top_up_does_not_pay_for_a_finder": (
        "top_up=30 partition@B top_up@B=50 lose_wristband ask_at_till thief.buy@B=30"
    ),
    "write_off_does_not_leave_the_guest_paying_for_a_finder": (
        "top_up=30 partition@B top_up@B=50 lose_wristband ask_at_till thief.buy@B=30 connect_all write_off_cases"
    ),
    "withdrawn_carry_over_is_charged_to_the_second_replacement": (
        "top_up=20 partition@B top_up@B=20 partition@C buy@C=15 lose_wristband ask_at_till connect@B "
        "lose_wristband ask_at_till"
    ),
    "void_after_a_cutoff_is_refunded_on_its_receipt": "top_up=300 buy lose_wristband ask_at_till void_sale steal#32",
    "block_for_a_revoked_tills_sale_beside_a_lost_top_up": (
        "top_up order_credit copy thief.buy@B steal@B revoke partition confirm_declined_top_up lose buy"
    ),
    "kept_top_up_returned_after_a_cutoff": "top_up#16!dc check_balance top_up=2 steal#2 top_up@B=2 revoke",
    "untrusted_top_up_is_credited": "top_up=20 top_up@B=50 steal@B#2 revoke credit_top_ups ask_at_till pay_out",
    "lost_top_up_is_credited": "top_up=20 partition@B top_up@B=50 lose@B revoke credit_top_ups",
    "torn_reissue_counts_as_paid": "top_up=500 lose_wristband ask_at_till@B!dc lose_wristband",
    "cutoff_keeps_earlier_logs": "top_up=50 restart top_up steal revoke",
    "revocation_undoes_no_payout": "top_up@B=300 partition copy thief.pay_out@B copy thief.buy lose@B revoke bars:0",
    "returned_top_up_is_not_spent": "top_up pay_out copy top_up=30!ac thief.buy copy top_up=50!ac thief.buy buy=50",
    "returned_refund_is_not_spent": "top_up pay_out copy top_up=30!ac thief.buy copy refund=50!ac thief.buy buy=5",
    "returned_top_up_is_not_spent_at_a_cut_off_bar": (
        "top_up pay_out copy top_up=30!ac thief.buy partition@C top_up=1 top_up=1 top_up=1 buy@C=5"
    ),
    "till_posts_a_torn_credit_that_was_paid": "top_up=50 pay_out copy top_up!ac thief.buy@C buy@C=5",
    "till_reimburses_a_clone": "top_up=50 copy partition@C thief.buy@C buy connect_all ask_at_till",
    "manager_unblocks_a_wristband": "top_up=50 copy partition@C thief.buy@C buy connect_all ask_at_office#1 buy",
    "own_unsynced_purchase_is_charged_after_a_dispute": (
        "top_up copy partition buy=5 thief.buy@B ask_at_office ask_at_till@B"
    ),
    "own_unsynced_purchase_is_charged_after_the_case_is_closed": (
        "top_up copy partition@B buy@B=5 thief.buy ask_at_office ask_at_till steal"
    ),
    "own_purchase_at_a_revoked_till_is_accepted_beside_a_clones": CONTESTED,
    "purchase_is_charged_once_the_expired_replacement_is_restored": f"{CONTESTED} end_event expire",
    "credit_to_a_rejected_replacement_lowers_the_charge": (
        "top_up=100 partition@B lose_wristband ask_at_till@B buy@B=50 replace_again lose_wristband lose_wristband "
        "ask_at_till@B thief.buy=2"
    ),
    "sighting_survives_another_readers_cutoff": "partition top_up lose revoke steal@C forge=30 buy@B=2 revoke",
    "ledger_deducts_what_an_untrusted_replacement_spent": (
        "top_up partition@B lose_wristband ask_at_till@B lose@B buy revoke find"
    ),
    # Lost readers
    "wristband_that_only_a_till_has_seen": "partition top_up=50 Bob.top_up=40 lose check_balance Bob.check_balance",
    "cancelled_sales_in_a_row": (
        "top_up=50 Bob.top_up=50 buy@C!ac buy@C!ac buy@C Bob.buy@C!ac Bob.buy@C!ac Bob.buy@C lose"
    ),
    "three_cancelled_sales_in_a_row": "top_up=50 buy@C!ac buy@C!ac buy@C!ac buy@C",
    "lost_payout_after_a_cancelled_credit_is_a_named_guess": (
        "top_up pay_out copy top_up=50#6!ac thief.buy give_to_guest buy=2 partition pay_out lose top_up@B=30"
    ),
    "torn_balance_sync_needs_no_correction": "top_up split_order@B=2#22!c ask_at_till#3!acrx",
    "lost_cup_returns_hide_a_clones_payout": (
        "top_up=300 partition@C copy thief.pay_out lose revoke invent_returns@C=50 pay_out@B lose@C revoke find"
    ),
    "ledger_drops_a_revoked_bars_sale_that_a_late_one_contradicts": (
        "top_up partition@C copy thief.buy@B=5!ac thief.buy@B=2 buy@C=5 lose@B revoke"
    ),
    "till_is_found_with_a_stopped_clock": "stop_clock@B lose@B write_off find",
    "top_up_returned_after_a_cutoff": "top_up=50 partition top_up=50#2!ac buy@C=8 lose revoke find",
    "cancelled_sale_after_an_untrusted_one": "top_up=30 partition@B buy@B lose@B revoke buy@C!acr find top_up=90",
    "untrusted_top_up_after_a_cancelled_sale": "top_up@B buy@C=5!ac top_up@B steal@B#2 top_up",
    "cancelled_split_order_after_a_missing_top_up": "top_up pay_by_hand partition@B top_up@B split_order!c",
    "lost_top_up_after_cancelled_sales": (
        "Bob.top_up=150 Bob.buy@C!ac Bob.buy@B=30!ac Bob.buy@C!ac Bob.buy@B partition Bob.top_up=90#1 lose revoke "
        "Bob.buy@B=30"
    ),
    "revoked_tills_replacement_is_lost_too": "Bob.top_up top_up lose revoke replace_register forget_to_open buy lose",
    "credit_follows_a_stolen_tills_replacement": (
        "Bob.top_up partition@C#7 partition Bob.top_up@C=30!dc Bob.lose_wristband Bob.ask_at_till steal revoke"
    ),
    "lost_top_up_is_no_balance_sync": (
        "top_up=100 copy partition thief.buy@C=50!ac thief.buy@C top_up=50 lose check_balance@B ceiling:15000"
    ),
    "torn_tap_shows_a_missing_sale": "top_up@B=100 partition buy buy@C=50!dcr debit_wrong_guest",
    "stolen_reader_shows_a_signed_lost_sale": "top_up=50 partition@C buy@C lose@C check_balance steal",
    "stolen_reader_proves_no_unsigned_sale": "Bob.top_up=50 partition@C Bob.buy@C lose@C Bob.check_balance steal",
    "copys_cancelled_payout_lacks_its_abort": "top_up@B=300 copy thief.pay_out!acrx thief.buy@B lose",
    "only_a_revoked_till_has_read_a_sale": (
        "top_up=300 partition debit_wrong_guest partition@B buy@B return_cups lose revoke find"
    ),
    "lost_purchase_of_the_whole_balance_is_no_payout": "partition top_up=50 buy=50 lose check_balance@C",
    "spare_shows_a_lost_sale": "top_up=50 partition@B buy@B=30 lose@B check_balance@C",
    "replacement_that_only_a_revoked_till_has_read": (
        "top_up@C=300 partition@B lose_wristband ask_at_till@B lose@B top_up@C=30 partition@C lose@C revoke "
        "tills:3 bars:0"
    ),
    "lost_allowance_is_paid_out_before_it_is_deducted": (
        "place_register@B#3 top_up give_allowance@B=5!acx lose@B buy=30 write_off pay_out"
    ),
    # Replacements and corrections
    "late_top_up_follows_the_guest": "top_up partition@B top_up@B=50 lose_wristband ask_at_till",
    "credit_follows_a_lost_tills_replacement": (
        "top_up copy thief.buy@B=5 partition ask_at_till ask_at_office lose check_balance@B"
    ),
    "finder_reads_the_guests_missing_sale": "top_up=50 partition@C buy@C lose_wristband thief.buy@B=5 ask_at_office",
    "finder_is_written_off": "top_up=50 partition@C lose_wristband ask_at_till thief.buy@C connect_all write_off_cases",
    "written_off_payout_is_not_deducted_from_a_reimbursement": (
        "top_up partition pay_out lose_wristband ask_at_till@C copy thief.pay_out connect_all write_off_cases"
        " ask_at_office tills:3 bars:0 ceiling:15000"
    ),
    "stand_in_is_spendable_beside_a_hold": (
        "Bob.top_up@B=100 partition Bob.hand_over Bob.ask_at_till Bob.accomplice.pay_out@B connect_all Bob.hand_over"
        " Bob.ask_at_till partition@B Bob.top_up@B lose@B write_off Bob.make_up_for_top_up"
    ),
    "own_late_purchase_is_charged": "top_up=50 partition@C buy@C lose_wristband ask_at_till",
    "charge_passes_through_a_wristband_with_a_case": (
        "top_up partition@B pay_out lose_wristband ask_at_till@B lose_wristband thief.buy ask_at_till@B"
    ),
    "expiry_is_restored_to_the_replacement": "top_up@B partition lose_wristband ask_at_till end_event expire",
    "interrupted_first_top_up_is_paid": "top_up!bc",
    "interrupted_refunds_are_paid": "top_up=50 buy@C void_sale@C!bc refund@B!dc",
    "interrupted_credit_lowers_no_sales": "place_register#3 top_up=50 buy refund=50!dc commission:10",
    "traders_interrupted_credit_lowers_no_sales": "top_up=50 buy refund=50!dc commission:10",
    "wrong_debit_is_credited_back": "top_up=100 debit_wrong_guest=30#1 notice_mistakes partition@C buy@C check_balance",
    "kept_top_up_is_credited": "top_up top_up=20#4!bc top_up@B=20",
    "kept_top_up_is_completed": "top_up top_up=20#4!bc make_good@B",
    "offline_payout_needs_the_managers_pin": "top_up=50 partition pay_out#11 pay_out",
    "every_way_to_pay": (
        "top_up@B=50 top_up=30#1 void_top_up buy@C void_sale@C refund split_order@C split_order!cr split_order#1!c "
        "next_night mistype_top_up give_to_guest pay_by_hand give_to_trader pay_trader never_claim"
    ),
    # Cups
    "cups_cost_no_trader_anything": "top_up=50 Bob.top_up buy_cups#2 partition@C Bob.return_cups@C#6 return_cups@C#32",
    "torn_and_voided_returns": "top_up return_cups@C!dcr buy=2 return_cups@C!ac buy=2 return_cups@C void_sale@C",
    "lost_return_reaches_the_guest": "top_up partition@C return_cups@C lose@C buy write_off",
    "invented_cups_buy_fries_up_to_the_cap": "invent_returns@C=2#1",
    "cups_come_back_by_cash_card_and_voucher": "return_cups=2#0 return_cups=5#0 return_cups=5#2 invent_returns@A=30",
    "cash_for_cups_after_a_cutoff": "top_up partition return_cups=2 lose revoke buy find",
    "invented_returns_stop_at_the_cap": "top_up invent_returns@C pay_out",
    "thiefs_cups_are_credited_to_the_guest": "top_up copy thief.return_cups",
    "forged_return_is_not_paid": "top_up steal@C forge_return revoke",
    "lost_returns_cost_the_trader_nothing": (
        "top_up Bob.top_up partition@C return_cups@C Bob.return_cups@C#6 lose@C buy Bob.buy"
    ),
    "lost_return_is_told_from_a_lost_sale": "top_up=50 partition@C buy@C=5 return_cups@C lose@C buy write_off",
    "lost_tills_returns_cost_the_trader_nothing": "top_up partition@B return_cups@B lose@B buy write_off",
    "lost_returns_are_no_top_up": "top_up partition@C return_cups@C return_cups@C lose@C buy write_off",
    "interrupted_return_costs_the_trader_nothing": "top_up return_cups@C!bc",
    "tills_interrupted_return_costs_the_trader_nothing": "top_up return_cups!dcr",
    "lost_void_is_no_return": "top_up=50 buy_cups buy@C=5 partition@C void_sale@C lose@C buy write_off",
    "found_returns_count_once": "top_up=50 partition@C buy@C=5 return_cups@C#30 lose@C buy end_event find",
    # Bars
    "move_divides_a_night_between_two_sellers": (
        "move_register@B move_register@C top_up=100 buy@B buy@C move_register@C#2 buy@C=5 next_night buy@C=2"
    ),
    "move_leaves_unsynced_sales_at_their_bar": "move_register@C top_up=50 partition@C buy@C move_register@C#1 buy@C=5",
    "move_leaves_an_unknown_night": "top_up=50 partition@C forget_to_open open_late@C buy@C move_register@C#2",
    "lost_sale_counts_at_the_new_bar": "top_up=50 buy@C move_register@C#2 partition@C buy@C=5 lose@C buy write_off",
    "torn_top_up_stays_at_its_bar": "top_up top_up@B!ac move_register@B#2 Bob.top_up@B",
    "correction_stays_at_its_bar": "move_register@A mistype_top_up@A move_register@A#2 top_up@A notice_mistakes",
    "move_follows_the_last_night": "move_register@C top_up=50 move_register@C#2 rest@C end_event unpack buy@C",
    "move_leaves_sales_after_the_event": "move_register@C top_up end_event open_late buy@C move_register@C#2",
    "lost_sale_after_the_close_is_not_the_next_traders": (
        "top_up=50 forget_to_open partition@C buy@C move_register@C next_night lose@C buy"
    ),
    "replacement_sells_for_the_same_bar": "move_register@C#2 top_up=50 buy@C lose@C revoke replace_register buy@C=5",
    # Nights
    "nobody_opens_the_second_night": "top_up=100 forget_to_open partition@B buy@C=5 buy@B=40 next_night",
    "nobody_archives_or_opens": "top_up=100 forget_to_open#3 partition@B buy@C=5 buy@B=40 next_night",
    "credit_torn_after_the_close_is_listed": "top_up rest@B unpack top_up@B!ac",
    "credit_torn_after_the_event_is_listed": "Bob.top_up end_event Bob.refund@B!ac",
    # Tickets
    "used_ticket_loads_only_what_was_bought_since": f"{TICKET} load friend.load@B {TICKET} load@B",
    "known_duplicate_is_not_paid": (
        f"{TICKET} partition load friend.load@B connect_all friend.pay_out@B end_event friend.claim claim sign export"
    ),
    "withdrawal_is_unsafe_while_a_till_may_load_it": f"{TICKET} partition cancel_credit import_list refund_safe load",
    "only_one_of_two_loads_is_paid_in_cash": (
        f"{TICKET} partition load friend.load@B partition@B connect pay_out friend.pay_out@B"
    ),
    "unwritten_load_is_no_duplicate_after_a_reissue": f"{TICKET} load@B!bc load lose_wristband ask_at_till",
    "cancelled_ticket_is_not_paid_by_bank": f"{TICKET} load cancel_credit refund_cancelled",
    "lost_till_holds_back_no_refund": f"Bob.order_credit {TICKET} partition load lose",
    "load_that_was_cancelled_holds_back_no_other_refund": f"Bob.order_credit {TICKET} load buy=30 cancel_credit",
    "charged_ticket_is_paid_again": f"{TICKET} load cancel_credit import_list charge_tickets pay_again",
    "cancelled_credit_is_not_shown_as_a_balance": f"{TICKET} load top_up cancel_credit import_list check_balance",
    "dead_gate_loads_a_ticket_twice": f"{TICKET} partition load buy@C lose write_off load@B",
    "rejected_load_is_charged_to_the_replacement": (
        f"{TICKET} partition load lose load@B partition@B lose_wristband ask_at_till@B"
    ),
    "spent_load_is_rejected": f"{TICKET} partition load load@B buy=30 lose pay_out@B",
    "lost_load_is_spent_in_one_sale": f"{TICKET} partition load buy=30 lose check_balance@B commission:10",
    "interrupted_load_is_no_traders_cash": f"{TICKET} top_up load!bc",
    "till_that_was_found_blocks_no_refund": f"{TICKET} lose write_off find",
    "till_that_missed_two_nights_is_not_written_off": "top_up pay_out@B lose@B next_night next_night find",
    "gate_rests_for_a_night": f"{TICKET} rest next_night end_event",
    # The bank
    "office_that_is_cut_off_writes_no_file": f"{ENDED} toggle_desk sign sign@B export@B export",
    "run_that_a_stale_office_has_replaced": f"{ENDED} sign@B overtake@B#9 export@B",
    "returned_and_rejected_transfers": (
        "top_up Bob.top_up end_event claim#2 Bob.claim#1 bank_rejects#1 sign export returned cancel_payouts sign "
        "cancel_payouts"
    ),
    "wrong_return_is_corrected": f"{ENDED} sign export misstate_transfer",
    "wrong_cancellation_is_corrected_too_late": f"{ENDED} sign export misstate_transfer#1 sign export",
    "restored_balance_of_a_lost_wristband_is_paid": "top_up report_loss end_event expire",
    "revoked_managers_run_was_released_in_part": (
        f"{ENDED} partition@C Bob.buy@C sign connect_all export revoke_manager"
    ),
    "restored_office_pays_nothing_again": f"{ENDED} restore_laptop",
}
COVERING = (
    "finder_of_a_blocked_wristband_gets_nothing",
    "refund_is_spent_after_a_balance_sync",
    "every_way_to_pay",
    "kept_top_up_is_credited",
    "kept_top_up_is_completed",
    "offline_payout_needs_the_managers_pin",
    "own_late_purchase_is_charged",
    "cups_cost_no_trader_anything",
    "copies_share_one_ceiling",
    "till_reimburses_a_clone",
    "manager_unblocks_a_wristband",
    "late_top_up_does_not_pay_for_a_finder",
    "finder_is_written_off",
    "untrusted_top_up_is_credited",
    "returned_top_up_is_not_spent",
    "declined_check_reserves_nothing",
    "top_up_returned_after_a_cutoff",
    "known_duplicate_is_not_paid",
    "rejected_load_is_charged_to_the_replacement",
    "returned_and_rejected_transfers",
    "wrong_return_is_corrected",
)
"""Between them, these episodes move money in every way."""


def assert_no_violation(history):
    outcome = run_history(history)
    assert not outcome.violations, f"\n{outcome}"
    return outcome


@cache
def play(name):
    return assert_no_violation(parse_history(EPISODES[name]))


@pytest.mark.parametrize("name", EPISODES)
def test_episode(name):
    play(name)


@pytest.mark.parametrize("seed", seed_sweep(SEEDS, in_ci=6))
def test_many_seeds(seed):
    assert_no_violation(draw_history(seed))


@pytest.mark.full
@pytest.mark.parametrize(
    "seed", [400084, 470055, 470078, 472187, 475076, 477077, 477260, 478358, 479078, 479123, 479133, 480003]
)
def test_seed_that_has_failed(seed):
    assert_no_violation(draw_history(seed))


def test_table_has_every_action():
    words = (*HURRIED_WORDS, *CREW_WORDS, *SCRIPTED, *BLOCKS, *" ".join((*RARE.values(), *COLLUSION)).split())
    assert {parse_step(word).action for word in words} == ACTIONS.keys()


def test_steps_can_be_pasted_into_an_episode():
    steps = [step for seed in range(20) for step in draw_history(seed).steps]
    assert [parse_step(str(step)) for step in steps] == steps


@pytest.mark.full
def test_episodes_move_money_in_every_way():
    assert not REQUIRED.difference(*(play(name).counts for name in COVERING))


@pytest.mark.soak
def test_seeds_move_money_in_every_way_and_are_mostly_exact():
    outcomes = [run_history(draw_history(seed)) for seed in SEEDS[:150]]
    assert not REQUIRED.difference(*(outcome.counts for outcome in outcomes))
    assert sum("unprovable taps" in outcome.counts for outcome in outcomes) < len(outcomes) / 4


@pytest.mark.full
def test_a_seed_tells_the_same_story_every_time():
    assert run_history(draw_history(4)) == run_history(draw_history(4))


@pytest.mark.parametrize(("bank", "lost_minor"), [("", 10_00), ("bank_rejects", 0)], ids=["transferred", "rejected"])
def test_purchase_after_a_revoked_managers_payout_has_two_histories(bank, lost_minor):
    """Only the bank knows whether it made the transfer, so the bar serves the guest."""
    outcome = run_history(parse_history(f"top_up end_event claim {bank} sign export revoke_manager buy hurried"))
    assert not outcome.violations, outcome
    assert "sale EUR 10.00, approved" in str(outcome)
    assert outcome.excused.get(Excuse.UNFORESEEABLE, 0) == lost_minor


def test_cancelled_sales_in_a_row_need_no_decision():
    for name in ("cancelled_sales_in_a_row", "three_cancelled_sales_in_a_row"):
        assert "accept" not in str(play(name))


def test_lost_top_up_beside_a_copys_cancelled_sale_is_posted_without_doubt():
    outcome = play("lost_top_up_is_no_balance_sync")
    assert Excuse.UNPROVEN_TAP not in outcome.excused
    assert "accept" not in str(outcome)


def test_withdrawal_is_refunded_during_the_event_once_every_till_has_confirmed_it():
    story = str(assert_no_violation(parse_history(f"{TICKET} cancel_credit import_list refund_safe load")))
    assert story.index("refunds EUR 30.00") < story.index("cancelled in the ticket shop")


@pytest.mark.parametrize("after_calls", range(7))
def test_a_crash_at_each_step_of_an_export_is_made_up_for_by_a_restored_office(after_calls, monkeypatch):
    monkeypatch.setattr("mesh.payments.entries.bank_payout.RELEASED_PER_ENTRY_MAX", 1)
    history = parse_history(f"{ENDED} sign crash#{after_calls} export returned restore_desk export")
    before_the_end = str(assert_no_violation(history)).partition("The closing")[0]
    assert "crashes" in before_the_end and "submits run" in before_the_end.partition("restored")[2]


@pytest.mark.full
def test_a_loss_above_the_printed_exposure_is_reported_and_shrunk(monkeypatch):
    monkeypatch.setattr(checks, "printed_exposure", lambda layout, wristbands: 0)
    shrunk = shrink(parse_history("top_up=100 copy partition@B spree@B restart pay_out"), Assertion.LOSS_BOUNDED)
    assert str(shrunk) == "top_up=100 copy partition spree@B pay_out"
    assert "the venue lost EUR 100.00 on Ann's money" in str(run_history(shrunk))


def test_a_purchase_after_cancelled_split_orders_requires_a_case(monkeypatch):
    history = parse_history("top_up=30 copy partition@C thief.pay_out split_order@C!c split_order@C!c buy@C")
    assert_no_violation(history)
    monkeypatch.setattr(checks, "find_cases", lambda source: [])
    assert run_history(history).broken == {Assertion.CASE_OPENED}


def test_a_preview_that_misstates_its_cost_is_reported(monkeypatch):
    monkeypatch.setattr(ClosingPlan, "cost_minor", 19_99)
    outcome = run_history(parse_history("top_up=50 partition@C lose_wristband ask_at_till thief.buy@C=20 hurried"))
    assert outcome.broken == {Assertion.PREVIEW_TRUE}
    assert "Summary has lost EUR 20.00" in str(outcome)


@pytest.mark.parametrize(
    ("story", "excused"),
    [
        ("top_up=50 buy", {}),
        ("top_up=50 buy never_claim", {Excuse.NEVER_CLAIMED: 40_00}),
        ("top_up=50 partition@C buy@C lose@C", {Excuse.UNPROVEN_TAP: 10_00}),
        ("top_up=50 partition@C buy@C!bc lose@C", {}),  # The tap is unproven too, but the books are right.
        (f"{TICKET} lose", {}),
        ("top_up=50 lose_wristband thief.buy=20 hurried", {Excuse.UNREIMBURSED_THEFT: 20_00}),
    ],
)
def test_an_excuse_counts_with_the_difference_that_it_covers(story, excused):
    assert assert_no_violation(parse_history(story)).excused == excused


@pytest.mark.parametrize(
    ("difference", "shares"),
    [
        (0, {}),
        (1, {Excuse.ROUNDING: 1}),
        (15_00, {Excuse.UNPROVEN_TAP: 15_00}),
        (45_00, {Excuse.UNREIMBURSED_THEFT: 25_00, Excuse.UNPROVEN_TAP: 20_00}),
        (-7_00, {Excuse.UNPROVEN_TAP: 7_00}),
    ],
)
def test_a_difference_counts_once_for_the_narrowest_excuses(difference, shares):
    taps = Excuse.UNPROVEN_TAP.within(Bounds(-7_00, 10_00)) + Excuse.UNPROVEN_TAP.up_to(10_00)
    margin = Excuse.UNREIMBURSED_THEFT.up_to(25_00) + taps + Excuse.ROUNDING.either_way(2)
    assert dict(margin.divide(difference)) == shares


def test_excused_amounts_add_up_over_people_but_not_over_comparisons():
    record, margin = ExcuseRecord(), Excuse.UNPROVEN_TAP.either_way(50_00)
    record.add(Assertion.GUEST_WHOLE, "Ann", 10_00, margin)
    record.add(Assertion.GUEST_WHOLE, "Bob", 5_00, margin)
    record.add(Assertion.SALES_TRUE, "organiser", -12_00, margin)
    record.add(Assertion.SALES_TRUE, "organiser", -12_00, margin)
    assert record.amounts() == {Excuse.UNPROVEN_TAP: 15_00}


def test_the_command_prints_each_excuse_beside_what_was_paid_in(monkeypatch):
    stories = ["top_up=50 never_claim", "top_up=20 pay_out", f"{TICKET} load buy never_claim"]
    monkeypatch.setattr(search, "draw_history", lambda seed: parse_history(stories[seed]))
    result = CliRunner().invoke(main, "0 2", catch_exceptions=False)
    assert result.exit_code == 0
    assert "Excused, of EUR 100.00 paid in:\n" in result.output
    assert "  never-claimed: EUR 70.00 in 2 of 3 seeds\n" in result.output
    assert "  unproven-tap: EUR 0.00 in 0 of 3 seeds\n" in result.output


def test_a_framed_guest_is_blocked_only_until_the_stolen_device_is_revoked(monkeypatch):
    history = parse_history("top_up=100 steal@B forge=5")
    assert_no_violation(history)
    monkeypatch.setattr(devices, "revoke_device", lambda *arguments: None)
    assert Assertion.GUEST_SERVED in run_history(history).broken
