"""SUPPLEMENT: facts about the next entry of the same log, for which the TAP, SALE and TILL formats have no field.

::

    body = [cashier, method, reference, rounding_minor, excess_minor, ? supervisor, ...]

It is committed in one transaction with that entry, and only if it adds something. Earlier releases relay it without
reading it. Further fields are ignored, so that later releases can add some.

Earlier releases reject the method TICKET, so a supplement with that method is a TICKET_SUPPLEMENT entry.
"""

from functools import partial
from typing import Final

from msgspec import Struct

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX, TOTAL_MINOR_MAX
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_int_in
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.ticket import CreditPart, decode_credit_part, is_credit_part

TOP_UP_METHODS: Final = frozenset({PaymentMethod.CASH, PaymentMethod.CARD})
SUPPLEMENT_KINDS: Final = frozenset({int(Kind.SUPPLEMENT), int(Kind.TICKET_SUPPLEMENT)})


class Supplement(Struct, frozen=True):
    cashier: int
    """The cashier who made the refund or tap; 0 if nobody signed in."""
    method: PaymentMethod = PaymentMethod.CASH
    """The payment method of a top-up or issue, or of its void: TICKET, or one of :data:`TOP_UP_METHODS`."""
    reference: bytes = b""
    """The bank card terminal's response for that payment, or a ticket's encoded `CreditPart`."""
    rounding_minor: int = 0
    """The cash that the drawer gained by rounding; negative if it lost some."""
    excess_minor: int = 0
    """The part of a TILL entry's amount that exceeds `AMOUNT_MINOR_MAX`."""
    supervisor: int = 0
    """The supervisor who approved the tap; 0 if none had to."""

    @property
    def kind(self) -> Kind:
        return Kind.TICKET_SUPPLEMENT if self.method is PaymentMethod.TICKET else Kind.SUPPLEMENT

    @property
    def credit_part(self) -> CreditPart | None:
        return decode_credit_part(self.reference) if self.method is PaymentMethod.TICKET else None

    def encode(self) -> bytes:
        fields: list[Value] = [self.cashier, int(self.method), self.reference, self.rounding_minor, self.excess_minor]
        return encode([*fields, self.supervisor] if self.supervisor else fields)


def decode_supplement(body: bytes, kind: int | None = None) -> Supplement:
    """Decode a body of this kind, by default of either, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [cashier, method, bytes(reference), rounding, excess, *rest] if (
            is_int_in(cashier, 0, UINT32_MAX)
            and type(method) is int
            and _is_allowed(method, reference, kind)
            and is_int_in(rounding, -AMOUNT_MINOR_MAX, AMOUNT_MINOR_MAX)
            and is_int_in(excess, 0, TOTAL_MINOR_MAX)
        ):
            supervisor = next((number for number in rest[:1] if is_int_in(number, 0, UINT32_MAX)), 0)
            return Supplement(cashier, PaymentMethod(method), reference, rounding, excess, supervisor)
        case _:
            raise PeerError("a SUPPLEMENT body must be [cashier, method, reference, rounding_minor, excess_minor]")


def _is_allowed(method: int, reference: bytes, kind: int | None) -> bool:
    if method == PaymentMethod.TICKET:
        return kind != Kind.SUPPLEMENT and is_credit_part(reference)
    return kind != Kind.TICKET_SUPPLEMENT and method in TOP_UP_METHODS


def _show(supplement: Supplement) -> dict[str, DisplayValue]:
    return {
        "cashier": supplement.cashier,
        "method": supplement.method.name,
        "reference": supplement.reference.hex(),
        "rounding_minor": supplement.rounding_minor,
        "excess_minor": supplement.excess_minor,
    }


SUPPLEMENT: Final = EntryDefinition(
    Kind.SUPPLEMENT, Lane.MONEY, partial(decode_supplement, kind=Kind.SUPPLEMENT), _show, SELLING
)
TICKET_SUPPLEMENT: Final = EntryDefinition(
    Kind.TICKET_SUPPLEMENT, Lane.MONEY, partial(decode_supplement, kind=Kind.TICKET_SUPPLEMENT), _show, SELLING
)
