"""The ledger and the sites' routers. Only `HttpClient` is replaced, so TLS and TCP are left to the system tests."""

import math
from collections import Counter
from copy import replace
from dataclasses import dataclass, field
from urllib.parse import parse_qsl

import trio

from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.api.service import SettlementService
from gateway.settlement_api import OfferedBatch, encode_upload
from gateway.upstreams.http_errors import CONNECTION_LOST, TIMED_OUT, RequestFailed
from mesh.limits import HANDSHAKE_S_MAX
from mesh.web.http import Request
from tests.support.settlement.memory_rows import MemoryRows

FAST, SLOW = 1_000_000, 4000
"""Bytes per second in each direction: 8 Mbit/s and 32 kbit/s."""
HEADER_BYTES, HANDSHAKE_BYTES = 330, 2500
"""The overhead of HTTP, TLS and TCP in each direction."""
SILENCE_S = 5.0
"""The time after which the client's watchdog gives up."""
SLICE_S = 0.25


@dataclass
class Router:
    """A site's link to the internet, which its devices share."""

    latency_s: float
    bytes_per_s: int = FAST
    is_up: bool = True
    transferred_bytes: int = 0
    turns: tuple = field(default_factory=lambda: (trio.Lock(), trio.Lock()))

    async def carry(self, size, direction):
        while size:
            async with self.turns[direction]:
                part = min(size, int(SLICE_S * self.bytes_per_s))
                await trio.sleep(part / self.bytes_per_s)
            if not self.is_up:
                await trio.sleep(SILENCE_S)
                raise RequestFailed(TIMED_OUT, timed_out=True)
            size, self.transferred_bytes = size - part, self.transferred_bytes + part
        await trio.sleep(self.latency_s)


class Ledger:
    """The production service."""

    def __init__(self, enrolled):
        self.certificate = enrolled.certificate
        self.books = VenueLedger(MemoryRows(), enrolled.venue.root)
        self.service = SettlementService(self.books, enrolled.certificate, enrolled)
        self.ports = set()
        self.requests = Counter()
        """The number of requests by device name."""

    async def handle(self, request, peer):
        path, _, query = request.path.partition("?")
        self.requests[peer.name] += 1
        return await self.service.handle(replace(request, path=path, query=dict(parse_qsl(query))), peer)

    async def store(self, log):
        """Upload a log from a device at none of the sites."""
        body = encode_upload([OfferedBatch(*batch) for batch in log.runs()])
        await self.service.handle(Request("POST", "/v1/runs", {}, body), log.device.certificate)

    def has(self, log_id, seq):
        return any(head.head_seq >= seq for head in self.books.highest_heads([log_id]))


class SimHttpClient:
    """Stands in for `HttpClient`. `machine` takes the place of its TLS context. Odd ports drop packets silently."""

    def __init__(self, ledger, server, machine, *, check_server, **options):
        self._ledger, self._port, self._machine, self._check_server = ledger, server.port, machine, check_server
        self._is_connected = False

    async def send(self, request, *, abandon_at=math.inf):
        was_connected, self._is_connected = self._is_connected, False
        with trio.move_on_at(abandon_at):
            response = await self._exchange(request, was_connected)
            self._is_connected = True
            if not self._machine.hangs:
                return response
        await self._hang_if_due()
        raise RequestFailed(TIMED_OUT, timed_out=True)

    async def _hang_if_due(self):
        """A fault in the uplink alone: it gets no further, while the device's heartbeats still claim that it works."""
        if self._machine.hangs:
            await trio.sleep_forever()

    async def _exchange(self, request, was_connected):
        router = self._machine.router
        await self._hang_if_due()
        if not was_connected:
            await self._connect()
        self._check_server(self._ledger.certificate.der)
        await router.carry(HEADER_BYTES + len(request.body), 0)
        self._require_open_port()
        response = await self._ledger.handle(request, self._machine.certificate)
        self._require_open_port()
        await router.carry(HEADER_BYTES + len(response.body), 1)
        return response

    async def _connect(self):
        router = self._machine.router
        if not (self._machine.is_online and router.is_up) or (self._port % 2 and self._port not in self._ledger.ports):
            await trio.sleep(HANDSHAKE_S_MAX)
            raise RequestFailed(TIMED_OUT, timed_out=True)
        await trio.sleep(2 * router.latency_s)
        self._require_open_port()
        for direction in (0, 1):
            await router.carry(HANDSHAKE_BYTES, direction)

    def _require_open_port(self):
        if self._port not in self._ledger.ports:
            raise RequestFailed(CONNECTION_LOST)

    async def close(self):
        self._is_connected = False
