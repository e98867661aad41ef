"""Parser for the price list. The columns `product` and `price` are required, and these are optional:

* `vat`, and `vat away` for takeaway; prices include VAT;
* `category`;
* `deposit`: an amount, or the name of another product, such as "Cup";
* `staff`: the staff price;
* `bars`: the bars or registers that sell the product, separated by commas or line breaks; empty for all. A product
  may have several rows for different bars;
* a time range, such as `17:00-18:30`: the price during that time.
"""

import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from mesh.core.device_name import plain_name
from mesh.errors import LocalError
from mesh.limits import PRICE_HOURS_MAX, PRODUCT_NAME_CHARS_MAX, PRODUCTS_MAX
from mesh.office.spreadsheets import vat
from mesh.office.spreadsheets.escaping import unescape_name
from mesh.office.spreadsheets.grid import BadSheet, Grid, Note, cell_at, ignore_note, quoted
from mesh.office.spreadsheets.price_layout import EXPORT_COLUMNS, Record, product_records, without_needless_variations
from mesh.office.spreadsheets.sections import HEADING_HINT, SkippedRows, lone_text
from mesh.office.spreadsheets.sheet import Sheet, find_table, format_problems
from mesh.office.spreadsheets.split_cells import find_split_cells
from mesh.office.spreadsheets.values import is_blank, is_unusual_amount, parse_amount, parse_flag, parse_time_range
from mesh.payments.formats.currency import CURRENCY_SYMBOLS, BadAmount, Currency, is_currency_code
from mesh.values import replace

COLUMNS: Final = ("product", "price", "vat", "category", "vat away", "deposit", "staff", "bars")
NAME_COLUMNS: Final = ("product", "category", "deposit", "bars")
_CURRENCY_HEADINGS: Final = frozenset({"currency", "currency code", "währung", "devise", "monnaie", "moneda", "valuta"})
_AMOUNT_COLUMNS: Final = ("price", "staff", "deposit")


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
    is_returnable: bool | None = None
    """What the operator has stated in the office's table. None leaves it to the other rows and the current list."""


type TaxRules = Callable[[Sequence[PriceRow]], Iterable[tuple[str, str]]]
"""A country's validator, yielding (product name, problem). An empty name refers to the whole list."""


def read_prices(
    data: bytes | Grid, currency: Currency, rules: TaxRules = lambda prices: (), *, note: Note = ignore_note
) -> list[PriceRow]:
    """Return the products in file order, followed by generated deposit products, or raise :class:`BadPrices`."""
    try:
        sheet = find_table(data, COLUMNS, COLUMNS[:2], note, EXPORT_COLUMNS)
        sheet.check_length(PRODUCTS_MAX, "products")
        sheet = without_needless_variations(vat.without_tax_names(sheet))
        hours = _time_columns(sheet, note)
        for index in (*(sheet.columns[name] for name in _AMOUNT_COLUMNS if name in sheet.columns), *hours):
            _check_currency(sheet, sheet.headings[index], currency)
    except BadSheet as error:
        raise _list_error(str(error)) from error
    vat_flags = vat.flag_columns(sheet, note)
    sheet.note_columns(note, also_used={*hours, *vat_flags})
    skipped = SkippedRows(sheet)
    records = product_records(sheet, vat_flags, currency, skipped, note)
    unusable = skipped.unusable_cells({*hours, *vat_flags})
    _check_count(len(records))
    split_lines = find_split_cells(replace(sheet, rows=[(r.line, r.cells) for r in records]), hours, currency, note)
    parser = _RowParser(sheet, currency, hours, vat.fraction_columns(sheet, note), note)
    problems = [*unusable.values(), *vat.amount_columns(sheet, [r.texts for r in records], currency)]
    problems += _foreign_rows(sheet, records, currency)
    rows: list[PriceRow] = []
    lines: dict[str, int] = {}
    offers: dict[tuple[str, tuple[str, ...]], int] = {}
    for record in records:
        row, row_problems = parser.parse(record)
        if record.line in split_lines:
            row_problems = [split_lines[record.line]]
        lines.setdefault(row.name.casefold(), record.line)
        first = offers.setdefault((row.name.casefold(), row.bars), record.line)
        if first != record.line and row.name:
            row_problems.append(f"the name duplicates {sheet.place(first)}")
        problems += [
            f"{sheet.place(record.line)}: {problem}" for problem in row_problems if record.line not in unusable
        ]
        rows.append(row)
    if not rows:
        problems.append("the list has no products")
    places = {name: sheet.place(line) for name, line in lines.items()}
    rows = _with_deposits(rows, places, currency, problems)
    _check_count(len(rows))
    for name, problem in rules(rows):
        problems.append(f"{places[name.casefold()]}: {problem}" if name and name.casefold() in places else problem)
    if problems:
        raise _list_error(format_problems(problems))
    if high := [
        lines[row.name.casefold()] for row in rows if max(row.rate or 0, row.away_rate or 0) > vat.REAL_RATE_MAX
    ]:
        note(f"The VAT rate is higher than any country's standard rate: check {sheet.places(high)}.")
    return rows


