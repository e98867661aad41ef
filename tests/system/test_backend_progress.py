"""Two sites deliver to a webhook receiver and a PostgreSQL table. Each has every sale, or the report says what not."""

import json
import shutil
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import trio
from standardwebhooks import Webhook

from gateway.settlement.api import backend_metrics
from mesh.payments.service.night import read_night
from tests.support.backends.gateway import secret_of
from tests.support.network.metrics import METRICS, until_metric
from tests.support.night.commands import count_and_close, night
from tests.support.office import running_office
from tests.support.processes.commands import GATEWAY, TAPMESH, VENUE
from tests.support.processes.deployment import (
    HOST,
    Reader,
    create_office,
    enrol,
    load_bootstrap_bundle,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
    stop,
)
from tests.support.processes.programs import eventually, run, run_ok, unwrap
from tests.support.settlement.postgres import postgres

REJECTED_MINOR = 1300
LOCAL = ("--no-mdns", "--interface", HOST)
SLOW_TRIGGER = """
CREATE FUNCTION dawdle() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(2); RETURN NEW; END';
CREATE TRIGGER dawdle BEFORE INSERT ON tapmesh_sale FOR EACH ROW EXECUTE FUNCTION dawdle()"""


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        shop = self.server
        body = self.rfile.read(int(self.headers["content-length"]))
        sales = {
            sale["sale"]: sale["total"] for sale in Webhook(shop.secret).verify(body, self.headers).get("sales", ())
        }
        if shop.fault == "slow":
            time.sleep(2 * len(sales))
        if shop.fault == "failing":
            self.send_response(500)
            self.send_header("retry-after", "3600")  # Only "Retry now" ends this pause in time.
        elif shop.fault == "rejecting" and REJECTED_MINOR in sales.values():
            self.send_response(422)
        else:
            shop.sales.update(sales)
            self.send_response(200)
        self.end_headers()
        self.wfile.write(b"private-response")

    def log_message(self, *arguments):
        pass


