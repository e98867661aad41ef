"""Write-offs, `tapmesh adjust` and its page, against what guests and traders really paid and sold."""

import json
import re
import shutil

import pytest

from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.office.closing.outcome import Answers
from mesh.office.closing.plan import settle_doubts
from mesh.payments.entries.end import EndBody, UnfinishedTap
from mesh.payments.entries.rules import RULES_ACCOUNTS, RULES_ADJUSTMENTS, RULES_LATEST
from mesh.payments.entries.wristband_record import RECORD_BYTES
from mesh.payments.service.night import open_holdings
from mesh.payments.views.night import assemble
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.questions import Choice
from mesh.payments.views.wristbands.reissues import record_after_reissue
from tests.support.factory import LogWriter, Wristband
from tests.support.guest_page import IBAN
from tests.support.night.closing import tapmesh
from tests.support.night.logs import acknowledgements
from tests.support.office import running_office
from tests.support.processes.programs import unwrap
from tests.support.settlement.mishap import Mishap
from tests.support.settlement.trader_event import Stall
from tests.support.wording import Effect


@pytest.fixture(autouse=True)
def no_device_in_reach(monkeypatch):
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)


@pytest.fixture
def event(tmp_path):
    return Mishap(tmp_path)


@pytest.mark.parametrize("mac_key", [None, bytes(16)], ids=["signed", "mac"])
def test_write_off_pays_the_trader_once_even_if_the_reader_is_found(event, mac_key):
    band = Wristband(event.venue, 2, mac_key)
    band.issue(event.till.log, 50_00)
    event.sell_unseen(30_00, band)
    assert "Missing taps Bar A 1 EUR -30.00 EUR 30.00" in event.command("night", "write-off", "Bar A", "--dry-run")
    assert event.listed() == []
    assert "Signed 1 adjustment." in event.command("night", "write-off", "Bar A")
    assert event.books() == (219_00, 0, 30_00)
    event.late.clear()
    assert event.books() == (219_00, 0, 30_00)


def test_taps_that_could_be_either_traders_wait_for_a_night(event):
    event.run("assign", "Crepes", "Bar A", "--from-night", 2)
    event.sell_unseen(7_00)
    for bar in (event.till, *event.bars):
        bar.next_night()
    event.sell_unseen(30_00)
    assert "The night, and so the trader, is unknown" in event.command("night", "write-off", "Bar A")
    for options in ((), ("--wristband", event.number)):
        event.command("adjust", "missing-taps", "--decide=accept", *options)
    assert event.due() == {"Tacos": 7_00, "Crepes": 0}
    event.command("adjust", "missing-taps", "--night=2")
    assert Effect.NOTHING_SIGNED in event.command(
        "adjust", "missing-taps", "--decide=accept", "--wristband", event.number
    )
    assert "already posted stay" in event.command("adjust", "missing-taps", "--night=1")
    assert event.due() == {"Tacos": 7_00, "Crepes": 30_00}


def test_two_offices_post_one_gap_once(event, tmp_path):
    event.sell_unseen(30_00)
    for home in (shutil.copytree(event.home, tmp_path / "copy"), event.home):
        event.home = home
        assert "Signed 1" in event.command("adjust", "missing-taps", "Bar A")
        event.upload()
    assert Effect.NOTHING_SIGNED in event.command("adjust", "missing-taps", "Bar A")
    assert event.books() == (169_00, 0, 30_00)


def test_sale_that_turns_out_to_be_cancelled_is_given_back(event):
    torn = event.guest.propose(event.dead.device, Operation.SALE, 30_00)
    event.guest.sealed = torn.written
    event.dead.log.abort(torn.tap_id, torn.written)
    event.guest.sell(event.till.log, 100)
    assert "Signed 1" in event.command("night", "write-off", "Bar A")
    event.late.clear()
    assert event.books() == (199_00, 0, 0)


