"""Peer admission over in-memory streams."""

import math
from collections.abc import Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import pytest
import trio
import trio.lowlevel
import trio.testing

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.payments.running.device import open_device
from mesh.replication.overlay import LINKS_WANTED
from mesh.shell.net.discovery_events import DiscoveryEvent, PeerFound
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.shell.net.transport import BoundListeners
from tests.support.deadline import DEADLINE_S
from tests.support.factory import Venue

LINKS_MAX = 2 * LINKS_WANTED


class MemoryListener(trio.abc.Listener[trio.abc.Stream]):
    def __init__(self):
        self.incoming, self._backlog = trio.open_memory_channel[trio.abc.Stream](math.inf)

    async def accept(self):
        return await self._backlog.receive()

    async def aclose(self):
        self._backlog.close()
        await trio.lowlevel.checkpoint()


@dataclass
class MemoryNetwork:
    """All listeners, and the peer certificate of each stream."""

    listeners: dict[str, MemoryListener] = field(default_factory=dict)
    certificates: dict[str, DeviceCertificate] = field(default_factory=dict)
    peers: dict[trio.abc.Stream, DeviceCertificate] = field(default_factory=dict)


@dataclass
class MemoryTransport:
    """Implements `mesh.shell.net.transport.LinkTransport` for one device that discovers a fixed set of peers."""

    lan: MemoryNetwork
    own: DeviceCertificate
    discovered: Sequence[DeviceCertificate]
    can_dial: bool = True

    async def listen(self, host, port):
        await trio.lowlevel.checkpoint()
        listener = self.lan.listeners[self.own.node] = MemoryListener()
        return BoundListeners([listener], 1)

    async def dial(self, host, port):
        await trio.lowlevel.checkpoint()
        if not self.can_dial or host not in self.lan.listeners:
            raise ConnectionRefusedError(f"nobody is at {host}")
        here, there = trio.testing.memory_stream_pair()
        self.lan.peers[here], self.lan.peers[there] = self.lan.certificates[host], self.own
        try:
            self.lan.listeners[host].incoming.send_nowait(there)
        except trio.BrokenResourceError as error:
            raise ConnectionRefusedError(f"nobody is at {host} any more") from error
        return here

    async def authenticate(self, stream):
        await trio.lowlevel.checkpoint()
        return self.lan.peers[stream]

    @asynccontextmanager
    async def discovery(self, own, interfaces):
        send, receive = trio.open_memory_channel[DiscoveryEvent](math.inf)
        for peer in self.discovered:
            send.send_nowait(PeerFound(peer.name, (peer.node,), 1, own.zone, peer.node))
        with send, receive:
            yield receive


@dataclass
class RunningDevice:
    network: Network
    stop: trio.CancelScope


async def _run(directory, transport, notes, task_status=trio.TASK_STATUS_IGNORED):
    with trio.CancelScope() as scope:
        async with open_device(directory, zone="north") as device:
            network = Network(device, NetworkSettings(Endpoint("here", 0)), notes.append, transport)
            task_status.started(RunningDevice(network, scope))
            await network.run()


@pytest.mark.full
async def test_peer_over_the_link_limit_is_rejected_without_a_ban_and_admitted_later(tmp_path, mock_clock):
    venue, lan = Venue(), MemoryNetwork()
    hub, *bars = (venue.device(f"bar {number}", Role.READER) for number in range(LINKS_MAX + 2))
    lan.certificates = {device.certificate.node: device.certificate for device in (hub, *bars)}
    notes: list[str] = []
    running: list[RunningDevice] = []

    def failures(network):
        assert network._peer_manager is not None
        known = network._peer_manager.overlay._candidates.get(hub.certificate.node)
        return 0 if known is None else known.failures

    async def step():
        """Advance time with the scheduler, so that a stalled process cannot miss the deadline for a goodbye."""
        mock_clock.jump(0.001)
        await trio.lowlevel.checkpoint()

    with trio.fail_after(DEADLINE_S):
        async with trio.open_nursery() as nursery:
            for device in (hub, *bars):
                directory = device.write_directory(tmp_path / device.certificate.name)
                discovered = [bar.certificate for bar in bars] if device is hub else [hub.certificate]
                # If both ends dialled at once, one link would be dropped as a duplicate and not for lack of room.
                transport = MemoryTransport(lan, device.certificate, discovered, can_dial=device is not hub)
                running.append(await nursery.start(_run, directory, transport, notes))
                await trio.testing.wait_all_tasks_blocked()
            hub_network, *others = (node.network for node in running)
            while not any(failures(network) > 1 for network in others if not network.links):
                assert len(hub_network.links) <= LINKS_MAX
                await step()
            assert len(hub_network.links) == LINKS_MAX
            assert sum(not network.links for network in others) == 1
            assert not notes
            assert not any(node.network.refused for node in running)

            rejected = next(network for network in others if not network.links)
            next(node for node in running[1:] if node.network.links).stop.cancel()
            while not rejected.links:
                await step()
            assert not any(node.network.refused for node in running)
            nursery.cancel_scope.cancel()
