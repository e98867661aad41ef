"""A published price or staff list as a table that the parsers read back unchanged, for downloads and edits."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from mesh.core.device_name import plain_name
from mesh.errors import LocalError
from mesh.office.spreadsheets.escaping import escape_name
from mesh.office.spreadsheets.grid import Grid, quoted
from mesh.office.spreadsheets.prices import COLUMNS as PRICE_COLUMNS
from mesh.office.spreadsheets.prices import NAME_COLUMNS
from mesh.office.spreadsheets.staff import KEEP_PIN
from mesh.office.spreadsheets.values import parse_time_range
from mesh.office.spreadsheets.vat import RATE_COLUMNS
from mesh.payments.entries.catalogue import Catalogue, Product, minutes_in, time_heading
from mesh.payments.entries.staff import StaffList
from mesh.payments.formats.csv_export import NumberCell, format_csv
from mesh.payments.formats.currency import Currency


@dataclass(frozen=True, slots=True)
class ListTable:
    """Rows of unescaped text by column. The first column has the names."""

    columns: Sequence[str]
    rows: Sequence[Mapping[str, str]]
    returnable: Collection[str] | None = None
    """The case-folded names of all returnable products, if the operator has stated them. A file cannot."""

    def find(self, name: str) -> Mapping[str, str] | None:
        return next((row for row in self.rows if row.get(self.columns[0]) == name), None)

    def _labels(self) -> Iterator[str]:
        """Yield what identifies each row: its name, followed by its bars if an earlier row has that name."""
        seen = set[str]()
        for row in self.rows:
            name = row.get(self.columns[0], "")
            yield f"{name} ({row.get('bars') or 'all bars'})" if name in seen else name
            seen.add(name)

    def with_columns(self, wanted: Iterable[str]) -> ListTable:
        """Add the columns that are missing."""
        columns = list(self.columns)
        for new in (column for column in wanted if column not in columns):
            # The first matching time range applies, so a longer one would hide the new one.
            longer = (index for index, column in enumerate(columns) if _minutes(column) > _minutes(new))
            columns.insert(next(longer, len(columns)), new)
        return ListTable(columns, self.rows)

    def with_row(self, name: str, cells: Mapping[str, str]) -> ListTable:
        """Change some cells of a row, or append a row if `name` is empty."""
        columns = self.with_columns(cells).columns
        if not name:
            return ListTable(columns, [*self.rows, cells])
        old = self._require(name)
        return ListTable(columns, [{**row, **cells} if row is old else row for row in self.rows])

    def without_row(self, name: str) -> ListTable:
        old = self._require(name)
        return ListTable(self.columns, [row for row in self.rows if row is not old])

    def encode(self, *, decimal_comma: bool = False) -> bytes:
        """Return a CSV file. All cells are quoted, because LibreOffice splits at both commas and semicolons."""
        return format_csv(self._cells(), decimal_comma=decimal_comma, quote_all=True).encode("utf-8-sig")

    def grid(self) -> Grid:
        """Return input for a parser, whose messages then cite names instead of line numbers."""
        labels = ["the list", *map(quoted, self._labels())]
        return Grid(list(enumerate(self._cells(), 1)), labels=dict(enumerate(labels, 1)))

    def _cells(self) -> list[list[str]]:
        return [[*self.columns], *([_cell(key, row.get(key, "")) for key in self.columns] for row in self.rows)]

    def _require(self, name: str) -> Mapping[str, str]:
        if (row := self.find(name)) is None:
            raise LocalError(f"{quoted(name)} was removed or renamed after you opened this form. Nothing was published")
        return row


def _cell(column: str, text: str) -> str:
    if column in RATE_COLUMNS and text[-1:].isdigit():
        return NumberCell(f"{text}%")  # A bare rate can look like an amount of tax, or like the cents of the price.
    if column == "pin":
        return text or KEEP_PIN  # A name alone can look like a heading.
    return escape_name(plain_name(text)) if column in {"name", *NAME_COLUMNS} else text


def staff_table(staff: StaffList | None) -> ListTable:
    """Return the staff without their PINs. A list that never had the supervisor column does not get it."""
    columns = ("name", "pin", "supervisor")
    if staff is None or not staff.cashiers:
        return ListTable(columns, [])
    supervisors = staff.supervisors or ()
    rows = [{"name": one.name, "supervisor": "yes" if one.number in supervisors else "no"} for one in staff.cashiers]
    return ListTable(columns[:2] if staff.supervisors is None else columns, rows)


def price_table(catalogue: Catalogue | None, currency: Currency) -> ListTable:
    def amount(minor: int) -> str:
        # With the code, no spreadsheet takes 1.250 for more than a thousand.
        return currency.format(minor) if currency.exponent > 2 else NumberCell(currency.format_plain(minor))

    products = () if catalogue is None else catalogue.products
    columns, names = list[str](PRICE_COLUMNS), {one.number: one.name for one in products}
    rows = {
        one.number: {
            "product": one.name,
            "price": amount(one.price_minor),
            "vat": "" if one.rate is None else f"{one.rate / 100:g}",
            "category": one.category,
            "vat away": "" if one.away_rate is None else f"{one.away_rate / 100:g}",
            "deposit": names.get(one.deposit, ""),
            "staff": "" if one.staff_minor is None else amount(one.staff_minor),
            "bars": ", ".join(one.bars),
        }
        for one in products
    }
    for span, prices in _time_columns(products):
        heading = time_heading(span)
        while heading in columns:
            heading += " "  # A list may have the same range twice.
        columns.append(heading)
        for number, minor in prices.items():
            rows[number][heading] = currency.format(minor)  # Bare numbers in adjacent columns can look like 2,50.
    return ListTable(columns, list(rows.values()))


def _minutes(heading: str) -> int:
    """Return the length of a column's time range, or 0 for any other column."""
    with suppress(ValueError):
        if span := parse_time_range(heading):
            return len(minutes_in(*span))
    return 0


def _time_columns(products: Sequence[Product]) -> Iterator[tuple[tuple[int, int], dict[int, int]]]:
    """Yield each time range with its prices by product, in every product's own order, because the first match wins."""
    pending = {one.number: list(one.hours) for one in products}
    while pending := {number: hours for number, hours in pending.items() if hours}:
        first = {hours[0][:2] for hours in pending.values()}
        later = {price[:2] for hours in pending.values() for price in hours[1:]}
        span = min(first - later or first, key=lambda span: (len(minutes_in(*span)), span))
        yield span, {number: hours.pop(0)[2] for number, hours in pending.items() if hours[0][:2] == span}
