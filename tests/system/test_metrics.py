"""The metrics port of the mesh programs and the dashboard, as real processes. `promtool` checks their output."""

import json
import socket
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from gateway.forwarding.backlog_age import BacklogAge
from gateway.forwarding.metrics import BACKLOG_FILE, OBSERVE_S, encode_backlog_ages
from mesh.core.kinds import Kind, Role
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from mesh.version import VERSION
from tests.support.backends.example_receiver import Bar, reserved_port
from tests.support.factory import LogWriter, Wristband
from tests.support.network.metrics import METRICS, Scrape, fetch, until_metric
from tests.support.processes.commands import GATEWAY, SETTLEMENT, STATUS, TAPMESH, VENUE
from tests.support.processes.deployment import (
    HOST,
    LOCAL_OPTIONS,
    Reader,
    create_office,
    enrol,
    load_bootstrap_bundle,
    peer_option,
)
from tests.support.processes.nodes import Enrolled, aborts, own_venue, stop
from tests.support.processes.programs import Program, eventually, run, run_ok


def start_gateway(bar, upstream):
    return Program(GATEWAY, "run", "--dir", bar.directory, *LOCAL_OPTIONS, METRICS, "--upstream", upstream)


@pytest.mark.full
def test_node_reports_peers_unreplicated_entries_and_double_spends(tmp_path, lint_metrics):
    venue = own_venue()
    name = 'Bar "A" \\ 東京'
    bar_a, bar_b = Enrolled(venue, tmp_path, name, Role.READER, Role.TILL), Enrolled(venue, tmp_path, "B", Role.READER)
    band = Wristband(venue, 1)
    issued = band.issue(LogWriter(bar_a.device), 2000)
    clone = band.clone()
    bar_a.append((Kind.TAP, issued.encode()), (Kind.TAP, band.sell(LogWriter(bar_a.device), 650).encode()))
    bar_b.append((Kind.TAP, clone.sell(LogWriter(bar_b.device), 700).encode()))
    with bar_a.node(METRICS, "--no-mdns") as a:
        a.until("ready")
        assert a.seen[0]["event"] == "metrics" and a.seen[0]["address"] == f"http://{HOST}:{a.seen[0]['port']}"
        alone, status = Scrape(a), json.loads(run_ok(STATUS, "--dir", bar_a.directory, "--json"))
        info = {"program": "node", "version": VERSION, "venue_id": venue.root.venue_id.hex()[:16], "device": name}
        assert alone.value("tapmesh_info", **info) == alone.value("tapmesh_ready") == 1
        assert alone.value("tapmesh_entries") == status["held"]["entries"]
        assert alone.value("tapmesh_unreplicated_entries") == status["own"]["here_only"]["entries"] > 0
        assert alone.value("tapmesh_unreplicated_age_seconds") > 0 and alone.value("process_resident_memory_bytes") > 0
        assert alone.value("tapmesh_peers") == alone.value("tapmesh_double_spends") == 0
        with bar_b.node("--no-mdns", peer_option(a)):
            until_metric(a, "tapmesh_double_spends", 1)
            until_metric(a, "tapmesh_peers", 1)
            until_metric(a, "tapmesh_replication_lag_entries", 0, direction="inbound")
            linked = until_metric(a, "tapmesh_unreplicated_entries", 0)
        assert linked.value("tapmesh_peers") == 1 and linked.value("tapmesh_unreplicated_age_seconds") == 0
        assert linked.value("tapmesh_replication_lag_entries", direction="inbound") == 0
        lint_metrics(linked)
        stop([a])
    with bar_a.node(METRICS, "--no-mdns") as a:
        a.until("ready")
        assert Scrape(a).value("tapmesh_double_spends") == 1


def test_port_is_a_setting_and_a_taken_one_is_named(tmp_path):
    node = Enrolled(own_venue(), tmp_path, "spare", Role.READER)
    with socket.create_server((HOST, 0)) as taken:
        address = f"{HOST}:{taken.getsockname()[1]}"
        (node.directory / "device.toml").write_text(f'metrics = "{address}"\n')
        refused = run(TAPMESH, "node", "run", "--dir", node.directory, "--zone", "north", "--no-network")
    assert refused.returncode == 2
    assert f"cannot serve metrics on {address} (Address already in use); nothing was started" in refused.stderr


