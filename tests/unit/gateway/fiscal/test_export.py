"""The archive for the tax office: perpetual totals, and the sales that count as declared."""

import csv
import json
import zipfile
from contextlib import closing
from io import BytesIO

import pytest

from gateway.fiscal.export import BadExport, build_export, check_export
from gateway.fiscal.outbox import ProcessedSale, open_outbox
from gateway.fiscal.state import Chain
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import DATABASE_FILE
from gateway.settlement_api import OfferedBatch
from mesh.core.certificate import parse_venue_root
from mesh.core.kinds import Kind, Role
from mesh.payments.entries.sale import Order, SaleBody
from tests.support.factory import NOON_MS, LogWriter, Venue
from tests.support.processes.event import unpack_event
from tests.support.register.money_log import cash, line

DAY_MS = 86_400_000
ACCEPTED = {"content": {"id": "r", "state": "COMPLETED", "journal": {"signature": "s"}}}
REJECTED = {"content": {**ACCEPTED["content"], "state": "REJECTED"}}


class Books:
    def __init__(self, directory):
        self.directory, self.venue, self.logs = directory, Venue(), []

    def register(self, name):
        self.logs.append(LogWriter(self.venue.device(name, Role.READER)))
        return self.logs[-1]

    def sell(self, log, amount, after_ms=0):
        number = log.head_seq + 1
        sale = SaleBody(number, number.to_bytes(16), Order(b"", 0, 0, 0, (line(amount, 2000),)), (cash(amount),))
        log.time_ms = NOON_MS + after_ms
        log.append(Kind.SALE, sale.encode())

    def export(self, processed=(), **options):
        with closing(SqliteLedger(self.directory / DATABASE_FILE, self.venue.root)) as ledger:
            for log in self.logs:
                ledger.accept([OfferedBatch(*item) for item in log.runs()])
        with open_outbox(self.directory) as outbox:
            outbox.save_chain(Chain("system"), processed)
            return build_export(self.directory, self.venue.root, outbox, "Europe/Paris", NOON_MS, **options)


@pytest.fixture
def books(tmp_path):
    return Books(tmp_path)


def table(archive, name, delimiter=","):
    with zipfile.ZipFile(BytesIO(archive)) as file:
        return list(csv.DictReader(file.read(name).decode("utf-8-sig").splitlines(), delimiter=delimiter))


def with_file(archive, name, text):
    buffer = BytesIO()
    with zipfile.ZipFile(BytesIO(archive)) as old, zipfile.ZipFile(buffer, "w") as new:
        for member in old.namelist():
            new.writestr(member, text if member == name else old.read(member))
    return buffer.getvalue()


def request(log, seq, status, answer, step=1, **metadata):
    body = json.dumps({"metadata": {"entry": f"{log.log_id.hex()}/{seq}/{step}", **metadata}})
    return json.dumps({"body": body, "status": status, "answer": status and json.dumps(answer)})


@pytest.mark.parametrize("order", [1, -1], ids=["enrolled in order", "enrolled in reverse"])
def test_perpetual_totals_run_on_across_certificates(books, order):
    old, new = [books.register("Bar A"), books.register("bar a")][::order]
    for log, amount, after_ms in ((old, 1200, 0), (old, 500, DAY_MS), (new, 700, DAY_MS + 1), (old, -200, DAY_MS + 2)):
        books.sell(log, amount, after_ms)
    books.sell(new, 100, 2 * DAY_MS)
    books.sell(books.register("Bar B"), 900)
    archive = books.export()
    assert [list(row.values())[-2:] for row in table(archive, "closings.csv")] == [
        *(["12.00", "12.00"], ["15.00", "19.00"], ["22.00", "26.00"], ["23.00", "27.00"]),  # Three days.
        *(["15.00", "19.00"], ["23.00", "27.00"]) * 2,  # The month and the year.
        *(["9.00", "9.00"],) * 3,
    ]
    assert check_export(archive, books.venue.root).sales == 6


def test_archive_of_a_released_version_still_passes(tmp_path):
    """0.1b kept a separate perpetual total for each of two registers named "=Bar", which each sold 12.00."""
    unpack_event("68aeeda-export", tmp_path)
    archive = (tmp_path / "export.zip").read_bytes()
    assert {row["perpetual total"] for row in table(archive, "closings.csv")} == {"12.00"}
    assert check_export(archive, parse_venue_root((tmp_path / "root.der").read_bytes())).sales == 2


