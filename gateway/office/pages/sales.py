"""Sales by hour, bar and product, cash drawers, and the CSV files of `tapmesh settlement takings`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from gateway.office.charts import chart_by_hour, chart_by_minute
from gateway.office.handlers import Download, Page, Routes, Submission, Visit
from gateway.office.progress import Progress
from gateway.office.replica import StillLoading
from gateway.office.sales_reader import Sales
from gateway.settlement.reports import takings_report
from mesh.core.csv_export import encode_csv
from mesh.formatting.labels import format_local_minute
from mesh.office.payouts.planning import event_config
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.shell.service.night import open_holdings
from mesh.views.night.provisional import find_finality
from mesh.views.reports.labels import product_title
from mesh.views.sales.takings import sum_takings

routes = Routes()


def _read_sales(visit: Visit) -> Sales:
    with visit.replica() as replica:
        if isinstance(replica.sales, Progress):
            raise StillLoading(replica.sales)
        return replica.sales


@routes.page("/sales")
def sales_page(visit: Visit) -> Page:
    night = visit.query.get("night", "")
    sales = _read_sales(visit)
    period, report = sales.select(night)
    hours, bars = list(report.by_hour()), takings_report.takings_by_label(report)
    products = [(product_title(name), total) for name, total in sorted(report.products.by_name.items())]
    minutes = sales.index.by_minute(period.scope.night)
    amounts = minutes or [(start_ms, takings.turnover_minor) for start_ms, takings in hours]
    draw = chart_by_minute if minutes else chart_by_hour
    return Page(
        "sales.html",
        night=night,
        periods=sales.periods,
        period=period,
        total=report.total(),
        adjusted=sum_takings(report.adjusted.values()) if report.adjusted else None,
        chart=draw(amounts) if amounts else None,
        chart_unit="minute" if minutes else "hour",
        hours=hours,
        bars=sorted(bars, key=lambda row: -row[1].turnover_minor),
        products=sorted(products, key=lambda row: -row[1].gross_minor),
        drawers=sorted(period.drawers, key=lambda drawer: -abs(drawer.difference_minor or 0)),
    )


@routes.page("/sales/csv")
def download_sales(visit: Visit) -> Download:
    sales = _read_sales(visit)
    period, report = sales.select(visit.query.get("night", ""))
    if visit.query.get("table") == "products":
        name, rows = "products", takings_report.product_rows(report.products, sales.currency)
    else:
        name, rows = "takings", takings_report.takings_rows(report, sales.currency, format_local_minute)
    marked = period.finality.mark_rows(period.scope.mark_rows(rows))
    return _csv(f"{name}-{period.scope.title.replace(' ', '-')}", marked, "decimal_comma" in visit.query)


@routes.action("/sales/balances", "Computing the balances")
def download_balances(form: Submission) -> Download:
    with open_holdings(form.venue / MANAGER_DIRECTORY) as holdings:
        balances, config = takings_report.stored_balances(holdings), event_config(holdings.views)
        rows = find_finality(holdings).mark_rows(takings_report.wristband_rows(*balances, config))
    return _csv("wristbands", rows, form.flag("decimal_comma"))


def _csv(stem: str, rows: Iterable[Sequence[str | int]], decimal_comma: bool) -> Download:
    return Download(f"{stem}.csv", "text/csv; charset=utf-8", encode_csv(rows, decimal_comma=decimal_comma))
