"""The courier page of a reader or gateway, which adds directions and pickup records to the endpoints."""

import os
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from typing import Final

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.courier.endpoints import Endpoints, json_response, status_of
from mesh.courier.exchange import DeviceState, VisitPlan
from mesh.courier.messages import InventoryRequest, Visit
from mesh.courier.page import Page, load_page
from mesh.courier.parcels import ChunkName
from mesh.courier.rounds import ROUND_CONTENT_TYPE, RoundRequest, encode_round, parse_round
from mesh.courier.snapshot import Snapshot
from mesh.errors import PeerError
from mesh.limits import CARRIED_INTERVAL_S
from mesh.payments.courier.directions import Dispatcher, Survey, survey_venue, unsettled_authors
from mesh.payments.courier.errands import describe_stops, list_errands, prioritise
from mesh.payments.courier.keyring import Keyring
from mesh.payments.courier.metered import find_needs
from mesh.payments.courier.passes import issue_pass
from mesh.payments.courier.pickups import PickupQueue
from mesh.payments.courier.policy import PaymentPolicy
from mesh.payments.courier.relay import ChangeTracker, OpenChecks, RelayVerifier
from mesh.payments.entries.courier_pickup import encode_pickup
from mesh.payments.running.device import Device
from mesh.payments.running.sealed_keys import load_link_seed
from mesh.payments.service.confirmations import bars_in_sync, confirm_updates, read_updates
from mesh.payments.service.program import Program
from mesh.payments.views.monitoring.urgent_updates import UrgentUpdate
from mesh.payments.views.night.network import Observer
from mesh.payments.views.night.undelivered import find_carriers, find_gateways
from mesh.shell.net.network import Endpoint
from mesh.shell.system.alerts import Alert
from mesh.shell.system.output import Json
from mesh.values import replace
from mesh.web.http import Request, Response, parse_json
from mesh.web.pages import PAGE_HEADERS

_SCRIPTS: Final = (
    "phone_status.js",
    "phone_rounds.js",
    "phone_mobile_data.js",
    "phone_uplink_tasks.js",
    "phone_uplink.js",
)
_LISTEN_RETRY_S: Final = 5.0
_CHECK_ROUND_BYTES: Final = 2000
"""While a guest waits for an online check, a round uploads at most this much beside it."""
_KEY_ALERT: Final = Alert(
    "bundle key",
    "the encryption key for couriers needs replacing: phones may need extra trips",
    "run 'tapmesh venue publish' in the office, then send a courier to every zone",
)


def load_payment_page() -> Page:
    # A cached page outlives changes to the uplink's address, so its policy cannot name that address.
    return load_page(__package__, _SCRIPTS, connect_to="'self' https: http://127.0.0.1:*")


async def serve_phones(program: Program, at: Endpoint) -> None:
    """Serve the courier page until cancelled. Binding is retried, because the access point may still be starting."""
    listeners = await listen_for_phones(program, at)
    address = Endpoint(at.host, listeners[0].socket.getsockname()[1])
    program.emit("phones", f"PHONES http://{address}", address=f"http://{address}", port=address.port)
    options = program.options
    server = PhoneServer(
        program, confirms=options.heartbeats, own_catalogue=options.own_catalogue, is_metered=options.metered
    )
    program.device.serves_phones = True
    async with trio.open_nursery() as nursery:
        nursery.start_soon(server.log_pickups)
        await trio.serve_listeners(server.handle_connection, listeners, handler_nursery=nursery)


async def listen_for_phones(program: Program, at: Endpoint) -> list[trio.SocketListener]:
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


