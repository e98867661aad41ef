"""The organiser's journal and the sales by seller. The expected amounts follow from the prices, not from a report."""

import csv
import json
from copy import replace

import pytest

from gateway.settlement.journal.accounts import Account, number_of, read_numbers
from gateway.settlement.journal.reading import read_journal
from gateway.settlement.journal.text import balance_tables, journal_verdict, number_warnings
from mesh.core.kinds import Kind, Operation
from mesh.office.adjustments.missing_taps import plan_missing_taps
from mesh.office.spreadsheets.grid import BadSheet
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.night_mark import NightEvent
from mesh.payments.entries.rules import RULES_ADJUSTMENTS, RULES_LATEST
from mesh.payments.entries.takings import CashAndCard, ReceivedTakings
from mesh.payments.entries.ticket import TicketList
from mesh.payments.entries.till import TillAction
from mesh.payments.service.night import open_holdings
from mesh.payments.views.adjusting.unposted import Verdict
from mesh.payments.views.night.holdings import entry_reader
from mesh.payments.views.payable import assess_payable
from mesh.payments.views.wristbands.number import wristband_number
from mesh.shell.storage.store import REPLICA_FILE
from tests.support.devices.replicas import store_logs
from tests.support.factory import Wristband
from tests.support.histories.adjustments import adjust, settle
from tests.support.histories.tickets import FIRST
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.register.money_log import RegisterLog, by_tap, line
from tests.support.settlement.hledger import hledger_balances
from tests.support.settlement.trader_event import BEER, CARD, CASH, CUP, CUP_BACK, FRIES, TIP, VOUCHER, TraderEvent
from tests.support.wording import Figure
from tests.support.workbooks import with_rows

TRADER = '=Zoë, "<b>"'
DUE = f"Due to traders:{TRADER}"
BOOKS = {
    "Cash": 200_00 + 6_50 - 50_00 - 2_00,
    "Cash taken out of drawers": 50_00,
    "Card payments": 4_35,
    Figure.OWED_TO_GUESTS: -(200_00 - 9_50 + 30_00 - 7_35),
    "Own sales:19 % VAT": -2 * 5_46,
    "Own sales:7 % VAT": -4_07,
    "Deposits kept:19 % VAT": -1_68,
    "Own VAT:19 %": -(2 * 1_04 + 32 + 25),
    "Own VAT:7 %": -28,
    "Tips for own staff": -1_00,
    "Own credits without receipt": 30_00,
    "Vouchers and gifts": 4_35,
    "Drawer differences": 2_00,
    "Commission earned:19 % VAT": -1_31,
    DUE: -(4_35 + 1_00 + 4_35 + 2_00 - 1_31 - 25),
}


def register_of(stall):
    register = RegisterLog(stall.event.venue)
    register.log = stall.log
    return register


@pytest.fixture
def event(tmp_path):
    event = TraderEvent(tmp_path)
    event.run("assign", TRADER, "Bar A", "--commission", "10", "--commission-vat", "19")
    return event


@pytest.fixture
def busy(event):
    """The event of `BOOKS`. Both drawers are short."""
    truck, own = event.bars
    register_of(own).till(TillAction.FLOAT, 100_00)
    own.order(event.guest, BEER, CUP, TIP)
    own.order(CASH, BEER)
    own.order(CARD, FRIES)
    event.guest.tap(own.log, Operation.REFUND, 30_00)
    register_of(own).till(TillAction.TAKE_OUT, 50_00, note="safe")
    register_of(own).count(54_50)
    truck.order(event.guest, FRIES, CUP, TIP)
    truck.order(VOUCHER, FRIES)
    truck.order(CASH, FRIES)
    truck.order(CASH, CUP_BACK)
    register_of(truck).count(1_00)
    return event


def journal_of(event):
    event.upload()
    with open_holdings(event.ledger) as holdings:
        return read_journal(holdings)


def balances_of(event):
    return {account: minor for account, minor in journal_of(event).balances().items() if minor}


def rows_of(path):
    return list(csv.DictReader(path.read_text("utf-8-sig").splitlines()))


def end(event):
    for bar in (event.till, *event.bars):
        bar.close()
    event.archive(1)
    event.mark(NightEvent.EVENT_ENDED, 1)


def test_journal_has_only_the_organisers_sales_vat_and_cash(busy):
    assert balances_of(busy) == BOOKS
    earned, lost, held, owed, *_ = (table.get("Total") for table in balance_tables(journal_of(busy)).values())
    assert (earned, lost, held - owed) == (17_98, 36_35, 17_98 - 36_35)