class Festival:
    """The sites North and South have a bar and a gateway each, and share only the ledger."""

    def __init__(self, directory, stack, database):
        self.stack = stack
        self.database = database
        self.office = create_office(directory / "event")
        self.ledger = enrol(self.office, "Ledger", "settlement")
        self.gates = {site: enrol(self.office, site, "gateway") for site in ("North", "South")}
        self.bars = {site: Reader(enrol(self.office, f"{site} Bar", "reader"), stack) for site in self.gates}
        self.service = stack.enter_context(start_settlement(self.ledger, METRICS))
        self.port = port_of(self.service)
        run_ok(VENUE, "edit", "--venue", self.office, "--ledger", f"https://{HOST}:{self.port}")
        load_bootstrap_bundle(self.office, *self.gates.values(), *(bar.directory for bar in self.bars.values()))
        self.shop = stack.enter_context(ThreadingHTTPServer((HOST, 0), Receiver))
        self.shop.fault = None
        self.shop.sales = {}
        self.shop.secret = secret_of(self.gates["North"])
        threading.Thread(target=self.shop.serve_forever, daemon=True).start()
        stack.callback(self.shop.shutdown)
        self.host = f"{HOST}:{self.shop.server_port}"
        self.programs = {}
        self.sold = []

    def manage(self, *words):
        return run_ok(VENUE, *words, "--venue", self.office, *LOCAL)

    def open(self, delivering, *options, prefix="sales+"):
        self.addresses = [
            f"{prefix}json+http://user:private-password@{self.host}/private-path",
            prefix + self.database.address(),
        ]
        for site, bar in self.bars.items():
            self.start_gateway(site, *options, delivers=site in delivering)
            bar.start(peer_option(self.programs[site]), *options, nfc=False)
            bar.request("float 100")
        self.sell(500)

    def start_gateway(self, site, *options, delivers=True):
        """Follow the manual's procedure for a takeover."""
        secret = self.gates[site] / "webhook-secret"
        secret.write_text(self.shop.secret, encoding="ascii")
        secret.chmod(0o600)
        backends = [f"--upstream={address}" for address in self.addresses if delivers]
        self.programs[site] = self.stack.enter_context(start_gateway(self.gates[site], self.port, *backends, *options))

    def sell(self, amount_minor, times=1):
        for bar in times * list(self.bars.values()):
            bar.request(f"sale {amount_minor / 100:.2f}")
            bar.request("cash", "paid")
            self.sold.append(amount_minor)
        eventually(lambda: read_night(self.ledger).money.in_ledger_minor == sum(self.sold))

    def until(self, **expected):
        """Wait until both rows have these fields."""

        def read_fields():
            return [{name: getattr(row, name) for name in expected} for row in read_night(self.ledger).backends]

        eventually(lambda: read_fields() == [expected, expected])

    def until_complete(self, state="up_to_date"):
        self.until(state=state)
        assert sorted(self.shop.sales.values()) == sorted(self.sold)
        assert sorted(total for (total,) in self.database.execute("SELECT total FROM tapmesh_sale")) == sorted(
            self.sold
        )

    def reject(self):
        self.shop.fault = "rejecting"
        self.database.execute(f"ALTER TABLE tapmesh_sale ADD CONSTRAINT unlucky CHECK (total <> {REJECTED_MINOR})")
        self.sell(REJECTED_MINOR)
        self.until(state="behind", rejected_count=2)

    def fail(self):
        self.shop.fault = "failing"
        self.database.stop()
        self.sell(700)
        self.until(state="behind", unconfirmed=2, bars=("North Bar", "South Bar"))
        eventually(lambda: read_night(self.ledger).backends[0].failure == "HTTP 500")

    def repair(self):
        if self.shop.fault == "failing":
            self.database.start()
        self.database.execute(
            "ALTER TABLE tapmesh_sale DROP CONSTRAINT IF EXISTS unlucky", "DROP FUNCTION IF EXISTS dawdle CASCADE"
        )
        self.shop.fault = None

    def replace_north(self):
        """North's gateway breaks, and South's takes over."""
        self.programs["North"].kill()
        shutil.rmtree(self.gates["North"])
        stop(self.programs["South"])
        self.sell(900)
        self.until(unconfirmed=2)
        self.start_gateway("South")
        self.until_complete()


@pytest.fixture
def festival(tmp_path, stack, require_program):
    return Festival(tmp_path, stack, stack.enter_context(postgres(require_program)))


@pytest.mark.full
def test_rejections_and_outages_are_shown_and_repaired_and_another_gateway_takes_over(festival):
    festival.open(["North"])
    festival.until_complete()
    north = festival.gates["North"]
    festival.reject()
    letters = run_ok(GATEWAY, "dead-letters", "--dir", north)
    assert all(text in letters for text in ("EUR 13.00 at South Bar", "private-response", '"total":1300'))
    festival.fail()
    assert "returned 500" in unwrap(run(TAPMESH, "status", "--dir", north).stdout)
    for bar in festival.bars.values():
        count_and_close(bar, 125)
    eventually(lambda: read_night(festival.ledger).is_complete)
    report = night(festival.ledger)
    assert "backend_behind" in {problem["code"] for problem in report["problems"]}
    assert "private-" not in json.dumps(report)
    assert not any(b"private-" in path.read_bytes() for path in north.glob("own.db*"))
    assert backend_metrics.BEHIND.sample(True, festival.host, report["backends"][0]["id"]) in trio.run(
        backend_metrics.read_samples, festival.ledger
    )

    with running_office(festival.office) as browser:
        browser.wait_for("/closing", "The backend PostgreSQL lacks up to 2 taps and sales")
        overview = browser.get("/").text
        assert "HTTP 500. Delivered by North" in overview
        assert "North cannot deliver" not in overview and "which keeps retrying" not in overview
        page = browser.wait_for("/backends", "South Bar 13.00")
        festival.repair()
        for row in report["backends"]:
            browser.submit(page, "/backends/retry", backend=row["id"])
        festival.until_complete()

        stop(festival.programs["North"])
        festival.start_gateway("North", delivers=False)
        page = browser.wait_for("/backends", "nobody (was North)")
        browser.confirm(browser.submit(page, "/backends/remove", backend=festival.host))
        eventually(lambda: [row.name for row in read_night(festival.ledger).backends] == ["PostgreSQL"])
    stop(festival.programs["South"])
    festival.start_gateway("South")
    festival.until(delivered_by=("South",))
    festival.until_complete()
    assert night(festival.ledger)["is_complete"]


