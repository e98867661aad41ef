"""A torn top-up counts once, whoever completes it. Till A tears it, and `refund=200` is a credit of 20.00."""

import pytest

from gateway.settlement.journal.reading import read_journal
from mesh.core.kinds import Kind, Lane, Operation
from mesh.office.closing.plan import plan_closing
from mesh.payments.entries.completed_top_up import CompletedTopUp
from mesh.payments.entries.end import UnfinishedTap
from mesh.payments.entries.kept_top_up import KeptTopUp
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.views.night.assemble import night_report
from reader.display import lines
from reader.tap.commands import NewOrder
from reader.tap.events import Arm, Green
from reader.wristbands.interrupted_credits import find_interrupted_credits
from tests.simulators.people.money import closing
from tests.simulators.people.money.scenes import after, play
from tests.simulators.people.money.search import parse_history, run_history
from tests.simulators.people.money.steps import Step
from tests.simulators.people.station import complete
from tests.simulators.people.truth import total
from tests.simulators.people.venue import TILL_CAP

pytestmark = pytest.mark.full

KEPT = "enter_float enter_float@B top_up=10 top_up=50#4!bc"
COUNT = "count_drawer#1 count_drawer@B#1"
REPLACED = "lose_wristband ask_at_till@B"
STORIES = {
    # The story, the euros on the chip afterwards, and those that the guest is owed in the end.
    "nothing": (f"{KEPT} {COUNT}", 10, 60),
    "credit": (f"{KEPT} refund@B=500 {COUNT}", 60, 60),
    "credit at the first till": (f"{KEPT} refund=500 {COUNT}", 60, 60),
    "smaller credit": (f"{KEPT} refund@B=200", 60, 60),
    "goodwill, entered twice": (f"{KEPT} refund@B=50 refund@B=50", 65, 65),
    "balance sync": (f"{KEPT} ask_at_till@B", 60, 60),
    "spent": (f"{KEPT} refund@B=500 buy@C=30", 30, 30),
    "payout": (f"{KEPT} pay_out@B {COUNT}", 0, 0),
    "replacement": (f"{KEPT} {REPLACED}", 60, 60),
    "replacement, first till offline": (f"{KEPT} partition@A {REPLACED}", 60, 60),
    "credit, then replacement": (f"{KEPT} refund@B=500 {REPLACED}", 60, 60),
    "unheard credit, then replacement": (f"{KEPT} partition@A refund@B=500 {REPLACED} connect_all", 60, 60),
    "paid again": (f"{KEPT} top_up@B=50 {COUNT}", 60, 110),
    "paid again, then missed": (f"{KEPT} top_up@B=50 refund@B=500 {COUNT}", 110, 110),
    "one payment arrived": (f"{KEPT} pocket_cash=50 top_up@B=50 {COUNT}", 60, 60),
    "back at the first till": (f"{KEPT} refund@B=500 check_balance {COUNT}", 60, 60),
    "two partitions": (f"{KEPT} partition@A refund@B=500 refund=500 connect_all {COUNT}", 60, 60),
    "purchase, then replacement": (f"{KEPT} partition@A buy@C=5 {REPLACED} connect_all", 55, 55),
    "purchase at an offline bar": (f"{KEPT} partition@C buy@C=5 refund@B=500 connect_all", 55, 55),
    "first till lost": (f"{KEPT} lose@A refund@B=500", 60, 60),
    "reached the chip": (f"{KEPT.replace('!b', '!a')} partition@A refund@B=500 connect_all", 60, 60),
    "reached the lost chip": (f"{KEPT.replace('!b', '!a')} {REPLACED}", 60, 60),
    "the office's gift": (f"{KEPT} give_to_guest=50", 10, 110),
    "another guest": (f"{KEPT} Bob.top_up@B Bob.refund@B=500", 10, 60),
}


def newest(event):
    return event.person(Step("")).chips[-1]


def card_of(event):
    return event.counters.cards[newest(event).wristband]


def chip_minor(event):
    till, chip = event.till(Step("", device=1)), newest(event)
    return till.checkout.read(chip.memory.content, chip.memory.serial, b"", 0).presented.record.balance


def owed_minor(event):
    closing.gather(event)
    play(event, "confirm_outcomes")
    return event.payable(newest(event).wristband).amount_minor


@pytest.mark.parametrize(("story", "on_chip", "owed"), STORIES.values(), ids=STORIES)
def test_payment_counts_once(story, on_chip, owed):
    with after(story) as event:
        assert chip_minor(event) == 100 * on_chip
        assert owed_minor(event) == 100 * owed


@pytest.mark.parametrize("name", ["credit", "payout", "replacement", "two partitions", "first till lost"])
def test_ledger_audit_and_reports_agree_without_an_excuse(name):
    outcome = run_history(parse_history(f"{STORIES[name][0]} hurried"))
    assert not outcome.violations and not outcome.excused, outcome


