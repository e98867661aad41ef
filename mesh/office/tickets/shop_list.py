"""A ticket shop's list: pretix's order positions, or any table of codes and amounts. No I/O.

Codes are hashed as they are read, and no message quotes one. Of the other columns, only a few samples are kept.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Final, NamedTuple

from mesh.core.device_name import plain_name
from mesh.core.text import format_count, format_list
from mesh.errors import LocalError
from mesh.office.spreadsheets.columns import words_of
from mesh.office.spreadsheets.grid import BadSheet, Row, cell_at, quoted
from mesh.office.spreadsheets.sections import lone_text, total_subject
from mesh.office.spreadsheets.sheet import PROBLEMS_SHOWN_MAX, Sheet, stream_table
from mesh.office.spreadsheets.values import is_blank, is_shortened_number, parse_flag
from mesh.office.tickets import shop_columns
from mesh.office.tickets.shop_columns import DATE, OPTIONAL, POSSIBLE_CODE, REQUIRED, UNCLEAR, USES, Column
from mesh.office.tickets.shop_status import Status, known_status
from mesh.payments.formats.ticket_code import (
    is_ticket_code,
    ticket_id,
)
from mesh.payments.remedies import Caution, advise, option
from mesh.values import replace

_ESCAPED: Final = re.compile(r"'(?=[-+=@%|])")
"""The apostrophe with which exports keep a spreadsheet from evaluating a code."""
_DIGIT: Final = re.compile("[0-9]")
_GUESSABLE_CHARS: Final = 12
_NO_CODE: Final = re.compile(rf"[^@]+@[^@]+\.[A-Za-z]+|{DATE}|[0-9.,']+[.,][0-9]+|\+[0-9 ()/-]+")
"""An email address, a date, an amount or a telephone number."""
_ROWS_PER_CODE_MAX: Final = 20
_STATUSES_SHOWN_MAX: Final = 50
_FILTERS: Final = {"status": "--status-column", "shop product": "--product-column", "blocked": "--blocked-column"}
_HINT: Final = "From pretix, export 'Order data' as a workbook, or its 'Order positions' as CSV"


class BadShopList(LocalError):
    def __init__(self, *problem: str, columns: Sequence[Column] = ()) -> None:
        super().__init__(advise(*problem, ". Nothing was imported"))
        self.columns = columns
        """Not empty if another choice of columns may help."""


class Place(NamedTuple):
    """Where the shop has a ticket. Either may be empty."""

    order: str
    position: str

    @property
    def is_known(self) -> bool:
        return bool(self.order and self.position)


class ShopRow(NamedTuple):
    line: int
    ticket: bytes
    """Empty if the cell is no valid code, and for an add-on, whose credit goes to its ticket."""
    place: Place
    add_on_to: str
    product: str
    """The product's id, or else its name."""
    status: str
    mark: Status | None
    """`BLOCKED` or `TEST`, if another column says so."""
    amount: str
    identity: bytes
    """The keyed hash of the pseudonymization id, which outlasts a change of order and code. May be empty."""


class ShopChoices(NamedTuple):
    """What the organiser has chosen for lists with the same headings."""

    columns: Mapping[str, str] = {}
    """Uses by the columns' letters."""
    is_paid: Mapping[str, bool] = {}
    """By case-folded status. False means void."""

    def read_status(self, value: str) -> Status | None:
        if value.casefold() not in self.is_paid:
            return known_status(value)
        return Status.PAID if self.is_paid[value.casefold()] else Status.VOID


