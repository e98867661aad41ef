"""The office's pages about money show the figures of the commands, and those that the test has kept."""

import json
import re
import shutil
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from gateway.office import bank_debits, replica, sales_reader
from gateway.office.charts import chart_by_hour
from gateway.office.pages import payouts
from mesh.core.kinds import Kind
from mesh.office.payouts.directory import DirectoryOffice
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.till import TillAction, TillBody
from mesh.payments.service.night import open_night
from mesh.payments.service.night_archive import ARCHIVED_FILE
from mesh.payments.views.wristbands.number import wristband_number
from mesh.shell.storage.store import REPLICA_FILE
from tests.support.bank_statements import single, statement, zipped
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter
from tests.support.guest_page import IBAN, OTHER_IBAN, GuestEvent, create_office
from tests.support.histories.adjustments import adjust
from tests.support.night.closing import tapmesh
from tests.support.night.logs import acknowledgements
from tests.support.office import running_office
from tests.support.payout_desk import Desk
from tests.support.settlement.trader_event import BEER, CASH, CUP, FRIES, TIP, Stall, TraderEvent
from tests.support.wording import Figure, NightVerdict

MARKUP = "=<b>Bar & 'C'"


@pytest.fixture
def event(tmp_path):
    """In night 1, Bar A sells for 13.00 and the bar named `MARKUP` for 4.35 in cash. In night 2, Bar B sells 4.35."""
    event = TraderEvent(tmp_path)
    a, b = event.bars
    event.bars.append(odd := Stall(event, MARKUP))
    a.order(event.guest, BEER, BEER)
    odd.log.append(Kind.TILL, TillBody(TillAction.FLOAT, 0, 10_000).encode())
    odd.order(CASH, FRIES)
    b.next_night()
    b.order(event.guest, FRIES)
    return event


@contextmanager
def office_of(event):
    (event.home / "manager" / REPLICA_FILE).unlink()
    store_logs(event.home / "manager", *event.logs)
    with running_office(event.home) as browser:
        yield browser


def command_json(event, *words, code=0):
    return json.loads(tapmesh(*words, event.home / "manager", "--json", code=code))


def download(browser, page, name):
    return browser.get(next(link for link in page.links if name in link)).body


@pytest.mark.parametrize("is_awaited", [True, False])
def test_indexing_pauses_early_only_for_a_page_that_waits(event, monkeypatch, is_awaited):
    monkeypatch.setattr(sales_reader, "TURN_S", 0)
    (event.home / "manager" / REPLICA_FILE).unlink()
    store_logs(event.home / "manager", *event.logs)
    with open_night(event.home / "manager") as (holdings, reporter):
        sales = sales_reader.SalesReader(event.home, lambda: is_awaited).read(holdings, reporter.money.unposted)
    assert isinstance(sales, sales_reader.Progress if is_awaited else sales_reader.Sales)


def test_sales_and_their_csv_files_equal_the_takings(event, tmp_path, monkeypatch):
    monkeypatch.setattr(sales_reader, "TURN_S", 0)  # One register for each snapshot.
    monkeypatch.setattr(sales_reader, "TURN_S_MAX", 0)
    with office_of(event) as browser:
        for night, sold, owed in (("", "21.70", "17.35"), ("1", "17.35", "13.00"), ("2", "4.35", "4.35")):
            page = browser.get(f"/sales?night={night}")
            assert f"{Figure.SALES} EUR {sold}" in page.text and f"Wristband {owed}" in page.text
            takings, products, balances = (tmp_path / f"{name}{night}.csv" for name in ("t", "p", "w"))
            options = ["--csv", takings, "--products", products, "--wristbands", balances, "--decimal-comma"]
            tapmesh("settlement", "takings", event.home / "manager", *options, *(["--night", night] if night else []))
            for table, file in (("takings", takings), ("products", products)):
                assert browser.get(f"/sales/csv?night={night}&table={table}&decimal_comma=on").body == file.read_bytes()
        assert browser.submit(page, "/sales/balances", decimal_comma="on").body == balances.read_bytes()
        page = browser.get("/sales")
        assert f"{MARKUP} 4.35 + unknown Unknown Unknown" in page.text
        assert f"{MARKUP} Open 104.35 + unknown" in page.text
        assert "<b>Bar" not in page.html and "Provisional" in page.text
        assert "Sales by minute" in page.text
        assert b"'=<b>" in browser.get("/sales/csv").body
        assert "has not begun" in browser.get("/sales?night=9").text


