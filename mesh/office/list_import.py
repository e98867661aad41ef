"""Import a price list, a staff list, a delivery or a stock count, from a spreadsheet or from a form.

Each action passes what it assumed to `note`, and its preview to `review`, which may raise to stop it. The manager is
closed meanwhile. With `dry_run`, no file changes.
"""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from importlib.metadata import entry_points
from pathlib import Path
from typing import Final

import trio

from mesh.core.text import format_count
from mesh.errors import LocalError
from mesh.office.deposits import (
    check_returnable,
    current_deposits,
    deposit_warnings,
    describe_new_returns,
    keep_deposits,
    note_ignored_deposits,
    state_returnable,
    unlisted_deposits,
)
from mesh.office.list_table import ListTable, price_table, staff_table
from mesh.office.lists import (
    ListRejected,
    build_catalogue,
    plan_prices,
    plan_staff,
    record_prices,
    record_staff,
)
from mesh.office.manager import as_manager
from mesh.office.renames import NO_RENAMES, Renames
from mesh.office.sold_out import set_sold_out
from mesh.office.spreadsheets.grid import Grid, Note
from mesh.office.spreadsheets.prices import PriceRow, TaxRules, read_prices
from mesh.office.spreadsheets.staff import StaffRow, read_staff
from mesh.office.spreadsheets.stock import read_stock
from mesh.office.state import OfficeState, load_office
from mesh.office.stock import (
    StockSurvey,
    book_to_bars,
    expected_stock,
    plan_count,
    plan_delivery,
    record_count,
    record_delivery,
    stranded_stock_warnings,
)
from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.entries.staff import StaffList
from mesh.payments.entries.stock import Delivery
from mesh.payments.formats.currency import Currency
from mesh.payments.remedies import PublishPrices, Refusal
from mesh.payments.views.config.automerge_document import FiscalCountry
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.lists.bar_names import BarNames
from mesh.payments.views.lists.price_review import PriceReview, review_prices
from mesh.payments.views.lists.stock import SalesCounter, stocked_products
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, ROOT_KEY_FILE
from mesh.shell.identity.restore_detection import AuthorityOrigin, detect_origin
from mesh.values import replace

PRICES_GROUP: Final = "tapmesh.prices"

type ListSource = bytes | Callable[[ListTable], ListTable]
"""A file, or a change to the current list."""


@dataclass(frozen=True, slots=True)
class PricePreview:
    """A valid list that has not been published yet."""

    rows: Sequence[PriceRow]
    review: PriceReview
    is_unchanged: bool
    advice: Sequence[str] = ()
    """Warnings that need no confirmation."""
    before: Catalogue | None = None

    @property
    def summary(self) -> str:
        unchanged = f"The price list is unchanged: {format_count(len(self.rows), 'product')}."
        return unchanged if self.is_unchanged else self.review.summary


@dataclass(frozen=True, slots=True)
class StaffPreview:
    rows: Sequence[StaffRow]
    before: StaffList | None
    after: StaffList
    is_unchanged: bool


@dataclass(frozen=True, slots=True)
class DeliveryPreview:
    office: OfficeState
    quantities: Mapping[tuple[str, int], int]
    """By bar and product number."""
    bars: Sequence[str]
    warnings: Sequence[str]


@dataclass(frozen=True, slots=True)
class CountPreview(DeliveryPreview):
    expected: Mapping[tuple[str, int], int | None]
    """What each row should find; None if some sales may be missing."""


def import_prices(
    venue: Path,
    data: ListSource,
    note: Note,
    review: Callable[[PricePreview, VenueConfig], None],
    *,
    dry_run: bool = False,
    count_sales: SalesCounter | None = None,
    renames: Renames = NO_RENAMES,
) -> PricePreview:
    """`renames` has the products that the operator has renamed."""
    office = trio.run(partial(load_office, venue, read_only=dry_run))
    _check_restored(venue, data, note)
    current = office.views.catalogue.rivals()
    review(preview := preview_prices(office, data, note, count_sales, renames), office.config)
    if not (dry_run or preview.is_unchanged):
        published = trio.run(record_prices, venue, preview.rows, current, renames)
        _follow_sold_out(office, published)
    return preview


