"""An event that a released version stored opens whole, and continues with this version. See `make_event.py`."""

import gzip
import json
from copy import replace
from pathlib import Path
from urllib.request import urlopen

import psycopg
import pytest

from gateway.fiscal.export import check_export
from gateway.fiscal.outbox import open_outbox, open_outbox_read_only
from mesh.shell.identity.keys import load_identity
from tests.ondisk.figures import assert_same_json
from tests.support.processes.deployment import use_database
from tests.support.processes.event import phone_address, unpack_event
from tests.support.processes.programs import eventually
from tests.support.releases import PREVIOUS_RELEASE
from tests.support.settlement.postgres import postgres

LATER_RELEASES = ("73e99c44", "183df5ac", "b224908f", "ee4fa9aa", "457151c3", "535a43f4", "6b6ee71b", "522575ca")
"""These also stored fiscal exports, and itemised sales in their backend."""


@pytest.fixture(params=["68aeeda", *LATER_RELEASES])
def event(request, tmp_path):
    with unpack_event(request.param, tmp_path) as unpacked:
        yield unpacked


def test_previous_release_is_recorded_at_its_final_commit():
    assert PREVIOUS_RELEASE in LATER_RELEASES, f"Run `python -m tests.ondisk.make_event {PREVIOUS_RELEASE}`"


def test_reports_are_those_of_the_released_version(event):
    for command, device, recorded in json.loads((event.directory / "reports.json").read_bytes()):
        if command == "settlement show" and "vouchers_minor" not in recorded[0]["sold"][0]:
            # 0.1b left out a voucher of 6.00, and cash sales of 20.80 less a refund of 6.00.
            recorded[0]["sold"][0]["owed_minor"] += 600
            recorded[0]["cash"][0]["box_minor"] += 1480
        assert_same_json(event.report(command, device), recorded, command)
    event.run("settlement", "verify", "--dir", event.directory / "settlement")


@pytest.mark.full
@pytest.mark.parametrize(("event", "version"), [("68aeeda", 1)], indirect=["event"])
def test_postgres_ledger_opens_whole_and_continues(event, database_address, version):
    home = event.directory / "settlement"
    dump = Path(__file__).parent / "postgres_ledgers" / f"{version}.sql.gz"
    with psycopg.connect(database_address, autocommit=True) as connection:
        connection.execute(gzip.decompress(dump.read_bytes()))
    for name in ("settlement.db", "fiscal-marks.db"):
        for file in home.glob(f"{name}*"):
            file.unlink()
    use_database(home, database_address)
    test_reports_are_those_of_the_released_version(event)
    test_open_day_continues_and_new_sales_are_settled_and_acknowledged(event)


def test_fiscal_store_is_upgraded_and_keeps_its_sales(event):
    directory = event.directory / "settlement"
    with open_outbox_read_only(directory) as outbox:
        stored = outbox.systems(), outbox.sales(), outbox.requests()
    assert [sale.receipt for sale in stored[1] if sale.record] == [1, 2, 3, 4, 5, 6, 7]
    rejected = replace(stored[1][-1], nonce=bytes(16), record="", rejection="a reason", copy=1)
    with open_outbox(directory) as outbox:
        assert (outbox.systems(), outbox.sales(), outbox.requests()) == stored
        outbox.save_chain(stored[0][0].chain, [rejected])
    with open_outbox(directory) as outbox:
        assert outbox.sales() == [*stored[1], rejected]


@pytest.mark.parametrize("event", LATER_RELEASES, indirect=True)
def test_fiscal_exports_pass(event):
    root = load_identity(event.directory / "settlement").root
    for archive_format in (2, 3):
        summary = check_export((event.directory / f"fiscal-{archive_format}.zip").read_bytes(), root)
        assert (summary.sales, summary.declared, summary.recovered) == (7, 7, 0)


