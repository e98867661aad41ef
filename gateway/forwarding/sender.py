"""The forwarding loop for one ledger: upload local entries, and publish the signed statements that come back.

`gateway.forward` decides what to send; this module does the I/O. An unreachable service is retried with exponential
backoff, which blocks only this task.
"""

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from random import Random
from typing import Protocol

import trio

from gateway.forward import ACK_BYTES, Forwarder, LocalHead, MissingRange, SentBatch, Upload
from gateway.forwarding.acknowledgements import AcknowledgementQueue
from gateway.forwarding.batch_publisher import AcknowledgementLog, BatchPublisher
from gateway.forwarding.epochs import EpochTracker
from gateway.settlement_api import HeadsResponse, OfferedBatch, StatementPage, UploadResponse
from gateway.upstreams.settlement import RequestAbandoned, UpstreamUnavailable
from mesh.core.certificate import VenueRoot
from mesh.core.kinds import Lane
from mesh.errors import PeerError
from mesh.limits import UPSTREAM_POLL_S
from mesh.payments.formats.acknowledgement import (
    VerifiedAcknowledgement,
    decode_acknowledgement,
    verify_acknowledgement,
)
from mesh.payments.formats.online_check import verify_check_response
from mesh.replication.frontier import LogState
from mesh.shell.net.tls import HandshakeRefused
from mesh.shell.storage.store_file import StoreDamaged


class LocalLogs(AcknowledgementLog, Protocol):
    """The sender's access to the device's logs."""

    def heads(self) -> list[LocalHead]: ...

    def heads_of(self, logs: Iterable[LogState]) -> list[LocalHead]: ...

    def lane(self, log_id: bytes) -> Lane | None:
        """Return the log's lane, or None if the log is not stored locally."""
        ...

    async def read(self, target: LocalHead, first_seq: int, last_seq: int) -> OfferedBatch:
        """Return a non-empty batch from `first_seq` that ends at a verified signature, by `last_seq` if possible."""
        ...

    def has_check_response(self, response: bytes) -> bool:
        """True if this online check response, or a newer one, is already in the mesh."""
        ...

    async def publish_check_response(self, response: bytes) -> None:
        """Append an online check response to this device's control log."""
        ...


class LedgerUpstream(Protocol):
    """The interface of `SettlementClient`, which the local ledger for backends also implements. Raises `PeerError`."""

    async def heads(self) -> HeadsResponse: ...

    async def post_runs(self, runs: list[OfferedBatch]) -> UploadResponse: ...

    async def receipts(self, since: int) -> StatementPage: ...

    async def checks(self, since: int) -> StatementPage: ...


@dataclass(slots=True)
class SenderCounters:
    """Totals since the start. `published` counts acknowledgements; the other fields count entries."""

    sent: int = 0
    stored: int = 0
    published: int = 0


@dataclass(frozen=True, slots=True)
class Forwarded:
    """An upload succeeded: `stored` of its `sent` entries were new to the service."""

    sent: int
    stored: int
    remaining: int


@dataclass(frozen=True, slots=True)
class LogRefused:
    """The service refused one log. Other logs are unaffected."""

    log_id: bytes
    reason: str


@dataclass(frozen=True, slots=True)
class ServiceUnreachable:
    """The connection failed, or the service refused a whole request. The sender will retry."""

    reason: str


@dataclass(frozen=True, slots=True)
class ServiceConnected:
    epoch: bytes


@dataclass(frozen=True, slots=True)
class AddressChosen:
    """The uplink begins to use an address that is not in the device's own settings."""


@dataclass(frozen=True, slots=True)
class ResendFinished:
    """A full resend finished: `changed` of the `resent` entries were new to the service."""

    resent: int
    changed: int


@dataclass(frozen=True, slots=True)
class CheckResponsesPublished:
    count: int


@dataclass(frozen=True, slots=True)
class AcknowledgementsPublished:
    count: int


@dataclass(frozen=True, slots=True)
class FiscalAcksPublished:
    count: int


