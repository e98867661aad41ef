"""Passes: what a device signs for a phone to show elsewhere (docs/spec/phone-uplink.md).

A bar's pass admits a phone to the public endpoint. It states no time, because a cut-off bar's clock may be wrong, and
names no phone, because phones choose their own ids. A gateway's pass includes a bar's challenge, and so proves to that
bar that the phone has just reached the ledger.
"""

from base64 import b64decode, b64encode
from typing import Final

from nacl.exceptions import BadSignatureError
from nacl.signing import SigningKey, VerifyKey

from mesh.core.certificate import DeviceCertificate, VenueRoot, parse_device_certificate
from mesh.errors import PeerError
from mesh.payments.running.sealed_keys import load_link_seed
from mesh.shell.identity.keys import Identity

_DOMAIN: Final = b"tapmesh/phone-pass/1"
"""What TLS 1.3 signs with the same key begins with 64 spaces."""
_SIGNATURE_BYTES: Final = 64


class BadPass(PeerError):
    """The pass is malformed, or was not signed by a device of this venue."""


def issue_pass(identity: Identity, challenge: bytes = b"") -> str:
    """Return a pass that is signed with the device's link key."""
    signed = SigningKey(load_link_seed(identity)).sign(_DOMAIN + identity.root.venue_id + challenge)
    return b64encode(signed.signature + identity.certificate.der).decode("ascii")


def verify_pass(text: str, root: VenueRoot, challenge: bytes = b"") -> DeviceCertificate:
    """Return the device that issued a pass, or raise :class:`BadPass`. The caller checks for a revocation."""
    try:
        data = b64decode(text, validate=True)
        issuer = parse_device_certificate(data[_SIGNATURE_BYTES:], root)
        VerifyKey(issuer.link_key).verify(_DOMAIN + root.venue_id + challenge, data[:_SIGNATURE_BYTES])
    except (ValueError, BadSignatureError, PeerError) as error:
        raise BadPass("the request has no pass from a device of this event") from error
    return issuer
