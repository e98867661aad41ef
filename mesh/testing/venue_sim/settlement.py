"""The production ledger and gateway sender, connected by a simulated uplink.

The ledger uses real SQLite, optionally on a simulated disk that loses power mid-transaction. Requests and responses are
passed as objects; HTTP and TLS are covered by the system tests.
"""

import hashlib
import random
import shutil
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Final

from gateway import settlement_api
from gateway.download_api import INSTANCE_BYTES, ChangePage, DownloadRequest
from gateway.forward import LocalHead
from gateway.forwarding.batch_publisher import BatchPublisher
from gateway.forwarding.downloader import Downloader
from gateway.forwarding.epochs import EpochTracker
from gateway.forwarding.replicator import Replicator
from gateway.forwarding.sender import SenderNotice
from gateway.forwarding.sender import ServiceUnreachable as UnreachableNotice
from gateway.settlement.accounting.results import HeadState
from gateway.settlement.api.epochs import DuplicateService, SuccessionHandler
from gateway.settlement.api.service import build_acknowledgement, build_batch, sign_decision
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.backups import back_up
from mesh.core.chain import EntryBatch, split_batch
from mesh.core.entry import decode_entry, find_bad_signatures
from mesh.core.kinds import Kind, Lane
from mesh.core.log_flags import is_acknowledgement_log
from mesh.core.revocation import parse_revocation
from mesh.device.chunks import read_chunk
from mesh.errors import PeerError, StorageError
from mesh.limits import ACKS_PER_RESPONSE_MAX, VERIFY_ENTRIES_PER_STEP_MAX
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.acknowledgement import decode_acknowledgement, sign_acknowledgement
from mesh.payments.formats.acknowledgement_batch import sign_acknowledgement_batch
from mesh.payments.formats.online_check import CheckVerdict
from mesh.payments.formats.succession import sign_succession
from mesh.replication.events import BatchImported, RevocationImported
from mesh.replication.frontier import LogState
from mesh.testing.disk import Disk, DiskVfs, Fate, simulated_disk
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.venue_sim.standings import SimPublisher
from mesh.testing.venue_sim.uplink_forger import UplinkForger
from mesh.testing.virtual.authority import EnrolledDevice
from mesh.testing.virtual.clock import VirtualClock
from mesh.testing.virtual.coroutines import Suspend, run_coroutine
from mesh.values import replace

UPLINK_LATENCY_S: Final = (0.02, 0.15)
"""One-way latency between a gateway and the service."""
TIMEOUT_S: Final = 3.0
VERIFY_PAUSE_S: Final = 0.2


class UplinkError(PeerError):
    """The settlement service is unreachable."""