def test_sales_with_deposits_and_tips_have_another_label_than_a_statements_sales(tmp_path):
    event = TraderEvent(tmp_path, "A")
    event.bars[0].order(event.guest, BEER, CUP, TIP)
    event.run("assign", "Anna", "Bar A")
    assert re.search(r"Sales less refunds +6\.50", event.verify(event.issue()["Anna"]["evidence"]))
    with office_of(event) as browser:
        assert f"{Figure.SALES} EUR 9.50" in browser.get("/sales").text
        for path in ("/", "/sales", "/sales/cashiers", "/closing"):
            assert "sales less refunds" not in browser.get(path).html.lower()


def test_every_page_has_the_same_amount_owed_while_a_sale_is_missing(event):
    a, b, _ = event.bars
    event.guest.sell(LogWriter(a.log.device, number=99), 2200)
    b.order(event.guest, FRIES)
    adjust(event.office, Reason.CORRECTION, card=event.guest.card, wristband_minor=-100, sales_minor=100)
    with office_of(event) as browser:
        closing, summary = browser.get("/closing"), browser.get("/summary")
        assert "/summary" in closing.links and Figure.OWED_TO_GUESTS not in closing.text
        assert f"{Figure.OWED_TO_GUESTS} EUR 155.30" in browser.get("/payouts").text
        assert f"{Figure.OWED_TO_GUESTS} 155.30" in summary.text and "Cash 204.35" in summary.text
        assert "Own sales: no VAT stated 1.00" in summary.text and "Taps not synced 22.00" in summary.text
        assert "Some money is not attributed" in summary.text
        assert "Missing sales and corrections 1.00" in browser.get("/sales").text


def test_chart_shortens_long_breaks_and_shows_refunds_below_the_axis():
    chart = chart_by_hour([(0, -150), (1_780_000_000_000, 900), (1_780_003_600_000, 450)])
    refunds, first, second = chart.columns
    assert [round(column.x / chart.column_width) for column in chart.columns] == [0, 4, 5]
    zero = next(y for y, amount_minor in chart.grid if not amount_minor)
    assert (refunds.y, first.y + first.height, first.height) == pytest.approx((zero, zero, 2 * second.height), abs=0.1)


def test_wristband_is_found_by_its_top_up_and_a_clone_is_resolved_as_previewed(event, tmp_path):
    (a, b, _), number = event.bars, wristband_number(event.guest.card)
    clone = event.guest.clone()
    a.order(event.guest, BEER)
    b.order(clone, FRIES)
    with office_of(event) as browser:
        found = browser.get("/wristbands?till=Till&amount=200")
        assert f"Wristband {number} Balance EUR 171.80" in found.text and "Bar A Sale -13.00 187.00" in found.text
        assert "No matching top-up" in browser.get("/wristbands?amount=199").text
        assert "number has 8 characters" in browser.get("/wristbands?number=3f9a").text
        assert "is not a time" in browser.get("/wristbands?at=noon").text
        (case,) = command_json(event, "cases", "list")["cases"]
        assert f"{case['id']} Open {case['at_risk_minor'] / 100:.2f}" in browser.get("/cases").text
        page = browser.get(f"/cases/show?case={number}")
        tapmesh("cases", "export", number, event.home / "manager", "--out", tmp_path / "proof")
        assert download(browser, page, "/cases/proof") == (tmp_path / "proof").read_bytes()
        assert "Choose which taps" in browser.submit(page, "/cases/resolve", decision="unblock", keep=None).text
        assert f"ends up with EUR 178.30 on wristband {number}" in browser.submit(page, "/cases/resolve").text
        assert "ends up with EUR 171.80" in browser.submit(page, "/cases/resolve", keep="defer").text
        own = next(branch["name"] for branch in case["branches"] if branch["taps"][0]["device"] == "Bar A")
        preview = browser.submit(page, "/cases/resolve", keep=own)
        assert f"balance of {number} 171.80 176.15 Guest: wristband blocked can pay" in preview.text
        assert "reimbursed for this case 0.00 4.35" in preview.text
        assert command_json(event, "cases", "list")["cases"] == [case]
        assert "can pay again" in browser.confirm(preview).text
        assert command_json(event, "cases", "history", number)["balance_minor"] == 17_615


