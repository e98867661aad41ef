"""Managers' adjustments in statements, night reports and archives. `due` also consults the ledger and the audit."""

import csv
from copy import replace
from pathlib import Path
from zipfile import ZipFile

import pytest

from gateway.settlement.journal.draft import due_to
from gateway.settlement.journal.reading import read_journal
from mesh.core.kinds import Kind, Lane, Operation
from mesh.office.closing.outcome import Answers
from mesh.office.closing.plan import plan_closing
from mesh.office.traders.evidence import EVIDENCE
from mesh.office.traders.figures import compute_figures
from mesh.office.traders.lost_tills import LOST_PAYOUT_NOTE
from mesh.office.traders.spreadsheet import render_csv
from mesh.office.traders.statement_json import decode_statement, encode_statement
from mesh.payments.archive.container import create_signed_zip
from mesh.payments.entries.completed_top_up import CompletedTopUp
from mesh.payments.entries.end import UnfinishedTap
from mesh.payments.entries.kept_top_up import KeptTopUp
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.night_mark import NightEvent
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.rules import RULES_ADJUSTMENTS, RULES_LATEST
from mesh.payments.entries.top_up_credit import TopUpCredit
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.service.night import open_holdings
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.night.wristbands import TapReader
from mesh.payments.views.wristbands.gap_search import find_gaps
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter
from tests.support.histories.adjustments import settle
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.settlement.trader_event import BEER, CARD, CASH, FRIES, VOUCHER, Stall, TraderEvent


def event_with_dead_bar(directory, **options):
    """Anna's bar sells for 6.50 and tops up 2.00, and none of its entries arrive. The till reads both records."""
    event = TraderEvent(directory, "A", **options)
    (event.dead,) = event.bars
    event.late.add(event.dead)
    event.run("assign", "Anna", "Bar A", "--commission", "10")
    event.dead.order(event.guest, BEER)
    event.till.order(event.guest, FRIES)
    event.guest.top_up(event.dead.log, 200)
    event.till.order(event.guest, FRIES)
    event.till.close()
    event.write_off(event.dead, without=event.dead.logs)
    event.archive(1)
    event.mark(NightEvent.EVENT_ENDED, 1)
    return event


@pytest.fixture
def event(tmp_path):
    return event_with_dead_bar(tmp_path)


def adjust(event, reason=Reason.CORRECTION, subject=bytes(16), **fields):
    event.office.append(Kind.MANAGER_ADJUSTMENT, ManagerAdjustment(reason=reason, subject=subject, **fields).encode())


def fill_gaps(event, top_ups_minor=200):
    event.upload()
    with open_holdings(event.ledger) as holdings:
        source, card = TapReader(holdings).source, event.guest.card
        sale, top_up = find_gaps(source.cards, card, source.witnesses(card))
    for gap, amounts in (sale, {"sales_minor": 650}), (top_up, {"top_ups_minor": top_ups_minor}):
        change_minor = gap.change_minor if any(amounts.values()) else 0
        parties = {"card": card, "wristband_minor": change_minor, "serial": event.dead.serial}
        adjust(event, Reason.MISSING_TAPS, gap.record.hash, gap=gap.extent, **parties, **amounts)


def report_of(event):
    event.upload()
    with open_holdings(event.ledger) as holdings:
        report = night_report(holdings, event.clock_ms)
    assert sum(report.money_places().values()) == sum(report.money_sources().values())
    return report


def document(issued, suffix):
    return Path(issued["evidence"]).with_suffix(suffix).read_text("utf-8-sig")


