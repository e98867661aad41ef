"""Prices and lists: products and staff, and the stock that is left."""

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

import trio

from gateway.office.confirmations import list_versions
from gateway.office.form_data import FormData
from gateway.office.handlers import Done, Download, Page, Routes, Submission, Visit
from gateway.office.list_preview import Notes, confirm_list, sales_counter
from gateway.office.menu_edit import MenuEdit, editable_table
from gateway.office.person_edit import PersonEdit
from gateway.office.stock_levels import stock_levels
from gateway.office.text.lists import (
    chip_price_lines,
    describe_staff_changes,
    product_row,
    staff_changes,
    staff_warnings,
)
from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import matches_search
from mesh.core.text import format_count, format_list
from mesh.dashboard.text import natural_order
from mesh.errors import LocalError
from mesh.limits import PRICES_CSV_BYTES_MAX, PRODUCTS_MAX, STAFF_CSV_BYTES_MAX
from mesh.office.list_import import (
    ListSource,
    PricePreview,
    StaffPreview,
    import_prices,
    import_staff,
)
from mesh.office.list_table import ListTable, price_table, staff_table
from mesh.office.manager import as_manager
from mesh.office.sold_out import describe_product, set_sold_out, sold_out_products, sold_out_warnings
from mesh.office.spreadsheets.columns import heading_keys
from mesh.office.state import load_office
from mesh.office.voucher_batches import batch_ids, load_batch
from mesh.payments.entries.catalogue import Catalogue, Product
from mesh.payments.entries.staff import StaffList
from mesh.payments.formats.currency import Currency
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.device_views import DeviceViews
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.values import replace

_CHANGES_NAMED_MAX: Final = 5
_PRODUCT_REMOVED: Final = "To stop selling a product only for now, use its Sold out switch. Then no button moves."
_PERSON_RENAMED: Final = "A renamed person counts as a new one, with a new PIN. Earlier sales stay under the old name."
_STOCK_ROWS_SHOWN_MAX: Final = 500

routes = Routes()


@dataclass(frozen=True, slots=True)
class Menu:
    """The table of prices, as it is published or as it was submitted."""

    version: str
    products: Sequence[Product]
    """Those of the list that the table started from."""
    edit: MenuEdit
    deposits: Collection[int]


@routes.page("/lists")
def lists(visit: Visit) -> Page:
    search = visit.query.get("search", "").strip()
    matches = partial(matches_search, search)
    devices = open_authority(visit.venue / AUTHORITY_DIRECTORY).active_devices()
    with visit.replica() as replica:
        views, currency = replica.holdings.views, replica.config.currency
        catalogues, staff_lists = views.catalogue.rivals(), views.staff.rivals()
        staff = next(iter(staff_lists), None)
        stock, menu = stock_levels(replica), partial(_menu, views.catalogue.known(), currency)
        versions = {"prices": _version(views.catalogue.current()), "staff": _version(staff)}
        status, sold_out_status = _list_status(views, devices, visit), sold_out_warnings(views, devices)
        sold_out = views.sold_out.products()
    prices = [
        product_row(product, first, currency, "sold at") for first in catalogues[:1] for product in first.products
    ]
    people = [(row["name"], row["supervisor"]) for row in staff_table(staff).rows]
    return Page(
        "lists.html",
        search=search,
        versions=versions,
        list_status=status,
        prices=[row for row in prices if matches(*row[1:])],
        has_prices=bool(prices),
        menu_for=partial(menu, versions["prices"]),
        products_max=PRODUCTS_MAX,
        headings_of=heading_keys,
        matches=matches,
        sold_out_warnings=sold_out_status,
        sold_out={
            product.number: describe_product(product)
            for first in catalogues[:1]
            for product in sold_out_products(first, sold_out)
        },
        has_rival_prices=len(catalogues) > 1,
        people=[row for row in people if matches(row[0])],
        has_rival_staff=len(staff_lists) > 1,
        has_supervisor=bool(staff and staff.supervisors),
        stock=stock and [row for row in stock if matches(*row[:2])],
        stock_rows_max=_STOCK_ROWS_SHOWN_MAX,
        batches=[(batch_id, load_batch(visit.venue, batch_id)) for batch_id in batch_ids(visit.venue)],
    )


