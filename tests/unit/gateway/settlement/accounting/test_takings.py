"""The office's takings and drawers, and their agreement with the ledger and with `tapmesh report`."""

import csv
import json
import random
from contextlib import closing
from copy import replace
from datetime import UTC

import apsw
import pytest
from click.testing import CliRunner

from gateway.fiscal.closings import Signed, closing_rows, sale_rows
from gateway.settlement.accounting import sales_journal
from gateway.settlement.accounting.ledger import Account
from gateway.settlement.cli import settlement
from gateway.settlement.reports.report import ledger_report
from gateway.settlement.reports.show import format_ledger
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedBatch
from mesh.commands.report import report
from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import AMOUNT_MINOR_MAX, TIME_MS_MAX
from mesh.payments.entries.payment_methods import PAYMENT_METHODS, PaymentMethod
from mesh.payments.entries.sale import LineKind, OrderLine, Tender, decode_sale
from mesh.payments.entries.till import TillAction
from mesh.payments.views.config.automerge_document import make_initial_change
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability
from tests.support.devices.replicas import put
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.register.money_log import RegisterLog, by_tap, cash, line
from tests.support.rules import make_config
from tests.support.settlement.report_text import section


class Office:
    def __init__(self, directory):
        self.venue = Venue()
        self.directory = self.venue.device("Settlement", Role.SETTLEMENT).write_directory(directory)
        self.ledger = SqliteLedger(self.directory / "settlement.db", self.venue.root)
        self.config = LogWriter(self.venue.device("Office", Role.MANAGER), Lane.CONTROL)
        fields = make_config("Night", zones=("Main",), event=self.venue.root.venue_id[:4])
        self.config.append(Kind.VENUE_CHANGE, make_initial_change(self.config.log_id, fields))
        self.bar, self.band = RegisterLog(self.venue), Wristband(self.venue, 1)

    def settle(self, *others):
        self.ledger.accept([OfferedBatch(*run) for log in (self.config, self.bar.log, *others) for run in log.runs()])
        return ledger_report(self.ledger)

    def run(self, command, *arguments):
        result = CliRunner().invoke(command, list(map(str, arguments)), catch_exceptions=False)
        assert result.exit_code == 0, result.output
        return result.output


@pytest.fixture
def office(tmp_path):
    office = Office(tmp_path / "settlement")
    with closing(office.ledger):
        yield office


def test_trader_is_owed_vouchers_and_sees_deposits_and_tips(office):
    bar, stall = office.bar, RegisterLog(office.venue, "Exit")
    office.band.issue(bar.log, 5000)
    lines = [line(30_500), line(400, kind=LineKind.CUP_OUT), line(100, kind=LineKind.TIP)]
    bar.sell(lines, Tender(PaymentMethod.VOUCHER, 30_000, b"1"), by_tap(office.band.sell(bar.log, 1000)))
    stall.sell([line(-400, kind=LineKind.CUP_BACK)], cash(-400))
    keys = ("owed_minor", "deposits_charged_minor", "deposits_returned_minor", "tips_minor")
    sold = {item["device"]: [item[key] for key in keys] for item in office.settle(stall.log)["sold"]}
    assert sold == {"Bar": [31_000, 400, 0, 100], "Exit": [0, 0, 400, 0]}
    lines = list(format_ledger(office.ledger, 0))
    assert section(lines, "Owed to each bar")[1] == ["Bar", "10.00", "0.00", "300.00", "310.00"]
    assert section(lines, "Deposits and tips")[1:] == [
        ["Bar", "4.00", "0.00", "1.00"],
        ["Exit", "0.00", "4.00", "0.00"],
        ["Total", "4.00", "4.00", "1.00"],
    ]


