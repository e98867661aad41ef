"""`tapmesh settlement`: run the service, look at its ledger, check it."""

from __future__ import annotations

import csv
import json
import signal
from collections.abc import Iterable, Sequence
from contextlib import closing
from datetime import datetime
from functools import partial
from io import StringIO
from pathlib import Path
from typing import Final

import click
import trio

from gateway.settlement.app import run_settlement
from gateway.settlement.audit import REBUILD_NEEDED, audit
from gateway.settlement.backups import LedgerFileState, back_up, inspect_ledger_file, missing_wal_warning
from gateway.settlement.database import DATABASE_FILE
from gateway.settlement.products import cashier_names
from gateway.settlement.report import ledger_report
from gateway.settlement.service import UploadSummary
from gateway.settlement.shop import LOOPBACK, SECRET_FILE, SHOP_PORT, ShopListener
from gateway.settlement.show import format_ledger
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.stock_report import stock_lines, stock_report, stock_rows, withdrawal_rows
from gateway.settlement.takings import compute_takings
from gateway.settlement.takings_report import (
    payment_lines,
    product_lines,
    product_rows,
    takings_lines,
    takings_rows,
    wristband_rows,
)
from mesh.commands.output import echo, exit_on_error
from mesh.errors import LocalError, StorageError
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.network import Endpoint
from mesh.shell.service.program import EndpointType
from mesh.shell.service.status_text import TEST_EVENT
from mesh.shell.system.files import require_absent, write_new_file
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
_NEW_FILE: Final = click.Path(path_type=Path, dir_okay=False)
_JSON = click.option("--json", "as_json", is_flag=True, help="For programs: JSON instead of sentences.")


@click.group()
def settlement() -> None:
    """The service that books every tap once and signs receipts for it."""


@settlement.command()
@_DIRECTORY
@click.option(
    "--listen",
    default="127.0.0.1:7443",
    show_default=True,
    type=EndpointType(),
    help="Where to listen; port 0 lets the system choose.",
)
@click.option(
    "--shop",
    "shop_port",
    type=click.IntRange(0, 65535),
    is_flag=False,
    flag_value=SHOP_PORT,
    help=f"Let an online shop take from the bars' stock, through this machine only [port: {SHOP_PORT}].",
)
@click.option(
    "--after-restore",
    is_flag=True,
    help="The ledger was restored from a copy of the disk: gateways compare all of it again. A file of 'settlement "
    "backup' needs no such word.",
)
@_JSON
def run(directory: Path, listen: Endpoint, shop_port: int | None, after_restore: bool, as_json: bool) -> None:
    """Take entries from gateways until stopped (Ctrl-C)."""
    queue_standard_output(as_json=as_json)
    output = Output(as_json)

    def taken(batch: UploadSummary) -> None:
        output.emit(
            "batch",
            f"{batch.sender}: {batch.stored} new entries, {batch.known} known",
            sender=batch.sender,
            stored=batch.stored,
            known=batch.known,
            set_aside=batch.set_aside,
        )
        for sentence in batch.refused:
            output.emit("refused", f"refused: {sentence}", text=sentence)

    def remark(text: str) -> None:
        output.emit("note", text, text=text)

    def shop_opened(port: int) -> None:
        where = f"http://{Endpoint(LOOPBACK, port)}"
        secret = directory / SECRET_FILE
        text = f"SHOP {where}; its secret is in {secret}"
        output.emit("shop", text, address=where, port=port, secret=str(secret))

    async def main() -> None:
        with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
            async with trio.open_nursery() as nursery:
                start = partial(run_settlement, directory, listen.host, new_epoch=after_restore, taken=taken)
                shop = None if shop_port is None else ShopListener(shop_port, shop_opened)
                bound: int = await nursery.start(partial(start, report=remark, shop=shop), listen.port)
                where = f"https://{Endpoint(listen.host, bound)}"
                is_test = load_identity(directory).root.is_test
                text = f"READY settlement service on {where}{f'. {TEST_EVENT}' if is_test else ''}"
                output.emit("ready", text, address=where, port=bound, test_event=is_test)
                async for _ in signals:
                    nursery.cancel_scope.cancel()

    with exit_on_error():
        trio.run(main)


@settlement.command()
@_DIRECTORY
@_JSON
def show(directory: Path, as_json: bool) -> None:
    """Show the ledger: totals, cash by till, double spends, what to look at. Also while the service runs."""
    with exit_on_error():
        identity = load_identity(directory)
        with closing(SqliteLedger(_checked_ledger_path(directory), identity.root, read_only=True)) as store:
            if as_json:
                echo(json.dumps(ledger_report(store)))
                return
            for line in format_ledger(store, SYSTEM_RUNTIME.unix_ms()):
                echo(line)


