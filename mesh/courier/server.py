"""The HTTP server through which staff phones download and upload encrypted log chunks (parcels).

====  ==================  ==========================================================================================
GET   /                   the courier page and its files, in the language of the phone's browser
GET   /here               this device's venue and name, and a digest that changes whenever its logs do
POST  /carry              the phone's inventory; the response lists chunks to transfer or drop, and where to go next
GET   /summary            the ranges of logs that this device stores
POST  /summary/ID         upload another device's summary, to which the inventory refers
GET   /parcel/NAME        download one chunk
POST  /parcel/NAME        upload one chunk; the response is sent once it is on disk
====  ==================  ==========================================================================================

Clients are not authenticated. Downloads are encrypted, and uploads are verified like batches from a peer
(:mod:`mesh.courier.parcels`). docs/spec/bundle.md is normative.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from dataclasses import replace
from http import HTTPStatus
from ipaddress import ip_address
from typing import Final

import trio

from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.courier.chunk_source import ChunkSource
from mesh.courier.errands import Errand, plan_errands, prioritise
from mesh.courier.exchange import DeviceState, Inventory, VisitPlan, store_chunk
from mesh.courier.key_chunks import is_key_range, key_chunks
from mesh.courier.keyring import Keyring
from mesh.courier.messages import describe_errands, describe_plan, parse_inventory, parse_summary_id
from mesh.courier.page_catalogue import CATALOGUE_PATH, PageCatalogues
from mesh.courier.parcels import ChunkName, UnknownKey, parse_chunk_name
from mesh.courier.pickups import PickupQueue
from mesh.courier.summaries import SUMMARY_BYTES_MAX, Summary, SummaryCache
from mesh.entries.courier_pickup import encode_pickup
from mesh.errors import PeerError
from mesh.limits import CARRIED_INTERVAL_S, PHONES_CONNECTIONS_MAX
from mesh.shell.devices.sealed_keys import load_link_seed
from mesh.shell.net.network import Endpoint
from mesh.shell.service.confirmations import bars_in_sync, confirm_updates, read_updates
from mesh.shell.service.program import Program
from mesh.shell.system.alerts import Alert
from mesh.shell.system.output import Json
from mesh.views.night.undelivered import find_undelivered, locate_devices, uplink_zones
from mesh.web.connection_limit import ConnectionLimit
from mesh.web.http import JSON, Request, Response
from mesh.web.pages import PAGE_HEADERS, SHARED_FILES, error_response, load_files
from mesh.web.server import serve_client

FILES: Final = {"/": "phone.html"} | {
    f"/{name}": name for name in ("phone.css", "phone_storage.js", "phone_errands.js", "phone_view.js", "phone.js")
}
ACCESS_POINT_HOSTNAME: Final = "carry.internal"
"""The DNS name that every access point may use in addition to its address."""
REQUEST_BYTES_MAX: Final = SUMMARY_BYTES_MAX
"""Also room for an inventory of 16,000 names, four times what a phone should hold."""
_LISTEN_RETRY_S: Final = 5.0
_DEVICE_HEADER: Final = "tapmesh-device"
_PARCEL_PATH: Final = "/parcel/"
_SUMMARY_PATH: Final = "/summary/"
_PARCEL_CONTENT_TYPE: Final = "application/octet-stream"
_NO_CONTENT: Final = Response(HTTPStatus.NO_CONTENT, _PARCEL_CONTENT_TYPE, b"", headers=PAGE_HEADERS)
_KEY_ALERT: Final = Alert(
    "bundle key",
    "the encryption key for couriers needs replacing: phones may need extra trips, and cannot deliver to older devices",
    "run 'tapmesh venue publish' in the office, then send a courier to every zone",
)


async def serve_phones(program: Program, at: Endpoint) -> None:
    """Serve the courier page until cancelled. Binding is retried, because the access point may still be starting."""
    listeners = await _listen(program, at)
    address = Endpoint(at.host, listeners[0].socket.getsockname()[1])
    program.emit("phones", f"PHONES http://{address}", address=f"http://{address}", port=address.port)
    server = PhoneServer(program, confirms=program.options.heartbeats, own_catalogue=program.options.own_catalogue)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(server.log_pickups)
        await trio.serve_listeners(server.handle_connection, listeners, handler_nursery=nursery)


async def _listen(program: Program, at: Endpoint) -> list[trio.SocketListener]:
    last_reported = ""
    while True:
        try:
            return await trio.open_tcp_listeners(at.port, host=at.host)
        except OSError as error:
            text = f"cannot serve phones at {at} yet ({error.strerror or error}); retrying in the background"
            if text != last_reported:
                program.emit("note", text, text=text)
            last_reported = text
            await trio.sleep(_LISTEN_RETRY_S)


class PhoneServer:
    """The courier endpoints of one running device. If it `confirms`, it signs CONFIRMATION entries during a visit."""

    def __init__(
        self, program: Program, *, confirms: bool = False, own_catalogue: Mapping[str, str] | None = None
    ) -> None:
        self._program, self._device, self._confirms = program, program.device, confirms
        self.chunks = ChunkSource(program.device)
        self._files = load_files(__package__, FILES) | load_files("mesh.web", SHARED_FILES)
        self._catalogues = PageCatalogues(self._files.values(), own_catalogue or {})
        self._limit = ConnectionLimit(PHONES_CONNECTIONS_MAX)
        device = program.device
        self._keyring = Keyring(
            device.views, device.root, device.certificate, load_link_seed(device.identity), os.urandom
        )
        device.alerts.add_source(lambda: [_KEY_ALERT] if self._keyring.needs_repair else [])
        self._summaries = SummaryCache()
        self._partial_plans = 0
        """Part of the reported state, so that a page which does not know `more` requests the next round too."""
        self._pickups = PickupQueue()
        self._pickup_queued = trio.Event()

    async def handle_connection(self, stream: trio.SocketStream) -> None:
        await serve_client(stream, self._respond, error_response, body_bytes_max=REQUEST_BYTES_MAX, limit=self._limit)

    async def _respond(self, request: Request) -> Response:
        """Name this device in each response: access points share one address, and a phone may move in mid-round."""
        response = await self._route(request)
        return replace(response, headers={**response.headers, _DEVICE_HEADER: f"{self._device.certificate.serial:x}"})

    async def _route(self, request: Request) -> Response:
        host = request.headers.get("host", "")
        if not _is_allowed_host(host):
            return error_response(421, "open this page by its address, for example http://192.168.84.1")
        if request.method == "POST" and request.headers.get("origin", f"http://{host}") != f"http://{host}":
            return error_response(HTTPStatus.FORBIDDEN, "cross-origin requests are not allowed")
        await self._device.precedence.yield_to_tap()
        try:
            return await (self._get(request) if request.method == "GET" else self._post(request))
        except UnknownKey as error:
            # On this status the phone keeps the chunk, because another device may have the key.
            return error_response(HTTPStatus.CONFLICT, str(error))
        except PeerError as error:
            return error_response(HTTPStatus.BAD_REQUEST, str(error))

    async def _get(self, request: Request) -> Response:
        path = request.path
        if path == CATALOGUE_PATH:
            return await self._catalogues.respond(request.headers.get("accept-language", ""))
        if path == "/here":
            return _json_response(self._describe_device())
        if path == "/summary":
            return Response(HTTPStatus.OK, "text/plain", await self.chunks.summary(), headers=PAGE_HEADERS)
        if path.startswith(_PARCEL_PATH):
            return await self._send_parcel(parse_chunk_name(path.removeprefix(_PARCEL_PATH)))
        return self._files.get(path) or error_response(HTTPStatus.NOT_FOUND, "page not found")

    async def _post(self, request: Request) -> Response:
        if request.method == "POST" and request.path == "/carry":
            return _json_response(await self._plan_visit(request.body))
        if request.method == "POST" and request.path.startswith(_PARCEL_PATH):
            return await self._receive_parcel(parse_chunk_name(request.path.removeprefix(_PARCEL_PATH)), request.body)
        if request.method == "POST" and request.path.startswith(_SUMMARY_PATH):
            self._summaries.put(parse_summary_id(request.path.removeprefix(_SUMMARY_PATH)), request.body)
            return _NO_CONTENT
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
            "sells": bool(SELLING & device.certificate.roles),
            "key_needs_repair": self._keyring.needs_repair,
            "can_seal": self._keyring.can_encrypt or device.bundle_keys.current() is not None,
            "summaries": True,
            "state": f"{device.node.frontier.digest().hex()[:16]}.{self._partial_plans}",
        }

    async def _plan_visit(self, body: bytes) -> dict[str, Json]:
        request = await trio.to_thread.run_sync(parse_inventory, body)
        self._device.neighbours.on_phone(request.phone, trio.current_time())
        if request.unix_ms is not None:
            self._device.neighbours.clocks.on_phone(request.phone, request.unix_ms, trio.current_time())
        summaries = {key: Summary(zone, self._summaries.get(key)) for key, zone in request.summaries.items()}
        errands, described = await self._plan_errands(request.visited)
        logs = prioritise(await self.chunks.snapshot(), errands)
        state = DeviceState(logs, self._device.node.zone, self._keyring.can_encrypt, self._keyring.has_rotated)
        plan = await self.chunks.plan(state, Inventory(request.names, list(summaries.values()), request.budget_bytes))
        if plan.has_more and not summaries:
            self._partial_plans += 1
        known = (name for name in request.names if name.log_id in logs)
        if money := {name for name in known if logs[name.log_id].state.genesis.lane is Lane.MONEY}:
            self._track_money(request.phone, plan, money.difference(plan.settled))
        missing_summaries = [key for key, summary in summaries.items() if summary.text is None]
        return describe_plan(plan, logs) | described | {"want_summaries": missing_summaries}

    async def _plan_errands(self, visited: Mapping[str, str]) -> tuple[list[Errand], dict[str, Json]]:
        """Return the errands of a phone that has visited these devices and zones, and their description."""
        device, views = self._device, self._device.views
        updates = await read_updates(device)
        holders = bars_in_sync(device)
        if self._confirms:  # The phone takes the confirmation along, however short its visit is.
            await confirm_updates(device, updates)
        with views.changing:
            observed = {one.serial: visited[one.name] for one in views.devices.all() if one.name in visited}
            observed |= {peer.peer.serial: peer.zone for peer in device.node.status(trio.current_time()).peers}
            zones = locate_devices(views, observed | {device.certificate.serial: device.node.zone})
            undelivered = find_undelivered(views, updates, zones, {bar.serial for bar in holders})
            gates = uplink_zones(views, zones)
        errands = plan_errands(undelivered, zones, visited, gates)
        return errands, describe_errands(errands, undelivered, zones)

    async def _send_parcel(self, name: ChunkName) -> Response:
        contents = await self.chunks.read(name)
        if contents is None:
            return error_response(HTTPStatus.NOT_FOUND, "this chunk is no longer available; request a new list")
        log, entries = contents
        is_key_chunk = is_key_range(key_chunks(log), name.first_seq, name.last_seq)
        encrypt = self._keyring.encryptor(name, log.state.genesis, entries, is_key_chunk=is_key_chunk)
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
        return _NO_CONTENT

    # -- Pickup tracking ---------------------------------------------------------------------------------------------

    def _track_money(self, phone: bytes, plan: VisitPlan, unsettled: set[ChunkName]) -> None:
        """Queue a record of the phone's unsettled money, or report that all of it has arrived."""
        is_downloading = any(offer.is_open for offer in plan.take)
        self._pickups.add(phone, unsettled.difference(plan.want, plan.drop), is_downloading=is_downloading)
        self._pickup_queued.set()
        if self._pickups.set_arrived(phone, not unsettled):
            text = f"all sales on courier phone {phone.hex()[:4]} are settled"
            self._program.emit("arrived", text, phone=phone.hex())

    async def log_pickups(self) -> None:
        """Append queued pickups to the control log at a limited rate, so that operators can trace unsettled money."""
        device = self._device
        while True:
            self._pickup_queued = trio.Event()
            with device.views.changing:
                pickup = self._pickups.pop(trio.current_time(), device.views.receipts.covers)
            if pickup is None:
                with trio.move_on_at(self._pickups.next_due_s()):
                    await self._pickup_queued.wait()
                continue
            await device.append(Lane.CONTROL, Kind.CARRIED, encode_pickup(pickup))
            bars = sorted({device.node.frontier.logs[log_id].genesis.certificate.name for log_id, _ in pickup.logs})
            text = f"courier phone {pickup.phone.hex()[:4]} is carrying sales from {', '.join(bars)}"
            self._program.emit("carried", text, phone=pickup.phone.hex(), bars=bars)
            await trio.sleep(CARRIED_INTERVAL_S)


def _is_allowed_host(host: str) -> bool:
    """Accept only IP addresses and known names in the Host header, to prevent DNS rebinding."""
    name = host.rsplit(":", 1)[0] if not host.endswith("]") else host
    try:
        ip_address(name.strip("[]"))
    except ValueError:
        return name in {ACCESS_POINT_HOSTNAME, "localhost"}
    return True


def _json_response(content: dict[str, Json]) -> Response:
    return Response(HTTPStatus.OK, JSON, json.dumps(content, ensure_ascii=False).encode("utf-8"), headers=PAGE_HEADERS)
