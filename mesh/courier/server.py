"""The HTTP server through which staff phones download and upload encrypted log chunks (parcels).

====  ==================  ==========================================================================================
GET   /                   the courier page and its files
GET   /here               this device's venue and name, and a digest that changes whenever its logs do
POST  /carry              the phone's inventory; the response lists chunks to upload, download, drop or mark settled
GET   /parcel/NAME        download one chunk
POST  /parcel/NAME        upload one chunk; the response is sent once it is on disk
====  ==================  ==========================================================================================

Clients are not authenticated. Downloads are encrypted, and uploads are verified like batches from a peer
(:mod:`mesh.courier.parcels`). docs/spec/bundle.md is normative.
"""

from __future__ import annotations

import json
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
from mesh.shell.net.network import Endpoint
from mesh.shell.service.program import Program
from mesh.shell.system.alerts import Alert
from mesh.shell.system.output import Json
from mesh.web.connection_limit import ConnectionLimit
from mesh.web.http import JSON, Request, Response
from mesh.web.pages import PAGE_HEADERS, STYLESHEET, error_response, load_files
from mesh.web.server import serve_client

FILES: Final = {"/": "phone.html", "/phone.css": "phone.css", "/phone.js": "phone.js"}
ACCESS_POINT_HOSTNAME: Final = "carry.internal"
"""The DNS name that every access point may use in addition to its address."""
NAMES_PER_REQUEST_MAX: Final = 2 * PARCELS_PER_PHONE_MAX
"""A phone downloads before it deletes, so an interrupted visit can leave it with twice its capacity."""
_LISTEN_RETRY_S: Final = 5.0
_PARCEL_PATH: Final = "/parcel/"
_PARCEL_CONTENT_TYPE: Final = "application/octet-stream"
_KEY_ALERT: Final = Alert(
    "bundle key",
    "a device has no safe bundle key, so phones may need extra trips and older devices cannot read their chunks",
    "run 'tapmesh venue publish' in the office, then send a phone round",
)


async def serve_phones(program: Program, at: Endpoint) -> None:
    """Serve the courier page until cancelled. Binding is retried, because the access point may still be starting."""
    listeners = await _listen(program, at)
    address = Endpoint(at.host, listeners[0].socket.getsockname()[1])
    program.emit("phones", f"PHONES http://{address}", address=f"http://{address}", port=address.port)
    server = PhoneServer(program)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(server.log_pickups)
        await trio.serve_listeners(server.handle_connection, listeners, handler_nursery=nursery)


async def _listen(program: Program, at: Endpoint) -> list[trio.SocketListener]:
    last_reported = ""
    while True:
        try:
            return await trio.open_tcp_listeners(at.port, host=at.host)
        except OSError as error:
            text = f"cannot serve phones at {at} yet ({error.strerror or error}); everything else works"
            if text != last_reported:
                program.emit("note", text, text=text)
            last_reported = text
            await trio.sleep(_LISTEN_RETRY_S)


