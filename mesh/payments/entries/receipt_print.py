"""PRINT: a register issued one of its receipts, as the original or as a numbered copy.

::

    body = [1, sale(16), receipt, copy, cashier]

It is committed before the receipt is printed, and moves no money. Earlier releases relay it without reading it.
"""

from typing import Final

from msgspec import Struct

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_int_in
from mesh.payments.entries.sale import NONCE_BYTES, NUMBER_MAX

PRINT_VERSION: Final = 1
COPY_MAX: Final = 9_999
"""The fiscal API accepts four digits for the number of a copy."""


class BadPrint(PeerError):
    """Malformed PRINT entry body."""


class PrintBody(Struct, frozen=True):
    sale: bytes
    """The nonce of the sale or refund."""
    receipt: int
    """Its receipt number."""
    copy: int
    """0 for the original; copies count from 1."""
    cashier: int
    """The cashier who printed it; 0 if nobody signed in."""

    def encode(self) -> bytes:
        return encode([PRINT_VERSION, self.sale, self.receipt, self.copy, self.cashier])


def decode_print(body: bytes) -> PrintBody:
    """Decode and validate a PRINT body, or raise :class:`BadPrint` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [version, bytes(sale), receipt, copy, cashier] if (
            is_int_in(version, PRINT_VERSION, PRINT_VERSION)
            and len(sale) == NONCE_BYTES
            and is_int_in(receipt, 1, NUMBER_MAX)
            and is_int_in(copy, 0, COPY_MAX)
            and is_int_in(cashier, 0, UINT32_MAX)
        ):
            return PrintBody(sale, receipt, copy, cashier)
        case _:
            raise BadPrint("a PRINT body must be [1, sale(16), receipt, copy, cashier]")


def _show(printed: PrintBody) -> dict[str, DisplayValue]:
    return {"sale": printed.sale.hex(), "receipt": printed.receipt, "copy": printed.copy, "cashier": printed.cashier}


PRINT: Final = EntryDefinition(Kind.PRINT, Lane.MONEY, decode_print, _show, SELLING)
