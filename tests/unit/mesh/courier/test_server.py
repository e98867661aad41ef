"""The courier HTTP server: its page, request validation and pickup logging."""

from __future__ import annotations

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
from mesh.courier.server import NAMES_PER_REQUEST_MAX, PhoneServer
from mesh.limits import PARCELS_PER_PHONE_MAX, PHONES_INVENTORY_BYTES_MAX
from mesh.shell.devices.device import Device, open_device
from mesh.shell.service.program import Program
from tests.browser import ask
from tests.factory import LogWriter, Wristband
from tests.system.processes import Enrolled, own_venue

PHONE = "00112233aabbccdd"
TOO_MANY = [f"{0:032}.0.{last}.{0:016}" for last in range(NAMES_PER_REQUEST_MAX + 1)]


@dataclass
class Place:
    """A device with its page, on a port of this machine."""

    device: Device
    phones: PhoneServer
    port: int
    said: list[str]

    async def asks(self, method: str, path: str, body: bytes = b"", **headers: str) -> tuple[int, bytes]:
        known = {"host": f"127.0.0.1:{self.port}", "content-length": str(len(body)), "connection": "close"}
        return await ask(self.port, method, path, {**known, **headers}, body)

    async def carries(self, *names: str, phone: str = PHONE) -> dict[str, Any]:
        status, answer = await self.asks("POST", "/carry", json.dumps({"phone": phone, "names": names}).encode())
        assert status == 200, answer
        found: dict[str, Any] = json.loads(answer)
        return found


@pytest.fixture
async def place(tmp_path: Path, nursery: trio.Nursery) -> AsyncIterator[Place]:
    bar = Enrolled(own_venue(), tmp_path, "bar A", Role.READER)
    async with open_device(bar.directory) as device:
        said: list[str] = []
        emit = cast(Callable[..., None], lambda event, text, **fields: said.append(event))
        phones = PhoneServer(cast(Program, SimpleNamespace(device=device, emit=emit)))
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        nursery.start_soon(trio.serve_listeners, phones.handle_connection, [listener])
        yield Place(device, phones, listener.socket.getsockname()[1], said)
        nursery.cancel_scope.cancel()


async def test_page_and_its_files_come_from_the_program_alone(place: Place) -> None:
    for path, words in (("/", b"<!doctype html>"), ("/look.css", b"--paid"), ("/phone.js", b"indexedDB")):
        status, body = await place.asks("GET", path)
        assert status == 200 and words in body and b"https://" not in body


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
async def test_dns_rebinding_is_refused(place: Place, host: str, status: int) -> None:
    assert (await place.asks("GET", "/here", host=host))[0] == status


async def test_cross_origin_post_is_refused(place: Place) -> None:
    asked = json.dumps({"phone": PHONE, "names": []}).encode()
    assert (await place.asks("POST", "/carry", asked, origin="http://evil.example"))[0] == 403
    assert (await place.asks("POST", "/carry", asked, origin=f"http://127.0.0.1:{place.port}"))[0] == 200


@pytest.mark.parametrize(
    "asked",
    [
        b"",
        b"[]",
        b"{}",
        b'{"phone": 7, "names": []}',
        b'{"phone": "00", "names": []}',
        b'{"phone": "00112233aabbccdd", "names": "all"}',
        b'{"phone": "00112233aabbccdd", "names": [7]}',
        b'{"phone": "00112233aabbccdd", "names": ["../own.db"]}',
        json.dumps({"phone": PHONE, "names": TOO_MANY}).encode(),
        b"[" * 100_000,
    ],
)
async def test_malformed_inventory_is_refused_with_a_reason(place: Place, asked: bytes) -> None:
    status, answer = await place.asks("POST", "/carry", asked)
    assert status == 400 and answer.startswith(b"Refused: ")


async def test_overfull_phone_is_told_to_drop_the_surplus(place):
    assert len((await place.carries(*TOO_MANY[: PARCELS_PER_PHONE_MAX + 7]))["drop"]) == 7


async def test_bounds_are_kept_and_nothing_else_is_served(place: Place) -> None:
    assert (await place.asks("POST", "/carry", bytes(PHONES_INVENTORY_BYTES_MAX + 1)))[0] == 413
    assert (await place.asks("DELETE", "/carry"))[0] == 405
    for path in ("/own.db", "/parcel/", f"/parcel/{0:032}.0.1.{0:016}"):
        assert (await place.asks("GET", path))[0] in {400, 404}
    assert (await place.asks("POST", f"/parcel/{0:032}.0.1.{0:016}", b"money"))[0] == 400


async def test_device_logs_a_phones_pickup(place: Place, nursery: trio.Nursery) -> None:
    log, band = LogWriter(own_venue().device("bar A", Role.READER)), Wristband(own_venue(), 1)
    await place.device.append(Lane.MONEY, Kind.TAP, band.tap(log, Operation.SALE, 0).encode())
    answer = await place.carries()
    assert answer == {"want": [], "take": [], "drop": [], "safe": []}, "without a key there is nothing to take"
    (held,) = {str(piece.name) for piece in place.phones.chunks.index.chunks() if piece.money.taps}
    invented = held.replace(".1.", ".9.")
    assert (await place.carries(invented))["want"] == [invented], "and nobody is said to have it"
    assert (await place.carries(held))["want"] == []
    for other in range(9):
        await place.carries(held, phone=f"{other:016x}")
    nursery.start_soon(place.phones.log_pickups)
    while "carried" not in place.said:
        await trio.testing.wait_all_tasks_blocked()
    (carrying,) = place.device.views.carried.carrying(place.device.views.receipts.covers)
    assert carrying.phone.hex() == PHONE
    assert [seq for _, seq in carrying.logs] == [1]
    assert place.said == ["carried"], "one entry at a time, however many phones somebody makes up"
