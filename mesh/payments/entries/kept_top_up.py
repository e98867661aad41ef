"""KEPT_TOP_UP: staff state that they kept the guest's payment for a torn top-up (spec/entry.md, "Kept top-up").

::

    body = [[tap_id(16), operation, amount_minor, card(8)], method, rounding_minor, cashier, ...]

It is in the money log, so its position says which shift took the payment. It changes no balance: the top-up still
needs its TAP entry or a manager's adjustment. Further fields are ignored, so that later releases can add some.
"""

from typing import Final

from msgspec import Struct

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import Kind, Lane, Operation
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.definition import TILLS, DisplayValue, EntryDefinition
from mesh.payments.entries.end import UnfinishedTap, parse_unfinished_tap, show_unfinished_tap
from mesh.payments.entries.fields import UINT32_MAX, is_int_in
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.supplement import TOP_UP_METHODS


class KeptTopUp(Struct, frozen=True):
    """`method`, `rounding_minor` and `cashier` are those of the tap's supplement."""

    tap: UnfinishedTap
    method: PaymentMethod
    rounding_minor: int = 0
    cashier: int = 0

    @property
    def cash_minor(self) -> int:
        """What the drawer has gained."""
        return self.tap.amount_minor + self.rounding_minor if self.method is PaymentMethod.CASH else 0

    def encode(self) -> bytes:
        return encode([self.tap.as_value(), int(self.method), self.rounding_minor, self.cashier])


def decode_kept_top_up(body: bytes) -> KeptTopUp:
    """Decode and validate a KEPT_TOP_UP body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [value, method, rounding, cashier, *_] if (
            type(method) is int
            and method in TOP_UP_METHODS
            and is_int_in(rounding, -AMOUNT_MINOR_MAX, AMOUNT_MINOR_MAX)
            and is_int_in(cashier, 0, UINT32_MAX)
        ):
            tap = parse_unfinished_tap(value)
        case _:
            raise PeerError(
                "a KEPT_TOP_UP body must be [tap, method, rounding_minor, cashier], paid in cash or by card"
            )
    if tap.operation not in {Operation.ISSUE, Operation.TOP_UP} or not tap.amount_minor:
        raise PeerError("a KEPT_TOP_UP must name a top-up or an issue with an amount")
    return KeptTopUp(tap, PaymentMethod(method), rounding, cashier)


def _show(kept: KeptTopUp) -> dict[str, DisplayValue]:
    return {
        **show_unfinished_tap(kept.tap),
        "method": kept.method.name,
        "rounding_minor": kept.rounding_minor,
        "cashier": kept.cashier,
    }


KEPT_TOP_UP: Final = EntryDefinition(Kind.KEPT_TOP_UP, Lane.MONEY, decode_kept_top_up, _show, TILLS)
