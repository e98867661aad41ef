"""The courier HTTP server: its page, request validation and pickup logging."""

import json
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
import trio
import trio.testing

from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.courier.endpoints import REQUEST_BYTES_MAX
from mesh.courier.page import PageServer
from mesh.limits import PARCELS_PER_PHONE_MAX
from mesh.payments.courier.server import PhoneServer, load_payment_page
from mesh.payments.running.device import Device, open_device
from mesh.payments.service.program import Program
from tests.support.factory import LogWriter, Wristband
from tests.support.network.http_clients import ask
from tests.support.processes.nodes import Enrolled, own_venue
from tests.support.wording import Courier, Headline

PHONE = "00112233aabbccdd"
TOO_MANY = [f"{0:032}.0.{last}.{0:016}" for last in range(3 * PARCELS_PER_PHONE_MAX)]


@dataclass
class Server:
    """A device whose courier server listens on loopback."""

    device: Device
    phones: PhoneServer
    port: int
    events: list[str]

    async def request(self, method: str, path: str, body: bytes = b"", **headers: str) -> tuple[int, bytes]:
        known = {"host": f"127.0.0.1:{self.port}", "content-length": str(len(body)), "connection": "close"}
        return await ask(self.port, method, path, {**known, **headers}, body)

    async def send_inventory(self, *names: str, phone: str = PHONE) -> dict[str, Any]:
        status, response = await self.request("POST", "/carry", json.dumps({"phone": phone, "names": names}).encode())
        assert status == 200, response
        return json.loads(response)


@pytest.fixture
async def server(tmp_path: Path, nursery: trio.Nursery) -> AsyncIterator[Server]:
    bar = Enrolled(own_venue(), tmp_path, "bar A", Role.READER)
    async with open_device(bar.directory) as device:
        events: list[str] = []
        emit = cast(Callable[..., None], lambda event, text, **fields: events.append(event))
        phones = PhoneServer(cast(Program, SimpleNamespace(device=device, emit=emit)))
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        nursery.start_soon(trio.serve_listeners, phones.handle_connection, [listener])
        yield Server(device, phones, listener.socket.getsockname()[1], events)
        nursery.cancel_scope.cancel()


async def test_page_uses_no_external_resources(server: Server) -> None:
    status, body = await server.request("GET", "/")
    assert status == 200 and b"https://" not in body
    assert all(marker in body for marker in (b"<!doctype html>", b"--paid", b"indexedDB"))


@pytest.mark.parametrize(
    ("accepted", "language", "arrived"),
    [
        ("de-CH,de;q=0.9,en;q=0.8", "de", "ANGEKOMMEN"),
        ("nl-BE, FR;q=0.8, en;q=0.5", "fr", "ARRIVÉ"),
        ("en-GB,de;q=0.5", "en", None),
        ("fry,deu", "en", None),
        ('"; ../', "en", None),
    ],
)
async def test_page_gets_only_its_own_messages_in_the_browsers_language(server, accepted, language, arrived):
    status, body = await server.request("GET", "/", **{"accept-language": accepted})
    (script,) = (line for line in body.splitlines() if line.startswith(b"const LANGUAGE"))
    assert status == 200 and script.startswith(f'const LANGUAGE = "{language}",'.encode())
    translations = dict(json.loads(script[script.index(b"[") : script.rindex(b")")]))
    assert translations.get(Courier.ARRIVED) == arrived and Headline.PAID not in translations and len(script) < 12_000


async def test_venues_own_file_serves_phones_whose_language_is_not_shipped():
    page = PageServer(load_payment_page(), {Courier.ARRIVED: "AANGEKOMEN"})
    assert b"AANGEKOMEN" in (await page.respond("/", "nl-NL,nl;q=0.9,en;q=0.8")).body
    assert b"AANGEKOMEN" not in (await page.respond("/", "en-GB")).body


