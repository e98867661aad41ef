"""BORNE: what the venue bears of a copy's purchases, signed by the till that helps the wristband's owner."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import Kind, Lane, Role
from mesh.entries.definition import DisplayValue, EntryDefinition
from mesh.entries.tap_body import TAP_ID_BYTES, BadTapBody
from mesh.entries.transaction import HASH_PREFIX_BYTES
from mesh.entries.wristband_record import WRISTBAND_ID_BYTES
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX


@dataclass(frozen=True, slots=True)
class ReimbursementBody:
    """The body of a BORNE entry; see the module's docstring."""

    card: bytes
    consumed: bytes
    tap_id: bytes
    amount_minor: int

    def encode(self) -> bytes:
        return encode([self.card, self.consumed, self.tap_id, self.amount_minor])


def decode_reimbursement(body: bytes) -> ReimbursementBody:
    """Parse a BORNE body strictly, or raise :class:`BadTapBody` or a codec error (all `PeerError`)."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(card), bytes(consumed), bytes(tap_id), int(amount)] if (
            (len(card), len(consumed), len(tap_id)) == (WRISTBAND_ID_BYTES, HASH_PREFIX_BYTES, TAP_ID_BYTES)
            and amount is not True
            and 0 < amount <= AMOUNT_MINOR_MAX
        ):
            return ReimbursementBody(card, consumed, tap_id, amount)
        case _:
            raise BadTapBody("what the venue bears is [card(8), consumed(16), tap_id(16), amount_minor]")


def _show(borne: ReimbursementBody) -> dict[str, DisplayValue]:
    return {
        "card": borne.card.hex(),
        "spent_twice": borne.consumed.hex(),
        "tap": borne.tap_id.hex(),
        "amount_minor": borne.amount_minor,
    }


BORNE: Final = EntryDefinition(
    Kind.BORNE, Lane.MONEY, lambda body, root: decode_reimbursement(body), _show, frozenset({Role.TILL})
)
