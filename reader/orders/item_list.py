"""Tokenizer for the item lists that staff type after `order` and `back 412`. No I/O.

A list such as ``2 beer, 3x 7 up, helles 0,5 l, 1 cup back, tip 1,50`` has no quoting, and a product name may contain
numbers, commas and keywords. The names therefore decide how it is read:

1. A whole name wins over a quantity, a separating comma, a keyword and the suffix ``back``.
2. A comma between two digits is a decimal comma, unless it follows a complete item, as in ``#1,2 #3``.
3. Otherwise an item is an optional quantity and a part of a name.
4. A list with two equally good readings is refused.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import product
from typing import Final, NamedTuple

from mesh.errors import LocalError
from mesh.limits import SALE_LINES_MAX
from mesh.messages import _
from mesh.payments.entries.sale import DiscountReason
from mesh.payments.formats.currency import BadAmount, Currency
from mesh.values import replace
from reader.orders.name_index import NameIndex, fold

REASONS: Final = {reason.name.lower(): reason for reason in DiscountReason if reason}
AWAY: Final = "away"
AMOUNT: Final = "amount"
TIP: Final = "tip"
_PRODUCT_NUMBER: Final = re.compile(r"#([0-9]+)")
_MONEY: Final = re.compile(rf"(?:{AMOUNT}|{TIP}) [^0-9, ]* ?[0-9]*(?P<decimals>[.,][0-9]+)?(?<=[0-9]) ?[^0-9, ]*")
_MONEY_PIECES: Final = 2
_PIECES_MAX: Final = 3 * SALE_LINES_MAX
_QUANTITIES: Final = (re.compile(r"([0-9]+) (.+)"), re.compile(r"([0-9]+) ?(?:x |[*\u00d7] ?)(.+)"))
_PIECE: Final = re.compile(r"[^, ](?:[^,]*[^, ])?")
_COMMA_IN_NUMBER: Final = re.compile(r"[0-9],[0-9]")
_RETURN_SUFFIX: Final = " back"


@dataclass(frozen=True, slots=True)
class Item:
    """An item of a list. `text` is a name, a part of one, a product number or a keyword with its argument."""

    text: str
    quantity: int | None = None
    """None if no quantity was typed."""
    is_return: bool = False
    """True if the item had the suffix ``back``."""
    is_whole_name: bool = False

    @property
    def product_number(self) -> int | None:
        """The number of an item such as ``#17``."""
        return None if (match := _PRODUCT_NUMBER.fullmatch(self.text)) is None else int(match[1])


class _Split(NamedTuple):
    """A division of a list into the texts of its items."""

    texts: tuple[str, ...] = ()
    incomplete: int = 0
    """The number of items that are neither a whole name, a product number nor a keyword."""
    unnamed: int = 0
    """The number of items that are not a whole name."""
    is_tied: bool = False

    @property
    def cost(self) -> tuple[int, int, int]:
        return self.incomplete, self.unnamed, len(self.texts)

    def after(self, text: str, complete: Item | None) -> _Split:
        """Return the split with another item in front."""
        is_name = complete is not None and complete.is_whole_name
        incomplete, unnamed = self.incomplete + (complete is None), self.unnamed + (not is_name)
        return _Split((text, *self.texts), incomplete, unnamed, self.is_tied)


def split_items(typed: str, names: NameIndex) -> list[Item]:
    """Return the items of a list. Raise `LocalError` if it is ambiguous. The items need not exist."""
    text = fold(typed)
    pieces = [piece.span() for piece in _PIECE.finditer(text)]
    if len(pieces) > _PIECES_MAX:
        raise LocalError(_("this order is too large: split it into two"))
    best = {len(pieces): _Split()}
    for first in reversed(range(len(pieces))):
        splits = [
            rest.after(item, complete)
            for count, item, complete in _first_items(text, pieces[first:], names)
            if (rest := best.get(first + count)) is not None
        ]
        if splits:
            cheapest, *others = sorted(splits, key=lambda split: split.cost)
            best[first] = cheapest._replace(is_tied=True) if others and others[0].cost == cheapest.cost else cheapest
    split = best.get(0, _Split((text,)))
    if split.is_tied:
        message = _("{text} is ambiguous: type a quantity before each product")
        raise LocalError(message.format(text=repr(text)))
    return [_complete_item(item, names) or _partial_item(item, names) for item in split.texts]


