"""Discovery: real multicast DNS on the loopback interface."""

import socket
import threading
from contextlib import closing
from copy import replace
from ipaddress import IPv4Address, IPv6Address

import pytest
import trio
import trio.testing
from zeroconf import EventLoopBlocked, ServiceInfo, ServiceStateChange, Zeroconf

import mesh.shell.net.discovery
from mesh.core.kinds import Role
from mesh.core.zone import accepts_zone
from mesh.limits import PEER_ADDRESSES_MAX
from mesh.shell.net.discovery import (
    SERVICE_TYPE,
    _BrowserState,
    _resolve_changes,
    announcement_interval_s,
    discovery,
    instance_name,
    keep_announcing,
    parse_peer,
    service_info,
)
from mesh.shell.net.discovery_events import DiscoveryEvent, NodeAnnouncement, NoNetwork, PeerFound, PeerLost
from mesh.shell.net.interfaces import OwnAddress
from mesh.shell.net.mdns import addresses_on_same_network
from tests.support.deadline import DEADLINE_S

LOOPBACK = ["127.0.0.1"]
BAR_A = NodeAnnouncement("00000000000000a1", "aaaaaaaaaaaaaaaa", "north", 7001, ("127.0.0.1",))
BAR_B = NodeAnnouncement("00000000000000a1", "bbbbbbbbbbbbbbbb", "south", 7002, ("127.0.0.1",))
STRANGER = NodeAnnouncement("00000000000000a2", "cccccccccccccccc", "north", 7003, ("127.0.0.1",))


async def _first(notices: trio.MemoryReceiveChannel[DiscoveryEvent], kind: type[DiscoveryEvent]) -> DiscoveryEvent:
    async for notice in notices:
        if isinstance(notice, kind):
            return notice
    raise AssertionError("discovery ended")


@pytest.mark.proves("M1")
async def test_two_devices_of_a_venue_find_each_other_without_configuration_and_notice_a_goodbye() -> None:
    with trio.fail_after(DEADLINE_S):
        async with discovery(BAR_A, interfaces=LOOPBACK) as seen_by_a:
            async with discovery(BAR_B, interfaces=LOOPBACK) as seen_by_b:
                found = await _first(seen_by_a, PeerFound)
                assert found == PeerFound(instance_name(BAR_B.node), ("127.0.0.1",), 7002, "south", BAR_B.node)
                back = await _first(seen_by_b, PeerFound)
                assert isinstance(back, PeerFound)
                assert back.node == BAR_A.node
            assert await _first(seen_by_a, PeerLost) == PeerLost(instance_name(BAR_B.node))


@pytest.mark.full
async def test_device_does_not_find_itself_or_another_venue() -> None:
    """The stranger announces before B does, so whoever hears B would have heard the stranger."""
    with trio.fail_after(DEADLINE_S):
        async with discovery(STRANGER, interfaces=LOOPBACK), discovery(BAR_A, interfaces=LOOPBACK) as seen_by_a:
            other = replace(STRANGER, node="dddddddddddddddd")
            async with discovery(other, interfaces=LOOPBACK) as seen_by_other:
                found = await _first(seen_by_other, PeerFound)
                assert isinstance(found, PeerFound)
                assert found.node == STRANGER.node
            async with discovery(BAR_B, interfaces=LOOPBACK):
                first = await _first(seen_by_a, PeerFound)
                assert isinstance(first, PeerFound)
                assert first.node == BAR_B.node


async def test_missing_network_is_reported_once(autojump_clock: trio.testing.MockClock) -> None:
    absent = ["203.0.113.77"]  # TEST-NET-3: no interface of any machine has it
    with trio.move_on_after(3600) as patience:
        async with discovery(BAR_A, interfaces=absent) as notices:
            assert isinstance(await notices.receive(), NoNetwork)
            await notices.receive()
    assert patience.cancelled_caught


async def test_node_repeats_its_announcement_for_late_listeners(
    autojump_clock: trio.testing.MockClock,
) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as late, closing(Zeroconf(interfaces=LOOPBACK)) as zeroconf:
        late.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        late.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        late.bind(("224.0.0.251", 5353))
        group = socket.inet_aton("224.0.0.251") + socket.inet_aton("127.0.0.1")
        late.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, group)
        late.settimeout(DEADLINE_S)

        def hear() -> None:
            while BAR_A.node.encode() not in late.recv(9000):
                pass

        async with trio.open_nursery() as nursery:
            nursery.start_soon(keep_announcing, zeroconf, BAR_A, ())
            await trio.to_thread.run_sync(hear)
            nursery.cancel_scope.cancel()


def test_announcements_of_any_number_of_nodes_do_not_fill_the_network() -> None:
    nodes = [f"{index * 16**16 // 300:016x}" for index in range(300)]
    assert 4.5 <= sum(1 / announcement_interval_s(node, len(nodes)) for node in nodes) <= 5.5
    assert 10 / 12.5 <= sum(1 / announcement_interval_s(node, 10) for node in nodes[::30]) <= 10 / 7.5