@dataclass(frozen=True, slots=True)
class ShopList:
    rows: Sequence[ShopRow]
    products: Mapping[str, str]
    """Names by id. Empty if the list has no products, so that every row is credit."""
    unit: str
    """What the rows' numbers count."""
    statuses: Mapping[str, Status | None]
    """The meaning of each value. Empty if the list states only present credit, and not what was cancelled."""
    columns: Sequence[Column]
    """Empty for pretix."""
    notes: Sequence[str]
    layout: str
    """A keyed hash of the headings."""
    remembered: ShopChoices

    def describe_statuses(self) -> list[tuple[str, int, Status | None]]:
        """Return the most frequent values with their counts and meanings, unless they are pretix's."""
        counts = Counter(row.status for row in self.rows if self.statuses and self.columns)
        return [(value, count, self.statuses[value]) for value, count in counts.most_common(_STATUSES_SHOWN_MAX)]

    def with_statuses(self, paid: Collection[str] | None, void: Collection[str] | None = None) -> ShopList:
        """Return a copy in which only these statuses are paid, and only those void. None keeps the earlier choice."""
        if both := set(paid or ()).intersection(void or ()):
            raise BadShopList(f"the status {quoted(min(both))} cannot be both paid and void")
        statuses = dict(self.statuses)
        for meaning, values in ((Status.PAID, paid), (Status.VOID, void)):
            if values is None:
                continue
            chosen = {plain_name(value).casefold() for value in values}
            if unknown := chosen.difference(map(str.casefold, statuses), self.remembered.is_paid):
                raise BadShopList(f"no row has the status {quoted(min(unknown))}")
            for value, status in statuses.items():
                if value.casefold() in chosen:
                    statuses[value] = meaning
                elif status in {None, meaning}:
                    statuses[value] = Status.UNDECIDED
        return replace(self, statuses=statuses)

    def choices(self) -> ShopChoices:
        """Return what to remember. A harmless column is checked again, because it may mark a refund next time."""
        is_paid = dict(self.remembered.is_paid)
        for value, status in self.statuses.items():
            is_paid.pop(value.casefold(), None)
            if status in {Status.PAID, Status.VOID} and status is not known_status(value):
                is_paid[value.casefold()] = status is Status.PAID
        return ShopChoices({column.letters: column.use for column in self.columns if not column.is_harmless}, is_paid)

    def status_of(self, row: ShopRow) -> Status | None:
        status = self.statuses[row.status] if self.statuses else Status.PAID
        return status if row.mark is Status.BLOCKED and status is Status.CANCELLED else row.mark or status

    def describe_products(self) -> dict[str, str]:
        counts = Counter(row.product for row in self.rows)
        return {key: f"{name} ({format_count(counts[key], 'row')})" for key, name in self.products.items()}

    def find_products(self, wanted: Collection[str]) -> set[str]:
        """Return the ids of the products with these names or ids, or raise :class:`BadShopList`."""
        if wanted and not self.products:
            advice = option(": choose it with --product-column, or leave out --product if every row is credit")
            raise BadShopList("no column is read as the product", advice)
        found = set[str]()
        for text in wanted:
            keys = {key for key, name in self.products.items() if text == key or words_of(text) == words_of(name)}
            if not keys:
                raise BadShopList(f"the list has no product {quoted(text)}. It has {self.list_products()}")
            found |= keys
        return found

    def list_products(self) -> str:
        return format_list([quoted(name) for name in self.products.values()], PROBLEMS_SHOWN_MAX)


def read_shop_list(
    data: bytes,
    event_key: bytes,
    choices: Collection[tuple[str, str]] = (),
    layouts: Mapping[str, ShopChoices] | None = None,
) -> ShopList:
    """Read a CSV file or workbook, or raise :class:`BadShopList`.

    `choices` are pairs of a column and its use. They override those of earlier imports, which are in `layouts`.
    """
    notes = list[str]()
    try:
        sheet, records = stream_table(data, REQUIRED, OPTIONAL, notes.append)
        pretix = shop_columns.match_pretix(sheet.names)
        if pretix and choices:
            raise BadShopList("this is pretix's export, whose columns are known. Choose none")
        headings = "pretix" if pretix else "\t".join(map(words_of, sheet.names)).rstrip()
        layout = ticket_id(event_key, f"headings {headings}").hex()
        remembered = (layouts or {}).get(layout, ShopChoices())
        columns = [] if pretix else shop_columns.propose_columns(sheet.headings, choices, remembered.columns)
        used = pretix or {column.use: index for index, column in enumerate(columns) if column.use in USES}
        reader = _RowReader(replace(sheet, columns=used), columns, event_key, notes)
        rows = list(_skip_repeats(sheet, reader.read(records), notes))
    except BadSheet as error:
        raise BadShopList(str(error)) from error
    shop_columns.conclude_columns(columns, lambda status: known_status(status) is Status.PAID)
    _check_columns(columns, rows, reader.unlike_codes)
    if pretix:
        headings = ", ".join(quoted(sheet.headings[index]) for index in sorted(pretix.values()))
        notes.append(f"This is pretix's export. Only these columns are read: {headings}.")
    elif "status" not in used:
        notes.append(Caution("No column is read as the status, so every row counts as paid."))
    if any(column.use == "status" and remembered.columns.get(column.letters) != "status" for column in columns):
        remembered = ShopChoices()  # In another column, "yes" may mean the opposite.
    statuses = {value: remembered.read_status(value) for value in {row.status for row in rows if "status" in used}}
    return ShopList(rows, reader.products, sheet.source.unit, statuses, columns, notes, layout, remembered)


def _check_columns(columns: Sequence[Column], rows: Sequence[ShopRow], unlike_codes: int) -> None:
    uses = {column.use for column in columns}
    for use, flag in zip(REQUIRED, ("code", "amount"), strict=True):
        if columns and use not in uses:
            choose = f"missing column {use!r}: choose it", option(f" with --{flag}-column")
            raise BadShopList(*choose, f". {_HINT}", columns=columns)
    if not rows:
        raise BadShopList("the list has no tickets")
    codes = Counter(row.ticket for row in rows if row.ticket and columns)
    if columns and (2 * unlike_codes > len(rows) or codes.total() > _ROWS_PER_CODE_MAX * len(codes)):
        cause = "these cannot be ticket codes: they repeat, or are contact details, dates or amounts. Choose the codes"
        raise BadShopList(cause, option(" with --code-column"), columns=columns)
    if unclear := [f"{column.letters} ({quoted(column.heading)})" for column in columns if column.use == UNCLEAR]:
        names = format_list(unclear, PROBLEMS_SHOWN_MAX)
        cause = f"a column that is not read may mark refunds or other products: {names}. Choose a use for each"
        free = "".join(f"{flag}, " for use, flag in _FILTERS.items() if use not in uses)
        flags = option(f": {free}--ignore-column if it does not matter")
        rest = ". If no use fits, as for quantities, first edit the list so that each row states its paid credit"
        raise BadShopList(cause, flags, rest, columns=columns)


