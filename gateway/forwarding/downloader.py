"""Follows a ledger's changes, downloads what the device lacks, and hands it to the node, which gossips it on.

`gateway.download` decides what to request. The `Replicator` decides when, because uploads share the same connection.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Final, Protocol

from gateway.download import DownloadPlanner
from gateway.download_api import ChangePage, DownloadRequest, LogChange
from gateway.forward import UploadPacer
from gateway.settlement_api import BadSettlementMessage, HeadsResponse, LogHeads, OfferedBatch, StatementPage
from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, parse_genesis, split_batch, validate_batch
from mesh.core.entry import Position, verify_signature
from mesh.errors import PeerError
from mesh.limits import LOGS_MAX
from mesh.replication.events import BatchImported
from mesh.replication.ingest import authenticate
from mesh.replication.node import Node
from mesh.replication.priority import Priority

LISTED_LOGS_MAX: Final = 8 * LOGS_MAX
_LEDGER: Final = -1
"""Stands for the ledger among the serial numbers of the node's peers."""


class EntrySource(Protocol):
    """The settlement service. Requests raise `PeerError` on failure."""

    async def changes(self, instance: bytes, since: int) -> ChangePage: ...

    async def entries(self, request: DownloadRequest) -> list[OfferedBatch]: ...

    async def log_receipts(self, log_ids: Sequence[bytes]) -> StatementPage: ...


class Downloader:
    """The downloads from one ledger. `store` posts an event to `node`, and `now` returns monotonic seconds."""

    def __init__(
        self,
        node: Node,
        root: VenueRoot,
        source: EntrySource,
        store: Callable[[BatchImported], Awaitable[None]],
        now: Callable[[], float],
        *,
        metered: bool = False,
    ) -> None:
        self.node, self._root, self.source, self._store, self._now = node, root, source, store, now
        self.planner = DownloadPlanner(node, metered=metered)
        self.pace = UploadPacer()
        self.page: ChangePage | None = None
        """The latest list of changes. None before the first, and after a list that was too long."""
        self.logs: dict[bytes, LogChange] = {}
        """Every log in the ledger."""
        self._errors: dict[bytes, str] = {}

    async def poll(self) -> list[LogChange]:
        """Fetch the ledger's changes, and return them. After a failure, the next poll fetches the same ones."""
        page, changes = self.page, dict[bytes, LogChange]()
        while True:
            page = await self.source.changes(*((page.instance, page.next_since) if page else (b"", 0)))
            changes.update((change.log_id, change) for change in page.logs)
            if max(len(self.logs), len(changes)) > LISTED_LOGS_MAX:
                self.logs, self.page = {}, None
                raise BadSettlementMessage(f"the settlement service lists more than {LISTED_LOGS_MAX} logs")
            if not page.more:
                break
        news = [change for change in changes.values() if change != self.logs.get(change.log_id)]
        is_continued = self.page is not None and page.instance == self.page.instance
        if not is_continued:
            self.logs.clear()
            self._errors.clear()
            self.planner.forget()
        self.page = page
        self.logs |= changes
        self.planner.on_changes(list(changes.values()), is_live=is_continued)
        for log_id in filter(self.planner.is_behind, changes):
            self.node.backlog_monitor.on_advertised(_LEDGER, log_id, changes[log_id].heads[0])
        if changes:
            self.node.backlog(self._now())  # Frees the heads that have arrived, also on a device without links.
        return news

    @property
    def last_page(self) -> ChangePage:
        """The result of the last poll, which must have succeeded."""
        assert self.page is not None, "every connection begins with a poll"
        return self.page

    def heads(self) -> HeadsResponse:
        """Return the ledger's heads as of the last poll."""
        logs = tuple(LogHeads(log.log_id, log.heads) for log in self.logs.values())
        return HeadsResponse(self.last_page.epoch, logs)

    async def download(self, on_stored: Callable[[EntryBatch], None], *, control_only: bool = False) -> bool:
        """Make one request, unless nothing is due. Return True if it did."""
        request = self.planner.next_request(started := self._now(), self.pace.bytes_wanted, control_only=control_only)
        if request is None:
            return False
        batches = await self.source.entries(request)
        self.pace.took(sum(len(batch.blob) for batch in batches), self._now() - started)
        for wanted, offered in zip(request.ranges, batches, strict=False):
            try:
                imported = self._verify(wanted.log_id, offered)
            except PeerError as error:
                self._errors[wanted.log_id] = str(error)
                self.planner.on_received(wanted, None, self._now())
                continue
            await self._store(imported)
            batch = imported.run
            self._errors.pop(batch.log_id, None)
            self.planner.on_received(wanted, Position(batch.last_seq, batch.tip_id), self._now())
            self.node.backlog_monitor.on_delivered(_LEDGER, len(batch.ids), self._now())
            on_stored(batch)
        return True

    def _verify(self, log_id: bytes, offered: OfferedBatch) -> BatchImported:
        """Apply the checks for a peer's batch, or raise `PeerError`."""
        if not offered.count:
            raise BadSettlementMessage("the ledger cannot read it")
        batch = validate_batch(log_id, split_batch(offered.count, offered.blob), offered.blob)
        if (log := self.node.frontier.logs.get(log_id)) is not None:
            genesis = log.genesis
        else:
            genesis = self.node.quotas.deferred(log_id) or parse_genesis(batch.entries[0], self._root)
            verify_signature(genesis.entry, genesis.certificate.log_key)
        return BatchImported(genesis, authenticate(batch, genesis.certificate.log_key))

    def errors(self) -> list[str]:
        """Describe the failed downloads of logs that are still incomplete."""
        failed = ((self.logs.get(log_id), error) for log_id, error in self._errors.items())
        return [f"log {log.log_id.hex()}: {error}" for log, error in failed if log and self.planner.count_missing(log)]

    def count_omitted(self) -> int:
        """Count the entries that a metered link leaves out, other than acknowledgements and telemetry."""
        logs = self.logs.values() if self.planner.metered else ()
        omitted = (log for log in logs if not log.is_essential and log.priority is not Priority.BACKGROUND)
        return sum(map(self.planner.count_missing, omitted))
