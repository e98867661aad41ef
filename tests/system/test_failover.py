"""Three venues forward under load, through HAProxy to PostgreSQL, while services and the database primary fail.

Every program is real and runs the files in deploy/.
`pytest -s` prints the recovery times of docs/design/performance.md.
"""

import json
import shutil
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlencode

import pytest

from tests.support.network import load_balancer
from tests.support.processes.commands import SETTLEMENT
from tests.support.processes.daemons import Daemon
from tests.support.processes.deployment import enrol, ledger_report, peer_option, start_settlement
from tests.support.processes.programs import free_tcp_ports, run_ok
from tests.support.settlement.busy_venue import BusyVenue
from tests.support.settlement.cluster import DEPLOY, HOST, PatroniCluster, SynchronousPair, poll
from tests.support.settlement.uploader import PRICE_MINOR

TOTALS = ("taps", "cards", "accounts", "sales_minor", "balanced", "sold", "left", "cash", "conflicts", "set_aside")


def follow_new_sale(venue, since):
    """Follow a new sale to the ledger and its acknowledgement back. Return the seconds from `since` to each."""
    uploaded, times = venue.uploader.log.head_seq, {}
    venue.sell_to_wristband()
    bar = venue.bar_log()
    venue.wait_for(lambda: venue.uploader.acknowledged_seq > uploaded)
    times["upload acknowledged"] = time.monotonic() - since
    venue.wait_for(lambda: venue.is_stored(bar))
    times["bar's sale in the ledger"] = time.monotonic() - since
    venue.wait_for(lambda: venue.bar_log()["receipt_seq"] >= bar["head_seq"])
    times["acknowledged at the bar"] = time.monotonic() - since
    return times


def in_parallel(action, venues):
    with ThreadPoolExecutor() as threads:
        return list(threads.map(action, venues))


def survive(venues, fault, record_property):
    """Cause a fault, wait for every venue to recover, and check what had been acknowledged before it."""
    acknowledged = [venue.acknowledged() for venue in venues]
    started = time.monotonic()
    fault()
    times = in_parallel(lambda venue: follow_new_sale(venue, started), venues)
    slowest = {step: round(max(venue[step] for venue in times), 1) for step in times[0]}
    record_property(fault.__name__, slowest)
    print(fault.__name__, slowest)  # noqa: T201
    for venue, before in zip(venues, acknowledged, strict=True):
        stored = {log["log"]: max(head["seq"] for head in log["heads"]) for log in venue.ledger()["heads"]}
        assert all(0 < seq <= stored[log] for log, seq in before.items()), (before, stored)


def check_totals(venue):
    """Compare the ledger with the sales that were made, and with a SQLite ledger that receives the same entries."""
    venue.stop_selling()
    bar = venue.bar_log()
    poll(lambda: venue.bar_log()["receipt_seq"] == bar["head_seq"])
    report = venue.ledger()
    assert report["sales_minor"] == (venue.wristband_sales + venue.uploader.sales) * PRICE_MINOR
    assert sum(drawer["sales_minor"] for drawer in report["cash"]) == venue.cash_minor > 0
    assert report["balanced"] and not report["conflicts"]
    assert not venue.gateway.request("status", "status")["refused"]  # This also reads all its earlier events.
    gateway_epochs = {line["epoch"] for line in venue.gateway.seen if line["event"] == "reached"}
    assert venue.uploader.epochs == gateway_epochs == {report["epoch"]}
    assert "the ledger matches its entries" in run_ok(SETTLEMENT, "verify", "--dir", venue.directory / venue.active)

    venue.gateway.kill()
    with start_settlement(venue.original) as sqlite:
        address = sqlite.until("ready")["address"]
        venue.uploader.upload_everything(address)
        venue.start_gateway(venue.directory / "gate", address)
        poll(lambda: venue.is_stored(bar, address))
    assert (venue.original / "settlement.db").exists()
    expected = ledger_report(venue.original)
    assert {key: report[key] for key in TOTALS} == {key: expected[key] for key in TOTALS}


def metrics_address(program):
    return program.first("metrics")["address"].removeprefix("http://")


def start_prometheus(stack, program, directory, targets):
    """Start Prometheus with deploy/prometheus, and return a function that lists the instances that match a query."""
    shutil.copytree(DEPLOY / "prometheus", directory)
    (directory / "targets").mkdir(exist_ok=True)
    (directory / "targets" / "test.yml").write_text(json.dumps([{"targets": targets}]), encoding="utf-8")
    (port,) = free_tcp_ports(1)
    options = ("--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={HOST}:{port}")
    stack.enter_context(Daemon([program, *options], directory / "prometheus.log", as_root=True))

    def instances(query):
        with closing(HTTPConnection(HOST, port)) as connection:
            connection.request("GET", f"/api/v1/query?{urlencode({'query': query})}")
            return {series["metric"]["instance"] for series in json.load(connection.getresponse())["data"]["result"]}

    return instances


@pytest.mark.proves("C14")
@pytest.mark.parametrize(
    "cluster_type",
    [pytest.param(SynchronousPair, marks=pytest.mark.full), pytest.param(PatroniCluster, marks=pytest.mark.soak)],
)
def test_failovers_lose_and_duplicate_nothing(
    cluster_type, tmp_path, stack, require_program, monkeypatch, record_property
):
    monkeypatch.setattr(socket, "getaddrinfo", load_balancer.getaddrinfo)
    monkeypatch.setenv("no_proxy", "*")
    prometheus = require_program("prometheus")
    cluster = stack.enter_context(cluster_type(require_program))
    cluster.start()
    balancer = stack.enter_context(load_balancer.haproxy(require_program, tmp_path))
    venues = [stack.enter_context(BusyVenue(name, tmp_path, balancer)) for name in load_balancer.BACKENDS]
    in_parallel(lambda venue: venue.open(cluster.address()), venues)
    first = venues[0]
    # HAProxy has no backend for this gateway's upstream, so its backlog only grows.
    spare = enrol(first.office, "Stranded", "gateway")
    stranded = first.start_gateway(spare, balancer.url("unknown"), peer_option(first.gateway))
    programs = [program for venue in venues for program in (venue.gateway, *venue.services.values())]
    targets = [metrics_address(program) for program in (stranded, *programs)]
    instances = start_prometheus(stack, prometheus, tmp_path / "prometheus", targets)
    for venue in venues:
        venue.start_selling()
    in_parallel(lambda venue: follow_new_sale(venue, 0), venues)

    def kill_active_services():
        for venue in venues:
            venue.services[venue.active].kill()

    survive(venues, kill_active_services, record_property)
    for venue in venues:
        venue.services[venue.standby].until("ready")
        venue.active, venue.standby = venue.standby, venue.active
        venue.start_service(venue.standby).until("standby")

    def freeze_active_services():
        for venue in venues:
            venue.services[venue.active].process.send_signal(signal.SIGSTOP)

    survive(venues, freeze_active_services, record_property)
    for venue in venues:
        venue.services[venue.standby].until("ready")
        venue.active, venue.standby = venue.standby, venue.active

    def wake_frozen_services():
        for venue in venues:
            venue.services[venue.standby].process.send_signal(signal.SIGCONT)
            venue.services[venue.standby].until("standby")

    survive(venues, wake_frozen_services, record_property)
    survive(venues, cluster.kill_primary, record_property)

    poll(lambda: instances("up == 1") == set(targets))
    poll(lambda: instances('ALERTS{alertname="TapmeshBacklog", alertstate="firing"}') == {metrics_address(stranded)})
    in_parallel(check_totals, venues)
