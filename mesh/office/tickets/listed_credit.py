"""Sum the rows of a ticket shop's list into each ticket's credit. No I/O."""

import re
from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from typing import Final, NamedTuple

from mesh.core.text import format_count, format_list
from mesh.errors import LocalError
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.office.spreadsheets.columns import match_columns
from mesh.office.spreadsheets.grid import Note, quoted
from mesh.office.spreadsheets.sheet import PROBLEMS_SHOWN_MAX, format_problems
from mesh.office.spreadsheets.values import is_blank, parse_amount
from mesh.office.tickets.shop_columns import Column, mask_codes
from mesh.office.tickets.shop_list import BadShopList, Place, ShopList, ShopRow
from mesh.office.tickets.shop_status import Status
from mesh.payments.formats.currency import CURRENCY_SYMBOLS, Currency
from mesh.payments.formats.ticket_code import (
    CODE_CHARS_MAX,
    CODE_CHARS_MIN,
    NUMERIC_CODE_CHARS_MIN,
)
from mesh.payments.remedies import Caution, advise, option

_CURRENCY_NAMES: Final = sorted({*CURRENCY_SYMBOLS}.union(*CURRENCY_SYMBOLS.values()), reverse=True)
_CURRENCY_NAME: Final = re.compile(rf"(?i)(?<![^\W_])(?:{'|'.join(map(re.escape, _CURRENCY_NAMES))})(?![^\W_])")
_SKIPPED: Final = {
    Status.PAID: "priced at zero, as an add-on is if the ticket's price includes it",
    Status.UNPAID: "not paid",
    Status.CANCELLED: "cancelled",
    Status.BLOCKED: "blocked in the shop",
    Status.TEST: "ordered in the shop's test mode",
    Status.REFUNDED: "cancelled and refunded",
    Status.VOID: "whose status was chosen as void",
    Status.UNDECIDED: "whose status is undecided",
}


class CreditRow(NamedTuple):
    name: str
    """What tells it from its ticket's other rows in every export. Empty if the list has no orders or no positions."""
    amount_minor: int
    status: Status

    @property
    def is_pending(self) -> bool:
        return self.status in {Status.UNPAID, Status.UNDECIDED}


@dataclass(slots=True)
class ListedCredit:
    """The credit rows that belong to one ticket, and their sums."""

    place: Place
    identity: bytes = b""
    rows: list[CreditRow] = field(default_factory=list)
    paid_minor: int = 0
    unpaid_minor: int = 0
    cancelled_minor: int = 0
    refundable_minor: int = 0
    """The part of the cancelled credit that is not refunded, blocked or void."""

    def add(self, row: CreditRow) -> None:
        """Add a row. Any status but paid, pending and undecided counts as cancelled (spec/tickets.md, "Shop lists")."""
        self.rows.append(row)
        if row.status is Status.PAID:
            self.paid_minor += row.amount_minor
        elif row.is_pending:
            self.unpaid_minor += row.amount_minor
        else:
            self.cancelled_minor += row.amount_minor
        if row.status is Status.CANCELLED:
            self.refundable_minor += row.amount_minor


def sum_credit(shop: ShopList, products: Collection[str], currency: Currency, note: Note) -> dict[bytes, ListedCredit]:
    """Return the credit of these products by the ticket that its guest shows, or raise :class:`BadShopList`."""
    _check_currency(shop.columns, currency)
    positions = {row.place: row for row in shop.rows if row.place.position and not row.add_on_to}
    parse = cache(partial(_parse_credit, currency=currency))
    shared_row = cache(CreditRow)  # Most tickets have equal rows.
    listed = dict[bytes, ListedCredit]()
    problems = list[str]()
    skipped = defaultdict[str, list[tuple[int, int]]](list)
    rows = [row for row in shop.rows if not shop.products or row.product in products]
    _check_statuses(shop, [row for row in rows if not is_blank(row.amount)], note)
    for row in rows:
        holder = positions.get(Place(row.place.order, row.add_on_to)) if row.add_on_to else row
        if holder is not None and is_blank(row.amount):
            skipped["for lack of an amount"].append((row.line, 0))
            continue
        amount_minor = parse(row.amount)
        status = shop.status_of(row) or Status.UNDECIDED
        if holder is None or not holder.ticket or amount_minor is None:
            problems.append(f"{shop.unit} {row.line}: {_explain(holder, currency)}")
            continue
        if status is Status.PAID and shop.status_of(holder) is Status.BLOCKED:
            status = Status.BLOCKED
        if status is not Status.PAID or not amount_minor:
            skipped[_SKIPPED[status]].append((row.line, amount_minor))
        if status is not Status.TEST:
            credit = listed.setdefault(holder.ticket, ListedCredit(holder.place, holder.identity))
            credit.add(shared_row(_row_name(row), amount_minor, status))
            if credit.paid_minor > AMOUNT_MINOR_MAX:
                problems.append(f"{shop.unit} {row.line}: the ticket's credit is too large")
    if problems:
        raise BadShopList(format_problems(problems))
    for reason, amounts in skipped.items():
        lines = format_list([f"{shop.unit} {line}" for line, _ in amounts], PROBLEMS_SHOWN_MAX)
        total = currency.format(sum(minor for _, minor in amounts))
        note(f"Skipped {format_count(len(amounts), 'row')} with {total}, {reason}: {lines}.")
    return listed


def _row_name(row: ShopRow) -> str:
    if not row.place.is_known:
        return ""
    # An add-on follows its ticket into another order.
    return row.place.position if row.add_on_to else "-".join(row.place)


def _check_currency(columns: Sequence[Column], currency: Currency) -> None:
    for column in columns:
        named = _CURRENCY_NAME.findall(column.heading) if column.use == "credit" else []
        for name in column.samples if match_columns([column.heading.lower()], ["currency"]) else named:
            if _parse_credit(f"1 {name}", currency) is None:
                cause = f"column {column.letters} says {quoted(name)}, but this event uses {currency.code}"
                raise BadShopList(f"{cause}. Convert the amounts, and change that to {currency.code}")


def _check_statuses(shop: ShopList, rows: Sequence[ShopRow], note: Note) -> None:
    def list_values(status: Status | None) -> str:
        values = sorted({row.status for row in rows if shop.status_of(row) is status})
        return format_list([quoted(mask_codes(value)) for value in values], PROBLEMS_SHOWN_MAX)

    remedy = advise("Choose what each means", option(" with --paid VALUE or --void VALUE, and name every paid status"))
    if unknown := list_values(None):
        raise BadShopList(f"the status must be paid, pending, expired or cancelled, not {unknown}. ", remedy)
    if undecided := list_values(Status.UNDECIDED):
        warning = Caution(f"Warning: undecided statuses neither add nor withdraw credit: {undecided}. ")
        note(advise(warning, remedy, "."))


def _parse_credit(text: str, currency: Currency) -> int | None:
    try:
        return parse_amount(text, currency)
    except LocalError:
        return None


def _explain(holder: ShopRow | None, currency: Currency) -> str:
    """Name the fault without quoting a cell, which may be a misplaced code."""
    if holder is None:
        return "the ticket of this add-on is missing: export all products, not only the credit"
    if not holder.ticket:
        return (
            f"expected a ticket code of {CODE_CHARS_MIN} to {CODE_CHARS_MAX} characters without spaces, and at least "
            f"{NUMERIC_CODE_CHARS_MIN} if it has no letter. If a spreadsheet has changed it, use the shop's "
            "original file"
        )
    return f"expected a positive amount, such as {currency.format(1250)}"
