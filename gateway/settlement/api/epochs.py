"""The settlement service's side of epoch succession: which epochs to supersede, and when to begin a new one.

An epoch identifies a ledger between two restores. The ledger cannot know that it was rolled back, so gateways send
evidence. Only the service's own signatures count as evidence: no other device can make it abandon an epoch.
"""

import time
from contextlib import suppress
from functools import lru_cache
from typing import Final

from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement_api import SuccessionRequest
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.errors import PeerError
from mesh.limits import STORE_EPOCHS_MAX
from mesh.payments.formats.acknowledgement import verify_acknowledgement
from mesh.payments.formats.acknowledgement_batch import (
    AcknowledgementBatch,
    BadAcknowledgementBatch,
    batch_of_one,
    verify_acknowledgement_batch,
)
from mesh.payments.formats.succession import verify_succession

PATIENCE_S: Final = 20.0
"""A copy's acknowledgements can arrive before the succession with which it took over. That gets this long to follow."""
ORIGINAL_PATIENCE_S: Final = 60.0
"""Longer, so that a copy prevails which was resumed without knowing the original's epoch."""


class DuplicateService(PeerError):
    """Another running service has this one's identity."""


class SuccessionHandler:
    """Decides succession requests for one run of a service. Call it in the ledger's thread.

    A ledger that `yields_to_copies` never contests a succession, and is slow to end others (:mod:`gateway.takeover`).
    """

    def __init__(self, ledger: VenueLedger, certificate: DeviceCertificate, *, yields_to_copies: bool = False) -> None:
        self._ledger = ledger
        self._certificate = certificate
        self._began_epoch = False
        self._yields_to_copies = yields_to_copies
        self._first_reported_s = lru_cache(STORE_EPOCHS_MAX)(lambda epoch: time.monotonic())

    def decide(self, request: SuccessionRequest) -> tuple[bytes, frozenset[bytes]]:
        """Return the current epoch and the epochs that it supersedes, after beginning a new one if necessary."""
        previous = self._ledger.epoch
        is_superseded = any(map(self._supersedes_current, request.successions))
        if is_superseded and self._yields_to_copies:
            raise DuplicateService(f"another computer has taken over {self._certificate.name!r}, so this one stops")
        if is_superseded and self._began_epoch:
            # Only a concurrent process can have seen this epoch. The two would supersede each other for ever.
            raise DuplicateService(
                f"two machines run the settlement service {self._certificate.name!r} with one identity. Sales are "
                f"posted, but do not count as settled at the bars. Stop one of them, then restart the other"
            )
        if is_superseded or any(map(self._proves_loss, request.receipts)):
            self._ledger.begin_epoch()
            self._began_epoch = True
        current = self._ledger.epoch
        return current, frozenset({*filter(self._may_supersede, request.epochs), previous} - {current})

    def _may_supersede(self, epoch: bytes) -> bool:
        if not self._yields_to_copies:
            return True
        patience_s = ORIGINAL_PATIENCE_S if self._ledger.is_original else PATIENCE_S
        return time.monotonic() - self._first_reported_s(epoch) >= patience_s

    def _supersedes_current(self, data: bytes) -> bool:
        with suppress(PeerError):
            succession = verify_succession(data, self._ledger.root)
            return succession.signer.der == self._certificate.der and self._ledger.epoch in succession.superseded
        return False

    def _proves_loss(self, data: bytes) -> bool:
        with suppress(PeerError):
            claim = _verify_as_batch(data, self._ledger.root)
            if (claim.certificate, claim.store_epoch) == (self._certificate.der, self._ledger.epoch):
                stored = self._ledger.highest_heads(head.log_id for head in claim.heads)
                stored_seqs = {head.log_id: head.head_seq for head in stored}
                return any(head.head_seq > stored_seqs.get(head.log_id, -1) for head in claim.heads)
        return False


def _verify_as_batch(data: bytes, root: VenueRoot) -> AcknowledgementBatch:
    """Verify an acknowledgement in either format, or raise `PeerError`."""
    with suppress(BadAcknowledgementBatch):
        return verify_acknowledgement_batch(data, root).batch
    return batch_of_one(verify_acknowledgement(data, root).receipt)
