"""Two-way replication with a ledger: a `Sender` that also downloads, on the same connection.

A round uploads, polls for changes, and relays the ledger's statements. It then downloads during the second that it
would otherwise sleep, so a long download delays neither uploads nor online checks. Control logs are also downloaded
between the uploads of a backlog.

While a long poll `is_watching` the ledger, an idle round makes no request, and heartbeats wait for `UPSTREAM_IDLE_S`.
"""

import math
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from typing import Final

from gateway.forward import ACK_BYTES, LocalHead, Upload
from gateway.forwarding.downloader import Downloader
from gateway.forwarding.sender import Sender
from gateway.forwarding.statements import UPLOADER_GRACE_S, StatementSchedule
from mesh.core.chain import EntryBatch
from mesh.core.entry import Position
from mesh.core.kinds import Lane
from mesh.errors import PeerError
from mesh.limits import ACK_BATCH_LOGS_MAX, UPSTREAM_IDLE_S, UPSTREAM_POLL_S

_ACTIVE_S: Final = 1.5 * UPSTREAM_POLL_S
"""One more poll follows any activity, because the ledger verifies signatures after its response."""
_SMALL_PAGE_CHANGES_MAX: Final = 16
_REVOKED: Final = "this device was revoked, and forwards nothing. Hand in its entries with 'tapmesh device load'"


