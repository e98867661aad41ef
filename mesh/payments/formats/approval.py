"""Approvals: online checks that reserve an amount for one tap at one device (docs/spec/check.md).

::

    subject               = record(16) || marker(3) || device(4) || tap(4) || attempt(1) || amount_minor(4)
    APPROVAL_RELEASE body = deterministic CBOR of [card(8), subject(32)]

The subject takes the place of the record hash in a check's request and response. Every gateway therefore relays it, and
a service that knows no approvals still answers, because it identifies a record by the first 16 bytes of its hash.
"""

import hashlib
import struct
from typing import Final

from msgspec import Struct

from mesh.core.codec import decode_array, encode
from mesh.limits import CHECK_REQUEST_BYTES_MAX
from mesh.payments.formats.online_check import CARD_BYTES, BadCheck, CheckVerdict

_SUBJECT: Final = struct.Struct(">16s3s4s4sBI")
_DEBIT: Final = b"APD"
_REISSUE: Final = b"APR"
_TAP_DIGEST_BYTES: Final = 4
ATTEMPTS: Final = 256


def tap_digest(tap_id: bytes) -> bytes:
    return hashlib.sha256(tap_id).digest()[:_TAP_DIGEST_BYTES]


class Approval(Struct, frozen=True):
    """What a device asks the settlement service to approve. `card` is the id of the wristband whose account pays."""

    card: bytes
    record: bytes
    """The first 16 bytes of the hash of the record that the tap consumes."""
    device: bytes
    """The 4-byte key id of the device that asks."""
    tap: bytes
    """The :func:`tap_digest` of the tap's id."""
    attempt: int
    """Distinguishes a new request from one that was released."""
    amount_minor: int
    """0 for a check that reserves nothing."""
    is_reissue: bool = False

    @property
    def subject(self) -> bytes:
        marker = _REISSUE if self.is_reissue else _DEBIT
        return _SUBJECT.pack(self.record, marker, self.device, self.tap, self.attempt, self.amount_minor)

    def is_for(self, tap_id: bytes) -> bool:
        return self.tap == tap_digest(tap_id)

    def is_used_by(self, device: bytes, tap_id: bytes) -> bool:
        return self.device == device and self.is_for(tap_id)

    def is_granted(self, verdict: int | None, allowed_minor: int) -> bool:
        return verdict == CheckVerdict.ALLOWED and allowed_minor >= self.amount_minor

    def encode_release(self) -> bytes:
        """Return the body of an APPROVAL_RELEASE entry."""
        return encode([self.card, self.subject])


def parse_approval(card: bytes, subject: bytes) -> Approval | None:
    """Return the approval that a check's 32-byte subject describes, or None if it is a plain record hash."""
    record, marker, device, tap, attempt, amount_minor = _SUBJECT.unpack(subject)
    if marker not in {_DEBIT, _REISSUE}:
        return None
    return Approval(card, record, device, tap, attempt, amount_minor, marker == _REISSUE)


def decode_release(body: bytes) -> Approval:
    """Parse the body of an APPROVAL_RELEASE entry strictly, or raise a `PeerError`."""
    match decode_array(body, bytes_max=CHECK_REQUEST_BYTES_MAX):
        case [bytes(card), bytes(subject)] if (len(card), len(subject)) == (CARD_BYTES, _SUBJECT.size):
            if (approval := parse_approval(card, subject)) is not None:
                return approval
        case _:
            pass
    raise BadCheck("a release must be [card(8), subject(32)], with the subject of an approval")