def _skip_repeats(sheet: Sheet, rows: Iterable[ShopRow], notes: list[str]) -> Iterator[ShopRow]:
    first, repeats = dict[Place, ShopRow](), 0
    for row in rows:
        if not all(row.place) or (earlier := first.setdefault(row.place, row)) is row:
            yield row
        elif earlier[1:] == row[1:]:
            repeats += 1
        else:
            problem = f"this position is also in {sheet.place(earlier.line)}, with other values. Use one export"
            raise BadShopList(f"{sheet.place(row.line)}: {problem}")
    if repeats:
        notes.append(f"Skipped {format_count(repeats, 'repeated row')}.")


class _RowReader:
    """Reduces each row to the cells that are used, and collects the products and samples on the way."""

    def __init__(self, sheet: Sheet, columns: Sequence[Column], event_key: bytes, notes: list[str]) -> None:
        self._sheet, self._columns, self._event_key, self._notes = sheet, columns, event_key, notes
        self.products = dict[str, str]()
        self.unlike_codes = 0

    def read(self, records: Iterable[Row]) -> Iterator[ShopRow]:
        sheet, short, count, section, previous = self._sheet, 0, 0, 0, ""
        indexes = [sheet.columns.get(use, len(sheet.names) + 1) for use in USES]
        marks_tests = {"order", "add-on to"} <= sheet.columns.keys()  # As pretix does, also without its other columns.
        intern = cache(str)  # Rows share equal cells. `sys.intern` would grow a table that outlives the import.
        for line, cells in records:
            code, *texts, pseudonym = (cell_at(cells, index) for index in indexes)
            amount, order, position, parent, name, product, status, blocked = map(intern, texts)
            status = status if status.isascii() else intern(plain_name(status))
            code = code[1:] if _ESCAPED.match(code) else code
            if not _DIGIT.search(code) and total_subject(code or next(filter(str.strip, cells))) is not None:
                self._notes.append(f"Skipped as a total: {sheet.place(line)}.")
                continue
            if not amount and (label := lone_text(cells)) and not _may_be_code(label, previous):
                section = line
            elif section and amount:
                cause = "this text may say that the rows below it do not count. Delete it, and any such rows"
                raise BadShopList(f"{sheet.place(section)}: {cause}")
            previous, is_valid = code, is_ticket_code(code) and not is_shortened_number(code)
            is_valid = is_valid and not sheet.source.problem(line, cells, indexes[0])
            if problem := self._find_fault(cells, code * is_valid, f"{order} {position}", blocked):
                raise BadShopList(f"{sheet.place(line)}: {problem}")
            shop_columns.add_samples(self._columns, cells, count := count + 1)
            short += is_valid and len(code) < _GUESSABLE_CHARS
            self.unlike_codes += _NO_CODE.fullmatch(code) is not None
            if product := product or name:
                self.products.setdefault(product, name or product)
            mark = Status.TEST if marks_tests and order[1:2] == "0" else Status.BLOCKED if parse_flag(blocked) else None
            ticket = ticket_id(self._event_key, code) if is_valid and not parent else b""
            # No code has a space, so these hashes are distinct from those of codes.
            identity = b"" if parent or is_blank(pseudonym) else ticket_id(self._event_key, f"pseudonym {pseudonym}")
            yield ShopRow(line, ticket, Place(order, position), parent, product, status, mark, amount, identity)
        if short:
            guessable = f"Codes of under {_GUESSABLE_CHARS} characters can be guessed"
            self._notes.append(f"{guessable} by anyone with a copy of the logs.")

    def _find_fault(self, cells: list[str], code: str, place: str, blocked: str) -> str | None:
        if code and code.lower() in place.lower():
            return "its order or position contains the ticket code, which must not be stored. Delete that column"
        if not is_blank(blocked) and parse_flag(blocked) is None:
            return "'blocked' must be yes, no or empty"
        return self._sheet.misfit(cells) if len(cells) > len(self._sheet.names) else None


def _may_be_code(text: str, previous_code: str) -> bool:
    """A random code may lack digits. Unlike a label such as "Cancellations", it then resembles the one before."""
    is_alike = len(text) == len(previous_code) >= _GUESSABLE_CHARS and not previous_code.isdigit()
    return bool(POSSIBLE_CODE.fullmatch(text)) or (is_alike and text.isalpha() and not text.istitle())