class SimSettlementService:
    """The settlement service. `ledger` is None while it is down."""

    def __init__(
        self, clock: VirtualClock, rng: random.Random, enrolled: EnrolledDevice, directory: Path, *, power_cuts: bool
    ) -> None:
        """`power_cuts` puts the ledger on a simulated disk, which is slower."""
        self.clock = clock
        self.enrolled = enrolled
        self.ledger: SqliteLedger | None = None
        self.power_cuts = 0
        self.on_power_cut: Callable[[], None] = lambda: None
        """Called when a requested power cut takes effect."""
        self.on_update_signed: Callable[[EntryBatch, SqliteLedger], None] = lambda batch, ledger: None
        """Called with the entries of the service's standings logs, just before the ledger stores them."""
        self.on_uploaded: Callable[[SqliteLedger], None] = lambda ledger: None
        """Called after each upload that the ledger has stored."""
        self.identities: set[bytes] = set()
        """The DER certificates under which the service has run."""
        self.starts = 0
        self._backups = 0
        self._rng = rng
        self._path = directory / "settlement.db"
        self._resources = ExitStack()
        self._vfs: DiskVfs | None = self._resources.enter_context(simulated_disk()) if power_cuts else None
        self._disk = Disk(seed=rng.getrandbits(32))
        self._verifying = False
        self._off_s = 0.0
        self._settled_records: set[bytes] = set()
        """Hashes of the wristband records written by taps that the ledger accepted."""
        self.allowed: set[bytes] = set()
        """Hashes of the wristband records for which an online check returned ALLOWED."""
        self.signed: set[bytes] = set()
        """SHA-256 of each acknowledgement and batch that the service has signed."""
        self.forger = UplinkForger()
        if self._vfs is not None:
            self._vfs.insert(self._disk)
        self.start()

    def start(self) -> None:
        """Open the ledger unless the service is already running."""
        if self.ledger is None:
            vfs = None if self._vfs is None else self._vfs.name
            root = self.enrolled.venue.root
            self.ledger = SqliteLedger(self._path, root, vfs=vfs, random_bytes=self._rng.randbytes)
            self.starts += 1
            self.identities.add(self.enrolled.certificate.der)
            self._epochs = SuccessionHandler(self.ledger, self.enrolled.certificate)
            self._start_publisher(self.ledger)
            self._verify_soon()

    def _start_publisher(self, ledger: SqliteLedger) -> None:
        def on_signed(batch: EntryBatch) -> None:
            self.on_update_signed(batch, ledger)

        async def publish() -> None:
            try:
                await self.publisher.run(self._verify_soon)
            except StorageError:
                self._lose_power()

        self.publisher = SimPublisher(self.clock, ledger, self.enrolled, self._rng.randbytes, on_signed)
        run_coroutine(publish(), lambda: self.ledger is ledger, lambda _: None)

    def close(self) -> None:
        if self.ledger is not None:
            self._stop()
        self._resources.close()

    def back_up(self) -> Path:
        """Write a backup of the running ledger, as `tapmesh settlement backup` does."""
        self._backups += 1
        backup = self._path.with_name(f"backup-{self._backups}.db")
        back_up(self._path, self.enrolled.venue.root.venue_id, backup)
        return backup

    def copy_file(self) -> Path:
        """Stop the service, copy its file and start it again. Unlike a backup, the copy keeps the ledger's epoch."""
        self._stop()
        self._backups += 1
        copy = shutil.copyfile(self._path, self._path.with_name(f"copy-{self._backups}.db"))
        self.start()
        return copy

    def _stop(self) -> None:
        self._ledger().close()
        self.ledger = None

    def replace_ledger(self, backup: Path | None) -> None:
        """Stop the service and replace its ledger with a backup, or with nothing. It stays down until :meth:`start`."""
        self._stop()
        for file in list(self._path.parent.glob(f"{self._path.name}*")):
            file.unlink()
        if backup is not None:
            shutil.copyfile(backup, self._path)

    def cut_power(self, off_s: float) -> None:
        """Cut the power during one of the next transactions, and restart after `off_s` seconds."""
        if self._vfs is None or self.ledger is None or self._disk.is_off:
            return
        self._disk.cut_power_in(self._rng.randint(1, 12))
        self._off_s = off_s

    def _lose_power(self) -> None:
        assert self._vfs is not None and self.ledger is not None
        self.ledger.close()
        self.ledger = None
        self.power_cuts += 1
        self.on_power_cut()
        fate = self._rng.choice(list(Fate))
        image = self._disk.after_power_cut(fate)
        self._disk = Disk(image, seed=self._rng.getrandbits(32))
        self._vfs.insert(self._disk)
        self.clock.after(self._off_s, self.start)

    # -- API -------------------------------------------------------------------------------------------------------

    def heads(self) -> settlement_api.HeadsResponse:
        ledger = self._ledger()
        return settlement_api.HeadsResponse(ledger.epoch, tuple(ledger.heads()))

    def post_runs(self, batches: list[settlement_api.OfferedBatch]) -> settlement_api.UploadResponse:
        ledger = self._ledger()
        try:
            outcomes = ledger.accept(batches)
        except StorageError as error:
            self._lose_power()
            raise UplinkError("the service lost power") from error
        for batch, outcome in zip(batches, outcomes, strict=True):
            if outcome.code is settlement_api.BatchStatus.ACCEPTED and outcome.stored:
                self._record_settled(split_batch(batch.count, batch.blob))
        self.on_uploaded(ledger)
        self._verify_soon()
        self.publisher.on_ledger_changed()
        accepted = [
            batch.log_id
            for batch, o in zip(batches, outcomes, strict=True)
            if o.code is settlement_api.BatchStatus.ACCEPTED
        ]
        states = ledger.head_states(accepted[:ACKS_PER_RESPONSE_MAX])[:ACKS_PER_RESPONSE_MAX]
        return settlement_api.UploadResponse(ledger.epoch, tuple(outcomes), self._sign(states))

    def _record_settled(self, entries: Iterable[bytes]) -> None:
        """Note the wristband records that these entries wrote, for the offline limit oracle."""
        for data in entries:
            entry = decode_entry(data)
            if entry.kind == Kind.TAP:
                with suppress(PeerError):
                    self._settled_records.add(record_hash(decode_tap(entry.body).written))

    def has_settled(self, record: bytes) -> bool:
        """Return True if the ledger accepted the tap that wrote the record with this hash, or cannot be asked."""
        if record not in self._settled_records and self.ledger is not None:
            # A transaction may have survived a power cut without a response.
            self._rescan_ledger(self.ledger)
        return record in self._settled_records or self.ledger is None

    def _rescan_ledger(self, ledger: SqliteLedger) -> None:
        for chain in ledger.chains():
            self._record_settled(chain.entries)

    def receipts(self, since: int) -> settlement_api.StatementPage:
        ledger = self._ledger()
        changes = ledger.changes(since, ACKS_PER_RESPONSE_MAX)
        return settlement_api.StatementPage(ledger.epoch, changes.next_since, changes.more, self._sign(changes.heads))

    def log_receipts(self, log_ids: Sequence[bytes]) -> settlement_api.StatementPage:
        ledger = self._ledger()
        states = ledger.first_head_states(log_ids, ACKS_PER_RESPONSE_MAX)
        return settlement_api.StatementPage(ledger.epoch, states.next_since, states.more, self._sign(states.heads))

    def changes(self, instance: bytes, since: int, serial: int) -> ChangePage:
        current = self.starts.to_bytes(INSTANCE_BYTES, "big")
        return self._ledger().replica.changes(current, since if instance == current else 0, serial)

    def entries(self, request: DownloadRequest) -> list[settlement_api.OfferedBatch]:
        return self._ledger().replica.read(request)

    def acknowledgement_batch(self, log_ids: Sequence[bytes]) -> bytes:
        batch = build_batch(self._ledger(), log_ids, self.enrolled.certificate.der)
        signed = sign_acknowledgement_batch(self.enrolled.sign, batch)
        self.signed.add(hashlib.sha256(signed).digest())
        return signed

    def checks(self, since: int) -> settlement_api.StatementPage:
        ledger = self._ledger()
        page = ledger.answered(since, ACKS_PER_RESPONSE_MAX)
        der = self.enrolled.certificate.der
        for check in page.questions:
            if check.judgement is not None and check.judgement.verdict is CheckVerdict.ALLOWED:
                self.allowed.add(check.record_hash)
        responses = tuple(sign_decision(self.enrolled.sign, check, der) for check in page.questions)
        return settlement_api.StatementPage(ledger.epoch, page.next_since, page.more, responses)

    def succession(self, request: settlement_api.SuccessionRequest) -> bytes:
        self._ledger()
        try:
            epoch, superseded = self._epochs.decide(request)
        except DuplicateService as error:
            raise settlement_api.SuccessionRefused(str(error)) from error
        except StorageError as error:
            self._lose_power()
            raise UplinkError("the service lost power") from error
        return sign_succession(self.enrolled.sign, epoch, superseded, self.enrolled.certificate.der)

    def _ledger(self) -> SqliteLedger:
        if self.ledger is None:
            raise UplinkError("the service is down")
        return self.ledger

    def _sign(self, states: tuple[HeadState, ...] | list[HeadState]) -> tuple[bytes, ...]:
        assert self.ledger is not None
        epoch, der = self.ledger.epoch, self.enrolled.certificate.der
        acks = tuple(
            sign_acknowledgement(self.enrolled.sign, build_acknowledgement(state, epoch, der)) for state in states
        )
        self.signed.update(hashlib.sha256(ack).digest() for ack in acks)
        return acks

    def _verify_soon(self) -> None:
        if not self._verifying:
            self._verifying = True
            self.clock.after(VERIFY_PAUSE_S, self._verify)

    def _verify(self) -> None:
        self._verifying = False
        if self.ledger is None:
            return
        try:
            while (work := self.ledger.next_unverified(VERIFY_ENTRIES_PER_STEP_MAX)) is not None:
                bad_seqs = find_bad_signatures(work.first_seq, work.entries, work.log_key)
                self.ledger.mark_verified(work, bad_seqs)
                if bad_seqs:
                    self.publisher.on_ledger_changed()
        except StorageError:
            self._lose_power()


