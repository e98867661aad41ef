"""Parser for stock.csv, a list of deliveries.

The columns are `bar`, `product` and `number`. A negative quantity removes stock; zero or an empty cell is ignored.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Mapping, Sequence
from typing import Final

from mesh.core.device_name import check_device_name, same_device_name
from mesh.errors import LocalError
from mesh.limits import STOCK_NUMBER_MAX, STOCK_ROWS_MAX
from mesh.spreadsheets.sheet import BadSheet, Note, format_problems, ignore_note, read_sheet

COLUMNS: Final = ("bar", "product", "number")
_NUMBER: Final = re.compile(r"([+\-\u2212]?)\s*([0-9]{1,9})")


class BadStock(LocalError):
    """The delivery list is invalid. The message gives each error with its line."""


def read_stock(
    data: bytes, products: Mapping[str, int], bars: Sequence[str], *, note: Note = ignore_note
) -> dict[tuple[str, int], int]:
    """Return quantities by (bar, product number), or raise :class:`BadStock`.

    `products` maps product names to numbers, and `bars` are the names of enrolled devices.
    """
    try:
        sheet = read_sheet(data, COLUMNS, COLUMNS, note=note)
    except BadSheet as error:
        raise _list_error(str(error)) from error
    numbers = {name.casefold(): number for name, number in products.items()}
    problems: list[str] = []
    quantities: dict[tuple[str, int], int] = {}
    lines: dict[tuple[str, int], int] = {}
    for line, cells in sheet.rows:
        texts = sheet.texts(cells)
        bar = next((name for name in (*bars, *(bar for bar, _ in lines)) if same_device_name(name, texts["bar"])), "")
        bar = bar or texts["bar"]
        product, problem = numbers.get(texts["product"].casefold(), 0), sheet.misfit(cells)
        number = _number(texts["number"])
        if problem is None:
            problem = check_device_name(bar) or (None if product else _unknown(texts["product"], products))
        if problem is None and number is None:
            problem = f"{texts['number']!r} is no whole number up to {STOCK_NUMBER_MAX} (24 adds, -24 removes)"
        if problem is None and lines.setdefault((bar, product), line) != line:
            problem = f"{texts['product']} for {bar} duplicates line {lines[bar, product]}: combine them"
        if problem is not None:
            problems.append(f"line {line}: {problem}")
        elif number:
            quantities[bar, product] = number
    if not problems and not quantities:
        problems.append("the list has no quantities")
    if len(quantities) > STOCK_ROWS_MAX:
        problems.insert(0, f"the list has {len(quantities)} lines; the limit is {STOCK_ROWS_MAX}, so split it")
    if problems:
        raise _list_error(format_problems(problems))
    return quantities


def _number(text: str) -> int | None:
    """Parse a signed quantity. Return None if it is malformed or too large."""
    match = _NUMBER.fullmatch(text or "0")
    if match is None or int(match[2]) > STOCK_NUMBER_MAX:
        return None
    return int(match[2]) if match[1] in {"", "+"} else -int(match[2])


def _unknown(name: str, products: Mapping[str, int]) -> str:
    close = difflib.get_close_matches(name, products, n=1)
    return f"{name!r} is not on the price list" + (f" (did you mean {close[0]!r}?)" if close else "")


def _list_error(problems: str) -> BadStock:
    return BadStock(f"{problems}. Nothing was recorded: correct the list and try again")
