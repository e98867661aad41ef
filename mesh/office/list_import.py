"""Import a price list, a staff list or a delivery from a spreadsheet, or edit one of the first two.

Each action passes what it assumed to `note`, and its preview to `review`, which may raise to stop it. The manager is
closed meanwhile. With `dry_run`, no file changes.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from importlib.metadata import entry_points
from pathlib import Path
from typing import Final, TypeAlias

import trio

from mesh.core.text import format_count
from mesh.office.list_table import ListTable, price_table, staff_table
from mesh.office.lists import (
    ListRejected,
    build_catalogue,
    plan_delivery,
    plan_prices,
    plan_staff,
    record_delivery,
    record_prices,
    record_staff,
    stranded_stock_warnings,
)
from mesh.office.spreadsheets.grid import Note
from mesh.office.spreadsheets.prices import PriceRow, TaxRules, read_prices
from mesh.office.spreadsheets.staff import StaffRow, read_staff
from mesh.office.spreadsheets.stock import read_stock
from mesh.office.state import OfficeState, load_office
from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.entries.staff import StaffList
from mesh.payments.formats.currency import Currency
from mesh.payments.remedies import PublishPrices, Refusal
from mesh.payments.views.config.automerge_document import FiscalCountry
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.lists.bar_names import BarNames
from mesh.payments.views.lists.price_review import PriceReview, review_prices
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, ROOT_KEY_FILE
from mesh.shell.identity.restore_detection import AuthorityOrigin, detect_origin

PRICES_GROUP: Final = "tapmesh.prices"

ListSource: TypeAlias = bytes | Callable[[ListTable], ListTable]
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


def import_prices(
    venue: Path,
    data: ListSource,
    note: Note,
    review: Callable[[PricePreview, VenueConfig], None],
    *,
    dry_run: bool = False,
) -> PricePreview:
    office = trio.run(partial(load_office, venue, read_only=dry_run))
    _check_restored(venue, data, note)
    current = office.views.catalogue.rivals()
    review(preview := preview_prices(office, data, note), office.config)
    if not (dry_run or preview.is_unchanged):
        trio.run(record_prices, venue, preview.rows, current)
    return preview


def import_staff(
    venue: Path, data: ListSource, note: Note, review: Callable[[StaffPreview], None], *, dry_run: bool = False
) -> tuple[StaffPreview, dict[str, str]]:
    """Return the preview, and the new PINs by name."""
    office = trio.run(partial(load_office, venue, read_only=dry_run))
    _check_restored(venue, data, note)
    before, current = office.views.staff.current(), office.views.staff.rivals()
    rows = read_staff(data(staff_table(before)).grid() if callable(data) else data, note=note)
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
    data: bytes,
    note: Note,
    review: Callable[[DeliveryPreview], None],
    *,
    again: bool,
    dry_run: bool = False,
) -> DeliveryPreview | None:
    """Return None if an identical delivery is already recorded, unless `again` is set."""
    office = trio.run(partial(load_office, venue, read_only=dry_run))
    registers, catalogue = office.read_bar_names(), office.views.catalogue.current()
    if catalogue is None:
        first = PublishPrices().phrase(": see '{} --help'", "")
        raise Refusal("there is no price list yet, so nothing was recorded. Publish one first", first)
    products = {product.name: product.number for product in reversed(catalogue.products)}  # The first row counts.
    spellings = office.views.stock.bar_names([*office.enrolled_bars, *registers])
    quantities = read_stock(data, products, list(spellings.values()), note=note)
    if plan_delivery(office, quantities, again=again) is None:
        return None
    bars = sorted({bar for bar, _ in quantities})
    warnings = [f"WARNING: {registers.describe_unknown(bar)}." for bar in bars if bar not in registers]
    review(preview := DeliveryPreview(office, quantities, bars, warnings))
    return preview if dry_run or trio.run(partial(record_delivery, venue, quantities, again=again)) else None


def preview_prices(office: OfficeState, data: ListSource, note: Note) -> PricePreview:
    """Read a list and compare it with the office's current one. Raises `LocalError` if it cannot be published."""
    config, bars, current = office.config, office.read_bar_names(), office.views.catalogue.rivals()
    before = next(iter(current), None)
    table = data(price_table(before, config.currency)).grid() if callable(data) else data
    rows = read_prices(table, config.currency, _fiscal_rules(config.fiscal), note=note)
    rows = _resolve_bars(rows, bars, note)
    catalogue = plan_prices(office, rows)
    review = review_prices(before, catalogue, config.currency, bars)
    return PricePreview(rows, review, current == [catalogue], stranded_stock_warnings(office, catalogue), before)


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
