"""TILL: cashier sign-ins and cash drawer events at a register.

::

    TILL body = [1, action, cashier, amount_minor, note, closing]
    closing   = [] or [z, first_receipt, last_receipt, expected_minor, total_minor, absolute_minor]

A close includes the running totals of its Z (end-of-day) report, so the next report needs no earlier entries: the sum
of all receipts ever issued, and the sum of their absolute amounts, which never decreases.
"""

from enum import IntEnum
from typing import Final

from msgspec import Struct

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX, TILL_NOTE_CHARS_MAX, TOTAL_MINOR_MAX
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_int_in

NOT_COUNTED: Final = "not counted"
"""The note of a close without a count, because no cash has moved. Its amount is that of the previous count."""
NO_FLOAT: Final = "no float"
"""The note of a count that has no difference, because nobody stated a float before the shift's cash moved."""


class BadTill(PeerError):
    """Malformed TILL entry body."""


class TillAction(IntEnum):
    """The type of a TILL entry. The numbers are stored and must not change."""

    SIGN_IN = 0
    """A cashier signed in. Cashier 0 means signed out."""
    FLOAT = 1
    """The drawer was opened with this amount, and cash is accepted from now on."""
    PUT_IN = 2
    TAKE_OUT = 3
    CLOSE = 4
    """The drawer was counted at this amount, which ends the business day."""


class ClosingTotals(Struct, frozen=True):
    """The signed totals of Z report number `z`. The receipt numbers are 0 for a day without receipts."""

    z: int
    first_receipt: int
    last_receipt: int
    expected_minor: int
    total_minor: int
    absolute_minor: int

    def as_value(self) -> list[Value]:
        return [
            self.z,
            self.first_receipt,
            self.last_receipt,
            self.expected_minor,
            self.total_minor,
            self.absolute_minor,
        ]


class TillBody(Struct, frozen=True):
    what: TillAction
    cashier: int
    amount_minor: int = 0
    note: str = ""
    closing: ClosingTotals | None = None

    def encode(self) -> bytes:
        closing: list[Value] = [] if self.closing is None else self.closing.as_value()
        return encode([1, int(self.what), self.cashier, self.amount_minor, self.note, closing])


def decode_till(body: bytes) -> TillBody:
    """Decode and validate a TILL body, or raise :class:`BadTill` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [1, action, cashier, amount, str(note), list(closing)] if (
            is_int_in(action, 0, max(TillAction))
            and is_int_in(cashier, 0, UINT32_MAX)
            and is_int_in(amount, 0, AMOUNT_MINOR_MAX)
            and len(note) <= TILL_NOTE_CHARS_MAX
            and bool(closing) is (action == TillAction.CLOSE)
        ):
            return TillBody(
                what=TillAction(action),
                cashier=cashier,
                amount_minor=amount,
                note=note,
                closing=_parse_closing(closing) if closing else None,
            )
        case _:
            raise BadTill("a TILL body must be [1, action, cashier, amount_minor, note, closing]")


def _parse_closing(value: list[Value]) -> ClosingTotals:
    match value:
        case [z, first, last, expected, total, absolute] if (
            is_int_in(z, 1, UINT32_MAX)
            and is_int_in(first, 0, UINT32_MAX)
            and is_int_in(last, 0, UINT32_MAX)
            and is_int_in(expected, -TOTAL_MINOR_MAX, TOTAL_MINOR_MAX)
            and is_int_in(total, -TOTAL_MINOR_MAX, TOTAL_MINOR_MAX)
            and is_int_in(absolute, 0, TOTAL_MINOR_MAX)
        ):
            return ClosingTotals(
                z=z,
                first_receipt=first,
                last_receipt=last,
                expected_minor=expected,
                total_minor=total,
                absolute_minor=absolute,
            )
        case _:
            raise BadTill("a closing must have six totals, each within its range")


def _show(till: TillBody) -> dict[str, DisplayValue]:
    shown: dict[str, DisplayValue] = {
        "what": till.what.name,
        "cashier": till.cashier,
        "amount_minor": till.amount_minor,
        "note": till.note,
    }
    if till.closing is not None:
        shown |= {
            "z": till.closing.z,
            "first_receipt": till.closing.first_receipt,
            "last_receipt": till.closing.last_receipt,
            "expected_minor": till.closing.expected_minor,
            "total_minor": till.closing.total_minor,
            "absolute_minor": till.closing.absolute_minor,
        }
    return shown


TILL: Final = EntryDefinition(Kind.TILL, Lane.MONEY, decode_till, _show, SELLING)