def test_only_accepted_transactions_count_as_declared(books):
    log = books.register("Bar A")
    for _ in range(9):
        books.sell(log, 100)
    requests = [
        request(log, 1, 200, ACCEPTED),
        request(log, 2, 200, REJECTED),
        request(log, 3, 400, {"content": {"code": "E_BAD_REQUEST"}}),
        request(log, 3, 200, ACCEPTED, rejected="400"),
        request(log, 4, 200, ACCEPTED, step=0),
        request(log, 5, 200, None),  # A captive portal's page.
        request(log, 6, None, None),
        *(request(log, 7, 200, ACCEPTED), request(log, 7, 200, ACCEPTED, rejected="FAILED later")),
        *(request(log, 8, 200, ACCEPTED, rejected="400"), request(log, 8, 200, ACCEPTED)),
    ]
    known = [ProcessedSale(bytes([seq]), 1, log.log_id, seq, seq, "system", "record", 0) for seq in (1, 8, 9)]
    summary = check_export(with_file(books.export(known), "records.jsonl", "\n".join(requests)), books.venue.root)
    assert (summary.sales, summary.declared, summary.recovered) == (9, 2, 1)


def test_undeclared_sales_are_listed_with_their_reason_and_without_copies(books):
    outcomes = [("record", "", 0), ("", "=400: bad", 0), ("", "", 0), ("", "400: bad copy", 1), ("record", "", 2)]
    archive = books.export(
        [
            ProcessedSale(bytes([number]), 1, bytes(16), number, number, "system", record, NOON_MS, rejection, copy)
            for number, (record, rejection, copy) in enumerate(outcomes, 1)
        ]
    )
    left = table(archive, "left.csv")
    assert [(row["receipt"], row["rejection"]) for row in left] == [("2", "'=400: bad"), ("3", "")]
    assert [(row["receipt"], row["record"]) for row in table(archive, "declared.csv")] == [("1", "record")]


def test_register_name_is_not_a_formula(books):
    books.sell(books.register("=Bar"), -100)
    archive = books.export()
    for name in ("sales.csv", "closings.csv"):
        assert {(row["register"], row["with VAT"]) for row in table(archive, name)} == {("'=Bar", "-1.00")}


def test_archive_with_decimal_commas_passes_and_detects_changes(books):
    log = books.register("1.5")
    books.sell(log, -150)
    known = [ProcessedSale(b"1", 1, log.log_id, 1, 1, "system", "record", 0)]
    archive = books.export(known, decimal_comma=True)
    for name in ("sales.csv", "closings.csv"):
        assert {(row["register"], row["with VAT"]) for row in table(archive, name, ";")} == {("'1.5", "-1,50")}
    assert check_export(archive, books.venue.root).recovered == 1
    with zipfile.ZipFile(BytesIO(archive)) as file:
        changed = file.read("sales.csv").replace(b"-1,50", b"-1,40")
    with pytest.raises(BadExport, match="does not match"):
        check_export(with_file(archive, "sales.csv", changed), books.venue.root)


@pytest.mark.parametrize(("register", "cell", "archive_format"), [("=Bar", "'=Bar", 2), ("007", "'007", 3)])
def test_archive_has_the_oldest_format_that_keeps_its_names(books, register, cell, archive_format):
    books.sell(books.register(register), 100)
    archive = books.export()
    with zipfile.ZipFile(BytesIO(archive)) as file:
        assert json.loads(file.read("about.json"))["format"] == archive_format
    assert [row["register"] for row in table(archive, "sales.csv")] == [cell]
    assert check_export(archive, books.venue.root).sales == 1


@pytest.mark.parametrize(
    ("name", "text", "error"),
    [
        ("about.json", '{"format": 4, "time_zone": "UTC"}', "unknown format"),
        ("about.json", "[]", "not a complete archive"),
        ("records.jsonl", '{"body": "{}"}', "not a complete archive"),
        ("declared.csv", "a\nb", "not a complete archive"),
    ],
)
def test_malformed_archive_is_refused(books, name, text, error):
    with pytest.raises(BadExport, match=error):
        check_export(with_file(books.export(), name, text), books.venue.root)