def test_parcels_left_on_a_phone_deliver_every_log(event):
    for replica in (event.directory / "gateway").glob("replica.db*"):
        replica.unlink()
    node, _ = event.start("node", "gateway", "--no-mdns", "--listen=127.0.0.1:0", "--phones", "127.0.0.1:0")
    address = phone_address(node)
    for parcel in sorted((event.directory / "parcels").iterdir()):
        with urlopen(f"{address}/parcel/{parcel.name}", parcel.read_bytes()) as response:
            assert response.status == 204
    delivered = {log["log"]: log["heads"] for log in event.report("log ls", "gateway")}
    expected = {log["log"]: log for log in event.report("log ls", "bar")}
    for parcel in (event.directory / "parcels").iterdir():
        log_id, _, last_seq, _ = parcel.name.split(".")
        assert delivered[log_id][0]["seq"] >= int(last_seq)
    # A bar may write a heartbeat after the phone has left.
    assert all(delivered[log_id] == log["heads"] or log["lane"] == "TELEMETRY" for log_id, log in expected.items())


def test_open_day_continues_and_new_sales_are_settled_and_acknowledged(event):
    event.switch_rules()
    event.open()
    event.type("status", "status")  # The reader loads its fiscal state after `ready`, but before it takes input.
    assert json.loads(event.run("status", event.directory / "bar", "--json"))["fiscal"]["sent_receipt"] == 7
    assert event.tap("order beer", "ntag213") == 2000 - 600 - 600
    assert event.tap("order fries", "ntag424") == 2000 - 600 - 440
    used, unused = event.vouchers()
    event.type("order beer")
    assert event.type(f"voucher {used}")["notice"] == "voucher_used"
    assert event.type(f"voucher {unused}", "paid")["receipt"] == 10
    closed = event.type("count 54.40", "report")
    assert (closed["z"], closed["drawer"]["expected_minor"], list(closed["cashiers"])) == (2, 5440, ["Anna"])
    event.wait_until_settled()
    (ledger,), (stock,) = (event.report(f"settlement {name}", "settlement") for name in ("show", "stock"))
    assert (ledger["sales_minor"], ledger["balanced"], stock["stock"][0]["left"]) == (1200 + 1040, True, 18)


@pytest.mark.full
def test_backend_table_keeps_its_rows_and_receives_new_ones(event, require_program):
    with postgres(require_program) as backend:
        backend.execute((event.directory / "backend.sql").read_text(encoding="utf-8"))
        recorded = set(backend.execute("SELECT * FROM tapmesh_tap"))
        assert len(recorded) == 4
        event.switch_rules()
        event.open(backend.address())
        event.tap("order beer", "ntag213")
        eventually(lambda: backend.execute("SELECT sum(amount) FROM tapmesh_tap WHERE account = 'sales'") == [(1800,)])
        eventually(lambda: not backend.execute("SELECT 1 FROM tapmesh_tap WHERE venue_id IS NULL"))
        venue_id = load_identity(event.directory / "gateway").root.venue_id.hex()
        with_venue = {row if row[-1] == venue_id else (*row, venue_id) for row in recorded}
        assert with_venue < set(backend.execute("SELECT * FROM tapmesh_tap"))


@pytest.mark.full
@pytest.mark.parametrize("event", LATER_RELEASES, indirect=True)
def test_backend_keeps_its_itemised_sales_and_receives_new_ones(event, require_program):
    with postgres(require_program) as backend:
        backend.execute((event.directory / "backend.sql").read_text(encoding="utf-8"))
        recorded = set(backend.execute("SELECT s::text FROM tapmesh_sale s WHERE venue_id IS NOT NULL"))
        assert len(recorded) == 7
        event.switch_rules()
        event.open(f"sales+{backend.address()}")
        event.tap("order beer", "ntag213")
        eventually(lambda: backend.execute("SELECT count(*) FROM tapmesh_sale") == [(8,)])
        assert recorded < set(backend.execute("SELECT s::text FROM tapmesh_sale s"))