def test_gap_of_two_lost_devices_needs_a_decision_and_reopens_when_one_is_found(event):
    event.late.add(event.other)
    event.guest.sell(event.other.log, 7_00)
    event.sell_unseen(30_00)
    assert "Another device could have made them" in event.command("night", "write-off", "Bar A", "Bar B")
    assert event.listed() == []
    event.command("adjust", "missing-taps", "--decide=accept", "--bar=Bar B")
    assert event.books() == (162_00, 0, 0)
    event.late.remove(event.other)
    event.command("adjust", "missing-taps")
    assert event.books() == (162_00, 0, 30_00)


@pytest.mark.parametrize("found", ["till", "reader"])
def test_dead_tills_top_up_is_not_charged_to_a_dead_reader(event, found):
    reader = Stall(event, "Cart", event.venue.device("Cart", Role.READER))
    event.late.add(reader)
    event.run("assign", "Crepes", "Cart")
    event.guest.top_up(event.dead.log, 50_00)
    event.guest.sell(reader.log, 20_00)
    event.guest.sell(event.till.log, 100)
    assert "Another device could have made them" in event.command("night", "write-off", "Cart")
    event.command("night", "write-off", "Bar A")
    for _ in range(2):
        event.command("adjust", "missing-taps", "--decide=accept")
        assert (event.balance(), event.due()) == (229_00, {"Tacos": -50_00, "Crepes": 20_00})
        event.late.discard(reader if found == "reader" else event.dead)


def test_dead_readers_void_is_no_top_up_at_a_dead_till(event):
    reader = Stall(event, "Cart", event.venue.device("Cart", Role.READER))
    event.late.add(reader)
    event.guest.void(reader.log, event.guest.sell(reader.log, 9_00), 5_00)
    event.guest.sell(event.till.log, 100)
    event.command("adjust", "missing-taps", "Bar A", "Cart", "--decide=accept")
    assert event.books() == (195_00, 0, 0)


def test_manager_tells_a_small_top_up_from_a_void(event):
    reader = Stall(event, "Cart", event.venue.device("Cart", Role.READER))
    event.run("assign", "Crepes", "Cart")
    other = Wristband(event.venue, 2)
    other.issue(event.till.log, 40_00)
    sale = other.sell(reader.log, 30_00)
    lost = LogWriter(reader.device, Lane.MONEY)
    other.void(lost, sale, 30_00)
    other.sell(lost, 3_00)
    event.guest.top_up(event.dead.log, 20_00)
    event.guest.sell(lost, 25_00)
    for band in (event.guest, other):
        band.sell(event.till.log, 100)
    assert "--count-as" in event.command("night", "write-off", "Cart") and event.listed() == []
    event.command("night", "write-off", "Bar A")
    assert "are a guess" in event.command("adjust", "missing-taps", "--decide=accept")
    event.command("adjust", "missing-taps", "--decide=accept", "--count-as=cash", "--wristband", event.number)
    assert event.due() == {"Tacos": -20_00, "Crepes": 28_00}
    event.run("assign", "Kiosk", "Bar B")
    event.command("night", "write-off", "Bar B")
    revision = "adjust", "missing-taps", "--wristband", event.number
    event.command(*revision, "--decide=accept")
    assert event.due() == {"Tacos": -20_00, "Kiosk": 0, "Crepes": 28_00}
    event.command(*revision, "--decide=accept", "--bar=Bar B")
    assert event.due() == {"Tacos": 0, "Kiosk": -20_00, "Crepes": 28_00}
    for verdict in ("sales-only", "reject", "accept"):
        event.command(*revision, "--decide", verdict)
    assert event.due() == {"Tacos": 0, "Kiosk": -20_00, "Crepes": 28_00}


