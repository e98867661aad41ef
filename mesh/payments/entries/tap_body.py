"""Encode and decode the bodies of TAP and ABORT entries.

::

    TAP body   = [tap_id(16), operation, amount_minor, witness, written, document(32), about?]
    ABORT body = [tap_id(16), written_hash(32)]

* `tap_id` is the idempotency key. It is created with the order, before any write, and money is posted once per tap id.
* `witness` is the wristband record exactly as read, with its signature or MAC; empty for a blank wristband.
* `written` is the record that was written and read back, in the same form.
* `document` is the digest of the venue configuration that the reader applied.
* `about` occurs only in a void (the voided sale's tap id) and a reissue (the old wristband's last known record).
* `written_hash` is the SHA-256 of the 42-byte record that an aborted tap may have left on the wristband.
"""

import re
from collections.abc import Sequence
from typing import Final, cast

from msgspec import Struct

from mesh.core.codec import Value, are_canonical, decode_all_unchecked, decode_array, encode
from mesh.core.kinds import Operation
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, CARD_SLOT_BYTES_MAX, ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.wristband_record import RECORD_BYTES

TAP_ID_BYTES: Final = 16

type TapValues = tuple[bytes, int, int, bytes, bytes, bytes]
"""The fields of a TAP body as decoded (a list at run time). :func:`about_field` reads the optional seventh."""

ABOUT_BYTES: Final[dict[int, int]] = {Operation.VOID: TAP_ID_BYTES, Operation.REISSUE: RECORD_BYTES}
"""The length of `about`, for the operations that have it."""
_BODY_HEADER: Final = 0x86
"""CBOR array of six."""
_LONGER_HEADER: Final = 0x87
_OPERATION_MAX: Final = int(max(Operation))
DEPOSIT_RETURN_START: Final = re.compile(b"\x86\x50.{16}%c" % Operation.DEPOSIT_RETURN, re.DOTALL)
"""The first CBOR bytes of a deposit return. Searching for them avoids decoding most of a bar's other entries."""


class BadTapBody(PeerError):
    """Malformed TAP, ABORT or BORNE entry body."""


class TapBody(Struct, frozen=True):
    """A change to the balance of one wristband."""

    tap_id: bytes
    operation: Operation
    amount_minor: int
    witness: bytes
    written: bytes
    document: bytes
    about: bytes = b""

    def encode(self) -> bytes:
        fields: list[Value] = [self.tap_id, int(self.operation), self.amount_minor]
        fields += [self.witness, self.written, self.document]
        return encode([*fields, self.about] if self.about else fields)


class AbortBody(Struct, frozen=True):
    """An aborted tap. If its record appears on the wristband anyway, the amount is credited back once."""

    tap_id: bytes
    written_hash: bytes

    def encode(self) -> bytes:
        return encode([self.tap_id, self.written_hash])


def decode_tap(body: bytes) -> TapBody:
    """Decode and validate a TAP body, or raise :class:`BadTapBody` or another `PeerError`."""
    values = _strict_values(body)
    tap_id, operation, amount, witness, written, document = values[:6]
    return TapBody(tap_id, Operation(operation), amount, witness, written, document, about_field(values))


def peek_tap(body: bytes) -> tuple[bytes, int, int]:
    """Return the tap id, operation and amount of a valid TAP body. Its encoding is deterministic, so they are sliced.

    >>> peek_tap(TapBody(b"i" * 16, Operation.SALE, 650, b"", b"w", bytes(32)).encode())
    (b'iiiiiiiiiiiiiiii', 2, 650)
    """
    head = body[19]
    return body[2:18], body[18], head if head < 24 else int.from_bytes(body[20 : 20 + (1 << head - 24)])


def about_field(values: TapValues) -> bytes:
    """Return the `about` field of a void or a reissue; otherwise empty bytes."""
    return b"".join(cast("tuple[bytes, ...]", values)[6:])


def decode_taps(bodies: Sequence[bytes]) -> list[TapValues | None]:
    """Decode many TAP bodies in one fast pass. A result is None if :func:`decode_tap` would raise for that body."""
    try:
        decoded = decode_all_unchecked(bodies)
        for value in decoded:
            check_tap_values(value)
        values = cast("list[TapValues]", decoded)
        if are_canonical(values, bodies, _BODY_HEADER) or _are_canonical_mixed(values, bodies):
            return list(values)
    except PeerError:
        pass
    return [_values_or_none(body) for body in bodies]


def _are_canonical_mixed(values: Sequence[Sequence[object]], bodies: Sequence[bytes]) -> bool:
    """Check the encoding of a mix of six-field and seven-field bodies, one group at a time."""
    longer = [index for index, value in enumerate(values) if len(value) > 6]
    shorter = [index for index, value in enumerate(values) if len(value) == 6]
    return bool(longer) and all(
        are_canonical([values[index] for index in indices], [bodies[index] for index in indices], header)
        for indices, header in ((longer, _LONGER_HEADER), (shorter, _BODY_HEADER))
    )


def _values_or_none(body: bytes) -> TapValues | None:
    try:
        return _strict_values(body)
    except PeerError:
        return None


def _strict_values(body: bytes) -> TapValues:
    value = decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX)
    check_tap_values(value)
    return cast(TapValues, value)


def check_tap_values(values: object) -> None:
    """Check types, lengths and ranges of a decoded TAP body, or raise :class:`BadTapBody`."""
    if type(values) is not list:
        raise BadTapBody("a TAP body must be an array")
    if len(values) != 6:
        _check_about(values)
        check_tap_values(values[:6])
        return
    tap_id, operation, amount, witness, written, document = values
    if type(tap_id) is not bytes or type(witness) is not bytes or type(written) is not bytes:
        raise BadTapBody("tap id, witness and written record must be byte strings")
    if type(document) is not bytes or type(operation) is not int or type(amount) is not int:
        raise BadTapBody("operation and amount must be integers, and the document digest a byte string")
    if len(tap_id) != TAP_ID_BYTES or len(document) != 32:
        raise BadTapBody("a tap id must have 16 bytes and a document digest 32")
    if len(witness) > CARD_SLOT_BYTES_MAX or not 0 < len(written) <= CARD_SLOT_BYTES_MAX:
        raise BadTapBody(f"a wristband record must have at most {CARD_SLOT_BYTES_MAX} bytes")
    if not 0 <= amount <= AMOUNT_MINOR_MAX:
        raise BadTapBody("the amount is out of range")
    if not 0 <= operation <= _OPERATION_MAX:
        raise BadTapBody(f"unknown operation {operation}")


def _check_about(values: list[object]) -> None:
    if len(values) != 7:
        raise BadTapBody("a TAP body must be [tap_id, operation, amount, witness, written, document, optional about]")
    operation, about = values[1], values[6]
    if type(operation) is not int or type(about) is not bytes or len(about) != ABOUT_BYTES.get(operation):
        raise BadTapBody("'about' must be a 16-byte tap id for a void, a 42-byte record for a reissue, or absent")


def decode_abort(body: bytes) -> AbortBody:
    """Decode and validate an ABORT body, or raise :class:`BadTapBody` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(tap_id), bytes(written_hash)] if len(tap_id) == TAP_ID_BYTES and len(written_hash) == 32:
            return AbortBody(tap_id, written_hash)
        case _:  # Ledgers store this message, so its wording must not change.
            raise BadTapBody("an abort's body is [tap_id(16), written_hash(32)]")
