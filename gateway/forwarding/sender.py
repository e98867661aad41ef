"""Carries out what the forwarder decides: read runs here, post them there, publish the receipts that come back.

One task. A service that cannot be reached is tried again with growing pauses; nothing waits for it but this.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from random import Random
from typing import Protocol

import trio

from gateway.forward import Forwarder, LocalHead, MissingRange, SentBatch, Upload
from gateway.forwarding.acknowledgements import AcknowledgementQueue
from gateway.forwarding.epochs import EpochTracker
from gateway.settlement_api import HeadsResponse, OfferedBatch, StatementPage, UploadResponse
from mesh.core.acknowledgement import VerifiedAcknowledgement, decode_acknowledgement, verify_acknowledgement
from mesh.core.certificate import VenueRoot
from mesh.core.kinds import Lane
from mesh.core.online_check import verify_check_response
from mesh.errors import PeerError
from mesh.limits import UPSTREAM_POLL_S


class LocalLogs(Protocol):
    """What is held here."""

    def heads(self) -> list[LocalHead]:
        """Every head of every log."""
        ...

    def lane(self, log_id: bytes) -> Lane | None:
        """The lane of a log that is held here."""
        ...

    async def read(self, target: LocalHead, first_seq: int, last_seq: int) -> OfferedBatch:
        """Return a non-empty run from `first_seq` that ends at a verified signature, by `last_seq` if possible."""
        ...

    async def publish(self, receipt: bytes) -> None:
        """Append a RECEIPT entry to this device's control log."""
        ...

    def has_check_response(self, answer: bytes) -> bool:
        """Whether the answer to a check, or a later one, is in the mesh already."""
        ...

    async def publish_check_response(self, answer: bytes) -> None:
        """Append a CHECK_ANSWER entry to this device's control log."""
        ...


class LedgerUpstream(Protocol):
    """The settlement service; errors are `PeerError`."""

    async def heads(self) -> HeadsResponse: ...

    async def post_runs(self, runs: list[OfferedBatch]) -> UploadResponse: ...

    async def receipts(self, since: int) -> StatementPage: ...

    async def checks(self, since: int) -> StatementPage: ...


@dataclass(slots=True)
class SenderCounters:
    """What was done since the start, in entries; `published` counts receipts."""

    sent: int = 0
    stored: int = 0
    known: int = 0
    set_aside: int = 0
    published: int = 0


@dataclass(frozen=True, slots=True)
class Forwarded:
    """One batch was answered: of `sent` entries `stored` were new to the service."""

    sent: int
    stored: int
    remaining: int


@dataclass(frozen=True, slots=True)
class LogRefused:
    """The service refuses one log; the others go on."""

    log_id: bytes
    sentence: str


@dataclass(frozen=True, slots=True)
class ServiceUnreachable:
    """The service cannot be reached, or refused a whole request; tried again after a pause."""

    sentence: str


@dataclass(frozen=True, slots=True)
class ServiceConnected:
    """The service answers (again)."""

    epoch: bytes


@dataclass(frozen=True, slots=True)
class ResendFinished:
    """Everything was sent once more: `changed` of `resent` entries were new to the service."""

    resent: int
    changed: int


@dataclass(frozen=True, slots=True)
class CheckResponsesPublished:
    """Answers to readers' checks were published as entries of this device."""

    answers: int


@dataclass(frozen=True, slots=True)
class AcknowledgementsPublished:
    """Receipts were published as entries of this device."""

    receipts: int


@dataclass(frozen=True, slots=True)
class FiscalAcksPublished:
    """Fiscal marks were published as entries of this device (gateway.marks)."""

    marks: int


SenderNotice = (
    Forwarded
    | LogRefused
    | ServiceUnreachable
    | ServiceConnected
    | ResendFinished
    | AcknowledgementsPublished
    | CheckResponsesPublished
    | FiscalAcksPublished
)