def test_dead_bars_taps_are_paid_once_even_if_it_returns(event):
    early = event.issue()["Anna"]
    assert early["provisional"] and "at least EUR 8.50 in taps that are not posted" in document(early, ".html")
    fill_gaps(event)
    assert event.due() == {"Anna": 650 - 65 - 200}
    event.run("taken", "Bar A", "2.00")
    final = event.issue()["Anna"]
    assert (final["provisional"], final["due_minor"]) == (False, 385)
    rows = csv.DictReader(document(final, ".csv").splitlines())
    takings = [(row["item"], row["vat_rate"], row["method"], row["gross"]) for row in rows if row["method"]]
    assert takings == [("adjusted_sales", "", "wristband", "6.50"), ("adjusted_top_ups", "", "cash", "2.00")]
    assert "A manager signed 2 adjustments" in event.verify(final["evidence"])

    event.run("pay", "Anna", "3.85")
    event.dead.close()
    event.late.clear()
    assert event.due() == {"Anna": 0}
    page = document(event.issue()["Anna"], ".html")
    assert "Corrected statement 3" in page and "posted by the organiser" not in page
    assert report_of(event).nights[0].sales_minor == 650 + 870


def journal_due(event):
    with open_holdings(event.ledger) as holdings:
        return -read_journal(holdings).balances()[due_to("Anna")]


def test_lost_tills_credits_are_withheld_until_the_treasurer_records_what_it_took(event):
    assert "no reconstructed credits" in event.run("taken", "Bar A", "0", code=2)
    fill_gaps(event)
    issued = event.issue()["Anna"]
    assert (issued["provisional"], issued["withheld_minor"], issued["lost_devices"]) == (True, 200, ["Bar A"])
    assert ",withheld_credits,,,-2.00" in document(issued, ".csv") and "lost_devices" in document(issued, ".csv")
    for text in document(issued, ".html"), event.verify(issued["evidence"]):
        assert "Withheld: credits at a lost till" in text and "or include deposits" in text
    for amount, due_minor in ("3.00", 285), ("0", 585):
        event.run("taken", "Bar A", amount)
        assert event.due()["Anna"] == journal_due(event) == due_minor
    assert "whole event, final" in event.verify(event.issue()["Anna"]["evidence"])

    event.guest.top_up(event.dead.log, 100)
    event.till.order(event.guest, FRIES)
    settle_all(event)
    assert event.overview()["traders"][0]["withheld_minor"] == 300, "the record does not cover a further credit"
    event.late.clear()
    assert event.due()["Anna"] == journal_due(event) == 285


@pytest.mark.full
def test_rejected_credits_keep_a_statement_provisional_until_the_takings_are_recorded(event):
    event.office = event.open(event.office.device, Lane.CONTROL, [])
    fill_gaps(event, top_ups_minor=0)
    issued = event.issue()["Anna"]
    assert issued["provisional"] and "has yet to record" in event.verify(issued["evidence"])
    assert event.due()["Anna"] == journal_due(event) == 585
    with open_holdings(event.ledger) as holdings:
        assert read_journal(holdings).awaits_lost_tills
    store_logs(event.home / "manager", event.office, *event.till.logs)
    with running_office(event.home) as browser:
        page = browser.get("/traders")
        assert "EUR 2.00 was rejected" in page.text
        browser.confirm(browser.submit(page, "/traders/taken", amount="2"))
    assert event.due()["Anna"] == journal_due(event) == 385
    assert "whole event, final" in event.verify(event.issue()["Anna"]["evidence"])


@pytest.mark.full
def test_recorded_payout_of_a_lost_till_does_not_lower_its_credits(event):
    fill_gaps(event)
    payout = {"card": event.guest.card, "serial": event.dead.serial, "wristband_minor": -50, "top_ups_minor": -50}
    adjust(event, note=LOST_PAYOUT_NOTE, **payout)
    event.run("taken", "Bar A", "2.00")
    assert event.due()["Anna"] == journal_due(event) == 585 - 200 + 50


@pytest.mark.full
def test_what_a_lost_till_took_is_recorded_on_the_page(event):
    event.office = event.open(event.office.device, Lane.CONTROL, [])
    fill_gaps(event)
    store_logs(event.home / "manager", event.office, *event.till.logs)
    with running_office(event.home) as browser:
        page = browser.get("/traders")
        assert "EUR 2.00 is withheld" in browser.submit(page, "/traders/due").text
        assert "more than wristbands show" in browser.submit(page, "/traders/taken", amount="250").text
        assert "You recorded" not in browser.submit(page, "/traders/taken").text
        page = browser.confirm(browser.submit(page, "/traders/taken", amount="0,50"))
        assert "bears the other EUR 1.50" in page.text and "You recorded EUR 0.50" in page.text
    assert event.due() == {"Anna": 535}


