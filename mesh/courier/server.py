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
from mesh.courier.chunk_index import Piece
from mesh.courier.chunk_source import Library
from mesh.courier.exchange import plan_visit, store_piece
from mesh.courier.keyring import Keyring
from mesh.courier.parcels import BadParcel, Name, UnknownKey, parse_name
from mesh.entries.courier_pickup import PHONE_BYTES, Load, encode_carried
from mesh.errors import PeerError
from mesh.limits import (
    CARRIED_LOGS_MAX,
    CARRYING_PHONES_MAX,
    PARCELS_PER_PHONE_MAX,
    PHONES_ASK_BYTES_MAX,
    PHONES_CONNECTIONS_MAX,
    PHONES_SAID_S,
)
from mesh.shell.devices.sealed_keys import load_link_seed
from mesh.shell.net.connection import OneConnection
from mesh.shell.net.network import Endpoint
from mesh.shell.service.program import Program
from mesh.shell.system.alerts import Alert
from mesh.shell.system.output import Json
from mesh.web.connection_limit import Crowd
from mesh.web.http import JSON, Request, Response, serve_connection
from mesh.web.pages import HEADERS, LOOK, load_files, refused

FILES: Final = {"/": "phone.html", "/phone.css": "phone.css", "/phone.js": "phone.js"}
NAME_EVERYWHERE: Final = "carry.internal"
"""What access points may call themselves besides their address."""
NAMES_PER_REQUEST_MAX: Final = 2 * PARCELS_PER_PHONE_MAX
"""A phone takes before it drops, so an interrupted visit can leave it with two loads."""
_LISTEN_AGAIN_S: Final = 5.0
_PARCEL_PATH: Final = "/parcel/"
_PARCEL: Final = "application/octet-stream"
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
    phones = Phones(program)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(phones.say_who_carries)
        await trio.serve_listeners(phones.connection, listeners, handler_nursery=nursery)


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
            await trio.sleep(_LISTEN_AGAIN_S)


