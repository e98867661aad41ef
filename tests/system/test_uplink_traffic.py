"""What a site sends over its uplink, with real processes: IP bytes in both directions, counted by nftables.

The figures in docs/administration/network.md are from the properties that these tests record with `--junit-xml`.
"""

import json
import os
import subprocess
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from mesh.payments.service.status_socket import live_status
from tests.support.network import load_balancer
from tests.support.paths import TREE
from tests.support.prerequisites import unless_system
from tests.support.processes.commands import SETTLEMENT, VENUE
from tests.support.processes.daemons import Daemon
from tests.support.processes.deployment import HOST, LOCAL_OPTIONS, Reader, create_office, enrol, peer_option
from tests.support.processes.programs import Program, eventually, fork_server_address, run_ok

pytestmark = pytest.mark.soak
PORT = 7451
"""The ledger's port for the venue `riverside` in the manual's HAProxy configuration."""
IDLE_S, SALES, SALES_PER_S = 150, 120, 2
NGINX_STREAM = Path(os.environ.get("TAPMESH_TEST_NGINX_STREAM", "/usr/lib/nginx/modules/ngx_stream_module.so"))
NGINX = """load_module {module}; daemon off; master_process off; pid {directory}/nginx.pid; events {{}}
stream {{ server {{ listen 127.0.0.1:7443; proxy_pass 127.0.0.1:{port}; }} }}"""


@contextmanager
def metered_namespace(place):
    """Run the block in a namespace of its own, whose loopback has an ordinary MTU."""
    fork_server_address(TREE)
    namespace = place.host("site", "switch").namespace
    namespace.ip("link set lo mtu 1500 gso_max_segs 1")
    with namespace.entered(), ExitStack() as stack:
        yield stack


class Meter:
    """Counts from its creation."""

    def __init__(self, port):
        rules = f"type filter hook output priority 0; tcp dport {port} counter; tcp sport {port} counter;"
        table = f"flush ruleset\ntable inet traffic {{\nchain out {{ {rules} }}\n}}\n"
        subprocess.run(["nft", "--file", "-"], input=table, text=True, check=True)

    def read(self):
        items = json.loads(subprocess.check_output(["nft", "--json", "list", "ruleset"]))["nftables"]
        return sum(item["rule"]["expr"][-1]["counter"]["bytes"] for item in items if "rule" in item)


def measure_idle_hour(port):
    meter = Meter(port)
    time.sleep(IDLE_S)
    return round(meter.read() * 3600 / IDLE_S)


def is_settled(bar):
    logs = [log for log in live_status(bar.directory)["own"]["logs"] if log["lane"] == "MONEY"]
    return all(log["receipt_seq"] == log["head_seq"] for log in logs)


def measure_sale(bars):
    meter, began = Meter(PORT), time.monotonic()
    for number in range(SALES):
        time.sleep(max(0, began + number / SALES_PER_S - time.monotonic()))
        bars[number % len(bars)].request("sale 5", "amber")
        bars[number % len(bars)].request("cash", "paid")
    eventually(lambda: all(map(is_settled, bars)))
    return round(meter.read() / SALES)


def start_ledger(stack, directory, *options, host=HOST):
    arguments = ("run", "--dir", directory, "--listen", f"{host}:{PORT}", "--json", *options)
    stack.enter_context(Program(SETTLEMENT, *arguments)).until("ready")


def measure_site(place, directory, uplinks, *options, warm_up_s=40):
    """Return the bytes per sale and per idle hour of ten bars, of which the first `uplinks` may use the uplink."""
    with metered_namespace(place) as stack:
        directory.mkdir(exist_ok=True)
        office = create_office(directory / "office")
        start_ledger(stack, enrol(office, "Ledger", "settlement"))
        run_ok(VENUE, "edit", "--venue", office, "--ledger", f"{HOST}:{PORT}")
        bars = [Reader(enrol(office, f"Bar {number}", "reader"), stack) for number in range(10)]
        for number, bar in enumerate(bars):
            peers = [peer_option(earlier.program) for earlier in bars[max(0, number - 3) : number]]
            bar.start(*peers, *options, "--uplink" if number < uplinks else "--no-uplink", nfc=False)
            bar.request("float 100", "drawer")
        time.sleep(warm_up_s)
        figures = measure_sale(bars), measure_idle_hour(PORT)
        states = [one for bar in bars for one in live_status(bar.directory)["upstreams"]]
        assert [sum(bool(one[key]) for one in states) for key in ("reached", "standby")] == [1, uplinks - 1]
    return figures


def test_ten_uplinks_cost_little_more_than_one(place, tmp_path, record_property):
    one, ten = (measure_site(place, tmp_path / str(uplinks), uplinks) for uplinks in (1, 10))
    record_property("bytes per sale and per idle hour", {"one": one, "ten": ten})
    assert ten[0] <= 1.3 * one[0] and ten[1] <= 1.3 * one[1] and ten[1] < 1_000_000


def test_idle_metered_site_is_cheap(place, tmp_path, record_property):
    figures = measure_site(place, tmp_path, 10, "--metered", warm_up_s=100)
    record_property("bytes per sale and per idle hour", figures)
    assert figures[1] < 300_000


def start_route(route, stack, ledger, directory, require_program):
    """Start the ledger, and return its public address."""
    if route == "haproxy":
        balancer = stack.enter_context(load_balancer.haproxy(require_program, directory))
        start_ledger(stack, ledger, "--metrics", f"{balancer.machines[0]}:9451", host=balancer.machines[0])
        return balancer.url("riverside")
    unless_system(has=NGINX_STREAM.exists(), lacking="this machine has no libnginx-mod-stream")
    config = directory / "nginx.conf"
    config.write_text(NGINX.format(module=NGINX_STREAM, directory=directory, port=PORT), "utf-8")
    stack.enter_context(
        Daemon([require_program("nginx"), "-e", "stderr", "-c", config], directory / "log", as_root=True)
    )
    start_ledger(stack, ledger)
    return f"https://{HOST}:7443"


@pytest.mark.parametrize("route", ["haproxy", "nginx"])
def test_idle_uplink_stays_connected_and_gets_a_revocation(route, place, tmp_path, require_program, record_property):
    with metered_namespace(place) as stack:
        office = create_office(tmp_path / "office")
        url = start_route(route, stack, enrol(office, "Ledger", "settlement"), tmp_path, require_program)
        enrol(office, "Stolen", "reader")
        arguments = ("run", "--dir", enrol(office, "Gate", "gateway"), *LOCAL_OPTIONS, "--upstream", url)
        gateway = stack.enter_context(Program(load_balancer.GATEWAY_WITH_NAMES, *arguments))
        gateway.until("reached")
        time.sleep(10)
        idle = measure_idle_hour(url.rpartition(":")[2])
        run_ok(VENUE, "revoke", "Stolen", "--venue", office, "--yes")
        with Program(load_balancer.VENUE_WITH_NAMES, "publish", "--venue", office, "--no-mdns", "--ledger", url) as run:
            assert run.wait() == 0
        published = time.monotonic()
        assert gateway.until("revoked", "unreachable")["event"] == "revoked"
        record_property("bytes per idle hour, and seconds for a revocation", (idle, time.monotonic() - published))
        assert idle < 1_000_000
