"""SOLD_OUT: the office has marked a product as sold out, or has put it back on sale. No balance depends on it.

::

    body = [product, number, is_sold_out]
"""

from typing import Final

from msgspec import Struct

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_int_in


class SoldOutSwitch(Struct, frozen=True):
    product: int
    number: int
    """Exceeds that of every switch of this product that the author knew."""
    is_sold_out: bool

    def encode(self) -> bytes:
        return encode([self.product, self.number, self.is_sold_out])


def decode_sold_out(body: bytes) -> SoldOutSwitch:
    """Decode and validate a SOLD_OUT body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [product, number, bool(is_sold_out)] if is_int_in(product, 1, UINT32_MAX) and is_int_in(
            number, 1, UINT32_MAX
        ):
            return SoldOutSwitch(product, number, is_sold_out)
        case _:
            raise PeerError("a SOLD_OUT body must be [product, number, is_sold_out]")


def _show(switch: SoldOutSwitch) -> dict[str, DisplayValue]:
    return {"product": switch.product, "number": switch.number, "is_sold_out": switch.is_sold_out}


SOLD_OUT: Final = EntryDefinition(Kind.SOLD_OUT, Lane.CONTROL, decode_sold_out, _show, MANAGERS)
