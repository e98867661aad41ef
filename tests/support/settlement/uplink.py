"""A bar whose uplink to the settlement service a test drives step by step."""

import shutil
from contextlib import asynccontextmanager
from functools import partial
from itertools import count
from random import Random

import trio

from gateway.forwarding.batch_publisher import BatchPublisher
from gateway.forwarding.epochs import EpochTracker
from gateway.forwarding.sender import Sender
from gateway.forwarding.settlement import DeviceLogs
from gateway.settlement.api.app import ServiceEvents, ServiceOptions, run_settlement
from gateway.settlement.storage.backups import back_up
from gateway.upstreams.settlement import SettlementAddress, SettlementClient
from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import ACK_DELAY_S_MAX
from mesh.payments.formats.acknowledgement import Acknowledgement, sign_acknowledgement
from mesh.shell.monitoring.monitor import Monitor


class Site:
    """A bar with its own uplink. The test steps its sender and its clock."""

    def __init__(self, venue, directory, bar, *, batches):
        self.venue, self.directory, self.bar, self.now = venue, directory, bar, 0.0
        self.service = venue.device("settlement", Role.SETTLEMENT)
        self.home = self.service.write_directory(directory / "settlement")
        self.ledger, self._numbers = self.home / "settlement.db", count()
        self.client = SettlementClient(bar.identity, SettlementAddress("127.0.0.1", 0))
        publish = partial(bar.append, Lane.CONTROL, Kind.SUCCESSION)
        self.epochs = EpochTracker(bar.views, bar.root, self.client.succession, publish, lambda: self.now)
        self.sender = Sender(
            DeviceLogs(bar), self.client, bar.root, Random(1), lambda _: None, lambda: self.now, epochs=self.epochs
        )
        if batches:
            logs, now = self.sender.local, self.sender.now
            self.sender.batches = BatchPublisher(bar.views, bar.root, self.client, logs, now)

    @asynccontextmanager
    async def serving(self, home=None, **options):
        async def run(task_status):
            events = ServiceEvents(on_active=task_status.started)
            await run_settlement(home or self.home, "127.0.0.1", 0, events, ServiceOptions(**options), Monitor())

        async with trio.open_nursery() as nursery:
            port = await nursery.start(run)
            await self.connect(port)
            yield port
            await self.client.close()
            nursery.cancel_scope.cancel()

    async def connect(self, port):
        await self.client.close()
        self.client.address, self.sender.reached = SettlementAddress("127.0.0.1", port), False

    async def sync(self):
        for _ in range(5):
            await self.sender.run_round()
            self.now += ACK_DELAY_S_MAX
        assert self.sender.reached, self.sender.last_error

    async def new_entry_settles(self):
        await self.bar.append(Lane.MONEY, 999, b"")
        await self.sync()
        (money,) = (one for one in self.sender.local.heads() if self.sender.local.lane(one.log_id) is Lane.MONEY)
        return self.bar.views.receipts.covers(money.log_id, money.head.seq)

    async def run(self, home=None, **options):
        """Run a service until a new entry has settled, and return its epoch."""
        async with self.serving(home, **options):
            assert await self.new_entry_settles()
            assert not self.epochs.warning()
            return (await self.client.heads()).epoch

    def backup(self):
        path = self.directory / f"{next(self._numbers)}.db"
        back_up(self.ledger, self.venue.root.venue_id, path)
        return path

    def disk_copy(self):
        return shutil.copy(self.ledger, self.directory / f"{next(self._numbers)}.db")

    def receipt(self, epoch, log_id, signer=None):
        signer = signer or self.service
        return sign_acknowledgement(
            signer.sign, Acknowledgement(log_id, 3, bytes(32), 4, 0, 4, 0, (), epoch, signer.certificate.der)
        )
