"""Where a gateway takes its ledger from, and when a ledger is announced."""

from copy import replace
from ipaddress import ip_address
from pathlib import Path
from types import SimpleNamespace

import pytest

from gateway.forwarding.plan import plan_gateway
from gateway.upstreams import announcements
from gateway.upstreams.settlement import BadUpstream, parse_upstream
from mesh.core.kinds import Role
from mesh.payments.formats.ledger_address import BadLedgerAddress, parse_ledger_address
from mesh.payments.service.program import ProgramOptions
from mesh.shell.net.network import Endpoint

SERVICE, WEBHOOK = "https://192.0.2.20:7443", "json+https://shop.example/taps"
BOTH = {Role.GATEWAY, Role.SETTLEMENT}
OPTIONS = ProgramOptions(Path(), None, None, (), True, None, False, False)


@pytest.mark.parametrize(
    ("urls", "roles", "has_ledger"),
    [((SERVICE, WEBHOOK), BOTH, False), ((WEBHOOK,), BOTH, True), ((WEBHOOK,), {Role.GATEWAY}, False)],
)
def test_gateway_runs_its_ledger_unless_it_is_given_another(urls, roles, has_ledger):
    plan = plan_gateway(replace(OPTIONS, upstreams=urls), roles, None)
    assert (plan.ledger is not None, tuple(map(str, plan.upstreams))) == (has_ledger, urls)


def test_upstream_contradicts_an_uplink_that_is_switched_off():
    with pytest.raises(BadUpstream, match="the uplink is switched off"):
        plan_gateway(replace(OPTIONS, upstreams=(SERVICE,), uplink=False), BOTH, None)


@pytest.mark.parametrize(
    ("listen", "interface", "network", "host"),
    [
        (None, None, True, "0.0.0.0"),
        (None, "192.0.2.7", True, "192.0.2.7"),
        (Endpoint("127.0.0.1", 7400), None, True, "127.0.0.1"),
        (None, None, False, "127.0.0.1"),
    ],
)
def test_own_ledger_listens_no_more_widely_than_its_gateway(listen, interface, network, host):
    options = ProgramOptions(Path(), None, listen, (), True, interface, False, False, network=network)
    assert plan_gateway(options, BOTH, None).ledger == Endpoint(host, 7443)
    assert plan_gateway(options, {Role.GATEWAY}, None).ledger is None


@pytest.mark.parametrize(
    ("host", "interface", "used"),
    [
        ("127.0.0.1", None, []),
        ("127.0.0.1", "192.0.2.7", []),
        ("192.0.2.7", "127.0.0.1", []),
        ("::", None, ["fe80::7%2"]),
        ("0.0.0.0 ::", None, ["192.0.2.7", "198.51.100.7", "fe80::7%2"]),
        ("0.0.0.0 ::", "198.51.100.7", ["198.51.100.7"]),
        ("192.0.2.7 fe80::7", "192.0.2.7", ["192.0.2.7", "fe80::7%2"]),
        ("127.0.0.1", "127.0.0.1", ["127.0.0.1"]),
        ("192.0.2.7", None, ["192.0.2.7"]),
        ("0.0.0.0", None, ["192.0.2.7", "198.51.100.7"]),
    ],
)
async def test_ledger_is_announced_only_where_it_listens(monkeypatch, host, interface, used):
    opened = []

    async def record(get_addresses, work):
        opened.extend(str(own.ip) for own in get_addresses())

    adapters = [
        SimpleNamespace(index=index, ips=[SimpleNamespace(ip=ip, network_prefix=24) for ip in ips])
        for index, ips in enumerate([["127.0.0.1"], ["192.0.2.7", "fe80::7%2"], ["198.51.100.7"]], 1)
    ]
    monkeypatch.setattr("ifaddr.get_adapters", lambda: adapters)
    monkeypatch.setattr("mesh.shell.net.interfaces._usable_address", lambda address: ip_address(address.ip))
    monkeypatch.setattr(announcements, "_run_mdns", record)
    await announcements.announce_ledger(bytes(16), host.split(), 7443, interface)
    assert opened == used


@pytest.mark.parametrize("text", ["ledger", "HTTPS://Ledger.Example:443/", "192.0.2.20:1", "[2001:db8::7]"])
def test_gateway_can_use_every_accepted_address(text):
    address = parse_ledger_address(text)
    assert str(parse_upstream(address)) == address


@pytest.mark.parametrize(
    "text",
    [
        "http://a:1",
        "a:0",
        "a:65536",
        "a/path",
        "0.0.0.0",
        "192.0.2",
        "[1:2]",
        "a b",
        "a..b",
        "postgresql://u:secret@a/b",
    ],
)
def test_other_addresses_are_refused_without_being_quoted(text):
    with pytest.raises(BadLedgerAddress, match="https://HOST:PORT") as refusal:
        parse_ledger_address(text)
    assert "secret" not in str(refusal.value)
