"""A rehearsal is the playable festival with a real event's prices. Nothing else of that event enters it."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Final

from mesh.demo.event import EventProfile
from mesh.errors import LocalError
from mesh.office.state import load_office
from mesh.payments.entries.catalogue import Catalogue, Product
from mesh.payments.views.lists.bar_names import BarNames

REHEARSAL: Final = "Rehearsal"
_SAMPLE_EUROS: Final = {"Beer": 5, "Wine": 6, "Cola": 4, "Water": 2}
"""The price list for an event that has none yet."""


async def read_profile(venue: Path, bar: str | None) -> EventProfile:
    """Return the profile for rehearsing the event in `venue`, which is only read. Raises `LocalError`."""
    office = await load_office(venue, read_only=True)
    config = office.config
    profile = EventProfile(REHEARSAL, config.currency, config.per_tap_cap_minor, config.cash_rounding_minor)
    prices = office.views.catalogue.current() or _sample_prices(profile)
    if bar is not None:
        known = BarNames(prices.bars)
        if bar not in known:
            raise LocalError(f"no product of the price list names the bar {bar!r}")
        prices = prices.at(*config.bars.names_of(bar))
    return profile._replace(prices=_for_all_bars(prices))


def _sample_prices(profile: EventProfile) -> Catalogue:
    products = (
        Product(number, name, "", profile.worth_minor(euros), None)
        for number, (name, euros) in enumerate(_SAMPLE_EUROS.items(), 1)
    )
    return Catalogue(tuple(products))


def _for_all_bars(prices: Catalogue) -> Catalogue:
    """The rehearsal has other bars. Of a product with several prices, it sells the general one, or else the first."""
    chosen: dict[str, int] = {}
    for product in sorted(prices.products, key=lambda product: bool(product.bars)):
        chosen.setdefault(product.name.casefold(), product.number)
    numbers = set(chosen.values())
    return Catalogue(tuple(replace(product, bars=()) for product in prices.products if product.number in numbers))