class SimGateway:
    """Runs the production sender for the lifetime of a gateway process. Implements `LocalLogs` and `Uplink`."""

    def __init__(
        self,
        process: SimProcess,
        settlement: SimSettlementService,
        rng: random.Random,
        has_uplink: Callable[[], bool],
        poll_s: float,
    ) -> None:
        self._process = process
        self._clock = process.world.clock
        self._settlement = settlement
        self._rng = rng
        self._has_uplink = has_uplink
        self._poll_s = poll_s
        self._connected_to: int | None = None
        """The service's start count when the connection was opened; None while disconnected."""
        self.withholds: Callable[[bytes], bool] | None = None
        """A predicate for the log ids that a dishonest gateway does not forward; None if it is honest."""
        uplink, publish = SimUplink(self, settlement), partial(self._append, Kind.SUCCESSION)
        epochs = EpochTracker(process.views, process.root, uplink.succession, publish, lambda: self._clock.now)
        self.serial = process.enrolled.certificate.serial
        downloader = Downloader(
            process.node, process.root, uplink, self._store, lambda: self._clock.now, metered=process.is_metered
        )
        self.sender = Replicator(
            self, uplink, process.root, rng, self._on_notice, lambda: self._clock.now, downloader=downloader
        )
        self.sender.epochs = epochs
        self.sender.batches = BatchPublisher(process.views, process.root, uplink, self, self.sender.now)
        self.sender.is_acknowledgement_log = self._is_acknowledgement_log
        self.sender.has_postings = process.views.closes.has_postings
        self._round()

    def _is_acknowledgement_log(self, log_id: bytes) -> bool:
        return is_acknowledgement_log(self._process.node.frontier.logs[log_id].genesis)

    def _round(self) -> None:
        run_coroutine(self.sender.run_round(), lambda: self._process.alive, self._wait)

    def _wait(self, pause_s: float) -> None:
        self._clock.after(pause_s and max(pause_s, self._poll_s), self._round_if_alive)

    def _round_if_alive(self) -> None:
        if self._process.alive:
            self._round()

    def _on_notice(self, notice: SenderNotice) -> None:
        if isinstance(notice, UnreachableNotice):
            self._connected_to = None

    @property
    def reached(self) -> bool:
        return self.sender.reached

    def remaining(self) -> int:
        """Count the entries to upload and to download, and the statements to relay."""
        return self.sender.remaining() + self.sender.downloader.planner.remaining() + self.sender.statements.pending

    def has_all_updates(self) -> bool:
        """Return True if the service has published all that is due, and this device has it."""
        ledger, frontier = self._settlement.ledger, self._process.node.frontier
        if ledger is None or not self._settlement.publisher.is_idle:
            return False
        heads = ledger.standings.published_logs(self._settlement.enrolled.certificate.serial)
        return not any(frontier.missing_entries(log_id, seq) for log_id, seq in heads.items())

    async def _store(self, imported: BatchImported) -> None:
        self._process.post(imported)

    async def cross_uplink(self) -> None:
        """Wait for one message to cross the uplink, or raise :class:`UplinkError`."""
        connected_to, self._connected_to = self._connected_to, None  # Any failure closes the connection.
        if not self._has_uplink():
            await Suspend(lambda resume: self._clock.after(TIMEOUT_S, resume))
            raise UplinkError("the settlement service cannot be reached")
        if self._settlement.enrolled.certificate.serial in self._process.views.trust.revocations:
            raise UplinkError("the settlement service is revoked")
        duration_s = self._rng.uniform(*UPLINK_LATENCY_S)
        await Suspend(lambda resume: self._clock.after(duration_s, resume))
        if self._settlement.ledger is None or connected_to not in {None, self._settlement.starts}:
            raise UplinkError("the settlement service is down or has restarted")
        if self.serial in self._settlement.ledger.revoked_serials():
            body = self._settlement.ledger.replica.revocation_of(self.serial)
            self._process.post(RevocationImported(parse_revocation(body, self._process.root)))
            raise UplinkError("this device is revoked")
        self._connected_to = self._settlement.starts

    # -- LocalLogs -------------------------------------------------------------------------------------------------

    def heads(self) -> list[LocalHead]:
        return self.heads_of(self._process.node.frontier.logs.values())

    def heads_of(self, logs: Iterable[LogState]) -> list[LocalHead]:
        return [
            LocalHead(log.log_id, branch.number, branch.head)
            for log in logs
            for branch in log.attached()
            if self.withholds is None or not self.withholds(log.log_id)
        ]

    def lane(self, log_id: bytes) -> Lane | None:
        log = self._process.node.frontier.logs.get(log_id)
        return None if log is None else log.genesis.lane

    async def read(self, target: LocalHead, first_seq: int, last_seq: int | None = None) -> settlement_api.OfferedBatch:
        log = self._process.node.frontier.logs[target.log_id]
        path = log.path(log.branches[target.branch], first_seq, target.head.seq if last_seq is None else last_seq)
        store = self._process.store_of(target.log_id)
        log_key = log.genesis.certificate.log_key
        batch = read_chunk(store, target.log_id, path, log_key) or store.read_batch(target.log_id, path[0])
        assert batch is not None, "the store must contain every entry in the frontier"
        return settlement_api.OfferedBatch(target.log_id, batch.count, batch.blob)

    async def publish(self, ack: bytes) -> None:
        await self._append(Kind.RECEIPT, ack)

    async def publish_batch(self, batch: bytes) -> None:
        await self._append(Kind.ACK_BATCH, batch)

    def has_check_response(self, response: bytes) -> bool:
        return self._process.views.checks.holds(response)

    async def publish_check_response(self, response: bytes) -> None:
        await self._append(Kind.CHECK_ANSWER, response)

    async def _append(self, kind: Kind, body: bytes) -> None:
        await Suspend(lambda resume: self._process.append(Lane.CONTROL, kind, body, done=lambda batch: resume()))


