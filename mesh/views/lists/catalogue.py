"""The price list: what a bar sells, for how much, and with which VAT. Pure.

::

    CATALOGUE body = [1, [digest(32), ...], [[number, name, category, price_minor, rate], ...]]
                   = [2, [digest(32), ...], [[number, name, category, price_minor, rate, away_rate, deposit,
                                              staff_minor, [[from, to, minor], ...], [bar, ...]], ...]]

The second is written only where a product needs more than the first has room for: devices of an earlier version read
the first alone.

A list names by their digests those that it takes the place of (mesh.views.lists.published). A sale names the list that
it was
rung up by.
"""

from __future__ import annotations

from typing import TypeAlias

from mesh.entries.catalogue import (
    Catalogue,
)
from mesh.views.lists.published import PublishedView

CatalogueView: TypeAlias = PublishedView[Catalogue]
"""The price lists that are known."""


def product_name(lists: CatalogueView, number: int) -> str:
    """What a product is called, also one that is not sold any more."""
    found = (one.product(number) for one in lists.known())
    return next((product.name for product in found if product is not None), f"product {number}")
