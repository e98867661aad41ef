"""An in-process delivery worker, and a scripted webhook receiver."""

import hmac
import json
import random
from base64 import b64encode
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import h11
import trio

from gateway.backends.delivery import DeliveryPolicy
from gateway.backends.ledger_updater import LedgerUpdater, open_ledger_updater
from gateway.backends.local_ledger import LOCAL_LEDGER_FILE
from gateway.backends.notices import BackendNotice, TapsDelivered
from gateway.backends.secret import read_secrets
from gateway.backends.webhook import WebhookBackend
from gateway.backends.worker import DeliveryWorker
from gateway.settlement_api import BatchStatus, OfferedBatch
from gateway.upstreams.addresses import WebAddress, parse_upstreams
from mesh.core.kinds import Role
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.rules import config_log

SALES = 250
UNANSWERED = 0
"""A pseudo-status: the backend receives the request and disconnects without responding."""
WEB_PAGE = 1
"""A pseudo-status: a maintenance page with the status 200."""
NOW_S = 1_900_000_000.0


@dataclass
class Shop:
    """Answers with the next of `responses`, and with 204 after them."""

    responses: list[int | tuple[int, dict[str, str]]] = field(default_factory=list)
    requests: list[tuple[Mapping[str, str], dict[str, Any]]] = field(default_factory=list)
    poison: str = ""
    """A batch with this tap is refused."""
    secret: bytes = b""

    async def serve(self, stream: trio.SocketStream) -> None:
        connection = h11.Connection(h11.SERVER)
        async with stream:
            while (request := await next_request(stream, connection)) is not None:
                headers, body = request
                self.requests.append((headers, json.loads(body)))
                assert is_signed(headers, body, self.secret)
                status, more = self._respond()
                if status == UNANSWERED:
                    return
                status, page = (200, b"<p>Back soon") if status == WEB_PAGE else (status, b"")
                head = h11.Response(status_code=status, headers=[*more.items(), ("content-length", str(len(page)))])
                events = (head, h11.Data(page), h11.EndOfMessage())
                await stream.send_all(b"".join(connection.send(event) or b"" for event in events))
                connection.start_next_cycle()

    def _respond(self) -> tuple[int, dict[str, str]]:
        if self.poison in self.taps(-1):
            return 422, {}
        response = self.responses.pop(0) if self.responses else 204
        return (response, {}) if isinstance(response, int) else response

    def taps(self, request: int) -> list[str]:
        return [event["tap"] for event in self.requests[request][1]["events"]]

    @property
    def sizes(self) -> list[int]:
        return [len(body["events"]) for _, body in self.requests]

    @property
    def ids(self) -> list[str]:
        return [headers["webhook-id"] for headers, _ in self.requests]


async def next_request(stream: trio.SocketStream, connection: h11.Connection) -> tuple[dict[str, str], bytes] | None:
    headers: dict[str, str] = {}
    body = b""
    while True:
        match connection.next_event():
            case h11.NEED_DATA:
                connection.receive_data(bytes(await stream.receive_some()))
            case h11.Request(headers=found):
                headers = {name.decode(): value.decode() for name, value in found}
            case h11.Data(data=data):
                body += data
            case h11.EndOfMessage():
                return headers, body
            case _:
                return None


def is_signed(headers: Mapping[str, str], body: bytes, secret: bytes) -> bool:
    """Verify a signature with an independent implementation of Standard Webhooks."""
    signed = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.".encode() + body
    right = b64encode(hmac.digest(secret, signed, "sha256")).decode()
    return f"v1,{right}" in headers["webhook-signature"].split()


@dataclass
class Rig:
    """A worker, its backend, and the notices emitted."""

    shop: Shop
    worker: DeliveryWorker
    updater: LedgerUpdater
    notices: list[BackendNotice]

    async def until_delivered(self, rounds: int = 60) -> None:
        """Run rounds without pausing until the queue is empty."""
        for _ in range(rounds):
            await self.worker.run_round()
            if not await self.worker.remaining():
                return
        raise AssertionError(f"still {await self.worker.remaining()} to go: {self.notices}")

    def delivered(self) -> int:
        return sum(notice.taps for notice in self.notices if isinstance(notice, TapsDelivered))


@asynccontextmanager
async def open_rig(
    directory: Path, shop: Shop, sales: int = SALES, now_s: Callable[[], float] = lambda: NOW_S
) -> AsyncIterator[Rig]:
    venue = Venue("Telling")
    bar = LogWriter(venue.device("bar", Role.READER))
    till = LogWriter(venue.device("till", Role.TILL))
    bands = [Wristband(venue, number) for number in range(5)]
    for band in bands:
        band.issue(till, 10_000)
    for number in range(sales - len(bands)):
        bands[number % 5].sell(bar, 100)
    logs = [config_log(venue), till, bar]
    shop.secret = read_secrets(directory)[0]
    notices: list[BackendNotice] = []
    async with trio.open_nursery() as nursery:
        listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
        nursery.start_soon(trio.serve_listeners, shop.serve, listeners)
        (address,) = parse_upstreams([f"json+http://127.0.0.1:{listeners[0].socket.getsockname()[1]}/taps"])
        assert isinstance(address, WebAddress)
        async with open_ledger_updater(directory / LOCAL_LEDGER_FILE, venue.root, trio.lowlevel.checkpoint) as updater:
            response = await updater.post_runs([OfferedBatch(*run) for log in logs for run in log.runs()])
            assert all(outcome.code is BatchStatus.ACCEPTED for outcome in response.outcomes)
            backend = WebhookBackend(address, directory)
            worker = DeliveryWorker("shop", backend, updater, DeliveryPolicy(random.Random(1), now_s), notices.append)
            yield Rig(shop, worker, updater, notices)
            await backend.close()
        nursery.cancel_scope.cancel()
