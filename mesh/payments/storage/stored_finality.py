"""Decide from a device's stores whether its reports are final, quickly even without a checkpoint. Read-only."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Final

from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, parse_genesis
from mesh.core.kinds import Lane
from mesh.core.revocation import parse_revocation
from mesh.errors import PeerError, StorageError
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.closes_only import fold_closes
from mesh.payments.views.night.provisional import Finality, WaitReason, find_finality
from mesh.payments.views.night.scope import WHOLE_EVENT, NightChoice, Scope, find_scope
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.storage.replay import LogReplay
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability, forked_branches

_RECENT_ENTRIES: Final = 512
"""This many entries at the end of an acknowledgement log usually supersede the others (docs/spec/settlement.md)."""


class _StoredExtents:
    """Implements `LogExtents`. Nothing is settled until acknowledgements are folded."""

    def __init__(self, root: VenueRoot, stores: Iterable[BatchStore]) -> None:
        self.views = DeviceViews(root)
        self._logs: dict[bytes, LogReplay] = {}
        for store in stores:
            self._logs |= {
                log.log_id: LogReplay(store, log)
                for log in store.logs()
                if log.log_id not in self._logs or log.held_seq > self.held_seq(log.log_id)
            }
            for _, body in store.statements() if store.path.name == OWN_FILE else ():
                self.views.trust.revoke(parse_revocation(body, root))
        self._geneses = {log_id: parse_genesis(replay.log.genesis, root) for log_id, replay in self._logs.items()}
        fold_closes(self.views, self._geneses, self._batches, self.held_seq)
        for log_id, replay in self._logs.items():
            for fork in forked_branches(replay.log.branches):
                self.views.trust.contest(log_id, fork.from_seq)

    def held_seq(self, log_id: bytes) -> int:
        return self._logs[log_id].log.held_seq if log_id in self._logs else -1

    def settled_seq(self, log_id: bytes) -> int:
        self.views.receipts.verify(log_id)
        return self.views.receipts.safe_seq(log_id)

    def fold_acknowledgements(self, newest: int) -> None:
        """Fold the `newest` entries of each control log."""
        for log_id, genesis in self._geneses.items():
            if genesis.lane is Lane.CONTROL:
                for batch in self._batches(log_id, max(1, self.held_seq(log_id) - newest + 1), ENTRY_SEQ_MAX):
                    self.views.receipts.fold_entries(batch, genesis)

    def _batches(self, log_id: bytes, first_seq: int, last_seq: int) -> Iterator[EntryBatch]:
        return self._logs[log_id].read(first_seq, last_seq)


def read_scope(directory: Path, night: NightChoice | None) -> tuple[Scope, Finality]:
    """Return the scope of a report, and whether it is final. A damaged store has only a provisional whole event."""
    root, _ = read_device_certificates(directory)
    paths = [directory / name for name in (OWN_FILE, REPLICA_FILE) if (directory / name).exists()]
    try:
        with ExitStack() as files:
            stores = (BatchStore(path, Durability.PROCESS, read_only=True) for path in paths)
            logs = _StoredExtents(root, (files.enter_context(closing(store)) for store in stores))
            logs.fold_acknowledgements(_RECENT_ENTRIES)
            scope = find_scope(logs.views, night)
            finality = find_finality(logs, scope.night)
            if not finality.is_provisional or any(one.reason is not WaitReason.NOT_SETTLED for one in finality.awaited):
                return scope, finality
            logs.fold_acknowledgements(ENTRY_SEQ_MAX)
            return scope, find_finality(logs, scope.night)
    except (StorageError, PeerError):
        if night is not None:
            raise
        return WHOLE_EVENT, Finality(is_provisional=True, awaited=())
