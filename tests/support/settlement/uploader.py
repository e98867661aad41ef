"""A source of sales that talks to a settlement service directly."""

import threading
from itertools import cycle
from types import SimpleNamespace

import trio
from nacl.signing import SigningKey

from gateway.settlement_api import BatchStatus, OfferedBatch
from gateway.upstreams.settlement import SettlementClient, parse_upstream
from mesh.errors import PeerError
from mesh.payments.formats.acknowledgement import verify_acknowledgement
from mesh.shell.identity.keys import load_identity, load_private_key
from tests.support.factory import EnrolledDevice, LogWriter, Wristband

PRICE_MINOR = 10


class Uploader:
    """A register that signs sales in memory and uploads them itself, and so sees every acknowledgement.

    A gateway would repair a loss by resending. This never resends an acknowledged entry, so a loss stays visible.
    """

    SALES_PER_UPLOAD = 10

    def __init__(self, directory):
        self.identity = identity = load_identity(directory)
        venue = SimpleNamespace(name=identity.root.venue_id.hex(), root=identity.root)
        link_key, log_key = (load_private_key(directory / name) for name in ("link.key", "log.key"))
        self.log = LogWriter(
            EnrolledDevice(venue, identity.certificate, link_key, SigningKey(log_key.private_bytes_raw()))
        )
        wristbands = [Wristband(venue, number) for number in range(200)]
        for wristband in wristbands:
            wristband.issue(self.log, 5000)
        self._wristbands = cycle(wristbands)
        self.sales, self.acknowledged_seq, self.epochs = 0, -1, set()

    async def run(self, url, stopping):
        client = SettlementClient(self.identity, parse_upstream(url))
        try:
            while not stopping.is_set() or self.acknowledged_seq < self.log.head_seq:
                try:
                    await self.step(client)
                except PeerError:
                    if stopping.is_set():
                        raise
                await trio.sleep(0.2)
        finally:
            await client.close()

    async def step(self, client):
        """Upload the unacknowledged sales, or new ones if there are none."""
        if self.acknowledged_seq == self.log.head_seq:
            self._sell()
        await self._upload(client)

    async def heads(self, url):
        """Return the last stored seq of each log by its id, or nothing if the service is unavailable."""
        client = SettlementClient(self.identity, parse_upstream(url))
        try:
            return {log.log_id.hex(): max(head.seq for head in log.heads) for log in (await client.heads()).logs}
        except PeerError:
            return {}
        finally:
            await client.close()

    def _sell(self):
        for _ in range(self.SALES_PER_UPLOAD):
            next(self._wristbands).sell(self.log, PRICE_MINOR)
        self.sales += self.SALES_PER_UPLOAD

    async def _upload(self, client):
        response = await client.post_runs([OfferedBatch(*run) for run in self.log.runs(self.acknowledged_seq + 1)])
        assert {result.code for result in response.outcomes} == {BatchStatus.ACCEPTED}, response.outcomes
        (ack,) = (verify_acknowledgement(data, self.identity.root).receipt for data in response.receipts)
        assert ack.head_id == self.log.head_id
        self.epochs.add(ack.store_epoch.hex())
        self.acknowledged_seq = ack.head_seq

    def sell_and_upload(self, url):
        self._sell()
        self._flush(url)

    def upload_everything(self, url):
        """Send the whole log to another ledger."""
        self.acknowledged_seq = -1
        self._flush(url)

    def _flush(self, url):
        stopping = threading.Event()
        stopping.set()
        trio.run(self.run, url, stopping)
