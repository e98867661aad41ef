"""The `false_receipt` fault: an attacker on the uplink who inflates the settlement service's acknowledgements."""

import random
from collections import deque
from typing import Final

from mesh.core.entry import SIGNATURE_BYTES
from mesh.core.signing import SignStatement
from mesh.payments.formats.acknowledgement import decode_acknowledgement, sign_acknowledgement
from mesh.payments.formats.acknowledgement_batch import decode_acknowledgement_batch, sign_acknowledgement_batch
from mesh.testing.virtual.authority import EnrolledDevice
from mesh.values import replace

FORGED_EXCESS: Final = 1000


class UplinkForger:
    """Forges one individual acknowledgement and one batch for each injected fault.

    Faults alternate between the two ways to sign a forgery: with a stolen reader key, or with the genuine statement's
    signature. Two faults therefore try all four combinations.
    """

    def __init__(self) -> None:
        self._uses_stolen_key: bool | None = None
        self._ack_signers: deque[EnrolledDevice | None] = deque()
        self._batch_signers: deque[EnrolledDevice | None] = deque()

    def arm(self, stolen: EnrolledDevice, rng: random.Random) -> None:
        self._uses_stolen_key = rng.random() < 0.5 if self._uses_stolen_key is None else not self._uses_stolen_key
        for signers in (self._ack_signers, self._batch_signers):
            signers.append(stolen if self._uses_stolen_key else None)

    def forge_acknowledgement(self, genuine: bytes) -> bytes | None:
        """Return an acknowledgement that covers unsettled entries, or None unless one is due."""
        if not self._ack_signers:
            return None
        ack = decode_acknowledgement(genuine)
        sign, certificate = _signer(self._ack_signers.popleft(), genuine, ack.certificate)
        inflated = replace(
            ack,
            head_seq=ack.head_seq + FORGED_EXCESS,
            # More entries than seqs claim a fork. Otherwise the gateway would publish a genuine batch in its place.
            count=ack.count + FORGED_EXCESS + 1,
            sum_minor=ack.sum_minor + FORGED_EXCESS,
            verified_up_to=ack.verified_up_to + FORGED_EXCESS,
            certificate=certificate,
        )
        return sign_acknowledgement(sign, inflated)

    def forge_batch(self, genuine: bytes) -> bytes | None:
        """Return a batch that covers unsettled entries, or None unless one is due."""
        if not self._batch_signers:
            return None
        batch = decode_acknowledgement_batch(genuine)
        sign, certificate = _signer(self._batch_signers.popleft(), genuine, batch.certificate)
        heads = tuple(head._replace(head_seq=head.head_seq + FORGED_EXCESS) for head in batch.heads)
        return sign_acknowledgement_batch(sign, replace(batch, heads=heads, certificate=certificate))


def _signer(stolen: EnrolledDevice | None, genuine: bytes, certificate: bytes) -> tuple[SignStatement, bytes]:
    """Return the signing function and the certificate of a forgery."""
    if stolen is None:
        return lambda domain, message: genuine[-SIGNATURE_BYTES:], certificate
    return stolen.sign, stolen.certificate.der