def lose_busy_till(directory):
    """In night 2, Anna's till syncs 66.50 in cash and 4.35 by card. Its top-ups of 30.00 and 20.00 never sync."""
    event = TraderEvent(directory, "A")
    (till,), guest = event.bars, event.guest
    event.run("assign", "Anna", "Bar A")
    guest.top_up(till.log, 99_00)
    event.till.next_night()
    till.next_night()
    guest.top_up(till.log, 70_00)
    guest.tap(till.log, Operation.PAYOUT, 10_00)
    for payer, item in (CASH, BEER), (CARD, FRIES), (guest, BEER):
        till.order(payer, item)
    lost_log = LogWriter(till.device, Lane.MONEY, number=99)
    for amount_minor in 30_00, 20_00:
        guest.top_up(lost_log, amount_minor)
        event.till.order(guest, FRIES)
        if amount_minor == 30_00:
            event.till.next_night()
            event.till.order(guest, FRIES)
    event.till.close()
    event.write_off(till)
    event.mark(NightEvent.EVENT_ENDED, 3)
    settle_all(event)
    return event


@pytest.mark.full
def test_count_of_a_lost_till_covers_its_nights_and_needs_no_subtraction(tmp_path):
    event = lose_busy_till(tmp_path)
    before_credits_minor = 650 - 99_00 - 70_00 + 10_00
    assert "ambiguous" in event.run("taken", "Bar A", "50", code=2), "the credits are in two nights"
    assert event.overview()["traders"][0]["withheld_minor"] == 50_00
    for cash, card, taken_minor, remark in (
        ("196.50", "24.35", 50_00, "charged EUR 50.00 for credits of EUR 50.00"),  # One guest paid by card.
        ("206.50", "4.35", 40_00, "bears the other EUR 10.00"),
        ("223.00", "4.35", 50_00, "EUR 6.50 is more than wristbands show"),  # An unsynced beer.
        ("160.00", "4.35", 0, "EUR 6.50 short"),
    ):
        assert remark in event.run("taken", "Bar A", "--cash", cash, "--float", "100", "--card", card)
        assert event.due()["Anna"] == journal_due(event) == before_credits_minor - taken_minor
        assert not event.overview()["traders"][0]["withheld_minor"]


@pytest.mark.parametrize("words", ["", "--cash 5", "--cash 5 --card 0", "2 --cash 5 --float 0 --card 0"])
def test_count_needs_all_three_amounts(event, words):
    assert "give all of --cash, --float and --card" in event.run("taken", "Bar A", *words.split(), code=2)


@pytest.mark.full
def test_lost_till_is_counted_on_the_page(event):
    event.office = event.open(event.office.device, Lane.CONTROL, [])
    fill_gaps(event)
    store_logs(event.home / "manager", event.office, *event.till.logs)
    with running_office(event.home) as browser:
        page = browser.get("/traders")
        assert 'role="alert"' in browser.submit(page, "/traders/count", cash="51,50", float="", card="0").html
        preview = browser.submit(page, "/traders/count", cash="51,50", float="50", card="0")
        assert "the till received EUR 1.50" in preview.text and "You recorded" not in browser.get("/traders").text
        assert "You recorded EUR 1.50" in browser.confirm(preview).text
    assert event.due() == {"Anna": 585 - 150}


@pytest.mark.full
def test_final_statement_of_an_earlier_release_stands(event, monkeypatch):
    fill_gaps(event)
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("mesh.office.traders.accounts.find_lost_tills", lambda *_: {})
        earlier_release.setattr("mesh.office.traders.accounts.lost_serials", lambda *_: ())
        first = event.issue()["Anna"]
    assert event.issue()["Anna"] == first | {"is_new": False}
    event.run("pay", "Anna", "3.85")
    assert not event.issue()["Anna"]["provisional"]
    event.run("taken", "Bar A", "0")
    assert event.issue()["Anna"]["due_minor"] == 200