def test_completion_leaves_nothing_to_decide_and_both_drawers_exact():
    with after(STORIES["credit"][0]) as event:
        closing.gather(event)
        assert not plan_closing(event.copy_office("Office", event.venue.office).as_holdings()).outcomes
        assert not any(read_journal(event.office).risks.values())


def test_top_up_that_is_entered_again_at_its_till_is_completed_and_a_further_one_is_new():
    with after(KEPT) as event:
        till, guest, top_up = event.till(Step("")), event.person(Step("")), NewOrder(Operation.TOP_UP, 50_00)
        till.enter(Arm(top_up.to_basket(event.counters.nonce(), 0)))
        first = event.counters.tap(till, guest, newest(event))
        assert "interrupted payment" in lines.fields(first)[1]["warning"] and chip_minor(event) == 60_00
        second = event.counters.order(till, guest, newest(event), top_up)
        assert isinstance(second, Green) and not second.warning and owed_minor(event) == 110_00


def test_staff_are_told_if_an_equal_order_finds_the_kept_top_up_on_the_wristband():
    with after(KEPT.replace("!bc", "!ac")) as event:
        till, guest, top_up = event.till(Step("")), event.person(Step("")), NewOrder(Operation.TOP_UP, 50_00)
        assert chip_minor(event) == 60_00
        till.enter(Arm(top_up.to_basket(event.counters.nonce(), 0)))
        first = event.counters.tap(till, guest, newest(event))
        assert "added instead: EUR 50.00." in lines.fields(first)[1]["warning"]
        second = event.counters.order(till, guest, newest(event), top_up)
        assert isinstance(second, Green) and not second.warning and owed_minor(event) == 110_00


@pytest.mark.parametrize("euros", [10_000, 10_001])
def test_completions_beyond_the_caps_are_reported(euros):
    with after("top_up=10") as event:
        till, tap = event.till(Step("")), UnfinishedTap(bytes(16), Operation.TOP_UP, 100 * euros, card_of(event))
        complete(till.append(Lane.MONEY, Kind.KEPT_TOP_UP, KeptTopUp(tap, PaymentMethod.CASH).encode()))
        play(event, "check_balance")
        warned = [problem.subject for problem in night_report(event.office, 0).problems if "kept" in problem.code]
    assert warned == ["Till A"] * (100 * euros > TILL_CAP)


def test_short_drawer_rejects_a_completed_top_up():
    with after(f"{KEPT} pocket_cash=50 top_up@B=50 refund@B=500 {COUNT}") as event:
        assert chip_minor(event) == 110_00 and owed_minor(event) == 60_00


def test_credit_after_the_managers_decision_is_a_balance_sync():
    with after(KEPT) as event:
        assert owed_minor(event) == 60_00
        play(event, "refund@B=500")
        assert chip_minor(event) == 60_00 and owed_minor(event) == 60_00


@pytest.mark.parametrize(
    "change", [{"amount_minor": 500_00}, {"tap_id": bytes(16)}, {"serial": 1}], ids=["amount", "tap", "till"]
)
def test_till_cannot_complete_what_no_till_has_kept(change):
    with after(KEPT) as event:
        till = event.till(Step("", device=1))
        [due] = find_interrupted_credits(till.views, card_of(event)).due
        forged: CompletedTopUp = due._replace(**change)
        complete(till.as_device().append(Lane.CONTROL, Kind.COMPLETED_TOP_UP, forged.encode()))
        event.venue.sync()
        assert event.office.views.cards.account(card_of(event)).balance_minor == 10_00


def test_credit_at_a_till_that_has_not_heard_may_be_for_the_top_up_or_for_something_else():
    """Both histories leave the same logs and counts. So both amounts stand, and the venue bears the credit."""

    def close(*, is_for_top_up):
        with after("enter_float enter_float@B top_up=60 buy@B=50 partition@A top_up=50#4!bc") as event:
            guest, till = event.person(Step("")).guest, event.till(Step("", device=1))
            assert not find_interrupted_credits(till.views, card_of(event)).due
            play(event, "refund@B=500")
            if is_for_top_up:
                guest.deals[-1].cents = 0  # Otherwise it refunds the purchase, which was spoilt.
            play(event, f"connect_all {COUNT}")
            paid_minor = owed_minor(event)
            logs = {log_id: log.branches for log_id, log in event.venue.office.node.frontier.logs.items()}
            return logs, paid_minor, total(guest.deals)

    repeated_logs, *repeated = close(is_for_top_up=True)
    other_logs, *other = close(is_for_top_up=False)
    assert repeated_logs == other_logs
    assert (repeated, other) == ([110_00, 60_00], [110_00, 110_00])
