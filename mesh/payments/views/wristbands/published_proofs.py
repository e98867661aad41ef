"""The double-spend proofs that devices have published in DOUBLE_SPEND entries.

Control logs replicate first, so a device that is far behind learns of known clones before it has the money logs. A
proof changes no balance by itself: the receiver adds its taps to their logs, and the usual rules block the wristband.
"""

from collections.abc import Callable

from mesh.core.certificate import VenueRoot
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.views.wristbands.evidence import DoubleSpendProof, verify_proof


class PublishedProofsView:
    """The wristband records that have a valid published proof, whichever log carried it."""

    def __init__(self, root: VenueRoot, tables: Tables | None = None) -> None:
        self._root = root
        self._records: Table[bool] = (tables or Tables()).open("published proofs")
        self.on_proof: Callable[[DoubleSpendProof], None] = lambda proof: None
        """Hook called for each valid proof, while it is folded."""

    def fold(self, body: bytes) -> None:
        """Add an entry body. An invalid one is ignored."""
        try:
            proof = verify_proof(body, self._root)
        except PeerError:
            return
        self._records[proof.card + proof.consumed] = True
        self.on_proof(proof)

    def covers(self, proof: DoubleSpendProof) -> bool:
        """Return True if a proof about the same record was published."""
        return proof.card + proof.consumed in self._records
