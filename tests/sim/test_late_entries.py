"""What the office says and holds back when later entries contradict an earlier decision."""

from functools import partial

import pytest

from gateway.guest_page.claims import WristbandClaims
from gateway.guest_page.holds import find_holds
from gateway.guest_page.statement import GuestLedger
from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.reading import read_journal
from gateway.settlement.reports.summary import closing_summary
from gateway.settlement.reports.summary_text import verdict
from mesh.core.kinds import Kind
from mesh.office.adjustments.expiry import plan_expiry
from mesh.office.adjustments.manual import plan_cancellation
from mesh.office.adjustments.missing_taps import plan_missing_taps
from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.planning import plan_run
from mesh.office.traders.book import TraderBook
from mesh.office.traders.drafts import draft_assignment, name_trader
from mesh.office.traders.text import Overview
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.views.adjusting.unposted import Verdict
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.payable import Hold
from mesh.payments.views.wristbands.adjustments import adjustment_id
from mesh.payments.views.wristbands.gap_split import CountAs
from tests.simulators.people.money import adjustments, closing
from tests.simulators.people.money.scenes import TICKET, after, play


def held(festival):
    return {
        reason: one.amount_minor for one in plan_run(festival.office, festival.claims).held for reason in one.reasons
    }


def on_wristband(festival):
    person = festival.people[0, ""]
    screen = festival.counters.look(festival.devices[0], person, person.chips[-1])
    return decode_record(screen.account.signed_record[:RECORD_BYTES]).balance


def problems(festival):
    return {one.code: one for one in night_report(festival.office, now_ms=0).problems}


def summary_verdict(festival):
    festival.venue.sync()
    return verdict(closing_summary(festival.venue.ledger))


@pytest.mark.parametrize("purchase", ["thief.buy@B=30 ask_at_till", "ask_at_till thief.buy@B=30"])
def test_a_purchase_that_a_late_credit_pays_for_is_held_until_it_is_decided(purchase):
    with after(
        f"top_up=40 partition@B top_up@B=50 lose_wristband {purchase} connect_all write_off_cases claim"
    ) as event:
        assert held(event) == {ClaimHold.NETTED_PURCHASES: 3000}
        assert "may be a finder's" in problems(event)["undecided_charge"].text
        play(event, "ask_at_office")
        assert not held(event) and plan_run(event.office, event.claims).payments[0].payable.amount_minor == 9000


def test_a_lost_credit_that_could_be_cups_or_a_void_waits_for_the_manager():
    with after("top_up=50 buy_cups buy@C=4 partition@C void_sale@C lose@C buy write_off") as event:
        [guess] = plan_missing_taps(event.office).undecided
        [void] = plan_missing_taps(event.office, count_as=CountAs.SALES).adjustments
        assert (guess.draft.serial, void.serial, void.sales_minor) == (None, event.devices[2].certificate.serial, -400)


def test_a_charge_for_a_ticket_that_is_paid_again_is_named_and_held():
    with after(f"{TICKET} load cancel_credit import_list charge_tickets pay_again import_list claim") as event:
        assert held(event) == {ClaimHold.TICKET_OVERCHARGED: 3000}
        assert "night finish" in summary_verdict(event)
        play(event, "charge_tickets")
        assert not held(event) and "agree" in summary_verdict(event)


def test_a_correction_for_a_lost_tills_replacement_is_named_when_the_till_is_found():
    with after("top_up=70 partition@B lose_wristband ask_at_till@B lose@B buy@C write_off") as event:
        adjustments.decide_missing_taps(event)
        guest = event.truth.guests[0]
        adjustments.repay_till(
            event, guest, event.truth.deals_at(event.devices[1].name)[-1], 7000, guest.wristbands[:1]
        )
        assert "stale_adjustment" not in problems(event)
        play(event, "find claim")
        (stale,) = closing_summary(event.venue.ledger).stale_adjustments
        command = f"adjust cancel {adjustment_id(stale.body)}"
        assert command in summary_verdict(event) and command in problems(event)["stale_adjustment"].remedy
        assert ClaimHold.STALE_ADJUSTMENT in held(event)
        closing.gather(event)
        assert [one.trader for one in closing.trader_statements(event) if one.is_provisional] == [event.devices[1].name]
        event.adjust(command, partial(plan_cancellation, wanted_id=adjustment_id(stale.body)))
        assert not held(event) and "agree" in summary_verdict(event)
        assert not any(one.is_provisional for one in closing.trader_statements(event))


