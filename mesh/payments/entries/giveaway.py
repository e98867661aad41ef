"""GIVEAWAY: value that a cashier gave away, and the supervisor who approved it.

::

    body = [reference(0 or 16), cashier, supervisor, [[reason, amount_minor], ...]]

It is the first entry of the transaction that moves the money. No balance depends on it.
"""

from collections.abc import Mapping
from enum import IntEnum
from typing import Final

from msgspec import Struct

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, TOTAL_MINOR_MAX
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_int_in
from mesh.payments.entries.sale import NONCE_BYTES
from mesh.payments.entries.staff import NO_CASHIER


class GiveawayReason(IntEnum):
    """The numbers are stored, and the names appear in JSON. Credits and discounts map to them by name."""

    UNSTATED = 0
    OVERCHARGED = 1
    UNDELIVERED = 2
    GOODWILL = 3
    OTHER = 4
    STAFF = 5
    GIFT = 6
    ARTIST = 7
    SPILLED = 8
    REFUND = 9
    REIMBURSEMENT = 10
    DEPOSIT_RETURN = 11
    TOP_UP_VOID = 12
    CASH_OUT = 13
    REVERSAL = 14
    """An earlier giveaway was taken back. Reports subtract the amount."""
    BEFORE_FLOAT = 15
    """Cash that was recorded before the float. Only earlier releases write it."""


type Amounts = Mapping[GiveawayReason, int]
"""Positive amounts in minor units."""


class Giveaway(Struct, frozen=True):
    amounts: Amounts
    cashier: int = NO_CASHIER
    supervisor: int = NO_CASHIER
    reference: bytes = b""
    """The order's nonce or the tap id, if there is one. A restored register may sign the same one again."""

    def encode(self) -> bytes:
        amounts: list[Value] = [[int(reason), minor] for reason, minor in sorted(self.amounts.items())]
        return encode([self.reference, self.cashier, self.supervisor, amounts])


def decode_giveaway(body: bytes) -> Giveaway:
    """Decode and validate a GIVEAWAY body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(reference), cashier, supervisor, list(pairs)] if (
            len(reference) in {0, NONCE_BYTES}
            and is_int_in(cashier, 0, UINT32_MAX)
            and is_int_in(supervisor, 0, UINT32_MAX)
            and (amounts := dict(map(_parse_amount, pairs)))
            and sorted(map(list, amounts.items())) == pairs
        ):
            return Giveaway(amounts, cashier, supervisor, reference)
        case _:
            raise PeerError("a GIVEAWAY body must be [reference, cashier, supervisor, amounts by ascending reason]")


def _parse_amount(pair: Value) -> tuple[GiveawayReason, int]:
    match pair:
        case [reason, minor] if is_int_in(reason, 0, max(GiveawayReason)) and is_int_in(minor, 1, TOTAL_MINOR_MAX):
            return GiveawayReason(reason), minor
        case _:
            raise PeerError("an amount of a GIVEAWAY must be [reason, amount_minor]")


def _show(giveaway: Giveaway) -> dict[str, DisplayValue]:
    return {
        "reference": giveaway.reference.hex(),
        "cashier": giveaway.cashier,
        "supervisor": giveaway.supervisor,
        **{f"{reason.name.lower()}_minor": minor for reason, minor in giveaway.amounts.items()},
    }


GIVEAWAY: Final = EntryDefinition(Kind.GIVEAWAY, Lane.MONEY, decode_giveaway, _show, SELLING)