def settle_all(event, **answers):
    event.upload()
    with open_holdings(event.ledger) as holdings:
        holdings.certificate = event.office.device.certificate
        plan = plan_closing(holdings, Answers(**answers))
    for kind, body in plan.entries:
        event.office.append(kind, body)
    return plan


@pytest.mark.full
@pytest.mark.parametrize("is_stolen", [True, False])
def test_sales_with_a_revoked_key_earn_nothing_until_they_are_accepted(tmp_path, is_stolen):
    event = TraderEvent(tmp_path, "A")
    (bar,) = event.bars
    event.run("assign", "Anna", "Bar A", "--commission", "10")
    tap = event.guest.sell(bar.log, 1000)
    bar.order(VOUCHER, BEER)
    event.office.append(Kind.REVOCATION, event.venue.revocation(bar.device))
    settle_all(event, not_stolen=[] if is_stolen else [bar.serial])
    assert event.due()["Anna"] == journal_due(event) == (0 if is_stolen else 900 + 585)
    event.verify(event.issue()["Anna"]["evidence"])
    assert not settle_all(event).entries
    if is_stolen:
        settle(event.office, tap, wristband_minor=-1000, number=2)
        settle_all(event)
        assert event.due() == {"Anna": 900}


@pytest.mark.full
def test_trader_is_charged_what_it_took_for_a_rejected_top_up_after_the_cutoff(tmp_path):
    event = TraderEvent(tmp_path, "A")
    (bar,) = event.bars
    event.run("assign", "Anna", "Bar A", "--commission", "10")
    event.guest.top_up(bar.log, 2500)
    event.office.append(Kind.REVOCATION, event.venue.revocation(bar.device))
    settle_all(event)
    assert event.due() == {"Anna": 0}
    event.run("taken", "Bar A", "25")
    assert event.due()["Anna"] == journal_due(event) == -2500


def test_earlier_rules_have_no_remedy_to_wait_for(tmp_path):
    event = event_with_dead_bar(tmp_path, rules=4)
    credit_top_up(event, event.dead, 200)
    fill_gaps(event)
    issued = event.issue()["Anna"]
    assert (issued["provisional"], issued["due_minor"]) == (False, 0)
    with ZipFile(issued["evidence"]) as archive:
        data = archive.read("statement.json").decode() + document(issued, ".csv")
    assert not any(key in data for key in ('"corrections"', ",corrections,", "adjustments", "unposted"))
    assert "unposted_taps" not in {problem.code for problem in report_of(event).problems}


def test_night_report_and_archive_include_every_kind_of_adjustment(event, tmp_path):
    (problem,) = (one for one in report_of(event).problems if one.code == "unposted_taps")
    assert problem.amount_minor == 850 and "night finish" in problem.remedy
    fill_gaps(event)
    adjust(event, Reason.PAID_BY_HAND, card=event.guest.card, wristband_minor=-18_000)
    adjust(event, Reason.EXPIRY, card=event.guest.card, wristband_minor=-680)
    adjust(event, trader="Anna", trader_minor=300)
    report = report_of(event)
    places = {"in the ledger": 1520, "paid by hand": 18_000, "expired": 680, "corrections for traders": 300}
    assert {place: minor for place, minor in report.money_places().items() if minor} == places
    assert (report.is_complete, report.totals.lost_minor, report.nights[0].top_ups_minor) == (True, 300, 20_200)
    assert {one.device: one.expected_minor for one in report.drawers} == {"Till": 20_000, "Bar A": 200}
    assert {one.code for one in report.problems}.isdisjoint({"unposted_taps", "missing_taps"})

    tapmesh("night", "close", event.ledger, "--out", archive := tmp_path / "night.zip")
    with ZipFile(archive) as members:
        assert b"Top-ups less payouts  " in members.read("report.txt")
    listed = " ".join(tapmesh("traders", "list", archive, "--root", event.root).split())
    assert "Anna 6.50 0.00 -2.00 -0.65 3.00 0.00 6.85 provisional" in listed