def test_office_sees_expected_counted_and_difference_of_each_shift(office):
    bar = office.bar
    bar.till(TillAction.FLOAT, 10_000)
    bar.sell([line(60_000)], cash(60_000))
    office.band.issue(bar.log, 2000)
    bar.supplement(method=PaymentMethod.CARD)
    office.band.top_up(bar.log, 700)
    bar.till(TillAction.TAKE_OUT, 5000)
    bar.count(63_000)
    office.band.top_up(bar.log, 900)
    bar.till(TillAction.FLOAT, 10_000)
    result = office.settle()
    (drawer,) = result["cash"]
    assert drawer["box_minor"] == 57_900
    assert drawer["taken_minor"] + drawer["card_top_ups_minor"] == result["accounts"]["top_up_cash"]
    keys = ("z", "expected_minor", "counted_minor", "difference_minor", "opening_difference_minor")
    assert [[shift[key] for key in keys] for shift in drawer["shifts"]] == [
        [1, 67_000, 63_000, -4000, None],
        [None, 10_000, None, None, -53_900],
    ]
    _, counted, current, (note,) = section(office.run(settlement, "show", "--dir", office.directory), "Drawer counts")
    assert counted == ["Bar", "Z 1", "100.00", "670.00", "630.00", "-40.00"]
    assert current == ["Bar", "Open", "100.00", "100.00", "not yet"]
    assert note.startswith("Bar, open shift: opening difference -539.00")


@pytest.mark.parametrize("error_minor", [0, 1])
def test_count_after_a_restore_is_checked_against_what_the_register_had(office, error_minor):
    lost, restored = office.bar, RegisterLog(office.venue)
    lost.sell([line(1800)], cash(1800))
    # Its clock is behind after the restore, so only the later genesis tells which log came first.
    restored.log, restored.number = LogWriter(lost.log.device, number=1, time_ms=1), 1
    restored.sell([line(500)], cash(500))
    signed = restored.days()[0].closing
    restored.count(2300, replace(signed, total_minor=signed.total_minor + error_minor))
    merged = LogWriter(lost.log.device, number=2, known=[lost.log, restored.log])
    (shift,) = office.settle(restored.log, merged)["cash"][0]["shifts"]
    assert (shift["expected_minor"], shift["difference_minor"], shift["ties_out"]) == (2300, 0, not error_minor)


def test_shift_that_differs_from_its_z_report_is_flagged(office):
    office.bar.sell([line(500)], cash(500))
    office.bar.count(900, replace(office.bar.days()[0].closing, expected_minor=900))
    assert [shift["ties_out"] for shift in office.settle()["cash"][0]["shifts"]] == [False]
    assert any("which expected 9.00" in text for text in format_ledger(office.ledger, 0))


