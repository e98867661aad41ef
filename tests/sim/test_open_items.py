"""The night's warnings, the closing's preview and Summary show one list."""

from copy import replace

import pytest

from gateway.settlement.journal.reading import read_journal
from gateway.settlement.journal.text import FINISHED, balance_tables, journal_verdict
from mesh.office.closing.open_items import Risk
from mesh.office.closing.plan import plan_closing
from mesh.payments.views.night.assemble import night_report
from tests.simulators.people.money import closing
from tests.simulators.people.money.scenes import TICKET, after, play

COUNTED = "enter_float enter_float@B top_up=50 {} count_drawer#1 count_drawer@B#1"
BLOCKED = "top_up=60 partition@B lose_wristband report_loss"
STORIES = {
    # The story, and the risks in euros that remain once the defaults are signed.
    "stolen reader": ("top_up=50 partition@C buy@C lose@C buy revoke", {Risk.REJECTED: 10}),
    "dead reader": ("top_up=50 partition@C buy@C lose@C buy write_off", {}),
    "lost replacement": (
        "top_up=70 partition@B lose_wristband ask_at_till@B lose@B buy@C write_off",
        {Risk.REPLACEMENTS: 70},
    ),
    "torn top-up": ("top_up=50 top_up@B=20!bc", {Risk.UNVERIFIED: 20}),
    "torn top-up, counted": (COUNTED.format("top_up=20#4!bc"), {}),
    "torn top-up by card": (COUNTED.format("top_up=20#1!bc"), {Risk.UNVERIFIED: 20}),
    "false answer, which is a shortage": (COUNTED.format("answer_falsely=400"), {}),
    "torn top-up, paid again": ("top_up=50 top_up@B=20!bc buy top_up=20", {Risk.UNVERIFIED: 20}),
    "sale or payout": ("partition top_up=50 buy=50 lose check_balance@C", {Risk.GUESSED: 50, Risk.REPLACEMENTS: 50}),
    "clone": ("top_up=50 copy partition@C thief.buy@C=20 buy=5", {}),
    "cash after a block": (f"{BLOCKED} thief.buy@B=10 thief.pay_out@B", {Risk.UNREIMBURSED: 30}),
    "cash after a replacement": (
        "top_up=50 partition@B lose_wristband ask_at_till thief.pay_out@B",
        {Risk.UNREIMBURSED: 20},
    ),
    "stolen till's reservation": ("top_up=300 pay_out@B!x lose@B revoke", {Risk.RESERVATIONS: 300}),
    "cancelled ticket": (f"{TICKET} load cancel_credit import_list", {}),
}


def preview(event):
    return plan_closing(event.copy_office("Office", event.venue.office).as_holdings())


@pytest.mark.parametrize(("story", "euros"), STORIES.values(), ids=STORIES)
def test_preview_and_summary_name_the_same_risks(story, euros):
    with after(story) as event:
        closing.gather(event)
        warned = {warning.subject for warning in read_journal(event.office).undecided}
        plan = preview(event)
        play(event, "confirm_outcomes")
        journal = read_journal(event.office)
        again = preview(event)

    assert {risk: minor / 100 for risk, minor in journal.risks.items() if minor} == euros
    assert plan.risk_minor == 100 * sum(euros.values())
    assert not warned.intersection(item.wristband for item in plan.other_items), "a warning has no row"
    assert not journal.undecided
    # What was decided is not drafted again, but its risk stays in the total.
    assert (again.outcomes, again.other_items, again.total_risk_minor) == ([], journal.open_items, plan.risk_minor)


def test_summary_lists_the_nights_warnings_until_they_are_decided():
    with after(f"{BLOCKED} thief.buy@B=10 connect_all") as event:
        [item] = read_journal(event.office).open_items
        warning = item.warning
        assert (warning.code, item.risk, item.risk_minor) == ("used_after_block", Risk.UNREIMBURSED, 10_00)
        assert warning.subject in {problem.subject for problem in night_report(event.office, 0).problems}


def test_event_is_not_finished_beside_a_warning():
    with after(f"{BLOCKED} thief.buy@B=10 connect_all") as event:
        warned = read_journal(event.office).open_items
    with after("top_up=10 buy=10") as event:
        closing.gather(event)
        journal = read_journal(event.office)
    journal = replace(journal, totals=replace(journal.totals, is_proven_by_counts=True))
    assert journal_verdict(journal).startswith(FINISHED)
    verdict = journal_verdict(replace(journal, open_items=warned))
    assert verdict == f"Still to do: act on the night's warnings about {warned[0].wristband}."


def test_summary_adds_up_its_risks():
    with after("top_up=40 top_up=20!bc partition@B lose_wristband report_loss thief.buy@B=10 thief.pay_out@B") as event:
        closing.gather(event)
        play(event, "confirm_outcomes")
        journal = read_journal(event.office)
    *risks, total = balance_tables(journal)["May still cost you"].values()
    assert len(risks) == 2 and total == sum(risks) == sum(item.risk_minor for item in journal.open_items)


def test_row_names_the_shortage_of_a_false_answer():
    with after(COUNTED.format("answer_falsely=400")) as event:
        closing.gather(event)
        [row] = preview(event).outcomes
    assert row.detail.endswith("kept the payment, but with it their shift is EUR 400.00 short.")
