"""Simulated staff phones that carry encrypted log chunks between zones, as `mesh/courier/phone.js` does.

A phone has no keys and is not a replication peer. It walks randomly between zones. In each zone it contacts one running
device, which plans its uploads, downloads and deletions with the production rules (:mod:`mesh.courier.exchange`).
Chunks are transferred one at a time at a limited rate. The phone may leave, or its browser may be killed and lose its
storage; an interrupted transfer starts over elsewhere.

HTTP, the time that summaries take to transfer, and the records of which phone carries which chunk are not simulated.
"""

from collections import Counter, deque
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Final, Protocol

from mesh.courier.chunk_index import ChunkIndex
from mesh.courier.exchange import DeviceState, Inventory, Offer, VisitPlan, plan_visit, read_servable, store_chunk
from mesh.courier.parcels import ChunkName, UnknownKey
from mesh.courier.policy import snapshot_log, snapshot_logs
from mesh.courier.snapshot import Snapshot, is_key_range
from mesh.courier.summaries import SUMMARIES_PER_PHONE_MAX, Frontiers, Summary
from mesh.errors import PeerError
from mesh.payments.courier.keyring import Keyring
from mesh.payments.courier.policy import PaymentPolicy
from mesh.testing.scenario import Scenario
from mesh.testing.venue_sim.device import DeviceEnvironment, SimDevice
from mesh.testing.venue_sim.process import SimProcess

POLL_S: Final = 1.0
RECONNECT_S: Final = 0.5


@dataclass(slots=True)
class CarriedChunk:
    """An encrypted chunk on a phone, with the metadata supplied by its source."""

    encrypted: bytes
    offer: Offer
    is_unsettled: bool
    """True if, as far as the phone knows, the chunk contains unacknowledged payments."""
    is_locked: bool = False
    """True if a device lacked the key to decrypt it, so the phone downloads it again."""


class SimChunkServer:
    """Serves phones from a simulated process, like `mesh.courier.endpoints` and `mesh.courier.chunk_source`."""

    def __init__(self, process: SimProcess, rng: Random) -> None:
        self.process = process
        seed = process.enrolled.link_key.private_bytes_raw()
        self._keyring = Keyring(process.views, process.root, process.enrolled.certificate, seed, rng.randbytes)
        self._policy = PaymentPolicy(process.views, self._keyring)
        self._index = ChunkIndex(self._policy.amount_at_risk)

    @property
    def state(self) -> bytes:
        """A digest that changes whenever the device's logs do."""
        return self.process.node.frontier.digest()

    def plan(self, phone: Inventory) -> VisitPlan:
        """Return the chunks that the phone should upload, download and delete."""
        keyring = self._keyring
        state = DeviceState(self.snapshot(), self.process.node.zone, keyring.can_encrypt, keyring.has_rotated)
        return plan_visit(state, phone, self._index, self.process.store_of)

    def summary(self) -> Summary:
        return Summary(self.process.node.zone, Frontiers(self.snapshot()).summary())

    def snapshot(self) -> Snapshot:
        return dict(snapshot_logs(self.process.node, self._policy))

    def is_settled(self, name: ChunkName) -> bool:
        return self.process.views.receipts.covers(name.log_id, name.last_seq)

    def download(self, name: ChunkName) -> bytes | None:
        """Return the encrypted chunk, or None if it is no longer available."""
        log = self.process.node.frontier.logs.get(name.log_id)
        entries = None if log is None else read_servable(self._index, self.process.store_of, log, name)
        if log is None or entries is None:
            return None
        is_key_chunk = is_key_range(snapshot_log(log, self._policy).key_chunks, name.first_seq, name.last_seq)
        encrypt = self._keyring.encryptor(name, log.genesis, entries, is_key_chunk=is_key_chunk)
        return None if encrypt is None else encrypt()

    def upload(self, name: ChunkName, encrypted: bytes) -> None:
        """Store a chunk from a phone. Raises `PeerError` if it is invalid or cannot be decrypted."""
        log = self.process.node.frontier.logs.get(name.log_id)
        if log is None or not self._index.is_stored(self.process.store_of, log, name):
            decrypted = self._keyring.decryptor(name, encrypted)()
            if store_chunk(name, decrypted, self.process.node, self.process.post, self._keyring):
                self._index.mark_received(name)


