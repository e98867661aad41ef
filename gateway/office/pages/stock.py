"""Deliveries and stock counts."""

from typing import Final

from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from gateway.office.list_preview import Notes, confirm_list
from gateway.office.sales_reader import survey_stock
from gateway.office.text.lists import count_rows, describe_delivery, movement_rows
from mesh.core.device_name import folded_name
from mesh.core.kinds import SELLING
from mesh.dashboard.text import natural_order
from mesh.errors import LocalError
from mesh.limits import STOCK_CSV_BYTES_MAX
from mesh.office.list_import import CountPreview, DeliveryPreview, import_count, import_delivery
from mesh.office.spreadsheets.grid import Grid, quoted
from mesh.office.spreadsheets.stock import COLUMNS
from mesh.office.stock import plan_delivery
from mesh.payments.views.lists.stock import stocked_products
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority

_REPEATED: Final = "The same delivery was recorded before. Go on only if these goods have arrived again."

routes = Routes()


@routes.page("/lists/delivery")
def delivery_form(visit: Visit) -> Page:
    return _quantities_form(visit, is_count=False)


@routes.page("/lists/count")
def count_form(visit: Visit) -> Page:
    return _quantities_form(visit, is_count=True)


def _quantities_form(visit: Visit, *, is_count: bool) -> Page:
    """Offer the bars, the registers that are in none, and whatever else has stock."""
    devices = open_authority(visit.venue / AUTHORITY_DIRECTORY).active_devices()
    with visit.replica(with_stores=False) as replica:
        views, bars = replica.holdings.views, replica.holdings.views.venue.bars()
        registers = [bars.group_of(device.name) or device.name for device in devices if device.roles & SELLING]
        known = views.stock.bar_names([*registers, *(bar.name for bar in bars)])
        stocked = {place for place, _ in views.stock.delivered()}
        places = {key: name for key, name in known.items() if key in stocked or bars.get(key) or not bars.group_of(key)}
        products = list(stocked_products(views.stock, views.catalogue))
    names = sorted(places.values(), key=natural_order)
    return Page(
        "quantities.html",
        is_count=is_count,
        bars=({"": "Choose a bar"} if len(names) > 1 else {}) | {name: name for name in names},
        bar=places.get(folded_name(visit.query.get("bar", "")), ""),
        products=products,
    )


@routes.action("/lists/stock", "Checking the delivery")
def upload_delivery(form: Submission) -> Done:
    return _deliver(form, form.upload("list", csv_bytes_max=STOCK_CSV_BYTES_MAX), again=form.flag("again"))


@routes.action("/lists/delivery", "Checking the delivery")
def enter_delivery(form: Submission) -> Done:
    return _deliver(form, _typed_quantities(form), again=True)


def _deliver(form: Submission, data: bytes | Grid, *, again: bool) -> Done:
    notes = Notes()

    def review(preview: DeliveryPreview) -> None:
        is_repeat = isinstance(data, Grid) and plan_delivery(preview.office, preview.quantities, again=False) is None
        warnings = [*preview.warnings, _REPEATED if is_repeat else ""]
        table = movement_rows(preview.office, preview.quantities)
        confirm_list(form, "Record the delivery", describe_delivery(preview), notes, warnings, table=table)

    if (recorded := import_delivery(form.venue, data, notes.add, review, again=again)) is None:
        raise LocalError("this delivery is already recorded, so nothing changed. For a repeat delivery, tick the box")
    return Done(f"Recorded a delivery of {describe_delivery(recorded)}", to="/lists")


@routes.action("/lists/count", "Checking the count")
def enter_count(form: Submission) -> Done:
    notes, counts = Notes(), _typed_quantities(form)
    if "survey" not in form.data.kept:  # The count holds as of its first preview, however late it is confirmed.
        form.data.kept["survey"] = survey_stock(form.venue)

    def review(preview: CountPreview) -> None:
        table = count_rows(preview)
        confirm_list(form, "Record the count", describe_delivery(preview), notes, preview.warnings, table=table)

    recorded = import_count(form.venue, counts, notes.add, review, form.data.kept["survey"])
    return Done(f"Recorded a count of {describe_delivery(recorded)}", to="/lists")


def _typed_quantities(form: Submission) -> Grid:
    if not form.flag("bar"):
        raise LocalError("choose a bar. Nothing was recorded")
    fields = (field for field in form.data.fields if field.startswith("number:") and form.flag(field))
    rows = [[form.text("bar"), field.removeprefix("number:"), form.text(field)] for field in fields]
    if not rows:
        raise LocalError("enter a number for at least one product. Nothing was recorded")
    labels = ["the form", *(quoted(product) for _, product, _ in rows)]
    return Grid(list(enumerate([list(COLUMNS), *rows], 1)), labels=dict(enumerate(labels, 1)))
