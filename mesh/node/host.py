"""The host behind a member's node. It runs on trio, whichever event loop the application uses."""

import math
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final
from weakref import WeakValueDictionary

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import KnownHead
from mesh.core.kinds import KEY_GRANT_KIND, Kind, Lane
from mesh.core.lineage import Lineage, Listing
from mesh.core.tables import Tables
from mesh.device.own_logs import EntryDraft
from mesh.node.appender import Appender
from mesh.node.calls import Calls, MakeCalls
from mesh.node.confirmations import Confirmations
from mesh.node.gaps import GapFinder
from mesh.node.index import LogIndex
from mesh.node.last_errors import LOGGER, LastErrors
from mesh.replication import events
from mesh.replication.flush import confirm_flush
from mesh.replication.ingest import STILL_GROWING
from mesh.shell.devices import host_notices
from mesh.shell.devices.host import Host
from mesh.shell.identity.keys import Identity
from mesh.shell.net.network import Endpoint, Network
from mesh.shell.storage.device_files import DeviceFiles
from mesh.shell.storage.own_logs import AppendResult, LogWriter
from mesh.shell.system.runtime import SYSTEM_RUNTIME

KEY_KINDS: Final = frozenset({Kind.GENESIS, Kind.REVOCATION, KEY_GRANT_KIND})
"""The control entries that even a revoked member may read."""
_ZONE: Final = "mesh"


class IndexHost(Host):
    """A host whose application is a :class:`LogIndex`."""

    tasks: trio.Nursery
    """For tasks that end when the node closes, before its stores do."""
    network: Network

    def __init__(self, identity: Identity, files: DeviceFiles, make_calls: MakeCalls = Calls) -> None:
        self.index = LogIndex(Tables(files.checkpoint), identity.root)
        super().__init__(
            identity,
            self.index,
            own=files.own,
            own_reader=files.own_reader,
            replica=files.replica,
            checkpoint=files.checkpoint,
            zone=_ZONE,
            runtime=SYSTEM_RUNTIME,
        )
        listing = Listing.UNLISTED_IN_LANE if identity.root.is_chained else Listing.ALL
        lineage = self._logs.open.lineage = Lineage(identity.root, listing)
        self.calls = make_calls(identity.certificate.name)
        self.appender = Appender(self, lineage, self.index.retired)
        self.errors, self.confirmations = LastErrors(), Confirmations(self)
        self.gaps = GapFinder(self.node.frontier, self.index)
        self._is_log_confidential = False
        self.linger_until = -math.inf
        """Peers may need the node until about this time, in order to finish their own waits."""
        self.followers = trio.lowlevel.ParkingLot()
        self.recent_authors: set[int] = set()
        """The serials whose entries have arrived in this run, and since their latest revocation."""
        self.sync_locks = WeakValueDictionary[Endpoint, trio.Lock]()
        self._flush_requests: dict[int, int] = {}
        """The number of the latest unanswered request, by link."""
        self.node.keep_author_order()
        self.node.waits.surveyor.covers_quarantine = True

    def known_members(self) -> dict[int, DeviceCertificate]:
        """Return this member, its peers and the authors of the stored logs, by serial."""
        authors = (usage.device for usage in self.node.quotas.all())
        return {member.serial: member for member in (self.certificate, *self.node.links.values(), *authors)}

    @contextmanager
    def importing(self) -> Iterator[None]:
        """Hold back new logs whose predecessors are missing, because the block may import those too."""
        self.node.waits.holdback.imports += 1
        try:
            yield
        finally:
            self.node.waits.holdback.imports -= 1
            self.post(events.Tick())

    async def run(self, nursery: trio.Nursery, effects: Sequence[events.Effect]) -> None:
        for log_id in self.node.frontier.logs:
            self._record_if_own(log_id)
        await super().run(nursery, effects)

    def _on_accepted(self, accepted: events.Accepted) -> None:
        super()._on_accepted(accepted)
        if not accepted.on_disk:
            self._record_if_own(accepted.run.log_id)
        self.recent_authors.add(accepted.genesis.certificate.serial)

    def _record_if_own(self, log_id: bytes) -> None:
        log = self.node.frontier.logs[log_id]
        if log.genesis.certificate.serial == self.certificate.serial and (head := max(log.heads(), default=None)):
            self._logs.unrecorded[log_id] = log.genesis, KnownHead(log_id, head.seq, head.id)

    async def append_control(self, drafts: Sequence[EntryDraft]) -> AppendResult:
        """Append control entries. Key entries get logs of their own, since the others are encrypted with a secret."""

        def write(writer: LogWriter) -> AppendResult:
            is_confidential = drafts[0].kind not in KEY_KINDS
            if is_confidential != self._is_log_confidential:
                writer.finish(Lane.CONTROL)
                self._is_log_confidential = is_confidential
            return writer.append_all(drafts)[0]

        return await self.with_pen(write)

    def _apply_effect(self, effect: events.Effect) -> None:
        if isinstance(effect, events.AppendProof):
            self._spawn(self.append_control, [EntryDraft(Lane.CONTROL, Kind.FORK_PROOF, effect.body)])
            return
        super()._apply_effect(effect)
        if isinstance(effect, events.Relabel | events.Attached | events.LogReleased):  # Entries have become readable.
            self.index.touch(effect.log_id)
        elif isinstance(effect, events.Revoked):
            self.recent_authors.discard(effect.statement.serial)
        elif isinstance(effect, events.FlushRequested):
            if effect.link not in self._flush_requests:
                self._spawn(self._flush_for, effect.link)
            self._flush_requests[effect.link] = effect.number

    async def _flush_for(self, link: int) -> None:
        answered = None
        while (number := self._flush_requests[link]) != answered:
            await self.make_durable(hurry=True)
            self._apply_effect(confirm_flush(link, number))
            answered = number
        del self._flush_requests[link]

    def notify(self, notice: host_notices.HostNotice) -> None:
        match notice:
            case host_notices.PeerConnected(peer):
                self.confirmations.reconnected.add(peer.serial)
                LOGGER.info("connected to %s", peer.name)
            case host_notices.PeerDisconnected(peer, description=description):
                LOGGER.info("disconnected from %s: %s", peer.name, description)
            case host_notices.OperatorNote(text):
                self.errors.report("replication", text, expires=True)
            case host_notices.RevocationReceived() if STILL_GROWING in self.errors.by_source.get("replication", ""):
                self.errors.clear("replication")  # A correction renews the log's budget. The next refusal is reported.
            case _:
                pass
