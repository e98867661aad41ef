"""Review of a price list before it is published: what changes, and what looks like a mistake.

A price is suspicious if it is new or changed, and about ten times or a tenth of its reference. The reference is the
same price in the previous list. Without one, it is the regular price for a staff or time-of-day price, and the median
of comparable products for a regular price.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from statistics import median_high, median_low
from typing import Final

from mesh.core.text import format_list
from mesh.payments.entries.catalogue import Catalogue, Product, minutes_in, time_heading
from mesh.payments.formats.currency import Currency
from mesh.payments.views.lists.bar_names import BarNames

_CHANGE_FACTOR: Final = 7
"""Below ten, because a misplaced decimal point often comes with an intended change: 50.00 for 5.00, after 6.50."""
_OUTLIER_FACTOR: Final = 10
_CATEGORY_PEERS_MIN: Final = 2
"""With fewer other products in its category, a product is compared with the whole list."""
_PRODUCTS_NAMED_MAX: Final = 5
_PRICE: Final = "price"
_STAFF_PRICE: Final = "staff price"


@dataclass(frozen=True, slots=True)
class PriceReview:
    changes: tuple[str, ...]
    """One line for each new, changed or removed product. Empty if the lists are the same."""
    summary: str
    warnings: tuple[str, ...]
    """Probable mistakes, which the operator should confirm."""


def review_prices(before: Catalogue | None, after: Catalogue, currency: Currency, bars: BarNames) -> PriceReview:
    """Compare a list with the one that it replaces, if any."""
    before = before or Catalogue(())
    previous = {product.number: product for product in before.products}
    changes: list[str] = []
    warnings: list[str] = []
    new = changed = 0
    for product in after.products:
        old = previous.pop(product.number, None)
        if old == product:
            continue
        if old is None:
            new += 1
            heading = f"new: {product.name}, {currency.format(product.price_minor)}"
            details = [f"{label} {text}" for label, text in product_details(product, after, currency).items()]
        else:
            changed += 1
            heading = _describe_price(old, product, currency)
            details = _changed_details(
                product_details(old, before, currency), product_details(product, after, currency)
            )
            details += [f"renamed from {old.name!r}"] if old.name != product.name else []
        changes.append("; ".join([heading, *details]))
        warnings += _price_warnings(old, product, after, currency)
        warnings += _time_range_warnings(product)
    changes += (f"removed: {old.name}, was {currency.format(old.price_minor)}" for old in previous.values())
    if not changes and before.products != after.products:
        changes.append("The order of the products changed.")
    total = "1 product" if len(after.products) == 1 else f"{len(after.products)} products"
    summary = f"{total}: {new} new, {changed} changed, {len(previous)} removed."
    return PriceReview(tuple(changes), summary, (*warnings, *_bar_warnings(after, bars)))


# -- Changes -----------------------------------------------------------------------------------------------------------


def product_details(product: Product, catalogue: Catalogue, currency: Currency) -> dict[str, str]:
    """Return a product's fields as text by label, except for its name, its regular price and empty fields."""
    deposit = catalogue.product(product.deposit) if product.deposit else None
    details = {
        "VAT": _format_rate(product.rate),
        "takeaway VAT": _format_rate(product.away_rate),
        "category": product.category,
        "deposit": "" if deposit is None else f"{deposit.name} ({currency.format(deposit.price_minor)})",
        **{label: currency.format(minor) for label, minor in _prices(product).items() if label != _PRICE},
        "bars": ", ".join(product.bars),
    }
    return {label: text for label, text in details.items() if text}


def _prices(product: Product) -> dict[str, int]:
    """Return all of a product's prices by label. Of two for the same hours, the first applies."""
    prices = {_PRICE: product.price_minor}
    if product.staff_minor is not None:
        prices[_STAFF_PRICE] = product.staff_minor
    for start, end, minor in product.hours:
        prices.setdefault(f"{time_heading((start, end))} price", minor)
    return prices


def _format_rate(rate: int | None) -> str:
    return "" if rate is None else f"{rate / 100:g} %"


def _describe_price(old: Product, new: Product, currency: Currency) -> str:
    was = " as before" if old.price_minor == new.price_minor else f", was {currency.format(old.price_minor)}"
    return f"{new.name}: {currency.format(new.price_minor)}{was}"


def _changed_details(old: dict[str, str], new: dict[str, str]) -> list[str]:
    absent = defaultdict(lambda: "none", bars="all")
    return [
        f"{label} {new.get(label, absent[label])}, was {old.get(label, absent[label])}"
        for label in new | old
        if new.get(label) != old.get(label)
    ]


# -- Warnings ----------------------------------------------------------------------------------------------------------


def _price_warnings(old: Product | None, product: Product, catalogue: Catalogue, currency: Currency) -> Iterator[str]:
    previous = {} if old is None else _prices(old)
    for label, minor in _prices(product).items():
        if previous.get(label):
            reference, meaning, factor = previous[label], "the previous", _CHANGE_FACTOR
        elif not minor:
            continue  # Free products and free staff drinks are common.
        elif label == _PRICE:
            reference, meaning, factor = _typical_price(product, catalogue), "the typical price,", _OUTLIER_FACTOR
        else:
            factor = _OUTLIER_FACTOR if label == _STAFF_PRICE else _CHANGE_FACTOR
            reference, meaning = product.price_minor, "its regular price,"
        if reference and max(minor, reference) >= factor * min(minor, reference):
            yield (
                f"WARNING: the {label} of {product.name}, {currency.format(minor)}, is {_ratio(minor, reference)} "
                f"{meaning} {currency.format(reference)}. Check the decimal point."
            )


def _time_range_warnings(product: Product) -> Iterator[str]:
    covered = set[int]()
    for start, end, _ in product.hours:
        if (minutes := minutes_in(start, end)) <= covered:
            yield (
                f"WARNING: the {time_heading((start, end))} price of {product.name} never applies, because the first "
                "matching time range wins. Shorten the other ranges, or move its column before theirs."
            )
        covered |= minutes


def _typical_price(product: Product, catalogue: Catalogue) -> int:
    """Return the median price of comparable products, or 0 if there is nothing to compare with."""
    deposits = {other.deposit for other in catalogue.products}
    others = [
        other
        for other in catalogue.products
        if other.price_minor and other.number != product.number and other.number not in deposits
    ]
    peers = [other for other in others if other.category == product.category]
    prices = [other.price_minor for other in (peers if len(peers) >= _CATEGORY_PEERS_MIN else others)]
    if not prices:
        return 0
    # Of two middle values, take the nearer one, so that one mistake does not make the other prices suspicious.
    typical = min(max(product.price_minor, median_low(prices)), median_high(prices))
    return 0 if product.number in deposits and product.price_minor < typical else typical


def _ratio(minor: int, reference: int) -> str:
    if minor > reference:
        return f"{round(minor / reference)} times"
    return f"1/{round(reference / minor)} of" if minor else "free instead of"


def _bar_warnings(catalogue: Catalogue, bars: BarNames) -> Iterator[str]:
    products = defaultdict[str, list[str]](list)
    for product in catalogue.products:
        for bar in product.bars:
            if bar not in bars:
                products[bar].append(product.name)
    for bar, names in products.items():
        named = format_list(names, _PRODUCTS_NAMED_MAX)
        yield f"WARNING: {bars.describe_unknown(bar)}. It is listed as a bar for {named}."
