"""The page for staff phones, served by any device that holds the bundle key: take here, hand over there.

====  ==================  ==========================================================================================
GET   /                   the page and its files
GET   /here               who answers: venue, place, and a number that changes whenever there may be news
POST  /carry              what a phone has; the answer says what to hand over, take and drop, and what is safe
GET   /parcel/NAME        one parcel
POST  /parcel/NAME        one parcel; the answer comes once it is on this device's disk
====  ==================  ==========================================================================================

Anybody on the Wi-Fi may ask. That is no danger: parcels are sealed, and what comes in one is checked like what a peer
sends (mesh.courier.parcels). Normative text: docs/spec/bundle.md.
"""

from __future__ import annotations

import json
import math
import os
from dataclasses import dataclass, field
from http import HTTPStatus
from ipaddress import ip_address
from typing import Final

import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.courier.chunk_index import Chunk
from mesh.courier.chunk_source import ChunkSource
from mesh.courier.exchange import plan_visit, store_chunk
from mesh.courier.keyring import Keyring
from mesh.courier.parcels import BadParcel, ChunkName, UnknownKey, parse_chunk_name
from mesh.entries.courier_pickup import PHONE_ID_BYTES, Pickup, encode_pickup
from mesh.errors import PeerError
from mesh.limits import (
    CARRIED_INTERVAL_S,
    CARRIED_LOGS_MAX,
    CARRYING_PHONES_MAX,
    PARCELS_PER_PHONE_MAX,
    PHONES_CONNECTIONS_MAX,
    PHONES_INVENTORY_BYTES_MAX,
)
from mesh.shell.devices.sealed_keys import load_link_seed
from mesh.shell.net.connection import ConnectionGuard
from mesh.shell.net.network import Endpoint
from mesh.shell.service.program import Program
from mesh.shell.system.alerts import Alert
from mesh.shell.system.output import Json
from mesh.web.connection_limit import ConnectionLimit
from mesh.web.http import JSON, Request, Response, serve_connection
from mesh.web.pages import PAGE_HEADERS, STYLESHEET, error_response, load_files

FILES: Final = {"/": "phone.html", "/phone.css": "phone.css", "/phone.js": "phone.js"}
ACCESS_POINT_HOSTNAME: Final = "carry.internal"
"""What access points may call themselves besides their address."""
NAMES_PER_REQUEST_MAX: Final = 2 * PARCELS_PER_PHONE_MAX
"""A phone takes before it drops, so an interrupted visit can leave it with two loads."""
_LISTEN_RETRY_S: Final = 5.0
_PARCEL_PATH: Final = "/parcel/"
_PARCEL_CONTENT_TYPE: Final = "application/octet-stream"
_KEY_ALERT: Final = Alert(
    "bundle key",
    "a device has no safe bundle key, so phones may need extra trips and older devices cannot read their parcels",
    "run 'tapmesh venue publish' in the office, then send a phone round",
)


async def serve_phones(program: Program, at: Endpoint) -> None:
    """Serve the page until cancelled. While the address is not there yet (an access point that starts), wait for it."""
    listeners = await _listen(program, at)
    address = Endpoint(at.host, listeners[0].socket.getsockname()[1])
    program.emit("phones", f"PHONES http://{address}", address=f"http://{address}", port=address.port)
    phones = PhoneServer(program)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(phones.log_pickups)
        await trio.serve_listeners(phones.handle_connection, listeners, handler_nursery=nursery)


async def _listen(program: Program, at: Endpoint) -> list[trio.SocketListener]:
    told = ""
    while True:
        try:
            return await trio.open_tcp_listeners(at.port, host=at.host)
        except OSError as error:
            text = f"no page for phones at {at} yet ({error.strerror or error}); everything else works"
            if text != told:
                program.emit("note", text, text=text)
            told = text
            await trio.sleep(_LISTEN_RETRY_S)


