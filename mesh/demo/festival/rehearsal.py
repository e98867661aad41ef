"""A rehearsal is the playable festival with a real event's menu. No key, PIN or money of that event enters it."""

from pathlib import Path
from typing import Final

from mesh.core.device_name import same_device_name
from mesh.demo.event import EventProfile
from mesh.errors import LocalError
from mesh.office.state import load_office
from mesh.payments.entries.catalogue import Catalogue, Product
from mesh.payments.views.lists.bar_names import BarNames
from mesh.values import replace

REHEARSAL: Final = "Rehearsal"
_SAMPLES: Final = (
    Product(1, "Beer", "", 5, None, deposit=5),
    Product(2, "Wine", "", 6, None),
    Product(3, "Cola", "", 4, None),
    Product(4, "Water", "", 2, None),
    Product(5, "Cup", "", 2, None),
)
"""The price list for an event that has none yet, in whole euros."""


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
    bars = [record for record in config.bars if bar is None or same_device_name(record.name, bar)]
    return profile._replace(
        prices=_for_all_bars(prices),
        bars_take_cards=any(record.has_terminals for record in bars),
        register_language=config.register_language,
    )


def _sample_prices(profile: EventProfile) -> Catalogue:
    products = (replace(product, price_minor=profile.worth_minor(product.price_minor)) for product in _SAMPLES)
    return Catalogue(tuple(products))


def _for_all_bars(prices: Catalogue) -> Catalogue:
    """The rehearsal has other bars. Of a product with several prices, it sells the general one, or else the first."""
    chosen: dict[str, int] = {}
    for product in sorted(prices.products, key=lambda product: bool(product.bars)):
        chosen.setdefault(product.name.casefold(), product.number)
    numbers = set(chosen.values())
    return Catalogue(tuple(replace(product, bars=()) for product in prices.products if product.number in numbers))