def test_gain_from_a_correction_hides_no_loss(event):
    adjust(event.office, Reason.CORRECTION, card=event.guest.card, wristband_minor=5_00)
    adjust(event.office, Reason.CORRECTION, trader=TRADER, trader_minor=-80_00)
    balances = balances_of(event)
    assert (balances[Account.LOSSES], balances[Account.GAINS], balances[DUE]) == (5_00, -80_00, 80_00)


def test_correction_between_wristbands_is_neither_a_loss_nor_a_gain(event):
    (other := Wristband(event.venue, 2)).issue(event.till.log, 10_00)
    before = balances_of(event)
    for band, amount_minor in ((event.guest, -5_00), (other, 5_00)):
        adjust(event.office, Reason.CORRECTION, bytes(16), card=band.card, wristband_minor=amount_minor)
    assert balances_of(event) == before


@pytest.mark.full
def test_office_refunds_the_previous_traders_sale_with_its_commission(event):
    truck, _ = event.bars
    truck.order(event.guest, BEER, CUP)
    truck.next_night()
    event.run("assign", "Ben", "Bar A", "--from-night", "2")
    assert event.due() == {TRADER: 6_50 - 65 - 12, "Ben": 0}
    (event.home / "manager" / REPLICA_FILE).unlink()
    store_logs(event.home / "manager", *event.logs)
    parties = "--from=bar:Bar A", f"--to=wristband:{wristband_number(event.guest.card)}"
    tapmesh("adjust", "correct", "6.50", *parties, "--night=1", "--note=refund", "--venue", event.home, "--no-mdns")
    assert event.due() == {TRADER: 0, "Ben": 0}
    assert balances_of(event)[Account.GUESTS] == -198_00


def test_mistyped_subaccount_is_reported(busy):
    numbers = read_numbers(b"account,number\nOwn sales,1\nOwn sales:19,2\nOwn sales:7%,3\nDonated,4")
    assert [*number_warnings(journal_of(busy), numbers)][-1].endswith("spelling: 'Own sales:19'.")


@pytest.mark.full
def test_archive_has_the_ledgers_journal(busy, tmp_path):
    tapmesh("venue", "bars", "set", "Main", "Bar B", "--venue", busy.home, "--no-mdns")
    busy.run("assign", "Ben", "Main")
    busy.bars[1].work_for("Main")
    busy.bars[1].order(busy.guest, BEER)
    busy.office.append(Kind.TICKET_LIST, TicketList(1, False, {FIRST: 25_00}).encode())
    end(busy)
    assert balances_of(busy)["Due to traders:Ben"] == -6_50
    tapmesh("night", "close", busy.ledger, "--out", archive := tmp_path / "night.zip")
    for source in (busy.ledger, archive):
        tapmesh("settlement", "journal", source, "--csv", source.with_suffix(".csv"))
    assert rows_of(archive.with_suffix(".csv")) == rows_of(busy.ledger.with_suffix(".csv"))


def test_missing_entry_is_reported_and_not_absorbed(busy):
    journal = journal_of(busy)
    entries = [one for one in journal.entries if one.debit != Account.CREDITS]
    assert "DIFFER BY EUR 30.00" in journal_verdict(replace(journal, entries=entries))


@pytest.mark.full
def test_hledger_imports_the_export(busy, tmp_path):
    busy.upload()
    printed = tapmesh("settlement", "journal", busy.ledger, "--csv", file := tmp_path / "journal.csv")
    assert "Still to do: end the event" in printed
    assert hledger_balances(file) == BOOKS
    assert hledger_balances(file, "payee:Zoë")[DUE] == -9_70
    assert {row["seller"] for row in rows_of(file)} == {"Organiser", f"'{TRADER}"}


@pytest.mark.full
def test_sales_and_vat_follow_a_change_of_hands(event, tmp_path):
    truck, _ = event.bars
    truck.order(event.guest, BEER, CUP)
    truck.next_night()
    truck.order(event.guest, FRIES)
    event.run("unassign", "Bar A", "--from-night", "2")
    event.upload()
    takings = json.loads(tapmesh("settlement", "takings", event.ledger, "--json", "--sellers", tmp_path / "s.csv"))
    assert [list(row.values())[:6] for row in rows_of(tmp_path / "s.csv")] == [
        ["Organiser", "goods", "7", "4.35", "4.07", "0.28"],
        ["Organiser", "deposits", "19", "2.00", "1.68", "0.32"],
        [f"'{TRADER}", "goods", "19", "6.50", "5.46", "1.04"],
    ]
    assert [(one["trader"], one["vat_minor"]) for one in takings["sellers"]] == [(None, 28), (None, 32), (TRADER, 104)]
    printed = tapmesh("settlement", "takings", event.ledger)
    assert "Seller: Organiser" in printed and "By VAT rate" not in printed
    tapmesh("settlement", "journal", event.ledger, "--night", "2", "--csv", tmp_path / "2.csv")
    rows = [(row["night"], row["credit"], row["amount"]) for row in rows_of(tmp_path / "2.csv")]
    assert rows == [("2", "Own VAT:7 %", "0.28"), ("2", "Own sales:7 % VAT", "4.07")]


