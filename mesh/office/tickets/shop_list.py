"""A ticket shop's list: pretix's order positions, or any table of codes and amounts. No I/O.

Codes are hashed as they are read, and no message quotes one. Columns about people are never looked at.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from functools import cache, partial
from typing import Final, NamedTuple

from mesh.core.text import format_count, format_list
from mesh.errors import LocalError
from mesh.limits import AMOUNT_MINOR_MAX, TICKET_FILE_ROWS_MAX, TICKET_WORKBOOK_SCALE
from mesh.office.spreadsheets.columns import match_columns, words_of
from mesh.office.spreadsheets.grid import BadSheet, Note, cell_at, quoted
from mesh.office.spreadsheets.sections import total_subject
from mesh.office.spreadsheets.sheet import PROBLEMS_SHOWN_MAX, Sheet, find_table, format_problems
from mesh.office.spreadsheets.values import is_blank, is_shortened_number, parse_amount, parse_flag
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.ticket_code import CODE_CHARS_MAX, CODE_CHARS_MIN, is_ticket_code, ticket_id

_REQUIRED: Final = ("ticket code", "credit")
_OPTIONAL: Final = ("order", "position", "add-on to", "shop product", "product id", "status", "blocked")
_ESCAPED: Final = re.compile(r"'(?=[-+=@%|])")
"""The apostrophe with which exports keep a spreadsheet from evaluating a code."""
_DIGIT: Final = re.compile("[0-9]")
_GUESSABLE_CHARS: Final = 12
_HINT: Final = "From pretix, export 'Order data' as a workbook, or its 'Order positions' as CSV"


class BadShopList(LocalError):
    def __init__(self, problem: str) -> None:
        super().__init__(f"{problem}. Nothing was imported")


class Status(Enum):
    PAID = auto()
    UNPAID = auto()
    """Pending or expired. An order that was paid becomes pending again when its guest adds to it."""
    CANCELLED = auto()
    BLOCKED = auto()
    TEST = auto()


_STATUS_WORDS: Final = {
    **dict.fromkeys("paid bezahlt paye payee completed complete".split(), Status.PAID),
    **dict.fromkeys(
        "canceled cancelled refunded storniert erstattet annule annulee rembourse".split(), Status.CANCELLED
    ),
    **dict.fromkeys(
        "pending approval expired unpaid ausstehend freigabe abgelaufen offen unbezahlt en approbation expire".split(),
        Status.UNPAID,
    ),
}
"""By a status's first word, so that "canceled (paid fee)" is not paid."""
_SKIPPED: Final = {
    Status.UNPAID: "not paid",
    Status.CANCELLED: "cancelled",
    Status.BLOCKED: "blocked in the shop",
    Status.TEST: "ordered in the shop's test mode",
}


class Place(NamedTuple):
    """Where the shop has a ticket. Either may be empty."""

    order: str
    position: str


class ShopRow(NamedTuple):
    line: int
    ticket: bytes
    """Empty if the cell is no valid code."""
    place: Place
    add_on_to: str
    product: str
    """The product's id, or else its name."""
    status: Status | None
    amount: str


@dataclass(slots=True)
class ListedCredit:
    """The sums of the credit rows that belong to one ticket."""

    place: Place
    paid_minor: int = 0
    unpaid_minor: int = 0
    cancelled_minor: int = 0


@dataclass(frozen=True, slots=True)
class ShopList:
    rows: Sequence[ShopRow]
    products: Mapping[str, str]
    """Names by id. Empty if the list has no products, so that every row is credit."""
    unit: str
    """What the rows' numbers count."""
    has_statuses: bool
    """False if the list states only each ticket's present credit, and not what was cancelled."""
    notes: Sequence[str]

    def describe_products(self) -> dict[str, str]:
        counts = Counter(row.product for row in self.rows)
        return {key: f"{name} ({format_count(counts[key], 'row')})" for key, name in self.products.items()}

    def find_products(self, wanted: Collection[str]) -> set[str]:
        """Return the ids of the products with these names or ids, or raise :class:`BadShopList`."""
        found = set[str]()
        for text in wanted:
            keys = {key for key, name in self.products.items() if text == key or words_of(text) == words_of(name)}
            if self.products and not keys:
                raise BadShopList(f"the list has no product {quoted(text)}. It has {self.list_products()}")
            found |= keys
        return found

    def list_products(self) -> str:
        return format_list([quoted(name) for name in self.products.values()], PROBLEMS_SHOWN_MAX)


def read_shop_list(data: bytes, event_key: bytes) -> ShopList:
    """Read a CSV file or workbook, or raise :class:`BadShopList`."""
    notes = list[str]()
    try:
        limits = {"rows_max": TICKET_FILE_ROWS_MAX, "workbook_scale": TICKET_WORKBOOK_SCALE}
        sheet = find_table(data, _REQUIRED, _REQUIRED, notes.append, _OPTIONAL, **limits)
    except BadSheet as error:
        raise BadShopList(f"{error}. {_HINT}") from error
    # The organiser's own questions come last, and may repeat a heading.
    columns = {name: found[0] for name, found in match_columns(sheet.names, [*_REQUIRED, *_OPTIONAL]).items()}
    used = ", ".join(quoted(sheet.headings[index]) for index in sorted(columns.values()))
    notes.append(f"Only these columns are read: {used}.")
    products, rows, first, repeats = dict[str, str](), list[ShopRow](), dict[Place, ShopRow](), 0
    for row, name in _read_rows(sheet, columns, event_key, notes):
        if all(row.place) and (earlier := first.setdefault(row.place, row)) is not row:
            if earlier[1:] != row[1:]:
                problem = f"this position is also in {sheet.place(earlier.line)}, with other values. Use one export"
                raise BadShopList(f"{sheet.place(row.line)}: {problem}")
            repeats += 1
            continue
        rows.append(row)
        if row.product:
            products.setdefault(row.product, name or row.product)
    if repeats:
        notes.append(f"Skipped {format_count(repeats, 'repeated row')}.")
    if not rows:
        raise BadShopList("the list has no tickets")
    return ShopList(rows, products, sheet.source.unit, "status" in columns, notes)


