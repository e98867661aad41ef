"""Conversion of a sale's tenders into the fiscal API's list of payments.

`PAYMENT_METHODS` gives each method's default type and name. This module adds bank card and voucher numbers, and applies
the `wristband_payment` setting.
"""

import re
from collections import Counter
from collections.abc import Sequence
from typing import Final

from gateway.fiscal.formats import JsonObject, format_euros
from gateway.fiscal.settings import WristbandPayment
from mesh.payments.entries.payment_methods import PAYMENT_METHODS, PaymentMethod
from mesh.payments.entries.sale import Tender
from mesh.payments.views.register.voucher_number import MAC_DIGITS, is_voucher_number

PAYMENTS_MAX: Final = 10
_CARD_NUMBER: Final = re.compile(r"[*0-9]{4,19}")
_DIGITS_SHOWN: Final = 4
_HIDDEN: Final = "****"
"""The shortest mask that the API accepts in a card or voucher number."""


def build_payments(tenders: Sequence[Tender], wristband: WristbandPayment) -> list[JsonObject]:
    """Return one payment per tender, with negative amounts for refunds. A sale without tenders was free.

    More than `PAYMENTS_MAX` tenders are summed by payment method, which drops their card and voucher numbers.
    """
    if len(tenders) > PAYMENTS_MAX:
        totals = Counter[PaymentMethod]()
        for tender in tenders:
            totals[tender.kind] += tender.amount_minor
        tenders = [Tender(method, total_minor, b"") for method, total_minor in totals.items()]
    return [
        {**_describe(tender, wristband), "details": {"amount": format_euros(tender.amount_minor), "currency": "EUR"}}
        for tender in tenders or [Tender(PaymentMethod.GIVEN, 0, b"")]
    ]


def _describe(tender: Tender, wristband: WristbandPayment) -> JsonObject:
    reference = tender.reference.decode("ascii", "replace")
    match tender.kind:
        case PaymentMethod.WRISTBAND if wristband is WristbandPayment.PREPAID:
            return {"type": "CARD", "number": _HIDDEN, "kind": "PREPAID"}
        case PaymentMethod.WRISTBAND if wristband is WristbandPayment.VOUCHER:
            return {"type": "VOUCHER", "number": _HIDDEN, "kind": "MULTIPLE"}
        # A bank card's reference is "<masked number> <authorisation code>". Terminals do not distinguish credit from
        # debit, and most French cards are debit cards.
        case PaymentMethod.CARD if _CARD_NUMBER.fullmatch(number := reference.partition(" ")[0]):
            return {"type": "CARD", "number": number[-_DIGITS_SHOWN:].rjust(len(number), "*"), "kind": "DEBIT"}
        # A refund makes a voucher valid again, so its MAC stays secret. The value and serial number identify it.
        case PaymentMethod.VOUCHER if is_voucher_number(reference):
            return {"type": "VOUCHER", "number": reference[:-MAC_DIGITS] + _HIDDEN, "kind": "SINGLE"}
        case _:
            row = PAYMENT_METHODS[tender.kind]
            return {"type": row.fiscal_type} | ({} if row.fiscal_name is None else {"name": row.fiscal_name})
