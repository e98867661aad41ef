"""A till makes up for an open item with a credit without receipt. `refund=200` is such a credit of 20.00."""

from dataclasses import replace

import pytest

from gateway.settlement.journal.reading import read_journal
from mesh.core.kinds import Kind, Operation
from mesh.office.closing.open_items import Risk
from mesh.office.closing.outcome import Answers, as_entries
from mesh.office.closing.plan import _Planner, plan_closing, preview_guest
from mesh.office.payouts.planning import guest_statement
from mesh.payments.entries.adjustment import CreditReason
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from reader.display import lines, panels
from reader.payments.abilities import ALL_ABILITIES
from reader.tap import events
from reader.tap.commands import NewOrder
from reader.tap.events import Green, TapNotice
from tests.simulators.people.money import closing
from tests.simulators.people.money.counter import is_notice
from tests.simulators.people.money.scenes import TICKET, after, play
from tests.simulators.people.money.search import parse_history, run_history
from tests.simulators.people.money.steps import Step

KEPT = "enter_float enter_float@B top_up=10 top_up=50#4!bc"
COUNT = "count_drawer#1 count_drawer@B#1"
REPLACED = "lose_wristband ask_at_till@B"
STORIES = {
    # The story, the euros that the guest is owed, and those that are named as credited twice.
    "no credit": (f"{KEPT} {COUNT}", 60, 0),
    "equal": (f"{KEPT} refund@B=500 {COUNT}", 110, 50),
    "not counted": (f"{KEPT} refund@B=500", 110, 50),
    "in parts": (f"{KEPT} refund@B=200 buy@C=5 refund@B=300", 105, 50),
    "less": (f"{KEPT} refund@B=200", 80, 20),
    "more": (f"{KEPT} refund@B=600", 120, 50),
    "on the replacement": (f"{KEPT} {REPLACED} refund@B=500", 110, 50),
    "on the replacement, offline": (f"{KEPT} partition@A {REPLACED} refund@B=500", 110, 50),
    "on the next replacement": (f"{KEPT} {REPLACED} {REPLACED} refund@B=500", 110, 50),
    "by a slow clock": (f"{KEPT} stop_clock@B refund@B=500", 110, 50),
    "one credit for two": (f"{KEPT} top_up@B=20#4!bc {REPLACED} refund@B=600", 140, 60),
    "earlier": ("top_up=10 refund@B=500 top_up=50#4!bc", 110, 0),
    "earlier at that till": ("top_up=10 refund=500 top_up=50#4!bc", 110, 0),
    "another guest": (f"{KEPT} Bob.top_up@B Bob.refund@B=500", 60, 0),
    "void of a sale": (f"{KEPT} buy@B=5 void_sale@B", 60, 0),
    "returned cups": (f"{KEPT} buy_cups@B=4 return_cups@B=2", 53.5, 0),
    "crew allowance": (f"{KEPT} give_allowance@B=50", 60, 0),
    "corrected by the office": (f"{KEPT} give_to_guest=50 refund@B=500", 110, 0),
    "lost top-up on the chip": ("top_up=10 partition top_up=50 lose check_balance@C refund@B=500", 110, 0),
    "finder's purchase": (
        f"top_up=60 partition@C lose_wristband report_loss thief.buy@C=14 connect_all {REPLACED} refund@B=140",
        74,
        14,
    ),
}


def preview(event):
    return plan_closing(event.copy_office("Office", event.venue.office).as_holdings())


def newest(event):
    return event.person(Step("")).chips[-1].wristband


@pytest.mark.parametrize(("story", "owed", "twice"), STORIES.values(), ids=STORIES)
def test_credit_changes_no_outcome_and_is_named_by_the_row_and_by_summary(story, owed, twice):
    with after(story) as event:
        closing.gather(event)
        plan = preview(event)
        play(event, "confirm_outcomes")
        journal = read_journal(event.office)
        assert event.payable(newest(event)).amount_minor == 100 * owed
    assert journal.risks[Risk.MADE_GOOD] == 100 * twice
    assert plan.total_risk_minor == sum(journal.risks.values())
    texts = [row.detail for row in plan.outcomes] or [item.text for item in plan.other_items]
    assert any("without a receipt" in text for text in texts) == bool(twice)


