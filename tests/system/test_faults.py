"""A gateway's faults in the night report of other devices, and a zone that couriers serve, with real programs."""

import json
import shlex
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.support.night.commands import night
from tests.support.processes.commands import TAPMESH, VENUE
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
from tests.support.processes.programs import eventually, run, run_ok


class Webhook(BaseHTTPRequestHandler):
    """Responds with the status that its server's `rule` returns for the types of a batch's events."""

    def do_POST(self):
        events = json.loads(self.rfile.read(int(self.headers["content-length"])))["events"]
        self.send_response(self.server.rule({event["type"] for event in events}))
        self.send_header("content-length", "0")
        self.end_headers()

    def log_message(self, *arguments):
        pass


def remedies(directory):
    return {problem["code"]: problem["remedy"] for problem in night(directory)["problems"]}


@pytest.mark.full
def test_backend_faults_reach_every_report_and_clear_again(tmp_path, stack):
    webhook = stack.enter_context(ThreadingHTTPServer((HOST, 0), Webhook))
    webhook.rule = lambda types: 401
    threading.Thread(target=webhook.serve_forever, daemon=True).start()
    stack.callback(webhook.shutdown)
    office = create_office(tmp_path / "event")
    ledger, gate = (
        enrol(office, "Ledger", "settlement"),
        enrol(office, "Gate", "gateway", directory=tmp_path / "a gate"),
    )
    bar = Reader(enrol(office, "Bar A", "reader", "till"), stack)
    load_bootstrap_bundle(office, gate, bar.directory)
    port = port_of(stack.enter_context(start_settlement(ledger)))
    backend = f"--upstream=json+http://{HOST}:{webhook.server_port}/secret-path"
    gateway = stack.enter_context(start_gateway(gate, port, backend))
    bar.start(peer_option(gateway))
    assert [bar.tap(order)["event"] for order in ("topup 20.00", "sale 5.00")] == ["green", "green"]
    eventually(lambda: all("backend_down" in remedies(one) for one in (bar.directory, ledger, gate)))
    assert "secret-path" not in json.dumps(night(bar.directory))

    webhook.rule = lambda types: 422 if "sale" in types else 204
    stop(gateway)
    gateway = stack.enter_context(start_gateway(gate, port, backend))
    eventually(lambda: remedies(ledger).keys() & {"backend_down", "dead_letters"} == {"dead_letters"})
    stop(gateway)
    _, *arguments = shlex.split(remedies(gate)["dead_letters"].partition("run on Gate: ")[2])
    assert "422" in run(TAPMESH, *arguments).stdout

    webhook.rule = lambda types: 204
    stack.enter_context(start_gateway(gate, port, backend))
    eventually(lambda: "dead_letters" not in remedies(ledger))


@pytest.mark.full
def test_courier_interval_is_set_checked_and_removed(tmp_path):
    edit = VENUE, "edit", "--venue", create_office(tmp_path / "event", "--zone", "Forêt"), "--courier-zone"
    assert "Couriers serve Forêt, at least every 45 min" in run_ok(*edit, "Forêt", "45")
    refused = run(*edit, "south", "45")
    assert refused.returncode and "there is no zone 'south'" in refused.stderr
    assert "Couriers" not in run_ok(*edit, "Forêt", "0")
