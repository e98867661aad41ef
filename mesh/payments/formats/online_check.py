"""Online checks: the settlement service authorises a wristband that reached an offline limit (docs/spec/check.md).

::

    CHECK_REQUEST body = deterministic CBOR of [card(8), record_hash(32), limit]
    payload            = same of [1, card(8), record_hash(32), verdict, allowed_minor, entries, certificate]
    CHECK_ANSWER body  = payload || Ed25519 signature over "tapmesh/check/1" || payload      (64 bytes, RFC 8032)

Requests and responses are entries in control logs, which replicate first. A response is bound to one wristband
(`card`) and to the request's `record_hash`, in which a reader also names the tap (:mod:`.formats.approval`).
"""

from enum import IntEnum
from typing import Final

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.codec import decode_array, encode
from mesh.core.signing import Domain, SignStatement
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, CHECK_ANSWER_BYTES_MAX, CHECK_REQUEST_BYTES_MAX
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.settlement_signature import (
    decode_service_statement,
    sign_service_statement,
    verify_service_statement,
)

CHECK_VERSION: Final = 1
CARD_BYTES: Final = 8
RECORD_HASH_BYTES: Final = 32
ENTRIES_MAX: Final = 2**53
WHOLE_WRISTBAND: Final = bytes(RECORD_HASH_BYTES)
"""The `record_hash` of an unrequested response, which says whether the ledger has blocked a wristband."""


class BadCheck(PeerError):
    """An online check request or response is malformed or has an unknown version."""


class CheckVerdict(IntEnum):
    """The ledger's verdict on a wristband record. The values are stored in entries."""

    ALLOWED = 0
    """The wristband may spend `allowed_minor`, and its offline counters are reset."""
    HELD = 1
    """The wristband is blocked after a double spend."""
    SPENT = 2
    """A later tap is known, so the wristband was rolled back or cloned."""
    OVERDRAWN = 3
    """Spending exceeds top-ups."""
    NOT_COUNTED = 4
    """The tap that wrote the record is invalid: it was aborted, or its device was revoked or equivocated."""


class CheckRequest(Struct, frozen=True):
    """A reader's request to authorise a wristband record that has reached `limit`."""

    card: bytes
    record_hash: bytes
    limit: Limit

    def encode(self) -> bytes:
        """Return the body of a CHECK_REQUEST entry."""
        return encode([self.card, self.record_hash, int(self.limit)])


class CheckResponse(Struct, frozen=True):
    """The service's decision on one wristband record."""

    card: bytes
    record_hash: bytes
    verdict: CheckVerdict
    allowed_minor: int
    """The wristband's unreserved ledger balance in minor units if the verdict is ALLOWED, otherwise 0."""
    entries: int
    """The ledger's size at the decision. Among responses about one record, the highest value wins."""
    certificate: bytes


class VerifiedCheckResponse(Struct, frozen=True):
    """A response with its verified signer and signed encoding."""

    answer: CheckResponse
    signer: DeviceCertificate
    data: bytes


def decode_check_request(body: bytes) -> CheckRequest:
    """Parse the body of a CHECK_REQUEST entry strictly, or raise a `PeerError`."""
    match decode_array(body, bytes_max=CHECK_REQUEST_BYTES_MAX):
        case [bytes(card), bytes(record_hash), int(limit)] if limit is not True and limit is not False:
            pass
        case _:
            raise BadCheck("a question is [card(8), record_hash(32), limit]")
    _validate_subject(card, record_hash)
    if limit not in Limit.__members__.values():
        raise BadCheck(f"limit {limit} is not known here")
    return CheckRequest(card, record_hash, Limit(limit))


def sign_check_response(sign: SignStatement, answer: CheckResponse) -> bytes:
    """Return the signed encoding. `sign` must use the log key of `answer.certificate`."""
    _validate(answer)
    verdict, allowed, entries = int(answer.verdict), answer.allowed_minor, answer.entries
    fields = (CHECK_VERSION, answer.card, answer.record_hash, verdict, allowed, entries, answer.certificate)
    return sign_service_statement(sign, Domain.CHECK, fields)


def decode_check_response(data: bytes) -> CheckResponse:
    """Parse a response without verifying its signature or certificate, or raise `PeerError`."""
    match decode_service_statement(data, bytes_max=CHECK_ANSWER_BYTES_MAX):
        case [int(version), bytes(card), bytes(record_hash), int(verdict), int(allowed), int(entries), bytes(der)]:
            pass
        case _:
            raise BadCheck("a check response must be an array of seven fields (docs/spec/check.md)")
    if any(isinstance(value, bool) for value in (version, verdict, allowed, entries)):
        raise BadCheck("a check response's numbers must be integers")
    if version != CHECK_VERSION:
        raise BadCheck(f"unsupported check response version {version}")
    if verdict not in CheckVerdict.__members__.values():
        raise BadCheck(f"unknown verdict {verdict}")
    response = CheckResponse(card, record_hash, CheckVerdict(verdict), allowed, entries, der)
    _validate(response)
    return response


def verify_check_response(data: bytes, root: VenueRoot) -> VerifiedCheckResponse:
    """Parse a response and verify it against the venue root, or raise `PeerError`."""
    response = decode_check_response(data)
    signer = verify_service_statement(data, response.certificate, Domain.CHECK, root)
    return VerifiedCheckResponse(response, signer, data)


def _validate(response: CheckResponse) -> None:
    _validate_subject(response.card, response.record_hash)
    if not 0 <= response.allowed_minor <= (AMOUNT_MINOR_MAX if response.verdict is CheckVerdict.ALLOWED else 0):
        raise BadCheck("the allowed amount is out of range for this verdict")
    if not 0 <= response.entries <= ENTRIES_MAX:
        raise BadCheck("the number of entries is out of range")


def _validate_subject(card: bytes, record_hash: bytes) -> None:
    if (len(card), len(record_hash)) != (CARD_BYTES, RECORD_HASH_BYTES):
        raise BadCheck("a check names a card by 8 bytes and a record by 32")
