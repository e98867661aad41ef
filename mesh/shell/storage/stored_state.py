"""The views of a device, read from its files without changing them."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import closing, suppress
from pathlib import Path

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import Genesis, parse_genesis
from mesh.core.entry import decode_entry
from mesh.core.kinds import Lane
from mesh.errors import PeerError
from mesh.replication.events import Effect, LogUntrusted, Revoked
from mesh.replication.frontier import Segment
from mesh.replication.ingest import OWN_BRANCH
from mesh.replication.node import Node
from mesh.shell.storage.loading import read_validated_batches
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability, StoredLog
from mesh.views.device_views import DeviceViews


class StoredState:
    """Views rebuilt from a device's files. A temporary node detects forks and revocations, as it does at startup."""

    def __init__(self, certificate: DeviceCertificate, root: VenueRoot) -> None:
        self._root = root
        self._node = Node(certificate, root, "")
        self.quotas = self._node.quotas
        self.own: dict[bytes, tuple[Lane, int]] = {}
        self.views = DeviceViews(root, own_logs=self.own.keys())
        self.entries = 0
        self.logs = 0

    def read(self, store: BatchStore, *, is_own: bool) -> None:
        if is_own:
            for _, body in store.statements():
                with suppress(PeerError):
                    self._apply_effects(self._node.restore_revocation(body))
        for log in store.logs():
            self.logs += 1
            self.entries += sum(branch.head.seq - branch.from_seq + 1 for branch in log.branches)
            with suppress(PeerError):  # Skip invalid logs; 'tapmesh log verify' reports them.
                genesis = parse_genesis(log.genesis, self._root)
                if is_own:
                    self._add_own(log, genesis.lane)
                self._apply_effects(self._node.restore(log.log_id, genesis, log.branches, own=is_own))
                segments = [Segment(branch.number, 1, branch.head.seq) for branch in log.branches if branch.head.seq]
                self.quotas.charge(genesis, log.log_id, store.measure(log.log_id, segments))
                if genesis.lane is Lane.CONTROL:
                    self._fold(store, log, genesis)
                else:
                    self._record_activity(store, log, genesis)

    def _fold(self, store: BatchStore, log: StoredLog, genesis: Genesis) -> None:
        for batch in read_validated_batches(store, log):
            self.views.fold(batch, genesis, self._node.untrusted_from.get(log.log_id))
            self._apply_effects(self._node.restore_control(batch))

    def _apply_effects(self, effects: Iterable[Effect]) -> None:
        for effect in effects:
            match effect:
                case Revoked(statement):
                    self.views.cards.revoke(statement)
                case LogUntrusted(log_id, from_seq) if log_id in self._node.frontier.logs:
                    self.views.contest(log_id, self._node.frontier.logs[log_id].genesis, from_seq)
                case _:
                    pass

    def _record_activity(self, store: BatchStore, log: StoredLog, genesis: Genesis) -> None:
        """Record the times of a log's first and last entries without reading those in between."""
        head = max(log.branches, key=lambda branch: branch.head.seq)
        (last,) = store.read_entries(log.log_id, Segment(head.number, head.head.seq, head.head.seq))
        self.views.devices.add(genesis.certificate)
        first_ms, last_ms = (decode_entry(entry).time_ms for entry in (log.genesis, last))
        self.views.open_bars.hear(log.log_id, genesis, first_ms, last_ms)

    def _add_own(self, log: StoredLog, lane: Lane) -> None:
        head_seq = log.branches[OWN_BRANCH].head.seq
        self.own[log.log_id] = lane, head_seq


def read_stored_state(directory: Path, certificate: DeviceCertificate, root: VenueRoot) -> StoredState:
    state = StoredState(certificate, root)
    for name in (OWN_FILE, REPLICA_FILE):
        if (directory / name).exists():
            with closing(BatchStore(directory / name, Durability.PROCESS, read_only=True)) as store:
                state.read(store, is_own=name == OWN_FILE)
    return state
