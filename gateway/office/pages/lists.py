"""Lists: prices, staff and stock."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import partial
from typing import Final

import trio

from gateway.office.commands.catalogue import product_row
from gateway.office.commands.staff import describe_staff_changes
from gateway.office.commands.stock import delivered_rows, movement_rows, read_quantities, unknown_bar_warnings
from gateway.office.confirmations import list_versions
from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from gateway.office.text.office_warnings import chip_amount_lines
from mesh.commands.list_import import ImportDialogue
from mesh.commands.price_import import preview_prices
from mesh.core.kinds import SELLING, Lane
from mesh.core.text import format_count
from mesh.errors import LocalError
from mesh.limits import PRICES_CSV_BYTES_MAX, STAFF_CSV_BYTES_MAX, STOCK_CSV_BYTES_MAX
from mesh.office.ledger_link import THE_LEDGER
from mesh.office.lists import plan_delivery, plan_staff, record_delivery, record_prices, record_staff
from mesh.office.state import OfficeState, load_office
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.spreadsheets.staff import read_staff

_SENDING: Final = "The table shows which bars have confirmed it."

routes = Routes()


@dataclass(frozen=True, slots=True)
class _Notes(ImportDialogue):
    """Collects what a command would print."""

    lines: list[str] = field(default_factory=list)

    def print(self, line: str) -> None:
        self.lines.append(line)


@routes.page("/lists")
def lists(visit: Visit) -> Page:
    devices = open_authority(visit.venue / AUTHORITY_DIRECTORY).active_devices()
    with visit.replica() as replica:
        views = replica.holdings.views
        office = OfficeState(
            visit.venue, views, replica.holdings.quotas.usage(replica.holdings.certificate, Lane.CONTROL)
        )
        versions, catalogues, staff = list_versions(views), views.catalogue.rivals(), views.staff.current()
        prices = [
            product_row(one, first, replica.config.currency) for first in catalogues[:1] for one in first.products
        ]
        stock = delivered_rows(office)
    bars = [
        (one.name, visit.office.sync.confirmations.lacking(one, versions)) for one in devices if one.roles & SELLING
    ]
    return Page(
        "lists.html",
        labels=list(versions),
        bars=sorted(bars, key=lambda bar: (not bar[1], bar[0])),
        prices=prices,
        has_rival_prices=len(catalogues) > 1,
        cashiers=() if staff is None else staff.cashiers,
        stock=stock,
    )


@routes.action("/lists/prices", "Checking the price list")
def publish_prices(form: Submission) -> Done:
    data, notes = form.upload("list", csv_bytes_max=PRICES_CSV_BYTES_MAX), _Notes()
    office = trio.run(load_office, form.venue)
    preview = preview_prices(office, data, notes)
    if preview.is_unchanged:
        return Done(f"The price list is unchanged: {format_count(len(preview.rows), 'product')}.", *notes.lines)
    highest = {"the highest price": max(row.price_minor for row in preview.rows)}
    warnings = [*preview.review.warnings, *preview.advice, " ".join(chip_amount_lines(office.config, highest))]
    review = preview.review
    _confirm(form, "Publish the price list", review.summary, notes, warnings, changes=review.changes)
    trio.run(record_prices, form.venue, preview.rows)
    return Done(f"The price list is being published. {_SENDING}")


@routes.action("/lists/staff", "Checking the staff list")
def publish_staff(form: Submission) -> Done | Page:
    notes = _Notes()
    rows = read_staff(form.upload("list", csv_bytes_max=STAFF_CSV_BYTES_MAX), note=notes.note)
    office = trio.run(load_office, form.venue)
    planned, summary = plan_staff(office, rows), f"{format_count(len(rows), 'cashier')} will be able to sign in."
    if office.views.staff.rivals() == [planned]:
        return Done("The staff list is unchanged.", *notes.lines)
    changes = list(describe_staff_changes(office.views.staff.current(), planned, rows))
    _confirm(form, "Publish the staff list", summary, notes, [], changes=changes)
    _, pins = trio.run(record_staff, form.venue, rows)
    return Page("pins.html", pins=pins) if pins else Done(f"The staff list is being published. {_SENDING}")


@routes.action("/lists/stock", "Checking the delivery")
def deliver_stock(form: Submission) -> Done:
    data, notes, again = form.upload("list", csv_bytes_max=STOCK_CSV_BYTES_MAX), _Notes(), form.flag("again")
    office = trio.run(load_office, form.venue)
    registers = office.read_bar_names()
    quantities = read_quantities(office, registers, data, notes)
    if plan_delivery(office, quantities, again=again) is None:
        raise LocalError("this delivery is already recorded, so nothing changed. For a repeat delivery, tick the box")
    bars = sorted({bar for bar, _ in quantities})
    summary, warnings = (
        f"{format_count(len(quantities), 'line')} for {', '.join(bars)}.",
        unknown_bar_warnings(registers, bars),
    )
    _confirm(form, "Record the delivery", summary, notes, warnings, table=movement_rows(office, quantities))
    trio.run(partial(record_delivery, form.venue, quantities, again=again))
    return Done(f"Recorded {summary}")


@routes.action("/publish", "Syncing with all devices")
def publish(form: Submission) -> Done:
    reached = form.sync()
    if not reached:
        raise LocalError("no device was reached. Check that this computer is on the devices' network")
    devices = format_count(sum(name != THE_LEDGER for name in reached), "device")
    return Done(f"Synced with {devices}{' and the ledger' if THE_LEDGER in reached else ''}.")


def _confirm(form: Submission, title: str, summary: str, notes: _Notes, warnings: list[str], **details: object) -> None:
    shown = {"title": title, "summary": summary, "notes": notes.lines, "warnings": list(filter(None, warnings))}
    form.confirm("list_preview.html", button=title, **shown, **details)