class PhoneServer:
    """Answers phones for one running device."""

    def __init__(self, program: Program) -> None:
        self._program, self._device = program, program.device
        self.chunks = ChunkSource(program.device)
        """What there is to take."""
        self._files = load_files(__package__, FILES) | load_files("mesh.web", STYLESHEET)
        self._crowd = ConnectionLimit(PHONES_CONNECTIONS_MAX)
        device = program.device
        self._keyring = Keyring(
            device.views, device.root, device.certificate, load_link_seed(device.identity), os.urandom
        )
        device.alerts.add_source(lambda: [_KEY_ALERT] if self._keyring.needs_repair else [])
        self._phones: dict[bytes, _PhoneState] = {}
        self._pickup_queued = trio.Event()

    async def handle_connection(self, stream: trio.SocketStream) -> None:
        """One connection of a phone; whatever is wrong with it ends it and nothing else."""
        with ConnectionGuard():
            async with stream:
                with self._crowd.slot(math.inf):
                    await serve_connection(
                        stream, self._respond, error_response, body_bytes_max=PHONES_INVENTORY_BYTES_MAX
                    )

    async def _respond(self, request: Request) -> Response:
        host = request.headers.get("host", "")
        if not _is_allowed_host(host):
            return error_response(421, "this page is opened by its address, http://192.168.84.1 for example")
        if request.method == "POST" and request.headers.get("origin", f"http://{host}") != f"http://{host}":
            return error_response(HTTPStatus.FORBIDDEN, "another page may not speak for this phone")
        await self._device.precedence.yield_to_tap()
        try:
            return await (self._get(request.path) if request.method == "GET" else self._post(request))
        except UnknownKey as error:
            return error_response(
                HTTPStatus.CONFLICT, str(error)
            )  # Somebody else may have the key: the phone keeps it.
        except PeerError as error:
            return error_response(HTTPStatus.BAD_REQUEST, str(error))

    async def _get(self, path: str) -> Response:
        if path == "/here":
            return _json_response(self._describe_device())
        if path.startswith(_PARCEL_PATH):
            return await self._send_parcel(parse_chunk_name(path.removeprefix(_PARCEL_PATH)))
        return self._files.get(path) or error_response(HTTPStatus.NOT_FOUND, "there is no such page")

    async def _post(self, request: Request) -> Response:
        if request.method == "POST" and request.path == "/carry":
            return _json_response(await self._plan_visit(request.body))
        if request.method == "POST" and request.path.startswith(_PARCEL_PATH):
            return await self._receive_parcel(parse_chunk_name(request.path.removeprefix(_PARCEL_PATH)), request.body)
        return error_response(HTTPStatus.METHOD_NOT_ALLOWED, "there is nothing like that here")

    # -- Answers -----------------------------------------------------------------------------------------------------

    def _describe_device(self) -> dict[str, Json]:
        device = self._device
        document = device.venue.document()
        return {
            "venue": device.root.venue_id.hex(),
            "event": "" if document is None else document.name,
            "currency": "" if document is None else document.currency.code,
            "decimals": 2 if document is None else document.currency.exponent,
            "place": device.certificate.name,
            "zone": device.node.zone,
            "forwards": Role.GATEWAY in device.certificate.roles,
            "key_needs_repair": self._keyring.needs_repair,
            "can_seal": self._keyring.can_encrypt or device.bundle_keys.current() is not None,
            "state": device.node.frontier.digest().hex()[:16],
        }

    async def _plan_visit(self, body: bytes) -> dict[str, Json]:
        phone, held = _parse_inventory(body)
        await self.chunks.update_index()
        is_safe = self.chunks.is_settled
        missing = [name for name in sorted(held) if not await self.chunks.is_stored(name)]
        plan = plan_visit(
            self._device.node, self.chunks.index, self._keyring, held=held, missing=missing, is_safe=is_safe
        )
        money = {name for name in held if self.chunks.lane(name) is Lane.MONEY}
        unsettled = {name for name in money if not is_safe(name)}
        if not any(self._has_unsettled_money(piece) for piece in plan.take):
            self._queue_pickup(phone, unsettled.difference(missing))
        if unsettled and phone in self._phones:
            self._phones[phone].confirmed = set()  # A ledger restore can withdraw acknowledgements.
        if money and not unsettled and self._phone_state(phone).confirmed != money:
            self._phone_state(phone).confirmed = money
            text = f"all that phone {phone.hex()[:4]} carried has arrived, and it was told so"
            self._program.emit("arrived", text, phone=phone.hex())
        return {
            "want": [str(name) for name in plan.want],
            "take": [self._offer(piece) for piece in plan.take],
            "drop": [str(name) for name in plan.drop],
            "safe": [str(name) for name in money if is_safe(name)],
        }

    def _has_unsettled_money(self, piece: Chunk) -> bool:
        return piece.money.has_money and not self.chunks.is_settled(piece.name)

    def _offer(self, piece: Chunk) -> dict[str, Json]:
        return {
            "name": str(piece.name),
            "bytes": piece.size_bytes,
            "bar": self.chunks.author_name(piece.name.log_id),
            "minor": piece.money.amount_minor,
            "since": piece.money.oldest_ms,
            "open": self._has_unsettled_money(piece),
            "urgent": piece.is_urgent,
        }

    async def _send_parcel(self, name: ChunkName) -> Response:
        found = await self.chunks.read(name)
        if found is None:
            return error_response(HTTPStatus.NOT_FOUND, "there is no such parcel any more; ask again what there is")
        seal = self._keyring.encryptor(name, *found, is_key_piece=self.chunks.index.is_key_chunk(name))
        if seal is None:
            return error_response(
                HTTPStatus.SERVICE_UNAVAILABLE, "this device was not given the key that seals parcels"
            )
        return Response(
            HTTPStatus.OK, _PARCEL_CONTENT_TYPE, await self._device.surroundings.in_thread(seal), headers=PAGE_HEADERS
        )

    async def _receive_parcel(self, name: ChunkName, parcel: bytes) -> Response:
        if not await self.chunks.is_stored(name):
            brought = await self._device.surroundings.in_thread(self._keyring.decryptor(name, parcel))
            await self._device.precedence.yield_to_tap()
            is_done = store_chunk(name, brought, self._device.node, self._device.post, self._keyring)
            await self._device.replica.flushed()
            if is_done:
                self.chunks.index.mark_received(name)
        return Response(HTTPStatus.NO_CONTENT, _PARCEL_CONTENT_TYPE, b"", headers=PAGE_HEADERS)

    # -- Who carries what --------------------------------------------------------------------------------------------

    def _phone_state(self, phone: bytes) -> _PhoneState:
        if phone not in self._phones and len(self._phones) >= CARRYING_PHONES_MAX:
            del self._phones[next(iter(self._phones))]
        return self._phones.setdefault(phone, _PhoneState())

    def _queue_pickup(self, phone: bytes, held: set[ChunkName]) -> None:
        for name in held:
            carrier = self._phone_state(phone)
            if name.last_seq > carrier.picked_up.get(name.log_id, -1):
                carrier.picked_up[name.log_id] = carrier.unlogged[name.log_id] = name.last_seq
                self._pickup_queued.set()

    async def log_pickups(self) -> None:
        """Write it into this device's log, a phone at a time, so that whoever looks for the money knows."""
        while True:
            await self._pickup_queued.wait()
            phone, carrier = next(((phone, one) for phone, one in self._phones.items() if one.unlogged), (b"", None))
            if carrier is None:
                self._pickup_queued = trio.Event()
                continue
            load = Pickup(phone, tuple(sorted(carrier.unlogged.items()))[:CARRIED_LOGS_MAX])
            carrier.unlogged = {}
            await self._device.append(Lane.CONTROL, Kind.CARRIED, encode_pickup(load))
            bars = sorted({self.chunks.author_name(log_id) for log_id, _ in load.logs})
            text = f"phone {phone.hex()[:4]} carries what {', '.join(bars)} sold"
            self._program.emit("carried", text, phone=phone.hex(), bars=bars)
            await trio.sleep(CARRIED_INTERVAL_S)


