"""The figures and CSV files of `tapmesh settlement takings`, and the Z reports of `tapmesh report`."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from functools import partial

from gateway.office.charts import chart_sales
from gateway.office.handlers import Download, Page, Routes, Submission, Visit
from gateway.office.progress import Progress
from gateway.office.replica import StillLoading
from gateway.office.sales_reader import Period, Sales
from gateway.office.unheard import Unheard
from gateway.settlement.reports import sellers, takings_report
from gateway.settlement.reports.replacement_payouts import sum_replacement_payouts
from mesh.core.device_name import matches_search
from mesh.dashboard.text import natural_order
from mesh.errors import LocalError
from mesh.office.payouts.planning import event_config
from mesh.payments.entries.payment_methods import PAYMENT_LABELS, PaymentMethod
from mesh.payments.formats.csv_export import encode_csv
from mesh.payments.formatting.labels import format_local_minute
from mesh.payments.service.night import open_holdings
from mesh.payments.views.giveaways.rules import nightly_limits
from mesh.payments.views.lists.staff import cashier_label
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.giveaways import giveaways_section, unrecorded_registers
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.provisional import find_finality
from mesh.payments.views.night.report import NightReport, SellingDevice
from mesh.payments.views.night.scope import find_scope, select_night
from mesh.payments.views.register.day import CashierTotal
from mesh.payments.views.register.z_report import z_report_lines, z_report_title
from mesh.payments.views.reports.drawers import NO_DRAWERS, ShiftKey
from mesh.payments.views.reports.journals import JournalSource, build_journals
from mesh.payments.views.reports.labels import product_title, register_labels
from mesh.payments.views.sales.takings import sum_takings
from mesh.payments.views.sales.totals import sum_totals
from mesh.shell.identity.authority import MANAGER_DIRECTORY

routes = Routes()


def _read_sales(visit: Visit) -> Sales:
    sales, _ = _read_sales_and_report(visit)
    return sales


def _read_sales_and_report(visit: Visit) -> tuple[Sales, NightReport]:
    with visit.replica(with_stores=False) as replica:
        if isinstance(replica.sales, Progress):
            raise StillLoading(replica.sales)
        return replica.sales, replica.report


def _describe_period(visit: Visit, sales: Sales, period: Period) -> dict[str, object]:
    """Return what the heading of each of the sales' tabs needs."""
    assert visit.shown is not None
    unheard = Unheard.of(visit.shown.report, period.scope.night)
    return {"night": visit.query.get("night", ""), "periods": sales.periods, "period": period, "unheard": unheard}


@routes.page("/sales")
def sales_page(visit: Visit) -> Page:
    night = visit.query.get("night", "")
    sales, tonight = _read_sales_and_report(visit)
    period, report = sales.select(night)
    hours, bars = list(report.by_hour()), takings_report.takings_by_label(report)
    unheard = defaultdict[str, list[SellingDevice]](list)
    listed = {label for label, _ in bars}
    for register in Unheard.of(tonight, period.scope.night).registers:
        bar = sales.bars.group_of(register.name) or register.name
        for label in {register.name, bar}:
            unheard[label].append(register)
        if listed.isdisjoint({register.name, bar}):  # Without a row, it would seem to have sold nothing.
            listed.add(bar)
            bars.append((bar, sum_takings(())))
    by_name = sorted(report.products.sales_by_name().items())
    products = [(product_title(name), total) for name, total in by_name]
    items = {key: sold for key, sold in sales.sellers.sales(report).items() if key.item != sellers.CREDITS_ITEM}
    total, by_seller = report.total(), sellers.seller_tables(items)
    methods = {PaymentMethod.WRISTBAND: total.wristband_turnover_minor, **total.by_method}
    return Page(
        "sales.html",
        **_describe_period(visit, sales, period),
        total=total,
        methods={label: methods[method] for method, label in PAYMENT_LABELS.items() if method in methods},
        sellers=[[(name, sum_totals(sold for _, sold in rows)), *rows] for name, rows in by_seller.items()],
        all_sellers=sum_totals(items.values()),
        adjusted=sum_takings(report.adjusted.values()) if report.adjusted else None,
        chart=chart_sales(sales, night, tonight),
        unheard_by_bar={label: Unheard(unheard[label]) for label, _ in bars},
        hours=hours,
        bars=sorted(bars, key=lambda row: -row[1].turnover_minor),
        products=sorted(products, key=lambda row: -row[1].gross_minor),
        drawers=sorted(period.drawers, key=lambda drawer: -abs(drawer.difference_minor or 0)),
    )


@routes.page("/sales/cashiers")
def cashiers_page(visit: Visit) -> Page:
    night, sales = visit.query.get("night", ""), _read_sales(visit)
    period, report = sales.select(night)
    labels, by_number = register_labels(report.devices.values()), defaultdict[int, dict[str, CashierTotal]](dict)
    by_cashier = sales.index.by_cashier(period.scope.night)
    for serial, number in sorted(by_cashier, key=lambda key: natural_order(labels[key[0]])):
        by_number[number][labels[serial]] = by_cashier[serial, number]
    rows = [
        (cashier_label(sales.cashier_names, number), sum(registers.values(), CashierTotal()), registers)
        for number, registers in by_number.items()
    ]
    rows.sort(key=lambda row: (not row[0], row[0].casefold()))
    totals = {"total": sum((total for _, total, _ in rows), CashierTotal()), "takings": report.total()}
    with visit.replica() as replica:
        scope = find_scope(replica.holdings.views, period.scope.night)
        payouts = sum_replacement_payouts(HeldCases(replica.holdings), scope, sales.cashier_names)
    kept = [
        (drawer, cash)
        for drawer in sorted(period.drawers, key=lambda drawer: drawer.difference_minor or 0)
        for cash in sales.drawers.kept.get(ShiftKey.of_drawer(drawer), ())
        if cash.amount_minor > 0
    ]
    tables = {"cashiers": rows, "payouts": payouts, "kept": kept}
    return Page("cashiers.html", **_describe_period(visit, sales, period), **tables, **totals)


