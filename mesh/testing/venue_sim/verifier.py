"""Deferred signature verification in a simulated process, like `mesh.shell.devices.verifier`."""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Final, Protocol

from mesh.core.certificate import DeviceCertificate
from mesh.device.attestations import SkippedBatches, attested_seq
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.settlement.acknowledgements import relies_on_attestations
from mesh.replication.events import Event, SignatureFailed
from mesh.replication.node import Node
from mesh.shell.devices.verifier import find_bad_signature
from mesh.testing.virtual.storage import SimStorage
from mesh.testing.virtual.store import MemoryStore

VERIFY_AFTER_S: Final = 1.0
"""Only the last signature of a batch is verified on arrival. The others wait this long."""

type PendingBatch = tuple[bytes, int, int, tuple[bytes, ...]]
"""A stored batch, as (log id, branch, first seq, entries)."""


class VerifyingProcess(Protocol):
    """The part of `SimProcess` that its verifier uses."""

    certificate: DeviceCertificate
    storage: SimStorage
    node: Node
    views: DeviceViews
    alive: bool

    def post(self, event: Event) -> None: ...


class SimVerifier:
    """`on_skipped` receives the first seq, the entries and the log key of what an attestation covered."""

    def __init__(self, process: VerifyingProcess, on_skipped: Callable[[int, Sequence[bytes], bytes], None]) -> None:
        self.waiting: list[PendingBatch] = []
        self._process, self._on_skipped = process, on_skipped
        self._skipped = SkippedBatches[PendingBatch](process.node.revocations)
        self._unverified_branches: set[tuple[bytes, int]] = set()
        """Those with a bad or skipped batch. A `MemoryStore` cannot mark a later batch as verified without it."""
        self._is_due = False

    def enqueue(self, batches: Iterable[PendingBatch] = ()) -> None:
        """Queue batches, and schedule a verification pass unless one is pending."""
        self.waiting.extend(batches)
        if self.waiting and not self._is_due:
            self._is_due = True
            self._process.storage.clock.after(VERIFY_AFTER_S, self._verify_waiting)

    def apply_revocations(self) -> None:
        self.enqueue(self._skipped.pop_revoked())

    def _verify_waiting(self) -> None:
        self._is_due = False
        if not self._process.alive:
            return
        waiting, self.waiting = self.waiting, []
        for batch in waiting:
            self._verify(batch)
        self.enqueue()

    def _verify(self, batch: PendingBatch) -> None:
        log_id, branch, first_seq, entries = batch
        process = self._process
        log_key = process.node.frontier.logs[log_id].genesis.certificate.log_key
        relies = relies_on_attestations(process.certificate)
        attestation = process.views.receipts.attestation(log_id) if relies else None
        last_seq = first_seq + len(entries) - 1
        if attestation is not None and last_seq <= attested_seq(process.storage.replica, log_id, branch, attestation):
            self._skipped.add(batch, attestation)
            self._on_skipped(first_seq, entries, log_key)
            self._unverified_branches.add((log_id, branch))
        elif (bad_seq := find_bad_signature(log_id, entries, log_key)) is not None:
            process.post(SignatureFailed(log_id, bad_seq))
            self._unverified_branches.add((log_id, branch))
        elif (log_id, branch) not in self._unverified_branches:
            mark = partial(MemoryStore.mark_verified, log_id=log_id, branch=branch, below_seq=last_seq + 1)
            process.storage.write_replica(mark)