class SimUplink:
    """Implements `Upstream`, with latency and possible loss in both directions."""

    def __init__(self, gateway: SimGateway, settlement: SimSettlementService) -> None:
        self._gateway = gateway
        self._settlement = settlement

    async def heads(self) -> settlement_api.HeadsResponse:
        await self._gateway.cross_uplink()
        response = self._settlement.heads()
        await self._gateway.cross_uplink()
        return response

    async def post_runs(self, batches: list[settlement_api.OfferedBatch]) -> settlement_api.UploadResponse:
        await self._gateway.cross_uplink()
        response = self._settlement.post_runs(batches)
        # If the response is lost, the gateway resends entries that the ledger already has.
        await self._gateway.cross_uplink()
        return response

    async def succession(self, request: settlement_api.SuccessionRequest) -> bytes:
        await self._gateway.cross_uplink()
        response = self._settlement.succession(request)
        await self._gateway.cross_uplink()
        return response

    async def acknowledgement_batch(self, log_ids: Sequence[bytes]) -> bytes:
        await self._gateway.cross_uplink()
        response = self._settlement.acknowledgement_batch(log_ids)
        await self._gateway.cross_uplink()
        return self._settlement.forger.forge_batch(response) or response

    async def checks(self, since: int) -> settlement_api.StatementPage:
        await self._gateway.cross_uplink()
        response = self._settlement.checks(since)
        await self._gateway.cross_uplink()
        return response

    async def receipts(self, since: int) -> settlement_api.StatementPage:
        await self._gateway.cross_uplink()
        return await self._deliver_acks(self._settlement.receipts(since))

    async def log_receipts(self, log_ids: Sequence[bytes]) -> settlement_api.StatementPage:
        await self._gateway.cross_uplink()
        return await self._deliver_acks(self._settlement.log_receipts(log_ids))

    async def changes(self, instance: bytes, since: int) -> ChangePage:
        await self._gateway.cross_uplink()
        response = self._settlement.changes(instance, since, self._gateway.serial)
        await self._gateway.cross_uplink()
        return response

    async def entries(self, request: DownloadRequest) -> list[settlement_api.OfferedBatch]:
        await self._gateway.cross_uplink()
        response = self._settlement.entries(request)
        await self._gateway.cross_uplink()
        return response

    async def _deliver_acks(self, response: settlement_api.StatementPage) -> settlement_api.StatementPage:
        await self._gateway.cross_uplink()
        acks = response.receipts
        money_acks = [data for data in acks if self._gateway.lane(decode_acknowledgement(data).log_id) is Lane.MONEY]
        forged = self._settlement.forger.forge_acknowledgement(money_acks[-1]) if money_acks else None
        return response if forged is None else replace(response, receipts=(*acks, forged))
