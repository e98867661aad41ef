"""Reports of one night, from a device, the ledger and an archive, against figures that were calculated by hand."""

import csv
import json
from zipfile import ZipFile

import pytest
from click.testing import CliRunner

from gateway.settlement_api import OfferedBatch
from mesh.cli import main
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.night import CloseBody
from mesh.payments.entries.night_mark import NightEvent, NightMark
from mesh.payments.entries.till import TillAction
from mesh.payments.views.register.day import business_days
from tests.support.factory import LogWriter, Venue
from tests.support.night.closing import ClosingNight, tapmesh
from tests.support.night.event import head
from tests.support.night.totals import amounts_in
from tests.support.register.money_log import RegisterLog, by_tap, cash, line
from tests.support.wording import Figure

NIGHTS = ("1", "2", "corrections")


class Weekend(ClosingNight):
    """Two nights and a payout on Monday. The stall's drawer is counted only on Saturday, and is 1.00 short.

    =========  =========================  ========================  =======
    Night      Till                       Stall                     Bar F
    =========  =========================  ========================  =======
    1          top-up 50.00               cash 6.00                 15.00
    2          top-up 20.00               cash 3.00, wristband 4.00 7.00
    Monday     payout 44.00
    =========  =========================  ========================  =======
    """

    def __init__(self, directory):
        super().__init__(directory)
        self.stall = RegisterLog(self.venue, "Stall")
        self.stall.log = self.open(self.stall.log.device)
        self.stall.till(TillAction.FLOAT, 10_000, cashier=1)
        self.stall.sell([line(600, 2000)], cash(600), cashier=1)
        self.close_night(1)
        friday = self.stall.entries
        self.till, self.bar, self.stall.log = (
            self.open(log.device, night=2) for log in (self.till, self.bar, self.stall.log)
        )
        self.band.top_up(self.till, 2000)
        self.band.sell(self.bar, 700)
        self.stall.sell([line(700, 1000)], by_tap(self.band.sell(self.stall.log, 400)), cash(300), cashier=1)
        *_, (day, _) = business_days([*friday, *self.stall.entries])
        self.stall.count(10_800, day.closing)

    def open(self, device, lane=Lane.MONEY, night=1):
        known = [log for log in self.logs if log.device is device]
        self.logs.append(LogWriter(device, lane, number=len(self.logs), known=known, night=night))
        return self.logs[-1]

    def close_night(self, night):
        for log in (self.till, self.bar, self.stall.log):
            control = self.open(log.device, Lane.CONTROL, night)
            control.append(Kind.NIGHT_MARK, NightMark(NightEvent.CLOSED, night).encode())
            control.append(Kind.CLOSE, CloseBody(True, (head(log),), was_selling=True, seen=b"").encode())

    def finish(self):
        self.close_night(2)
        self.office.append(Kind.NIGHT_MARK, NightMark(NightEvent.EVENT_ENDED, 2).encode())
        self.band.tap(self.open(self.till.device, night=3), Operation.PAYOUT, 4400)
        self.acknowledge()
        return self

    def archive(self):
        tapmesh("night", "close", self.replica(), "--night", "2", "--out", self.directory / "night-2.zip")
        return self.directory / "night-2.zip"


def run(*arguments):
    return CliRunner().invoke(main, list(map(str, arguments)), catch_exceptions=False)


def documents(*arguments):
    result = run(*arguments, "--json")
    assert result.exit_code == 0, result.output
    return [json.loads(row) for row in result.stdout.splitlines()]


def words(text):
    return " ".join(text.split())


@pytest.fixture(scope="module")
def weekend(tmp_path_factory):
    return Weekend(tmp_path_factory.mktemp("weekend")).finish()


@pytest.fixture(scope="module")
def archive(weekend):
    return weekend.archive()


@pytest.fixture(scope="module", params=["gateway", "archive"])
def source(request, weekend):
    return weekend.replica() if request.param == "gateway" else request.getfixturevalue("archive")


