"""The settlement service's responses to online checks of wristbands that reached an offline limit.

* A response is valid if it verifies against the venue's root and its signer is not revoked, whichever log carried it.
* It applies to one subject: a wristband's record, or an approval (:mod:`.formats.approval`). Among several, the one
  based on the most ledger entries wins, and then the most restrictive.
"""

from collections.abc import Sequence

from mesh.core.certificate import VenueRoot, parse_device_certificate
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.formats.online_check import (
    CheckResponse,
    VerifiedCheckResponse,
    decode_check_response,
    verify_check_response,
)
from mesh.replication.trust import TrustView


class OnlineChecksView:
    """The verified CHECK_ANSWER entries."""

    def __init__(self, root: VenueRoot, trust: TrustView, tables: Tables | None = None) -> None:
        self._root = root
        self._trust = trust
        self._responses: Table[Sequence[VerifiedCheckResponse]] = (tables or Tables()).open(
            "online checks",
            decode=lambda bodies: [self._restore(body) for body in bodies],
            encode=lambda responses: [response.data for response in responses],
        )
        """Each signer's newest response, by wristband id and record hash."""
        self._count = len(self._responses)

    def _restore(self, body: bytes) -> VerifiedCheckResponse:
        """Decode a response that was verified before it was saved."""
        response = decode_check_response(body)
        return VerifiedCheckResponse(response, parse_device_certificate(response.certificate, self._root), body)

    def fold(self, body: bytes) -> None:
        """Add an entry body. An invalid one is ignored."""
        try:
            verified = verify_check_response(body, self._root)
        except PeerError:
            return
        subject = verified.answer.card + verified.answer.record_hash
        known = {response.signer.serial: response for response in self._responses.get(subject) or ()}
        self._count += not known
        serial = verified.signer.serial
        known[serial] = max(known.get(serial, verified), verified, key=_precedence)
        self._responses[subject] = tuple(known.values())

    def answer(self, card: bytes, record_hash: bytes) -> CheckResponse | None:
        """Return the effective response for this record of the wristband `card`, or None."""
        responses = self._responses.get(card + record_hash) or ()
        trusted = [response for response in responses if response.signer.serial not in self._trust.revocations]
        return max(trusted, key=_precedence).answer if trusted else None

    def has_response(self, card: bytes, record_hash: bytes) -> bool:
        """Return True if any service, revoked or not, has responded about this subject."""
        return card + record_hash in self._responses

    @property
    def count(self) -> int:
        """The number of records that have a response."""
        return self._count

    def holds(self, data: bytes) -> bool:
        """Return True if this response, or a newer one from its signer, is known. Raise `PeerError` if it is
        invalid.
        """
        claimed = decode_check_response(data)
        responses = self._responses.get(claimed.card + claimed.record_hash) or ()
        if any(response.data == data for response in responses):
            return True  # A restarted gateway asks about every response of the event, so skip the signature.
        verified = verify_check_response(data, self._root)
        return any(
            response.signer.serial == verified.signer.serial and _precedence(response) >= _precedence(verified)
            for response in responses
        )


def _precedence(verified: VerifiedCheckResponse) -> tuple[int, int, int, bytes]:
    response = verified.answer
    return response.entries, int(response.verdict), -response.allowed_minor, verified.data