def _list_status(
    views: DeviceViews, devices: Sequence[DeviceCertificate], visit: Visit
) -> tuple[list[str], list[tuple[str, Collection[str]]]]:
    """Return the labels of the published lists, and each bar with those that it has not confirmed."""
    bars = [(bar.name, labels) for bar, labels in visit.office.sync.confirmations.lacking(views, devices).items()]
    return list(list_versions(views)), sorted(bars, key=lambda bar: (not bar[1], natural_order(bar[0])))


# -- Prices ------------------------------------------------------------------------------------------------------------


def _menu(known: Sequence[Catalogue], currency: Currency, version: str, draft: FormData | None) -> Menu:
    """A draft keeps the list that it started from, so that changes from elsewhere are still noticed."""
    if draft and draft.text("_form") == "/lists/menu" and (submitted := _read_menu(known, currency, draft)):
        return submitted
    return _published_menu(known, currency, version)


def _published_menu(known: Sequence[Catalogue], currency: Currency, version: str) -> Menu:
    catalogue = next((catalogue for catalogue in known if _version(catalogue) == version), Catalogue(()))
    edit = MenuEdit.unchanged(editable_table(catalogue, currency))
    return Menu(version, catalogue.products, edit, {deposit.number for deposit in catalogue.deposits})


def _read_menu(known: Sequence[Catalogue], currency: Currency, data: FormData) -> Menu | None:
    menu = _published_menu(known, currency, data.text("version"))
    edit = MenuEdit.read(data, menu.edit.shown)
    return None if edit is None else replace(menu, edit=edit)


@routes.action("/lists/menu", "Checking the price list")
def edit_menu(form: Submission) -> Done:
    office = trio.run(load_office, form.venue)
    if (menu := _read_menu(office.views.catalogue.known(), office.config.currency, form.data)) is None:
        raise LocalError("the table could not be read, so nothing was published. Reload the page, with scripts allowed")
    return _publish_prices(form, menu.edit)


@routes.action("/lists/sold-out", "Switching the product")
def switch_sold_out(form: Submission) -> Done:
    is_sold_out = form.flag("sell_out")
    number = form.text("sell_out" if is_sold_out else "bring_back")
    if not re.fullmatch("[0-9]{1,10}", number):
        raise LocalError("choose a product. Nothing was changed")
    return Done(*as_manager(form.venue, partial(set_sold_out, numbers=[int(number)], is_sold_out=is_sold_out)))


@routes.page("/lists/prices.csv")
def download_prices(visit: Visit) -> Download:
    with visit.replica() as replica:
        table = price_table(replica.holdings.views.catalogue.current(), replica.config.currency)
    return _download(visit, "prices.csv", table)


@routes.action("/lists/prices", "Checking the price list")
def publish_prices(form: Submission) -> Done:
    return _publish_prices(form, form.upload("list", csv_bytes_max=PRICES_CSV_BYTES_MAX))


def _publish_prices(form: Submission, change: bytes | MenuEdit) -> Done:
    notes, renames = Notes(), {} if isinstance(change, bytes) else change.renames
    edit_warnings: list[str] = []
    source = change if isinstance(change, bytes) else partial(change.apply, warn=edit_warnings.append)

    def review(preview: PricePreview, config: VenueConfig) -> None:
        if not preview.is_unchanged:
            warnings = [*edit_warnings, *preview.review.warnings, *preview.advice, _describe_missing_vat(preview)]
            warnings.append(" ".join(chip_price_lines(preview, config)))
            changes, version = preview.review.rows, _version(preview.before)
            deposits = {deposit.name for deposit in preview.before.deposits} if preview.before else set()
            if any(row.after is None and row.name not in deposits for row in changes):
                notes.append(_PRODUCT_REMOVED)
            confirm_list(form, "Publish the price list", preview.summary, notes, warnings, version, changes)

    imported = import_prices(form.venue, source, notes.add, review, count_sales=sales_counter(form), renames=renames)
    if imported.is_unchanged:
        return Done(imported.summary, *notes, to="/lists")
    return _published("price list", imported.review.changes)


