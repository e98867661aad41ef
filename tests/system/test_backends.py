"""End-to-end webhook delivery from gateways and readers to the example receiver in docs/administration/backends.md."""

import json
import shutil
from collections import Counter
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

import pytest

from gateway.backends.local_ledger import LOCAL_LEDGER_FILE
from gateway.backends.secret import SECRET_FILE
from mesh.core.kinds import Role
from tests.support.backends.example_receiver import BAR, Bar, Shop, reserved_port, shop
from tests.support.backends.gateway import gateway, secret_of, until_delivered
from tests.support.devices.replicas import damage_entries
from tests.support.hardware.nfc_reader import band, outcome, venue
from tests.support.hardware.nfc_reader import bar as reader_bar
from tests.support.processes.commands import GATEWAY, NODE, SETTLEMENT, STATUS
from tests.support.processes.deployment import Reader, enrol, ledger_report
from tests.support.processes.nodes import LOOPBACK, Enrolled, own_venue, until_in_sync
from tests.support.processes.programs import Program, run, unwrap

__all__ = ["band", "reader_bar", "venue"]


@pytest.fixture
def seller(tmp_path: Path) -> Bar:
    seller = Bar(own_venue(), tmp_path)
    seller.open_event()
    return seller


def until_has(program: Program, backend: Shop, accounts: Counter[str]) -> None:
    """Wait until the backend's totals match."""
    while not any(line["event"] == "told" for line in program.seen) or backend.accounts() != accounts:
        assert program.until("told")["upstream"] == backend.address


@pytest.mark.full
@pytest.mark.proves("C7")
def test_example_receiver_stores_each_tap_once_despite_kills_and_resends(seller: Bar, tmp_path: Path) -> None:
    seller.sell(bands=20, sales=10)
    with shop(tmp_path, secret_of(seller.directory)) as backend, gateway(seller, backend.address) as program:
        program.until("unreachable")
        backend.open()
        for _ in range(3):
            program.until("told")
            backend.kill()
            backend.open()
            program.type("resend")
        assert until_delivered(program) >= 20 * 12
        assert backend.accounts() == seller.expected
        sold, cash, left = backend.sums_of_the_page()
        assert (sold, cash) == ({BAR: seller.expected["sales"]}, {BAR: seller.expected["cash"]})
        assert set(left.values()) == {10_000 - 9 * 100}


@pytest.mark.full
def test_maintenance_page_is_reported_in_the_log_and_the_status(seller: Bar) -> None:
    class MaintenancePage(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["content-length"]))
            self.wfile.write(b"HTTP/1.0 200 OK\r\ncontent-type: text/html\r\n\r\n<p>Back soon")

    seller.sell(bands=1, sales=1)
    with HTTPServer(("127.0.0.1", 0), MaintenancePage) as server, ExitStack() as stack:
        Thread(target=server.serve_forever).start()
        stack.callback(server.shutdown)
        program = stack.enter_context(gateway(seller, f"json+http://ana:hunter2@127.0.0.1:{server.server_port}/taps"))
        program.until("told")
        log, status = json.dumps(program.seen), unwrap(run(STATUS, seller.directory).stdout)
    for output in (log, status):
        assert "web page" in output and "tapmesh gateway resend" in output and "hunter2" not in output


@pytest.mark.full
def test_backend_outage_is_reported_by_name_and_blocks_no_other(seller: Bar, tmp_path: Path) -> None:
    seller.sell(bands=2, sales=3)
    with shop(tmp_path, secret_of(seller.directory)) as backend, reserved_port() as port:
        nobody, service = f"json+http://127.0.0.1:{port}/taps?key=hunter2", f"https://127.0.0.1:{port}"
        backend.open()
        with gateway(seller, service, nobody, backend.address) as program:
            until_has(program, backend, seller.expected)
            shown = run(STATUS, seller.directory)
            status = program.request("status", "status")
            program.quit()
            assert "hunter2" not in json.dumps(program.seen)
        named = {one["upstream"]: (one["reached"], one["remaining"] > 0) for one in status["upstreams"]}
        assert named == {
            service: (False, True),
            nobody.partition("?")[0]: (False, True),
            backend.address: (True, False),
        }
        assert f"Upstream: 0 to upload, {backend.address}" in shown.stdout
        # Asked from outside, while nothing runs: the next start tells everything again.
        early = run(GATEWAY, "resend", "--dir", seller.directory, "--since", "2999-01-01 04:00+02:00")
        assert early.returncode and "is in the future" in unwrap(early.stderr)
        again = run(GATEWAY, "resend", "--dir", seller.directory, "--upstream", backend.address)
        assert (again.returncode, backend.address in again.stdout) == (0, True)
        with gateway(seller, backend.address) as program:
            assert until_delivered(program) >= 2 * 5
        assert backend.accounts() == seller.expected


