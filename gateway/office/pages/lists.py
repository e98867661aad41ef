"""Prices and lists: products, staff and stock."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from functools import partial
from typing import Final

from gateway.office.confirmations import list_versions
from gateway.office.handlers import Done, Download, Page, Routes, Submission, Visit
from gateway.office.list_edit import ListEdit
from gateway.office.progress import Progress
from gateway.office.text.lists import (
    chip_price_lines,
    describe_delivery,
    describe_staff_changes,
    movement_rows,
    product_row,
    stock_rows,
)
from mesh.core.device_name import matches_search
from mesh.core.text import format_count, format_list
from mesh.dashboard.text import natural_order
from mesh.errors import LocalError
from mesh.limits import PRICES_CSV_BYTES_MAX, STAFF_CSV_BYTES_MAX, STOCK_CSV_BYTES_MAX
from mesh.office.list_import import (
    DeliveryPreview,
    ListSource,
    PricePreview,
    StaffPreview,
    import_delivery,
    import_prices,
    import_staff,
)
from mesh.office.list_table import ListTable, price_table, staff_table
from mesh.office.spreadsheets.prices import COLUMNS
from mesh.office.voucher_batches import batch_ids, load_batch
from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.entries.staff import StaffList
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.lists.stock import StockPlaces
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority

_SENDING: Final = "The last table shows which registers have confirmed it."
_CHANGES_NAMED_MAX: Final = 5
_STALE: Final = "The list was changed elsewhere after you opened the form. This preview compares with the newest list."
_PRODUCT_RENAMED: Final = "A renamed product counts as a new one. Earlier sales and stock stay under the old name."
_PERSON_RENAMED: Final = "A renamed person counts as a new one, with a new PIN. Earlier sales stay under the old name."
_STOCK_ROWS_SHOWN_MAX: Final = 500

routes = Routes()


class _Notes(list[str]):
    def add(self, sentence: str) -> None:
        self.append(f"Note: {sentence}")


@routes.page("/lists")
def lists(visit: Visit) -> Page:
    search = visit.query.get("search", "").strip()
    matches = partial(matches_search, search)
    with visit.replica() as replica:
        views, currency = replica.holdings.views, replica.config.currency
        catalogues, staff_lists = views.catalogue.rivals(), views.staff.rivals()
        staff = next(iter(staff_lists), None)
        sales, places = replica.sales, StockPlaces(views.stock, views.venue.bars(), views.catalogue)
        stock = None if isinstance(sales, Progress) else stock_rows(views, sales.index.quantities_sold(places.key))
        versions = {"prices": _version(views.catalogue.current()), "staff": _version(staff)}
        status = _list_status(visit, views)
    prices = [product_row(one, first, currency)[1:] for first in catalogues[:1] for one in first.products]
    keys = price_table(next(iter(catalogues), None), currency).keys()
    people = [(row["name"], row["supervisor"]) for row in staff_table(staff).rows]
    return Page(
        "lists.html",
        search=search,
        versions=versions,
        list_status=status,
        prices=[(*row, key) for row, key in zip(prices, keys, strict=True) if matches(*row)],
        has_rival_prices=len(catalogues) > 1,
        people=[row for row in people if matches(row[0])],
        has_rival_staff=len(staff_lists) > 1,
        has_supervisor=bool(staff and staff.supervisors),
        stock=stock and [row for row in stock if matches(*row[:2])],
        stock_rows_max=_STOCK_ROWS_SHOWN_MAX,
        batches=[(batch_id, load_batch(visit.venue, batch_id)) for batch_id in batch_ids(visit.venue)],
    )


def _list_status(visit: Visit, views: DeviceViews) -> tuple[list[str], list[tuple[str, Collection[str]]]]:
    """Return the labels of the published lists, and each bar with those that it has not confirmed."""
    devices, versions = open_authority(visit.venue / AUTHORITY_DIRECTORY).active_devices(), list_versions(views)
    bars = [(bar.name, labels) for bar, labels in visit.office.sync.confirmations.lacking(views, devices).items()]
    return list(versions), sorted(bars, key=lambda bar: (not bar[1], natural_order(bar[0])))


# -- Prices ------------------------------------------------------------------------------------------------------------


@routes.page("/lists/prices.csv")
def download_prices(visit: Visit) -> Download:
    with visit.replica() as replica:
        table = price_table(replica.holdings.views.catalogue.current(), replica.config.currency)
    return _download(visit, "prices.csv", table)


@routes.page("/lists/product")
def product_form(visit: Visit) -> Page:
    with visit.replica() as replica:
        catalogue = replica.holdings.views.catalogue.current()
    table = price_table(catalogue, replica.config.currency)
    return _row_form(visit, table, noun="product", version=_version(catalogue), hours=table.columns[len(COLUMNS) :])


@routes.action("/lists/product", "Checking the price list")
def edit_product(form: Submission) -> Done:
    edit = ListEdit.read(form)
    warnings = [_PRODUCT_RENAMED] if edit.is_rename else []
    return _publish_prices(form, partial(edit.apply, warn=warnings.append), warnings)


@routes.action("/lists/prices", "Checking the price list")
def publish_prices(form: Submission) -> Done:
    return _publish_prices(form, form.upload("list", csv_bytes_max=PRICES_CSV_BYTES_MAX), ())


def _publish_prices(form: Submission, source: ListSource, edit_warnings: Sequence[str]) -> Done:
    notes = _Notes()

    def review(preview: PricePreview, config: VenueConfig) -> None:
        if not preview.is_unchanged:
            warnings = [*edit_warnings, *preview.review.warnings, *preview.advice, _describe_missing_vat(preview)]
            warnings.append(" ".join(chip_price_lines(preview, config)))
            changes, version = preview.review.changes, _version(preview.before)
            _confirm(form, "Publish the price list", preview.summary, notes, warnings, version, changes=changes)

    if (imported := import_prices(form.venue, source, notes.add, review)).is_unchanged:
        return Done(imported.summary, *notes, to="/lists")
    return Done(_describe_publication("price list", imported.review.changes), _SENDING, to="/lists")


def _describe_missing_vat(preview: PricePreview) -> str:
    """Name each product only once, when it is published without VAT: some events state none."""
    known = {product.name for product in preview.before.products if product.rate is None} if preview.before else set()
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
    return _row_form(visit, staff_table(staff), noun="person", version=_version(staff), suggests_supervisor=not staff)


@routes.action("/lists/person", "Checking the staff list")
def edit_person(form: Submission) -> Done | Page:
    edit = ListEdit.read(form)
    warnings = [_PERSON_RENAMED] if edit.is_rename else []
    return _publish_staff(form, partial(edit.apply, warn=warnings.append), warnings)


@routes.action("/lists/staff", "Checking the staff list")
def publish_staff(form: Submission) -> Done | Page:
    return _publish_staff(form, form.upload("list", csv_bytes_max=STAFF_CSV_BYTES_MAX), ())


def _publish_staff(form: Submission, source: ListSource, warnings: Sequence[str]) -> Done | Page:
    notes = _Notes()

    def review(preview: StaffPreview) -> None:
        if not preview.is_unchanged:
            summary = f"{format_count(len(preview.rows), 'cashier')} will be able to sign in."
            changes, version = describe_staff_changes(preview), _version(preview.before)
            _confirm(form, "Publish the staff list", summary, notes, warnings, version, changes=changes)

    imported, pins = import_staff(form.venue, source, notes.add, review)
    if imported.is_unchanged:
        return Done("The staff list is unchanged.", *notes, to="/lists")
    summary = _describe_publication("staff list", list(describe_staff_changes(imported)))
    return Page("pins.html", summary=summary, pins=pins) if pins else Done(summary, _SENDING, to="/lists")


# -- Stock and syncing -------------------------------------------------------------------------------------------------


@routes.action("/lists/stock", "Checking the delivery")
def deliver_stock(form: Submission) -> Done:
    data, notes = form.upload("list", csv_bytes_max=STOCK_CSV_BYTES_MAX), _Notes()

    def review(preview: DeliveryPreview) -> None:
        table = movement_rows(preview.office, preview.quantities)
        _confirm(form, "Record the delivery", describe_delivery(preview), notes, [*preview.warnings], table=table)

    if (recorded := import_delivery(form.venue, data, notes.add, review, again=form.flag("again"))) is None:
        raise LocalError("this delivery is already recorded, so nothing changed. For a repeat delivery, tick the box")
    return Done(f"Recorded a delivery of {describe_delivery(recorded)}")


@routes.action("/publish", "Syncing with all devices")
def publish(form: Submission) -> Done:
    devices, has_ledger = form.sync()
    if not (devices or has_ledger):
        raise LocalError("no device was reached. Check that this computer is on the devices' network")
    return Done(f"Synced with {format_count(devices, 'device')}{' and the ledger' if has_ledger else ''}.")


def _describe_publication(name: str, changes: Sequence[str]) -> str:
    named = f" ({format_list(changes, _CHANGES_NAMED_MAX, separator='; ')})" if changes else ""
    return f"The {name} is being published to all registers{named}."


def _version(published: Catalogue | StaffList | None) -> str:
    return "none" if published is None else published.digest.hex()


def _download(visit: Visit, name: str, table: ListTable) -> Download:
    return Download(name, "text/csv; charset=utf-8", table.encode(decimal_comma="decimal_comma" in visit.query))


def _row_form(visit: Visit, table: ListTable, **context: object) -> Page:
    name = visit.query.get("name", "")
    return Page("list_row.html", name=name, row=table.find(name) or {}, **context)


def _confirm(
    form: Submission,
    title: str,
    summary: str,
    notes: _Notes,
    warnings: Sequence[str],
    version: str = "",
    **details: object,
) -> None:
    """Show the preview. It includes the current list's `version`, so that any change to that list outdates it."""
    if form.text("version") not in {"", version}:
        warnings = [_STALE, *warnings]
    shown = {"title": title, "summary": summary, "notes": notes, "warnings": list(filter(None, warnings))}
    form.confirm("list_preview.html", button=title, version=version, **shown, **details)
