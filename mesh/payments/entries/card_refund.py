"""CARD_REFUND: the state of the refund to a bank card that follows the void of a top-up.

::

    body = [void(16), state, amount_minor, cashier, reference]

A till writes it twice: with the void, when the refund becomes due, and again with the outcome. No balance depends on
it. Earlier releases relay it without reading it.
"""

from enum import IntEnum
from typing import Final

from msgspec import Struct

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_int_in
from mesh.payments.entries.tap_body import TAP_ID_BYTES


class RefundState(IntEnum):
    DUE = 0
    REFUNDED = 1
    PUT_BACK = 2
    """The card was not refunded, and a top-up has put the money back on a wristband."""


class CardRefund(Struct, frozen=True):
    void: bytes
    """The tap id of the void."""
    state: RefundState
    amount_minor: int
    cashier: int = 0
    reference: bytes = b""
    """The card terminal's response: for the refund if it was made, and otherwise for the top-up."""

    @property
    def is_due(self) -> bool:
        return self.state is RefundState.DUE

    def encode(self) -> bytes:
        return encode([self.void, int(self.state), self.amount_minor, self.cashier, self.reference])


def decode_card_refund(body: bytes) -> CardRefund:
    """Decode and validate a CARD_REFUND body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(void), state, amount, cashier, bytes(reference)] if (
            len(void) == TAP_ID_BYTES
            and is_int_in(state, 0, max(RefundState))
            and is_int_in(amount, 1, AMOUNT_MINOR_MAX)
            and is_int_in(cashier, 0, UINT32_MAX)
        ):
            return CardRefund(void, RefundState(state), amount, cashier, reference)
        case _:
            raise PeerError("a CARD_REFUND body must be [void(16), state, amount_minor, cashier, reference]")


def _show(refund: CardRefund) -> dict[str, DisplayValue]:
    return {
        "void": refund.void.hex(),
        "state": refund.state.name,
        "amount_minor": refund.amount_minor,
        "cashier": refund.cashier,
        "reference": refund.reference.hex(),
    }


CARD_REFUND: Final = EntryDefinition(Kind.CARD_REFUND, Lane.MONEY, decode_card_refund, _show, SELLING)