def _read_rows(
    sheet: Sheet, columns: Mapping[str, int], event_key: bytes, notes: list[str]
) -> Iterator[tuple[ShopRow, str]]:
    """Yield each row with its product's name."""
    indexes = [columns.get(name, len(sheet.names) + 1) for name in (*_REQUIRED, *_OPTIONAL)]
    read_status, is_pretix, short = cache(_read_status), {"order", "add-on to"} <= columns.keys(), 0
    for line, cells in sheet.rows:
        code, amount, order, position, parent, name, product, status, blocked = (cell_at(cells, i) for i in indexes)
        code = code[1:] if _ESCAPED.match(code) else code
        if not _DIGIT.search(code) and total_subject(code or next(filter(str.strip, cells))) is not None:
            notes.append(f"Skipped as a total: {sheet.place(line)}.")
            continue
        if problem := sheet.misfit(cells) if len(cells) > len(sheet.names) else None:
            raise BadShopList(f"{sheet.place(line)}: {problem}")
        is_valid = is_ticket_code(code) and not is_shortened_number(code)
        is_valid = is_valid and not sheet.source.problem(line, cells, indexes[0])
        if is_valid and code.lower() in f"{order} {position}".lower():
            problem = "its order or position contains the ticket code, which must not be stored. Delete that column"
            raise BadShopList(f"{sheet.place(line)}: {problem}")
        short += is_valid and len(code) < _GUESSABLE_CHARS
        # pretix marks test orders only by their code.
        state = Status.TEST if is_pretix and order[1:2] == "0" else read_status(status, blocked, "status" in columns)
        ticket = ticket_id(event_key, code) if is_valid else b""
        yield ShopRow(line, ticket, Place(order, position), parent, product or name, state, amount), name
    if short:
        notes.append(f"Codes of under {_GUESSABLE_CHARS} characters can be guessed by anyone with a copy of the logs.")


def _read_status(status: str, blocked: str, has_column: bool) -> Status | None:
    known = _STATUS_WORDS.get(words_of(status).partition(" ")[0]) if has_column else Status.PAID
    return Status.BLOCKED if known is not Status.CANCELLED and parse_flag(blocked) else known


def sum_credit(shop: ShopList, products: Collection[str], currency: Currency, note: Note) -> dict[bytes, ListedCredit]:
    """Return the credit of these products by the ticket that its guest shows, or raise :class:`BadShopList`."""
    positions = {row.place: row for row in shop.rows if row.place.position}
    parse = cache(partial(_parse_credit, currency=currency))
    listed, problems = dict[bytes, ListedCredit](), list[str]()
    skipped = defaultdict[str, list[tuple[int, int]]](list)
    for row in (row for row in shop.rows if not shop.products or row.product in products):
        holder = positions.get(Place(row.place.order, row.add_on_to)) if row.add_on_to else row
        if holder is row and is_blank(row.amount):
            skipped["for lack of an amount"].append((row.line, 0))
            continue
        amount_minor = parse(row.amount)
        if holder is None or not holder.ticket or row.status is None or amount_minor is None:
            problems.append(f"{shop.unit} {row.line}: {_explain(row, holder, currency)}")
            continue
        status = Status.BLOCKED if row.status is Status.PAID and holder.status is Status.BLOCKED else row.status
        if status is not Status.PAID:
            skipped[_SKIPPED[status]].append((row.line, amount_minor))
        if status is not Status.TEST and not is_blank(row.amount):
            credit = listed.setdefault(holder.ticket, ListedCredit(holder.place))
            credit.paid_minor += amount_minor * (status is Status.PAID)
            credit.unpaid_minor += amount_minor * (status is Status.UNPAID)
            credit.cancelled_minor += amount_minor * (status in {Status.CANCELLED, Status.BLOCKED})
            if credit.paid_minor > AMOUNT_MINOR_MAX:
                problems.append(f"{shop.unit} {row.line}: the ticket's credit is too large")
    if problems:
        raise BadShopList(format_problems(problems))
    for reason, rows in skipped.items():
        lines = format_list([f"{shop.unit} {line}" for line, _ in rows], PROBLEMS_SHOWN_MAX)
        total = currency.format(sum(minor for _, minor in rows))
        note(f"Skipped {format_count(len(rows), 'row')} with {total}, {reason}: {lines}.")
    return listed


def _parse_credit(text: str, currency: Currency) -> int | None:
    try:
        return 0 if is_blank(text) else parse_amount(text, currency)
    except LocalError:
        return None


def _explain(row: ShopRow, holder: ShopRow | None, currency: Currency) -> str:
    """Name the fault without quoting a cell, which may be a misplaced code."""
    if holder is None:
        return "the ticket of this add-on is missing: export all products, not only the credit"
    if not holder.ticket:
        return (
            f"expected a ticket code of {CODE_CHARS_MIN} to {CODE_CHARS_MAX} characters without spaces. If a "
            "spreadsheet has changed it, use the shop's original file"
        )
    if row.status is None:
        return "the status must be paid, pending, expired or cancelled, in English, German or French"
    return f"expected a positive amount, such as {currency.format(1250)}"
