"""Payment methods, and the table from which every report takes its rows, columns and labels.

To add a method, add a member to :class:`PaymentMethod` and a row to :data:`PAYMENT_METHODS`. Reports must iterate over
that table instead of listing methods themselves, so that no method can be missing from a total.
"""

from collections.abc import Collection, Mapping
from enum import IntEnum
from typing import Final

from msgspec import Struct

from mesh.messages import _


class PaymentMethod(IntEnum):
    """A way to pay. The numbers are stored in SALE entries, and the names appear in JSON and CSV output."""

    WRISTBAND = 0
    CARD = 1
    """A bank card."""
    CASH = 2
    VOUCHER = 3
    GIVEN = 4
    """Free of charge. Registers record a free order without any tender; reports list it under this method."""
    TICKET = 5
    """Credit that was bought with a ticket. It pays only top-ups, and never occurs in a SALE entry."""


class MethodReporting(Struct, frozen=True):
    """The presentation of one payment method in reports."""

    label: str
    """Translatable name in X and Z reports. Spreadsheets use it in lower case."""
    status_key: str
    """Prefix of the method's keys in a device's status, as in ``cash_sale`` and ``cash_refund``."""
    fiscal_type: str = "OTHER"
    """Payment type for the fiscal API, unless :mod:`gateway.fiscal.payments` can be more specific about a tender."""
    fiscal_name: str | None = None
    """Name that the fiscal API requires with the type ``OTHER``."""
    hide_if_unused: bool = False
    """True if the takings report omits the method's column while nothing was paid with it."""


PAYMENT_METHODS: Final[Mapping[PaymentMethod, MethodReporting]] = {
    PaymentMethod.WRISTBAND: MethodReporting(_("Wristband"), "wristband", fiscal_name="Cashless"),
    PaymentMethod.CASH: MethodReporting(_("Cash"), "cash", fiscal_type="CASH"),
    PaymentMethod.CARD: MethodReporting(_("Card"), "card", fiscal_name="Card"),
    PaymentMethod.VOUCHER: MethodReporting(_("Voucher"), "voucher", fiscal_name="Voucher"),
    PaymentMethod.GIVEN: MethodReporting(_("Given"), "free", fiscal_name="Free", hide_if_unused=True),
}
"""Every method that can pay a sale, in report order."""
assert {*PAYMENT_METHODS, PaymentMethod.TICKET} == set(PaymentMethod), "every tender needs a row in PAYMENT_METHODS"

PAYMENT_LABELS: Final[Mapping[PaymentMethod, str]] = {method: row.label for method, row in PAYMENT_METHODS.items()}


def takings_columns(used: Collection[PaymentMethod] = ()) -> list[PaymentMethod]:
    """Return the methods that get a column in a takings report in which the `used` methods occur.

    Wristband payments are excluded, because their columns are computed from taps.

    >>> [method.name for method in takings_columns()][:3]
    ['CASH', 'CARD', 'VOUCHER']
    """
    return [
        method
        for method, row in PAYMENT_METHODS.items()
        if method is not PaymentMethod.WRISTBAND and (method in used or not row.hide_if_unused)
    ]
