"""A rehearsal is the playable festival with a real event's prices. Nothing else of that event enters it."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Final

from mesh.demo.event import EventProfile
from mesh.errors import LocalError
from mesh.office.state import load_office
from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.views.lists.bar_names import BarNames

REHEARSAL: Final = "Rehearsal"


async def read_profile(venue: Path, bar: str | None) -> EventProfile:
    """Return the profile for rehearsing the event in `venue`, which is only read. Raises `LocalError`."""
    office = await load_office(venue, read_only=True)
    config = office.config
    prices = office.views.catalogue.current()
    if prices is None:
        raise LocalError("the event has no prices to rehearse with. Add a product first")
    if bar is not None:
        known = BarNames(prices.bars)
        if bar not in known:
            raise LocalError(f"no product of the price list names the bar {bar!r}")
        prices = prices.at(*config.bars.names_of(bar))
    return EventProfile(
        REHEARSAL, config.currency, config.per_tap_cap_minor, config.cash_rounding_minor, _for_all_bars(prices)
    )


def _for_all_bars(prices: Catalogue) -> Catalogue:
    """The rehearsal has other bars. Of a product with several prices, it sells the general one, or else the first."""
    chosen: dict[str, int] = {}
    for product in sorted(prices.products, key=lambda product: bool(product.bars)):
        chosen.setdefault(product.name.casefold(), product.number)
    numbers = set(chosen.values())
    return Catalogue(tuple(replace(product, bars=()) for product in prices.products if product.number in numbers))