def test_purchases_of_a_finder_are_reimbursed_from_the_history(event):
    number = wristband_number(event.guest.card)
    with office_of(event) as browser:
        last = command_json(event, "cases", "history", number)["taps"][-1]["name"]
        preview = browser.submit(browser.get(f"/wristbands?number={number}"), "/cases/resolve", first=last)
        assert f"balance of {number} 182.65 187.00" in preview.text
        assert "Credited by the organiser +4.35" in browser.confirm(preview).text


@pytest.mark.full
def test_night_is_written_off_archived_and_ended(event, tmp_path):
    event.logs.append(acknowledgements(event.venue, *((log, log.head_seq, None) for log in event.logs)))
    with office_of(event) as browser:
        page = browser.get("/closing?night=1")
        assert "Night 1: not complete" in page.text and "<b>Bar" not in page.html
        assert "Select at least one register" in browser.submit(page, "/closing/sign-off").text
        assert "It is not complete" in browser.submit(page, "/closing/archive").text
        waiting = re.findall(r'name="device" value="(\d+)"', page.html)
        report = command_json(event, "night", "--night", "1", code=6)
        assert waiting == [bar["serial"] for bar in report["devices"] if not bar["is_complete"]]
        assert "Choose a decision" in browser.submit(page, "/closing/sign-off", device=waiting).text
        page = browser.confirm(
            browser.submit(page, "/closing/sign-off", device=waiting, decision="unused", reason="gone")
        )
        assert (
            NightVerdict.COMPLETE_IN_CLOSING.format(night=1) in page.text
            and command_json(event, "night", "--night", "1")["is_complete"]
        )
        problems = command_json(event, "night", "--night", "1")["problems"]
        assert next(one["text"] for one in problems if one["code"] == "later_sales") in page.text
        page = browser.confirm(browser.submit(page, "/closing/archive"))
        assert "Night 1 Archived 17.35 200.00" in page.text
        (tmp_path / "night.zip").write_bytes(download(browser, page, "night-1.zip"))
        assert "is valid" in tapmesh("night", "verify", tmp_path / "night.zip", "--root", event.root)
        assert "is not in" in browser.get("/exports?directory=archives&name=other.zip").text
        page = browser.confirm(browser.submit(browser.get("/closing?night=2"), "/closing/end"))
        assert "The event ended with night 2" in page.text
        assert "End the event with night" in browser.confirm(browser.submit(page, "/closing/resume")).text


def test_late_sale_marks_the_archive_as_outdated(event):
    def archive(browser):
        return browser.confirm(browser.submit(browser.get("/closing?night=1"), "/closing/archive")).text

    with office_of(event) as browser:
        assert "Night 1 Archived 17.35" in archive(browser)
    event.bars[0].order(CASH, FRIES)
    with office_of(event) as browser:
        assert "Archive is out of date 21.70" in browser.get("/closing").text
        assert "Night 1 Archived 21.70" in archive(browser)
        (event.home / "exports" / "archives" / "notes.txt").write_text("not an archive")
        assert re.findall(r">Download (.*?)<", browser.get("/closing").html) == [
            "night-1-incomplete-version-2.zip",
            "night-1-incomplete.zip (out of date)",
            "notes.txt",
        ]
    assert "Start the office, or" in tapmesh("night", "show", event.home, code=6)


def test_archive_made_by_the_command_is_checked_and_one_without_a_record_is_not(event, tmp_path):
    manager = event.home / "manager"
    with office_of(event) as browser:
        tapmesh("night", "close", manager, "--night", "1", "--incomplete", "--out", tmp_path / "night.zip")
        browser.wait_for("/closing", "Night 1 Archived 17.35")
    event.bars[0].order(CASH, FRIES)
    with office_of(event) as browser:
        assert "Night 1 Archive is out of date 21.70" in browser.get("/closing").text
        (manager / ARCHIVED_FILE).unlink()
        assert "Night 1 Archived elsewhere, not checked 21.70" in browser.get("/closing").text


