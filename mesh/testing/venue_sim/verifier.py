"""Deferred signature verification in a simulated process, like `mesh.shell.devices.verifier`."""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from mesh.replication.events import SignatureFailed
from mesh.replication.node import Node
from mesh.shell.devices.verifier import find_bad_signature
from mesh.testing.virtual.storage import SimStorage
from mesh.testing.virtual.store import MemoryStore

VERIFY_AFTER_S: Final = 1.0
"""Only the last signature of a batch is verified on arrival. The others wait this long."""

type PendingBatch = tuple[bytes, int, int, tuple[bytes, ...]]
"""A stored batch, as (log id, branch, first seq, entries)."""


class SimVerifier:
    def __init__(
        self, storage: SimStorage, node: Node, post: Callable[[SignatureFailed], None], is_alive: Callable[[], bool]
    ) -> None:
        self.waiting: list[PendingBatch] = []
        self._storage, self._node, self._post, self._is_alive = storage, node, post, is_alive
        self._is_due = False

    def enqueue(self, batches: Iterable[PendingBatch] = ()) -> None:
        """Queue batches, and schedule a verification pass unless one is pending."""
        self.waiting.extend(batches)
        if self.waiting and not self._is_due:
            self._is_due = True
            self._storage.clock.after(VERIFY_AFTER_S, self._verify)

    def _verify(self) -> None:
        self._is_due = False
        if not self._is_alive():
            return
        waiting, self.waiting = self.waiting, []
        for log_id, branch, first_seq, entries in waiting:
            log_key = self._node.frontier.logs[log_id].genesis.certificate.log_key
            bad = find_bad_signature(log_id, entries, log_key)
            if bad is None:
                below = first_seq + len(entries)
                self._storage.write_replica(
                    partial(MemoryStore.mark_verified, log_id=log_id, branch=branch, below_seq=below)
                )
            else:
                self._post(SignatureFailed(log_id, bad))
        self.enqueue()