def check_night(source):
    (event,), nights = documents("night", source), [documents("night", source, "--night", one)[0] for one in NIGHTS]
    assert [(one["scope"], one["money"]["in_ledger_minor"], one["money"]["top_ups_minor"]) for one in nights] == [
        ("night", 2100, 5000),
        ("night", 1400, 2000),
        ("corrections", 0, -4400),
    ]
    assert (event["scope"], event["money"]["in_ledger_minor"], event["money"]["top_ups_minor"]) == ("event", 3500, 2600)
    assert {one["name"]: one["money"]["sales_minor"] for one in nights[1]["devices"]} == {
        "Bar F": 700,
        "Stall": 700,
        "Till": 0,
    }
    assert all(one["nights"] == event["nights"] for one in nights)
    table = (
        "Night 1 EUR 21.00 EUR 50.00 Night 2 EUR 14.00 EUR 20.00 Corrections EUR 0.00 EUR -44.00 Whole event EUR 35.00"
    )
    assert table in words(tapmesh("night", source))


def check_takings(source):
    command = ("settlement", "takings", source)
    (event,), nights = documents(*command), [documents(*command, "--night", one)[0] for one in NIGHTS]
    keys = ("owed_minor", "topped_up_minor", "paid_out_minor")
    assert [(*(one["total"][key] for key in keys), one["total"]["by_method"]["cash"]) for one in nights] == [
        (1500, 5000, 0, 600),
        (1100, 2000, 0, 300),
        (0, 0, 4400, 0),
    ]
    assert amounts_in(one["total"] for one in nights) == amounts_in([event["total"]])
    assert not any(one["provisional"] for one in (event, *nights))


def check_report(source):
    command = ("report", source, "--of", "stall")
    (day,), (friday,), (saturday,) = (documents(*command, *option) for option in ((), ("--night=1",), ("--night=2",)))
    assert [
        (one["z"], one["is_part"], one["sold_minor"], one["drawer"]["difference_minor"], one["ties_out"])
        for one in (day, friday, saturday)
    ] == [(1, False, 1300, -100, True), (1, True, 600, None, True), (1, True, 700, -100, True)]
    assert (friday["rates"], saturday["total_minor"]) == ([{"rate": 2000, "gross_minor": 600, "net_minor": 500}], 1300)
    assert [one["register"] for one in documents("report", source)] == ["Bar F", "Stall", "Till"]
    assert "Stall, night 1, amounts in EUR" in tapmesh(*command, "--night", "1")


@pytest.mark.parametrize("check", [check_night, check_takings, check_report])
def test_each_night_has_its_own_figures(source, check):
    check(source)


def test_the_ledger_gives_the_same_figures(ledgers, tmp_path):
    event = Weekend(tmp_path).finish()
    with ledgers.open(event.ledger, event.venue.root) as ledger:
        ledger.accept([OfferedBatch(*batch) for log in event.logs for batch in log.runs()])
    for check in (check_night, check_takings, check_report):
        check(event.ledger)


def test_csv_files_name_their_night(source, tmp_path):
    files = [tmp_path / f"{name}.csv" for name in ("takings", "left", "report")]
    text = tapmesh("settlement", "takings", source, "--night", "2", "--csv", files[0], "--wristbands", files[1])
    tapmesh("report", source, "--night", "1", "--csv", files[2])
    takings, left, report = (list(csv.DictReader(file.read_text("utf-8-sig").splitlines())) for file in files)
    assert {(row["device"], row["to be paid"], row["night"]) for row in takings} == {
        ("Bar F", "7.00", "2"),
        ("Stall", "4.00", "2"),
        ("Till", "0.00", "2"),
    }
    assert [(row["register"], row["amount"], row["VAT"], row["night"]) for row in report] == [
        ("Stall", "6.00", "1.00", "1")
    ]
    assert not left and "include all nights" in text


