"""The secrets from which members derive the keys of folders and phones (docs/spec/folder.md). No I/O.

There is one secret for membership, and one for each revoked member, which everybody else receives. The authority
derives them from its root key, so a restored authority arrives at the same ones. A *grant* distributes one of them::

    grant = [subject, sealed keys, signature(64)]      strict CBOR; mesh.core.bundle_key defines the sealed keys
"""

import hmac
from collections.abc import Callable, Iterator, Sequence
from itertools import batched
from typing import Final

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from mesh.core import bundle_key
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.codec import decode_array, encode
from mesh.core.revocation import encode_serial
from mesh.errors import PeerError
from mesh.limits import BUNDLE_BOXES_PER_ENTRY_MAX, ENTRY_BODY_BYTES_MAX

MEMBERSHIP: Final = 0
"""The subject of the secret that every member has. Any other subject is the serial of a revoked member."""
_SECRET_DOMAIN: Final = b"tapmesh/mesh-secret/1"
_GRANT_DOMAIN: Final = b"tapmesh/key-grant/1"


def sign_grants(
    root_key: Ed25519PrivateKey,
    subject: int,
    members: Sequence[DeviceCertificate],
    random_bytes: Callable[[int], bytes],
) -> Iterator[bytes]:
    """Yield the entry bodies that give the subject's secret to `members`."""
    secret = hmac.digest(root_key.private_bytes_raw(), _SECRET_DOMAIN + encode_serial(subject), "sha256")
    name = bundle_key.KeyName(1, bundle_key.key_id(secret))
    for group in batched(members, BUNDLE_BOXES_PER_ENTRY_MAX):
        boxes = {
            member.serial: bundle_key.seal_for(secret, member.link_key, random_bytes(bundle_key.SEED_BYTES))
            for member in group
        }
        fields = [encode_serial(subject), bundle_key.encode_sealed_keys(name, boxes)]
        yield encode([*fields, root_key.sign(_GRANT_DOMAIN + encode(fields))])


def parse_grant(body: bytes, root: VenueRoot) -> tuple[int, bundle_key.SealedKeys] | None:
    """Return a grant's subject and boxes, or None unless the authority signed it."""
    try:
        match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
            case [bytes(subject), bytes(sealed), bytes(signature)]:
                message = _GRANT_DOMAIN + encode([subject, sealed])
                Ed25519PublicKey.from_public_bytes(root.public_key).verify(signature, message)
                return int.from_bytes(subject), bundle_key.decode_sealed_keys(sealed)
            case _:
                return None
    except PeerError, InvalidSignature:
        return None
