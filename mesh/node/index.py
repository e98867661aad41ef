"""The library's application: it records which entries are trusted and which logs have changed, but no bodies."""

import threading
from collections.abc import Callable, Collection
from itertools import takewhile
from typing import Final

from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import KEY_GRANT_KIND, RETIREMENT_KIND, Lane
from mesh.core.revocation import RevocationStatement
from mesh.core.tables import Tables
from mesh.node.retirement import parse_retirement
from mesh.replication.trust import TrustView

CHECKPOINT_FORMAT: Final = "mesh.node 3"
"""Raise the number if the index gets tables or replayed kinds. `mesh.core.checkpoint_format` covers shared tables."""
APPLICATION_LANE: Final = Lane.MONEY
"""The lane of applications' entries. Revocations and fork proofs overtake it."""


class LogIndex:
    """An implementation of `mesh.ports.Application`. `version` counts its changes."""

    replayed_kinds: frozenset[int] = frozenset({KEY_GRANT_KIND, RETIREMENT_KIND})
    bulk_kinds: frozenset[int] = frozenset()
    background_kinds: frozenset[int] = frozenset()

    def __init__(self, tables: Tables, root: VenueRoot) -> None:
        self._root = root
        self.tables, self.changing = tables, threading.Lock()
        self.trust = TrustView(tables)
        self.grants: list[tuple[int, bytes]] = []
        """The author's serial and the unverified body of each key grant."""
        self.retired: set[int] = set()
        """The serials of the retired members."""
        self.version = 0
        self.on_change: Callable[[], object] = lambda: None
        self._changed_at: dict[bytes, int] = {}
        """The version at which each log last changed, in ascending order."""

    @property
    def log_ids(self) -> Collection[bytes]:
        return self._changed_at.keys()

    def open_log(self, log_id: bytes, genesis: Genesis) -> None:
        self.trust.open_log(log_id, genesis.certificate.serial)
        self.touch(*self.trust.link(log_id, genesis), log_id)

    def fold(self, batch: EntryBatch, genesis: Genesis, untrusted_from: int | None) -> None:
        self.open_log(batch.log_id, genesis)
        self.trust.fold(batch)
        if genesis.lane is Lane.CONTROL:
            self.fold_control(batch, genesis)
        if untrusted_from is not None:
            self.trust.contest(batch.log_id, untrusted_from)

    def fold_control(self, batch: EntryBatch, genesis: Genesis) -> None:
        """Collect the grants and retirements. The node itself replays fork proofs and revocations."""
        for *_, kind, body in batch.fields:
            if kind == KEY_GRANT_KIND:
                self.grants.append((genesis.certificate.serial, body))
            elif kind == RETIREMENT_KIND and (serial := parse_retirement(body, self._root)):
                self.retired.add(serial)

    def contest(self, log_id: bytes, genesis: Genesis, from_seq: int) -> None:
        self.open_log(log_id, genesis)
        self.trust.contest(log_id, from_seq)

    def revoke(self, statement: RevocationStatement) -> None:
        self.trust.revoke(statement)
        self.touch(*self.trust.logs_of(statement.serial))

    def touch(self, *log_ids: bytes) -> None:
        """Note a change that may give readers more events from these logs."""
        self.version += 1
        for log_id in log_ids:
            self._changed_at.pop(log_id, None)
            self._changed_at[log_id] = self.version
        self.on_change()

    def changed_since(self, version: int) -> list[bytes]:
        return list(takewhile(lambda log_id: self._changed_at[log_id] > version, reversed(self._changed_at)))
