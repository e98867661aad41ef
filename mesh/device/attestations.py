"""Decides which stored signatures a device may skip, because a trusted signer has verified them (docs/adr/0041).

* An attestation names an entry by seq and id. It covers a stored branch only if that branch has this very entry, whose
  id commits to every earlier entry and its signature.
* A skipped batch is never recorded as verified. Each start decides again, and so does its signer's revocation.
"""

from collections.abc import Container

from mesh.core.attestation import Attestation
from mesh.ports import BatchSource
from mesh.replication.frontier import Segment


def attested_seq(store: BatchSource, log_id: bytes, branch: int, attestation: Attestation | None) -> int:
    """Return the seq up to which a stored branch needs no verification, or -1."""
    if attestation is None:
        return -1
    head = attestation.head
    is_on_branch = store.locate(log_id, [Segment(branch, head.seq, head.seq)], [head]) is not None
    return head.seq if is_on_branch else -1


class SkippedBatches[Batch]:
    """The batches that this process has skipped, by the signer on whom it relied."""

    def __init__(self, revoked: Container[int]) -> None:
        self._revoked = revoked
        self._by_signer: dict[int, list[Batch]] = {}

    def add(self, batch: Batch, attestation: Attestation) -> None:
        self._by_signer.setdefault(attestation.signer, []).append(batch)

    def pop_revoked(self) -> list[Batch]:
        """Remove and return those whose signer has been revoked since. They must be verified after all."""
        signers = [signer for signer in self._by_signer if signer in self._revoked]
        return [batch for signer in signers for batch in self._by_signer.pop(signer)]
