"""BORNE: a till's claim that the venue reimburses a guest for the purchases of a cloned wristband.

::

    body = [card(8), consumed(16), tap_id(16), amount_minor]

`card` is the wristband id, `consumed` the hash prefix of the double-spent record, and `tap_id` the first tap of the
disputed branch. :mod:`mesh.payments.views.wristbands.reimbursements` decides how much is credited.
"""

from typing import Final

from msgspec import Struct

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.definition import TILLS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import is_int_in
from mesh.payments.entries.tap_body import TAP_ID_BYTES, BadTapBody
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES


class ReimbursementBody(Struct, frozen=True):
    card: bytes
    consumed: bytes
    tap_id: bytes
    amount_minor: int

    def encode(self) -> bytes:
        return encode([self.card, self.consumed, self.tap_id, self.amount_minor])


def decode_reimbursement(body: bytes) -> ReimbursementBody:
    """Decode and validate a BORNE body, or raise :class:`BadTapBody` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(card), bytes(consumed), bytes(tap_id), amount] if (len(card), len(consumed), len(tap_id)) == (
            WRISTBAND_ID_BYTES,
            HASH_PREFIX_BYTES,
            TAP_ID_BYTES,
        ) and is_int_in(amount, 1, AMOUNT_MINOR_MAX):
            return ReimbursementBody(card, consumed, tap_id, amount)
        case _:  # Ledgers store this message, so its wording must not change.
            raise BadTapBody("what the venue bears is [card(8), consumed(16), tap_id(16), amount_minor]")


def _show(reimbursement: ReimbursementBody) -> dict[str, DisplayValue]:
    return {
        "card": reimbursement.card.hex(),
        "spent_twice": reimbursement.consumed.hex(),
        "tap": reimbursement.tap_id.hex(),
        "amount_minor": reimbursement.amount_minor,
    }


BORNE: Final = EntryDefinition(Kind.BORNE, Lane.MONEY, decode_reimbursement, _show, TILLS)