@pytest.mark.parametrize("till", "AB")
def test_credit_that_is_given_after_signing_is_named(till):
    with after(KEPT) as event:
        closing.gather(event)
        play(event, f"confirm_outcomes refund@{till}=500 connect_all")
        assert read_journal(event.office).risks[Risk.MADE_GOOD] == 50_00
        preview = preview_guest(event.office, event.counters.cards[newest(event)])
    [], [item] = preview.rows, preview.signed_items
    assert item.text == (
        "A till has since credited EUR 50.00 without a receipt. If that was for the same loss, the guest gets "
        "EUR 50.00 twice."
    )


@pytest.mark.parametrize("manager", ["", "hurried"])
@pytest.mark.parametrize("story", ["make_good@B", "make_good@B#1", f"{REPLACED} make_good@B#3"])
def test_people_check_accepts_making_good_without_an_excuse(story, manager):
    outcome = run_history(parse_history(f"{KEPT} {story} {manager}"))
    assert not outcome.violations and not outcome.excused, outcome


PAGES = {
    "kept": f"{KEPT} Bob.top_up@B=20#4!bc",
    "made good on the replacement": f"{KEPT} lose@A {REPLACED} refund@B=500",
    "two attempts": "top_up=50 top_up=20!bc top_up@B=20#4!bc",
    "drawer lacks it": f"{KEPT} pocket_cash=50 top_up@B=50 {COUNT}",
    "stolen reader": "top_up=50 partition@C buy@C lose@C buy revoke",
    "own purchase before a replacement": f"{KEPT} partition@C buy@C=5 {REPLACED}",
    "finder": f"top_up=60 partition@C lose_wristband report_loss thief.buy@C=14 {REPLACED}",
    "clone": "top_up=50 copy partition@C thief.buy@C=20 buy=5",
    "reservation": "top_up=300 pay_out@B!x lose@B revoke",
    "cancelled ticket": f"{TICKET} load cancel_credit import_list",
}


@pytest.mark.parametrize("story", PAGES.values(), ids=PAGES)
def test_page_has_the_closings_rows_for_its_guest_and_changes_nothing(story):
    def shown(rows):
        return {row.id: (row.detail, row.chosen, row.guest_minor) for row in rows}

    with after(story) as event:
        closing.gather(event)
        plan, before = preview(event), event.office.views.cards.digest()
        assert plan.outcomes
        for guest, band in event.wristbands():
            own = {event.counters.cards[other] for other in guest.wristbands}
            rows = preview_guest(event.office, event.counters.cards[band]).rows
            assert shown(rows) == shown(row for row in plan.outcomes if row.card in own)
        assert event.office.views.cards.digest() == before
        assert preview(event) == plan


@pytest.mark.parametrize("name", PAGES)
def test_page_predicts_what_is_payable_after_the_closing(name):
    with after(PAGES[name]) as event:
        closing.gather(event)
        first = event.person(Step("")).wristbands[0]
        previews = [preview_guest(event.office, event.counters.cards[band]) for band in (first, newest(event))]
        before_minor = event.payable(newest(event)).amount_minor
        play(event, "confirm_outcomes")
        after_minor = event.payable(newest(event)).amount_minor
    assert [preview.payable_minor for preview in previews] == [after_minor] * 2
    assert previews[1].is_gain == (after_minor > before_minor)


def test_undo_forgets_a_drafted_expiry_and_survives_a_malformed_draft():
    with after(KEPT) as event:
        cards, card = event.office.views.cards, event.counters.cards[newest(event)]
        expiry = ManagerAdjustment(reason=Reason.EXPIRY, subject=bytes(16), card=card, night=1, wristband_minor=-10_00)
        planner = _Planner(event.office, Answers(), [card])
        planner._assume([(Kind.MANAGER_ADJUSTMENT, b"\xff"), *as_entries([expiry])])
        assert cards.account(card).balance_minor == 0
        planner.undo()
        assert cards.account(card).balance_minor == 10_00


