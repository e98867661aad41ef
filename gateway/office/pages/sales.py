"""Sales by hour, bar and product, cash drawers, and the CSV files of `tapmesh settlement takings`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from copy import copy
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Final

from gateway.office.charts import chart_by_hour
from gateway.office.handlers import Download, Page, Routes, Submission, Visit
from gateway.office.replica import Source
from gateway.settlement.accounting.takings import TakingsReport, sum_takings
from gateway.settlement.reports import takings_report
from gateway.settlement.reports.takings_index import TakingsIndex
from mesh.core.csv_export import encode_csv
from mesh.core.currency import Currency
from mesh.errors import LocalError
from mesh.payouts.planning import event_config
from mesh.shell.office.authority import MANAGER_DIRECTORY
from mesh.shell.service.night import open_holdings
from mesh.views.night.drawers import drawer_shifts, drawers_of_night
from mesh.views.night.holdings import Holdings
from mesh.views.night.nights import find_nights
from mesh.views.night.provisional import Finality, find_finality
from mesh.views.night.registers import read_registers
from mesh.views.night.report import Drawer
from mesh.views.night.scope import WHOLE_EVENT, NightIndex, Scope, scope_kind
from mesh.views.night.wristbands import TapReader, examine_wristbands
from mesh.views.register.sales import ProductNameLookup, product_names
from mesh.views.reports.labels import product_title, register_labels
from mesh.views.reports.top_up_search import TopUpIndex

CACHE_DIRECTORY: Final = "sales-cache"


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

    def select(self, night: str) -> tuple[Period, TakingsReport]:
        if (period := self.periods.get(night)) is None:
            raise LocalError(f"night {night!r} has not begun, or its entries have not synced")
        return period, self.index.report(period.scope.night, self.name_of)


@cache
def _index_of(venue: Path) -> TakingsIndex:
    return TakingsIndex(venue / CACHE_DIRECTORY)


@cache
def top_ups_of(venue: Path) -> TopUpIndex:
    """Return the index for searches, which is updated together with the sales."""
    return TopUpIndex()


def _read_sales(holdings: Holdings, index: TakingsIndex, on_progress: Callable[[int, int], None]) -> Sales:
    views, nights = holdings.views, find_nights(holdings.views)
    unposted, night_index = examine_wristbands(holdings, TapReader(holdings)).unposted, NightIndex(nights)
    index.update(holdings, unposted, night_index, on_progress)
    registers = read_registers(holdings, unposted, night_index).values()
    shifts = [shift for logs in registers for shift in drawer_shifts(holdings, logs, night_index)]
    periods = {"": Period(WHOLE_EVENT, find_finality(holdings), [shift.drawer for shift in shifts])}
    for night in nights:
        scope, finality = Scope(scope_kind(night), night.number), find_finality(holdings, night.number)
        periods[str(night.number)] = Period(scope, finality, drawers_of_night(shifts, night.number))
    return Sales(event_config(views).currency, copy(index), product_names(views.catalogue.known()), periods)


@contextmanager
def _open_sales(venue: Path, on_progress: Callable[[int, int], None]) -> Iterator[Sales]:
    with open_holdings(venue / MANAGER_DIRECTORY) as holdings:
        top_ups_of(venue).update(holdings)
        sales = _read_sales(holdings, _index_of(venue), on_progress)
    del holdings  # A suspended generator would keep the views in memory.
    yield sales


SALES: Final = Source("Reading the sales", _open_sales)
routes = Routes(sources=[SALES])


@routes.page("/sales")
def sales_page(visit: Visit) -> Page:
    night = visit.query.get("night", "")
    with visit.read(SALES) as sales:
        period, report = sales.select(night)
    labels, hours = register_labels(report.devices.values()), list(report.by_hour())
    bars = [(labels[device.serial], takings) for device, takings in report.by_device()]
    products = [(product_title(name), total) for name, total in sorted(report.products.by_name.items())]
    return Page(
        "sales.html",
        night=night,
        periods=sales.periods,
        period=period,
        total=sum_takings(takings for _, takings in hours),
        chart=chart_by_hour([(start_ms, takings.turnover_minor) for start_ms, takings in hours]) if hours else None,
        hours=hours,
        bars=sorted(bars, key=lambda row: -row[1].turnover_minor),
        products=sorted(products, key=lambda row: -row[1].gross_minor),
        drawers=sorted(period.drawers, key=lambda drawer: -abs(drawer.difference_minor or 0)),
    )


@routes.page("/sales/csv")
def download_sales(visit: Visit) -> Download:
    with visit.read(SALES) as sales:
        period, report = sales.select(visit.query.get("night", ""))
    if visit.query.get("table") == "products":
        name, rows = "products", takings_report.product_rows(report.products, sales.currency)
    else:
        name, rows = "takings", takings_report.takings_rows(report, sales.currency, takings_report.format_local_hour)
    marked = period.finality.mark_rows(period.scope.mark_rows(rows))
    return _csv(f"{name}-{period.scope.title.replace(' ', '-')}", marked, "decimal_comma" in visit.query)


@routes.action("/sales/balances", "Computing the balances")
def download_balances(form: Submission) -> Download:
    with open_holdings(form.venue / MANAGER_DIRECTORY) as holdings:
        balances, currency = takings_report.stored_balances(holdings.views), event_config(holdings.views).currency
        rows = find_finality(holdings).mark_rows(takings_report.wristband_rows(balances, currency))
    return _csv("wristbands", rows, form.flag("decimal_comma"))


def _csv(stem: str, rows: Iterable[Sequence[str | int]], decimal_comma: bool) -> Download:
    return Download(f"{stem}.csv", "text/csv; charset=utf-8", encode_csv(rows, decimal_comma=decimal_comma))