def test_a_top_up_of_either_of_two_lost_tills_counts_for_the_organiser(event):
    reader = Stall(event, "Cart", event.venue.device("Cart", Role.READER))
    event.guest.top_up(event.dead.log, 20_00)
    event.guest.sell(LogWriter(reader.device, Lane.MONEY), 25_00)
    event.guest.sell(event.till.log, 100)
    for name in ("Cart", "Bar A", "Bar B"):
        event.command("night", "write-off", name)
    assert "count for the organiser" in event.command("adjust", "missing-taps", "--decide=accept", "--count-as=cash")


def test_an_earlier_choice_stays_with_its_own_gap_until_it_is_replaced(event):
    def accept(*options):
        event.command("adjust", "missing-taps", "--decide=accept", "--wristband", event.number, *options)
        return {(one["sales_minor"], one["top_ups_minor"]) for one in event.listed()}

    event.guest.sell(event.dead.log, 200_00)
    event.guest.top_up(event.till.log, 5_00)
    event.command("night", "write-off", "Bar A")
    assert accept("--count-as=cash") == {(0, -200_00)}
    event.guest.sell(event.dead.log, 5_00)
    event.guest.top_up(event.till.log, 100)
    assert accept() == {(0, -200_00), (5_00, 0)}
    assert accept("--count-as=sales") == accept() == {(200_00, 0), (5_00, 0)}


@pytest.mark.parametrize(("choice", "amounts"), [("sales", (200_00, 0)), ("cash", (0, -200_00))])
def test_manager_tells_a_last_sale_from_a_cash_payout(event, choice, amounts):
    event.guest.sell(event.dead.log, 200_00)
    event.guest.top_up(event.till.log, 100)
    assert "They could be sales or cash" in event.command("night", "write-off", "Bar A")
    event.command("adjust", "missing-taps", "--count-as", choice)
    assert [(one["sales_minor"], one["top_ups_minor"]) for one in event.listed()] == [amounts]


def test_dead_tills_balance_sync_counts_as_a_top_up_until_it_is_corrected(event):
    event.command("adjust", "correct", "10", f"--to=wristband:{event.number}", "--note=goodwill")
    event.guest.reissue(event.dead.log, event.guest, 10_00)
    event.sell_unseen(30_00)
    event.command("night", "write-off", "Bar A")
    event.claim()
    assert "SEPA transfers" not in event.command("payouts", "run", "--allow-missing-taps")
    event.revoke_bar_a()
    assert "SEPA transfers" not in event.command("payouts", "run", "--allow-missing-taps")
    event.command("adjust", "missing-taps", "--decide=accept")
    preview = event.command("payouts", "run")
    assert "SEPA transfers" not in preview and "EUR 189.00" in preview and "may repeat money" in preview
    parties = f"--from=wristband:{event.number}", "--to=till:Bar A"
    event.command("adjust", "correct", "10", *parties, "--replaces=none", "--note=a sync")
    assert "SEPA transfers 1 EUR 179.00" in event.command("payouts", "run")
    assert event.books() == (179_00, 0, 30_00)


def test_device_in_service_is_not_posted_unless_it_is_named(event):
    event.sell_unseen(30_00)
    printed = event.command("adjust", "missing-taps", "--decide=reject")
    assert "may still sync" in printed and Effect.NOTHING_SIGNED in printed


@pytest.mark.parametrize("has_arrived", [False, True], ids=["missing", "untrusted"])
@pytest.mark.parametrize(("verdict", "balance"), [("accept", 218_00), ("sales-only", 168_00), ("reject", 198_00)])
def test_manager_decides_on_a_stolen_tills_taps(event, has_arrived, verdict, balance):
    event.sell_unseen(30_00)
    event.guest.top_up(event.dead.log, 50_00)
    event.guest.sell(event.till.log, 100)
    event.revoke_bar_a()
    if has_arrived:
        event.late.clear()
    assert Effect.NOTHING_SIGNED in event.command("adjust", "missing-taps")
    event.command("adjust", "missing-taps", "--decide", verdict)
    assert event.books()[:2] == (balance, 0)


