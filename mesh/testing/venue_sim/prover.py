"""Builds double-spend proofs in a simulated process, like `mesh.shell.devices.prover`."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import TYPE_CHECKING, Final

from mesh.device.proofs import DoubleSpendProofs, find_signed_tap
from mesh.testing.virtual.store import MemoryStore
from mesh.views.wristbands.evidence import DoubleSpendProof
from mesh.views.wristbands.view import Conflict

if TYPE_CHECKING:
    from mesh.testing.venue_sim.process import SimProcess

RETRY_S: Final = 0.02


class SimProver:
    def __init__(self, process: SimProcess) -> None:
        self.proven: set[bytes] = set()
        """Ids of wristbands with a proof, built by this process or loaded from own.db."""
        self.proofs = DoubleSpendProofs(process.root)
        self._process = process

    def add_proof(self, case: DoubleSpendProof) -> None:
        """Register a proof that is stored in own.db or about to be."""
        self.proofs.remember(case)
        self.proven |= {tap.tap.card for tap in case.taps}

    def prove_conflicts(self, cards: Iterable[bytes]) -> None:
        """Build and store proofs for wristbands that have a new conflict."""
        for card in cards:
            for conflict in self._process.cards.conflicts(card):
                if self._process.storage.is_committing and any(
                    tap.log_id in self._process.own_logs for tap in conflict.taps
                ):
                    # An entry of our own log that was recovered from a peer may not be readable yet.
                    self._process.world.clock.after(RETRY_S, partial(self._retry, card))
                    break
                self._prove(card, conflict)

    def _retry(self, card: bytes) -> None:
        if self._process.alive:
            self.prove_conflicts([card])

    def _prove(self, card: bytes, conflict: Conflict) -> None:
        process = self._process
        logs = process.node.frontier.logs
        read = {
            tap: find_signed_tap(
                tap, logs[tap.log_id].genesis.entry, process.store_of(tap.log_id).read_at(tap.log_id, tap.seq)
            )
            for tap in self.proofs.to_read([conflict])
        }
        case, forged = self.proofs.prove(conflict, read)
        for event in forged:
            process.post_soon(event)
        if case is None:
            process.world.clock.after(0, partial(self._prove_remaining, card, conflict))
            return
        self.proven.add(card)
        process.world.on_conflict_proven(process.name, conflict)
        for digest, new in self.proofs.unstored([case]).items():
            self.add_proof(new)
            process.write_own(partial(MemoryStore.put_evidence, digest=digest, body=new.data))

    def _prove_remaining(self, card: bytes, conflict: Conflict) -> None:
        """Retry after the node has distrusted taps with invalid signatures, which may leave a different conflict."""
        if self._process.alive and conflict not in self._process.cards.conflicts(card):
            self.prove_conflicts([card])