@pytest.mark.full
@pytest.mark.proves("C13")
def test_gateway_backlog_keeps_its_age_across_a_restart_and_clears_when_the_service_returns(tmp_path, lint_metrics):
    venue = own_venue()
    bar, service = Bar(venue, tmp_path), Enrolled(venue, tmp_path, "Ledger", Role.SETTLEMENT)
    bar.open_event()
    bar.append(*aborts(5))
    with reserved_port() as port:
        upstream = f"https://{HOST}:{port}"
        boot_id, uptime_ms = SYSTEM_RUNTIME.since_start()
        saved = {upstream: BacklogAge(6, since_s=uptime_ms / 1000 - 600)}
        (bar.directory / BACKLOG_FILE).write_bytes(encode_backlog_ages(saved, boot_id, uptime_ms / 1000))
        gateway = start_gateway(bar, upstream)
        gateway.until("unreachable")
    with gateway:
        down = until_metric(gateway, "tapmesh_upstream_up", 0, upstream=upstream, kind="settlement")
        assert down.value("tapmesh_backlog_entries") >= 6 and down.value("tapmesh_backlog_age_seconds") >= 600
        assert fetch(gateway, "/readyz") == (200, "ready\n")
        with Program(SETTLEMENT, "run", "--dir", service.directory, "--listen", f"{HOST}:{port}", "--json"):
            up = until_metric(gateway, "tapmesh_backlog_entries", 0)
        assert up.value("tapmesh_backlog_age_seconds") == up.value("tapmesh_refused_logs") == 0
        assert up.value("tapmesh_upstream_up") == 1 and up.value("tapmesh_forwarded_total") >= 6
        lint_metrics(up)


@pytest.mark.full
def test_gateway_saves_the_age_of_its_backlog_without_being_scraped(tmp_path):
    bar = Bar(own_venue(), tmp_path)
    bar.open_event()
    with reserved_port() as port:
        with start_gateway(bar, f"https://{HOST}:{port}") as gateway:
            gateway.until("unreachable")
            eventually((bar.directory / BACKLOG_FILE).exists)
        with start_gateway(bar, f"https://{HOST}:{port}") as gateway:
            gateway.until("unreachable")
            assert Scrape(gateway).value("tapmesh_backlog_age_seconds") >= OBSERVE_S


class RejectsVoids(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        self.send_response(422 if b'void"' in body else 200)
        self.send_header("content-length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.mark.full
def test_dead_letters_are_counted_apart_from_the_backlog_and_labels_have_no_token(tmp_path, lint_metrics):
    bar = Bar(own_venue(), tmp_path)
    bar.open_event()
    bar.sell(bands=1, sales=2)
    with HTTPServer((HOST, 0), RejectsVoids) as backend:
        threading.Thread(target=backend.serve_forever, args=(0.05,), daemon=True).start()
        origin = f"json+http://{HOST}:{backend.server_port}"
        with start_gateway(bar, f"{origin}/hooks/s3cret?key=s3cret") as gateway:
            until_metric(gateway, "tapmesh_dead_letters", 1, upstream=origin, kind="backend")
            until_metric(gateway, "tapmesh_warnings", 1, code="dead_letters")
            scrape = until_metric(gateway, "tapmesh_backlog_entries", 0)
        backend.shutdown()
    assert scrape.value("tapmesh_warnings", code="dead_letters") == 1 and "s3cret" not in scrape.text
    lint_metrics(scrape)


@pytest.mark.full
@pytest.mark.proves("C13")
def test_offline_reader_is_ready_and_times_its_taps_until_it_is_revoked(tmp_path, stack, lint_metrics):
    office = create_office(tmp_path / "office")
    reader = Reader(enrol(office, "Bar A", "reader", "till"), stack)
    program = reader.start(METRICS)
    assert fetch(program, "/readyz") == (200, "ready\n")
    reader.present()
    assert reader.request("issue 5", "green", "red")["event"] == "green"
    reader.present_again()
    assert reader.request("sale 9", "green", "red")["event"] == "red"
    scrape = until_metric(program, "tapmesh_tap_duration_seconds_count", 1, result="declined")
    assert scrape.value("tapmesh_tap_duration_seconds_count", result="approved") == 1
    assert scrape.value("tapmesh_tap_duration_seconds_sum", result="approved") > 0
    assert scrape.value("tapmesh_tap_duration_seconds_bucket", result="approved", le="0.2") is not None
    assert scrape.value("tapmesh_info", program="reader") == 1
    lint_metrics(scrape)
    run_ok(VENUE, "revoke", "Bar A", "--venue", office)
    load_bootstrap_bundle(office, reader.directory)
    assert fetch(program, "/readyz") == (503, "this device was revoked\n")
    assert fetch(program, "/healthz") == (200, "alive\n")


@pytest.mark.parametrize(
    ("name", "arguments"),
    [
        ("courier", ("run", "--dir", "{device}", "--zone", "north", *LOCAL_OPTIONS)),
        ("dashboard", ("{device}", "--listen", f"{HOST}:0", "--json")),
        ("stall", ("open", "{new}", "--name", "Marie", "--screen", "0", "--no-browser", "--json")),
    ],
)
def test_other_programs_serve_the_port(tmp_path, lint_metrics, name, arguments):
    device = Enrolled(own_venue(), tmp_path, "Runner", Role.COURIER).directory
    words = [word.format(device=device, new=tmp_path / "new") for word in arguments]
    with Program(TAPMESH, name, *words, METRICS) as program:
        program.until("ready")
        assert fetch(program, "/readyz") == (200, "ready\n")
        scrape = Scrape(program)
        stop([program])
    assert scrape.value("tapmesh_info", program=name) == 1
    assert (scrape.value("tapmesh_peers") is not None) == (name == "courier")
    assert all(sample.value for sample in scrape.samples if sample.name == "tapmesh_collector_success")
    lint_metrics(scrape)
