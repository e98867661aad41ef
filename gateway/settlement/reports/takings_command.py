"""`tapmesh settlement takings`: the sales of the event or of one night, from the ledger, a device or an archive."""

import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import click

from gateway.settlement.accounting.takings import TakingsReport
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.checkpoint import ServiceHoldings
from gateway.settlement.opening import locate_ledger
from gateway.settlement.reports import replacement_payouts, takings_report
from gateway.settlement.reports.sellers import (
    Sellers,
    SellerSales,
    seller_credits,
    seller_fields,
    seller_rows,
    seller_tables,
)
from mesh.commands.options import FILE, check_csv_outputs, decimal_comma_option
from mesh.commands.output import echo, echo_lines
from mesh.commands.report_source import ReportRequest, open_source, source_options
from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.payments.formats.csv_export import encode_csv
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.formatting.labels import format_local_minute
from mesh.payments.formatting.sales_table import format_sales
from mesh.payments.formatting.table import format_section, join_sections
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.lists.staff import cashier_names
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.provisional import find_finality
from mesh.payments.views.night.scope import Scope, find_scope, with_nights
from mesh.payments.views.register.sales import format_plain_amount
from mesh.payments.views.wristbands.cases import CaseSource
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.system.files import write_new_file
from mesh.shell.system.garbage_collector import freeze_loaded_objects


@dataclass(frozen=True, slots=True)
class _Source:
    """The queries that the command needs. They are valid while the source is open."""

    logs: Holdings
    config: VenueConfig | None
    cashiers: Mapping[int, str]
    takings: Callable[[Scope], TakingsReport]
    balances: Callable[[], tuple[dict[bytes, int], dict[bytes, int]]]
    cases: CaseSource

    @classmethod
    def of_ledger(cls, ledger: VenueLedger, certificate: DeviceCertificate) -> _Source:
        logs, takings = ledger.reports.holdings(), partial(ledger.reports.takings, takings_report.start_of_hour)
        logs.fold_closes()
        config, cashiers, reports = ledger.document(), ledger.reports.cashier_names(), ledger.reports
        held = ServiceHoldings(certificate, ledger, logs)

        def balances() -> tuple[dict[bytes, int], dict[bytes, int]]:
            return reports.wristband_balances(), reports.unposted_changes()

        return cls(held, config, cashiers, takings, balances, reports.cases())

    @classmethod
    def of_holdings(cls, holdings: Holdings) -> _Source:
        views, takings = holdings.views, partial(takings_report.stored_takings, holdings)
        balances = partial(takings_report.stored_balances, holdings)
        cashiers = cashier_names(views.staff.known())
        return cls(holdings, views.venue.document(), cashiers, takings, balances, HeldCases(holdings))