def test_refund_in_the_ledger_belongs_to_its_own_hour(office):
    bar = office.bar
    office.band.issue(bar.log, 900)
    tap = office.band.sell(bar.log, 800)
    sale = bar.sell([line(800)], by_tap(tap))
    bar.count(900)
    bar.log.time_ms += 3_600_000
    bar.log.abort(tap.tap_id, tap.written)
    bar.sell([line(-800)], by_tap(tap, -1), refunds=sale)
    office.settle()
    hours = office.ledger.reports.takings(lambda time_ms: time_ms // 3_600_000).by_hour()
    assert [(takings.sold_minor, takings.refunded_minor) for _, takings in hours] == [(800, 0), (0, 800)]


@pytest.mark.parametrize("is_current", [True, False])
def test_amount_owed_equals_the_ledger_whatever_the_register_signed(office, monkeypatch, is_current):
    monkeypatch.setattr(sales_journal, "_PAGE_ENTRIES", 3)
    bar, band, other = office.bar, office.band, RegisterLog(office.venue, "Forked")
    band.issue(bar.log, 9000)
    aborted = band.sell(bar.log, 100)
    bar.sell([line(100)], by_tap(aborted))
    bar.log.abort(aborted.tap_id, aborted.written)
    paid = band.sell(bar.log, 200)
    bar.sell([line(250)], replace(by_tap(paid), amount_minor=250))
    bar.log.append(Kind.TAP, paid.encode())
    band.void(bar.log, paid, 900)
    bar.sell([line(400)], cash(399))
    for kind in (Kind.TAP, Kind.SALE, Kind.TILL, Kind.SUPPLEMENT):
        bar.log.append(kind, b"\x80")
    band.sell(other.log, 800)
    branch = other.log.fork()
    band.sell(other.log, 1600)
    band.sell(branch, 3200)
    office.settle(other.log, branch)
    if not is_current:
        with closing(apsw.Connection(str(office.directory / "settlement.db"))) as db:
            db.execute("DELETE FROM rules; DELETE FROM set_aside; DELETE FROM sums")
    takings = office.ledger.reports.takings()
    assert {sales.name: sales.owed_minor for sales in takings.sold_by_device()} == {"Bar": 200, "Forked": 5600}
    assert sum(total.gross_minor for total in takings.products.by_name.values()) == 5800
    assert takings.products.by_name["taps that are not posted"].gross_minor == -150
    assert office.ledger.reports.wristband_balances() == {
        band.card: office.ledger.reports.card(band.card).books.account.balance_minor
    }
    if is_current:
        assert office.ledger.totals().accounts[Account.VENUE_SALES] == -5800


def write_arbitrary_sales(bar, rng):
    """Append valid sales that no register would write. Return their total and their VAT."""

    def amount():
        return rng.choice((0, 0, 1, -1, rng.randint(-999, 999), AMOUNT_MINOR_MAX // 8, -AMOUNT_MINOR_MAX // 8))

    total = vat = 0
    sale = None
    for _ in range(150):
        lines = [
            OrderLine(
                rng.choice(list(LineKind)),
                *(rng.randint(0, 2), amount(), amount(), abs(amount()), rng.choice((0, 1, 99))),
                *(rng.choice((None, 0, 550, 10_000)), amount(), rng.choice((None, amount()))),
            )
            for _ in range(rng.randint(1, 4))
        ]
        owed, parts = sum(item.gross_minor for item in lines), [amount() for _ in range(rng.randint(0, 3))]
        parts += [owed - sum(parts)] if owed != sum(parts) else []
        tenders = [
            Tender(rng.choice(sorted(PAYMENT_METHODS)), part, rng.randbytes(rng.choice((0, 16)))) for part in parts
        ]
        bar.log.time_ms = rng.choice((0, bar.log.time_ms % 10**13, 253_402_300_000_000, TIME_MS_MAX - 1000))
        options = {"catalogue": rng.choice((b"", bytes(32))), "refunds": rng.choice((None, sale))}
        sale = bar.sell(lines, *tenders, cashier=rng.choice((0, 1, 2**32 - 1)), **options)
        total += owed
        vat += sum(item.gross_minor - item.net_minor for item in lines if None not in {item.rate, item.net_minor})
    return total, vat


def column_sum(path, column):
    with path.open(encoding="utf-8-sig") as file:
        return sum(int(row[column].replace(".", "") or 0) for row in csv.DictReader(file))


@pytest.mark.parametrize("seed", range(2))
def test_no_valid_sale_crashes_a_report(office, tmp_path, seed):
    bar = office.bar
    total, vat = write_arbitrary_sales(bar, random.Random(seed))
    bar.log.time_ms = 0
    bar.count(0)
    assert not office.settle()["set_aside"]
    directory = bar.log.device.write_directory(tmp_path / "bar")
    with closing(BatchStore(directory / REPLICA_FILE, Durability.PROCESS)) as store, store.transaction():
        for log in (office.config, bar.log):
            put(store, log, 0, log.head_seq)

    office.run(report, directory, "--csv", tmp_path / "report.csv")
    assert "Z 1" in office.run(report, directory, "--z", 1)
    assert json.loads(office.run(report, directory, "--json"))["sold_minor"] == total
    assert (column_sum(tmp_path / "report.csv", "amount"), column_sum(tmp_path / "report.csv", "VAT")) == (total, vat)
    files = ("--csv", tmp_path / "hours.csv", "--products", tmp_path / "products.csv")
    office.run(settlement, "takings", "--dir", office.directory, *files)
    office.run(settlement, "show", "--dir", office.directory)
    assert column_sum(tmp_path / "products.csv", "VAT") == vat
    sales = [Signed(bar.log.device.certificate, e, decode_sale(e.body)) for e in bar.entries if e.kind == Kind.SALE]
    assert len(list(sale_rows(sales, {}, UTC))) == sum(len(signed.sale.order.lines) for signed in sales)
    years = [row for row in closing_rows(sales, UTC) if len(row[2]) == len("2026")]
    assert sum(int(row[8].replace(".", "")) for row in years) == vat
