"""The authority's statement that a member has left on good terms (docs/spec/revocation.md). No I/O.

It has no cutoff: after a restore, not even the member knows all of its logs.
"""

from collections.abc import Callable
from typing import Final

import nacl.bindings
import nacl.exceptions

from mesh.core.certificate import VenueRoot
from mesh.core.entry import SIGNATURE_BYTES
from mesh.core.revocation import encode_serial

_DOMAIN: Final = b"tapmesh/retirement/1"


def sign_retirement(sign: Callable[[bytes], bytes], serial: int) -> bytes:
    subject = encode_serial(serial)
    return sign(_DOMAIN + subject) + subject


def parse_retirement(body: bytes, root: VenueRoot) -> int | None:
    """Return the member's serial number, or None unless the authority signed the statement."""
    subject = body[SIGNATURE_BYTES:]
    try:
        nacl.bindings.crypto_sign_open(body[:SIGNATURE_BYTES] + _DOMAIN + subject, root.public_key)
    except nacl.exceptions.BadSignatureError:
        return None
    return int.from_bytes(subject)