@pytest.mark.soak
@pytest.mark.parametrize(
    ("delivering", "options", "prefix", "state"),
    [
        pytest.param(["North"], [], "sales+", "up_to_date", id="single"),
        pytest.param(["North", "South"], [], "accounts+sales+", "up_to_date", id="redundant"),
        pytest.param(["North", "South"], ["--metered"], "sales+", "delivered_in_parts", id="metered"),
    ],
)
def test_every_fault_with_each_gateway_setting(festival, delivering, options, prefix, state):
    festival.open(delivering, *options, prefix=prefix)
    festival.until_complete(state)
    festival.reject()
    festival.fail()
    festival.repair()
    festival.manage("retry-backend", festival.host)
    festival.manage("retry-backend", "PostgreSQL")
    festival.until_complete(state)

    festival.shop.fault = "slow"
    festival.database.execute(SLOW_TRIGGER)
    festival.sell(100, times=60)
    festival.until(state="behind")
    festival.repair()
    for site in delivering:
        run_ok(GATEWAY, "retry", "--dir", festival.gates[site])
    festival.until_complete(state)
    until_metric(festival.service, "tapmesh_backend_deliverers", len(delivering), backend="PostgreSQL")
    festival.replace_north()


@pytest.mark.soak
def test_lone_metered_gateway_then_a_restored_gateway_and_a_restored_receiver(festival, tmp_path):
    north = festival.gates["North"]
    backup = shutil.copytree(north, tmp_path / "backup")
    festival.open(["North"], "--metered")
    festival.until(unconfirmed=1, bars=("South Bar",))
    refusal = run(VENUE, "remove-backend", "PostgreSQL", "--venue", festival.office, *LOCAL)
    assert "still gets deliveries from North" in unwrap(refusal.stderr)
    stop(festival.programs["North"])
    shutil.rmtree(north)
    backup.rename(north)
    festival.start_gateway("North")
    festival.until_complete()

    festival.shop.sales.clear()
    festival.shop.fault = "failing"
    festival.database.stop()
    run_ok(GATEWAY, "resend", "--dir", north)
    festival.until(state="behind", unconfirmed=2, delivered_by=("North",))
    festival.repair()
    run_ok(GATEWAY, "resend", "--dir", north)
    festival.until_complete()


@pytest.mark.soak
def test_steady_sales_raise_no_alarm_and_a_delivering_bar_stays_closed(festival):
    festival.open([])
    bar = festival.bars["North"]
    stop(bar.program)
    shutil.copy(festival.gates["North"] / "webhook-secret", bar.directory)
    backends = [f"--upstream={address}" for address in festival.addresses]
    bar.start(peer_option(festival.programs["North"]), *backends, nfc=False)
    festival.until_complete()
    for _ in range(60):
        festival.sell(100)
        assert not [problem for problem in read_night(festival.ledger).problems if "backend" in problem.code]
    festival.until_complete()
    festival.fail()
    for bar in festival.bars.values():
        count_and_close(bar, 172)
    eventually(lambda: read_night(festival.ledger).is_complete)
    festival.repair()
    run_ok(GATEWAY, "retry", "--dir", festival.bars["North"].directory)
    festival.until_complete()
    assert night(festival.ledger)["is_complete"]