def test_credit_from_an_unknown_ticket_is_held_after_a_cancellation():
    with after(f"{TICKET} partition load lose buy@C write_off") as event:
        adjustments.decide_missing_taps(event)
        play(event, "claim")
        assert not held(event)
        play(event, "cancel_credit import_list")
        assert held(event) == {ClaimHold.STALE_ADJUSTMENT: 2000} and "adjust cancel" in summary_verdict(event)
        number = event.number(event.truth.guests[0].wristbands[0])
        accept = partial(plan_missing_taps, verdict=Verdict.ACCEPT, wristband=number, count_as=CountAs.TICKET)
        event.adjust("adjust missing-taps", partial(accept, note="the order is paid"))
        assert not held(event)


def test_the_guest_page_shows_a_hold_for_cancelled_credit_until_it_is_charged():
    def holds():
        page, band = GuestLedger(event.venue.ledger._rows, event.venue.office.process.root), guest.wristbands[-1]
        return find_holds(WristbandClaims(page.statement(event.counters.cards[band]), [], b""))

    with after(f"{TICKET} load top_up lose_wristband ask_at_till") as event:
        guest = event.truth.guests[0]
        assert not holds()
        play(event, "cancel_credit import_list")
        assert holds() == {Hold.DUPLICATE_CREDIT: 4000}
        play(event, "charge_tickets")
        assert not holds()


def test_what_a_finder_may_have_spent_is_in_the_summary_and_stops_the_expiry():
    with after("top_up=40 partition@B top_up@B=50 lose_wristband ask_at_till thief.buy@B=30") as event:
        closing.gather(event)
        assert "may be owed more" in summary_verdict(event) and closing_summary(event.venue.ledger).netted_minor == 3000
        assert not plan_expiry(event.office, []).adjustments
        play(event, "ask_at_office")
        assert "agree" in summary_verdict(event)
        assert [one.wristband_minor for one in plan_expiry(event.office, []).adjustments] == [-9000]


def test_only_what_was_taken_for_a_ticket_is_owed_when_it_is_paid_again():
    with after(f"{TICKET} load buy=10 cancel_credit import_list charge_tickets pay_again import_list claim") as event:
        assert held(event) == {ClaimHold.TICKET_OVERCHARGED: 2000} and "night finish" in summary_verdict(event)
        assert closing_summary(event.venue.ledger).overcharged_credit_minor == 2000


def test_amounts_due_list_recovered_returns_apart_and_the_office_warns_of_lost_deposits():
    with after("top_up=50 Bob.top_up partition@C buy_cups@C Bob.return_cups@C lose@C buy=5 Bob.buy=5") as event:
        plan = plan_missing_taps(event.office, [event.devices[2].certificate], Verdict.ACCEPT)
        assert any("include any deposits" in note for note in plan.notes)
        play(event, "write_off")
        adjustments.decide_missing_taps(event)
        adjustments.assign_traders(event)
        event.venue.sync()
        overview = Overview(event.office, TraderBook.read(event.office))
        sold_minor = sum(bar.owed_minor for bar in event.venue.ledger.reports.sold_by_device())
        assert overview.fields()["owed_to_bars_minor"] == sold_minor == 650 + 1000
        assert overview.fields()["recovered_returns_minor"] == 200
        assert "-2.00 Total 14.50" in " ".join(" ".join(overview.lines()).split())


@pytest.mark.parametrize(("between", "borne"), [("", 800), ("lose_wristband ask_at_till", 0)])
def test_the_next_trader_is_warned_only_of_a_refund_that_it_has_paid(between, borne):
    with after(f"top_up=50 buy@C=8 next_night {between} void_sale@C") as event:
        book = TraderBook.read(event.office)
        assignment = draft_assignment(book, name_trader(book, "Ben"), [event.devices[2].certificate], range(2, 3))
        event.venue.publish(Kind.TRADER, assignment.encode())
        overview = Overview(event.office, TraderBook.read(event.office)).fields()
        assert (overview["owed_to_bars_minor"], overview["traders"][0]["due_minor"]) == (0, -borne)
        assert len(overview["warnings"]) == bool(borne)


def test_a_refund_to_a_replaced_wristband_on_the_next_night_leaves_no_offsetting_rows():
    with after("top_up=50 buy@C=8 buy_cups@C next_night lose_wristband ask_at_till void_sale@C") as event:
        bars = [bar for statement in closing.trader_statements(event) for bar in statement.bars]
        lines = [(bar.night, one.item, one.gross_minor) for bar in bars for one in bar.figures.lines]
        assert [one for one in lines if one[1] != "top_ups"] == [(1, "sales", 800)]
        assert Account.EXCLUDED not in read_journal(event.office).balances()
