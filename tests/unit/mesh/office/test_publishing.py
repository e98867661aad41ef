"""A publishing round between an office and a gateway, over in-memory streams and on virtual time."""

import math

import trio
import trio.testing

from mesh.core.kinds import Kind, Role
from mesh.office.publishing import PublishingRound
from mesh.payments.running.device import open_device
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.shell.net.transport import BoundListeners
from mesh.shell.system.runtime import Runtime
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.inline_threads import run_inline
from tests.support.rules import config_log


class Cable(trio.abc.Listener):
    """The transport and the listener of one device, whose only peer is at `other_end`."""

    def __init__(self, certificate):
        self.certificate, self.other_end = certificate, None
        self.incoming, self._backlog = trio.open_memory_channel(math.inf)

    async def listen(self, host, port):
        await trio.lowlevel.checkpoint()
        return BoundListeners([self], 1)

    async def accept(self):
        return await self._backlog.receive()

    async def aclose(self):
        await trio.lowlevel.checkpoint()

    async def dial(self, host, port):
        here, there = trio.testing.memory_stream_pair()
        await self.other_end.incoming.send(there)
        return here

    async def authenticate(self, stream):
        await trio.lowlevel.checkpoint()
        return self.other_end.certificate


async def run_device(directory, transport, peers, *, task_status):
    runtime = Runtime(in_thread=run_inline)
    async with open_device(directory, zone="north", surroundings=runtime) as device, trio.open_nursery() as nursery:
        network = Network(device, NetworkSettings(Endpoint("here", 0), peers, mdns=False), transport=transport)
        await nursery.start(network.run)
        task_status.started(network)


async def test_round_delivers_the_sales_that_a_later_cutoff_accepts(tmp_path, nursery, autojump_clock, monkeypatch):
    """With no budget for untrusted entries left, the gateway ignores the sale until it has the new cutoff."""
    monkeypatch.setattr("mesh.replication.ingest.UNTRUSTED_BYTES_PER_LOG_MAX", 0)
    venue = Venue()
    control, sales = config_log(venue), LogWriter(venue.device("bar", Role.READER))
    manager, gate = control.device, venue.device("gate", Role.GATEWAY)
    band = Wristband(venue, 1)
    band.issue(sales, 2000)
    control.append(Kind.REVOCATION, venue.revocation(sales.device))
    store_logs(gate.write_directory(tmp_path / "gate"), control, sales)
    band.sell(sales, 650)
    control.append(Kind.REVOCATION, venue.revocation(sales.device, (sales, sales.head_seq), number=2))
    store_logs(manager.write_directory(tmp_path / "office"), control, sales)

    at_office, at_gate = Cable(manager.certificate), Cable(gate.certificate)
    at_office.other_end, at_gate.other_end = at_gate, at_office
    gateway = await nursery.start(run_device, tmp_path / "gate", at_gate, ())
    office = await nursery.start(run_device, tmp_path / "office", at_office, (Endpoint("gate", 1),))
    publishing = PublishingRound(office.device, office, retired=())
    await publishing.run()

    assert gateway.device.node.frontier.logs[sales.log_id].highest_seq == sales.head_seq
    assert (list(publishing.reached), publishing.undelivered) == ([gate.certificate.node], 0)
