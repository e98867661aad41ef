"""prices.csv: what is sold, as a person writes it in a spreadsheet (mesh.spreadsheets.sheet). Pure.

One line names the columns, in any order: `product` and `price`, and if wanted

* `vat`, and `vat away` for what a guest takes along; prices include it;
* `category`;
* `deposit`: an amount, or the name of another line, such as "Cup";
* `staff`: what staff pays;
* `bars`: the names of the registers that sell it, with commas between them; none: all;
* a time of day, like `17:00-18:30`: what it costs then.

Every mistake is named with its line, all at once, and then nothing is done.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, TypeAlias

from mesh.core.currency import BadAmount, Currency
from mesh.errors import LocalError
from mesh.limits import PRICE_HOURS_MAX, PRODUCT_NAME_CHARS_MAX, PRODUCTS_MAX
from mesh.spreadsheets.sheet import BadSheet, Sheet, format_problems, read_sheet

COLUMNS: Final = ("product", "price", "vat", "category", "vat away", "deposit", "staff", "bars")
_RATE: Final = re.compile(r"([0-9]{1,2})(?:[.,]([0-9]{1,2}))?\s*%?")
_HOURS: Final = re.compile(r"([0-9]{1,2})(?:[:.h]([0-9]{2}))?\s*[-\u2013]\s*([0-9]{1,2})(?:[:.h]([0-9]{2}))?")
_SUMS: Final = frozenset({"total", "totals", "sum", "summe", "gesamt", "somme"})


class BadPrices(LocalError):
    """The price list has mistakes, each named with its line; nothing was published."""


@dataclass(frozen=True, slots=True)
class PriceRow:
    """One line of the list. `rate` is VAT in hundredths of a percent; None where nothing is said."""

    name: str
    category: str
    price_minor: int
    rate: int | None
    away_rate: int | None = None
    deposit: str = ""
    """The name of the line that is handed out with it, and comes back."""
    staff_minor: int | None = None
    hours: tuple[tuple[int, int, int], ...] = ()
    """Other prices by the time of day: minutes since midnight, from and until, and the price."""
    bars: tuple[str, ...] = ()
    """The names of the registers that sell it; none: all."""


TaxRules: TypeAlias = Callable[[Sequence["PriceRow"]], Iterable[tuple[str, str]]]
"""What a country's tax office would refuse: the name of a line, and what is wrong with it. No name: the whole list."""


def read_prices(data: bytes, currency: Currency, rules: TaxRules = lambda prices: ()) -> list[PriceRow]:
    """The products of a prices.csv, in its order, then the deposits that are amounts only; or :class:`BadPrices`."""
    try:
        sheet = read_sheet(data, COLUMNS, COLUMNS[:2])
        hours = _time_columns(sheet)
    except BadSheet as error:
        raise _bad(str(error)) from error
    problems: list[str] = []
    found: list[PriceRow] = []
    lines: dict[str, int] = {}
    for line, cells in sheet.rows:
        priced, wrong = _parse_row(sheet.texts(cells), currency)
        if _is_total_row(priced, found):
            continue
        priced = replace(priced, hours=_timed_prices(cells, hours, currency, wrong))
        if (misfit := sheet.misfit(cells)) is not None:
            wrong.insert(0, f"{misfit} (a price with a comma stands in quotation marks, or semicolons separate)")
        first = lines.setdefault(priced.name.casefold(), line)
        if first != line:
            wrong.append(f"{priced.name!r} is in line {first} already")
        problems += [f"line {line}: {problem}" for problem in wrong]
        found.append(priced)
    if not found:
        problems.append("there is no product in it")
    found = _with_deposits(found, lines, currency, problems)
    for name, problem in rules(found):
        place = f"line {lines[name.casefold()]}: " if name.casefold() in lines else ""
        problems.append(f"{place}{problem}")
    if len(found) > PRODUCTS_MAX:
        problems.insert(0, f"it has {len(found)} products; at most {PRODUCTS_MAX} fit")
    if problems:
        raise _bad(format_problems(problems))
    return found


