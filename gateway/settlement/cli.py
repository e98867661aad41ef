"""`tapmesh settlement`: run the service, and inspect, verify or back up its ledger."""

import json
from functools import partial
from pathlib import Path

import click
import trio

from gateway.settlement.accounting.rebuild import REBUILD_NEEDED
from gateway.settlement.api.app import ServiceEvents, ServiceOptions, run_settlement
from gateway.settlement.api.service import UploadSummary
from gateway.settlement.api.shop import listen_for_shop
from gateway.settlement.audit import audit
from gateway.settlement.checkpoint import open_ledger_holdings
from gateway.settlement.file_store import MIGRATED_FILE
from gateway.settlement.journal.command import show_journal
from gateway.settlement.opening import configured_database, locate_ledger
from gateway.settlement.options import ledger_options
from gateway.settlement.reports.report import ledger_report_with_drawers
from gateway.settlement.reports.show import format_ledger
from gateway.settlement.reports.stock_report import stock_lines, stock_report, stock_rows, withdrawal_rows
from gateway.settlement.reports.summary import closing_summary, summary_fields
from gateway.settlement.reports.summary_text import summary_lines
from gateway.settlement.reports.takings_command import show_takings
from gateway.settlement.storage.store import LedgerStore
from mesh.commands.options import FILE, check_csv_outputs, decimal_comma_option
from mesh.commands.output import echo, echo_lines
from mesh.commands.running import run_interruptible
from mesh.errors import LocalError, StorageError
from mesh.office.location import is_venue
from mesh.payments.formats.csv_export import encode_csv
from mesh.payments.formatting.table import join_sections
from mesh.payments.service.program import EndpointType, metrics_option
from mesh.payments.service.settings import SETTINGS_FILE
from mesh.payments.service.status_text import TEST_EVENT
from mesh.payments.views.reports.drawer_reading import read_drawers
from mesh.shell.identity.keys import load_identity, read_device_certificates
from mesh.shell.monitoring.port import open_monitor
from mesh.shell.net.network import Endpoint
from mesh.shell.system.files import write_new_file
from mesh.shell.system.garbage_collector import freeze_loaded_objects
from mesh.shell.system.interrupts import receive_signals
from mesh.shell.system.log_levels import Level
from mesh.shell.system.output import Output
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from mesh.shell.system.standard_output import queue_standard_output

_DIRECTORY = click.option(
    "--dir",
    "directory",
    type=click.Path(path_type=Path, file_okay=False),
    required=True,
    help="Directory of a device enrolled with --role settlement.",
)
_JSON = click.option("--json", "as_json", is_flag=True, help="Print JSON instead of text.")


@click.group()
def settlement() -> None:
    """Run the settlement service, which keeps the ledger, and show its reports."""


@settlement.command()
@_DIRECTORY
@click.option(
    "--listen",
    default="127.0.0.1:7443",
    show_default=True,
    type=EndpointType(),
    help="Address to listen on; port 0 selects a free port.",
)
@click.option(
    "--mdns/--no-mdns", default=True, help="Let gateways find this service, unless it is on loopback [default: yes]."
)
@click.option("--interface", help="Announce the service only on the network interface with this IPv4 address.")
@ledger_options
@metrics_option()
@_JSON
def run(
    directory: Path,
    listen: Endpoint,
    shop_port: int | None,
    after_restore: bool,
    metrics: Endpoint | None,
    as_json: bool,
    *,
    mdns: bool,
    interface: str | None,
) -> None:
    """Accept entries from gateways until stopped (Ctrl-C).

    The ledger is the file settlement.db, unless the setting ledger = "postgresql://..." names a database. Then a copy
    of the directory can run on another machine as a standby.
    """
    queue_standard_output(as_json=as_json)
    output = Output(as_json)

    def on_upload(upload: UploadSummary) -> None:
        output.emit(
            "batch",
            f"{upload.sender}: {upload.stored} new entries, {upload.known} already stored",
            sender=upload.sender,
            stored=upload.stored,
            known=upload.known,
            set_aside=upload.set_aside,
        )
        for message in upload.refused:
            output.emit("refused", f"rejected: {message}", text=message)

    def note(text: str) -> None:
        output.emit("note", text, text=text)

    def on_active(port: int) -> None:
        url = f"https://{Endpoint(listen.host, port)}"
        is_test = load_identity(directory).root.is_test
        text = f"READY settlement service on {url}{f'. {TEST_EVENT}' if is_test else ''}"
        output.emit("ready", text, address=url, port=port, test_event=is_test)

    def on_standby(port: int, reason: str, level: Level) -> None:
        url = f"https://{Endpoint(listen.host, port)}"
        output.emit("standby", f"STANDBY on {url}: {reason}", address=url, port=port, reason=reason, level=level)

    def on_may_sleep(text: str) -> None:
        output.emit("may_sleep", text, text=text)

    async def main() -> None:
        events = ServiceEvents(note, on_upload, on_active, on_standby, on_may_sleep)
        shop = None if shop_port is None else partial(listen_for_shop, shop_port, directory, output)
        options = ServiceOptions(after_restore, shop, mdns, interface)
        with receive_signals() as signals:
            async with (
                open_monitor(metrics, "settlement", directory, output) as monitor,
                trio.open_nursery() as nursery,
            ):
                nursery.start_soon(run_settlement, directory, listen.host, listen.port, events, options, monitor)
                async for _ in signals:
                    nursery.cancel_scope.cancel()

    freeze_loaded_objects()
    trio.run(main)


