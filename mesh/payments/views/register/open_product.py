"""The product under which a venue that reports to a fiscal API sells manually entered amounts, for their VAT."""

from typing import Final

from mesh.payments.entries.catalogue import Catalogue, Product

OPEN_PRODUCT: Final = "Bar"


def open_product(prices: Catalogue) -> Product | None:
    return next((product for product in prices.products if product.name.casefold() == OPEN_PRODUCT.casefold()), None)
