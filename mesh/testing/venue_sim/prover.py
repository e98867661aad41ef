"""Builds double-spend proofs in a simulated process, like `mesh.payments.running.prover`."""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Final, Protocol

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.kinds import Kind, Lane
from mesh.payments.device.proofs import DoubleSpendProofs, find_signed_tap, import_taps, missing_taps, should_publish
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.evidence import DoubleSpendProof
from mesh.payments.views.wristbands.standing import Conflict
from mesh.replication.events import BatchImported, SignatureFailed
from mesh.replication.node import Node
from mesh.testing.virtual.clock import VirtualClock
from mesh.testing.virtual.storage import SimStorage
from mesh.testing.virtual.store import MemoryStore

RETRY_S: Final = 0.02


class ProvingProcess(Protocol):
    """The part of `SimProcess` that the prover uses."""

    alive: bool
    root: VenueRoot
    certificate: DeviceCertificate
    node: Node
    views: DeviceViews
    storage: SimStorage
    own_logs: set[bytes]

    def store_of(self, log_id: bytes) -> MemoryStore: ...
    def post_soon(self, event: SignatureFailed) -> None: ...
    def post(self, event: BatchImported) -> None: ...
    def append(self, lane: Lane, kind: int, body: bytes) -> None: ...
    def write_own(self, work: Callable[[MemoryStore], None], done: Callable[[], None] = ...) -> None: ...


class SimProver:
    def __init__(self, process: ProvingProcess, clock: VirtualClock, on_proven: Callable[[Conflict], None]) -> None:
        self.proven: set[bytes] = set()
        """Ids of wristbands with a proof, built by this process or loaded from own.db."""
        self.proofs = DoubleSpendProofs(process.root)
        self._process, self._clock, self._on_proven = process, clock, on_proven

    def add_proof(self, proof: DoubleSpendProof) -> None:
        """Register a proof that is stored in own.db or about to be."""
        self.proofs.remember(proof)
        self.proven |= {tap.tap.card for tap in proof.taps}

    def restore(self, proof: DoubleSpendProof) -> None:
        """Apply a proof that is stored in own.db."""
        self.add_proof(proof)
        self.prove_conflicts(import_taps(proof, self._process.views, self._process.post))

    def receive(self, proof: DoubleSpendProof) -> None:
        """Adopt a published proof, once the event that delivered it has been handled."""
        self._clock.after(0, partial(self._adopt, proof))

    def _adopt(self, proof: DoubleSpendProof) -> None:
        process = self._process
        if process.alive and any(missing_taps(proof, process.views.cards)):
            for digest in self.proofs.unstored([proof]):
                store = partial(MemoryStore.put_evidence, digest=digest, body=proof.data)
                process.write_own(store, partial(self.restore, proof))

    def prove_conflicts(self, band_ids: Iterable[bytes]) -> None:
        """Build and store proofs for wristbands that have a new conflict."""
        for band_id in band_ids:
            for conflict in self._process.views.cards.conflicts(band_id):
                if self._process.storage.is_committing and any(
                    tap.log_id in self._process.own_logs for tap in conflict.taps
                ):
                    # An entry of our own log that was recovered from a peer may not be readable yet.
                    self._clock.after(RETRY_S, partial(self._retry, band_id))
                    break
                self._prove(band_id, conflict)

    def _retry(self, band_id: bytes) -> None:
        if self._process.alive:
            self.prove_conflicts([band_id])

    def _prove(self, band_id: bytes, conflict: Conflict) -> None:
        process = self._process
        logs = process.node.frontier.logs
        read = {
            tap: find_signed_tap(
                tap, logs[tap.log_id].genesis.entry, process.store_of(tap.log_id).read_at(tap.log_id, tap.seq)
            )
            for tap in self.proofs.to_read([conflict])
        }
        proof, forged = self.proofs.prove(conflict, read)
        for event in forged:
            process.post_soon(event)
        if proof is None:
            self._clock.after(0, partial(self._prove_remaining, band_id, conflict))
            return
        self.proven.add(band_id)
        self._on_proven(conflict)
        for digest, new in self.proofs.unstored([proof]).items():
            self.add_proof(new)
            process.write_own(partial(MemoryStore.put_evidence, digest=digest, body=new.data))
            if should_publish(new, process.views.proofs, process.node.quotas.usage(process.certificate, Lane.CONTROL)):
                process.append(Lane.CONTROL, Kind.DOUBLE_SPEND, new.data)

    def _prove_remaining(self, band_id: bytes, conflict: Conflict) -> None:
        """Retry after the node has distrusted taps with invalid signatures, which may leave a different conflict."""
        if self._process.alive and conflict not in self._process.views.cards.conflicts(band_id):
            self.prove_conflicts([band_id])
