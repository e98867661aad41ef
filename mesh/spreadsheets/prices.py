"""Parser for prices.csv. The columns `product` and `price` are required, and these are optional:

* `vat`, and `vat away` for takeaway; prices include VAT;
* `category`;
* `deposit`: an amount, or the name of another product, such as "Cup";
* `staff`: the staff price;
* `bars`: the comma-separated registers that sell the product; empty for all;
* a time range, such as `17:00-18:30`: the price during that time.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, TypeAlias

from mesh.core.currency import BadAmount, Currency
from mesh.errors import LocalError
from mesh.limits import PRICE_HOURS_MAX, PRODUCT_NAME_CHARS_MAX, PRODUCTS_MAX
from mesh.spreadsheets.sheet import BadSheet, Note, Sheet, format_problems, ignore_note, read_sheet

COLUMNS: Final = ("product", "price", "vat", "category", "vat away", "deposit", "staff", "bars")
_RATE: Final = re.compile(r"([0-9]{1,2})(?:[.,]([0-9]{1,2}))?\s*%?")
_HOURS: Final = re.compile(r"([0-9]{1,2})(?:[:.h]([0-9]{2}))?\s*[-\u2013]\s*([0-9]{1,2})(?:[:.h]([0-9]{2}))?")
_SUMS: Final = frozenset({"total", "totals", "sum", "summe", "gesamt", "somme"})


class BadPrices(LocalError):
    """The price list is invalid. The message gives each error with its line."""


@dataclass(frozen=True, slots=True)
class PriceRow:
    """A product in the price list. VAT rates are in hundredths of a percent, or None if unspecified."""

    name: str
    category: str
    price_minor: int
    rate: int | None
    away_rate: int | None = None
    deposit: str = ""
    """The name of the returnable product, such as a cup, that is sold with this one."""
    staff_minor: int | None = None
    hours: tuple[tuple[int, int, int], ...] = ()
    """Time-dependent prices as (start, end, price), with times in minutes since midnight."""
    bars: tuple[str, ...] = ()
    """The registers that sell the product; empty for all."""


TaxRules: TypeAlias = Callable[[Sequence["PriceRow"]], Iterable[tuple[str, str]]]
"""A country's validator, yielding (product name, problem). An empty name refers to the whole list."""


def read_prices(
    data: bytes, currency: Currency, rules: TaxRules = lambda prices: (), *, note: Note = ignore_note
) -> list[PriceRow]:
    """Return the products in file order, followed by generated deposit products, or raise :class:`BadPrices`."""
    try:
        sheet = read_sheet(data, COLUMNS, COLUMNS[:2], note=note)
        hours = _time_columns(sheet)
    except BadSheet as error:
        raise _list_error(str(error)) from error
    problems: list[str] = []
    rows: list[PriceRow] = []
    lines: dict[str, int] = {}
    for line, cells in sheet.rows:
        row, row_problems = _parse_row(sheet.texts(cells), currency)
        if _is_total_row(row, rows):
            continue
        row = replace(row, hours=_timed_prices(cells, hours, currency, row_problems))
        if (width_error := sheet.misfit(cells)) is not None:
            row_problems.insert(0, f"{width_error} (quote prices that contain a comma, or use semicolons)")
        first = lines.setdefault(row.name.casefold(), line)
        if first != line:
            row_problems.append(f"{row.name!r} duplicates line {first}")
        problems += [f"line {line}: {problem}" for problem in row_problems]
        rows.append(row)
    if not rows:
        problems.append("the list has no products")
    rows = _with_deposits(rows, lines, currency, problems)
    for name, problem in rules(rows):
        prefix = f"line {lines[name.casefold()]}: " if name.casefold() in lines else ""
        problems.append(f"{prefix}{problem}")
    if len(rows) > PRODUCTS_MAX:
        problems.insert(0, f"the list has {len(rows)} products; the limit is {PRODUCTS_MAX}")
    if problems:
        raise _list_error(format_problems(problems))
    return rows


