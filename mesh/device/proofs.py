"""Conflicts become proofs: which signed taps are needed for a case, what comes of them, and what is kept.

The card is held already when this begins. The taps of a kept case are kept with it: their logs may be gone with the
bars that wrote them, and the next conflict on that card needs them again.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from typing import TypeAlias

from mesh.core.certificate import VenueRoot
from mesh.limits import DOUBLE_SPEND_TAPS_MAX
from mesh.replication.events import SignatureFailed
from mesh.views.wristbands.evidence import DoubleSpendProof, is_tap, prove_double_spend
from mesh.views.wristbands.view import Conflict, TapRef

SignedTap: TypeAlias = tuple[bytes, bytes]
"""The genesis of a log, and the entry of a tap in it."""


class DoubleSpendProofs:
    """The cases that one device keeps."""

    def __init__(self, root: VenueRoot) -> None:
        self.taps: dict[tuple[bytes, bytes], SignedTap] = {}
        """Every tap that a kept case rests on, by log and tap id."""
        self._root = root
        self._digests: set[bytes] = set()

    def remember(self, case: DoubleSpendProof) -> None:
        """Remember a case that own.db holds."""
        self._digests.add(hashlib.sha256(case.data).digest())
        for tap in case.taps:
            self.taps[tap.entry.log_id, tap.tap.fact.tap_id] = (tap.genesis, tap.entry.data)

    def unstored(self, cases: Iterable[DoubleSpendProof]) -> dict[bytes, DoubleSpendProof]:
        """Those that own.db does not hold yet, by the digest under which it is to keep them."""
        found = {hashlib.sha256(case.data).digest(): case for case in cases}
        return {digest: case for digest, case in found.items() if digest not in self._digests}

    def to_read(self, conflicts: Iterable[Conflict]) -> list[TapRef]:
        """The taps that :meth:`prove` needs from the logs for these conflicts."""
        taps = [tap for conflict in conflicts for tap in _witnesses(conflict)]
        return [tap for tap in taps if (tap.log_id, tap.tap_id) not in self.taps]

    def prove(
        self, conflict: Conflict, read: Mapping[TapRef, SignedTap]
    ) -> tuple[DoubleSpendProof | None, list[SignatureFailed]]:
        """The proof of a conflict, and what the node is to hear of taps that were never signed.

        Without a proof less counts once the node has heard that. What is left may be a conflict that the view has
        reported already, as part of this one: if the view no longer has this one, look at its card again.
        """
        taps = _witnesses(conflict)
        signed = [self.taps.get((tap.log_id, tap.tap_id)) or read[tap] for tap in taps]
        case, forged = prove_double_spend(self._root, signed)
        return case, [SignatureFailed(taps[at].log_id, taps[at].seq) for at in forged]


def _witnesses(conflict: Conflict) -> Sequence[TapRef]:
    """A case has room for so many taps; whoever signs more on one record is proven by these."""
    return conflict.taps[:DOUBLE_SPEND_TAPS_MAX]


def find_signed_tap(tap: TapRef, genesis: bytes, held: Iterable[bytes]) -> SignedTap:
    """A tap among the entries that are held at its seq: several where its log forked."""
    return genesis, next(entry for entry in held if is_tap(entry, tap.tap_id))