@pytest.mark.parametrize("rules", [RULES_ADJUSTMENTS, RULES_LATEST])
def test_cancelled_sale_after_an_accepted_untrusted_one_holds_back_no_payout(tmp_path, rules):
    event = Mishap(tmp_path, rules)
    event.guest.sell(event.dead.log, 30_00)
    torn = event.guest.sell(event.other.log.fork(), 5_00)
    event.other.log.abort(torn.tap_id, torn.written)
    event.guest.top_up(event.till.log, 10_00)
    event.revoke_bar_a()
    event.late.clear()
    event.command("adjust", "missing-taps", "--decide=accept")
    event.claim()
    assert "SEPA transfers 1 EUR 180.00" in event.command("payouts", "run")


def test_sale_that_an_earlier_release_cancelled_before_an_accepted_untrusted_tap_holds_back_no_payout(event):
    """Its abort states no record, so only the untrusted tap shows that the chip had it."""
    torn = event.guest.sell(event.other.log.fork(), 5_00)
    event.other.log.abort(torn.tap_id, torn.written)
    event.guest.top_up(event.dead.log, 30_00)
    event.guest.top_up(event.till.log, 10_00)
    event.revoke_bar_a()
    event.late.clear()
    event.command("adjust", "missing-taps", "--decide=accept")
    event.claim()
    assert "SEPA transfers 1 EUR 240.00" in event.command("payouts", "run")


def test_sales_in_a_row_that_an_earlier_release_cancelled_cost_nobody_anything(event):
    """Their aborts state no amounts, so both writes are in one gap."""
    for amount_minor in (5_00, 4_00):
        torn = event.guest.sell(event.other.log.fork(), amount_minor)
        event.other.log.abort(torn.tap_id, torn.written)
    event.guest.top_up(event.till.log, 10_00)
    assert "Signed 1 adjustment." in event.command("adjust", "missing-taps")
    assert event.books() == (210_00, 0, 0)


def test_decision_about_one_wristband_can_be_revised(event):
    event.sell_unseen(30_00)
    event.command("night", "write-off", "Bar A")
    event.command("adjust", "cancel", event.listed()[0]["id"])
    assert event.balance() == 199_00
    for verdict, balance in (("accept", 169_00), ("reject", 199_00)):
        event.command("adjust", "missing-taps", "--wristband", event.number, "--decide", verdict)
        assert event.balance() == balance


@pytest.mark.parametrize("step", [1, -1])
def test_credited_top_up_and_its_gap_count_once(event, step):
    event.guest.top_up(event.dead.log, 50_00)
    event.sell_unseen(20_00)
    event.command("adjust", "missing-taps")
    tapmesh("venue", "retire", "Bar A", "--venue", event.home)
    credit = "cases", "credit-top-up", event.number, "50", "--till=Bar A"
    for words in [credit, ("night", "write-off", "Bar A")][::step]:
        event.command(*words)
    assert event.books() == (229_00, 0, -30_00)


def test_clones_posted_purchase_is_not_the_guests(event):
    event.sell_unseen(30_00, event.guest.clone())
    event.guest.sell(event.other.log, 5_00)
    assert "Signed 1" in event.command("night", "write-off", "Bar A")
    event.command("cases", "resolve", event.number, "credit", "--keep=Bar B")
    assert event.books() == (195_00, 0, 30_00)


def replace_before_a_late_top_up(event):
    (new := Wristband(event.venue, 7)).reissue(event.till.log, event.guest, 200_00)
    replaced = event.guest.sealed[:RECORD_BYTES]
    event.guest.top_up(event.till.log, 50_00)
    return new, replaced


def test_adopting_rules_6_lists_what_moves_and_stops_at_a_compensated_guest(tmp_path):
    event = Mishap(tmp_path, RULES_ADJUSTMENTS)
    number = wristband_number(replace_before_a_late_top_up(event)[0].card)
    event.command("adjust", "correct", "50", f"--to=wristband:{number}", "--note=late top-up")
    event.deliver()
    text = unwrap(tapmesh("venue", "edit", "--newest-rules", "--venue", event.home, code=2))
    assert f"moves EUR 50.00 from wristband {event.number} to {number}" in text
    assert "already had a correction of EUR 50.00" in text and "adjust cancel" in text and "add --yes" in text