def amount_of(item: Item, keyword: str, names: NameIndex, currency: Currency) -> int | None:
    """Return the amount of an item such as ``tip 1,50``, or None if it is another keyword or names a product.

    Raises:
        BadAmount: The item begins with the keyword, but is neither an amount nor a part of a name.
    """
    if item.is_whole_name or item.is_return or not item.text.startswith(f"{keyword} "):
        return None
    try:
        return currency.parse(item.text.removeprefix(f"{keyword} "))
    except BadAmount:
        if names.find(item.text):
            return None
        raise


def _first_items(text: str, pieces: list[tuple[int, int]], names: NameIndex) -> Iterator[tuple[int, str, Item | None]]:
    """Yield each possible first item as (number of pieces, text, its reading if it is complete)."""
    start, has_separator = pieces[0][0], False
    for count, (_start, end) in enumerate(pieces[: max(_MONEY_PIECES, names.commas_max + 1)], 1):
        item, splits_number = text[start:end], _COMMA_IN_NUMBER.match(text, end - 1) is not None
        complete = _complete_item(item, names)
        if splits_number:
            is_possible = complete is not None and not _lacks_decimals(complete)
        else:
            is_possible = complete is not None or not has_separator or _begins_a_name(item, names)
        if is_possible:
            yield count, item, complete
        has_separator = has_separator or not splits_number


def _lacks_decimals(item: Item) -> bool:
    return not item.is_whole_name and (money := _MONEY.fullmatch(item.text)) is not None and not money["decimals"]


def _begins_a_name(text: str, names: NameIndex) -> bool:
    return any(names.starting_with(item.text) for item in _readings(text))


def _readings(text: str) -> list[Item]:
    """Return the ways to read an item, beginning with those that leave most of it to the name."""
    matches = filter(None, (pattern.fullmatch(text) for pattern in _QUANTITIES))
    items = [Item(text), *(Item(match[2], int(match[1])) for match in matches)]
    return items + [_as_return(item) for item in items if item.text.endswith(_RETURN_SUFFIX)]


def _as_return(item: Item) -> Item:
    return replace(item, text=item.text.removesuffix(_RETURN_SUFFIX), is_return=True)


def _complete_item(text: str, names: NameIndex) -> Item | None:
    """Read an item as a whole name, or else as a product number or a keyword."""
    readings = _readings(text)
    for is_name, item in product((names.has, names.has_loosely), readings):
        if is_name(item.text):
            return replace(item, is_whole_name=True)
    for item in readings:
        if item.text in {AWAY, *REASONS} or item.product_number is not None or _MONEY.fullmatch(item.text):
            return item
    return None


def _partial_item(text: str, names: NameIndex) -> Item:
    """Read an item that has only a part of a name. A leading number or a final ``back`` may belong to that part."""
    item = [item for item in _readings(text) if not item.is_return][-1]
    if item.text.endswith(_RETURN_SUFFIX) and not names.find(item.text):
        item, text = _as_return(item), text.removesuffix(_RETURN_SUFFIX)
    if item.quantity is None:
        return item
    begun = set(names.starting_with(text))
    if begun and begun.issuperset(names.starting_with(item.text) + names.with_words(item.text)):
        return Item(text, is_return=item.is_return)
    if rivals := begun or set(names.find(item.text)).intersection(names.with_words(text)):
        message = _("the number in {text} may be a quantity or a part of {name}: type the whole name")
        raise LocalError(message.format(text=repr(text), name=names[min(rivals)]))
    return item
