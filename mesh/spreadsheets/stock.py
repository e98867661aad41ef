"""stock.csv: what was delivered where, as a person writes it in a spreadsheet (mesh.spreadsheets.sheet). Pure.

One line names the columns, in any order: `bar`, `product` and `number`. Less than nothing is what was moved away; lines
with an empty cell, or 0, bring nothing. Every mistake is named with its line, all at once, and then nothing is done.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Mapping, Sequence
from typing import Final

from mesh.core.device_name import check_device_name, same_device_name
from mesh.errors import LocalError
from mesh.limits import STOCK_NUMBER_MAX, STOCK_ROWS_MAX
from mesh.spreadsheets.sheet import BadSheet, format_problems, read_sheet

COLUMNS: Final = ("bar", "product", "number")
_NUMBER: Final = re.compile(r"([+\-\u2212]?)\s*([0-9]{1,9})")


class BadStock(LocalError):
    """The list of a delivery has mistakes, each named with its line; nothing was recorded."""


def read_stock(data: bytes, products: Mapping[str, int], bars: Sequence[str]) -> dict[tuple[str, int], int]:
    """How many came, by bar and number of the product; or :class:`BadStock`.

    `products` are the numbers on the price list by their names, `bars` the names that devices have.
    """
    try:
        sheet = read_sheet(data, COLUMNS, COLUMNS)
    except BadSheet as error:
        raise _bad(str(error)) from error
    numbers = {name.casefold(): number for name, number in products.items()}
    problems: list[str] = []
    found: dict[tuple[str, int], int] = {}
    lines: dict[tuple[str, int], int] = {}
    for line, cells in sheet.rows:
        texts = sheet.texts(cells)
        bar = next((name for name in (*bars, *(bar for bar, _ in lines)) if same_device_name(name, texts["bar"])), "")
        bar = bar or texts["bar"]
        product, wrong = numbers.get(texts["product"].casefold(), 0), sheet.misfit(cells)
        number = _number(texts["number"])
        if wrong is None:
            wrong = check_device_name(bar) or (None if product else _unknown(texts["product"], products))
        if wrong is None and number is None:
            wrong = (
                f"{texts['number']!r} is no whole number up to {STOCK_NUMBER_MAX}, like 24, or -24 for what goes away"
            )
        if wrong is None and lines.setdefault((bar, product), line) != line:
            wrong = f"{texts['product']} for {bar} is in line {lines[bar, product]} already: write one sum"
        if wrong is not None:
            problems.append(f"line {line}: {wrong}")
        elif number:
            found[bar, product] = number
    if not problems and not found:
        problems.append("there is nothing in it")
    if len(found) > STOCK_ROWS_MAX:
        problems.insert(0, f"it has {len(found)} lines, and at most {STOCK_ROWS_MAX} fit: make two lists of it")
    if problems:
        raise _bad(format_problems(problems))
    return found


def _number(text: str) -> int | None:
    """None where it is none, or too large."""
    match = _NUMBER.fullmatch(text or "0")
    if match is None or int(match[2]) > STOCK_NUMBER_MAX:
        return None
    return int(match[2]) if match[1] in {"", "+"} else -int(match[2])


def _unknown(name: str, products: Mapping[str, int]) -> str:
    close = difflib.get_close_matches(name, products, n=1)
    return f"{name!r} is not on the price list" + (f" (did you mean {close[0]!r}?)" if close else "")


def _bad(mistakes: str) -> BadStock:
    return BadStock(f"{mistakes}. Nothing was recorded: correct the list and give it again")