def test_adopting_rules_6_stops_at_a_guest_who_was_refunded_at_a_till(tmp_path):
    event = Mishap(tmp_path, RULES_ADJUSTMENTS)
    replace_before_a_late_top_up(event)[0].tap(event.till.log, Operation.REFUND, 50_00)
    event.deliver()
    text = unwrap(tapmesh("venue", "edit", "--newest-rules", "--venue", event.home, code=2))
    assert "already refunded EUR 50.00" in text and "add --yes" in text


def test_an_older_tills_second_reissue_is_named_and_held(event):
    new, replaced = replace_before_a_late_top_up(event)
    new.tap(event.till.log, Operation.PAYOUT, 200_00)
    event.command("adjust", "paid", wristband_number(new.card), "50", "--note=cash")
    again = Wristband(event.venue, 8)
    again.tap(event.till.log, Operation.REISSUE, 50_00, about=record_after_reissue(replaced))
    event.number = wristband_number(again.card)
    event.deliver()
    event.claim()
    text = event.command("payouts", "run")
    assert "older till moved money here" in text and "SEPA transfers" not in text
    with open_holdings(event.home / "manager") as holdings:
        assert "reissued_again" in {one.code for one in assemble.night_report(holdings, 0).problems}


def test_a_refused_correction_names_the_replacement(event):
    number = wristband_number(replace_before_a_late_top_up(event)[0].card)
    text = event.command("adjust", "correct", "9", f"--from=wristband:{event.number}", "--note=typo", code=2)
    assert f"was replaced by {number}" in text


def test_earlier_rules_post_nothing(tmp_path):
    event = Mishap(tmp_path, RULES_ACCOUNTS)
    event.sell_unseen(30_00)
    assert "--newest-rules" in event.command("night", "write-off", "Bar A")
    assert "--newest-rules" in event.command("adjust", "missing-taps", code=2)
    assert event.books() == (199_00, 0, 0)


def test_payments_and_corrections_count_once_and_can_be_cancelled(event):
    refund = "adjust", "correct", "6,50", "--from=bar:bar a", f"--to=Wristband:{event.number}", "--note=flat beer"
    event.command(*refund)
    assert "already recorded" in event.command(*refund)
    event.command("adjust", "correct", "40", "--to=trader:tacos", "--note=power cut")
    event.command("adjust", "paid", event.number, "100")
    assert event.books() == (106_50, 0, 33_50)
    assert "Venue Tacos EUR 40.00 power cut" in unwrap(tapmesh("adjust", "list", "--venue", event.home))
    for adjustment in event.listed():
        event.command("adjust", "cancel", adjustment["id"])
    assert (event.listed(), event.books()) == ([], (200_00, 0, 0))


def test_mistyped_top_up_is_taken_from_the_money_paid_in(event):
    event.command("adjust", "correct", "180", f"--from=wristband:{event.number}", "--to=till:Till", "--note=typo")
    assert event.books() == (20_00, 0, 0)
    summary = json.loads(tapmesh("settlement", "summary", "--dir", event.ledger, "--json"))
    assert (summary["paid_in_minor"], summary["lost_minor"]) == (20_00, 0)


def test_under_rules_5_money_left_on_a_replaced_wristband_is_reported_and_moved(tmp_path):
    event = Mishap(tmp_path, RULES_ADJUSTMENTS)

    def report():
        return unwrap(tapmesh("night", event.home / "manager", code=6))

    new = Wristband(event.venue, 2)
    new.reissue(event.till.log, event.guest, 160_00)
    parties = f"--from=wristband:{event.number}", f"--to=wristband:{new.card.hex()}"
    event.command("adjust", "correct", "40", *parties, "--note=rest")
    assert (event.balance(), event.books(), "still has" in report()) == (0, (200_00, 0, 0), False)
    event.command("adjust", "cancel", event.listed()[0]["id"])
    assert event.listed() == [] and "still has EUR 40.00" in report()