@dataclass(slots=True)
class _PhoneState:
    """What this process knows of one phone; whoever asks names itself, so only so many are remembered."""

    picked_up: dict[bytes, int] = field(default_factory=dict)
    """By log: up to which seq an entry says, or will say, that the phone has it."""
    unlogged: dict[bytes, int] = field(default_factory=dict)
    confirmed: set[ChunkName] = field(default_factory=set)
    """What it was told to be safe, all of it."""


def _is_allowed_host(host: str) -> bool:
    """An address, or the one name: any other name that leads here was made to by somebody (DNS rebinding)."""
    name = host.rsplit(":", 1)[0] if not host.endswith("]") else host
    try:
        ip_address(name.strip("[]"))
    except ValueError:
        return name in {ACCESS_POINT_HOSTNAME, "localhost"}
    return True


def _parse_inventory(body: bytes) -> tuple[bytes, set[ChunkName]]:
    try:
        asked = json.loads(body)
        phone, names = bytes.fromhex(asked["phone"]), asked["names"]
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise BadParcel("a phone says who it is and which parcels it has") from error
    if len(phone) != PHONE_ID_BYTES or not isinstance(names, list) or len(names) > NAMES_PER_REQUEST_MAX:
        raise BadParcel(f"a phone has a number of {PHONE_ID_BYTES} bytes, and at most {NAMES_PER_REQUEST_MAX} parcels")
    return phone, {parse_chunk_name(str(name)) for name in names}


def _json_response(answer: dict[str, Json]) -> Response:
    return Response(HTTPStatus.OK, JSON, json.dumps(answer, ensure_ascii=False).encode("utf-8"), headers=PAGE_HEADERS)