def test_thief_at_a_traders_till_changes_neither_its_due_nor_the_cash(event):
    truck, _ = event.bars
    truck.order(event.guest, BEER)
    event.office.append(Kind.REVOCATION, event.venue.revocation(truck.device, (truck.log, truck.log.head_seq)))
    before = balances_of(event)
    truck.order(CASH, BEER)
    forged = event.guest.top_up(truck.log, 90_00)
    assert balances_of(event) == before
    settle(event.office, forged)
    assert balances_of(event) == before
    event.guest.tap(truck.log, Operation.REFUND, 5_00)
    assert balances_of(event) == before | {Account.EXCLUDED: 5_00, Account.SUSPENSE: -5_00}


@pytest.mark.parametrize(
    ("verdict", "owed", "lost"),
    [(Verdict.ACCEPT, 175_00, 0), (Verdict.SALES_ONLY, 175_00, 0), (Verdict.REJECT, 200_00, 25_00)],
)
def test_spending_of_a_revoked_tills_replacement_is_charged_or_lost(tmp_path, verdict, owed, lost):
    event = TraderEvent(tmp_path)
    (stolen, bar), new = event.bars, Wristband(event.venue, 2)
    new.reissue(stolen.log, event.guest, 200_00)
    new.sell(stolen.log, 5_00)
    new.sell(bar.log, 20_00)
    event.office.append(Kind.REVOCATION, event.venue.revocation(stolen.device))
    event.upload()
    with open_holdings(event.ledger) as holdings:
        for entry in plan_missing_taps(holdings, verdict=verdict).entries:
            event.office.append(*entry)
    balances = journal_of(event).balances()
    assert (-balances[Account.GUESTS], balances[Account.LOSSES], balances[Account.SUSPENSE]) == (owed, lost, 0)
    with open_holdings(event.ledger) as holdings:
        payable = [assess_payable(holdings.views, one.card, entry_reader(holdings)) for one in (event.guest, new)]
    assert sum(one.amount_minor for one in payable if not one.holds) == owed


@pytest.mark.full
@pytest.mark.parametrize(("rules", "sold"), [(RULES_ADJUSTMENTS, [6_50, -6_50]), (RULES_LATEST, [0, 0])])
def test_refund_that_aborts_its_tap_cancels_the_sale_in_its_own_night(tmp_path, rules, sold):
    event = TraderEvent(tmp_path, rules=rules)
    event.run("assign", "Anna", "Bar A", "--from-night", "2")
    register = register_of(bar := event.bars[0])
    sale = register.sell([BEER], by_tap(tap := event.guest.sell(bar.log, 6_50)))
    bar.next_night()
    register.log = bar.log
    bar.log.abort(tap.tap_id, tap.written)
    register.sell([line(-6_50, 1900)], by_tap(tap, -1), refunds=sale)
    balances = balances_of(event)
    assert "Due to traders:Anna" not in balances and event.due() == {"Anna": 0}
    nights = (json.loads(tapmesh("settlement", "takings", event.ledger, "--json", "--night", one)) for one in "12")
    assert [one["total"]["owed_minor"] for one in nights] == sold
    if rules == RULES_LATEST:
        assert balances == {"Cash": 200_00, Figure.OWED_TO_GUESTS: -200_00}


@pytest.mark.full
def test_drawer_that_is_counted_after_a_move_stays_the_traders(event):
    truck, _ = event.bars
    register_of(truck).till(TillAction.FLOAT, 20_00)
    truck.order(CASH, BEER)
    tapmesh("venue", "bars", "set", "Main", "Bar A", "--venue", event.home, "--no-mdns")
    truck.work_for("Main")
    truck.order(event.guest, BEER)
    register_of(truck).count(23_50)
    balances = balances_of(event)
    assert (balances["Cash"], balances["Own VAT:19 %"]) == (200_00, -1_04 - 12)


@pytest.mark.full
def test_receipt_in_the_night_after_its_tap_counts_as_on_the_statement(event):
    truck, _ = event.bars
    tap = event.guest.sell(truck.log, 8_50)
    truck.next_night()
    register_of(truck).sell([BEER, CUP], by_tap(tap))
    event.run("assign", "Ben", "Bar A", "--from-night", "2")
    balances = balances_of(event)
    assert event.due() == {TRADER: -balances[DUE], "Ben": -balances["Due to traders:Ben"]}


