"""How a simulated process checks the signatures below the tips, as `mesh.shell.devices.verifier` does on a device."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import TYPE_CHECKING, Final, TypeAlias

from mesh.replication.events import SignatureFailed
from mesh.shell.devices.verifier import find_bad_signature
from mesh.testing.virtual.store import MemoryStore

if TYPE_CHECKING:
    from mesh.testing.venue_sim.process import SimProcess

VERIFY_AFTER_S: Final = 1.0
"""Signatures below the tips are checked when the device is not busy catching up."""

PendingBatch: TypeAlias = tuple[bytes, int, int, tuple[bytes, ...]]
"""A stored run: its log id, branch, first seq and entries."""


class SimVerifier:
    """One for each process."""

    def __init__(self, process: SimProcess) -> None:
        self.waiting: list[PendingBatch] = []
        self._process = process
        self._is_due = False

    def enqueue(self, runs: Iterable[PendingBatch] = ()) -> None:
        """Check these runs in a while, with all that come until then."""
        self.waiting.extend(runs)
        if self.waiting and not self._is_due:
            self._is_due = True
            self._process.world.clock.after(VERIFY_AFTER_S, self._verify)

    def _verify(self) -> None:
        self._is_due = False
        if not self._process.alive:
            return
        waiting, self.waiting = self.waiting, []
        for log_id, branch, first_seq, entries in waiting:
            log_key = self._process.node.frontier.logs[log_id].genesis.certificate.log_key
            bad = find_bad_signature(log_id, entries, log_key)
            if bad is None:
                below = first_seq + len(entries)
                self._process.storage.write_replica(
                    partial(MemoryStore.mark_verified, log_id=log_id, branch=branch, below_seq=below)
                )
            else:
                self._process.post(SignatureFailed(log_id, bad))
        self.enqueue()
