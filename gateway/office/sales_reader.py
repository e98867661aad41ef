"""The sales in a snapshot of the replica, from indexes that outlive the snapshots."""

import math
import time
from collections.abc import Callable, Mapping, Sequence
from copy import copy
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from gateway.office.progress import Progress
from gateway.settlement.accounting.takings import PlacedAdjustment, TakingsReport, place_adjustments
from gateway.settlement.journal.entries import EventJournal, build_journal
from gateway.settlement.reports.sellers import Sellers
from gateway.settlement.reports.takings_index import TakingsIndex
from mesh.errors import LocalError
from mesh.office.payouts.planning import event_config
from mesh.office.stock import StockSurvey, mark_devices, sold_since_counts
from mesh.payments.entries.stock import StockKey
from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.partial_amounts import find_unheard
from mesh.payments.service.night import open_night
from mesh.payments.views.config.bars import Bars
from mesh.payments.views.lists.catalogue import current_product_names
from mesh.payments.views.lists.staff import cashier_names
from mesh.payments.views.lists.stock import StockLevel, StockPlaces
from mesh.payments.views.lists.stock_counts import SalesSinceCounts
from mesh.payments.views.night.adjustments import night_adjustments
from mesh.payments.views.night.assemble import NightReporter
from mesh.payments.views.night.drawers import drawers_of_night
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.provisional import Finality, find_finality
from mesh.payments.views.night.report import Drawer
from mesh.payments.views.night.scope import WHOLE_EVENT, NightIndex, Scope, scope_kind
from mesh.payments.views.register.sales import ProductNameLookup
from mesh.payments.views.reports.drawer_reading import read_drawers
from mesh.payments.views.reports.drawers import Drawers
from mesh.payments.views.reports.top_up_search import TopUpIndex
from mesh.progress import show_step
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.shell.system.clock import unix_ms

CACHE_DIRECTORY: Final = "sales-cache"
TURN_S: Final = 5.0
"""Indexing a large event takes a minute. It pauses after this long if a page is waiting for a snapshot."""
TURN_S_MAX: Final = 45.0
"""Otherwise it runs for about ten times what such an event's snapshot costs, because each pause needs a new one."""


@dataclass(frozen=True, slots=True)
class Period:
    scope: Scope
    finality: Finality
    drawers: Sequence[Drawer]


@dataclass(frozen=True, slots=True)
class Sales:
    currency: Currency
    index: TakingsIndex
    name_of: ProductNameLookup
    periods: Mapping[str, Period]
    """By the value of the query parameter `night`, which is empty for the whole event."""
    adjustments: Sequence[PlacedAdjustment]
    cashier_names: Mapping[int, str]
    bars: Bars
    sellers: Sellers
    drawers: Drawers
    stock: Mapping[StockKey, StockLevel]
    _reports: dict[str, TakingsReport] = field(default_factory=dict)

    def select(self, night: str) -> tuple[Period, TakingsReport]:
        """All browsers share the report, so do not modify it."""
        if (period := self.periods.get(night)) is None:
            raise LocalError(f"night {night!r} has not begun, or its entries have not synced")
        if night not in self._reports:
            report = self.index.report(period.scope.night, self.name_of)
            report.add_adjustments(self.adjustments, period.scope.night)
            self._reports[night] = report
        return period, self._reports[night]


