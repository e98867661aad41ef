"""Real programs that find each other without mDNS."""

import socket

import pytest
import trio

from mesh.core.kinds import Role
from mesh.payments.doctor.checks import ExaminedDevice, Severity
from mesh.payments.doctor.network import check_network
from mesh.payments.running.device import open_device
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.inbound import DEFAULT_PORTS
from mesh.shell.net.peer_cache import PeerCache
from mesh.shell.net.routes import dialable_addresses
from tests.support.processes.commands import GATEWAY, NODE, VENUE
from tests.support.processes.deployment import create_office, enrol, peer_option
from tests.support.processes.nodes import (
    LOOPBACK,
    NO_HEARTBEATS,
    Enrolled,
    aborts,
    own_venue,
    stop,
    until_linked,
    until_note,
    until_stored,
)
from tests.support.processes.programs import Program, eventually, run_ok

pytestmark = pytest.mark.full


@pytest.fixture
def bars(tmp_path):
    venue = own_venue()
    return [Enrolled(venue, tmp_path, name, Role.READER) for name in "ABC"]


@pytest.fixture
def hosts(place):
    made = [place.host(name, "hall") for name in "ABC"]
    for host in made:
        host.block_mdns()
    return made


@pytest.fixture
def start(programs):
    def start(host, bar, *options):
        options = ("--dir", bar.directory, "--zone", "north", "--json", "--until-eof", NO_HEARTBEATS, *options)
        program = programs.enter_context(host.program(NODE, "run", *options))
        program.until("ready")
        return program

    return start


def saved(bar):
    return PeerCache(load_identity(bar.directory)).contacts


def test_bars_meet_through_a_hub_and_again_after_a_power_cut_with_new_addresses(place, hosts, bars, start):
    hub = start(hosts[2], bars[2])
    a, b = (start(hosts[n], bars[n], "--peer", f"{hosts[2].address}:{DEFAULT_PORTS[0]}") for n in (0, 1))
    until_linked(a, "B")
    eventually(lambda: len(saved(bars[0])) == len(saved(bars[1])) == 2)
    for program in (hub, a, b):
        program.kill()
    for host in hosts[:2]:  # Only the link-local addresses stay, under another scope.
        place.replace_interface(host, "hall")
        host.take_address(f"10.99.0.{host.number}")
    bars[0].append(*aborts(3))
    a, b = (start(hosts[n], bars[n]) for n in (0, 1))
    until_stored(b, 4)
    stop([a, b])


def test_gateway_finds_the_ledger_that_its_peer_runs(tmp_path, hosts, programs):
    office = create_office(tmp_path / "event")
    laptop, spare = enrol(office, "laptop", "gateway", "settlement"), enrol(office, "spare", "gateway")
    programs.enter_context(hosts[0].program(GATEWAY, "run", "--dir", laptop, "--json")).until("ready")
    peer = f"--peer={hosts[0].address}:{DEFAULT_PORTS[0]}"
    gateway = programs.enter_context(hosts[1].program(GATEWAY, "run", "--dir", spare, "--json", peer))
    assert gateway.until("ledger")["address"].endswith(":7443")


def test_swapped_addresses_are_corrected_without_a_warning(hosts, bars, start):
    for host in hosts:
        host.lose_ipv6()
    others = [start(hosts[n], bars[n], "--no-mdns") for n in (1, 2)]
    a = start(hosts[0], bars[0], *(f"--peer={host.address}:{DEFAULT_PORTS[0]}" for host in hosts[1:]))
    eventually(lambda: len(saved(bars[0])) == 2)
    stop([a, *others])
    others = [start(hosts[3 - n], bars[n], "--no-mdns") for n in (1, 2)]
    a = start(hosts[0], bars[0])
    expected = {bars[n].device.certificate.node: ((hosts[3 - n].address, DEFAULT_PORTS[0]),) for n in (1, 2)}
    until_linked(a, "B", "C")
    eventually(lambda: {contact.node: contact.addresses for contact in saved(bars[0])} == expected)
    for other in others:
        assert other.request("status", "status")["links"] == ["A"]
        assert not [line for line in other.seen if line["event"] == "note"]


@pytest.mark.parametrize("options", [(), ("--interface", "10.77.0.1")], ids=["wildcard", "missing address"])
def test_programs_on_one_machine_keep_their_ports(place, bars, start, options):
    host = place.host("laptop", "hall")
    with host.namespace.entered():
        other = socket.create_server(("0.0.0.0", DEFAULT_PORTS[0]))
    with other:
        running = [start(host, bar, "--no-mdns", *options) for bar in bars[:2]]
    assert [program.first("ready")["port"] for program in running] == [*DEFAULT_PORTS[1:3]]
    for program in running:
        program.kill()
    assert start(host, bars[1], "--no-mdns", *options).first("ready")["port"] == DEFAULT_PORTS[2]


def test_remembered_addresses_are_dialled_only_through_the_chosen_interface(place):
    host = place.host("laptop", "hall")
    host.namespace.ip("route add 10.50.0.0/16 via 10.88.0.254")
    with host.namespace.entered():
        for peer in ("10.88.0.9", "10.50.0.9", "fe80::9"):
            assert dialable_addresses([host.address], (peer, 7420))
            assert not dialable_addresses(["127.0.0.1"], (peer, 7420))
        assert not dialable_addresses([host.address], ("127.0.0.1", 7420))


def test_office_publishes_to_every_device_that_its_one_peer_knows(tmp_path, programs):
    office, names = create_office(tmp_path / "event"), [f"bar {number}" for number in range(6)]

    def run_node(name, *peers):
        options = ("--dir", enrol(office, name, "reader"), "--json", "--no-mdns", *LOOPBACK, *map(peer_option, peers))
        return programs.enter_context(Program(NODE, "run", *options))

    hub = run_node("hub", *map(run_node, names))
    until_linked(hub, *names)
    printed = run_ok(VENUE, "publish", "--venue", office, peer_option(hub), *LOOPBACK)
    assert "NOT REACHED" not in printed and "not in the venue configuration" not in printed
    assert PeerCache(load_identity(office / "manager")).port == 0


def test_configured_peer_is_remembered_until_it_is_revoked(tmp_path, bars, programs):
    options = ("--dir", bars[1].directory, "--zone", "north", "--json", "--no-mdns", NO_HEARTBEATS, *LOOPBACK)
    peer = programs.enter_context(Program(NODE, "run", *options))
    bars[0].append(*aborts(3))
    with bars[0].node(peer_option(peer)) as bar:
        until_stored(peer, 4)
        stop([bar])
    (bars[0].directory / "device.toml").write_text('zone = "north"\ninterface = "127.0.0.1"\n')
    checks = {check.name: check for check in check_network(ExaminedDevice(bars[0].directory, None, 0.0))}
    assert checks["peers"].severity is Severity.GOOD

    async def revoke():
        async with open_device(bars[0].directory) as device:
            await device.apply_revocation(bars[1].device.venue.revocation(bars[1].device))

    trio.run(revoke)
    with bars[0].node():
        until_note(peer, "was revoked")
        eventually(lambda: not saved(bars[0]))