@pytest.mark.full
def test_trader_gets_a_statement_that_verifies(event, tmp_path):
    with office_of(event) as browser:
        page = browser.submit(browser.get("/traders"), "/traders/assign", trader=MARKUP, bar="Bar A", rate="10")
        assert f"move from the organiser to {MARKUP}" in page.text and "<b>Bar" not in page.html
        page = browser.confirm(page)
        assert f"{MARKUP} Bars: Bar A. Commission: 10" in page.text and "<b>Bar" not in page.html
        assert "Recorded payment" in browser.confirm(browser.submit(page, "/traders/pay", amount="2,00")).text
        page = browser.submit(browser.get("/traders"), "/traders/pay", amount="2")
        assert "Already recorded" in page.text
        assert command_json(event, "traders", "list")["total"]["due_minor"] == 1300 - 130 - 200
        assert f"{MARKUP} 13.00 0.00 1.30 2.00 9.70 Provisional" in browser.submit(page, "/traders/due").text
        page = browser.confirm(browser.submit(page, "/traders/cancel-payment"))
        page = browser.submit(page, "/traders/statements", language="fr")
        for suffix in ("html", "csv", "zip"):
            (tmp_path / f"statement.{suffix}").write_bytes(download(browser, page, f".{suffix}"))
        assert download(browser, page, "venue.pem") == event.root.read_bytes()
        assert re.search(r"Amount due +11.70", event.verify(tmp_path / "statement.zip"))
        mistyped = browser.submit(page, "/traders/pay", amount="1170")
        assert 'class="warning">Warning: by the sales that have synced, EUR 11.70' in mistyped.html
        page = browser.confirm(browser.submit(page, "/traders/assign", bar="Bar A", night="1", unassign="on"))
        assert "Bars: none" in page.text


def buttons(page):
    """Return the addresses of the remedies' buttons, on a page that must name no command or option."""
    assert not re.search(r"'tapmesh |: tapmesh | --[a-z]", page.text)
    return re.findall(r'remedy-button" href="([^"]+)"', page.html)


def test_refusals_about_traders_name_controls_and_have_buttons(event):
    Stall(event, "Bar A").order(CASH, FRIES)
    with office_of(event) as browser:
        page = browser.submit(browser.get("/traders"), "/traders/assign", trader="Ann", bar="Bar X")
        assert buttons(page) == ["/devices"]
        page = browser.submit(page, "/traders/assign", trader="Ann", bar=None)
        assert "Select bars to add one" in page.text and buttons(page) == ["/traders#assign"]
        page = browser.submit(page, "/traders/assign", bar=event.bars[0].device.certificate.fingerprint)
        page = browser.submit(browser.confirm(page), "/traders/assign", trader="Bob", bar="Bar A")
        assert "fill in 'From night'" in page.text and not buttons(page)
        page = browser.submit(page, "/traders/statements")
        assert "If it is a replacement, assign it" in page.text and buttons(page) == ["/traders#assign"]
        assert "is in the future" in browser.submit(page, "/traders/pay", amount="1", day="2999-01-01").text


def steps(page):
    return re.findall(r'class="badge step-\w+">([^<]+)', page.html)


@pytest.fixture
def desk(tmp_path, monkeypatch):
    """The ledger is real, but is asked without a network, and is not an enrolled device."""
    with GuestEvent(tmp_path, create_office(tmp_path / "event")) as event:
        desk = Desk(event)
        monkeypatch.setattr("mesh.office.payouts.planning.has_ledger", lambda views: True)
        monkeypatch.setattr("mesh.office.manager.collect_closed_devices", lambda: None)  # Slow in pytest.
        office = DirectoryOffice(desk.venue, lambda: None, desk.ledger_heads)
        monkeypatch.setattr(payouts, "connect_office", lambda *_, mdns: office)
        yield desk


def test_obstacles_to_a_run_have_buttons(desk):
    store_logs(desk.venue / "manager", *desk.event.logs)
    desk.import_rows(f"Ann,{IBAN}")
    with running_office(desk.venue) as browser:
        page = browser.get("/payouts")
        assert steps(page) == ["Next", "Done", "Not yet", "Not yet", "Not yet"] and "has not ended" in page.text
        page = browser.submit(page, "/payouts/run")
    assert "End the event" in page.text and "Show the report" in page.text
    assert buttons(page) == ["/closing", "/closing?night=1"]
    assert desk.json("list")["runs"] == []


@pytest.mark.full
def test_refused_and_left_out_payouts_name_controls_and_have_buttons(desk):
    desk.receive_logs()
    desk.import_rows(f"Ann,{IBAN}")
    with running_office(desk.venue) as browser:
        page = browser.confirm(browser.submit(browser.get("/payouts"), "/payouts/run"))
        page = browser.submit(page, "/payouts/export")
        assert "give its holder and IBAN" in page.text and buttons(page) == ["/payouts#payer"]
        page = browser.submit(page, "/payouts/returned", payment=desk.claims()["3000"]["payment_ids"][0])
        assert "the bank cannot have returned it" in page.text
        assert "Cancel run" in browser.submit(page, "/payouts/cancel").text
        assert desk.claims()["3000"]["status"] == "signed"
        desk.import_rows(f"Bob,{OTHER_IBAN}")
        page = browser.submit(page, "/payouts/export", holder="Fest", iban=IBAN)
        assert "Left out and cancelled" in page.text and buttons(page) == ["/payouts#claims"]
        assert buttons(browser.submit(page, "/payouts/export")) == ["/payouts#sign"]
        assert buttons(browser.submit(page, "/payouts/run")) == ["/payouts#claims"]