def test_bad_requests_sign_nothing(event):
    for cause, *words in (
        ("has only EUR 200.00", "paid", event.number, "200.01"),
        ("above 0", "paid", event.number, "0"),
        ("one line", "paid", event.number, "1", "--note=a\nb"),
        ("needs a note", "correct", "5", "--to=trader:Tacos"),
        ("no trader is named", "correct", "5", "--to=trader:Pizza", "--note=x"),
        ("must be venue", "correct", "5", "--to=Tacos", "--note=x"),
        ("two different kinds", "correct", "5", "--note=x"),
        ("has not ended", "expire"),
    ):
        assert cause in event.command("adjust", *words, code=2)
    assert event.listed() == []


def test_only_unclaimed_balances_expire(event):
    band = Wristband(event.venue, 2)
    band.issue(event.till.log, 11_00)
    event.logs.append(settled := acknowledgements(event.venue, (event.till.log, event.till.log.head_seq, 0)))
    event.command("night", "write-off", "Till", "Bar A", "Bar B")
    event.command("night", "end-event")
    event.claim()
    assert "EUR 200.00 stays owed" in event.command("adjust", "expire")
    assert event.books() == (200_00, 0, 0)
    band.sell(event.other.log, 3_00)
    event.logs[event.logs.index(settled)] = acknowledgements(
        event.venue, *((log, log.head_seq, 0) for log in (event.till.log, event.other.log))
    )
    event.command("night", "write-off", "Bar B")
    assert "replace earlier expiries of EUR 11.00" in event.command("adjust", "expire")
    event.number = wristband_number(band.card)
    event.claim()
    assert f"adjust restore NUMBER'. {event.number} EUR 8.00" in event.command("payouts", "run")
    assert "restores EUR 8.00" in event.command("adjust", "restore")
    assert event.books() == (208_00, 0, 0)


def test_disputed_and_twice_replaced_wristbands_expire_only_once_nobody_waits(event):
    cloned, first, second = (Wristband(event.venue, number) for number in (2, 3, 4))
    cloned.issue(event.till.log, 50_00)
    cloned.clone().sell(event.till.log, 24_00)
    cloned.sell(event.till.log, 4_00)
    first.reissue(event.till.log, event.guest, 200_00)
    second.reissue(event.till.log, event.guest, 200_00)
    event.logs.append(acknowledgements(event.venue, (event.till.log, event.till.log.head_seq, 0)))
    event.command("night", "write-off", "Till", "Bar A", "Bar B")
    event.command("night", "end-event")
    event.number = wristband_number(first.card)
    event.claim()
    assert settle_doubts(event.home, Answers(clones=Choice.DEFER), lambda plan: None).clones_minor == 24_00
    text = event.command("adjust", "expire")
    assert "EUR 222.00 stays owed" in text and "reimbursements of EUR 24.00 are undecided" in text
    assert settle_doubts(event.home, Answers(clones=Choice.GUEST), lambda plan: None).clones_minor == 0
    event.command("adjust", "expire")
    assert event.books() == (200_00, 0, 0)


def night_report(event):
    return unwrap(tapmesh("night", "show", event.home / "manager"))


