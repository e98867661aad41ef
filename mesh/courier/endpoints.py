"""The HTTP server through which phones download and upload encrypted log chunks (parcels).

====  ==================  ==========================================================================================
GET   /                   the courier page (:mod:`mesh.courier.page`)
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

import json
from abc import ABC, abstractmethod
from collections.abc import Mapping
from http import HTTPStatus
from typing import Final

import trio

from mesh.courier.chunk_source import ChunkSource
from mesh.courier.exchange import DeviceState, Inventory, VisitPlan, finish_chunk
from mesh.courier.messages import InventoryRequest, describe_plan, parse_inventory, parse_summary_id
from mesh.courier.page import Page, PageServer
from mesh.courier.parcels import ChunkName, UnknownKey, parse_chunk_name
from mesh.courier.policy import Policy
from mesh.courier.snapshot import Snapshot, is_key_range
from mesh.courier.summaries import SUMMARY_BYTES_MAX, Summary, SummaryCache
from mesh.errors import PeerError
from mesh.limits import PHONES_CONNECTIONS_MAX
from mesh.shell.devices.host import Host
from mesh.shell.system.output import Json
from mesh.values import replace
from mesh.web.connection_limit import ConnectionLimit
from mesh.web.http import JSON, Request, Response
from mesh.web.pages import PAGE_HEADERS, error_response
from mesh.web.server import serve_client
from mesh.web.site import parse_ip

ACCESS_POINT_HOSTNAME: Final = "carry.internal"
"""The DNS name that every access point may use in addition to its address."""
REQUEST_BYTES_MAX: Final = SUMMARY_BYTES_MAX
"""Also room for an inventory of 16,000 names, four times what a phone should hold."""
_DEVICE_HEADER: Final = "tapmesh-device"
_PARCEL_PATH: Final = "/parcel/"
_SUMMARY_PATH: Final = "/summary/"
_PARCEL_CONTENT_TYPE: Final = "application/octet-stream"
_NO_CONTENT: Final = Response(HTTPStatus.NO_CONTENT, _PARCEL_CONTENT_TYPE, b"", headers=PAGE_HEADERS)


class Endpoints(ABC):
    """The courier endpoints of one running device. An application adds the fields that its status script shows."""

    summary_bytes_max = REQUEST_BYTES_MAX
    """The limit for a summary, and so for any request."""

    def __init__(self, device: Host, policy: Policy, page: Page, catalogue: Mapping[str, str]) -> None:
        self._device = device
        self._keys = policy.keys
        self.chunks = ChunkSource(device, policy)
        self._page = PageServer(page, catalogue)
        self._limit = ConnectionLimit(PHONES_CONNECTIONS_MAX)
        self._summaries = SummaryCache(self.summary_bytes_max)

    async def handle_connection(self, stream: trio.SocketStream) -> None:
        await serve_client(
            stream, self._respond, error_response, body_bytes_max=self.summary_bytes_max, limit=self._limit
        )

    async def _respond(self, request: Request) -> Response:
        """Name this device in each response: access points share one address, and a phone may move in mid-round."""
        response = await self._route(request)
        return replace(response, headers={**response.headers, _DEVICE_HEADER: f"{self._device.certificate.serial:x}"})

    async def _route(self, request: Request) -> Response:
        host = request.headers.get("host", "")
        if not is_allowed_host(host):
            return error_response(421, "open this page by its address, for example http://192.168.84.1")
        if request.method == "POST" and request.headers.get("origin", f"http://{host}") != f"http://{host}":
            return error_response(HTTPStatus.FORBIDDEN, "cross-origin requests are not allowed")
        await self._device.precedence.yield_to_tap()
        try:
            return await (self._get(request) if request.method == "GET" else self._post(request))
        except PeerError as error:
            return error_response(status_of(error), str(error))

    async def _get(self, request: Request) -> Response:
        path = request.path
        if path == "/here":
            return json_response(self._describe_device())
        if path == "/summary":
            summary = await self._summarise(await self.chunks.snapshot())
            return Response(HTTPStatus.OK, "text/plain", summary, headers=PAGE_HEADERS)
        if path.startswith(_PARCEL_PATH):
            return await self._send_parcel(parse_chunk_name(path.removeprefix(_PARCEL_PATH)))
        return await self._page.respond(path, request.headers.get("accept-language", ""))

    async def _post(self, request: Request) -> Response:
        if request.method == "POST" and request.path == "/carry":
            return json_response(await self._plan_visit(await trio.to_thread.run_sync(parse_inventory, request.body)))
        if request.method == "POST" and request.path.startswith(_PARCEL_PATH):
            return await self._receive_parcel(parse_chunk_name(request.path.removeprefix(_PARCEL_PATH)), request.body)
        if request.method == "POST" and request.path.startswith(_SUMMARY_PATH):
            self._summaries.put(parse_summary_id(request.path.removeprefix(_SUMMARY_PATH)), request.body)
            return _NO_CONTENT
        return error_response(HTTPStatus.METHOD_NOT_ALLOWED, "this method is not allowed for this path")

    # -- Endpoints ---------------------------------------------------------------------------------------------------

    def _describe_device(self) -> dict[str, Json]:
        device = self._device
        return {
            "venue": device.root.venue_id.hex(),
            "place": device.certificate.name,
            "summaries": True,  # The page of 0.7 needs it until it has replaced itself.
            "page": self._page.version,
            "state": device.node.frontier.digest().hex()[:16],
        }

    async def _summarise(self, logs: Snapshot) -> bytes:
        """Return this device's summary."""
        return await self.chunks.summary(logs, self.summary_bytes_max)

    def _read_summary(self, summary_id: str, zone: str) -> Summary:
        """Return a summary that a phone presents."""
        return Summary(zone, self._summaries.get(summary_id))

    @abstractmethod
    async def _plan_visit(self, request: InventoryRequest) -> dict[str, Json]:
        """Return the response to `POST /carry`, using :meth:`_plan_transfers`."""

    async def _plan_transfers(self, state: DeviceState, request: InventoryRequest) -> tuple[VisitPlan, dict[str, Json]]:
        summaries = {key: self._read_summary(key, zone) for key, zone in request.summaries.items()}
        inventory = Inventory(
            request.names,
            list(summaries.values()),
            request.budget_bytes,
            request.is_remote,
            request.round_bytes,
            request.sizes,
        )
        plan = await self.chunks.plan(state, inventory)
        missing_summaries = [key for key, summary in summaries.items() if summary.text is None]
        return plan, describe_plan(plan, state.logs) | {"want_summaries": missing_summaries}

    async def _send_parcel(self, name: ChunkName) -> Response:
        contents = await self.chunks.read(name)
        if contents is None:
            return error_response(HTTPStatus.NOT_FOUND, "this chunk is no longer available; request a new list")
        log, entries = contents
        is_key_chunk = is_key_range(log.key_chunks, name.first_seq, name.last_seq)
        encrypt = self._keys.encryptor(name, log.state.genesis, entries, is_key_chunk=is_key_chunk)
        if encrypt is None:
            return error_response(HTTPStatus.SERVICE_UNAVAILABLE, "this device has no key to encrypt chunks")
        parcel = await self._device.surroundings.in_thread(encrypt)
        return Response(HTTPStatus.OK, _PARCEL_CONTENT_TYPE, parcel, headers=PAGE_HEADERS)

    async def _receive_parcel(self, name: ChunkName, parcel: bytes) -> Response:
        if not await self.chunks.is_stored(name):
            imported = await self._device.surroundings.in_thread(self._keys.decryptor(name, parcel))
            await self._device.precedence.yield_to_tap()
            is_admitted = self._device.node.quotas.admit(imported.genesis, imported.run)
            await self._device.import_batch(imported)
            is_done = finish_chunk(name, imported, self._device.node, self._keys, is_admitted=is_admitted)
            await self._device.replica.flushed()
            if is_done:
                self.chunks.index.mark_received(name)
        return _NO_CONTENT


def status_of(error: PeerError) -> HTTPStatus:
    """On a conflict the phone keeps the chunk, because another device may have the key."""
    return HTTPStatus.CONFLICT if isinstance(error, UnknownKey) else HTTPStatus.BAD_REQUEST


def is_allowed_host(host: str) -> bool:
    """Accept only IP addresses and known names in the Host header, to prevent DNS rebinding."""
    name = host.rsplit(":", 1)[0] if not host.endswith("]") else host
    return name in {ACCESS_POINT_HOSTNAME, "localhost"} or parse_ip(name.strip("[]")) is not None


def json_response(content: dict[str, Json]) -> Response:
    return Response(HTTPStatus.OK, JSON, json.dumps(content, ensure_ascii=False).encode("utf-8"), headers=PAGE_HEADERS)