@dataclass(eq=False, kw_only=True)
class Replicator(Sender):
    """Keeps a device and one ledger up to date with each other."""

    downloader: Downloader
    is_revoked: Callable[[], bool] = field(default=lambda: False)
    """Returns True once this device has its own revocation."""
    before_uploading: Callable[[], Awaitable[None]] | None = None
    """A hook that runs once a connection is made after a failure or a start."""
    count_reports: Callable[[], int] = field(default=lambda: 0)
    """Returns a counter that rises with any telemetry that must not wait."""
    is_watching: bool = False
    """True while something calls :meth:`wake` as soon as the ledger has more than new telemetry."""
    statements: StatementSchedule = field(init=False)
    _unsent: dict[tuple[bytes, int], LocalHead] = field(default_factory=dict)
    _version: int = 0
    """The frontier's version when `_unsent` was last updated."""
    _may_have_asked: bool = False
    """True if a control log, and so perhaps an online check, was uploaded since the last poll."""
    _busy_s: float = 0.0
    _reports: int = 0
    _active_until: float = -math.inf
    _exchange_at: float = -math.inf
    _is_exchanging: bool = True
    """True if this round polls the ledger and uploads telemetry."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self.statements = StatementSchedule(self.downloader.node.frontier, self.random.uniform(*UPLOADER_GRACE_S))
        self._forwarder.pace = self.downloader.pace

    @property
    def is_active(self) -> bool:
        """True while every round polls anyway."""
        return self.now() < self._active_until

    @property
    def has_caught_up(self) -> bool:
        """True if the last round left nothing to download that is due."""
        return (
            self.reached and self._has_compared and self.downloader.planner.next_request(self.now(), ACK_BYTES) is None
        )

    def wake(self) -> None:
        """Exchange everything with the ledger now."""
        self._active_until, self._exchange_at = self.now() + _ACTIVE_S, -math.inf
        self._wake.set()

    async def run_round(self) -> float:
        self._busy_s = 0.0
        is_due = self.now() >= self._exchange_at or self._reports != self.count_reports()
        # An office shows heartbeats to people, so it keeps polling unless it carries a site.
        self._is_exchanging = is_due or self.is_active or not (self.is_watching and self.relays_statements)
        if self._is_exchanging:
            self._exchange_at, self._reports = self.now() + UPSTREAM_IDLE_S, self.count_reports()
        return max(0.0, await super().run_round() - self._busy_s)

    async def _synchronise(self) -> None:
        if self.is_revoked():
            raise PeerError(_REVOKED)
        await super()._synchronise()
        started = self.now()
        while self.now() - started < UPSTREAM_POLL_S and await self.downloader.download(self._on_downloaded):
            pass
        self._busy_s = self.now() - started
        if self._busy_s < UPSTREAM_POLL_S:
            self.downloader.pace.rest()

    # -- Comparing and uploading -----------------------------------------------------------------------------------

    async def _connect(self) -> None:
        await self._compare_heads()
        # A request may just have been abandoned for the sake of these.
        await self.downloader.download(self._on_downloaded, control_only=True)
        if not self.reached and self.before_uploading is not None:
            await self.before_uploading()

    async def _compare_heads(self) -> None:
        await self._poll()
        self._on_heads(self.downloader.heads())
        self._version = 0  # Any cursor may have been dropped.

    async def _poll(self) -> None:
        started, changes = self.now(), await self.downloader.poll()
        if len(changes) <= _SMALL_PAGE_CHANGES_MAX:
            self.downloader.pace.latency_s = self.now() - started
        for change in changes:
            self._forwarder.on_listed(change.log_id, change.heads)
            self.statements.on_changed([change.log_id])
            if self.epochs is not None:
                self.epochs.on_listed(change.log_id, max(change.heads).seq)

    def _heads_to_send(self) -> list[LocalHead]:
        frontier = self.downloader.node.frontier
        for head in self.local.heads_of(frontier.changed_since(self._version)):
            self._unsent[head.log_id, head.branch] = head
        self._version = frontier.version
        for log_id, _ in self._unsent:
            if (listed := self.downloader.logs.get(log_id)) is not None:
                self._confirm(log_id, listed.heads)
        self._unsent = {key: head for key, head in self._unsent.items() if not self._forwarder.is_sent(head)}
        due = (head for head in self._unsent.values() if self._is_exchanging or not self._is_telemetry(head))
        # A peer may be passing on its own download. If our part of such a log is a fork, our download will show it.
        return [head for head in due if not self.downloader.planner.is_behind(head.log_id)]

    def _confirm(self, log_id: bytes, upstream: Iterable[Position]) -> None:
        log = self.downloader.node.frontier.logs.get(log_id)
        for position in upstream:
            if log is not None and (branch := log.branch_of(position)) is not None and branch.attached:
                self._forwarder.confirm(LocalHead(log_id, branch.number, position))

    async def _post(self, upload: Upload, heads: list[LocalHead]) -> None:
        for sent in upload.sent:
            self.statements.on_uploaded(sent.target.log_id)
            self._may_have_asked |= self._upload_priority(sent.target.log_id) is Lane.CONTROL
        await super()._post(upload, heads)
        if not all(self._is_telemetry(sent.target) for sent in upload.sent):
            self._active_until, self._is_exchanging = self.now() + _ACTIVE_S, True
        elif self.downloader.planner.metered and self.is_watching and not self.is_active:
            self._is_exchanging = False  # A poll would list only what a metered link leaves out.

    # -- Downloading and relaying ----------------------------------------------------------------------------------

    def _on_downloaded(self, batch: EntryBatch) -> None:
        self._confirm(batch.log_id, [Position(batch.last_seq, batch.tip_id)])
        self.statements.on_downloaded(batch, self.now())

    async def _fetch_urgent(self) -> None:
        if self._is_exchanging:
            before = self.downloader.last_page
            await self._poll()
            page = self.downloader.last_page
            if (page.epoch, page.instance) != (self._forwarder.epoch, before.instance):
                await self._compare_heads()
        if self._may_have_asked:
            await self._fetch_check_responses()
        self._may_have_asked = False
        # Unless a guest is waiting here, the control logs go first: they show which checks are other sites'.
        await self.downloader.download(self._on_downloaded, control_only=True)
        await self._fetch_check_responses()

    async def _fetch_check_responses(self) -> None:
        if self.relays_statements and self.downloader.last_page.last_check != self._checks_since:
            await super()._fetch_check_responses()
        else:
            await self._publish_check_responses(())

    async def _publish_check_responses(self, responses: Iterable[bytes]) -> None:
        await super()._publish_check_responses(self.statements.due_responses(responses, self.now()))

    async def _fetch_acks(self) -> None:
        """Fetch for at most about a second, so that a proof does not wait for thousands of acknowledgements."""
        if not self.relays_statements:
            return
        planner, pace, deadline = self.downloader.planner, self.downloader.pace, self.now() + UPSTREAM_POLL_S
        acks: tuple[bytes, ...] = ()
        fetched: list[bytes] = []
        try:
            while (started := self.now()) < deadline and len(acks) < ACK_BATCH_LOGS_MAX:
                count_max = min(ACK_BATCH_LOGS_MAX, pace.bytes_wanted // ACK_BYTES)
                if not (log_ids := self.statements.due_logs(started, count_max, planner.is_behind)):
                    break
                page = await self.downloader.source.log_receipts(log_ids)
                pace.took(sum(map(len, page.receipts)), self.now() - started)
                self.statements.on_acknowledged(answered := log_ids[: page.next_since])
                acks, fetched = acks + page.receipts, fetched + answered
            await self._publish_acks(acks)
        except PeerError:
            self.statements.on_changed(fetched)
            raise

    async def _publish_acks(self, acks: tuple[bytes, ...]) -> None:
        if self.relays_statements:
            await super()._publish_acks(acks)

    def _rewind(self) -> None:
        super()._rewind()
        self.statements.on_changed(self.downloader.logs)
