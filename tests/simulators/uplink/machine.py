"""A device that runs the production network, heartbeats and uplink, as its program would."""

import random
from types import SimpleNamespace

import trio

from gateway.forwarding.office_uplink import run_office_uplink
from mesh.core.chain import parse_genesis, split_batch, validate_batch
from mesh.core.kinds import Role
from mesh.payments.running.device import open_device
from mesh.payments.service.heartbeats import HeartbeatWriter
from mesh.payments.service.program import Program, ProgramOptions, start_forwarding
from mesh.replication.events import BatchImported
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.testing.virtual.clock import START_UNIX_MS
from tests.simulators.shell.transport import MemoryTransport
from tests.support.devices.checkpoints import runtime


class Machine:
    """`device` is set while it runs. It also has the attributes that `MemoryNetwork` needs."""

    def __init__(self, enrolled, directory, router, lan, tell):
        self.enrolled, self.certificate, self.name = enrolled, enrolled.certificate, enrolled.certificate.name
        self.directory, self.router = enrolled.write_directory(directory / self.name), router
        self.is_online = True
        """False if the device has no route to the internet."""
        self.hangs = False
        self.options = {}
        self.device = None
        self.disk = SimpleNamespace(is_off=True)
        self._lan, self._tell, self._rng = lan, tell, random.Random(self.certificate.der)
        self._scope, self._stopped = trio.CancelScope(), trio.Event()

    @property
    def is_on(self):
        return not self.disk.is_off

    @property
    def is_office(self):
        return Role.MANAGER in self.certificate.roles

    @property
    def is_carrying(self):
        return self.device is not None and any(uplink.reached for uplink in self.device.uplinks)

    def note(self, event, data=b""):
        """Ignore the network's trace."""

    def emit(self, event, text, /, **fields):
        self._tell(f"{self.name}: {event} {fields}")

    def receive(self, log, first_seq=0):
        """Store a log as if a courier had brought it."""
        genesis = parse_genesis(log.entries[0], self.device.root)
        for log_id, count, blob in log.runs(first_seq):
            self.device.post(BatchImported(genesis, validate_batch(log_id, split_batch(count, blob))))

    async def stop(self, *, is_clean):
        self.disk.is_off = not is_clean
        self._scope.cancel()
        await self._stopped.wait()
        self.disk.is_off = True

    async def run(self, office_log, *, task_status):
        self.disk, self.hangs = SimpleNamespace(is_off=False), False
        self._scope, self._stopped = trio.CancelScope(), trio.Event()
        surroundings = runtime(
            10**6,
            random_bytes=self._rng.randbytes,
            jitter=self._rng.uniform,
            unix_ms=lambda: START_UNIX_MS + round(1000 * trio.current_time()),
        )
        async with open_device(self.directory, zone="north", surroundings=surroundings) as device:
            with self._scope:
                async with trio.open_nursery() as nursery:
                    self.device = device
                    if office_log is not None:
                        self.receive(office_log)
                    await self._start_services(device, nursery)
                    task_status.started()
        self.device = None
        self._stopped.set()

    async def _start_services(self, device, nursery):
        transport = MemoryTransport(self._lan, self, device.root)
        network = Network(device, NetworkSettings(Endpoint(self.name, 0)), transport=transport)
        await nursery.start(network.run)
        if self.is_office:
            await nursery.start(run_office_uplink, device, None)
            return
        name = "courier" if Role.COURIER in self.certificate.roles else "reader"
        options = ProgramOptions(self.directory, None, None, (), False, None, True, False, program=name, **self.options)
        program = Program(device, network, self, options, None)
        start_forwarding(program, nursery)
        nursery.start_soon(HeartbeatWriter(device, is_metered=options.metered).run)
        program.ready.set()