def _parse_row(texts: Mapping[str, str], currency: Currency) -> tuple[PriceRow, list[str]]:
    problems: list[str] = []
    name, category = texts["product"], texts.get("category", "")
    if not 1 <= len(name) <= PRODUCT_NAME_CHARS_MAX or not name.isprintable():
        problems.append(f"a product's name has 1 to {PRODUCT_NAME_CHARS_MAX} characters, not {name!r}")
    if len(category) > PRODUCT_NAME_CHARS_MAX:
        problems.append(f"a category has at most {PRODUCT_NAME_CHARS_MAX} characters")
    price_minor = _amount(texts["price"], currency, problems)
    staff_minor = _amount(texts["staff"], currency, problems) if texts.get("staff") else None
    if staff_minor is not None and staff_minor > price_minor:
        problems.append(f"staff pays more than guests: {texts['staff']}")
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
        problems.append(f"VAT is a percentage like 20 or 5.5, not {stated!r}")
        return None
    return int(match[1]) * 100 + int((match[2] or "0").ljust(2, "0"))


def _is_total_row(priced: PriceRow, above: Sequence[PriceRow]) -> bool:
    """Whether a spreadsheet added up the prices here: that is no product."""
    return priced.name.casefold() in _SUMS and priced.price_minor == sum(one.price_minor for one in above) > 0


# --- Prices by the time of day ----------------------------------------------------------------------------------


def _time_columns(sheet: Sheet) -> dict[int, tuple[int, int]]:
    """Columns whose name is a time of day: from and until, in minutes since midnight."""
    found: dict[int, tuple[int, int]] = {}
    for at, name in enumerate(sheet.names):
        match = _HOURS.fullmatch(name)
        if match is None:
            continue
        start, end = (int(match[at]) * 60 + int(match[at + 1] or 0) for at in (1, 3))
        if start >= 24 * 60 or end > 24 * 60 or start == end or max(match[2] or "", match[4] or "") >= "60":
            raise BadSheet(f"line {sheet.header}: {name!r} is no time of day: write it like 17:00-18:30")
        found[at] = start, end
    if len(found) > PRICE_HOURS_MAX:
        raise BadSheet(f"line {sheet.header}: there are {len(found)} times of day; at most {PRICE_HOURS_MAX} fit")
    return found


def _timed_prices(
    cells: Sequence[str], hours: Mapping[int, tuple[int, int]], currency: Currency, problems: list[str]
) -> tuple[tuple[int, int, int], ...]:
    """An empty cell: the usual price."""
    stated = ((span, cells[at].strip()) for at, span in hours.items() if at < len(cells) and cells[at].strip())
    return tuple((*span, _amount(text, currency, problems)) for span, text in stated)


# --- Deposits ---------------------------------------------------------------------------------------------------


def _with_deposits(
    found: Sequence[PriceRow], lines: Mapping[str, int], currency: Currency, problems: list[str]
) -> list[PriceRow]:
    """Each deposit as a line of its own; one that is an amount gets one."""
    names = {one.name.casefold(): one.name for one in found}
    amounts: dict[str, int] = {}
    for one in found:
        if one.deposit and one.deposit.casefold() not in names and one.deposit not in amounts:
            try:
                amounts[one.deposit] = currency.parse(one.deposit)
            except BadAmount:
                line = lines[one.name.casefold()]
                problems.append(
                    f"line {line}: the deposit {one.deposit!r} is neither an amount nor a line of this list"
                )
                amounts[one.deposit] = 0
    distinct = sorted({amount for amount in amounts.values() if amount})
    named = {
        amount: "Deposit" if len(distinct) == 1 and "deposit" not in names else f"Deposit {currency.format(amount)[4:]}"
        for amount in distinct
    }
    deposits = {text: named.get(amount, "") for text, amount in amounts.items()} | names
    lined = [replace(one, deposit=deposits.get(one.deposit, deposits.get(one.deposit.casefold(), ""))) for one in found]
    return [*lined, *(PriceRow(name, "", amount, None) for amount, name in named.items())]


def _bad(mistakes: str) -> BadPrices:
    return BadPrices(f"{mistakes}. Nothing was published: correct the list and give it again")