@routes.page("/sales/giveaways")
def giveaways_page(visit: Visit) -> Page:
    night, sales = visit.query.get("night", ""), _read_sales(visit)
    period, _ = sales.select(night)
    with visit.replica() as replica:
        views, staff = replica.holdings.views, replica.holdings.views.staff.current()
        chosen = None if period.scope.night is None else select_night(find_nights(views), period.scope.night)
        return Page(
            "giveaways.html",
            **_describe_period(visit, sales, period),
            totals=giveaways_section(replica.holdings, chosen)[0],
            unrecorded=unrecorded_registers(replica.holdings, chosen),
            limits={limit.value: minor for limit, minor in nightly_limits(event_config(views)).items()},
            has_supervisors=staff is not None and bool(staff.supervisors),
        )


@routes.page("/sales/z-reports")
def z_reports_page(visit: Visit) -> Page:
    night, search, sales = visit.query.get("night", ""), visit.query.get("search", "").strip(), _read_sales(visit)
    period, _ = sales.select(night)
    labels = register_labels({register.serial: register for register, _ in sales.index.shifts(None)}.values())
    differences = {key: drawer.difference_minor for key, drawer in sales.drawers.by_key().items()}
    rows = [
        (
            labels[register.serial],
            register,
            shift,
            differences.get(ShiftKey(register.serial, shift.z, shift.counted_minor)),
        )
        for register, shift in sales.index.shifts(period.scope.night)
        if matches_search(search, labels[register.serial], *sales.bars.history(register.name))
    ]
    rows.sort(key=lambda row: natural_order(row[0]))
    return Page("z_reports.html", **_describe_period(visit, sales, period), search=search, shifts=rows)


@routes.page("/sales/z-report")
def z_report_page(visit: Visit) -> Page:
    """Read only this register's logs. Z number 0 stands for its open shift."""
    serial, z = visit.query.get("register"), visit.query.get("z")
    with visit.replica() as replica:
        register = next((one for one in replica.holdings.views.devices.all() if str(one.serial) == serial), None)
        if register is None:
            raise LocalError("this register is unknown. Choose one from the list of Z reports")
        validated = () if isinstance(replica.sales, Progress) else replica.sales.index.with_valid_sales()
        drawers = NO_DRAWERS if isinstance(replica.sales, Progress) else replica.sales.drawers
        source = JournalSource.of_holdings("the office", replica.holdings, validated)
        logs = build_journals(source, register.name, hour_of=lambda time_ms: "")
    # A wristband's number can move its balance, so a viewer gets none.
    describe = partial(drawers.z_report_notes, with_numbers=visit.user.may("GET", "/wristbands"))
    for journal in logs.journals:
        days = [daily for daily in journal.days if str(daily.signed.z if daily.signed else 0) == z]
        if days and journal.register.serial == register.serial:
            heading = journal.heading(logs.cashiers, format_local_minute)
            reports = [
                (
                    daily.ties_out,
                    describe(ShiftKey.of_day(register.serial, daily.day), logs.currency.format),
                    list(z_report_lines(daily.day, heading, logs.currency)),
                )
                for daily in days
            ]
            return Page("z_report.html", title=z_report_title(days[0].day), journal=journal, reports=reports)
    raise LocalError(f"{register.name} has no such shift among its trusted entries. See the list of Z reports")


@routes.page("/sales/csv")
def download_sales(visit: Visit) -> Download:
    sales = _read_sales(visit)
    period, report = sales.select(visit.query.get("night", ""))
    if visit.query.get("table") == "products":
        name, rows = "products", takings_report.product_rows(report.products, sales.currency)
    elif visit.query.get("table") == "sellers":
        name, rows = "sellers", sellers.seller_rows(sales.sellers.sales(report), sales.currency)
    else:
        name, rows = "takings", takings_report.takings_rows(report, sales.currency, format_local_minute)
    marked = takings_report.mark_export(rows, period.scope, period.finality)
    return csv_download(f"{name}-{period.scope.title.replace(' ', '-')}", marked, "decimal_comma" in visit.query)


@routes.action("/sales/balances", "Computing the balances")
def download_balances(form: Submission) -> Download:
    with open_holdings(form.venue / MANAGER_DIRECTORY) as holdings:
        balances, config = takings_report.stored_balances(holdings), event_config(holdings.views)
        rows = find_finality(holdings).mark_rows(takings_report.wristband_rows(*balances, config))
    return csv_download("wristbands", rows, form.flag("decimal_comma"))


def csv_download(stem: str, rows: Iterable[Sequence[str | int]], decimal_comma: bool) -> Download:
    return Download(f"{stem}.csv", "text/csv; charset=utf-8", encode_csv(rows, decimal_comma=decimal_comma))