@click.command("takings")
@source_options
@click.option("--json", "as_json", is_flag=True, help="Print JSON instead of text.")
@click.option("--csv", "to_csv", type=FILE, help="Export takings by device and hour to this CSV file.")
@click.option("--wristbands", "to_wristbands", type=FILE, help="Export all wristband balances to this CSV file.")
@click.option("--products", "to_products", type=FILE, help="Export sales by product to this CSV file.")
@click.option("--sellers", "to_sellers", type=FILE, help="Export sales and VAT by seller to this CSV file.")
@decimal_comma_option
def show_takings(
    request: ReportRequest,
    as_json: bool,
    to_csv: Path | None,
    to_wristbands: Path | None,
    to_products: Path | None,
    to_sellers: Path | None,
    decimal_comma: bool,
) -> None:
    """Show takings by bar, hour, cashier, product, seller and VAT rate. Works while the service runs.

    SOURCE is the directory of the ledger or of a device, or the archive of a night.

    Sales are net of refunds. Credits without a receipt, such as crew allowances, are listed separately. Hours follow
    the devices' clocks, in this machine's time zone.

    \b
    Examples:
      tapmesh settlement takings ./ledger --night 1 --csv friday.csv
      tapmesh settlement takings night-2.zip --root venue.pem
    """
    check_csv_outputs(to_csv, to_wristbands, to_products, to_sellers, decimal_comma=decimal_comma)
    with _open_source(request) as source:
        if source.config is None:
            raise LocalError("the currency is unknown because no venue configuration has arrived: connect a gateway")
        freeze_loaded_objects()
        scope, currency = find_scope(source.logs.views, request.night), source.config.currency
        report, finality = (
            source.takings(with_nights(scope, source.logs.views)),
            find_finality(source.logs, scope.night),
        )
        sales = Sellers(source.logs).sales(report)
        payouts = replacement_payouts.sum_replacement_payouts(source.cases, scope, source.cashiers)
        if as_json:
            context = {"currency": currency.code, "exponent": currency.exponent, **scope.fields()}
            tables = takings_report.takings_fields(report, source.cashiers) | {"sellers": seller_fields(sales)}
            tables["replacement_payouts"] = replacement_payouts.replacement_payout_fields(payouts)
            echo(json.dumps(context | tables | finality.fields()))
        else:
            # Events on earlier rules print what their release printed.
            shown = sales if rules_of(source.logs.views.money_rules()).has_bars else {}
            lines = _text_lines(report, shown, source.config, source.cashiers, scope)
            money = partial(format_plain_amount, currency=currency)
            echo_lines(
                join_sections(lines, replacement_payouts.replacement_payout_lines(payouts, money), finality.lines())
            )
        encode = partial(encode_csv, decimal_comma=decimal_comma)
        for file, rows in (
            (to_products, takings_report.product_rows(report.products, currency)),
            (to_sellers, seller_rows(sales, currency)),
            (to_csv, takings_report.takings_rows(report, currency, format_local_minute)),
        ):
            if file is not None:
                write_new_file(file, encode(takings_report.mark_export(rows, scope, finality)))
        if to_wristbands is not None:
            balances = takings_report.wristband_rows(*source.balances(), source.config)
            write_new_file(to_wristbands, encode(find_finality(source.logs).mark_rows(balances)))
            if request.night is not None:
                click.echo(f"Note: the balances in {to_wristbands} include all nights.", err=True)


@contextmanager
def _open_source(request: ReportRequest) -> Iterator[_Source]:
    path = request.path
    if path.is_file() or Role.SETTLEMENT not in read_device_certificates(path)[1].roles:
        with open_source(request) as holdings:
            yield _Source.of_holdings(holdings)
        return
    store = locate_ledger(path, read_device_certificates(path)[0])
    if (warning := store.warning()) is not None:
        click.echo(f"Note: {warning}", err=True)
    with store.read() as ledger:
        yield _Source.of_ledger(ledger, read_device_certificates(path)[1])


def _text_lines(
    report: TakingsReport, sales: SellerSales, config: VenueConfig, cashiers: Mapping[int, str], scope: Scope
) -> Iterator[str]:
    money = partial(format_plain_amount, currency=config.currency)
    tables = seller_tables(sales) if any(key.seller for key in sales) else {}
    credited, format_items = seller_credits(sales), partial(format_sales, currency=config.currency, quantities=False)
    return join_sections(
        [f"Takings for {config.name}, {scope.title}, amounts in {config.currency.code}"],
        takings_report.total_sales_lines(report, money),
        takings_report.takings_lines(report, money, format_local_minute),
        takings_report.payment_lines(report, money),
        takings_report.deposit_lines(report, money),
        takings_report.cup_lines(report, cashiers),
        takings_report.cashier_lines(report, money, cashiers),
        takings_report.adjustment_lines(report, money, cashiers),
        takings_report.product_lines(report.products, config.currency, with_rates=not tables),
        *(
            format_section(f"Seller: {name}", format_items("Item", rows, credits_minor=credited[name]))
            for name, rows in tables.items()
        ),
    )
