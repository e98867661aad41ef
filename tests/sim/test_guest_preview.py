"""What a wristband's page says about the closing."""

import pytest

from mesh.core.kinds import Kind
from mesh.office.closing.outcome import Answers, as_entries
from mesh.office.closing.plan import _Planner, plan_closing, preview_guest
from mesh.office.payouts.planning import guest_statement
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from tests.simulators.people.money import closing
from tests.simulators.people.money.scenes import TICKET, after, play
from tests.simulators.people.money.steps import Step

KEPT = "enter_float enter_float@B top_up=10 top_up=50#4!bc"
COUNT = "count_drawer#1 count_drawer@B#1"
REPLACED = "lose_wristband ask_at_till@B"


def preview(event):
    return plan_closing(event.copy_office("Office", event.venue.office).as_holdings())


def newest(event):
    return event.person(Step("")).chips[-1].wristband


PAGES = {
    "kept": f"{KEPT} Bob.top_up@B=20#4!bc",
    "unknown to the replacing till": f"top_up partition@A {KEPT} {REPLACED}",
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
        play(event, "confirm_outcomes")
        after_minor = event.payable(newest(event)).amount_minor
    assert [preview.payable_minor for preview in previews] == [after_minor] * 2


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
