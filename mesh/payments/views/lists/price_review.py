"""Review of a price list before it is published: what changes, and what looks like a mistake.

A price is suspicious if it is new or changed, and about ten times or a tenth of its reference. The reference is the
same price in the previous list. Without one, it is the regular price for a staff or time-of-day price, and the median
of comparable products for a regular price.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from difflib import SequenceMatcher
from statistics import median_high, median_low
from typing import Final

from mesh.core.text import format_count, format_list
from mesh.payments.entries.catalogue import Catalogue, Product, minutes_in, time_heading
from mesh.payments.formats.currency import Currency
from mesh.payments.views.lists.bar_names import BarNames
from mesh.values import replace

_CHANGE_FACTOR: Final = 7
"""Below ten, because a misplaced decimal point often comes with an intended change: 50.00 for 5.00, after 6.50."""
_OUTLIER_FACTOR: Final = 10
_CATEGORY_PEERS_MIN: Final = 2
"""With fewer other products in its category, a product is compared with the whole list."""
_PRODUCTS_NAMED_MAX: Final = 5
_PRICE: Final = "price"
_POSITION: Final = "position"
_STAFF_PRICE: Final = "staff price"


@dataclass(frozen=True, slots=True)
class RowChange:
    """A row of a list before and after, as text by label, without empty fields. None stands for no row."""

    name: str
    before: Mapping[str, str] | None
    after: Mapping[str, str] | None

    def differences(self) -> dict[str, tuple[str, str]]:
        """Return the old and the new text of each field that differs."""
        before, after = self.before or {}, self.after or {}
        pairs = {label: (before.get(label, ""), after.get(label, "")) for label in {**after, **before}}
        return {label: (old, new) for label, (old, new) in pairs.items() if old != new}


@dataclass(frozen=True, slots=True)
class PriceReview:
    rows: tuple[RowChange, ...]
    """The new, changed, moved and removed products."""
    summary: str
    warnings: tuple[str, ...]
    """Probable mistakes, which the operator should confirm."""

    @property
    def changes(self) -> tuple[str, ...]:
        """One line for each new, changed or removed product. Empty if the lists are the same."""
        lines = tuple(_describe_change(row) for row in self.rows if row.differences().keys() != {_POSITION})
        return ("The order of the products changed.",) if self.rows and not lines else lines


def review_prices(before: Catalogue | None, after: Catalogue, currency: Currency, bars: BarNames) -> PriceReview:
    """Compare a list with the one that it replaces, if any."""
    before = before or Catalogue(())
    previous = {product.number: product for product in before.products}
    moves = _moves(list(previous), [product.number for product in after.products])
    deposits = {deposit.number for deposit in after.deposits}
    switched = deposits.symmetric_difference(deposit.number for deposit in before.deposits)
    rows: list[RowChange] = []
    warnings: list[str] = []
    new = changed = 0
    for product in after.products:
        old = previous.pop(product.number, None)
        old_fields = None if old is None else _fields(old, before, currency)
        fields = _fields(product, after, currency)
        is_changed = old is None or _without_marker(old) != _without_marker(product)
        if old_fields and product.number in switched:
            old_fields["returnable"], fields["returnable"] = (
                ("no", "yes") if product.number in deposits else ("yes", "no")
            )
            is_changed = True
        elif old is None and product.number in deposits:
            fields["returnable"] = "yes"
        if old_fields and product.number in moves:
            old_fields[_POSITION], fields[_POSITION] = map(str, moves[product.number])
        if is_changed or product.number in moves:
            rows.append(RowChange(product.name, old_fields, fields))
        if is_changed:
            new += old is None
            changed += old is not None
            warnings += _price_warnings(old, product, after, currency)
            warnings += _time_range_warnings(product)
    rows += (RowChange(old.name, _fields(old, before, currency), None) for old in previous.values())
    moved = f", {len(moves)} moved" if moves else ""
    summary = f"{format_count(len(after.products), 'product')}: {new} new, {changed} changed, {len(previous)} removed"
    return PriceReview(tuple(rows), f"{summary}{moved}.", (*warnings, *_bar_warnings(after, bars)))


# -- Changes -----------------------------------------------------------------------------------------------------------


def product_details(product: Product, catalogue: Catalogue, currency: Currency) -> dict[str, str]:
    """Return a product's fields as text by label, except for its name, its regular price and empty fields."""
    deposit = catalogue.product(product.added_deposit) if product.added_deposit else None
    details = {
        "VAT": _format_rate(product.rate),
        "takeaway VAT": _format_rate(product.away_rate),
        "category": product.category,
        "deposit": "" if deposit is None else f"{deposit.name} ({currency.format(deposit.price_minor)})",
        **{label: currency.format(minor) for label, minor in _prices(product).items() if label != _PRICE},
        "bars": ", ".join(product.bars),
    }
    return {label: text for label, text in details.items() if text}


def _without_marker(product: Product) -> Product:
    """A deposit starts or stops naming itself only in order to stay what it is."""
    return replace(product, deposit=product.added_deposit)


def _fields(product: Product, catalogue: Catalogue, currency: Currency) -> dict[str, str]:
    price = currency.format(product.price_minor)
    return {"name": product.name, _PRICE: price, **product_details(product, catalogue, currency)}


def _moves(before: Sequence[int], after: Sequence[int]) -> dict[int, tuple[int, int]]:
    """Return the old and new position of each product that was moved, but not of those that only made room."""
    blocks = SequenceMatcher(None, before, after, autojunk=False).get_matching_blocks()
    moved = set(before).intersection(after).difference(*(before[start : start + size] for start, _, size in blocks))
    return {number: (before.index(number) + 1, after.index(number) + 1) for number in moved}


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


def _describe_change(row: RowChange) -> str:
    differences = row.differences()
    (old_name, _), (old_price, price) = (differences.pop(label, ("", "")) for label in ("name", _PRICE))
    if row.after is None:
        return f"removed: {row.name}, was {old_price}"
    if row.before is None:
        return "; ".join([f"new: {row.name}, {price}", *(f"{label} {new}" for label, (_, new) in differences.items())])
    parts = [f"{row.name}: {price}, was {old_price}" if price else f"{row.name}: {row.after[_PRICE]} as before"]
    for label, (old, new) in differences.items():
        parts.append(f"{label} {new or describe_empty(label)}, was {old or describe_empty(label)}")
    return "; ".join([*parts, f"renamed from {old_name!r}"] if old_name else parts)


def describe_empty(label: str) -> str:
    """Return what an empty field means."""
    return "all" if label == "bars" else "none"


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
                f"WARNING: the {label} of {product.name}, {currency.format(minor)}, {_ratio(minor, reference)} "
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
        return f"is {round(minor / reference)} times"
    return f"is 1/{round(reference / minor)} of" if minor else "makes it free, instead of"


def _bar_warnings(catalogue: Catalogue, bars: BarNames) -> Iterator[str]:
    products = defaultdict[str, list[str]](list)
    for product in catalogue.products:
        for bar in product.bars:
            if bar not in bars:
                products[bar].append(product.name)
    for bar, names in products.items():
        named = format_list(names, _PRODUCTS_NAMED_MAX)
        yield f"WARNING: {bars.describe_unknown(bar)}. It is listed as a bar for {named}."
