"""Validation of price lists for France, so that errors surface at publication and not during a sale."""

from collections.abc import Iterator, Sequence
from typing import Final

from gateway.fiscal.formats import format_percentage, sanitise_text
from gateway.fiscal.records import TEXT_CHARS_MAX
from mesh.office.spreadsheets.prices import PriceRow
from mesh.payments.views.register.open_product import OPEN_PRODUCT

FRENCH_RATES: Final = frozenset({2000, 1000, 550, 210})
"""VAT rates of mainland France, in hundredths of a percent."""


def validate_french_prices(prices: Sequence[PriceRow]) -> Iterator[tuple[str, str]]:
    """Yield (product name, error message) pairs. An empty name refers to the whole list."""
    deposits = {product.deposit.casefold() for product in prices if product.deposit}
    for product in prices:
        for rate in (product.rate, product.away_rate):
            if rate is not None and rate not in FRENCH_RATES:
                known = ", ".join(format_percentage(known) for known in sorted(FRENCH_RATES, reverse=True))
                yield product.name, f"France has no VAT rate of {format_percentage(rate)} %: the rates are {known}"
        if product.rate is None and product.name.casefold() not in deposits:
            yield product.name, "its VAT is missing: only deposits, such as cups, are exempt"
        if not sanitise_text(product.name, TEXT_CHARS_MAX):
            yield product.name, "its name has no characters that the fiscal API accepts"
    if not any(product.name.casefold() == OPEN_PRODUCT.casefold() and product.rate is not None for product in prices):
        yield (
            "",
            f"it needs a line {OPEN_PRODUCT!r} with a VAT rate: manual amounts are declared as that product",
        )