class Phones:
    """Answers phones for one running device."""

    def __init__(self, program: Program) -> None:
        self._program, self._device = program, program.device
        self.library = Library(program.device)
        """What there is to take."""
        self._files = load_files(__package__, FILES) | load_files("mesh.web", LOOK)
        self._crowd = Crowd(PHONES_CONNECTIONS_MAX)
        device = program.device
        self._keyring = Keyring(
            device.views, device.root, device.certificate, load_link_seed(device.identity), os.urandom
        )
        device.alerts.add_source(lambda: [_KEY_ALERT] if self._keyring.needs_repair else [])
        self._carriers: dict[bytes, _Carrier] = {}
        self._has_news = trio.Event()

    async def connection(self, stream: trio.SocketStream) -> None:
        """One connection of a phone; whatever is wrong with it ends it and nothing else."""
        with OneConnection():
            async with stream:
                with self._crowd.joined(math.inf):
                    await serve_connection(stream, self._answer, refused, body_bytes_max=PHONES_ASK_BYTES_MAX)

    async def _answer(self, request: Request) -> Response:
        host = request.headers.get("host", "")
        if not _is_own(host):
            return refused(421, "this page is opened by its address, http://192.168.84.1 for example")
        if request.method == "POST" and request.headers.get("origin", f"http://{host}") != f"http://{host}":
            return refused(HTTPStatus.FORBIDDEN, "another page may not speak for this phone")
        await self._device.precedence.give_way()
        try:
            return await (self._get(request.path) if request.method == "GET" else self._post(request))
        except UnknownKey as error:
            return refused(HTTPStatus.CONFLICT, str(error))  # Somebody else may have the key: the phone keeps it.
        except PeerError as error:
            return refused(HTTPStatus.BAD_REQUEST, str(error))

    async def _get(self, path: str) -> Response:
        if path == "/here":
            return _json(self._here())
        if path.startswith(_PARCEL_PATH):
            return await self._give(parse_name(path.removeprefix(_PARCEL_PATH)))
        return self._files.get(path) or refused(HTTPStatus.NOT_FOUND, "there is no such page")

    async def _post(self, request: Request) -> Response:
        if request.method == "POST" and request.path == "/carry":
            return _json(await self._carry(request.body))
        if request.method == "POST" and request.path.startswith(_PARCEL_PATH):
            return await self._take(parse_name(request.path.removeprefix(_PARCEL_PATH)), request.body)
        return refused(HTTPStatus.METHOD_NOT_ALLOWED, "there is nothing like that here")

    # -- Answers -----------------------------------------------------------------------------------------------------

    def _here(self) -> dict[str, Json]:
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
            "can_seal": self._keyring.can_seal or device.bundle_keys.current() is not None,
            "state": device.node.frontier.digest().hex()[:16],
        }

    async def _carry(self, body: bytes) -> dict[str, Json]:
        phone, held = _parse_ask(body)
        await self.library.catch_up()
        is_safe = self.library.is_safe
        missing = [name for name in sorted(held) if not await self.library.holds(name)]
        plan = plan_visit(
            self._device.node, self.library.shelf, self._keyring, held=held, missing=missing, is_safe=is_safe
        )
        money = {name for name in held if self.library.lane(name) is Lane.MONEY}
        unsettled = {name for name in money if not is_safe(name)}
        if not any(self._is_open(piece) for piece in plan.take):
            self._note_load(phone, unsettled.difference(missing))
        if unsettled and phone in self._carriers:
            self._carriers[phone].arrived = set()  # A ledger restore can withdraw acknowledgements.
        if money and not unsettled and self._carrier(phone).arrived != money:
            self._carrier(phone).arrived = money
            text = f"all that phone {phone.hex()[:4]} carried has arrived, and it was told so"
            self._program.emit("arrived", text, phone=phone.hex())
        return {
            "want": [str(name) for name in plan.want],
            "take": [self._offer(piece) for piece in plan.take],
            "drop": [str(name) for name in plan.drop],
            "safe": [str(name) for name in money if is_safe(name)],
        }

    def _is_open(self, piece: Piece) -> bool:
        return piece.money.has_money and not self.library.is_safe(piece.name)

    def _offer(self, piece: Piece) -> dict[str, Json]:
        return {
            "name": str(piece.name),
            "bytes": piece.size_bytes,
            "bar": self.library.author(piece.name.log_id),
            "minor": piece.money.amount_minor,
            "since": piece.money.oldest_ms,
            "open": self._is_open(piece),
            "urgent": piece.is_urgent,
        }

    async def _give(self, name: Name) -> Response:
        found = await self.library.read(name)
        if found is None:
            return refused(HTTPStatus.NOT_FOUND, "there is no such parcel any more; ask again what there is")
        seal = self._keyring.sealer(name, *found, is_key_piece=self.library.shelf.is_key_piece(name))
        if seal is None:
            return refused(HTTPStatus.SERVICE_UNAVAILABLE, "this device was not given the key that seals parcels")
        return Response(HTTPStatus.OK, _PARCEL, await self._device.surroundings.in_thread(seal), headers=HEADERS)

    async def _take(self, name: Name, parcel: bytes) -> Response:
        if not await self.library.holds(name):
            brought = await self._device.surroundings.in_thread(self._keyring.opener(name, parcel))
            await self._device.precedence.give_way()
            is_done = store_piece(name, brought, self._device.node, self._device.post, self._keyring)
            await self._device.replica.flushed()
            if is_done:
                self.library.shelf.took(name)
        return Response(HTTPStatus.NO_CONTENT, _PARCEL, b"", headers=HEADERS)

    # -- Who carries what --------------------------------------------------------------------------------------------

    def _carrier(self, phone: bytes) -> _Carrier:
        if phone not in self._carriers and len(self._carriers) >= CARRYING_PHONES_MAX:
            del self._carriers[next(iter(self._carriers))]
        return self._carriers.setdefault(phone, _Carrier())

    def _note_load(self, phone: bytes, held: set[Name]) -> None:
        for name in held:
            carrier = self._carrier(phone)
            if name.last_seq > carrier.said.get(name.log_id, -1):
                carrier.said[name.log_id] = carrier.to_say[name.log_id] = name.last_seq
                self._has_news.set()

    async def say_who_carries(self) -> None:
        """Write it into this device's log, a phone at a time, so that whoever looks for the money knows."""
        while True:
            await self._has_news.wait()
            phone, carrier = next(((phone, one) for phone, one in self._carriers.items() if one.to_say), (b"", None))
            if carrier is None:
                self._has_news = trio.Event()
                continue
            load = Load(phone, tuple(sorted(carrier.to_say.items()))[:CARRIED_LOGS_MAX])
            carrier.to_say = {}
            await self._device.append(Lane.CONTROL, Kind.CARRIED, encode_carried(load))
            bars = sorted({self.library.author(log_id) for log_id, _ in load.logs})
            text = f"phone {phone.hex()[:4]} carries what {', '.join(bars)} sold"
            self._program.emit("carried", text, phone=phone.hex(), bars=bars)
            await trio.sleep(PHONES_SAID_S)


@dataclass(slots=True)
class _Carrier:
    """What this process knows of one phone; whoever asks names itself, so only so many are remembered."""

    said: dict[bytes, int] = field(default_factory=dict)
    """By log: up to which seq an entry says, or will say, that the phone has it."""
    to_say: dict[bytes, int] = field(default_factory=dict)
    arrived: set[Name] = field(default_factory=set)
    """What it was told to be safe, all of it."""


def _is_own(host: str) -> bool:
    """An address, or the one name: any other name that leads here was made to by somebody (DNS rebinding)."""
    name = host.rsplit(":", 1)[0] if not host.endswith("]") else host
    try:
        ip_address(name.strip("[]"))
    except ValueError:
        return name in {NAME_EVERYWHERE, "localhost"}
    return True


def _parse_ask(body: bytes) -> tuple[bytes, set[Name]]:
    try:
        asked = json.loads(body)
        phone, names = bytes.fromhex(asked["phone"]), asked["names"]
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise BadParcel("a phone says who it is and which parcels it has") from error
    if len(phone) != PHONE_BYTES or not isinstance(names, list) or len(names) > NAMES_PER_REQUEST_MAX:
        raise BadParcel(f"a phone has a number of {PHONE_BYTES} bytes, and at most {NAMES_PER_REQUEST_MAX} parcels")
    return phone, {parse_name(str(name)) for name in names}


def _json(answer: dict[str, Json]) -> Response:
    return Response(HTTPStatus.OK, JSON, json.dumps(answer, ensure_ascii=False).encode("utf-8"), headers=HEADERS)
