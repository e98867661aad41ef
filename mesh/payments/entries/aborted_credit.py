"""ABORTED_CREDIT: the wristband of a torn credit that its device aborted. The body is ``[card]``.

The abort rests on a wristband that lacked the credit, but another copy may have it. ABORT names no wristband, and this
entry does, so that readers do not take that copy's balance for a top-up whose entry is still on its way.
"""

from typing import Final

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.definition import EntryDefinition
from mesh.payments.entries.fields import is_bytes_of
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES


def encode_aborted_credit(card: bytes) -> bytes:
    return encode([card])


def decode_aborted_credit(body: bytes) -> bytes:
    """Return the wristband id in an ABORTED_CREDIT body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [card] if is_bytes_of(card, WRISTBAND_ID_BYTES):
            return card
        case _:
            raise PeerError("an ABORTED_CREDIT body must be [card]")


ABORTED_CREDIT: Final = EntryDefinition(
    Kind.ABORTED_CREDIT, Lane.MONEY, decode_aborted_credit, lambda card: {"card": card.hex()}, SELLING
)
