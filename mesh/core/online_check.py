"""A check: a reader asks the settlement service about one wristband, and gets its signed answer (docs/spec/check.md).

::

    CHECK_REQUEST body = deterministic CBOR of [card(8), record_hash(32), limit]
    payload            = same of [1, card(8), record_hash(32), verdict, allowed_minor, entries, certificate]
    CHECK_ANSWER body  = payload || Ed25519 signature over "tapmesh/check/1" || payload      (64 bytes, RFC 8032)

Question and answer travel as entries of control logs, which replicate before money. An answer is about one record of
one card: once the wristband was written again, or for another one, it is worth nothing. Anybody can check it from the
venue root alone, because the certificate of the signing device is inside.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.codec import decode_array, encode
from mesh.core.offline_limits import Limit
from mesh.core.settlement_signature import decode_service_statement, sign_service_statement, verify_service_statement
from mesh.core.signing import Domain, SignStatement
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, CHECK_ANSWER_BYTES_MAX, CHECK_REQUEST_BYTES_MAX

CHECK_VERSION: Final = 1
CARD_BYTES: Final = 8
RECORD_HASH_BYTES: Final = 32
ENTRIES_MAX: Final = 2**53


class BadCheck(PeerError):
    """The bytes are no question or answer of this version; nothing is allowed by them."""


class CheckVerdict(IntEnum):
    """What the venue's ledger says about a record. The numbers are in entries."""

    ALLOWED = 0
    """The wristband may spend `allowed_minor`, and its allowance begins anew."""
    HELD = 1
    """One state of the card was spent twice."""
    SPENT = 2
    """A later tap is known: the record is an older state, or a copy's."""
    OVERDRAWN = 3
    """More was spent than was ever put on it."""
    NOT_COUNTED = 4
    """The record was written by a tap that does not count: its device is revoked or signed two ways, or gave it up."""


@dataclass(frozen=True, slots=True)
class CheckRequest:
    """The question of one reader: may this card go on from this record? `limit` is what made it ask."""

    card: bytes
    record_hash: bytes
    limit: Limit

    def encode(self) -> bytes:
        """The body of a CHECK_REQUEST entry."""
        return encode([self.card, self.record_hash, int(self.limit)])


@dataclass(frozen=True, slots=True)
class CheckResponse:
    """What the service says about one record of one card."""

    card: bytes
    record_hash: bytes
    verdict: CheckVerdict
    allowed_minor: int
    """The venue's recorded balance of the card; 0 unless it is allowed."""
    entries: int
    """How many entries the ledger held when it came to this: of two answers about a record the later one counts."""
    certificate: bytes


@dataclass(frozen=True, slots=True)
class VerifiedCheckResponse:
    """An answer whose certificate and signature were checked, and who signed it."""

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
    """The bytes of an answer. `sign` is the settlement device's log key, the one `answer.certificate` binds."""
    _validate(answer)
    verdict, allowed, entries = int(answer.verdict), answer.allowed_minor, answer.entries
    fields = (CHECK_VERSION, answer.card, answer.record_hash, verdict, allowed, entries, answer.certificate)
    return sign_service_statement(sign, Domain.CHECK, fields)


def decode_check_response(data: bytes) -> CheckResponse:
    """Parse an answer strictly, or raise a `PeerError`. Signature and certificate are not checked."""
    match decode_service_statement(data, bytes_max=CHECK_ANSWER_BYTES_MAX):
        case [
            int(version),
            bytes(card),
            bytes(record_hash),
            int(verdict),
            int(allowed),
            int(entries),
            bytes(certificate),
        ]:
            pass
        case _:
            raise BadCheck("an answer is an array of seven fields (docs/spec/check.md)")
    if any(isinstance(value, bool) for value in (version, verdict, allowed, entries)):
        raise BadCheck("an answer's numbers are integers")
    if version != CHECK_VERSION:
        raise BadCheck(f"version {version} of an answer is not known here")
    if verdict not in CheckVerdict.__members__.values():
        raise BadCheck(f"verdict {verdict} is not known here")
    answer = CheckResponse(card, record_hash, CheckVerdict(verdict), allowed, entries, certificate)
    _validate(answer)
    return answer


def verify_check_response(data: bytes, root: VenueRoot) -> VerifiedCheckResponse:
    """Check everything about an answer from the venue root alone, or raise a `PeerError`."""
    answer = decode_check_response(data)
    signer = verify_service_statement(data, answer.certificate, Domain.CHECK, root)
    return VerifiedCheckResponse(answer, signer, data)


def _validate(answer: CheckResponse) -> None:
    _validate_subject(answer.card, answer.record_hash)
    if not 0 <= answer.allowed_minor <= (AMOUNT_MINOR_MAX if answer.verdict is CheckVerdict.ALLOWED else 0):
        raise BadCheck("the amount allowed is out of range, or there is one where nothing is allowed")
    if not 0 <= answer.entries <= ENTRIES_MAX:
        raise BadCheck("the number of entries is out of range")


def _validate_subject(card: bytes, record_hash: bytes) -> None:
    if (len(card), len(record_hash)) != (CARD_BYTES, RECORD_HASH_BYTES):
        raise BadCheck("a check names a card by 8 bytes and a record by 32")
