"""Envelopes: hybrid encryption of a chunk under a random key, with one sealed box of that key per recipient.

Envelopes are the fallback while no uncompromised bundle key is shared by all devices (:mod:`.payments.keyring`).
An envelope is an encrypted chunk (a parcel) with a reserved key id. Format (docs/spec/bundle.md)::

    envelope = [1, zeros(16), zeros(24), bytes of [[[serial, box(80)], ...], parcel]]
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from mesh.core.bundle_key import (
    BOX_BYTES,
    KEY_BYTES,
    KEY_ID_BYTES,
    SEED_BYTES,
    KeyName,
    UnusableLinkKey,
    open_box,
    seal_for,
)
from mesh.core.certificate import DeviceCertificate
from mesh.core.codec import Value, decode_array, encode
from mesh.core.revocation import encode_serial
from mesh.courier.parcels import NONCE_BYTES, PARCEL_VERSION, BadParcel, UnknownKey, split_parcel
from mesh.limits import PHONES_INVENTORY_BYTES_MAX

ENVELOPE_RECIPIENTS_MAX: Final = 1536
"""With this many boxes, the largest encrypted chunk still fits into one request from a phone."""
_HEADER: Final = (PARCEL_VERSION, bytes(KEY_ID_BYTES), bytes(NONCE_BYTES))
_PREFIX: Final = encode([*_HEADER, b""])[:-1]


@dataclass(frozen=True, slots=True)
class EnvelopeKey:
    """A random key and its boxes. It may be reused while the recipients stay the same."""

    key: bytes = field(repr=False)
    boxes: list[Value]

    def wrap(self, parcel: bytes) -> bytes:
        """Return the envelope for a parcel that is encrypted under this key."""
        return encode([*_HEADER, encode([self.boxes, parcel])])


def make_envelope_key(recipients: Iterable[DeviceCertificate], random_bytes: Callable[[int], bytes]) -> EnvelopeKey:
    """Generate a key and encrypt it for every recipient that has a valid link key."""
    key = random_bytes(KEY_BYTES)
    boxes: list[Value] = []
    for recipient in recipients:
        with suppress(UnusableLinkKey):
            boxes.append([encode_serial(recipient.serial), seal_for(key, recipient.link_key, random_bytes(SEED_BYTES))])
    return EnvelopeKey(key, boxes)


def is_envelope(data: bytes) -> bool:
    return data.startswith(_PREFIX)


def unwrap(envelope: bytes, serial: int, link_seed: bytes) -> tuple[bytes, dict[bytes, bytes]]:
    """Return an envelope's encrypted chunk and its key by id. Raise `UnknownKey` for a non-recipient."""
    _, _, content = split_parcel(envelope, PHONES_INVENTORY_BYTES_MAX)
    match decode_array(content, bytes_max=PHONES_INVENTORY_BYTES_MAX):
        case [list(boxes), bytes(parcel)] if len(boxes) <= ENVELOPE_RECIPIENTS_MAX:
            identifier, _, _ = split_parcel(parcel)
        case _:
            raise BadParcel(f"an envelope must have at most {ENVELOPE_RECIPIENTS_MAX} sealed boxes and one chunk")
    own_serial = encode_serial(serial)
    for pair in boxes:
        match pair:
            case [bytes(recipient), bytes(box)] if len(box) == BOX_BYTES:
                if recipient == own_serial:
                    return parcel, {identifier: open_box(KeyName(0, identifier), box, link_seed)}
            case _:
                raise BadParcel(f"a sealed box must be [serial, {BOX_BYTES} bytes]")
    raise UnknownKey("the chunk is encrypted for other devices only")