@dataclass(frozen=True, slots=True)
class ZoneStay:
    """An interval during which a phone's page was open in a zone."""

    zone: str
    start_s: float
    end_s: float


class PhoneEnvironment(DeviceEnvironment, Protocol):
    """The part of `World` that a phone uses."""

    scenario: Scenario
    fired: Counter[str]
    is_healed: bool

    @property
    def honest(self) -> list[SimDevice]: ...
    def has_uplink(self, device: SimDevice) -> bool: ...
    def make_rng(self, label: str) -> Random: ...


class SimPhone:
    def __init__(self, world: PhoneEnvironment, name: str, servers: dict[str, SimChunkServer]) -> None:
        """`servers` is a cache by device name, shared by all phones."""
        self.name = name
        self._world, self._clock, self._config = world, world.clock, world.scenario.phones
        self._walk_rng = world.make_rng(f"steps of {name}")
        """A separate generator, so that the route and the faults do not depend on the data carried."""
        self._rng = world.make_rng(name)
        self._servers = servers
        self._zones = [zone.name for zone in world.scenario.zones]
        self._zone = self._walk_rng.choice(self._zones)
        self._arrived_at: float | None = None
        """The start of the current stay; None while the page is closed."""
        self._stays: list[ZoneStay] = []
        self._chunks: dict[ChunkName, CarriedChunk] = {}
        self._summaries: dict[str, Summary] = {}
        """By device name, oldest first."""
        self._session = 0
        """Incremented when the page closes, to invalidate scheduled callbacks."""
        self._server: SimChunkServer | None = None
        self._state = b""
        self._uploads: deque[ChunkName] = deque()
        self._downloads: deque[Offer] = deque()

    # -- Walking -----------------------------------------------------------------------------------------------------

    @property
    def stays(self) -> list[ZoneStay]:
        now = [] if self._arrived_at is None else [ZoneStay(self._zone, self._arrived_at, self._clock.now)]
        return self._stays + now

    def arrive(self) -> None:
        """Enter a zone and keep the page open until the phone leaves or its browser is killed."""
        self._note(f"in {self._zone}")
        stays_s = self._walk_rng.uniform(0.5, 1.5) * self._config.dwell_s
        if self._walk_rng.random() < self._config.killed and not self._world.is_healed:
            self._clock.after(self._walk_rng.uniform(0.0, stays_s), self._kill_browser)
        self._clock.after(stays_s, self._leave)
        self._server, self._state, self._arrived_at = None, b"", self._clock.now
        self._poll(self._session)

    def _kill_browser(self) -> None:
        """Close the page until the next zone, possibly clearing its storage."""
        self._end_session("phone_killed")
        if self._walk_rng.random() < self._config.emptied:
            self._chunks.clear()
            self._summaries.clear()
            self._world.fired["phone_emptied"] += 1

    def _leave(self) -> None:
        self._walk_to(self._walk_rng.choice([zone for zone in self._zones if zone != self._zone]))

    def _walk_to(self, zone: str) -> None:
        self._end_session("phone_left" if self._uploads or self._downloads else "")
        self._note("walks")
        self._zone = zone
        self._clock.after(self._walk_rng.uniform(0.5, 1.5) * self._config.walk_s, self.arrive)

    def _end_session(self, reason: str) -> None:
        self._stays, self._arrived_at = self.stays, None
        self._session += 1
        self._uploads.clear()
        self._downloads.clear()
        if reason:
            self._world.fired[reason] += 1
            self._note(reason)

    # -- Polling -----------------------------------------------------------------------------------------------------

    def _poll(self, session: int) -> None:
        """Poll the zone's server, and request a new plan when its logs have changed."""
        if session != self._session:
            return
        if self._server is None or not self._can_reach(self._server):
            self._server, self._state = self._pick_server(), b""
        if self._server is None:
            self._clock.after(RECONNECT_S, partial(self._poll, session))
        elif self._server.state == self._state:
            self._clock.after(POLL_S, partial(self._poll, session))
        else:
            self._clock.after(self._round_trip_s(), partial(self._start_transfers, session, self._server))

    def _can_reach(self, server: SimChunkServer) -> bool:
        is_here = server.process.alive and self._world.devices[server.process.name].zone == self._zone
        return is_here and self._zone not in self._world.network.zones_down

    def _pick_server(self) -> SimChunkServer | None:
        """Pick a running honest device in the zone, as its access point would."""
        running = [device for device in self._world.honest if device.zone == self._zone and device.is_up]
        if not running or self._zone in self._world.network.zones_down:
            return None
        process = self._rng.choice(running).process
        assert process is not None
        server = self._servers.get(process.name)
        if server is None or server.process is not process:
            server = self._servers[process.name] = SimChunkServer(process, self._rng)
        return server

    def _start_transfers(self, session: int, server: SimChunkServer) -> None:
        if session != self._session or not self._can_reach(server):
            self._poll(session)
            return
        self._state = server.state
        summaries = [summary for name, summary in reversed(self._summaries.items()) if name != server.process.name]
        sizes = {name: carried.offer.chunk.size_bytes for name, carried in self._chunks.items()}
        phone = Inventory(
            self._chunks.keys(), summaries[:SUMMARIES_PER_PHONE_MAX], self._config.load_bytes, sizes=sizes
        )
        self._follow_plan(session, server, server.plan(phone))

    def _follow_plan(self, session: int, server: SimChunkServer, plan: VisitPlan) -> None:
        for name in plan.drop:
            del self._chunks[name]
        for name, carried in self._chunks.items():
            if carried.offer.amount and (server.is_settled(name) or not plan.want):
                carried.is_unsettled = not server.is_settled(name)
        self._uploads.extend(sorted(plan.want, key=self._urgency))
        self._downloads.extend(plan.take)
        self._downloads.extend(
            item.offer for name, item in self._chunks.items() if item.is_locked and name not in plan.want
        )
        self._next_transfer(session, server, plan)

    def _urgency(self, name: ChunkName) -> tuple[int, bool]:
        carried = self._chunks[name]
        return carried.offer.rank, not carried.is_unsettled

    # -- Transfers ---------------------------------------------------------------------------------------------------

    def _next_transfer(self, session: int, server: SimChunkServer, plan: VisitPlan) -> None:
        """Start the next transfer: uploads before downloads, each in priority order."""
        if self._uploads:
            size_bytes = self._chunks[self._uploads[0]].offer.chunk.size_bytes
        elif self._downloads:
            size_bytes = self._downloads[0].chunk.size_bytes
        else:
            self._summaries.pop(server.process.name, None)
            self._summaries[server.process.name] = server.summary()
            if plan.has_more:
                self._state = b""
            self._clock.after(0.0 if plan.has_more else POLL_S, partial(self._poll, session))
            return
        duration_s = self._round_trip_s() + size_bytes * 8 / (self._config.rate_kbit_s * 1000)
        self._clock.after(duration_s, partial(self._finish_transfer, session, server, plan))

    def _finish_transfer(self, session: int, server: SimChunkServer, plan: VisitPlan) -> None:
        """Complete a transfer, unless the page was closed or the server became unreachable."""
        if session != self._session:
            return
        if not self._can_reach(server):
            self._uploads.clear()
            self._downloads.clear()
            self._poll(session)
            return
        if self._uploads:
            name = self._uploads.popleft()
            try:
                server.upload(name, self._chunks[name].encrypted)
                self._chunks[name].is_locked = False
            except UnknownKey:
                self._chunks[name].is_locked = True
            except PeerError:
                del self._chunks[name]  # A valid copy can be downloaded later.
        else:
            self._download(server, self._downloads.popleft())
        self._next_transfer(session, server, plan)

    def _download(self, server: SimChunkServer, offer: Offer) -> None:
        name, encrypted = offer.chunk.name, server.download(offer.chunk.name)
        if encrypted is not None:
            # Check durable-before-visible as on a link. The count is 0 because phones do not add to redundancy.
            self._world.on_batch_sent(server.process.name, self.name, name.log_id, name.last_seq, 0)
            is_unsettled = bool(offer.amount) and not server.is_settled(name)
            self._chunks[name] = CarriedChunk(encrypted, offer, is_unsettled)
            for replaced in offer.replaces:
                self._chunks.pop(replaced, None)

    def _round_trip_s(self) -> float:
        return 2 * self._rng.uniform(*self._world.scenario.network.latency_ms) / 1000

    def _note(self, event: str) -> None:
        self._world.trace.note(self._clock.now_us, self.name, event)