@pytest.mark.parametrize(
    ("host", "status"),
    [
        ("192.168.84.1", 200),
        ("192.168.84.1:8080", 200),
        ("[::1]:80", 200),
        ("carry.internal", 200),
        ("evil.example", 421),
    ],
)
async def test_dns_rebinding_is_refused(server: Server, host: str, status: int) -> None:
    assert (await server.request("GET", "/here", host=host))[0] == status


async def test_cross_origin_post_is_refused(server: Server) -> None:
    body = json.dumps({"phone": PHONE, "names": []}).encode()
    assert (await server.request("POST", "/carry", body, origin="http://evil.example"))[0] == 403
    assert (await server.request("POST", "/carry", body, origin=f"http://127.0.0.1:{server.port}"))[0] == 200


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"[]",
        b"{}",
        b'{"phone": 7, "names": []}',
        b'{"phone": "00", "names": []}',
        b'{"phone": "00112233aabbccdd", "names": "all"}',
        b'{"phone": "00112233aabbccdd", "names": [7]}',
        b'{"phone": "00112233aabbccdd", "names": ["../own.db"]}',
        b'{"phone": "00112233aabbccdd", "names": [], "summaries": [7]}',
        b'{"phone": "00112233aabbccdd", "names": [], "summaries": {}}',
        b'{"phone": "00112233aabbccdd", "names": [], "summaries": [{"id": "../own.db", "zone": ""}]}',
        b'{"phone": "00112233aabbccdd", "names": [], "budget": -1}',
        b'{"phone": "00112233aabbccdd", "names": [], "budget": "all"}',
        json.dumps({"phone": PHONE, "names": [], "summaries": [{"id": "0" * 32, "zone": "\n"}]}).encode(),
        b"[" * 100_000,
    ],
)
async def test_malformed_inventory_is_refused_with_a_reason(server: Server, body: bytes) -> None:
    status, response = await server.request("POST", "/carry", body)
    assert status == 400 and response.startswith(b"Refused: ")


async def test_overfull_phone_is_told_to_drop_the_surplus(server):
    assert len((await server.send_inventory(*TOO_MANY))["drop"]) == len(TOO_MANY) - PARCELS_PER_PHONE_MAX


async def test_oversized_requests_and_unknown_routes_are_rejected(server: Server) -> None:
    assert (await server.request("POST", "/carry", bytes(REQUEST_BYTES_MAX + 1)))[0] == 413
    assert (await server.request("DELETE", "/carry"))[0] == 405
    for path in ("/own.db", "/parcel/", f"/parcel/{0:032}.0.1.{0:016}"):
        assert (await server.request("GET", path))[0] in {400, 404}
    assert (await server.request("POST", f"/parcel/{0:032}.0.1.{0:016}", b"money"))[0] == 400


async def test_device_logs_a_phones_pickup(server: Server, nursery: trio.Nursery) -> None:
    log, band = LogWriter(own_venue().device("bar A", Role.READER)), Wristband(own_venue(), 1)
    await server.device.append(Lane.MONEY, Kind.TAP, band.tap(log, Operation.SALE, 0).encode())
    response = await server.send_inventory()
    assert response.pop("outcome") == "synced"
    assert not any(response.pop("lists").values())
    assert not any(response.values()), "without a key there is nothing to take"
    (stored,) = (await server.request("GET", "/summary"))[1].decode().split()
    invented = stored.replace(".1.", ".9.")
    assert (await server.send_inventory(invented))["want"] == [invented], (
        "an unknown chunk is requested, and no pickup is logged"
    )
    assert (await server.send_inventory(stored))["want"] == []
    for other in range(9):
        await server.send_inventory(stored, phone=f"{other:016x}")
    nursery.start_soon(server.phones.log_pickups)
    while "carried" not in server.events:
        await trio.testing.wait_all_tasks_blocked()
    (carrying,) = server.device.views.carried.carrying(server.device.views.receipts.safe_seq)
    assert carrying.phone.hex() == PHONE
    assert [seq for _, seq in carrying.logs] == [1]
    assert server.events == ["carried"], "one entry at a time, however many phones somebody makes up"