def _follow_sold_out(office: OfficeState, after: Catalogue) -> None:
    """The switches go by number, which changes with a product's place among its namesakes."""
    before, sold_out = office.views.catalogue.current() or Catalogue(()), office.sold_out
    old_numbers = {(product.name, product.bars): product.number for product in before.products}
    still_sold_out = sold_out.intersection(old_numbers.values())
    goods, switches = set(after.products).difference(after.deposits), defaultdict[bool, list[int]](list)
    for product in goods:
        old_name = (before.product(product.number) or product).name
        old_number = old_numbers.get((old_name, product.bars), product.number)
        if (is_sold_out := old_number in still_sold_out) != (product.number in sold_out):
            switches[is_sold_out].append(product.number)
    for is_sold_out, numbers in sorted(switches.items()):
        try:
            as_manager(office.venue, partial(set_sold_out, numbers=numbers, is_sold_out=is_sold_out))
        except LocalError as error:
            raise LocalError(f"the list was published, but check what is sold out, because {error}") from error


def import_staff(
    venue: Path, data: ListSource, note: Note, review: Callable[[StaffPreview], None], *, dry_run: bool = False
) -> tuple[StaffPreview, dict[str, str]]:
    """Return the preview, and the new PINs by name."""
    office = trio.run(partial(load_office, venue, read_only=dry_run))
    _check_restored(venue, data, note)
    before, current = office.views.staff.current(), office.views.staff.rivals()
    if callable(data):  # Unlike an empty file, which is a mistake, an edit may remove the last person.
        table = data(staff_table(before))
        rows = read_staff(table.grid(), note=note) if table.rows else []
    else:
        rows = read_staff(data, note=note)
    planned = plan_staff(office, rows)
    review(preview := StaffPreview(rows, before, planned, current == [planned]))
    return preview, {} if dry_run or preview.is_unchanged else trio.run(record_staff, venue, rows, current)[1]


def _check_restored(venue: Path, data: ListSource, note: Note) -> None:
    """A list replaces only those that the office knows. It competes with one that was published after the backup."""
    if detect_origin(venue / AUTHORITY_DIRECTORY / ROOT_KEY_FILE) is not AuthorityOrigin.COPY:
        return
    cause = "This office was restored or moved, and has not synced"
    if callable(data):
        raise ListRejected(f"{cause}, so an edit could undo later changes. Nothing was published. Sync first")
    note(f"{cause}. If a list was published after the backup, bars may keep that one: check it after syncing.")


def import_delivery(
    venue: Path,
    data: bytes | Grid,
    note: Note,
    review: Callable[[DeliveryPreview], None],
    *,
    again: bool,
    dry_run: bool = False,
) -> DeliveryPreview | None:
    """Return None if an identical delivery is already recorded, unless `again` is set."""
    read = _read_quantities(venue, data, note, is_count=False, dry_run=dry_run)
    # The same list may have been recorded while its registers still had stocks of their own.
    if not again and Delivery(read.quantities).places in (one.places for one in read.office.views.stock.deliveries()):
        return None
    booked = book_to_bars(read.office.views, read.quantities)
    for name in sorted({name for name, _ in read.quantities.keys() - booked.keys()}):
        if bar := read.office.views.venue.bars().group_of(name):
            note(f"Goods that {name} sells from the stock of {bar} are booked to {bar}.")
    preview = DeliveryPreview(read.office, booked, sorted({bar for bar, _ in booked}), read.warnings)
    if plan_delivery(preview.office, preview.quantities, again=again) is None:
        return None
    review(preview)
    return preview if dry_run or trio.run(partial(record_delivery, venue, preview.quantities, again=again)) else None


def import_count(
    venue: Path,
    data: bytes | Grid,
    note: Note,
    review: Callable[[CountPreview], None],
    survey: StockSurvey,
    *,
    dry_run: bool = False,
) -> CountPreview:
    """Record a stock count as of the survey. One that matches is recorded too, because sales may be missing."""
    read = _read_quantities(venue, data, note, is_count=True, dry_run=dry_run)
    count, bars = plan_count(read.office.views, read.quantities, survey), read.office.views.venue.bars()
    unheard = {bar: sorted(name for name in survey.unheard if bars.has_served(name, bar)) for bar in read.bars}
    for bar, names in unheard.items():
        if names:
            note(
                f"The expected stock at {bar} is unknown, because sales may be missing from {', '.join(names)}. "
                "Those made before this count will not reduce it."
            )
    expected = {row: None if unheard[row[0]] else expected_stock(count, survey, *row) for row in read.quantities}
    review(preview := CountPreview(read.office, read.quantities, read.bars, read.warnings, expected))
    if not dry_run:
        trio.run(record_count, venue, count)
    return preview


