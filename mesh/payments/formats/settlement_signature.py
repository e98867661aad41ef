"""The common envelope of statements that the settlement service signs.

::

    payload   = deterministic CBOR of an array whose last field is the signer's certificate
    statement = payload || Ed25519 signature over the domain || payload      (64 bytes, RFC 8032)

Verification needs only the venue root. Acknowledgements, online checks, fiscal acknowledgements and epoch successions
each have their own signature domain, so that one cannot be passed off as another.
"""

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
    """The signer's certificate lacks the settlement role."""


class BadSettlementSignature(PeerError):
    """The signature does not match the embedded certificate."""


def sign_service_statement(sign: SignStatement, domain: Domain, fields: Sequence[Value]) -> bytes:
    """Encode and sign `fields`. `sign` must use the log key of the certificate in the last field."""
    payload = encode(list(fields))
    return payload + sign(domain, payload)


def decode_service_statement(data: bytes, *, bytes_max: int) -> list[Value]:
    """Return the payload's fields without verifying the signature or certificate, or raise `PeerError`."""
    if len(data) > bytes_max:
        raise TooLarge(f"settlement statement too large: {len(data)} bytes, limit {bytes_max}")
    if len(data) <= SIGNATURE_BYTES:
        raise NotCanonical("the statement is shorter than a signature")
    return decode_array(data[:-SIGNATURE_BYTES], bytes_max=bytes_max)


def verify_service_statement(data: bytes, certificate: bytes, domain: Domain, root: VenueRoot) -> DeviceCertificate:
    """Verify `data` under its embedded `certificate` and return the signer, or raise `PeerError`."""
    signer = parse_device_certificate(certificate, root)
    if Role.SETTLEMENT not in signer.roles:
        raise NotSettlement(f"{signer.name!r} signed as the settlement service, but does not have that role")
    message = data[-SIGNATURE_BYTES:] + domain.value + data[:-SIGNATURE_BYTES]
    try:
        nacl.bindings.crypto_sign_open(message, signer.log_key)
    except nacl.exceptions.BadSignatureError as error:
        raise BadSettlementSignature(f"the signature does not match the certificate of {signer.name!r}") from error
    return signer