def test_source_without_the_offices_adjustment_is_refused(event):
    event.office = event.open(event.office.device, Lane.CONTROL, [])
    adjust(event, trader="Anna", trader_minor=300)
    store_logs(event.home / "manager", event.office)
    older = ("--venue", event.home, "--from", event.ledger, "--no-mdns", "--out", event.out)
    assert "lacks adjustments" in tapmesh("traders", "statement", *older, code=2)


def test_untrusted_taps_are_a_problem_until_a_manager_settles_them(tmp_path):
    event = TraderEvent(tmp_path, "A")
    event.guest.tap(event.bars[0].log, Operation.SALE, 500)
    event.office.append(Kind.REVOCATION, event.venue.revocation(event.bars[0].device))
    (problem,) = (one for one in report_of(event).problems if one.code.startswith("suspense"))
    assert "night finish" in problem.remedy
    with open_holdings(event.ledger) as holdings:
        (tap,) = holdings.views.cards.account(event.guest.card).uncounted
    adjust(event, Reason.UNTRUSTED_TAP, tap.written, card=event.guest.card)
    totals = report_of(event).totals
    assert (totals.suspense_minor, totals.lost_minor) == (0, 500)


def test_correction_is_free_of_commission_and_can_be_withdrawn(event):
    adjust(event, trader="ANNA", trader_minor=1000, night=7, note="=<b>Power cut")
    adjust(event, subject=b"organiser's sale", sales_minor=70)
    assert event.due() == {"Anna": 1000}
    first = event.issue("--night", "1")["Anna"]
    assert "=&lt;b&gt;Power cut" in document(first, ".html") and ",=" not in document(first, ".csv")
    assert "Power cut" in event.verify(first["evidence"])
    adjust(event, number=2)
    verified = " ".join(event.verify(event.issue("--night", "1")["Anna"]["evidence"]).split())
    assert "Corrections, free of commission 10.00 -10.00 0.00" in verified


def test_adjustment_goes_to_the_trader_of_its_night_even_if_the_archive_omits_the_bar(tmp_path):
    event = TraderEvent(tmp_path, "")
    event.archive(1)
    event.till.next_night()
    bar = Stall(event, "Bar A")
    event.run("assign", "Anna", "Bar A", "--night", "1")
    event.run("assign", "Ben", "Bar A", "--from-night", "2")
    adjust(event, serial=bar.serial, sales_minor=100)
    adjust(event, subject=bytes([1] * 16), serial=bar.serial, top_ups_minor=-30, night=2)
    assert event.due() == {"Anna": 100, "Ben": 30}
    assert [one.sales_minor for one in report_of(event).nights] == [100, 0]
    with ZipFile(event.issue()["Anna"]["evidence"]) as archive:
        assert sum(archive.read(name).count(b"\n") for name in archive.namelist() if name.startswith("logs")) == 2


def test_verification_compares_adjustments_with_their_entries(event, tmp_path):
    fill_gaps(event)
    credit_top_up(event, event.dead, 900)
    with ZipFile(event.issue()["Anna"]["evidence"]) as archive:
        members = {name: archive.read(name) for name in archive.namelist()}
    statement, signer = decode_statement(members["statement.json"]), event.office.device
    (bar,) = statement.contents.bars
    sale, top_up, credit = bar.adjustments
    for error, adjustments, serial in (
        ("differs from its entry", (replace(sale, sales_minor=1), top_up, credit), bar.serial),
        ("1 differs from its entry", (sale, top_up, replace(credit, top_ups_minor=901)), bar.serial),
        ("an adjustment twice", (sale, top_up, top_up, credit), bar.serial),
        ("of another bar", (sale, top_up, credit), "1"),
    ):
        bars = (replace(bar, adjustments=adjustments, figures=compute_figures((), adjustments), serial=serial),)
        changed = replace(statement, contents=replace(statement.contents, bars=bars))
        members["statement.json"] = encode_statement(changed)
        members["statement.csv"] = render_csv(changed, decimal_comma=False)
        with create_signed_zip(
            path := tmp_path / f"{len(error)}.zip", signer.certificate, signer.sign, EVIDENCE
        ) as archive:
            for name, data in members.items():
                archive.writestr(name, data)
        assert error in event.verify(path, code=3)


