"""STOCK: a delivery of products to bars, recorded by a manager.

::

    body = [1, again, [[bar, product, quantity], ...]]

`bar` is a case-insensitive device name, so a spare device that takes over the name also takes over the stock. Entries
with equal contents are one delivery, whoever recorded them; `again` distinguishes a repeated delivery.
"""

import hashlib
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from mesh.core.codec import Value, decode_array, encode
from mesh.core.device_name import check_device_name, folded_name
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, STOCK_NUMBER_MAX, STOCK_ROWS_MAX
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_int_in

STOCK_VERSION = 1
_DIGEST_BYTES: Final = 8
type StockKey = tuple[str, int]
"""A bar's case-folded name and a product number."""


class BadDelivery(PeerError):
    """Malformed STOCK entry body. Ledgers store the message, so its wording must not change."""


@dataclass(frozen=True, slots=True)
class Delivery:
    numbers: Mapping[tuple[str, int], int]
    """Quantities by bar name, as entered, and product number. A negative quantity removes stock."""
    again: int = 0
    """The number of identical deliveries recorded before this one."""

    @property
    def places(self) -> dict[StockKey, int]:
        """The quantities by :data:`StockKey`, merging different spellings of a bar's name."""
        quantities = Counter[StockKey]()
        for (bar, product), quantity in self.numbers.items():
            quantities[folded_name(bar), product] += quantity
        return dict(quantities)

    @property
    def digest(self) -> bytes:
        """Identifies the delivery, however its bars are spelled."""
        return hashlib.sha256(Delivery(self.places, self.again).encode()).digest()[:_DIGEST_BYTES]

    def encode(self) -> bytes:
        rows: list[Value] = [[*key, quantity] for key, quantity in sorted(self.numbers.items())]
        return encode([STOCK_VERSION, self.again, rows])


def decode_delivery(body: bytes) -> Delivery:
    """Decode and validate a STOCK body, or raise :class:`BadDelivery` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [version, again, list(rows)] if (
            is_int_in(version, STOCK_VERSION, STOCK_VERSION)
            and is_int_in(again, 0, UINT32_MAX)
            and 1 <= len(rows) <= STOCK_ROWS_MAX
        ):
            parsed = [_parse_row(row) for row in rows]
        case _:
            raise BadDelivery("a delivery is [1, again, rows]")
    keys = [key for key, _ in parsed]
    if keys != sorted(set(keys)):
        raise BadDelivery("the rows of a delivery are in order, one for each product at a bar")
    return Delivery(dict(parsed), again)


def _parse_row(value: Value) -> tuple[tuple[str, int], int]:
    match value:
        case [str(bar), product, number] if (
            check_device_name(bar) is None
            and is_int_in(product, 1, UINT32_MAX)
            and is_int_in(number, -STOCK_NUMBER_MAX, STOCK_NUMBER_MAX)
            and number
        ):
            return (bar, product), number
        case _:
            raise BadDelivery("a row of a delivery is [bar, product, number]")


def _show(delivery: Delivery) -> dict[str, DisplayValue]:
    rows: list[DisplayValue] = [
        {"bar": bar, "product": product, "number": quantity} for (bar, product), quantity in delivery.numbers.items()
    ]
    return {"again": delivery.again, "rows": rows}


STOCK: Final = EntryDefinition(Kind.STOCK, Lane.CONTROL, decode_delivery, _show, MANAGERS)