def test_run_of_a_revoked_manager_is_cancelled_from_the_page(desk):
    desk.event.pay(SimpleNamespace(id=bytes(16), wristband=desk.event.band.card, payee=IBAN), 37_00)
    desk.receive_logs()
    tapmesh("venue", "revoke", "Manager", "--cut=none", "--venue", desk.venue)
    with running_office(desk.venue) as browser:
        page = browser.submit(browser.get("/payouts"), "/payouts/export")
        assert buttons(page) == ["/closing", "/payouts#runs"]  # The revocation also undid the end of the event.
        assert steps(page) == ["Next", "Done", "Done", "Check", "Not yet"]
        preview = browser.submit(page, "/payouts/cancel")
        assert "1, EUR 37.00. This run is in doubt" in preview.text
        assert "Cancelled 1 37.00" in browser.confirm(preview).text


@pytest.mark.full
def test_short_debit_stays_as_a_warning_until_it_is_explained(desk):
    def warnings(browser):
        return sum("less than 1 transfer" in browser.get(path).text for path in ("/payouts", "/closing", "/summary"))

    desk.receive_logs()
    desk.import_rows(f"Ann,{IBAN}")
    with running_office(desk.venue) as browser:
        page = browser.confirm(browser.submit(browser.get("/payouts"), "/payouts/run"))
        page = browser.confirm(browser.submit(page, "/payouts/export", holder="Fest", iban=IBAN, earlier_runs="none"))
        for amount, expected in ("3.70", 3), ("37", 0), ("0", 3):
            page = browser.submit(page, "/payouts/debited", amount=amount)
            assert warnings(browser) == expected
    payment = desk.claims()["3000"]["payment_ids"][0]
    with running_office(desk.venue) as browser:
        assert warnings(browser) == 3
        page = browser.confirm(browser.submit(browser.get("/payouts"), "/payouts/returned", payment=payment))
        assert warnings(browser) == 0
        browser.confirm(browser.submit(page, "/payouts/returned", list=statement(single(payment, "37.00", "AC04"))))
        assert warnings(browser) == 3, "a transfer that came back was not dropped"


def test_pages_read_the_runs_once_per_snapshot(desk, monkeypatch):
    scanned = []

    def find_runs(views):
        scanned.append(views)
        return []

    for module in (bank_debits, payouts, replica):
        monkeypatch.setattr(module, "find_runs", find_runs)
    desk.receive_logs()
    (desk.venue / bank_debits._DIRECTORY).mkdir(parents=True)
    with running_office(desk.venue) as browser:
        for path in ("/payouts", "/closing", "/summary") * 2:
            browser.get(path)
    assert len(scanned) == len(set(scanned)) > 0


@pytest.mark.full
def test_wrong_returns_and_cancellations_are_corrected_on_the_page(desk):
    desk.receive_logs()
    desk.import_rows(f"Ann,{IBAN}")
    with running_office(desk.venue) as browser:
        page = browser.confirm(browser.submit(browser.get("/payouts"), "/payouts/run"))
        page = browser.submit(page, "/payouts/export", holder="Fest", iban=IBAN, earlier_runs="none")
        assert "knows of 0 payments by hand" in page.text
        page = browser.confirm(page)
        payment, run = desk.claims()["3000"]["payment_ids"][0], desk.json("list")["runs"][0]["run"]
        assert "No credit in the statement names" in browser.submit(page, "/payouts/returned", list=statement()).text
        assert "EUR 7.00 less than 1 transfer" in browser.submit(page, "/payouts/debited", amount="30").text
        unsigned = f"EREF;Amount\n{payment};37.00".encode()
        assert "tick 'Every row in the list came back'" in browser.submit(page, "/payouts/returned", list=unsigned).text
        assert "Record as returned?" in browser.submit(page, "/payouts/returned", list=unsigned, all_returned="on").text
        archive = zipped({"1.xml": statement(single(payment, "37.00", "AC04"))})
        preview = browser.submit(page, "/payouts/returned", list=archive)
        assert f"{desk.number} EUR 37.00 AC04 account closed" in preview.text
        page = browser.confirm(browser.submit(browser.confirm(preview), "/payouts/paid", payments=payment))
        assert f"{Figure.OWED_TO_GUESTS} EUR 0.00" in page.text
        page = browser.confirm(browser.submit(page, "/payouts/rejected", file=f"payouts-{run[:8]}.xml"))
        assert f"{Figure.OWED_TO_GUESTS} EUR 37.00" in page.text
        page = browser.confirm(browser.submit(page, "/payouts/paid", file=f"payouts-{run[:8]}.xml"))
        assert f"{Figure.OWED_TO_GUESTS} EUR 0.00" in page.text