def test_a_complete_night_is_final_while_the_next_one_runs(tmp_path):
    event = Weekend(tmp_path)
    event.acknowledge()
    for command in (("settlement", "takings", event.upload()), ("report", event.replica(), "--of", "Stall")):
        options = (("--night", "1"), ("--night", "2"), ())
        assert [documents(*command, *option)[0]["provisional"] for option in options] == [False, True, True]
    text = words(tapmesh("night", event.ledger, "--night", "1"))
    assert "Total EUR 21.00" in text and f"Whole event so far {Figure.OWED_TO_GUESTS} EUR 44.00" in text


def test_bad_requests_name_their_cause(tmp_path):
    event = Weekend(tmp_path)
    for source in (event.upload(), event.replica()):
        for command in (("night",), ("report",), ("settlement", "takings")):
            assert "night 3 has not begun" in tapmesh(*command, source, "--night", "3", code=2)
            assert "no corrections" in tapmesh(*command, source, "--night", "corrections", code=2)
    for arguments, code, cause in (
        ((event.ledger, "--night", "0"), 2, "is not a night"),
        ((event.ledger, "--night", "friday"), 2, "is not a night"),
        ((event.ledger, "--night", "1", "--z", "1"), 2, "cannot be combined"),
        ((event.ledger, "--root", event.root), 2, "only to an archive"),
        ((event.ledger, "--of", "Stal"), 2, "known registers: 'Bar F', 'Stall', 'Till'"),
        ((event.ledger, "--z", "2"), 2, "Z report 2 was not found"),
        ((tmp_path / "night-9.zip",), 2, "the archive"),
        ((event.root,), 3, "is not a valid archive"),
    ):
        assert cause in words(tapmesh("report", *arguments, code=code))


def test_an_archive_is_verified_or_says_that_it_is_not(weekend, archive, tmp_path):
    assert "origin is not verified" in run("report", archive).stderr
    assert "not verified" not in tapmesh("report", archive, "--root", weekend.root)
    foreign = Venue("Another").device("Gate", Role.GATEWAY).write_directory(tmp_path / "foreign")
    assert "another venue" in tapmesh("report", archive, "--root", foreign / "root.pem", code=3)

    data = bytearray(archive.read_bytes())
    with ZipFile(archive) as members:
        data[members.infolist()[1].header_offset - 1] ^= 1
    (tmp_path / "damaged.zip").write_bytes(data)
    assert "changed or damaged" in tapmesh("settlement", "takings", tmp_path / "damaged.zip", code=3)


def test_an_archive_lists_cashiers_by_number(weekend, archive):
    assert "Ada, Stall" in tapmesh("settlement", "takings", weekend.replica())
    assert "Cashier 1, Stall" in tapmesh("settlement", "takings", archive)
    assert list(documents("report", archive, "--of", "Stall")[0]["cashiers"]) == ["Cashier 1"]


def test_a_receipt_after_a_restart_stays_in_the_night_of_its_tap(tmp_path):
    event = Weekend(tmp_path)
    tap = event.band.sell(event.stall.log, 250)
    event.stall.log = event.open(event.stall.log.device, night=3)
    event.stall.sell([line(250)], by_tap(tap))
    for night, sales_minor in (("2", 1650), ("3", 0)):
        (takings,) = documents("settlement", "takings", event.upload(), "--night", night)
        assert sum(product["gross_minor"] for product in takings["products"]) == sales_minor
        assert (
            json.loads(run("night", event.ledger, "--night", night, "--json").stdout)["money"]["in_ledger_minor"]
            == sales_minor
        )


def test_registers_with_one_name_are_told_apart(tmp_path):
    event = ClosingNight(tmp_path)
    spare = event.venue.device("Bar F", Role.READER, Role.TILL)
    event.band.sell(event.open(spare), 200)
    days = documents("report", event.upload(), "--of", "Bar F")
    assert sorted(day["unitemised_minor"] for day in days) == [200, 1500]
    for command in (("report",), ("settlement", "takings")):
        assert f"Bar F ({spare.certificate.fingerprint[:4]})" in tapmesh(*command, event.ledger)
