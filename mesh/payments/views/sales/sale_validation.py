"""Recognises the usual valid SALE body quickly. Validation was a third of the cost of reading a register's sales.

A pattern accepts only headers that are certainly valid. The lines and tenders that follow recur all night, apart from
the last tap id, so the strict decoder sees each of them once, in a body with a fixed header and tap id.
"""

import re
from functools import lru_cache
from typing import Final

from mesh.errors import PeerError
from mesh.payments.entries.sale import NONCE_BYTES, decode_sale, imbalance
from mesh.payments.entries.tap_body import TAP_ID_BYTES

_POSITIVE: Final = rb"(?:[\x01-\x17]|\x18[\x18-\xff]|\x19[\x01-\xff].)"
"""The deterministic encodings of 1 to 65,535."""
_USUAL_SALE: Final = re.compile(
    rb"\x87\x01%b\x50.{16}" % _POSITIVE  # [1, number, nonce,
    + rb"\x85(?:\x40|\x58\x20.{32})(?:\x00|%b){2}" % _POSITIVE  # [catalogue, cashier, place,
    + rb"\x1b\x00\x00[\x01-\xff].{5}"  # begun_ms from 2004 on,
    + rb"(.{1,256}).{16}\x40\x00",  # lines], tenders that end with a tap id, no `about`, no reason]
    re.DOTALL,
)
_ANY_HEADER: Final = b"\x87\x01\x01\x50" + bytes(NONCE_BYTES) + b"\x85\x40\x00\x00\x00"
_ANY_TAP_ID: Final = bytes(TAP_ID_BYTES)


def is_usual_valid_sale(body: bytes) -> bool:
    """Return True only for a valid body. Any other needs the full validation."""
    match = _USUAL_SALE.fullmatch(body)
    return match is not None and _is_valid_with_any_tap_id(match[1])


@lru_cache(maxsize=8192)
def _is_valid_with_any_tap_id(content: bytes) -> bool:
    try:
        sale = decode_sale(_ANY_HEADER + content + _ANY_TAP_ID + b"\x40\x00")
    except PeerError:
        return False
    # Otherwise, the bytes that were replaced may be part of the structure.
    ends_with_tap_id = bool(sale.tenders) and sale.tenders[-1].reference == _ANY_TAP_ID
    return ends_with_tap_id and not (sale.about or sale.reason) and imbalance(sale) is None