BYSTANDERS = {
    # What Bob does, and what the office signs before the guest's top-up is torn.
    "blocked": ("Bob.top_up@B Bob.top_up@B=20#4!bc Bob.lose_wristband Bob.report_loss", ""),
    "corrected": ("Bob.top_up@B Bob.give_to_guest=5", ""),
    "adjusted": ("Bob.top_up@B Bob.top_up@B=20#4!bc", "confirm_outcomes"),
    "first top-up credited": ("Bob.top_up@B=20#4!bc", "confirm_outcomes"),
    "cancelled ticket": (" ".join(f"Bob.{step}" for step in f"{TICKET} load cancel_credit import_list".split()), ""),
}


@pytest.mark.parametrize(("story", "signed"), BYSTANDERS.values(), ids=BYSTANDERS)
def test_page_reads_no_other_guests_account(monkeypatch, story, signed):
    with after(f"{KEPT} {story}") as event:
        closing.gather(event)
        play(event, signed)
        cards, card, read = event.office.views.cards, event.counters.cards[newest(event)], set()
        own_account = cards.own_account
        cards.reset_account_cache()
        monkeypatch.setattr(cards, "own_account", lambda other: read.add(other) or own_account(other))
        guest_statement(event.office, card, [])
        preview_guest(event.office, card)
    assert read == {card}


CREDIT = NewOrder(Operation.REFUND, 50_00, reason=CreditReason.OTHER, may_ask=True)


def tap_for(event, order):
    """Enter the order at the second till, unless it is None, and tap once."""
    till, person = event.till(Step("", device=1)), event.person(Step(""))
    if order is not None:
        event.counters.begin(till, person, person.chips[-1], order)
    return till, event.counters.tap(till, person, person.chips[-1])


@pytest.mark.parametrize("story", [KEPT, f"{KEPT} partition@A {REPLACED}"])
def test_till_asks_before_it_credits_and_a_second_tap_confirms(story):
    with after(story) as event:
        till, question = tap_for(event, CREDIT)
        currency = event.office.views.venue.document().currency
        assert is_notice(question, TapNotice.CONFIRM_CREDIT) and not till.checkout.machine.open_intents
        panel = panels.steady_panel(till.checkout.machine, currency, ALL_ABILITIES)
        assert panel.staff == lines.notice_text(question, currency)
        assert panel.staff == (
            "The office will settle an interrupted top-up or refund of EUR 50.00. Cancel if this credit is for that. "
            "Otherwise tap the wristband again."
        )
        _, green = tap_for(event, None)
    assert green.balance_minor == 60_00


def test_cancelling_the_question_credits_nothing():
    with after(KEPT) as event:
        till, _ = tap_for(event, CREDIT)
        till.enter(events.Cancel())
        assert tap_for(event, None)[1].balance_minor == 10_00


@pytest.mark.parametrize("story", [KEPT, f"{KEPT} {REPLACED}"])
def test_till_advises_a_balance_sync_once_the_account_has_it(story):
    with after(story) as event:
        closing.gather(event)
        play(event, "confirm_outcomes")
        assert "Sync balance" in tap_for(event, CREDIT)[1].note


def test_script_gets_its_green_light_at_once_with_a_warning():
    with after(KEPT) as event:
        _, green = tap_for(event, replace(CREDIT, may_ask=False))
    name, fields = lines.fields(green)
    assert name == "green" and "EUR 50.00" in fields["warning"]


@pytest.mark.parametrize(
    ("story", "order"),
    [
        ("top_up=10 Bob.top_up Bob.top_up=50#4!bc", CREDIT),
        ("top_up=10 partition@B top_up=50#4!bc", CREDIT),
        (f"{KEPT} check_balance", CREDIT),
        (KEPT, replace(CREDIT, operation=Operation.TOP_UP, reason=CreditReason.UNSTATED)),
    ],
    ids=["another guest", "not synced", "returned at its till", "top-up"],
)
def test_till_says_nothing_otherwise(story, order):
    with after(story) as event:
        _, green = tap_for(event, order)
    assert isinstance(green, Green) and not green.warning
