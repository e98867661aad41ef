"""A renamed product keeps its number, and with it its stock, its sales and its Sold out switch.

A product continues under the name that the operator gives it in its row. A file cannot say that, so there a new name
continues a product that leaves the list at the same time only if it has had this name before, or if it is a deposit
whose drinks now have the new one at the same price. A similar row proves nothing: Fanta may well replace Cola.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Final

from mesh.office.spreadsheets.prices import PriceRow
from mesh.payments.entries.catalogue import Catalogue, Product
from mesh.payments.views.lists.numbering import stable_numbers

type Renames = Mapping[str, str]
"""The old names by the new ones."""

NO_RENAMES: Final[Renames] = MappingProxyType({})


def number_rows(rows: Sequence[PriceRow], before: Sequence[Catalogue], renames: Renames) -> dict[str, int]:
    """Return each row's number by its key, in the rows' order. `before` has every earlier list, newest first."""
    current = before[0].products if before else ()
    new_names = {old.casefold(): new for new, old in renames.items()}
    renamed = _row_keys(new_names.get(one.name.casefold(), one.name) for one in current)
    stated = [(one.number, key) for one, key in zip(current, renamed, strict=True) if one.name.casefold() in new_names]
    published = [
        (product.number, key)
        for catalogue in before
        for product, key in zip(catalogue.products, _row_keys(one.name for one in catalogue.products), strict=True)
    ]
    numbers = stable_numbers(_row_keys(row.name for row in rows), [*stated, *published])
    used, leaving = {number for number, _ in published}, {one.number for one in current}.difference(numbers.values())
    for number, key in (*published, *_renamed_deposits(rows, current)):
        if number in leaving and key in numbers and numbers[key] not in used:
            numbers[key] = number
            leaving.remove(number)
    return numbers


def _row_keys(names: Iterable[str]) -> Iterator[str]:
    """Yield each row's case-folded name, with a line break for each earlier row of that name."""
    seen = Counter[str]()
    for name in map(str.casefold, names):
        yield name + "\n" * seen[name]
        seen[name] += 1


def _renamed_deposits(rows: Sequence[PriceRow], current: Sequence[Product]) -> Iterator[tuple[int, str]]:
    """Yield the number and the new key of each deposit whose drinks all have the same one now, at its price."""
    prices = {row.name.casefold(): row.price_minor for row in rows}
    for deposit in current:
        drinks = {one.name.casefold() for one in current if one.added_deposit == deposit.number}
        match list({row.deposit.casefold() for row in rows if row.name.casefold() in drinks and row.deposit}):
            case [name] if prices[name] == deposit.price_minor:
                yield deposit.number, name
