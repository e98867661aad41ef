"""How a simulated process proves the conflicts that its views surface, as `mesh.shell.devices.prover` does on a
device."""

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
"""Until an entry that is being written can be read."""


class SimProver:
    """One for each process."""

    def __init__(self, process: SimProcess) -> None:
        self.proven: set[bytes] = set()
        """Cards whose conflict is proven here: in this process, or by a case that own.db holds."""
        self.proofs = DoubleSpendProofs(process.root)
        self._process = process

    def add_proof(self, case: DoubleSpendProof) -> None:
        """A case that is in own.db, or is about to be."""
        self.proofs.remember(case)
        self.proven |= {tap.tap.card for tap in case.taps}

    def prove_conflicts(self, cards: Iterable[bytes]) -> None:
        """These cards have a conflict now and had none before: prove it from signed entries alone, and keep that."""
        for card in cards:
            for conflict in self._process.cards.conflicts(card):
                if self._process.storage.is_committing and any(
                    tap.log_id in self._process.own_logs for tap in conflict.taps
                ):
                    # Perhaps an entry of this device's own that came back from peers: it is not in own.db yet.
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
        """The node has heard which taps were never signed; see :meth:`mesh.device.proofs.DoubleSpendProofs.prove`."""
        if self._process.alive and conflict not in self._process.cards.conflicts(card):
            self.prove_conflicts([card])