class PhoneServer:
    """The courier endpoints of one running device."""

    def __init__(self, program: Program) -> None:
        self._program, self._device = program, program.device
        self.chunks = ChunkSource(program.device)
        self._files = load_files(__package__, FILES) | load_files("mesh.web", STYLESHEET)
        self._limit = ConnectionLimit(PHONES_CONNECTIONS_MAX)
        device = program.device
        self._keyring = Keyring(
            device.views, device.root, device.certificate, load_link_seed(device.identity), os.urandom
        )
        device.alerts.add_source(lambda: [_KEY_ALERT] if self._keyring.needs_repair else [])
        self._phones: dict[bytes, _PhoneState] = {}
        self._pickup_queued = trio.Event()

    async def handle_connection(self, stream: trio.SocketStream) -> None:
        await serve_client(
            stream, self._respond, error_response, body_bytes_max=PHONES_INVENTORY_BYTES_MAX, limit=self._limit
        )

    async def _respond(self, request: Request) -> Response:
        host = request.headers.get("host", "")
        if not _is_allowed_host(host):
            return error_response(421, "open this page by its address, for example http://192.168.84.1")
        if request.method == "POST" and request.headers.get("origin", f"http://{host}") != f"http://{host}":
            return error_response(HTTPStatus.FORBIDDEN, "cross-origin requests are not allowed")
        await self._device.precedence.yield_to_tap()
        try:
            return await (self._get(request.path) if request.method == "GET" else self._post(request))
        except UnknownKey as error:
            # On this status the phone keeps the chunk, because another device may have the key.
            return error_response(HTTPStatus.CONFLICT, str(error))
        except PeerError as error:
            return error_response(HTTPStatus.BAD_REQUEST, str(error))

    async def _get(self, path: str) -> Response:
        if path == "/here":
            return _json_response(self._describe_device())
        if path.startswith(_PARCEL_PATH):
            return await self._send_parcel(parse_chunk_name(path.removeprefix(_PARCEL_PATH)))
        return self._files.get(path) or error_response(HTTPStatus.NOT_FOUND, "page not found")

    async def _post(self, request: Request) -> Response:
        if request.method == "POST" and request.path == "/carry":
            return _json_response(await self._plan_visit(request.body))
        if request.method == "POST" and request.path.startswith(_PARCEL_PATH):
            return await self._receive_parcel(parse_chunk_name(request.path.removeprefix(_PARCEL_PATH)), request.body)
        return error_response(HTTPStatus.METHOD_NOT_ALLOWED, "this method is not allowed for this path")

    # -- Endpoints ---------------------------------------------------------------------------------------------------

    def _describe_device(self) -> dict[str, Json]:
        device = self._device
        config = device.venue.document()
        return {
            "venue": device.root.venue_id.hex(),
            "event": "" if config is None else config.name,
            "currency": "" if config is None else config.currency.code,
            "decimals": 2 if config is None else config.currency.exponent,
            "place": device.certificate.name,
            "zone": device.node.zone,
            "forwards": Role.GATEWAY in device.certificate.roles,
            "key_needs_repair": self._keyring.needs_repair,
            "can_seal": self._keyring.can_encrypt or device.bundle_keys.current() is not None,
            "state": device.node.frontier.digest().hex()[:16],
        }

    async def _plan_visit(self, body: bytes) -> dict[str, Json]:
        phone, carried = _parse_inventory(body)
        await self.chunks.update_index()
        is_settled = self.chunks.is_settled
        missing = [name for name in sorted(carried) if not await self.chunks.is_stored(name)]
        plan = plan_visit(
            self._device.node, self.chunks.index, self._keyring, carried=carried, missing=missing, is_settled=is_settled
        )
        money = {name for name in carried if self.chunks.lane(name) is Lane.MONEY}
        unsettled = {name for name in money if not is_settled(name)}
        if not any(self._has_unsettled_money(chunk) for chunk in plan.take):
            self._queue_pickup(phone, unsettled.difference(missing))
        if unsettled and phone in self._phones:
            self._phones[phone].confirmed = set()  # A ledger restore can withdraw acknowledgements.
        if money and not unsettled and self._phone_state(phone).confirmed != money:
            self._phone_state(phone).confirmed = money
            text = f"all that phone {phone.hex()[:4]} carried has arrived, and the phone was notified"
            self._program.emit("arrived", text, phone=phone.hex())
        return {
            "want": [str(name) for name in plan.want],
            "take": [self._offer(chunk) for chunk in plan.take],
            "drop": [str(name) for name in plan.drop],
            "safe": [str(name) for name in money if is_settled(name)],
        }

    def _has_unsettled_money(self, chunk: Chunk) -> bool:
        return chunk.money.has_money and not self.chunks.is_settled(chunk.name)

    def _offer(self, chunk: Chunk) -> dict[str, Json]:
        return {
            "name": str(chunk.name),
            "bytes": chunk.size_bytes,
            "bar": self.chunks.author_name(chunk.name.log_id),
            "minor": chunk.money.amount_minor,
            "since": chunk.money.oldest_ms,
            "open": self._has_unsettled_money(chunk),
            "urgent": chunk.is_urgent,
        }

    async def _send_parcel(self, name: ChunkName) -> Response:
        contents = await self.chunks.read(name)
        if contents is None:
            return error_response(HTTPStatus.NOT_FOUND, "this chunk is no longer available; request a new list")
        encrypt = self._keyring.encryptor(name, *contents, is_key_chunk=self.chunks.index.is_key_chunk(name))
        if encrypt is None:
            return error_response(HTTPStatus.SERVICE_UNAVAILABLE, "this device has no key to encrypt chunks")
        return Response(
            HTTPStatus.OK,
            _PARCEL_CONTENT_TYPE,
            await self._device.surroundings.in_thread(encrypt),
            headers=PAGE_HEADERS,
        )

    async def _receive_parcel(self, name: ChunkName, parcel: bytes) -> Response:
        if not await self.chunks.is_stored(name):
            imported = await self._device.surroundings.in_thread(self._keyring.decryptor(name, parcel))
            await self._device.precedence.yield_to_tap()
            is_done = store_chunk(name, imported, self._device.node, self._device.post, self._keyring)
            await self._device.replica.flushed()
            if is_done:
                self.chunks.index.mark_received(name)
        return Response(HTTPStatus.NO_CONTENT, _PARCEL_CONTENT_TYPE, b"", headers=PAGE_HEADERS)

    # -- Pickup tracking ---------------------------------------------------------------------------------------------

    def _phone_state(self, phone: bytes) -> _PhoneState:
        if phone not in self._phones and len(self._phones) >= CARRYING_PHONES_MAX:
            del self._phones[next(iter(self._phones))]
        return self._phones.setdefault(phone, _PhoneState())

    def _queue_pickup(self, phone: bytes, carried: set[ChunkName]) -> None:
        for name in carried:
            state = self._phone_state(phone)
            if name.last_seq > state.picked_up.get(name.log_id, -1):
                state.picked_up[name.log_id] = state.unlogged[name.log_id] = name.last_seq
                self._pickup_queued.set()

    async def log_pickups(self) -> None:
        """Append queued pickups to the control log at a limited rate, so that operators can trace unsettled money."""
        while True:
            await self._pickup_queued.wait()
            phone, state = next(
                ((phone, known) for phone, known in self._phones.items() if known.unlogged), (b"", None)
            )
            if state is None:
                self._pickup_queued = trio.Event()
                continue
            pickup = Pickup(phone, tuple(sorted(state.unlogged.items()))[:CARRIED_LOGS_MAX])
            state.unlogged = {}
            await self._device.append(Lane.CONTROL, Kind.CARRIED, encode_pickup(pickup))
            bars = sorted({self.chunks.author_name(log_id) for log_id, _ in pickup.logs})
            text = f"phone {phone.hex()[:4]} carries what {', '.join(bars)} sold"
            self._program.emit("carried", text, phone=phone.hex(), bars=bars)
            await trio.sleep(CARRIED_INTERVAL_S)


