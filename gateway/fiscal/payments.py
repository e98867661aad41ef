"""What paid a sale, as the fiscal API lists it: one to ten payments. Pure."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from gateway.fiscal.canonical import JsonObject, sanitise_text
from gateway.fiscal.formats import format_euros
from gateway.fiscal.settings import WristbandPayment
from mesh.entries.sale import PaymentMethod, Tender

PAYMENTS_MAX: Final = 10
_CARD_NUMBER: Final = re.compile(r"[*0-9]{4,19}")
_DIGITS_SHOWN: Final = 4
_VOUCHER_CHARS_MAX: Final = 20
_FREE: Final[JsonObject] = {"type": "OTHER", "name": "Free"}
_CARD: Final[JsonObject] = {"type": "OTHER", "name": "Card"}
_VOUCHER: Final[JsonObject] = {"type": "OTHER", "name": "Voucher"}
_WRISTBANDS: Final[dict[WristbandPayment, JsonObject]] = {
    WristbandPayment.OTHER: {"type": "OTHER", "name": "Cashless"},
    WristbandPayment.PREPAID: {"type": "CARD", "number": "****", "kind": "PREPAID"},
    WristbandPayment.VOUCHER: {"type": "VOUCHER", "number": "WRISTBAND", "kind": "MULTIPLE"},
}


def build_payments(tenders: Sequence[Tender], wristband: WristbandPayment) -> list[JsonObject]:
    """Each tender; a sale without any was free. What was given back is less than nothing.

    An order can be paid in more parts than the API takes. Then those of one kind are added up.
    """
    found = [(_payment(tender, wristband, is_numbered=True), tender.amount_minor) for tender in tenders]
    if len(found) > PAYMENTS_MAX:
        found = []
        for tender in tenders:
            payment = _payment(tender, wristband, is_numbered=False)
            at = next((at for at, (one, _) in enumerate(found) if one == payment), len(found))
            found[at : at + 1] = [(payment, tender.amount_minor + sum(minor for _, minor in found[at : at + 1]))]
    return [
        {**payment, "details": {"amount": format_euros(minor), "currency": "EUR"}}
        for payment, minor in found or [(_FREE, 0)]
    ]


def _payment(tender: Tender, wristband: WristbandPayment, *, is_numbered: bool) -> JsonObject:
    said = tender.reference.decode("ascii", "replace") if is_numbered else ""
    match tender.kind:
        case PaymentMethod.WRISTBAND:
            return _WRISTBANDS[wristband]
        case PaymentMethod.CARD:
            return _card(said)
        case PaymentMethod.CASH:
            return {"type": "CASH"}
        case PaymentMethod.VOUCHER:
            number = sanitise_text(said, _VOUCHER_CHARS_MAX)
            return {"type": "VOUCHER", "number": number, "kind": "SINGLE"} if number else _VOUCHER
        case PaymentMethod.GIVEN:
            return _FREE


def _card(said: str) -> JsonObject:
    """`said` is the masked number and the authorisation, as the terminal gave them. Terminals do not say whether a card
    is one for credit; most French ones are not."""
    number = said.partition(" ")[0]
    if _CARD_NUMBER.fullmatch(number) is None:
        return _CARD
    masked = "*" * (len(number) - _DIGITS_SHOWN) + number[-_DIGITS_SHOWN:]
    return {"type": "CARD", "number": masked, "kind": "DEBIT"}