def _check_count(count: int) -> None:
    if count > PRODUCTS_MAX:
        raise _list_error(f"the list has {count} products; the limit is {PRODUCTS_MAX}")


def _names_other_currency(text: str, currency: Currency) -> bool:
    named = {
        code
        for word in re.findall(r"[a-z]{3,}|[^\w\s]", text.lower())
        for code, symbols in CURRENCY_SYMBOLS.items()
        if word == code.lower() or word in symbols
    }
    return bool(named) and currency.code not in named and not (currency.code not in CURRENCY_SYMBOLS and "$" in text)


def _foreign_rows(sheet: Sheet, records: Sequence[Record], currency: Currency) -> list[str]:
    """Return a problem for each product whose currency column names another currency."""
    columns = [index for index, heading in enumerate(sheet.headings) if heading.casefold() in _CURRENCY_HEADINGS]
    return [
        f"{sheet.place(record.line)}: {quoted(text)} is not the venue's currency, {currency.code}"
        for record in records
        for text in (cell_at(record.cells, index) for index in columns)
        if _names_other_currency(text, currency) or (is_currency_code(text) and text != currency.code)
    ]


def _check_currency(sheet: Sheet, heading: str, currency: Currency) -> None:
    """Raise `BadSheet` if the heading of an amount column names another currency, as in `Price (USD)`."""
    if _names_other_currency(heading, currency):
        raise BadSheet(
            f"{sheet.place(sheet.header)}: column {heading!r} is not in the venue's currency, {currency.code}"
        )


def _time_columns(sheet: Sheet, note: Note) -> dict[int, tuple[int, int]]:
    """Map the index of each time range column to its (start, end) in minutes since midnight."""
    found: dict[int, tuple[int, int]] = {}
    for index, heading in enumerate(sheet.headings):
        try:
            span = parse_time_range(heading)
        except ValueError as error:
            raise BadSheet(f"{sheet.place(sheet.header)}: {heading!r} is not a time range like 17:00-18:30") from error
        if span is not None:
            found[index] = span
    if len(found) > PRICE_HOURS_MAX:
        raise BadSheet(f"{sheet.place(sheet.header)}: {len(found)} time ranges; the limit is {PRICE_HOURS_MAX}")
    for index, span in found.items():
        start, end = (f"{minutes // 60:02}:{minutes % 60:02}" for minutes in span)
        if sheet.headings[index] != f"{start}-{end}":
            note(f"Column {sheet.headings[index]!r} is read as the prices from {start} to {end}.")
    return found


