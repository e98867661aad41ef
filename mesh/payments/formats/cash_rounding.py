"""Rounding of cash amounts to a venue's smallest coin. Prices, VAT and all other payment methods stay exact."""

from typing import Final

from mesh.payments.formats.currency import BadAmount, Currency
from mesh.payments.formats.numbers import parse_typed_amount

NO_ROUNDING: Final = 1
"""The increment, in minor units, that leaves every amount unchanged."""
INCREMENT_MINOR_MAX: Final = 100_000
NONE: Final = "none"
"""The option value that switches rounding off."""
_DEFAULT_INCREMENTS: Final = {
    **dict.fromkeys("AUD CAD CHF MYR SGD".split(), 5),
    **dict.fromkeys("HKD ILS NZD ZAR".split(), 10),
    "DKK": 50,
    **dict.fromkeys("CZK NOK SEK".split(), 100),
    "HUF": 500,
}
"""The euro is absent, because only some of its countries round."""


def round_cash(amount_minor: int, increment_minor: int) -> int:
    """Round to the nearest multiple of the increment, and halves away from zero, so that a refund cancels its sale.

    >>> [round_cash(amount, 5) for amount in (297, 298, -297, -298)], round_cash(-250, 100)
    ([295, 300, -295, -300], -300)
    """
    rounded = (abs(amount_minor) + increment_minor // 2) // increment_minor * increment_minor
    return rounded if amount_minor >= 0 else -rounded


def default_increment(currency: Currency) -> int:
    """Return the increment that a new venue gets."""
    return _DEFAULT_INCREMENTS.get(currency.code, NO_ROUNDING)


def parse_increment(text: str, currency: Currency) -> int:
    """Parse an increment such as "0.05", or "none". Raise :class:`BadAmount` if it is invalid."""
    if text.strip().lower() == NONE:
        return NO_ROUNDING
    increment = parse_typed_amount(currency, text)
    if increment > INCREMENT_MINOR_MAX:
        raise BadAmount(
            f"cash cannot be rounded to more than {currency.format(INCREMENT_MINOR_MAX)}; nothing was changed. Give "
            f"the value of the smallest coin, or {NONE!r}"
        )
    return increment or NO_ROUNDING