@pytest.mark.full
def test_unfinished_top_up_is_reported_until_it_is_decided(event, tmp_path):
    control, torn = LogWriter(event.till.device, Lane.CONTROL), (b"t" * 16, Operation.TOP_UP, 50_00, event.guest.card)
    control.append(Kind.END, EndBody(None, (UnfinishedTap(*torn),)).encode())
    event.logs += [control, acknowledgements(event.venue, (event.till.log, event.till.log.head_seq, 0))]
    event.command("night", "write-off", "Till", "Bar A", "Bar B")
    event.command("night", "end-event")
    assert "interrupted top-up do not expire" in event.command("adjust", "expire") and event.balance() == 200_00
    assert f"EUR 50.00 for wristband {event.number}" in night_report(event)
    (tmp_path / "claims.csv").write_text(f"wristband,name,iban\n{event.number},Ann,{IBAN}", "utf-8")
    tapmesh("payouts", "import", tmp_path / "claims.csv", "--venue", event.home)
    assert "top-up or refund was interrupted" in event.command("payouts", "run")
    with running_office(event.home) as browser:
        preview = browser.submit(browser.get("/closing"), "/closing/settle")
        assert f"{event.number} Till, night 1: top-up EUR 50.00" in preview.text
        browser.confirm(preview)
    assert event.books() == (250_00, 0, 0)
    assert "interrupted" not in night_report(event) + event.command("payouts", "run")
    event.command("adjust", "missing-taps", "--wristband", event.number, "--decide", "reject")
    assert event.books() == (200_00, 0, 0)


def test_pages_preview_and_sign(event):
    event.sell_unseen(30_00)
    event.command("adjust", "missing-taps")
    with running_office(event.home) as browser:
        form = {"device": str(event.dead.serial), "decision": "lost"}
        preview = browser.submit(browser.get("/closing"), "/closing/sign-off", **form)
        assert "Missing taps Bar A 1 EUR -30.00 EUR 30.00" in preview.text
        assert "Signed 1 adjustment" in browser.confirm(preview).text
        form = {"amount": "4", "to_name": "Tacos", "note": "<b>ice"}
        browser.confirm(browser.submit(browser.get("/adjustments"), "/adjustments/correct", **form))
        page = browser.wait_for("/adjustments", "Venue Tacos EUR 4.00 <b>ice")
        browser.confirm(browser.submit(page, "/adjustments/cancel"))
        browser.confirm(browser.submit(page, "/adjustments/paid", wristband=event.number, amount="169"))
    assert event.books() == (0, 0, 30_00)


def test_command_asks_whether_a_correction_replaces_a_tap(event):
    event.sell_unseen(30_00)
    event.command("night", "write-off", "Bar A")
    debit = "adjust", "correct", "30", f"--from=wristband:{event.number}", "--note=beer"
    question = event.command(*debit, code=2)
    tap, _register, no_tap = re.findall(r"--replaces (\w+):", question)
    assert "debit of EUR 30.00 at Bar A" in question
    assert "already in the wristband's balance" in event.command(*debit, "--replaces", tap)
    assert "no reader or till is named 'Bar Z'" in event.command(*debit, "--replaces=Bar Z", code=2)
    assert event.books()[0] == 169_00
    event.command(*debit, "--replaces", no_tap)
    assert event.books()[0] == 139_00


def test_page_asks_whether_a_correction_replaces_a_tap(event):
    event.guest.top_up(event.dead.log, 20_00)
    event.command("night", "write-off", "Bar A")
    form = {"amount": "20", "to": "wristband", "to_name": event.number, "note": "receipt"}
    with running_office(event.home) as browser:
        question = browser.submit(browser.get("/adjustments"), "/adjustments/correct", **form)
        assert "A tap at Bar A that the office does not know of" in question.text
        assert f"It moves EUR 20.00 to wristband {event.number}." in question.text
        assert "you did not choose" in browser.confirm(question).text
        question = browser.submit(browser.get("/adjustments"), "/adjustments/correct", **form)
        preview = browser.submit(question, "/confirm", replaces=event.dead.device.certificate.fingerprint)
        assert "confirm again" not in preview.text and "out of date" not in preview.text
        assert "Signed 1 adjustment" in browser.confirm(preview).text
    assert event.books()[0] == 220_00
    event.late.clear()
    event.command("night", "finish", "--yes")
    assert event.books()[0] == 220_00
