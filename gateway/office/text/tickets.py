"""The texts about ticket credit that commands and pages share."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, Final

from gateway.office.text.adjustments import Table
from mesh.core.text import format_count
from mesh.office.spreadsheets.grid import quoted
from mesh.office.tickets.books import MAY_BE_REBOOKED, Fate, ShopItem, TicketBooks
from mesh.office.tickets.importing import WITHDRAW_ABSENT, ImportPlan, Tally
from mesh.office.tickets.shop_columns import IGNORED, UNCLEAR, USES, Column
from mesh.office.tickets.shop_list import Place
from mesh.payments.formats.csv_export import NameCell
from mesh.payments.formats.ticket_code import ticket_number
from mesh.payments.formatting.labels import format_local_minute
from mesh.payments.remedies import Caution, SettleDoubts, advise, option
from mesh.payments.views.register.sales import format_plain_amount
from mesh.payments.views.wristbands.number import wristband_number

_ROWS_MAX: Final = 50
COLUMN_USES: Final = {UNCLEAR: "Not decided", IGNORED: "Not used", **{use: use.capitalize() for use in USES}} | {
    "shop product": "Product",
    "pseudonym": "Pseudonymization ID",
}


def column_tables(columns: Sequence[Column]) -> Iterator[Table]:
    rows = [(one.letters, one.heading, COLUMN_USES[one.use], ", ".join(map(quoted, one.samples))) for one in columns]
    if rows:
        yield Table("Columns", 4, [("", "Heading", "Use", "Samples"), *rows])


def plan_tables(plan: ImportPlan) -> Iterator[Table]:
    money = plan.currency.format
    tallies = {
        "Paid credit in this list": plan.paid,
        "To add": plan.added,
        "With a new code": plan.moved,
        "To withdraw": plan.withdrawn,
        "Absent from this list, and kept": plan.absent,
    }
    rows = [(label, f"{one.tickets:,}", money(one.amount_minor)) for label, one in tallies.items()]
    shown = [row for index, row in enumerate(rows) if index < 2 or row[1] != "0"]
    yield Table(f"Credit from {', '.join(plan.products) or 'every row'}", 1, [("", "Tickets", "Amount"), *shown])
    cancelled = sorted((_name(plan.orders.place_of(one), one), money(minor)) for one, minor in plan.cancelled.items())
    yield from _table("Cancelled, but already loaded", 1, ("Ticket", "Amount"), cancelled)


def plan_notes(plan: ImportPlan) -> Iterator[str]:
    yield from plan.notes
    if plan.absent.tickets:
        yield advise("If this list is complete, and the absent credit was cancelled, ", WITHDRAW_ABSENT, ".")
    if plan.restored.tickets:
        amount = plan.currency.format(plan.restored.amount_minor)
        yield Caution(f"Warning: {amount} of the credit to add was withdrawn earlier. Is this the newest export?")
    if plan.cancelled:
        yield Caution("Warning: importing does not deduct credit that is already loaded. Do not refund it in the shop.")
        yield advise("From accounting rules version 6, it is held back. To deduct it, ", SettleDoubts(), ".")


def absent_text(plan: ImportPlan) -> Iterator[str]:
    if plan.absent.tickets:
        amount, tickets = plan.currency.format(plan.absent.amount_minor), format_count(plan.absent.tickets, "ticket")
        yield f"{amount} on {tickets} is absent from this list, and was kept."


def imported_text(plan: ImportPlan) -> str:
    if not plan.has_changes:
        return "Nothing has changed, so nothing was signed."
    signed = f"Signed the changes to {format_count(len(plan.changed), 'ticket')}."
    if not plan.withdrawn.tickets:
        return signed
    place = option("'tapmesh tickets show'", "this page")
    return advise(signed, " Refund withdrawn credit in the shop only once ", place, " says that it is safe.")


def plan_document(plan: ImportPlan) -> dict[str, Any]:
    cancelled = [
        _place_fields(plan.orders.place_of(one), one) | {"amount_minor": minor} for one, minor in plan.cancelled.items()
    ]
    return {
        "currency": plan.currency.code,
        "products": plan.products,
        "paid": _tally_fields(plan.paid),
        "added": _tally_fields(plan.added),
        "moved": _tally_fields(plan.moved),
        "withdrawn": _tally_fields(plan.withdrawn),
        "absent": _tally_fields(plan.absent),
        "restored": _tally_fields(plan.restored),
        "cancelled": cancelled,
        "notes": plan.notes,
    }


def books_tables(books: TicketBooks, *, as_formulas: bool = True) -> Iterator[Table]:
    """Yield the tables. On a console, operators show which row is the sum; a page has a total row instead."""
    money = books.currency.format

    def sum_table(title: str, parts: dict[str, int], total: str, total_minor: int) -> Table:
        labels = [*parts, f"Total {total.lower()}"]
        if as_formulas:
            labels = [*(f"{'+' if position else ' '} {label}" for position, label in enumerate(parts)), f"= {total}"]
        amounts = map(money, [*parts.values(), total_minor])
        return Table(title, 1, [("", "Amount"), *zip(labels, amounts, strict=True)])

    parts = {"Loaded": books.loaded_minor, "Withdrawn": books.withdrawn_minor, "Never loaded": books.never_loaded_minor}
    yield sum_table(f"Credit of {format_count(books.tickets, 'ticket')}", parts, "Imported", books.imported_minor)
    if books.duplicate_minor:
        parts = {
            "Held back, not charged yet": books.open_minor,
            "Deducted": books.duplicate_minor - books.open_minor - books.lost_minor,
            "Lost": books.lost_minor,
        }
        if any(one.duplicate.cancelled_minor for one in books.double_loads):
            yield sum_table("Duplicates and cancellations", parts, "Loaded twice or cancelled", books.duplicate_minor)
        else:
            yield sum_table("Duplicates", parts, "Loaded twice", books.duplicate_minor)
    loads = [
        (
            _name(one.place, load.body.ticket),
            *(till, format_local_minute(load.time_ms), wristband_number(load.body.card)),
            *(f"{load.log_id.hex()} {load.seq}", "duplicate" if load == one.duplicate.load else ""),
            money(load.body.amount_minor),
        )
        for one in books.double_loads
        for till, load in one.loads
        if one.duplicate.amount_minor > one.duplicate.cancelled_minor
    ]
    yield from _table("Loaded twice", 6, ("Ticket", "Till", "Time", "Wristband", "Log and entry", "", "Amount"), loads)
    cancelled = sorted(
        (one for one in books.items if one.fate is not Fate.NEVER_LOADED), key=lambda one: not one.obstacle
    )
    rows = [(_name(one.place, one.ticket), one.fate.value, _verdict(one), money(one.amount_minor)) for one in cancelled]
    yield from _table("Cancelled credit", 3, ("Ticket", "State", "Safe to refund", "Amount"), rows)
    uncovered = [(_name(place, ticket), money(minor)) for place, ticket, minor in books.uncovered]
    yield from _table(
        "Loaded, but absent from the shop's newest list, or unpaid in it", 1, ("Ticket", "Amount"), uncovered
    )


def books_notes(books: TicketBooks) -> Iterator[str]:
    money = books.currency.format
    if not books.loading_tills:
        yield Caution(
            "Warning: no till may load credit. Enrol one, or check the setting 'Tills that load ticket credit'."
        )
    else:
        yield f"Credit is loaded at: {', '.join(books.loading_tills)}."
    if books.outdated_tills:
        yield f"Not known to have the whole list: {', '.join(books.outdated_tills)}."
    elif books.loading_tills:
        yield "Every till has the whole list."
    if books.total(Fate.WITHDRAWN) and not books.total(Fate.WITHDRAWN, is_safe=False):
        yield "Every withdrawal has reached every till, and is safe to refund in the shop."
    yield from _refund_cautions(books)
    if any(item.shop_obstacle == MAY_BE_REBOOKED for item in books.items):
        yield "A list does not show rebookings. Look up those orders in the shop, and refund any that was not rebooked."
    if any(item.shop_obstacle for item in books.items if item.fate is Fate.NEVER_LOADED):
        yield "Import a complete export, and decide every status. Look up the rows that remain unsafe in the shop."
    if untied_minor := books.total(Fate.NEVER_LOADED) - books.never_loaded_minor:
        yield Caution(f"The refund list includes {money(untied_minor)} that a lost till loaded from unknown tickets.")
    if books.total(Fate.NEVER_LOADED, is_safe=True):
        yield "Before you refund, switch off any till that is offline: it may not know that the event has ended."
    if books.lost_tills and (safe_minor := sum(item.amount_minor for item in books.items if item.is_safe)):
        yield (
            f"A lost or revoked till may have loaded some of the credit to refund: {', '.join(books.lost_tills)}. "
            f"Refund it all the same. You bear what is paid twice, which is at most {money(safe_minor)}."
        )
    if books.uncovered:
        yield "A loaded ticket that is absent from a partial export may well be paid. Import a complete one to check."
    if books.lacks_orders:
        yield Caution("Warning: this office does not know the orders of some tickets. Import a complete export again.")
    if books.unlisted_minor:
        yield Caution(f"Warning: tills have loaded a further {money(books.unlisted_minor)} that no trusted import has.")
    if books.unidentified_minor:
        amount = money(books.unidentified_minor)
        yield Caution(
            f"Warning: {amount} of top-ups was posted without entries, and may be ticket credit. "
            "Up to that much is wrongly listed as never loaded, or was loaded twice unnoticed."
        )
    if any(one.duplicate.open_minor for one in books.double_loads):
        yield advise("Duplicate and cancelled credit is deducted when you ", SettleDoubts(), ".")


def _refund_cautions(books: TicketBooks) -> Iterator[str]:
    unsafe = Counter[str]()
    for item in books.items:
        if item.fate is Fate.WITHDRAWN and item.till_obstacle:
            unsafe["withdrawn credit yet: it may still be loaded"] += item.amount_minor
        elif item.fate is not Fate.CANCELLED and not item.is_safe:
            unsafe[f"credit that was {item.fate}: {item.obstacle}"] += item.amount_minor
    for credit, amount_minor in sorted(unsafe.items(), reverse=True):
        yield Caution(f"Do not refund {books.currency.format(amount_minor)} of the {credit}.")


def books_document(books: TicketBooks) -> dict[str, Any]:
    return {
        "currency": books.currency.code,
        "exponent": books.currency.exponent,
        "tickets": books.tickets,
        "imported_minor": books.imported_minor,
        "loaded_minor": books.loaded_minor,
        "withdrawn_minor": books.withdrawn_minor,
        "never_loaded_minor": books.never_loaded_minor,
        "unlisted_minor": books.unlisted_minor,
        "unidentified_minor": books.unidentified_minor,
        "duplicate_minor": books.duplicate_minor,
        "open_minor": books.open_minor,
        "lost_minor": books.lost_minor,
        "loading_tills": books.loading_tills,
        "outdated_tills": books.outdated_tills,
        "cancelled": [
            _place_fields(one.place, one.ticket)
            | {
                "state": one.fate.value,
                "amount_minor": one.amount_minor,
                "is_safe": not one.obstacle,
                "obstacle": one.obstacle,
            }
            for one in books.items
            if one.fate is not Fate.NEVER_LOADED
        ],
        "uncovered": [
            _place_fields(place, ticket) | {"amount_minor": minor} for place, ticket, minor in books.uncovered
        ],
        "duplicates": [
            _place_fields(one.place, one.duplicate.load.body.ticket)
            | {
                "wristband": wristband_number(one.duplicate.load.body.card),
                "amount_minor": one.duplicate.amount_minor,
                "open_minor": one.duplicate.open_minor,
                "loads": [load.fields(till) for till, load in one.loads],
            }
            for one in books.double_loads
        ],
    }


def refund_rows(books: TicketBooks, *, cancelled: bool = False) -> Iterator[Sequence[str]]:
    """Yield a CSV header and the credit that was never loaded, or else the cancelled credit, by order."""
    yield "order", "position", "ticket", "state", "amount", "safe to refund"
    for one in (one for one in books.items if (one.fate is Fate.NEVER_LOADED) != cancelled):
        amount = format_plain_amount(one.amount_minor, books.currency)
        yield *map(NameCell, one.place), ticket_number(one.ticket), one.fate.value, amount, _verdict(one)


def _table(title: str, text_columns: int, heading: Sequence[str], rows: Sequence[Sequence[str]]) -> Iterator[Table]:
    if rows:
        more = f", the first {_ROWS_MAX} of {len(rows):,}" if len(rows) > _ROWS_MAX else ""
        yield Table(title + more, text_columns, [heading, *rows[:_ROWS_MAX]])


def _verdict(item: ShopItem) -> str:
    return f"no: {item.obstacle}" if item.obstacle else "yes"


def _name(place: Place, ticket: bytes) -> str:
    order = "-".join(filter(None, place))
    return f"{order} ({ticket_number(ticket)})" if order else ticket_number(ticket)


def _tally_fields(tally: Tally) -> dict[str, int]:
    return {"tickets": tally.tickets, "amount_minor": tally.amount_minor}


def _place_fields(place: Place, ticket: bytes) -> dict[str, Any]:
    return {"order": place.order, "position": place.position, "ticket": ticket_number(ticket)}