class SalesReader:
    def __init__(self, venue: Path, is_awaited: Callable[[], bool] = lambda: True) -> None:
        self._is_awaited = is_awaited
        self.top_ups = TopUpIndex()
        self._index = TakingsIndex(venue / CACHE_DIRECTORY)
        self._since_counts: SalesSinceCounts | None = None
        self._resume_at = 0
        self._progress = Progress("Reading the sales")
        """Shared with the previous snapshot, whose pages show it advancing."""

    def read(self, holdings: Holdings, unposted: Mapping[bytes, Mapping[bytes, int]]) -> Sales | Progress:
        """Return the sales, or the progress so far if indexing has to continue with the next snapshot."""
        views, nights = holdings.views, find_nights(holdings.views)
        night_index = NightIndex(nights)
        resumed_at = math.inf
        self.top_ups.update(holdings)
        for done, total in self._index.update_in_steps(holdings, unposted, night_index):
            self._progress.update(max(done, self._resume_at), total)
            turn_s = TURN_S if self._is_awaited() else TURN_S_MAX
            if time.monotonic() >= resumed_at + turn_s:
                self._resume_at = done
                return self._progress
            if done == self._resume_at:  # Each turn gets further, however long it takes to return to this register.
                resumed_at = time.monotonic()
        self._resume_at = 0
        drawers = read_drawers(holdings, unposted)
        shifts = drawers.shifts
        periods = {"": Period(WHOLE_EVENT, find_finality(holdings), [shift.drawer for shift in shifts])}
        for night in nights:
            scope, finality = Scope(scope_kind(night), night.number), find_finality(holdings, night.number)
            periods[str(night.number)] = Period(scope, finality, drawers_of_night(shifts, night.number))
        adjustments = place_adjustments((signed.body for signed in night_adjustments(views, nights)), views)
        currency, name_of = event_config(views).currency, current_product_names(views.catalogue.known())
        cashiers, bars = cashier_names(views.staff.known()), views.venue.bars()
        sellers = Sellers(holdings)
        self._since_counts = self._since_counts or SalesSinceCounts(views.root)
        index, stock = copy(self._index), stock_levels(holdings, self._index, self._since_counts)
        return Sales(currency, index, name_of, periods, adjustments, cashiers, bars, sellers, drawers, stock)


def stock_levels(holdings: Holdings, index: TakingsIndex, since_counts: SalesSinceCounts) -> dict[StockKey, StockLevel]:
    views = holdings.views
    places = StockPlaces(views.stock, views.venue.bars(), views.catalogue)
    if not places.delivered:
        return {}
    sold, sold_since = index.quantities_sold(places.key), sold_since_counts(holdings, places, since_counts)
    return {key: places.level(key, sold[key], sold_since[key]) for key in places.delivered}


def _cached_index(venue: Path, holdings: Holdings, reporter: NightReporter) -> TakingsIndex:
    """Return the index for a command or a job, reading only the sales that the office's cache lacks."""
    index, nights = TakingsIndex(venue / CACHE_DIRECTORY), NightIndex(find_nights(holdings.views))
    with show_step("Reading sales") as update:
        for done, total in index.update_in_steps(holdings, reporter.money.unposted, nights):
            update(done, total)
    return index


def count_sales(venue: Path, key: Callable[[str, str, int], StockKey]) -> Mapping[StockKey, int]:
    """Return the net quantities sold, grouped by `key`."""
    with open_night(venue / MANAGER_DIRECTORY) as (holdings, reporter):
        return _cached_index(venue, holdings, reporter).quantities_sold(key)


def read_stock_levels(venue: Path) -> dict[StockKey, StockLevel]:
    """Return the level of each stock that has a delivery or a count."""
    with open_night(venue / MANAGER_DIRECTORY) as (holdings, reporter):
        return stock_levels(holdings, _cached_index(venue, holdings, reporter), SalesSinceCounts(holdings.views.root))


def survey_stock(venue: Path) -> StockSurvey:
    """Return what the office knows now. Call it before an action interrupts the office's sync."""
    now_ms = unix_ms()
    with open_night(venue / MANAGER_DIRECTORY) as (holdings, reporter):
        views = holdings.views
        index = _cached_index(venue, holdings, reporter)
        places = StockPlaces(views.stock, views.venue.bars(), views.catalogue)
        # The first count of a product that was never delivered still shows what has been sold of it.
        sold = index.quantities_sold(places.key)
        undelivered = {key: StockLevel(0, quantity) for key, quantity in sold.items() if key not in places.taken_over}
        return StockSurvey(
            time_ms=now_ms,
            marks=mark_devices(holdings, now_ms, reporter.clock_offsets_ms),
            deliveries=views.stock.deliveries(),
            levels=undelivered | stock_levels(holdings, index, SalesSinceCounts(views.root)),
            unheard=[register.name for register in find_unheard(reporter.report())],
        )


def cached_journal(venue: Path, holdings: Holdings, reporter: NightReporter) -> EventJournal:
    views = holdings.views
    nights, index = find_nights(views), _cached_index(venue, holdings, reporter)
    takings = index.report(None, current_product_names(views.catalogue.known()))
    adjustments = (signed.body for signed in night_adjustments(views, nights))
    takings.add_adjustments(place_adjustments(adjustments, views), None)
    return build_journal(holdings, reporter, reporter.report(), takings, Sellers(holdings))