@pytest.mark.full
@pytest.mark.parametrize("rules", [RULES_ADJUSTMENTS, RULES_LATEST])
def test_event_is_finished_only_when_nobody_is_owed_anything(tmp_path, rules):
    def verdict():
        return journal_verdict(journal_of(event))

    event = TraderEvent(tmp_path, rules=rules)
    event.office.append(Kind.TICKET_LIST, TicketList(1, False, {FIRST: 25_00}).encode())
    for name, bar in zip(("Anna", "Ben"), event.bars, strict=True):
        event.run("assign", name, bar.device.certificate.name)
    event.bars[0].order(event.guest, BEER)
    event.guest.top_up(event.bars[1].log, 6_50)  # Ben owes what Anna is due, so their sum is zero.
    end(event)
    assert verdict().startswith("Still to do: pay the guests")
    adjust(event.office, Reason.EXPIRY, bytes(16), card=event.guest.card, wristband_minor=-200_00)
    assert verdict().startswith("Still to do: refund the unused ticket credit")
    event.office.append(Kind.TICKET_LIST, TicketList(2, True, {FIRST: 0}).encode())
    assert verdict().startswith("Still to do: settle with the traders")
    event.run("pay", "Anna", "6.50")
    assert verdict().startswith("Still to do: settle with the traders")
    event.run("pay", "Ben", "6.50", "--received")
    assert balances_of(event) == {"Cash": 200_00, "Expired": -200_00}
    assert verdict().startswith("Still to do: enter the cash and card totals")  # The till's drawer was never counted.
    event.office.append(Kind.TAKINGS, ReceivedTakings(None, 1, CashAndCard(200_00), CashAndCard(200_00)).encode())
    assert verdict().startswith("Finished, if the shop owes none of the EUR 25.00")
    assert json.loads(tapmesh("settlement", "journal", event.ledger, "--json"))["finished"]


@pytest.mark.full
def test_office_shows_and_exports_what_the_command_does(busy, tmp_path):
    (busy.home / "manager" / REPLICA_FILE).unlink()
    store_logs(busy.home / "manager", *busy.logs)
    (accounts := tmp_path / "accounts.csv").write_bytes(b"account,number\nCash,0100\nOwn sales,=1+1\n")
    options = "--csv", (file := tmp_path / "journal.csv"), "--accounts", accounts, "--decimal-comma"
    assert "no number: 'Card payments'" in tapmesh("settlement", "journal", busy.home / "manager", *options)
    assert "Cash;Own sales:19 % VAT;5,46;EUR;19;0100;'=1+1" in file.read_text("utf-8")
    with running_office(busy.home) as browser:
        page = browser.get("/summary")
        assert f"Due to traders: {TRADER} 10.14" in page.text and "Drawer differences 2.00" in page.text
        assert "saved: 2" in browser.submit(page, "/summary/accounts", list=accounts.read_bytes()).text
        assert "not an account" in browser.submit(page, "/summary/accounts", list=b"account,number\nTill,1").text
        assert browser.get("/summary/csv?decimal_comma=on").body == file.read_bytes()
        browser.submit(page, "/summary/accounts", list=browser.get("/summary/csv?table=accounts").body)
        assert browser.get("/summary/csv?decimal_comma=on").body == file.read_bytes()
        assert f"{TRADER} 14.05 13.21 0.84 Goods at 7 % 13.05" in browser.get("/sales").text
        assert b"Organiser,goods,19,13.00,10.92,2.08" in browser.get("/sales/csv?table=sellers").body


@pytest.mark.parametrize(
    "data",
    [
        b"account,account code\nOwn sales,8200\nOwn sales:5.5 % VAT,8300\nCash,\n",
        "Kontenplan für 2031\nKonto;Kontonummer;Notiz\nown sales;8200;\nOwn sales: 5,5%;8300;x\n".encode("cp1252"),
        with_rows(["Number", "Account name"], [8200, "Own sales"], [8300, "Own sales:5.5 % VAT"]),
    ],
    ids=["plain", "German", "workbook"],
)
def test_subaccount_has_its_own_number_or_its_accounts(data):
    numbers = read_numbers(data)
    assert [number_of(name, numbers) for name in ("Own sales:5.5 % VAT", "Own sales:19 % VAT", "Cash")] == [
        "8300",
        "8200",
        "",
    ]


@pytest.mark.parametrize(
    ("rows", "problem"),
    [
        ("Own sale,1", "line 2: .* .did you mean 'Own sales'"),
        ("Cash,1\ncash,2", "line 3: .* already has another number"),
        ("Own sales:5,5 %,1", "line 2: expected 2 cells"),
    ],
)
def test_bad_list_of_accounts_names_its_line(rows, problem):
    with pytest.raises(BadSheet, match=problem):
        read_numbers(f"account,number\n{rows}\n".encode())
