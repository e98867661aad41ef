"""STOCK: what was delivered to which bar, from a manager."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, TypeAlias, TypeGuard

from mesh.core.codec import Value, decode_array, encode
from mesh.core.device_name import check_device_name, folded_name
from mesh.core.kinds import Kind, Lane, Role
from mesh.entries.definition import DisplayValue, EntryDefinition
from mesh.entries.sale import NUMBER_MAX
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, STOCK_NUMBER_MAX, STOCK_ROWS_MAX

STOCK_VERSION = 1
StockKey: TypeAlias = tuple[str, int]
"""What has a stock: a bar, by :func:`~mesh.core.device_name.folded_name`, and the number of a product."""


class BadDelivery(PeerError):
    """The body of a STOCK entry does not have its shape; the entry counts for nothing."""


@dataclass(frozen=True, slots=True)
class Delivery:
    """What was brought to bars, or moved away where the number is less than nothing."""

    numbers: Mapping[tuple[str, int], int]
    """By the bar's name as it was written, and the number of the product."""
    again: int = 0
    """How many deliveries just like this one were recorded before it."""

    @property
    def places(self) -> dict[StockKey, int]:
        """The same, whatever way the names were written."""
        found = Counter[StockKey]()
        for (bar, product), number in self.numbers.items():
            found[folded_name(bar), product] += number
        return dict(found)

    def encode(self) -> bytes:
        """The body of its entry."""
        rows: list[Value] = [[*place, number] for place, number in sorted(self.numbers.items())]
        return encode([STOCK_VERSION, self.again, rows])


def decode_delivery(body: bytes) -> Delivery:
    """Parse a STOCK body strictly, or raise :class:`BadDelivery` or a codec error (all `PeerError`)."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [version, again, list(rows)] if (
            _is_within(version, STOCK_VERSION, STOCK_VERSION)
            and _is_within(again, 0, NUMBER_MAX)
            and 1 <= len(rows) <= STOCK_ROWS_MAX
        ):
            found = [_parse_row(row) for row in rows]
        case _:
            raise BadDelivery("a delivery is [1, again, rows]")
    places = [place for place, _ in found]
    if places != sorted(set(places)):
        raise BadDelivery("the rows of a delivery are in order, one for each product at a bar")
    return Delivery(dict(found), again)


def _parse_row(value: Value) -> tuple[tuple[str, int], int]:
    match value:
        case [str(bar), product, number] if (
            check_device_name(bar) is None
            and _is_within(product, 1, NUMBER_MAX)
            and _is_within(number, -STOCK_NUMBER_MAX, STOCK_NUMBER_MAX)
            and number
        ):
            return (bar, product), number
        case _:
            raise BadDelivery("a row of a delivery is [bar, product, number]")


def _is_within(value: Value, least: int, most: int) -> TypeGuard[int]:
    return type(value) is int and least <= value <= most


def _show(delivery: Delivery) -> dict[str, DisplayValue]:
    rows: list[DisplayValue] = [
        {"bar": bar, "product": product, "number": number} for (bar, product), number in delivery.numbers.items()
    ]
    return {"again": delivery.again, "rows": rows}


STOCK: Final = EntryDefinition(
    Kind.STOCK, Lane.CONTROL, lambda body, root: decode_delivery(body), _show, frozenset({Role.MANAGER})
)