@pytest.mark.soak
def test_two_devices_deliver_to_one_backend_and_one_fails(tmp_path: Path) -> None:
    made = own_venue()
    dies, stays = Bar(made, tmp_path, "dies"), Bar(made, tmp_path, "stays")
    for number, seller in enumerate((dies, stays)):
        if number == 0:
            seller.open_event()
        seller.sell(bands=10, sales=20)
    secret = secret_of(dies.directory)
    shutil.copy(dies.directory / SECRET_FILE, stays.directory / SECRET_FILE)
    with shop(tmp_path, secret) as backend:
        backend.open()
        with gateway(dies, backend.address) as first:
            peer = f"127.0.0.1:{first.until('ready')['port']}"
            with gateway(stays, backend.address, peer=peer) as second:
                for program in (first, second):
                    program.until("told")
                    backend.kill()
                    backend.open()
                if not any(line["event"] == "in_step" for line in second.seen):
                    until_in_sync(second, "dies")
                first.kill()
                until_has(second, backend, dies.expected + stays.expected)


@pytest.mark.full
def test_unwritable_local_ledger_is_not_fatal_and_a_damaged_one_is_recreated(seller: Bar, tmp_path: Path) -> None:
    seller.sell(bands=1, sales=2)
    books = seller.directory / LOCAL_LEDGER_FILE
    books.mkdir()
    with shop(tmp_path, secret_of(seller.directory)) as backend:
        backend.open()
        with gateway(seller, backend.address) as program:
            assert "failed and will be reopened" in program.until("unreachable")["text"]
            status = program.request("status", "status")
            assert status["reached"] is False and status["remaining"] >= 4
            program.quit()
        books.rmdir()
        books.write_bytes(b"this is no database" * 1000)
        with gateway(seller, backend.address) as program:
            until_has(program, backend, seller.expected)


@pytest.mark.proves("S1.13", "S2.5")
@pytest.mark.full
def test_reader_with_an_upstream_settles_its_offline_sales(
    venue: Path, reader_bar: Reader, band: Path, tmp_path: Path
) -> None:
    office = enrol(venue, "Settlement", "settlement", directory=tmp_path / "settlement")
    with shop(tmp_path, secret_of(reader_bar.directory)) as backend:
        with reserved_port() as port:
            reader = reader_bar.start("--upstream", f"https://127.0.0.1:{port}", "--upstream", backend.address)
            reader.type("topup 20.00")
            reader_bar.present(band)
            assert outcome(reader)["event"] == "green"
            reader_bar.present_again(band)
            reader.type("sale 6.50")
            assert outcome(reader)["event"] == "green"
        # The phone with the hotspot comes by.
        backend.open()
        with Program(SETTLEMENT, "run", "--dir", office, "--listen", f"127.0.0.1:{port}", "--json"):
            while reader.until("forwarded")["remaining"]:
                pass
        until_has(reader, backend, Counter(cash=2000, sales=650))
    assert ledger_report(office)["sales_minor"] == 650


def test_invalid_upstream_prevents_reader_startup(seller: Bar) -> None:
    done = run(NODE, "run", "--dir", seller.directory, *LOOPBACK, "--upstream", "shop.example")
    assert done.returncode == 2
    assert "is not a supported upstream" in unwrap(done.stderr)
    assert "READY" not in done.stdout


@pytest.mark.full
def test_gateway_reports_a_damaged_log_and_settles_the_others(seller: Bar, tmp_path: Path) -> None:
    seller.append((999, b"damaged later"), (999, b"last"))
    seller.sell(bands=1, sales=2)
    service = Enrolled(seller.venue, tmp_path, "Settlement", Role.SETTLEMENT)
    with ExitStack() as stack:
        with reserved_port() as port:
            program = stack.enter_context(gateway(seller, f"https://127.0.0.1:{port}"))
            program.until("unreachable")
            damage_entries(seller.directory / "own.db", b"damaged later")
        stack.enter_context(
            Program(SETTLEMENT, "run", "--dir", service.directory, "--listen", f"127.0.0.1:{port}", "--json")
        )
        while program.until("forwarded")["remaining"]:
            pass
        warnings = json.loads(run(STATUS, "--dir", seller.directory, "--json").stdout)["warnings"]
        assert "store_damaged" in [warning["code"] for warning in warnings]
        assert len(program.request("status", "status")["refused"]) == 1
        program.quit()