@settlement.command("takings")
@_DIRECTORY
@click.option("--csv", "to_csv", type=_NEW_FILE, help="Write a row for each device and hour to this file.")
@click.option(
    "--wristbands", "to_wristbands", type=_NEW_FILE, help="Write what is left on each wristband to this file."
)
@click.option("--products", "to_products", type=_NEW_FILE, help="The same with what was sold, product by product.")
def show_takings(directory: Path, to_csv: Path | None, to_wristbands: Path | None, to_products: Path | None) -> None:
    """Show what each bar and till took, the venue by the hour, and what was sold. Also while the service runs.

    What a bar is to be paid is what it sold, less what it gave back. Hours are those of the devices' clocks, in this
    machine's time zone.
    """
    with exit_on_error():
        for path in (to_csv, to_wristbands, to_products):
            if path is not None:
                require_absent(path)
        with closing(
            SqliteLedger(_checked_ledger_path(directory), load_identity(directory).root, read_only=True)
        ) as store:
            document, report, names = store.document(), compute_takings(store, _start_of_hour), cashier_names(store)
        if document is None:
            raise LocalError("no venue document has come here yet, so the currency is not known: let a gateway forward")
        for line in takings_lines(report, document.currency, _format_hour):
            echo(line)
        for line in payment_lines(report, document.currency, lambda number: names.get(number, "")):
            echo(line)
        for line in product_lines(report.products, document.currency):
            echo(line)
        if to_products is not None:
            write_new_file(to_products, _encode_csv(product_rows(report.products, document.currency)))
        if to_csv is not None:
            write_new_file(to_csv, _encode_csv(takings_rows(report, document.currency, _format_hour)))
        if to_wristbands is not None:
            write_new_file(to_wristbands, _encode_csv(wristband_rows(report, document.currency)))


@settlement.command("stock")
@_DIRECTORY
@_JSON
@click.option("--csv", "to_csv", type=_NEW_FILE, help="Write a row for each product at each bar to this file.")
@click.option("--sales", "to_sales", type=_NEW_FILE, help="The same with who took what, in the order of the receipts.")
def show_stock(directory: Path, as_json: bool, to_csv: Path | None, to_sales: Path | None) -> None:
    """Show what is left at each bar, and who was sold what was not there. Also while the service runs.

    Left is what was delivered ('tapmesh stock deliver'), less what the bar sold and the online shop took.
    """
    with exit_on_error():
        for path in (to_csv, to_sales):
            if path is not None:
                require_absent(path)
        with closing(
            SqliteLedger(_checked_ledger_path(directory), load_identity(directory).root, read_only=True)
        ) as store:
            if not store.is_up_to_date:
                raise LocalError(f"there is no stock yet: {REBUILD_NEEDED}")
            shelves, behind = store.stock(), store.bars_behind()
        if as_json:
            echo(json.dumps(stock_report(shelves, behind)))
        else:
            for line in stock_lines(shelves, behind):
                echo(line)
        if to_csv is not None:
            write_new_file(to_csv, _encode_csv(stock_rows(shelves)))
        if to_sales is not None:
            write_new_file(to_sales, _encode_csv(withdrawal_rows(shelves)))


def _start_of_hour(time_ms: int) -> int:
    """In this machine's time zone, which may be half an hour off from others."""
    moment = datetime.fromtimestamp(time_ms / 1000).astimezone()
    return int(moment.replace(minute=0, second=0, microsecond=0).timestamp()) * 1000


def _format_hour(began_ms: int) -> str:
    return datetime.fromtimestamp(began_ms / 1000).astimezone().strftime("%Y-%m-%d %H:%M")


def _encode_csv(table: Iterable[Sequence[object]]) -> bytes:
    """As spreadsheets read it: with a byte order mark, or they take names for another encoding."""
    written = StringIO(newline="")
    csv.writer(written).writerows(table)
    return written.getvalue().encode("utf-8-sig")


@settlement.command()
@_DIRECTORY
def verify(directory: Path) -> None:
    """Book every stored entry again, check every signature, and compare with the ledger. Changes nothing."""
    with exit_on_error():
        outcome = audit(_checked_ledger_path(directory).parent, load_identity(directory).root)
        if outcome.differences:
            raise StorageError(
                f"the ledger differs from its own entries: {'; '.join(outcome.differences)}. It was left as it is; the "
                f"entries decide. Put a backup in its place ('tapmesh settlement backup --help' says how); gateways "
                f"then send again what came after it"
            )
    echo(f"{outcome.entries} entries booked again: the ledger is what its entries say")


@settlement.command()
@_DIRECTORY
@click.argument("file", type=click.Path(path_type=Path))
def backup(directory: Path, file: Path) -> None:
    """Write the whole ledger to the new file FILE, also while the service runs.

    To restore it, stop the service, move settlement.db and settlement.db-wal away, copy FILE there as settlement.db,
    and start the service. Gateways send again what came after the backup.
    """
    with exit_on_error():
        entries = back_up(_checked_ledger_path(directory), load_identity(directory).root.venue_id, file)
    echo(f"{entries} entries are in {file}; it was read through and is whole")


def _checked_ledger_path(directory: Path) -> Path:
    path = directory / DATABASE_FILE
    if inspect_ledger_file(path) is LedgerFileState.WAL_MISSING:
        click.echo(f"Note: {missing_wal_warning(path)}", err=True)
    return path