def _parse_row(texts: Mapping[str, str], currency: Currency) -> tuple[PriceRow, list[str]]:
    problems: list[str] = []
    name, category = texts["product"], texts.get("category", "")
    if not 1 <= len(name) <= PRODUCT_NAME_CHARS_MAX or not name.isprintable():
        problems.append(f"a product's name must have 1 to {PRODUCT_NAME_CHARS_MAX} characters, not {name!r}")
    if len(category) > PRODUCT_NAME_CHARS_MAX:
        problems.append(f"a category may have at most {PRODUCT_NAME_CHARS_MAX} characters")
    price_minor = _amount(texts["price"], currency, problems)
    staff_minor = _amount(texts["staff"], currency, problems) if texts.get("staff") else None
    if staff_minor is not None and staff_minor > price_minor:
        problems.append(f"the staff price exceeds the regular price: {texts['staff']}")
    rate, away = (_rate(texts.get(column, ""), problems) for column in ("vat", "vat away"))
    away = None if away == rate else away
    bars = tuple(filter(None, (bar.strip() for bar in texts.get("bars", "").split(","))))
    return PriceRow(name, category, price_minor, rate, away, texts.get("deposit", ""), staff_minor, bars=bars), problems


def _amount(text: str, currency: Currency, problems: list[str]) -> int:
    try:
        return currency.parse(text)
    except BadAmount as error:
        problems.append(str(error))
        return 0


def _rate(stated: str, problems: list[str]) -> int | None:
    if not stated:
        return None
    match = _RATE.fullmatch(stated)
    if match is None or stated.startswith(("0.", "0,")):
        problems.append(f"VAT must be a percentage like 20 or 5.5, not {stated!r}")
        return None
    return int(match[1]) * 100 + int((match[2] or "0").ljust(2, "0"))


def _is_total_row(row: PriceRow, above: Sequence[PriceRow]) -> bool:
    """Return True for a row that only sums the prices above it."""
    return row.name.casefold() in _SUMS and row.price_minor == sum(product.price_minor for product in above) > 0


# --- Prices by the time of day ----------------------------------------------------------------------------------


def _time_columns(sheet: Sheet) -> dict[int, tuple[int, int]]:
    """Map the index of each time range column to its (start, end) in minutes since midnight."""
    found: dict[int, tuple[int, int]] = {}
    for index, name in enumerate(sheet.names):
        match = _HOURS.fullmatch(name)
        if match is None:
            continue
        start, end = (int(match[index]) * 60 + int(match[index + 1] or 0) for index in (1, 3))
        if start >= 24 * 60 or end > 24 * 60 or start == end or max(match[2] or "", match[4] or "") >= "60":
            raise BadSheet(f"line {sheet.header}: {name!r} is not a time range like 17:00-18:30")
        found[index] = start, end
    if len(found) > PRICE_HOURS_MAX:
        raise BadSheet(f"line {sheet.header}: {len(found)} time ranges; the limit is {PRICE_HOURS_MAX}")
    return found


def _timed_prices(
    cells: Sequence[str], hours: Mapping[int, tuple[int, int]], currency: Currency, problems: list[str]
) -> tuple[tuple[int, int, int], ...]:
    """Parse a row's time-dependent prices, skipping empty cells."""
    stated = (
        (span, cells[index].strip()) for index, span in hours.items() if index < len(cells) and cells[index].strip()
    )
    return tuple((*span, _amount(text, currency, problems)) for span, text in stated)


# --- Deposits ---------------------------------------------------------------------------------------------------


def _with_deposits(
    rows: Sequence[PriceRow], lines: Mapping[str, int], currency: Currency, problems: list[str]
) -> list[PriceRow]:
    """Resolve each deposit to a product name, generating products for deposits given as amounts."""
    names = {product.name.casefold(): product.name for product in rows}
    amounts: dict[str, int] = {}
    for product in rows:
        if product.deposit and product.deposit.casefold() not in names and product.deposit not in amounts:
            try:
                amounts[product.deposit] = currency.parse(product.deposit)
            except BadAmount:
                line = lines[product.name.casefold()]
                problems.append(f"line {line}: the deposit {product.deposit!r} is neither an amount nor a product")
                amounts[product.deposit] = 0
    distinct = sorted({amount for amount in amounts.values() if amount})
    named = {
        amount: "Deposit" if len(distinct) == 1 and "deposit" not in names else f"Deposit {currency.format(amount)[4:]}"
        for amount in distinct
    }
    deposits = {text: named.get(amount, "") for text, amount in amounts.items()} | names
    resolved = [
        replace(product, deposit=deposits.get(product.deposit, deposits.get(product.deposit.casefold(), "")))
        for product in rows
    ]
    return [*resolved, *(PriceRow(name, "", amount, None) for amount, name in named.items())]


def _list_error(problems: str) -> BadPrices:
    return BadPrices(f"{problems}. Nothing was published: correct the list and try again")
