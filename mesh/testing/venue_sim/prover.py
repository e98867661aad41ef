"""How a simulated process proves the conflicts that its views surface, as `mesh.shell.devices.prover` does on a
device."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import TYPE_CHECKING, Final

from mesh.device.proofs import Proofs, pick
from mesh.testing.virtual.store import MemoryStore
from mesh.views.wristbands.evidence import Case
from mesh.views.wristbands.view import Conflict

if TYPE_CHECKING:
    from mesh.testing.venue_sim.process import Process

AGAIN_S: Final = 0.02
"""Until an entry that is being written can be read."""


class Prover:
    """One for each process."""

    def __init__(self, process: Process) -> None:
        self.proven: set[bytes] = set()
        """Cards whose conflict is proven here: in this process, or by a case that own.db holds."""
        self.proofs = Proofs(process.root)
        self._process = process

    def keep(self, case: Case) -> None:
        """A case that is in own.db, or is about to be."""
        self.proofs.keep(case)
        self.proven |= {tap.tap.card for tap in case.taps}

    def surface(self, cards: Iterable[bytes]) -> None:
        """These cards have a conflict now and had none before: prove it from signed entries alone, and keep that."""
        for card in cards:
            for conflict in self._process.cards.conflicts(card):
                if self._process.storage.is_committing and any(
                    tap.log_id in self._process.own_logs for tap in conflict.taps
                ):
                    # Perhaps an entry of this device's own that came back from peers: it is not in own.db yet.
                    self._process.world.clock.after(AGAIN_S, partial(self._surface_again, card))
                    break
                self._prove(card, conflict)

    def _surface_again(self, card: bytes) -> None:
        if self._process.alive:
            self.surface([card])

    def _prove(self, card: bytes, conflict: Conflict) -> None:
        process = self._process
        logs = process.node.frontier.logs
        read = {
            tap: pick(tap, logs[tap.log_id].genesis.entry, process.store_of(tap.log_id).read_at(tap.log_id, tap.seq))
            for tap in self.proofs.to_read([conflict])
        }
        case, forged = self.proofs.prove(conflict, read)
        for event in forged:
            process.post_soon(event)
        if case is None:
            process.world.clock.after(0, partial(self._prove_rest, card, conflict))
            return
        self.proven.add(card)
        process.world.surfaced(process.name, conflict)
        for digest, new in self.proofs.new([case]).items():
            self.keep(new)
            process.write_own(partial(MemoryStore.put_evidence, digest=digest, body=new.data))

    def _prove_rest(self, card: bytes, conflict: Conflict) -> None:
        """The node has heard which taps were never signed; see :meth:`mesh.device.proofs.Proofs.prove`."""
        if self._process.alive and conflict not in self._process.cards.conflicts(card):
            self.surface([card])