@dataclass(frozen=True, slots=True)
class _RowParser:
    """Parses the cells of one product."""

    sheet: Sheet
    currency: Currency
    hours: Mapping[int, tuple[int, int]]
    fraction_columns: Collection[str]
    note: Note

    def parse(self, record: Record) -> tuple[PriceRow, list[str]]:
        """Return the product and its errors."""
        problems: list[str] = []
        texts = {
            column: "" if column != "product" and is_blank(text) else text for column, text in record.texts.items()
        }
        name, category, deposit, sold_at = (unescape_name(texts.get(column, "")) for column in NAME_COLUMNS)
        if not texts["price"] and lone_text(record.cells) == name:
            return PriceRow(name, category, 0, None), [f"{quoted(name)} has no price; {HEADING_HINT}"]
        if (width_error := self.sheet.misfit(record.cells)) is not None:
            hint = " (quote prices that contain a comma, or use semicolons)" if self.sheet.source.bare_commas else ""
            problems.append(width_error + hint)
        if not 1 <= len(name) <= PRODUCT_NAME_CHARS_MAX or not name.isprintable():
            problems.append(f"a product's name must have 1 to {PRODUCT_NAME_CHARS_MAX} characters, not {quoted(name)}")
        if len(category) > PRODUCT_NAME_CHARS_MAX:
            problems.append(f"a category may have at most {PRODUCT_NAME_CHARS_MAX} characters, not {quoted(category)}")
        if not texts["price"]:
            problems.append(f"{quoted(name)} has no price")
        price_minor, staff_minor = (self._amount(texts.get(key, ""), record, problems) for key in ("price", "staff"))
        if staff_minor is not None and price_minor is not None and staff_minor > price_minor:
            problems.append(f"the staff price exceeds the regular price: {texts['staff']}")
        rate, away = (
            vat.parse_rate(texts.get(column, ""), problems, is_fraction=column in self.fraction_columns)
            for column in vat.RATE_COLUMNS
        )
        hours = tuple(
            (*span, amount)
            for index, span in self.hours.items()
            if (amount := self._amount(plain_name(cell_at(record.cells, index)), record, problems)) is not None
        )
        bars = tuple(filter(None, (bar.strip() for bar in re.split(r"[,\r\n]", sold_at))))
        away = None if away == rate else away
        return PriceRow(name, category, price_minor or 0, rate, away, deposit, staff_minor, hours, bars), problems

    def _amount(self, text: str, record: Record, problems: list[str]) -> int | None:
        if is_blank(text):
            return None
        try:
            amount = parse_amount(text, self.currency)
        except BadAmount as error:
            has_format = self.sheet.source.name and re.search(r"\d", text) and re.search(r"[^\d\s.,:-]", text)
            problems.append(f"{error} (the cell's number format counts too)" if has_format else str(error))
            return None
        if is_unusual_amount(text):
            self.note(f"{text!r} in {self.sheet.place(record.line)} is read as {self.currency.format(amount)}.")
        return amount


# --- Deposits ---------------------------------------------------------------------------------------------------


def _with_deposits(
    rows: Sequence[PriceRow], places: Mapping[str, str], currency: Currency, problems: list[str]
) -> list[PriceRow]:
    """Resolve each deposit to a product name, generating products for deposits given as amounts."""
    names = {product.name.casefold(): product.name for product in rows}
    amounts: dict[str, int] = {}
    for product in rows:
        if product.deposit and product.deposit.casefold() not in names and product.deposit not in amounts:
            try:
                is_none = parse_flag(product.deposit) is False
                amounts[product.deposit] = 0 if is_none else parse_amount(product.deposit, currency)
            except BadAmount:
                place = places[product.name.casefold()]
                problems.append(f"{place}: the deposit {quoted(product.deposit)} is neither an amount nor a product")
                amounts[product.deposit] = 0
    distinct = sorted({amount for amount in amounts.values() if amount})
    named = {
        amount: "Deposit" if len(distinct) == 1 and "deposit" not in names else f"Deposit {currency.format(amount)[4:]}"
        for amount in distinct
    }
    # A downloaded or edited list already has the products that were generated earlier.
    reusable = {*named.values(), *(product.deposit for product in rows if product.deposit == "Deposit")}
    listed = {product.price_minor: product.name for product in rows if product.name in reusable}
    generated = [PriceRow(name, "", amount, None) for amount, name in named.items() if amount not in listed]
    problems += [
        f"{places[name]}: a deposit that is given as an amount needs this name: rename the product"
        for name in (product.name.casefold() for product in generated)
        if name in places
    ]
    named = {amount: listed.get(amount, name) for amount, name in named.items()}
    deposits = {text: named.get(amount, "") for text, amount in amounts.items()} | names
    resolved = [
        replace(product, deposit=deposits.get(product.deposit, deposits.get(product.deposit.casefold(), "")))
        for product in rows
    ]
    return [*resolved, *generated]


def _list_error(problems: str) -> BadPrices:
    return BadPrices(f"{problems}. Nothing was published: correct the list and try again")
