"""Turns valid SALE bodies into postings quickly. A report reads every sale, and the same few orders recur all night.

Most sales are paid by one tap, and differ from an earlier one only in their header and the tap id. The rest of their
bytes is the key of a cache, so their lines are not decoded again.
"""

import re
from functools import lru_cache
from typing import Any, Final

from mesh.core.codec import NotCanonical, decode_validated, encode
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import LineKind, OrderLine
from mesh.payments.entries.tap_body import TAP_ID_BYTES
from mesh.payments.views.sales.postings import Postings, receipt_postings

type PostedSale = tuple[int, bytes, int, bool, tuple[tuple[bytes, int], ...], Postings, int]
"""(receipt number, nonce, cashier, is a refund, (tap id, amount) of each wristband tender, postings, total)."""

_UINT: Final = rb"(?:[\x00-\x17]|\x18.|\x19..|\x1a.{4}|\x1b.{8})"
_SALE_WITH_FINAL_REFERENCE: Final = re.compile(
    rb"\x87\x01(%b)\x50(.{16})" % _UINT  # [1, number, nonce,
    + rb"\x85(\x40|\x58\x20.{32})(%b)%b%b" % (_UINT, _UINT, _UINT)  # [catalogue, cashier, place, begun_ms,
    + rb"(.+)(.{16})\x40\x00",  # lines], tenders that end with a tap id, no `about`, no reason]
    re.DOTALL,
)
_ANY_TAP_ID: Final = bytes(TAP_ID_BYTES)
_decode_integer: Final = lru_cache(maxsize=8192)(decode_validated)


def read_sale(body: bytes) -> PostedSale:
    if (match := _SALE_WITH_FINAL_REFERENCE.fullmatch(body)) is not None:
        number, nonce, catalogue, cashier, content, tap_id = match.groups()
        if (posted := _post_single_tap(catalogue, content)) is not None:
            postings, total = posted
            return _decode_integer(number), nonce, _decode_integer(cashier), False, ((tap_id, total),), postings, total
    _, number, nonce, (catalogue, cashier, _, _, lines), tenders, about, _ = decode_validated(body)
    taps = tuple((tap_id, amount) for method, amount, tap_id in tenders if method == PaymentMethod.WRISTBAND)
    payments = tuple(tender[:2] for tender in tenders)
    return number, nonce, cashier, bool(about), taps, *_post(catalogue, lines, payments, bool(about))


@lru_cache(maxsize=8192)
def _post_single_tap(catalogue: bytes, content: bytes) -> tuple[Postings, int] | None:
    """Post encoded lines and tenders, or return None unless they end just before the id of their only tap."""
    encoded = b"\x82" + content + _ANY_TAP_ID
    try:
        lines, tenders = decode_validated(encoded)
    except NotCanonical:
        return None
    match tenders:
        case [(PaymentMethod.WRISTBAND, amount, tap_id)] if (
            tap_id == _ANY_TAP_ID and encode((lines, tenders)) == encoded
        ):
            return _post(decode_validated(catalogue), lines, ((PaymentMethod.WRISTBAND, amount),), False)
        case _:
            return None


@lru_cache(maxsize=8192)
def _post(
    catalogue: bytes, lines: tuple[tuple[Any, ...], ...], payments: tuple[tuple[int, int], ...], is_refund: bool
) -> tuple[Postings, int]:
    """Return a receipt's postings and total from its decoded fields."""
    parsed = [
        OrderLine(LineKind(kind), product, quantity, unit_minor, discount_minor, reason, rate, gross_minor, net_minor)
        for kind, product, quantity, unit_minor, discount_minor, reason, rate, gross_minor, net_minor in lines
    ]
    paid = [(PaymentMethod(method), amount_minor) for method, amount_minor in payments]
    return receipt_postings(catalogue, parsed, paid, is_refund=is_refund), sum(amount for _, amount in paid)
