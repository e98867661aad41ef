"""What the fiscal API of France could not take is refused when prices are published, and never at a bar. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from gateway.fiscal.canonical import sanitise_text
from gateway.fiscal.formats import format_percentage
from gateway.fiscal.records import OPEN_PRODUCT, TEXT_CHARS_MAX
from mesh.spreadsheets.prices import PriceRow

FRENCH_RATES: Final = frozenset({2000, 1000, 550, 210})
"""Of the mainland, in hundredths of a percent."""


def french_mistakes(prices: Sequence[PriceRow]) -> Iterator[tuple[str, str]]:
    """Names of products, each with what is wrong with it; an empty name is for the whole list."""
    deposits = {one.deposit.casefold() for one in prices if one.deposit}
    for one in prices:
        for rate in (one.rate, one.away_rate):
            if rate is not None and rate not in FRENCH_RATES:
                known = ", ".join(format_percentage(known) for known in sorted(FRENCH_RATES, reverse=True))
                yield one.name, f"France has no VAT of {format_percentage(rate)} %: there are {known}"
        if one.rate is None and one.name.casefold() not in deposits:
            yield one.name, "its VAT is missing: only what comes back, as a cup, has none"
        if not sanitise_text(one.name, TEXT_CHARS_MAX):
            yield one.name, "nothing of its name can be written for the tax office"
    if not any(one.name.casefold() == OPEN_PRODUCT.casefold() and one.rate is not None for one in prices):
        yield (
            "",
            (f"it needs a line {OPEN_PRODUCT!r} with its VAT: an amount that staff types is declared as that product"),
        )