@dataclass(slots=True)
class Sender:
    """Runs until cancelled; see the module's docstring."""

    local: LocalLogs
    upstream: LedgerUpstream
    root: VenueRoot
    random: Random
    notify: Callable[[SenderNotice], None]
    now: Callable[[], float] = trio.current_time
    """Seconds on a monotonic clock."""
    after_round: Callable[[], Awaitable[None]] | None = None
    """What else is asked of the service, at the end of each round."""
    epochs: EpochTracker | None = None
    """None for an upstream that signs no receipts."""
    counters: SenderCounters = field(default_factory=SenderCounters)
    reached: bool = False
    author: Callable[[bytes], int | None] = lambda log_id: None
    """Maps a log to its device's serial, for :mod:`gateway.forwarding.acknowledgement_budget`."""
    _forwarder: Forwarder = field(init=False)
    _receipts: AcknowledgementQueue = field(default_factory=AcknowledgementQueue)
    _early: dict[bytes, VerifiedAcknowledgement] = field(default_factory=dict)
    """Receipts that arrived before their log. The service does not repeat them unless the log grows."""
    _since: int = 0
    _checks_since: int = 0
    _signer: int | None = None
    """The serial number of the service that signed the latest receipt."""
    _signer_changed: bool = False
    _resend: bool = False
    _wake: trio.Event = field(default_factory=trio.Event)
    _last_trouble: str = ""

    def __post_init__(self) -> None:
        self._forwarder = Forwarder(self.random)

    def resend(self) -> None:
        """Forget what is upstream and send everything again; answered by :class:`ResendFinished`."""
        self._resend = True
        self._wake.set()

    def remaining(self) -> int:
        """Entries held here that are not known to be upstream, refused logs left out, also while tried again."""
        refused, missing = self._forwarder.refused(), self._forwarder.missing(self.local.heads(), self.now())
        return sum(one.entries for one in missing if one.target.log_id not in refused)

    @property
    def trouble(self) -> str:
        """Why the service is not reached, for people; empty where it is."""
        return self._last_trouble

    def refused(self) -> dict[bytes, str]:
        """Logs that the service refuses, and why."""
        return self._forwarder.refused()

    async def run(self) -> None:
        """Forward for ever."""
        while True:
            self._wake = trio.Event()
            pause = await self.run_round()
            with trio.move_on_after(pause):
                await self._wake.wait()

    async def run_round(self) -> float:
        """Everything that can be done now: compare, send, fetch receipts; returns how many seconds to wait then."""
        try:
            await self._round()
        except PeerError as error:
            self._trouble(str(error))
            return self._forwarder.failed()
        return UPSTREAM_POLL_S

    async def _round(self) -> None:
        if not self.reached:
            await self._compare()
        heads = await self._send(self.local.heads)
        if self._resend:
            await self._send_again(heads)
        if self._signer_changed:
            # The ledger file moved to another service with its epoch. That service must acknowledge idle logs too.
            self._since = self._checks_since = 0
            self._signer_changed = False
        await self._fetch_answers()
        await self._fetch_receipts()
        if self.epochs is not None:
            await self.epochs.reconcile(drained=True)
        if self.after_round is not None:
            await self.after_round()

    async def _compare(self) -> None:
        answer = await self.upstream.heads()
        is_new_epoch = self._forwarder.epoch != answer.epoch
        if self._forwarder.compared(answer) or is_new_epoch:
            # A ledger that was rolled back numbers its changes from an earlier point, whatever its epoch.
            self._since = self._checks_since = 0
            self._early.clear()
        if self.epochs is not None:
            self.epochs.on_connected(answer)
        self.reached, self._last_trouble = True, ""
        self.notify(ServiceConnected(answer.epoch))

    async def _send(self, held: Callable[[], list[LocalHead]]) -> list[LocalHead]:
        """Send what is missing of `held`, batch by batch, until all is upstream that was held before the last one.

        Returns the heads of then.
        """
        while missing := self._forwarder.missing(heads := held(), self.now()):
            await self._post(await self._batch(missing), heads)
            if not self._forwarder.missing(heads, self.now()):
                break
            # A guest stands at a bar and waits for these; the rest of the backlog may take an hour.
            await self._fetch_answers()
            if self.epochs is not None:
                await self.epochs.reconcile(drained=False)
        return heads

    async def _batch(self, missing: list[MissingRange]) -> Upload:
        batch = Upload(bytes_wanted=self._forwarder.pace.bytes_wanted)
        for one in self._forwarder.next_to_send(missing, self.local.lane):
            first_seq = one.first_seq
            while first_seq <= one.target.head.seq and not batch.is_full:
                last_seq = min(one.target.head.seq, first_seq + (batch.run_entries_max or one.entries) - 1)
                run = await self.local.read(one.target, first_seq, last_seq)
                batch.add(SentBatch(one.target, first_seq, run))
                first_seq += run.count
        return batch

    async def _post(self, batch: Upload, heads: list[LocalHead]) -> None:
        began = self.now()
        answer = await self.upstream.post_runs([sent.run for sent in batch.sent])
        self._forwarder.pace.took(batch.size_bytes, self.now() - began - answer.busy_s)
        progress = self._forwarder.answered(batch.sent, answer.outcomes, self.now())
        self.counters.sent += progress.sent
        self.counters.stored += progress.stored
        self.counters.known += progress.known
        self.counters.set_aside += progress.set_aside
        for log_id, sentence in progress.refused:
            self.notify(LogRefused(log_id, sentence))
        left = self._forwarder.missing(heads, self.now())
        self.notify(Forwarded(progress.sent, progress.stored, sum(one.entries for one in left)))
        await self._take_receipts(answer.receipts)
        if answer.epoch != self._forwarder.epoch:
            await self._compare()

    async def _send_again(self, heads: list[LocalHead]) -> None:
        """Send what was just sent from its beginning; what has come meanwhile is new, not again."""
        sent, stored = self.counters.sent, self.counters.stored
        self._forwarder.forget()
        await self._send(lambda: heads)
        self._forwarder.trust()
        self._resend = False
        self.notify(ResendFinished(self.counters.sent - sent, self.counters.stored - stored))

    async def _fetch_answers(self) -> None:
        """Bring answers to readers' checks into the mesh, unless another gateway, or an earlier start, has done so."""
        more, published = True, 0
        while more:
            page = await self.upstream.checks(self._checks_since)
            if page.epoch != self._forwarder.epoch:
                await self._compare()
                return
            for data in page.receipts:
                verify_check_response(data, self.root)
                if not self.local.has_check_response(data):
                    await self.local.publish_check_response(data)
                    published += 1
            self._checks_since, more = page.next_since, page.more
        if published:
            self.notify(CheckResponsesPublished(published))

    async def _fetch_receipts(self) -> None:
        more = True
        while more:
            answer = await self.upstream.receipts(self._since)
            if answer.epoch != self._forwarder.epoch:
                await self._compare()
                return
            await self._take_receipts(answer.receipts)
            self._since, more = answer.next_since, answer.more

    async def _take_receipts(self, receipts: tuple[bytes, ...]) -> None:
        now = self.now()
        for log_id in [log_id for log_id in self._early if self.local.lane(log_id) is not None]:
            self._receipts.offer(self._early.pop(log_id), self.local.lane(log_id), now)
        for data in receipts:
            verified = verify_acknowledgement(data, self.root)
            self._signer_changed |= self._signer not in {None, verified.signer.serial}
            self._signer = verified.signer.serial
            lane = self.local.lane(verified.receipt.log_id)
            if lane is None:
                self._early[verified.receipt.log_id] = verified
            self._receipts.offer(verified, lane, now)
            if self.epochs is not None:
                self.epochs.on_received(verified)
        due = self._receipts.pop_due(now, self.author)
        for data in due:
            await self.local.publish(data)
        if due:
            if self.epochs is not None:
                self.epochs.on_published(decode_acknowledgement(due[-1]))
            self.counters.published += len(due)
            self.notify(AcknowledgementsPublished(len(due)))

    def _trouble(self, sentence: str) -> None:
        """Say it once, not at every attempt."""
        self.reached = False
        if sentence != self._last_trouble:
            self._last_trouble = sentence
            self.notify(ServiceUnreachable(sentence))