@dataclass(slots=True)
class _PhoneState:
    """In-memory state of one phone. Phones choose their own ids, so the number of these is bounded."""

    picked_up: dict[bytes, int] = field(default_factory=dict)
    """The highest seq that is logged or queued as picked up, by log id."""
    unlogged: dict[bytes, int] = field(default_factory=dict)
    confirmed: set[ChunkName] = field(default_factory=set)
    """The phone's money chunks when it was last told that all of them are settled."""


def _is_allowed_host(host: str) -> bool:
    """Accept only IP addresses and known names in the Host header, to prevent DNS rebinding."""
    name = host.rsplit(":", 1)[0] if not host.endswith("]") else host
    try:
        ip_address(name.strip("[]"))
    except ValueError:
        return name in {ACCESS_POINT_HOSTNAME, "localhost"}
    return True


def _parse_inventory(body: bytes) -> tuple[bytes, set[ChunkName]]:
    try:
        inventory = json.loads(body)
        phone, names = bytes.fromhex(inventory["phone"]), inventory["names"]
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise BadParcel("the request must be a JSON object with 'phone' and 'names'") from error
    if len(phone) != PHONE_ID_BYTES or not isinstance(names, list) or len(names) > NAMES_PER_REQUEST_MAX:
        raise BadParcel(f"'phone' must have {PHONE_ID_BYTES} bytes, and 'names' at most {NAMES_PER_REQUEST_MAX} items")
    return phone, {parse_chunk_name(str(name)) for name in names}


def _json_response(content: dict[str, Json]) -> Response:
    return Response(HTTPStatus.OK, JSON, json.dumps(content, ensure_ascii=False).encode("utf-8"), headers=PAGE_HEADERS)