def _read_quantities(venue: Path, data: bytes | Grid, note: Note, *, is_count: bool, dry_run: bool) -> DeliveryPreview:
    office = trio.run(partial(load_office, venue, read_only=dry_run))
    registers, catalogue = office.read_bar_names(), office.views.catalogue.current()
    if catalogue is None:
        first = PublishPrices().phrase(": see '{} --help'", "")
        raise Refusal("there is no price list yet, so nothing was recorded. Publish one first", first)
    products = stocked_products(office.views.stock, office.views.catalogue)
    spellings = office.views.stock.bar_names([*office.enrolled_bars, *registers])
    quantities = read_stock(data, products, list(spellings.values()), note=note, is_count=is_count)
    bars = sorted({bar for bar, _ in quantities})
    warnings = [f"WARNING: {registers.describe_unknown(bar)}." for bar in bars if bar not in registers]
    return DeliveryPreview(office, quantities, bars, warnings)


def preview_prices(
    office: OfficeState,
    data: ListSource,
    note: Note,
    count_sales: SalesCounter | None = None,
    renames: Renames = NO_RENAMES,
) -> PricePreview:
    """Read a list and compare it with the office's current one. Raises `LocalError` if it cannot be published."""
    config, bars, current = office.config, office.read_bar_names(), office.views.catalogue.rivals()
    before, deposits = next(iter(current), None), current_deposits(current)
    table = data(price_table(before, config.currency)) if callable(data) else data
    rules = _fiscal_rules(config.fiscal)

    def stated(rows: Sequence[PriceRow]) -> Sequence[PriceRow]:
        if not isinstance(table, ListTable) or table.returnable is None:
            return rows
        return state_returnable(rows, {row["product"].casefold() for row in table.rows}, table.returnable)

    cells = table.grid() if isinstance(table, ListTable) else table
    rows = stated(
        read_prices(cells, config.currency, lambda rows: rules(keep_deposits(stated(rows), deposits)), note=note)
    )
    check_returnable(rows)
    note_ignored_deposits(rows, deposits, note)
    rows = _resolve_bars(rows, bars, note)
    if not callable(data):
        rows += list(unlisted_deposits(rows, deposits.values(), note))
    catalogue = plan_prices(office, rows, renames)
    review = review_prices(before, catalogue, config.currency, bars)
    of_deposits = deposit_warnings(current, catalogue, config.currency, count_sales)
    review = replace(review, warnings=(*of_deposits, *review.warnings))
    advice = [*describe_new_returns(before, catalogue, config.currency), *stranded_stock_warnings(office, catalogue)]
    return PricePreview(rows, review, current == [catalogue], advice, before)


def preview_first_prices(currency: Currency, bar: str, data: bytes, note: Note) -> PricePreview:
    """Like :func:`preview_prices`, for a stall called `bar` that does not exist yet."""
    bars = BarNames([bar])
    rows = _resolve_bars(read_prices(data, currency, note=note), bars, note)
    catalogue = build_catalogue(rows, current=(), known=())
    return PricePreview(rows, review_prices(None, catalogue, currency, bars), is_unchanged=False)


def _resolve_bars(rows: Sequence[PriceRow], bars: BarNames, note: Note) -> list[PriceRow]:
    """Return the rows with their bars as enrolled, and report each cell that is not taken literally."""
    resolved: dict[tuple[str, ...], tuple[str, ...]] = {}
    for written in dict.fromkeys(row.bars for row in rows):
        cell = ", ".join(written)
        names = resolved[written] = bars.parse(cell)
        if ", ".join(names) != cell:
            note(f"{cell!r} is read as {', '.join(map(repr, names)) or 'all bars'}.")
    return [replace(row, bars=resolved[row.bars]) for row in rows]


def _fiscal_rules(fiscal: FiscalCountry | None) -> TaxRules:
    """Load the country's price list rules, so that violations are caught now rather than during a sale."""
    if fiscal is None:
        return lambda prices: ()
    (entry_point,) = entry_points(group=PRICES_GROUP, name=fiscal.value)
    rules: TaxRules = entry_point.load()
    return rules