SenderNotice = (
    Forwarded
    | LogRefused
    | ServiceUnreachable
    | ServiceConnected
    | AddressChosen
    | ResendFinished
    | AcknowledgementsPublished
    | CheckResponsesPublished
    | FiscalAcksPublished
)


@dataclass(slots=True, eq=False)
class Sender:
    """Keeps one upstream ledger up to date with the local logs."""

    local: LocalLogs
    upstream: LedgerUpstream
    root: VenueRoot
    random: Random
    notify: Callable[[SenderNotice], None]
    now: Callable[[], float] = trio.current_time
    """Seconds on a monotonic clock."""
    after_round: Callable[[], Awaitable[None]] | None = None
    """A hook for further requests on the same connection."""
    epochs: EpochTracker | None = None
    """None for an upstream that signs no acknowledgements."""
    counters: SenderCounters = field(default_factory=SenderCounters)
    reached: bool = False
    """True once the service has accepted what there was to upload. One that refuses uploads may still list heads."""
    last_error: str = ""
    author: Callable[[bytes], int | None] = lambda log_id: None
    """Maps a log id to its device's serial, for rate-limiting acknowledgements."""
    batches: BatchPublisher | None = None
    """None to publish every acknowledgement individually."""
    is_acknowledgement_log: Callable[[bytes], bool] = lambda log_id: False
    """Identifies the control logs that are uploaded last instead of first."""
    has_postings: Callable[[bytes], bool] = lambda log_id: False
    """Identifies the control logs that are acknowledged like money logs."""
    get_retry_delay_s: Callable[[], float] = lambda: 0.0
    """Returns an additional pause after a failure."""
    relays_statements: bool = True
    """False for an office that only syncs for itself, and leaves the ledger's statements to the carrier."""
    _forwarder: Forwarder = field(init=False)
    _acks: AcknowledgementQueue = field(default_factory=AcknowledgementQueue)
    _early_acks: dict[bytes, VerifiedAcknowledgement] = field(default_factory=dict)
    """Acknowledgements that arrived before their log. The service does not repeat them unless the log grows."""
    _acks_since: int = 0
    _checks_since: int = 0
    _signer: int | None = None
    """The serial of the latest acknowledgement's signer, in any epoch. `epochs` follows only the current epoch."""
    _signer_changed: bool = False
    is_resending: bool = False
    _has_compared: bool = False
    _wake: trio.Event = field(default_factory=trio.Event)
    _round: trio.Event = field(default_factory=trio.Event)

    def __post_init__(self) -> None:
        self._forwarder = Forwarder(self.random)

    def resend(self) -> None:
        """Request a full resend. A :class:`ResendFinished` notice reports its completion."""
        self.is_resending = True
        self._wake.set()

    def remaining(self) -> int:
        """Count the local entries not known to be upstream, excluding refused logs and telemetry."""
        refused, missing = self._forwarder.refused(), self._forwarder.missing(self._heads_to_send(), self.now())
        return self._count_backlog(gap for gap in missing if gap.target.log_id not in refused)

    def _heads_to_send(self) -> list[LocalHead]:
        """Return at least the heads that may be missing upstream."""
        return self.local.heads()

    def _count_backlog(self, missing: Iterable[MissingRange]) -> int:
        return sum(gap.entries for gap in missing if not self._is_telemetry(gap.target))

    def _is_telemetry(self, target: LocalHead) -> bool:
        """Telemetry is forwarded without being reported, because heartbeats would never let the backlog rest at 0."""
        return self.local.lane(target.log_id) is Lane.TELEMETRY

    def refused(self) -> dict[bytes, str]:
        """Return the reason for each refused log, by log id."""
        return self._forwarder.refused()

    async def run(self) -> None:
        """Forward until cancelled."""
        try:
            while True:
                self._wake = trio.Event()
                pause_s = await self.run_round()
                self._round.set()
                self._round = trio.Event()
                with trio.move_on_after(pause_s):
                    await self._wake.wait()
        finally:
            self.reached = False
            self._round.set()

    async def finish_round(self) -> None:
        """Wait until :meth:`run` ends a round, which may have begun already."""
        self._wake.set()
        await self._round.wait()

    async def run_round(self) -> float:
        """Upload the backlog and fetch new statements. Return the seconds until the next round."""
        try:
            await self._synchronise()
        except RequestAbandoned:
            self._has_compared = False
            self._forwarder.pace.lost()
            return 0.0
        except PeerError as error:
            self._report_error(str(error))
            is_unreachable = isinstance(error, UpstreamUnavailable | HandshakeRefused)
            return self._forwarder.failed(is_unreachable=is_unreachable) + self.get_retry_delay_s()
        self._forwarder.succeeded()
        return UPSTREAM_POLL_S

    async def _synchronise(self) -> None:
        if not (self.reached and self._has_compared):
            await self._connect()
        if self.is_resending:
            await self._resend_all(await self._upload_backlog(self.local.heads))
        else:
            await self._upload_backlog(self._heads_to_send)
        self._mark_reached()
        if self._signer_changed:
            # The ledger file moved to another service with its epoch. That service must acknowledge idle logs too.
            self._rewind()
            self._signer_changed = False
        await self._fetch_urgent()
        await self._fetch_acks()
        if self.epochs is not None:
            await self.epochs.reconcile(drained=True)
        if self.after_round is not None and self.relays_statements:
            await self.after_round()

    async def _connect(self) -> None:
        await self._compare_heads()

    async def _compare_heads(self) -> None:
        self._on_heads(await self.upstream.heads())

    def _on_heads(self, response: HeadsResponse) -> None:
        is_new_epoch = self._forwarder.epoch != response.epoch
        if self._forwarder.compared(response) or is_new_epoch:
            # A ledger that was rolled back numbers its changes from an earlier point, whatever its epoch.
            self._rewind()
        if self.epochs is not None:
            self.epochs.on_connected(response)
        self._has_compared = True
        if self.reached:
            self.notify(ServiceConnected(response.epoch))

    def _mark_reached(self) -> None:
        if not self.reached:
            self.reached, self.last_error = True, ""
            self.notify(ServiceConnected(self._forwarder.epoch or b""))

    def _rewind(self) -> None:
        """Fetch all statements again, and drop the acknowledgements that are waiting to be published."""
        self._acks_since = self._checks_since = 0
        self._early_acks.clear()
        self._acks.forget()
        if self.batches is not None:
            self.batches.forget()

    async def _upload_backlog(self, get_heads: Callable[[], list[LocalHead]]) -> list[LocalHead]:
        """Upload until the service has caught up with a snapshot of the heads, and return that snapshot."""
        while missing := self._forwarder.missing(heads := get_heads(), self.now()):
            upload = await self._build_upload(missing)
            if upload.sent:
                await self._post(upload, heads)
            if not self._forwarder.missing(heads, self.now()):
                break
            # Guests are waiting for online checks, and the rest of the backlog may take an hour.
            await self._fetch_urgent()
            if self.epochs is not None:
                await self.epochs.reconcile(drained=False)
        return heads

    async def _build_upload(self, missing: list[MissingRange]) -> Upload:
        upload = Upload(bytes_wanted=self._forwarder.pace.bytes_wanted)
        for gap in self._forwarder.next_to_send(missing, self._upload_priority):
            if upload.is_full:
                break
            first_seq = gap.first_seq
            while first_seq <= gap.target.head.seq and not upload.is_full:
                last_seq = min(gap.target.head.seq, first_seq + (upload.run_entries_max or gap.entries) - 1)
                try:
                    batch = await self.local.read(gap.target, first_seq, last_seq)
                except StoreDamaged as error:
                    self._forwarder.suspend(gap.target.log_id, str(error), self.now())
                    break
                upload.add(SentBatch(gap.target, first_seq, batch))
                first_seq += batch.count
            upload.ack_bytes += 0 if self._is_telemetry(gap.target) else ACK_BYTES
        return upload

    def _upload_priority(self, log_id: bytes) -> Lane | None:
        return Lane.TELEMETRY if self.is_acknowledgement_log(log_id) else self.local.lane(log_id)

    async def _post(self, upload: Upload, heads: list[LocalHead]) -> None:
        started = self.now()
        response = await self.upstream.post_runs([sent.run for sent in upload.sent])
        self._forwarder.pace.took(upload.size_bytes + upload.ack_bytes, self.now() - started, response.busy_s)
        self._mark_reached()
        progress = self._forwarder.answered(upload.sent, response.outcomes, self.now())
        self.counters.sent += progress.sent
        self.counters.stored += progress.stored
        for log_id, message in progress.refused:
            self.notify(LogRefused(log_id, message))
        if not all(self._is_telemetry(sent.target) for sent in upload.sent):
            left = self._count_backlog(self._forwarder.missing(heads, self.now()))
            self.notify(Forwarded(progress.sent, progress.stored, left))
        await self._publish_acks(response.receipts)
        if response.epoch != self._forwarder.epoch:
            await self._compare_heads()

    async def _resend_all(self, heads: list[LocalHead]) -> None:
        """Resend every log up to `heads`. Later entries are excluded so that they do not count as changes."""
        sent, stored = self.counters.sent, self.counters.stored
        self._forwarder.forget()
        await self._upload_backlog(lambda: heads)
        self._forwarder.trust()
        self.is_resending = False
        self.notify(ResendFinished(self.counters.sent - sent, self.counters.stored - stored))

    async def _fetch_urgent(self) -> None:
        """Fetch what must not wait for a backlog."""
        await self._fetch_check_responses()

    async def _fetch_check_responses(self) -> None:
        more = True
        while more:
            page = await self.upstream.checks(self._checks_since)
            if page.epoch != self._forwarder.epoch:
                await self._compare_heads()
                return
            await self._publish_check_responses(page.receipts)
            self._checks_since, more = page.next_since, page.more

    async def _publish_check_responses(self, responses: Iterable[bytes]) -> None:
        """Publish the online check responses that are not in the mesh yet."""
        published = 0
        for data in responses:
            if not self.local.has_check_response(data):
                verify_check_response(data, self.root)
                await self.local.publish_check_response(data)
                published += 1
        if published:
            self.notify(CheckResponsesPublished(published))

    async def _fetch_acks(self) -> None:
        more = True
        while more:
            page = await self.upstream.receipts(self._acks_since)
            if page.epoch != self._forwarder.epoch:
                await self._compare_heads()
                return
            await self._publish_acks(page.receipts)
            self._acks_since, more = page.next_since, page.more

    async def _publish_acks(self, acks: tuple[bytes, ...]) -> None:
        now = self.now()
        for log_id in [log_id for log_id in self._early_acks if self.local.lane(log_id) is not None]:
            self._acks.offer(
                self._early_acks.pop(log_id), self.local.lane(log_id), now, has_postings=self.has_postings(log_id)
            )
        for data in acks:
            verified = verify_acknowledgement(data, self.root)
            self._signer_changed |= self._signer not in {None, verified.signer.serial}
            self._signer = verified.signer.serial
            lane = self.local.lane(verified.receipt.log_id)
            if lane is None:
                self._early_acks[verified.receipt.log_id] = verified
            self._acks.offer(verified, lane, now, has_postings=self.has_postings(verified.receipt.log_id))
            if self.epochs is not None:
                self.epochs.on_received(verified)
        due = self._acks.pop_due(now, self.author)
        published = await (self._publish_individually(due) if self.batches is None else self.batches.publish(due))
        if due and self.epochs is not None:
            self.epochs.on_published(decode_acknowledgement(due[-1]))
        if published:
            self.counters.published += published
            self.notify(AcknowledgementsPublished(published))

    async def _publish_individually(self, acks: list[bytes]) -> int:
        for data in acks:
            await self.local.publish(data)
        return len(acks)

    def _report_error(self, message: str) -> None:
        """Mark the service unreachable, and notify only if the error has changed."""
        self.reached = False
        if message != self.last_error:
            self.last_error = message
            self.notify(ServiceUnreachable(message))
