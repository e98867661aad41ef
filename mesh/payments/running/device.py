"""A running payment device: a :class:`~mesh.shell.devices.host.Host` whose application is the payment views.

Every program starts with :func:`open_device`. The :class:`Device` adds the proofs of double spends, the recovery of its
own history, and the hooks that status reports need.
"""

import math
import threading
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final

import trio

from mesh.core.attestation import Attestation
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import Kind, Lane
from mesh.core.quota import Usage
from mesh.core.tables import Tables
from mesh.errors import LocalError
from mesh.limits import QUOTA_STOP_SHARE
from mesh.payments.device.closing import ReaderNight
from mesh.payments.device.history import signed_heads
from mesh.payments.device.neighbours import Neighbours
from mesh.payments.device.nonces import LogNonces
from mesh.payments.device.proofs import SignedTap, find_signed_tap
from mesh.payments.entries.fields import BODY, KIND, TIME_MS
from mesh.payments.entries.release import Release
from mesh.payments.running import notices
from mesh.payments.running.alerts import Faults, quota_alerts, revocation_alerts
from mesh.payments.running.history import OwnHistory, note_missing_store
from mesh.payments.running.prover import Prover, load_proofs
from mesh.payments.running.sealed_keys import load_link_seed, load_wristband_mac_key
from mesh.payments.running.site import REVIEW_S, Site
from mesh.payments.running.timekeeper import Timekeeper
from mesh.payments.running.upstreams import Uplink, UpstreamHealth
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.membership.chip_keys import ChipKeyring
from mesh.payments.views.quota_text import quota_advice, quota_problem
from mesh.payments.views.settlement.acknowledgements import relies_on_attestations
from mesh.payments.views.wristbands.claims import MANAGER_CLAIM_KINDS
from mesh.payments.views.wristbands.evidence import DoubleSpendProof
from mesh.payments.views.wristbands.standing import Conflict, TapRef
from mesh.replication import events
from mesh.replication.close_reasons import FAILURES, Cause, CloseReason
from mesh.replication.frontier import LogState
from mesh.shell.devices.host import Host, RebuildCallback, open_host
from mesh.shell.identity.keys import Identity, load_identity
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE, CheckpointFile
from mesh.shell.storage.damage import explain_own_damage
from mesh.shell.storage.device_files import DeviceFiles
from mesh.shell.storage.own_logs import AppendResult
from mesh.shell.storage.replica import Replica
from mesh.shell.storage.store import OWN_FILE, BatchStore
from mesh.shell.system.alerts import Alert
from mesh.shell.system.lock import lock_directory
from mesh.shell.system.output import Json
from mesh.shell.system.runtime import SYSTEM_RUNTIME, Runtime

_RECOVERY_QUOTA_SHARE_MAX: Final = 0.5
_CHECK_REQUESTS_MAX: Final = 64
_OFFICE_EDITS: Final = frozenset(
    {Kind.VENUE_CHANGE, Kind.CATALOGUE, Kind.STAFF, Kind.STOCK, Kind.BANK_PAYOUT, Kind.WRISTBAND_BLOCK}
).union(MANAGER_CLAIM_KINDS, {Kind.STOCK_COUNT})


class QuotaExhausted(LocalError):
    """An edit was refused because the rest of the manager's quota is reserved; nothing was written."""


def require_edit_quota(usage: Usage) -> None:
    """Raise :class:`QuotaExhausted` if a manager with this usage may make no more edits."""
    if usage.share >= QUOTA_STOP_SHARE:
        raise QuotaExhausted(
            f"{usage.device.name} has nearly used up its quota ({usage.figures()}); nothing was changed. The "
            f"rest is reserved for enrolling and revoking devices. Make further edits with another manager"
        )


