"""Two devices that are linked by in-memory streams, and can run on virtual time."""

import math

import trio
import trio.testing

from mesh.payments.running.device import open_device
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.shell.net.transport import BoundListeners
from mesh.shell.system.runtime import Runtime
from tests.support.inline_threads import run_inline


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