class PhoneServer(Endpoints):
    """The courier endpoints of one running device.

    If it `confirms`, it signs CONFIRMATION entries during a visit. If it `is_metered`, it asks gateways to send it only
    what it needs over mobile data.
    """

    _device: Device

    def __init__(
        self,
        program: Program,
        *,
        confirms: bool = False,
        own_catalogue: Mapping[str, str] | None = None,
        is_metered: bool = False,
    ) -> None:
        self._program, self._confirms = program, confirms
        self._is_metered = is_metered
        device = program.device
        self._keyring = Keyring(
            device.views, device.root, device.certificate, load_link_seed(device.identity), os.urandom
        )
        super().__init__(device, PaymentPolicy(device.views, self._keyring), load_payment_page(), own_catalogue or {})
        device.alerts.add_source(lambda: [_KEY_ALERT] if self._keyring.needs_repair else [])
        self._dispatcher = Dispatcher()
        self._changes = ChangeTracker(device.node.frontier)
        self._open_checks = OpenChecks()
        self._relays = RelayVerifier(device)
        self._pass = issue_pass(device.identity)
        self._pickups = PickupQueue()
        self._pickup_queued = trio.Event()

    def _describe_device(self) -> dict[str, Json]:
        device = self._device
        config = device.venue.document()
        return super()._describe_device() | {
            "event": "" if config is None else config.name,
            "currency": "" if config is None else config.currency.code,
            "decimals": 2 if config is None else config.currency.exponent,
            "zone": device.node.zone,
            "forwards": self._forwards(),
            "sells": bool(SELLING & device.certificate.roles),
            "metered": self._is_metered,
            "key_needs_repair": self._keyring.needs_repair,
            "can_seal": self._keyring.can_encrypt or device.bundle_keys.current() is not None,
            "uplink": {
                "address": None if config is None else config.phone_uplink,
                "pass": self._pass,
                "needed": device.site.needs_relay(trio.current_time()),
                "relayed": device.site.is_relayed(trio.current_time()),
                "revoked": device.certificate.serial in device.trust.revocations,
            },
        }

    def _forwards(self) -> bool:
        """Return True if sales need no further courier from here. In an outage of all uplinks, a gateway keeps them."""
        device = self._device
        now_s = trio.current_time()
        if device.site.reaches_ledger(now_s):
            return True
        members = self._list_site(now_s)
        if not any(Role.GATEWAY in member.roles for member in members):
            return False
        with device.views.changing:
            return all(carrier in members for carrier in find_carriers(device.views))

    def _list_site(self, now_s: float) -> list[DeviceCertificate]:
        return [self._device.certificate, *(log.device for log in self._device.site.find_members(now_s))]

    async def _summarise(self, logs: Snapshot) -> bytes:
        needs = find_needs(self._device.certificate.serial, logs).encode() if self._is_metered else b""
        return needs + await self.chunks.summary(logs, self.summary_bytes_max - len(needs))

    async def _plan_visit(self, request: InventoryRequest) -> dict[str, Json]:
        _, fields = await self._plan_with_directions(request)
        return fields

    def _device_state(self, logs: Snapshot) -> DeviceState:
        return DeviceState(logs, self._device.node.zone, self._keyring.can_encrypt, self._keyring.has_rotated)

    async def _plan_with_directions(self, request: InventoryRequest) -> tuple[VisitPlan, dict[str, Json]]:
        device = self._device
        visits = request.visits
        if not request.is_remote:
            self._note_visit(request)
            visits = [*visits, Visit(device.node.zone, device.certificate.name, age_ms=0)]
        survey = await self._survey(visits)
        logs = prioritise(await self.chunks.snapshot(), list_errands(survey, urgent=True))
        state = replace(self._device_state(logs), silence_ms=survey.silence_ms)
        plan, transfers = await self._plan_transfers(state, request)
        known = (name for name in request.names if name.log_id in logs)
        money = {name for name in known if logs[name.log_id].state.genesis.lane is Lane.MONEY}
        if money and not request.is_remote:
            self._track_money(request.phone, plan, money.difference(plan.settled))
        unsettled = unsettled_authors(logs, money, plan)
        directions = self._dispatcher.direct(request.phone, survey, unsettled)
        with device.views.changing:
            gateways = find_gateways(device.views)
        outcome = survey.outcome(unsettled).value
        return plan, transfers | describe_stops(survey, directions, gateways) | {"outcome": outcome}

    def _note_visit(self, request: InventoryRequest) -> None:
        self._device.neighbours.on_phone(request.phone, trio.current_time())
        if request.unix_ms is not None:
            self._device.neighbours.clocks.on_phone(request.phone, request.unix_ms, trio.current_time())

    async def _survey(self, visits: Sequence[Visit]) -> Survey:
        device = self._device
        updates = await read_updates(device)
        holders = {bar.serial for bar in bars_in_sync(device)}
        if self._confirms:  # The phone takes the confirmation along, however short its visit is.
            await confirm_updates(device, updates)
        now_s = trio.current_time()
        own = device.certificate.serial
        zones = {peer.peer.serial: peer.zone for peer in device.node.status(now_s).peers}
        observer = Observer(own, device.surroundings.unix_ms(), set(zones), device.site.reaches_ledger(now_s))
        zones[own] = device.node.zone
        with device.views.changing:
            if self._is_metered:
                updates = [update for update in updates if self._may_be_only_here(update, now_s)]
            return survey_venue(
                device.views,
                observer,
                visits,
                peer_zones=zones,
                updates=updates,
                holders=holders,
                is_metered=self._is_metered,
            )

    def _may_be_only_here(self, update: UrgentUpdate, now_s: float) -> bool:
        """Return False for an update that is settled, or is another site's. No confirmation would end its errand."""
        device, site = self._device, self._list_site(now_s)
        unsettled = (log_id for log_id, seq in update.entries if not device.views.receipts.covers(log_id, seq))
        geneses = (device.node.frontier.logs[log_id].genesis for log_id in unsettled)
        return any(genesis.lane is Lane.MONEY or genesis.certificate in site for genesis in geneses)

    # -- Mobile data (docs/spec/phone-uplink.md) ---------------------------------------------------------------------

    async def _post(self, request: Request) -> Response:
        match request.method, request.path:
            case "POST", "/relay":
                match parse_json(request.body):
                    case {"challenge": str(challenge), "proof": str(proof)}:
                        self._relays.accept(challenge, proof, trio.current_time())
                    case _:
                        pass  # The phone has not reached the gateway, and only watches for changes.
                return json_response({"state": self._bar_state()})
            case "POST", "/round":
                parsed = await trio.to_thread.run_sync(parse_round, request.body)
                body = await self._run_bar_round(parsed)
                return Response(HTTPStatus.OK, ROUND_CONTENT_TYPE, body, headers=PAGE_HEADERS)
            case _:
                return await super()._post(request)

    def _bar_state(self) -> str:
        """Return a value that changes when there is something to upload, other than heartbeats."""
        return f"{self._changes.current()}.{self._device.reports_heard}"

    async def _run_bar_round(self, request: RoundRequest) -> bytes:
        """Return a bar's response to `POST /round`."""
        fields = await self.receive_round(request)
        # The state is older than the plan, so that no change goes unnoticed.
        fields["state"] = self._bar_state()
        logs = await self.chunks.snapshot()
        now_s = trio.current_time()
        fields["challenge"] = self._relays.challenge(now_s)
        site = {member.serial for member in self._list_site(now_s)}
        fields["checking"] = is_checking = self._open_checks.is_any_awaited(logs, site, now_s)
        inventory = replace(request.inventory, round_bytes=_CHECK_ROUND_BYTES) if is_checking else request.inventory
        plan, progress = await self._plan_relay(logs, inventory)
        return await self._encode_round(request, fields | progress, plan, await self._summarise(logs))

    async def receive_round(self, request: RoundRequest) -> dict[str, Json]:
        """Store a round's parcels and summaries, and return the response's fields about them."""
        rejected: list[Json] = []
        for name, parcel in request.parcels.items():
            try:
                await self._receive_parcel(name, parcel)
            except PeerError as error:
                rejected.append({"name": str(name), "status": status_of(error), "message": str(error)})
        self._summaries.apply_deltas(request.deltas)
        return {"rejected": rejected}

    async def _plan_relay(self, logs: Snapshot, request: InventoryRequest) -> tuple[VisitPlan, dict[str, Json]]:
        """A relay needs no offers and no directions."""
        plan, described = await self._plan_transfers(self._device_state(logs), request)
        return plan, {key: described[key] for key in ("more", "want_summaries")}

    async def _encode_round(
        self, request: RoundRequest, fields: dict[str, Json], plan: VisitPlan, summary: bytes
    ) -> bytes:
        parcels = {}
        for offer in plan.take:
            await self._device.precedence.yield_to_tap()
            download = await self._send_parcel(offer.chunk.name)
            if download.status == HTTPStatus.OK:
                parcels[offer.chunk.name] = download.body
        delta = self._summaries.make_delta(os.urandom(16).hex(), summary, request.known_summary)
        return encode_round(fields, delta, parcels)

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