def _heard(**changes: str | None) -> ServiceInfo:
    properties: dict[str, str | None] = {"v": "1", "venue": BAR_A.venue, "zone": "south", "node": BAR_B.node}
    address = socket.inet_aton("127.0.0.1")
    texts = {**properties, **changes}
    return ServiceInfo(SERVICE_TYPE, instance_name(BAR_B.node), port=7002, addresses=[address], properties=texts)


def test_announcement_is_read_back_as_it_was_made() -> None:
    assert parse_peer(service_info(BAR_B), BAR_A) == parse_peer(_heard(), BAR_A)


def test_nearest_addresses_are_kept_and_our_own_come_last() -> None:
    """Both machines run Docker; a device of an older version announces all its addresses, in any order."""
    bridges = [f"172.{number}.0.1" for number in range(17, 27)]
    here = [OwnAddress(1, IPv4Address("192.0.2.7"), 24)]
    here += [OwnAddress(2 + index, IPv4Address(bridge), 16) for index, bridge in enumerate(bridges)]
    info = service_info(replace(BAR_B, addresses=(*bridges, "10.9.9.9", "192.0.2.8")))
    peer = parse_peer(info, BAR_A, here)
    assert peer is not None
    assert peer.addresses[:2] == ("192.0.2.8", "10.9.9.9")
    assert len(peer.addresses) == PEER_ADDRESSES_MAX


def test_interfaces_on_one_network_announce_the_same_addresses() -> None:
    """Older versions crash if a device's records change while they are being resolved."""
    cable, alias = OwnAddress(1, IPv4Address("192.0.2.7"), 24), OwnAddress(1, IPv4Address("169.254.1.1"), 16)
    wifi, docker = OwnAddress(2, IPv4Address("192.0.2.8"), 24), OwnAddress(3, IPv4Address("172.17.0.1"), 16)
    local = OwnAddress(1, IPv6Address("fe80::1%1"), 64)
    here = (cable, alias, wifi, docker, local)
    for own in (cable, alias, wifi):
        assert addresses_on_same_network(str(own.ip), here) == {cable.ip.packed, alias.ip.packed, wifi.ip.packed}
    for own in (docker, local):
        assert addresses_on_same_network(str(own.ip), here) == {own.ip.packed}


async def test_discovery_survives_a_blocked_event_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    def blocked(*_: object, **__: object) -> None:
        raise EventLoopBlocked

    monkeypatch.setattr(Zeroconf, "register_service", blocked)
    monkeypatch.setattr(Zeroconf, "unregister_all_services", blocked)
    with trio.fail_after(DEADLINE_S):
        async with discovery(BAR_A, interfaces=LOOPBACK) as seen_by_a:
            monkeypatch.undo()
            async with discovery(BAR_B, interfaces=LOOPBACK):
                assert isinstance(await _first(seen_by_a, PeerFound), PeerFound)


async def test_name_that_changes_while_it_is_looked_up_is_looked_up_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """A device that is heard over IPv4 and IPv6 changes at once."""
    both = threading.Barrier(2, timeout=DEADLINE_S)

    def request(*_: object) -> ServiceInfo:
        both.wait()
        return service_info(BAR_B)

    monkeypatch.setattr(mesh.shell.net.discovery, "request_service", request)
    heard = _BrowserState(())
    send, notices = trio.open_memory_channel[DiscoveryEvent](0)
    with trio.fail_after(DEADLINE_S), closing(Zeroconf(interfaces=LOOPBACK)) as zeroconf:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_resolve_changes, zeroconf, BAR_A, heard, send)
            for state in (ServiceStateChange.Added, ServiceStateChange.Updated):
                heard.record_change(instance_name(BAR_B.node), state)
                await trio.testing.wait_all_tasks_blocked()
            assert await notices.receive() == await notices.receive()
            nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    "changes",
    [
        {"v": "2"},
        {"venue": STRANGER.venue},
        {"venue": None},
        {"node": BAR_A.node},
        {"node": "eeeeeeeeeeeeeeee"},
        {"node": "../../etc/passwd"},
        {"zone": None},
        {"zone": ""},
        {"zone": "x" * 33},
        {"zone": "\x1b[2J"},
    ],
)
def test_invalid_announcement_is_ignored(changes: dict[str, str | None]) -> None:
    assert parse_peer(_heard(**changes), BAR_A) is None


@pytest.mark.parametrize("carrier", [Role.COURIER, Role.GATEWAY])
def test_zones_meet_only_through_couriers_and_gateways(carrier: Role) -> None:
    reader, till = frozenset({Role.READER}), frozenset({Role.TILL, Role.MANAGER})
    assert accepts_zone("north", reader, "north", till)
    assert not accepts_zone("north", reader, "south", till)
    assert accepts_zone("north", reader, "south", frozenset({carrier, Role.READER}))
    assert accepts_zone("south", frozenset({carrier}), "north", reader)
