"""The host behind a member's node. It runs on trio, whichever event loop the application uses."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

import trio

from mesh.core.chain import KnownHead
from mesh.core.kinds import KEY_GRANT_KIND, Kind, Lane
from mesh.core.lineage import Lineage
from mesh.core.tables import Tables
from mesh.device.own_logs import EntryDraft
from mesh.node.appender import Appender
from mesh.node.calls import Calls, MakeCalls
from mesh.node.confirmations import Confirmations
from mesh.node.gaps import GapFinder
from mesh.node.index import LogIndex
from mesh.node.last_errors import LOGGER, LastErrors
from mesh.replication import events
from mesh.replication.ingest import STILL_GROWING
from mesh.shell.devices import host_notices
from mesh.shell.devices.host import Host
from mesh.shell.identity.keys import Identity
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

    def __init__(self, identity: Identity, files: DeviceFiles, make_calls: MakeCalls = Calls) -> None:
        self.index = LogIndex(Tables(files.checkpoint))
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
        self._lineage = self._logs.open.lineage = Lineage(is_chained=identity.root.is_chained)
        self.calls, self.appender = make_calls(identity.certificate.name), Appender(self, self._lineage)
        self.errors, self.confirmations = LastErrors(), Confirmations(self)
        self.gaps = GapFinder(self.node.frontier, self.index)
        self._is_writing_proofs = False
        self.linger_until = -math.inf
        """Peers may need the node until about this time, in order to finish their own waits."""
        self.followers = trio.lowlevel.ParkingLot()
        self.node.keep_author_order()
        self.node.waits.surveyor.covers_quarantine = True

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
        self._record_if_own(accepted.run.log_id)

    def _record_if_own(self, log_id: bytes) -> None:
        log = self.node.frontier.logs[log_id]
        if log.genesis.certificate.serial == self.certificate.serial and (head := max(log.heads(), default=None)):
            self._lineage.record(log.genesis, KnownHead(log_id, head.seq, head.id))

    async def append_control(self, drafts: Sequence[EntryDraft]) -> AppendResult:
        """Append key entries or fork proofs. They never share a log, because a proof quotes confidential entries."""

        def write(writer: LogWriter) -> AppendResult:
            is_proof = drafts[0].kind not in KEY_KINDS
            if is_proof != self._is_writing_proofs:
                writer.finish(Lane.CONTROL)
                self._is_writing_proofs = is_proof
            return writer.append_all(drafts)[0]

        return await self.with_pen(write)

    def _apply_effect(self, effect: events.Effect) -> None:
        if isinstance(effect, events.AppendProof):
            self._spawn(self.append_control, [EntryDraft(Lane.CONTROL, Kind.FORK_PROOF, effect.body)])
            return
        super()._apply_effect(effect)
        if isinstance(effect, events.Relabel | events.Attached | events.LogReleased):  # Entries have become readable.
            self.index.touch(effect.log_id)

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