def _describe_missing_vat(preview: PricePreview) -> str:
    """Name each product only once, when it is published without VAT: some events state none."""
    known = {product.name for product in preview.before.products if product.rate is None} if preview.before else set()
    known |= {row.name if row.is_returnable else row.deposit for row in preview.rows}  # Deposits usually have none.
    names = list(dict.fromkeys(row.name for row in preview.rows if row.rate is None and row.name not in known))
    if not names:
        return ""
    return f"No VAT rate for {format_list(names, _CHANGES_NAMED_MAX)}, so receipts and reports will show no VAT."


# -- Staff -------------------------------------------------------------------------------------------------------------


@routes.page("/lists/staff.csv")
def download_staff(visit: Visit) -> Download:
    with visit.replica() as replica:
        return _download(visit, "staff.csv", staff_table(replica.holdings.views.staff.current()))


@routes.page("/lists/person")
def person_form(visit: Visit) -> Page:
    with visit.replica() as replica:
        staff = replica.holdings.views.staff.current()
    name = visit.query.get("name", "")
    row = staff_table(staff).find(name) or {}
    return Page(
        "person.html", name=name, row=row, version=_version(staff), suggests_supervisor=not (staff and staff.cashiers)
    )


@routes.action("/lists/person", "Checking the staff list")
def edit_person(form: Submission) -> Done | Page:
    edit = PersonEdit.read(form)
    warnings = [_PERSON_RENAMED] if edit.is_rename else []
    return _publish_staff(form, partial(edit.apply, warn=warnings.append), warnings)


@routes.action("/lists/staff", "Checking the staff list")
def publish_staff(form: Submission) -> Done | Page:
    return _publish_staff(form, form.upload("list", csv_bytes_max=STAFF_CSV_BYTES_MAX), ())


def _publish_staff(form: Submission, source: ListSource, warnings: Sequence[str]) -> Done | Page:
    notes = Notes()

    def review(preview: StaffPreview) -> None:
        if not preview.is_unchanged:
            summary = f"{format_count(len(preview.rows), 'cashier')} will be able to sign in."
            summary = summary if preview.rows else "Registers will no longer ask for a PIN."
            shown, changes = [*warnings, *staff_warnings(preview)], list(staff_changes(preview))
            confirm_list(form, "Publish the staff list", summary, notes, shown, _version(preview.before), changes)

    imported, pins = import_staff(form.venue, source, notes.add, review)
    if imported.is_unchanged:
        return Done("The staff list is unchanged.", *notes, to="/lists")
    done = _published("staff list", list(describe_staff_changes(imported)))
    return Page("pins.html", summary=done.logged, pins=pins) if pins else done


# -- Syncing -----------------------------------------------------------------------------------------------------------


@routes.action("/publish", "Syncing with all devices")
def publish(form: Submission) -> Done:
    devices, has_ledger = form.sync()
    if not (devices or has_ledger):
        raise LocalError("no device was reached. Check that this computer is on the devices' network")
    return Done(f"Synced with {format_count(devices, 'device')}{' and the ledger' if has_ledger else ''}.")


def _published(name: str, changes: Sequence[str]) -> Done:
    named = f" ({format_list(changes, _CHANGES_NAMED_MAX, separator='; ')})" if changes else ""
    summary = f"The {name} is being published to all registers"
    return Done(f"{summary}.", to="/lists", logged=f"{summary}{named}.")


def _version(published: Catalogue | StaffList | None) -> str:
    return "none" if published is None else published.digest.hex()


def _download(visit: Visit, name: str, table: ListTable) -> Download:
    return Download(name, "text/csv; charset=utf-8", table.encode(decimal_comma="decimal_comma" in visit.query))
