"""Real processes in network namespaces: client isolation, a slow link, a missing address, a small MTU."""

import subprocess
import sys
from contextlib import ExitStack

import pytest

from mesh.core.kinds import Role
from tests.support.network.lan import INTERFACE
from tests.support.processes.commands import NODE
from tests.support.processes.nodes import (
    NO_HEARTBEATS,
    Enrolled,
    aborts,
    own_venue,
    until_linked,
    until_note,
    until_stored,
)

pytestmark = pytest.mark.full


@pytest.fixture
def venue():
    return own_venue()


@pytest.fixture
def start(place, venue, tmp_path):
    with ExitStack() as stack:

        def start_node(host, *options, role=Role.READER, zone="north", entries=0):
            device = Enrolled(venue, tmp_path, host.name, role)
            if entries:
                device.append(*aborts(entries - 1))
            arguments = ("run", "--dir", device.directory, "--zone", zone, "--json", NO_HEARTBEATS, *options)
            return stack.enter_context(host.program(NODE, *arguments))

        yield start_node


def test_isolated_bars_exchange_everything_through_the_gateway(place, start):
    start(place.host("gate", "wifi"), role=Role.GATEWAY, zone="south")
    hosts = [place.host(name, "wifi") for name in "ABC"]
    for host in hosts:
        place.isolate(host)
    for bar in [start(host, entries=2) for host in hosts]:
        until_stored(bar, 6)


def test_backlogs_cross_32_kbit_in_both_directions_on_one_link(place, start):
    one, other = place.host("A", "radio"), place.host("B", "radio")
    for host in (one, other):
        place.throttle(host, 32)
    address = f"{one.address}:7400"
    listener = start(one, "--no-mdns", "--listen", address, entries=150)
    for bar in (listener, start(other, "--no-mdns", "--peer", address, entries=150)):
        until_stored(bar, 300)
        assert not [line for line in bar.seen if line["event"] == "parted"]


def test_device_starts_without_its_address_and_accepts_links_whenever_it_has_it(place, start):
    host = place.host("A", "hall")
    host.lose_address()
    bar = start(host, "--no-mdns", "--interface", host.address, "--peer", "not..valid:1")
    until_note(bar, "no network", host.address)
    address = f"{host.address}:{bar.until('ready')['port']}"
    for name in "BC":
        host.take_address(host.address)
        start(place.host(name, "hall"), "--no-mdns", "--peer", address)
        until_linked(bar, name)
        host.lose_address()


@pytest.mark.parametrize("narrow_end", [0, 1], ids=["outbound", "inbound"])
def test_probe_names_a_path_that_drops_full_size_packets(place, start, venue, tmp_path, narrow_end):
    hosts = there, here = place.host("A", "hall"), place.host("B", "hall")
    port = start(there, "--no-mdns").until("ready")["port"]
    for host in hosts:
        host.namespace.ip(f"link set {INTERFACE} gso_max_segs 1")
    shaper = f"tc qdisc add dev {hosts[narrow_end].port} root tbf rate 100mbit burst 1450 limit 100000"
    subprocess.run([*place.core.inside, *shaper.split()], check=True)  # Drops what exceeds its burst size.
    bar = Enrolled(venue, tmp_path, "B", Role.READER)
    code = (
        "import sys, pathlib; from mesh.shell.identity import keys; from mesh.shell.net import probe;"
        "identity = keys.load_identity(pathlib.Path(sys.argv[1]));"
        f"print(probe.Prober(identity, 'north', timeout_s=1).probe('{there.address}', {port}))"
    )
    result = subprocess.check_output([*here.namespace.inside, sys.executable, "-c", code, bar.directory], text=True)
    assert "STALLED" in result
    assert "packets" in result