class Device(Host):
    """An open device; create it with :func:`open_device`.

    Call its methods in the trio thread, except for :meth:`pen`. A `StorageError` from a write is fatal: the store
    refuses further writes, and the process must exit.
    """

    night: ReaderNight | None = None
    """The night that the device's register is in, for its status. None if no register is running."""
    bar: str | None = None
    """Likewise the bar that it works for; empty if it is on its own."""

    def __init__(
        self,
        identity: Identity,
        own: BatchStore,
        own_reader: BatchStore,
        replica: Replica,
        zone: str,
        surroundings: Runtime = SYSTEM_RUNTIME,
        checkpoint: CheckpointFile | None = None,
    ) -> None:
        checkpoint = checkpoint or CheckpointFile(identity.directory / CHECKPOINT_FILE, vfs=surroundings.vfs)
        own_logs: set[bytes] = set()
        self.views = DeviceViews(identity.root, own_logs=own_logs, tables=Tables(checkpoint))
        self.views.changing = threading.Lock()
        self.views.card_mac_key = partial(load_wristband_mac_key, identity, self.views)
        self.chip_keyring = ChipKeyring(
            self.views.venue, self.views.chip_keys, identity.certificate, partial(load_link_seed, identity)
        )
        self.views.own_chip_keys = self.chip_keyring.current
        super().__init__(
            identity,
            self.views,
            own=own,
            own_reader=own_reader,
            replica=replica,
            checkpoint=checkpoint,
            zone=zone,
            runtime=surroundings,
        )
        self.own_logs = own_logs  # Shared with the views.
        self.nonces = LogNonces(self._logs.open)
        """The night, bar and features that new logs state. Change them only within :meth:`with_pen`."""
        self.trust, self.cards, self.venue = self.views.trust, self.views.cards, self.views.venue
        self.devices, self.bundle_keys = self.views.devices, self.views.bundle_keys
        self.faults = Faults()
        self.heard: Callable[[EntryBatch], None] = lambda batch: None
        """Callback for each batch received from elsewhere; not called for batches loaded at startup."""
        self.on_appended: Callable[[EntryBatch], None] = lambda batch: None
        """Likewise for each batch that this process has signed."""
        self.upstreams: Callable[[], Awaitable[Sequence[UpstreamHealth]]] | None = None
        """Status hook, set by the forwarder: returns the health of each upstream."""
        self.ledger_releases: dict[bytes, Release] = {}
        """What each settlement service said at the last connection, by key id."""
        self.uplinks: list[Uplink] = []
        """This device's own connection to the ledger, unless it is on standby."""
        self.serves_phones = False
        self.site = Site(identity.certificate, self.node, self.views, self.uplinks)
        self.check_requests: deque[tuple[int, bytes]] = deque(maxlen=_CHECK_REQUESTS_MAX)
        """The author's serial and the body of the newest online checks, until the uplink takes them."""
        self.reports_heard = 0
        """A counter that rises with each health report or confirmation. Unlike heartbeats, they are sent at once."""
        self.alerts.add_source(lambda: quota_alerts(self.node.quotas, self.node.revocations, self.certificate.serial))
        self.alerts.add_source(
            lambda: revocation_alerts(self.certificate, self.node.revocations, self.identity.directory)
        )
        self.settlement: Callable[[], Awaitable[tuple[Json, list[Alert]]]] | None = None
        """Status hook, set by a gateway that runs the ledger: returns the ledger's state and its warnings."""
        self.fiscal: Callable[[], dict[str, Json] | None] = lambda: None
        """Status hook, set by a register: returns the state of fiscal reporting, or None if the venue has none."""
        self.neighbours = Neighbours(identity.certificate)
        self.timekeeper = Timekeeper(surroundings, identity.certificate, self.precedence)
        self.history = OwnHistory(identity, self.node.frontier.logs, self.own_logs)
        """The logs that this device signed. `own_logs` has only those in own.db."""
        self._start_uptime_ms = surroundings.since_start()[1]
        self._logs.on_money_committed = self.history.note_committed
        self.prover = Prover(
            self.views,
            read_taps=self._read_taps,
            write_own=self.write_own,
            post=self.post,
            on_proven=self.conflict_proven,
            control_usage=partial(self.usage, Lane.CONTROL),
            publish=partial(self.append, Lane.CONTROL, Kind.DOUBLE_SPEND),
            yield_to_tap=self.precedence.yield_to_tap,
        )
        self._stored_proofs: Sequence[DoubleSpendProof] = ()
        self._subscribers: list[trio.MemorySendChannel[notices.DeviceNotice]] = []

    async def append(
        self, lane: Lane, kind: int, body: bytes, *, also: Callable[[BatchStore], None] | None = None
    ) -> AppendResult:
        """Like :meth:`Host.append`, but raise :class:`QuotaExhausted` for an office edit near the quota."""
        if kind in _OFFICE_EDITS:
            require_edit_quota(self.usage(lane))
        return await super().append(lane, kind, body, also=also)

    async def read_history[Result](self, work: Callable[[Callable[[bytes], BatchStore]], Result]) -> Result:
        """Like :meth:`read_store`, for all of :attr:`history`. `work` gets a function that finds a log's store."""
        own_logs = frozenset(self.own_logs)
        await self._flush_fork_writes()
        if not self.history.recovered.money_entries:
            with explain_own_damage(self.identity.directory / OWN_FILE):
                return await self.read_own(lambda own: work(lambda log_id: own))
        async with self._own_limiter:
            own = self._own_reader
            return await self.replica.read(lambda replica: work(lambda log_id: own if log_id in own_logs else replica))

    def attestation(self, log_id: bytes) -> Attestation | None:
        if not relies_on_attestations(self.certificate):
            return None
        with self.views.changing:
            return self.views.receipts.attestation(log_id)

    def awaits_attestations(self) -> bool:
        """Acknowledgements are transferred after the money logs, so they arrive at the end of a backlog."""
        if not relies_on_attestations(self.certificate):
            return False
        backlog = self.node.backlog(trio.current_time())
        return backlog is not None and not backlog.is_stalled

    def runs_twice(self) -> bool:
        """Return True if a copy of this device has run since this process started."""
        # Only logs that have grown count. The time excludes more: lost entries that return after a restore.
        started_ms = self.surroundings.unix_ms() - (self.surroundings.since_start()[1] - self._start_uptime_ms)
        return self.history.recovered.entries > 0 and self.views.open_bars.has_concurrent_logs(
            self.certificate.serial, started_ms, ignored=self.history.unchanged_logs
        )

    def follows_history(self) -> bool:
        """Return True if new logs and receipt numbers must follow returned entries. Those of a copy never end."""
        # A restore on a slow clock can resemble a copy, so they always do until the first receipt after a skip.
        return self.history.mark.receipt <= self.history.mark.skipped_to or not self.runs_twice()

    async def watch_site(self) -> None:
        """Keep :attr:`site` up to date until cancelled."""
        while True:
            await self.precedence.yield_to_tap()
            with self.views.changing:
                self.site.review(trio.current_time())
            await trio.sleep(REVIEW_S)

    def subscribe(self) -> trio.MemoryReceiveChannel[notices.DeviceNotice]:
        """Return a channel of notices, starting with all known revocations. Unbounded, because notices are rare."""
        send, receive = trio.open_memory_channel[notices.DeviceNotice](math.inf)
        self._subscribers.append(send)
        for serial in self.trust.revocations.serials():
            for statement in self.trust.revocations.holding(serial):
                send.send_nowait(notices.RevocationReceived(statement))
        return receive

    def notify(self, notice: notices.DeviceNotice) -> None:
        """Send a notice to every subscriber."""
        for subscriber in self._subscribers:
            with suppress(trio.BrokenResourceError):
                subscriber.send_nowait(notice)

    def conflict_proven(self, conflict: Conflict, case: DoubleSpendProof) -> None:
        """Notify subscribers of a double spend whose proof, `case`, is stored in own.db."""
        self.notify(notices.DoubleSpendDetected(conflict, case.data))

    def fold(self, run: EntryBatch, genesis: Genesis) -> list[bytes]:
        """Apply the batch `run` to the views, and return the ids of wristbands that have newly become conflicted."""
        with self.views.changing:
            return self.views.fold(run, genesis, self.node.untrusted_from.get(run.log_id))

    def link_ended(self, link: int, reason: CloseReason) -> bool:
        if link in self._connected_peers and reason.cause is not Cause.WRONG_ZONE:  # A refusal brings no updates.
            has_failed = reason.cause in FAILURES
            self.neighbours.on_link_ended(self._connected_peers[link][0], trio.current_time(), has_failed=has_failed)
        return super().link_ended(link, reason)

    def _apply_effect(self, effect: events.Effect) -> None:
        if isinstance(effect, events.ClockReceived):
            self.timekeeper.on_peer_clock(effect.clock, effect.sender)
        super()._apply_effect(effect)

    def _on_link_progress(self, effect: events.PeerReady | events.InSync) -> None:
        if isinstance(effect, events.InSync):
            self.neighbours.on_in_sync(self._connected_peers[effect.link][0])
        super()._on_link_progress(effect)

    def _describe(self, note: events.Note) -> str:
        return note.text if note.usage is None else f"{quota_problem(note.usage)}. {quota_advice(note.usage)}"

    def _on_accepted(self, accepted: events.Accepted) -> None:
        batch = accepted.run
        if accepted.genesis.lane is not Lane.MONEY:
            bodies = {fields[KIND]: fields[BODY] for fields in batch.fields}
            self.reports_heard += bool(bodies.keys() & {Kind.HEALTH, Kind.CONFIRMATION, Kind.BACKEND_PROGRESS})
            if Kind.CHECK_REQUEST in bodies:
                self.check_requests.append((accepted.genesis.certificate.serial, bodies[Kind.CHECK_REQUEST]))
        if not accepted.on_disk:
            with self.views.changing:
                self.heard(batch)
            author, time_ms = accepted.genesis.certificate.serial, batch.fields[-1][TIME_MS]
            self.neighbours.on_entry(author, time_ms, self.surroundings.unix_ms(), trio.current_time())
        super()._on_accepted(accepted)
        if accepted.on_disk:
            self.on_appended(batch)
        else:
            self._note_received(batch.log_id, batch)

    def _on_relabel(self, effect: events.Relabel) -> None:
        super()._on_relabel(effect)
        self._note_received(effect.log_id)

    def _note_received(self, log_id: bytes, batch: EntryBatch | None = None) -> None:
        """Follow the device's own entries that peers return. Each may cost a new money log, within half the quota."""
        self._extend_lineage([self.node.frontier.logs[log_id]])
        must_follow = self.history.note_received(log_id, batch) and self.follows_history()
        if must_follow and self.usage(Lane.MONEY).share < _RECOVERY_QUOTA_SHARE_MAX:
            self._logs.recovered = self.history.recovered

    def _extend_lineage(self, logs: Iterable[LogState]) -> None:
        if self._logs.open.lineage is not None:
            for genesis, head in signed_heads(logs, self.certificate.serial):
                self._logs.unrecorded[head.log_id] = genesis, head

    async def _read_taps(self, taps: Sequence[TapRef]) -> dict[TapRef, SignedTap]:
        """Read the signed entries of `taps`, with at most one visit to each store."""

        def read(refs: Sequence[TapRef], store: BatchStore) -> dict[TapRef, list[bytes]]:
            return {tap: store.read_at(tap.log_id, tap.seq) for tap in refs}

        entries: dict[TapRef, list[bytes]] = {}
        for is_own in (True, False):
            if refs := [tap for tap in taps if (tap.log_id in self.own_logs) is is_own]:
                entries |= await self.read_store(refs[0].log_id, partial(read, refs), hurry=False)
        logs = self.node.frontier.logs
        return {tap: find_signed_tap(tap, logs[tap.log_id].genesis.entry, entries[tap]) for tap in taps}

    def load(
        self, own: BatchStore, replica: BatchStore, on_progress: Callable[[int, int], None] = lambda done, total: None
    ) -> list[events.Effect]:
        effects = super().load(own, replica, on_progress)
        self._stored_proofs = load_proofs(self.views, own)
        self.history.load()
        self._extend_lineage(self.node.frontier.logs.values())
        self._logs.recovered = self.history.recovered
        return effects

    async def run(self, nursery: trio.Nursery, effects: Sequence[events.Effect]) -> None:
        self.views.on_conflicts, self.views.proofs.on_proof = self.prover.enqueue, self.prover.receive
        await super().run(nursery, effects)
        nursery.start_soon(self.prover.run)
        for proof in self._stored_proofs:
            self.prover.restore(proof)
        self.prover.enqueue(self.cards.look_again())


@asynccontextmanager
async def open_device(
    directory: Path, *, zone: str = "", surroundings: Runtime = SYSTEM_RUNTIME, progress: RebuildCallback | None = None
) -> AsyncIterator[Device]:
    """Open the device in `directory` exclusively, and run its background tasks for the duration of the block.

    Args:
        zone: The part of the venue that the device reports to peers as its location.
        surroundings: Clocks, threads and randomness; simulations replace them.
        progress: Called in a worker thread as `progress(done, total, reason=...)` while the entries that the checkpoint
            does not cover are read. Without it, only the `tapmesh` command and the office show that progress.

    Raises:
        LocalError: The device is not enrolled, or another process has it open.
        StorageError: A store is damaged or inaccessible, or own.db is another device's.
    """
    identity = load_identity(directory)

    def create(files: DeviceFiles) -> Device:
        return Device(identity, files.own, files.own_reader, files.replica, zone, surroundings, files.checkpoint)

    with lock_directory(directory):
        note_missing_store(identity)
        async with open_host(identity, create, program=None, runtime=surroundings, progress=progress) as device:
            yield device
