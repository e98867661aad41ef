"""The settlement service's signed word: its receipts, its answers to checks, and its fiscal marks.

::

    payload = deterministic CBOR of an array whose last field is the certificate of the signing device
    word    = payload || Ed25519 signature over the domain || payload      (64 bytes, RFC 8032)

Anybody can check it from the venue root alone. What the other fields mean say :mod:`mesh.core.acknowledgement`,
:mod:`mesh.core.online_check` and :mod:`mesh.core.fiscal_mark`, each with a domain of its own: none can be taken for
another.
"""

from __future__ import annotations

from collections.abc import Sequence

import nacl.bindings
import nacl.exceptions

from mesh.core.certificate import DeviceCertificate, VenueRoot, parse_device_certificate
from mesh.core.codec import NotCanonical, TooLarge, Value, decode_array, encode
from mesh.core.entry import SIGNATURE_BYTES
from mesh.core.kinds import Role
from mesh.core.signing import Domain, SignStatement
from mesh.errors import PeerError


class NotSettlement(PeerError):
    """Signed by a device of this venue that may not speak for the settlement service; no money is safer by it."""


class BadSettlementSignature(PeerError):
    """The signature does not verify under the key that the certificate inside binds; no money is safer by it."""


def sign_service_statement(sign: SignStatement, domain: Domain, fields: Sequence[Value]) -> bytes:
    """`sign` is the log key of the device whose certificate is the last of `fields`."""
    payload = encode(list(fields))
    return payload + sign(domain, payload)


def decode_service_statement(data: bytes, *, bytes_max: int) -> list[Value]:
    """The payload's fields, or a `PeerError`. Signature and certificate are not checked."""
    if len(data) > bytes_max:
        raise TooLarge(f"{len(data)} bytes from the settlement service where at most {bytes_max} are allowed")
    if len(data) <= SIGNATURE_BYTES:
        raise NotCanonical("shorter than a signature")
    return decode_array(data[:-SIGNATURE_BYTES], bytes_max=bytes_max)


def verify_service_statement(data: bytes, certificate: bytes, domain: Domain, root: VenueRoot) -> DeviceCertificate:
    """Who signed `data`, whose payload ends with `certificate`; a `PeerError` where that is not the service."""
    signer = parse_device_certificate(certificate, root)
    if Role.SETTLEMENT not in signer.roles:
        raise NotSettlement(f"{signer.name!r} speaks for the settlement service, and its certificate does not say so")
    message = data[-SIGNATURE_BYTES:] + domain.value + data[:-SIGNATURE_BYTES]
    try:
        nacl.bindings.crypto_sign_open(message, signer.log_key)
    except nacl.exceptions.BadSignatureError as error:
        raise BadSettlementSignature(f"not signed by {signer.name!r}, whose certificate it shows") from error
    return signer