@pytest.mark.full
def test_claims_are_imported_paid_and_returned(desk):
    desk.receive_logs()
    rows = f"wristband,name,iban\n{desk.number},<i>Ann,{IBAN}\n{desk.number},Bob,{OTHER_IBAN}\n".encode()
    with running_office(desk.venue) as browser:
        page = browser.get("/payouts")
        assert steps(page) == ["Done", "Next", "Not yet", "Not yet", "Not yet"]
        page = browser.confirm(browser.submit(page, "/payouts/import", list=rows))
        assert "Competing claims: 2" in page.text
        assert "37.00 There are competing claims" in browser.submit(page, "/payouts/run").text
        claims = browser.submit(browser.get("/payouts"), "/payouts/claims")
        assert "<i>Ann ...3000 Competing" in claims.text
        assert "no such claims" in browser.submit(claims, "/payouts/claims", number="ffff-ffff").text
        page = browser.confirm(browser.submit(claims, "/payouts/decide", choose=desk.claims()["3000"]["claim"]))
        page = browser.confirm(browser.submit(page, "/payouts/run"))
        assert steps(page) == ["Done", "Done", "Done", "Next", "Not yet"]
        page = browser.confirm(browser.submit(page, "/payouts/cancel"))
        assert steps(page) == ["Done", "Done", "Next", "Not yet", "Not yet"]
        preview = browser.submit(page, "/payouts/run")
        assert "SEPA transfers 1 37.00" in preview.text
        account = {"ledger": "https://127.0.0.1:1", "holder": "Fest", "iban": IBAN}
        page = browser.submit(browser.confirm(preview), "/payouts/export", **account)
        assert f"{Figure.OWED_TO_GUESTS} EUR 0.00 Bank payouts EUR 37.00" in page.text
        assert b"<CtrlSum>37.00</CtrlSum>" in download(browser, page, ".xml")
        assert steps(page) == ["Done", "Done", "Done", "Done", "Next"]
        payment = desk.claims()["3000"]["payment_ids"][0]
        page = browser.confirm(browser.submit(page, "/payouts/returned", payment=payment))
        assert f"{Figure.OWED_TO_GUESTS} EUR 37.00" in page.text and desk.claims()["3000"]["status"] == "returned"
        assert steps(page) == ["Done", "Next", "Not yet", "Not yet", "Not yet"]
        assert b"<CtrlSum>37.00</CtrlSum>" in download(browser, page, ".xml")
        desk.import_rows("Ann,NL91ABNA0417164300")
        assert steps(browser.get("/payouts")) == ["Done", "Check", "Next", "Not yet", "Not yet"]
        page = browser.confirm(browser.submit(page, "/payouts/run"))
        assert steps(page) == ["Done", "Done", "Done", "Next", "Not yet"]
        assert f"{Figure.OWED_TO_GUESTS} EUR 0.00" in browser.submit(page, "/payouts/export", **account).text
        credit = {"amount": "12", "to": "wristband", "to_name": desk.number, "note": "Late"}
        browser.confirm(browser.submit(browser.get("/adjustments"), "/adjustments/correct", **credit))
        page = browser.get("/payouts")
        assert steps(page) == ["Done", "Done", "Check", "Done", "Available"]
        assert "Paid wristbands with a balance: 1" in page.text
        page = browser.confirm(browser.submit(page, "/payouts/run"))
        assert steps(page) == ["Done", "Done", "Done", "Next", "Available"]
        assert "Bank payouts EUR 49.00" in browser.submit(page, "/payouts/export", **account).text
        shutil.rmtree(desk.venue / "exports")
        assert "Check No files on this computer" in browser.get("/payouts").text
        (desk.venue / "claims.db").write_bytes(b"damaged" * 1000)
        page = browser.get("/payouts")
        assert "claims.db" in page.text and "Record returned transfers" in page.text