@settlement.command()
@_DIRECTORY
@_JSON
def show(directory: Path, as_json: bool) -> None:
    """Show what is owed to guests and bars, cash drawers, losses and warnings. Works while the service runs."""
    store = _locate(directory)
    root, certificate = read_device_certificates(directory)
    with open_ledger_holdings(directory, certificate, root) as holdings:
        if as_json:
            echo(json.dumps(ledger_report_with_drawers(holdings, directory)))
            return
        echo_lines(format_ledger(holdings.ledger, SYSTEM_RUNTIME.unix_ms(), store.contacts(), read_drawers(holdings)))


@settlement.command()
@_DIRECTORY
@_JSON
def summary(directory: Path, as_json: bool) -> None:
    """Reconcile the wristband money: what guests paid in, and where it went. Works while the service runs."""
    with _locate(directory).read() as ledger:
        closing = closing_summary(ledger)
    echo_lines([json.dumps(summary_fields(closing))] if as_json else summary_lines(closing))


settlement.add_command(show_takings)
settlement.add_command(show_journal)


@settlement.command("stock")
@_DIRECTORY
@_JSON
@click.option("--csv", "to_csv", type=FILE, help="Export stock by bar and product to this CSV file.")
@click.option("--sales", "to_sales", type=FILE, help="Export each sale and online order to this CSV file.")
@decimal_comma_option
def show_stock(directory: Path, as_json: bool, to_csv: Path | None, to_sales: Path | None, decimal_comma: bool) -> None:
    """Show the remaining and oversold stock at each bar. Works while the service runs.

    Remaining stock is deliveries ('tapmesh stock deliver') less the bar's sales and online shop orders.
    """
    check_csv_outputs(to_csv, to_sales, decimal_comma=decimal_comma)
    with _locate(directory).read() as ledger:
        if not ledger.is_up_to_date:
            raise LocalError(f"stock is not available: {REBUILD_NEEDED}")
        reports = ledger.reports
        stocks, incomplete_bars, finality = reports.stock(), reports.bars_behind(), reports.finality()
    if as_json:
        echo(json.dumps({**stock_report(stocks, incomplete_bars), **finality.fields()}))
    else:
        echo_lines(join_sections(stock_lines(stocks, incomplete_bars), finality.lines()))
    for path, rows in ((to_csv, stock_rows(stocks)), (to_sales, withdrawal_rows(stocks))):
        if path is not None:
            write_new_file(path, encode_csv(finality.mark_rows(rows), decimal_comma=decimal_comma))


@settlement.command()
@_DIRECTORY
def verify(directory: Path) -> None:
    """Replay all entries, verify their signatures, and compare the result with the ledger. Read-only."""
    result = audit(directory, _locate(directory).root)
    if result.differences:
        raise StorageError(
            f"the ledger differs from its own entries: {'; '.join(result.differences)}. Nothing was changed; the "
            f"entries are authoritative. Restore a backup (see 'tapmesh settlement backup --help'); gateways then "
            f"resend the later entries"
        )
    echo(f"{result.entries} entries verified: the ledger matches its entries")


@settlement.command()
@_DIRECTORY
@click.argument("file", type=click.Path(path_type=Path))
def backup(directory: Path, file: Path) -> None:
    """Back up the ledger to the new file FILE. Works while the service runs.

    To restore, stop the service, move settlement.db and settlement.db-wal away, copy FILE to settlement.db, and start
    the service. On PostgreSQL, use 'tapmesh settlement migrate --from FILE'. Gateways resend the entries that are newer
    than the backup.
    """
    entries = _locate(directory).back_up(file)
    echo(f"backed up {entries} entries to {file}; the integrity check passed")


@settlement.command()
@_DIRECTORY
@click.option(
    "--from",
    "backup_file",
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    help="Restore from this backup instead of migrating settlement.db.",
)
@click.option("--replace", is_flag=True, help="Discard the ledger that the database already has for this venue.")
def migrate(directory: Path, backup_file: Path | None, replace: bool) -> None:
    """Migrate the ledger from settlement.db to PostgreSQL, and verify the copy.

    Stop the service, and add ledger = "postgresql://USER@HOST/DATABASE" to its device.toml first. The database changes
    only if every row reads back unchanged and the copy passes 'settlement verify'.
    """
    store = configured_database(directory, load_identity(directory).root)
    if store is None:
        raise LocalError(
            f'no database is configured: add ledger = "postgresql://USER@HOST/DATABASE" to '
            f"{directory / SETTINGS_FILE}. Nothing was changed"
        )
    from gateway.settlement import migration  # noqa: PLC0415  (optional dependency)

    entries = run_interruptible(partial(migration.migrate, store, backup_file, replace=replace, report=echo))
    echo(f"migrated {entries} entries to {store}: the ledger matches its entries")
    if backup_file is None:
        echo(f"The old file is now {directory / MIGRATED_FILE}, and is no longer used")


def _locate(directory: Path) -> LedgerStore:
    if is_venue(directory):
        raise LocalError(
            f"{directory} is an event directory, and this command needs the ledger's directory. If the office runs "
            f"the ledger, that is {directory / 'ledger'}. Nothing was changed"
        )
    store = locate_ledger(directory, load_identity(directory).root)
    if (warning := store.warning()) is not None:
        click.echo(f"Note: {warning}", err=True)
    return store