def credit_top_up(event, till, amount_minor, count=1, number=1):
    credit = TopUpCredit(event.guest.card, key_id(till.device.certificate.log_key), amount_minor, count, number)
    event.office.append(Kind.TOP_UP_CREDIT, credit.encode())


def test_taps_after_a_cutoff_count_once_a_manager_accepts_them(tmp_path):
    event = TraderEvent(tmp_path, "A")
    (bar,), guest = event.bars, event.guest
    event.run("assign", "Anna", "Bar A")
    guest.top_up(bar.log, 2000)
    guest.sell(bar.log, 500)
    guest.tap(bar.log, Operation.REFUND, 700)
    guest.top_up(bar.log, invented := 9000)
    guest.tap(bar.log, Operation.PAYOUT, paid_out := guest.balance)
    event.office.append(Kind.REVOCATION, event.venue.revocation(bar.device))
    credit_top_up(event, bar, 2000)
    assert event.due() == {"Anna": 500 - 2000}
    with open_holdings(event.ledger) as holdings:
        for tap in holdings.views.cards.account(guest.card).uncounted:
            change_minor = 0 if tap.amount_minor == invented else tap.delta_minor
            adjust(event, Reason.UNTRUSTED_TAP, tap.written, card=guest.card, wristband_minor=change_minor)
    assert event.due() == {"Anna": 500 - 2000 - 700 + paid_out}
    event.verify(event.issue()["Anna"]["evidence"])


@pytest.mark.full
@pytest.mark.parametrize("rules", [RULES_ADJUSTMENTS, RULES_LATEST])
def test_credited_top_up_is_deducted_once_from_the_trader_who_has_the_cash(tmp_path, rules):
    event = TraderEvent(tmp_path, "A", rules=rules)
    (bar,) = event.bars
    event.run("assign", "Anna", "Bar A", "--night", "1")
    event.run("assign", "Ben", "Bar A", "--from-night", "2")
    bar.next_night()
    credit_top_up(event, bar, 2500, count=2)
    assert event.due() == {"Anna": 0, "Ben": -5000}
    event.guest.top_up(bar.log, 2500)
    assert event.due() == {"Anna": 0, "Ben": -5000}
    assert "A manager signed 1 adjustment" in event.verify(event.issue()["Ben"]["evidence"])
    credit_top_up(event, bar, 2500, count=0, number=2)
    assert event.due() == {"Anna": 0, "Ben": -2500}


@pytest.mark.parametrize("accepted_minor", [0, 2000])
def test_credited_top_up_in_a_forked_log_is_deducted_once(tmp_path, accepted_minor):
    event = TraderEvent(tmp_path, "A")
    (bar,), guest = event.bars, event.guest
    event.run("assign", "Anna", "Bar A")
    event.logs.append(fork := bar.log.fork())
    top_up = guest.top_up(bar.log, 2000)
    guest.sell(fork, 500)
    credit_top_up(event, bar, 2000)
    assert event.due() == {"Anna": 500 - 2000}
    settle(event.office, top_up, wristband_minor=accepted_minor)
    assert event.due() == {"Anna": 500 - 2000}
    credit_top_up(event, bar, 2000, count=2, number=2)
    assert event.due() == {"Anna": 500 - 4000}
    event.verify(event.issue()["Anna"]["evidence"])


def test_completed_top_up_is_in_the_statement_of_the_till_that_kept_it(tmp_path):
    event = TraderEvent(tmp_path, "A")
    (bar,) = event.bars
    event.run("assign", "Anna", "Bar A", "--commission", "10")
    torn = UnfinishedTap(b"t" * 16, Operation.TOP_UP, 5000, event.guest.card)
    bar.log.append(Kind.KEPT_TOP_UP, KeptTopUp(torn, PaymentMethod.CASH).encode())
    control = LogWriter(event.till.device, Lane.CONTROL)
    control.append(Kind.COMPLETED_TOP_UP, CompletedTopUp(torn.tap_id, torn.card, 5000, bar.serial).encode())
    event.logs.append(control)
    assert event.due() == {"Anna": -5000}
    event.verify(event.issue()["Anna"]["evidence"])
