"""TILL: what happened at a register besides sales.

::

    TILL body = [1, what, cashier, amount_minor, note, closing]
    closing   = [] or [z, first_receipt, last_receipt, expected_minor, total_minor, absolute_minor]

A close has the totals of its Z report, so nobody reads further back than to the one before: the sum of all receipts
since the first one, and the sum of their absolute amounts, which nothing can lower.
"""

from __future__ import annotations

from dataclasses import astuple, dataclass
from enum import IntEnum
from typing import Final, TypeGuard

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.entries.definition import DisplayValue, EntryDefinition
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX, TILL_NOTE_CHARS_MAX

_NUMBER_MAX: Final = 2**32 - 1
_TOTAL_MAX: Final = 2**53
"""Of all nights of a register together; the largest integer that every JSON reader keeps exact."""


class BadTill(PeerError):
    """The body of a TILL entry does not have its shape; the entry counts for nothing."""


class TillAction(IntEnum):
    """What happened; the numbers are on disk."""

    SIGN_IN = 0
    """The cashier sells from here on; cashier 0: nobody."""
    FLOAT = 1
    """This much is in the drawer, and cash is taken from now on."""
    PUT_IN = 2
    TAKE_OUT = 3
    CLOSE = 4
    """The drawer was counted, and has this much: the Z report."""


@dataclass(frozen=True, slots=True)
class ClosingTotals:
    """What a Z report signs; receipts are 0 where there was none."""

    z: int
    first_receipt: int
    last_receipt: int
    expected_minor: int
    total_minor: int
    absolute_minor: int


@dataclass(frozen=True, slots=True)
class TillBody:
    """The body of a TILL entry."""

    what: TillAction
    cashier: int
    amount_minor: int = 0
    note: str = ""
    closing: ClosingTotals | None = None

    def encode(self) -> bytes:
        closing: list[Value] = [] if self.closing is None else list(astuple(self.closing))
        return encode([1, int(self.what), self.cashier, self.amount_minor, self.note, closing])


def decode_till(body: bytes) -> TillBody:
    """Parse a TILL body strictly, or raise :class:`BadTill` or a codec error (all `PeerError`)."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [1, what, cashier, amount, str(note), list(closing)] if (
            _is_within(what, 0, max(TillAction))
            and _is_within(cashier, 0, _NUMBER_MAX)
            and _is_within(amount, 0, AMOUNT_MINOR_MAX)
            and len(note) <= TILL_NOTE_CHARS_MAX
            and bool(closing) is (what == TillAction.CLOSE)
        ):
            return TillBody(TillAction(what), cashier, amount, note, _parse_closing(closing) if closing else None)
        case _:
            raise BadTill("what happened at a register is [1, what, cashier, amount_minor, note, closing]")


def _parse_closing(value: list[Value]) -> ClosingTotals:
    match value:
        case [z, first, last, expected, total, absolute] if (
            _is_within(z, 1, _NUMBER_MAX)
            and _is_within(first, 0, _NUMBER_MAX)
            and _is_within(last, 0, _NUMBER_MAX)
            and _is_within(expected, -_TOTAL_MAX, _TOTAL_MAX)
            and _is_within(total, -_TOTAL_MAX, _TOTAL_MAX)
            and _is_within(absolute, 0, _TOTAL_MAX)
        ):
            return ClosingTotals(z, first, last, expected, total, absolute)
        case _:
            raise BadTill("a close has six totals, each within its range")


def _is_within(value: Value, least: int, most: int) -> TypeGuard[int]:
    return type(value) is int and least <= value <= most


def _show(till: TillBody) -> dict[str, DisplayValue]:
    closing = till.closing
    totals: dict[str, DisplayValue] = (
        {}
        if closing is None
        else {
            "z": closing.z,
            "first_receipt": closing.first_receipt,
            "last_receipt": closing.last_receipt,
            "expected_minor": closing.expected_minor,
            "total_minor": closing.total_minor,
            "absolute_minor": closing.absolute_minor,
        }
    )
    said: dict[str, DisplayValue] = {"what": till.what.name, "cashier": till.cashier, "amount_minor": till.amount_minor}
    return {**said, "note": till.note, **totals}


TILL: Final = EntryDefinition(Kind.TILL, Lane.MONEY, lambda body, root: decode_till(body), _show, SELLING)
