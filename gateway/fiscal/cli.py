"""`tapmesh fiscal`: commands that submit sales to France's fiscal API."""

import json
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from gateway.fiscal import service
from gateway.fiscal.agent import AgentProgress
from gateway.fiscal.cli_setup import directory_option, probe, setup
from gateway.fiscal.client import REQUEST_TIMEOUT_S
from gateway.fiscal.exclusion import run_exclusively
from gateway.fiscal.export import build_export, check_export
from gateway.fiscal.formats import format_euros, format_timestamp
from gateway.fiscal.outbox import open_outbox, open_outbox_read_only
from gateway.fiscal.reset import reset_register
from gateway.fiscal.runner import AgentEvents, run_agent
from gateway.fiscal.setup import Setup
from gateway.fiscal.status import RejectedReceipt, register_statuses
from mesh.commands.options import FILE, decimal_comma_option
from mesh.commands.output import echo, echo_lines
from mesh.core.certificate import parse_venue_root
from mesh.payments.entries.sale import SaleBody
from mesh.payments.formats.csv_export import NumberCell, format_csv
from mesh.payments.service.program import metrics_option
from mesh.shell.identity.keys import ROOT_FILE, load_identity, read_certificate
from mesh.shell.monitoring.port import open_monitor
from mesh.shell.net.network import Endpoint
from mesh.shell.system.files import read_file, require_absent, write_new_file
from mesh.shell.system.interrupts import receive_signals
from mesh.shell.system.log_levels import Level
from mesh.shell.system.output import Output
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from mesh.shell.system.standard_output import queue_standard_output

_EXPORT_BYTES_MAX: Final = 4 * 1024**3
_JSON = click.option("--json", "as_json", is_flag=True, help="Print JSON instead of text.")


@click.group()
def fiscal() -> None:
    """Declare sales to France's fiscal API. Untested against the real service: see docs/administration/fiscal.md."""


fiscal.add_command(setup)
fiscal.add_command(probe)


@fiscal.command()
@directory_option
@click.option(
    "--take-over",
    "takes_over",
    is_flag=True,
    help="Resume from another machine's agent. Make sure it has stopped: two agents would break the record chains.",
)
@click.option(
    "--retry-rejected",
    "retries_rejected",
    is_flag=True,
    help="Resubmit rejected sales after correcting the cause. Do not use if the accountant has declared them.",
)
@click.option(
    "--patience",
    "patience_s",
    type=click.FloatRange(0.1, 600),
    default=REQUEST_TIMEOUT_S,
    show_default=True,
    help="Response timeout in seconds, after which the request is retried.",
)
@metrics_option("fiscal_metrics")  # The setting `metrics` belongs to the settlement service in the same directory.
@_JSON
def run(
    directory: Path,
    patience_s: float,
    fiscal_metrics: Endpoint | None,
    *,
    takes_over: bool,
    retries_rejected: bool,
    as_json: bool,
) -> None:
    """Submit sales until stopped (Ctrl-C). Sales delayed by an outage are sent when it ends."""
    queue_standard_output(as_json=as_json)
    output = Output(as_json)

    def warn(text: str) -> None:
        output.emit("note", text, text=text)

    def on_active(systems: int) -> None:
        output.emit("ready", f"READY: sending the sales of {systems} registers", systems=systems)

    def on_standby(reason: str, level: Level) -> None:
        text = f"STANDBY: {reason}. All sales are stored and will be sent later"
        output.emit("standby", text, reason=reason, level=level)

    events = AgentEvents(partial(_show_progress, output, set()), warn, on_active, on_standby)
    start = partial(run_agent, takes_over=takes_over, retries_rejected=retries_rejected, timeout_s=patience_s)

    async def main() -> None:
        with receive_signals() as signals:
            async with (
                open_monitor(fiscal_metrics, "fiscal", directory, output) as monitor,
                trio.open_nursery() as nursery,
            ):
                nursery.start_soon(partial(start, monitor=monitor), directory, events)
                async for _ in signals:
                    nursery.cancel_scope.cancel()

    trio.run(main)


def _show_progress(output: Output, with_rejections: set[str], progress: AgentProgress) -> None:
    register, sale, error = progress.register, progress.sale, progress.error
    if sale is not None and sale.rejection:
        with_rejections.add(register)
        rejected = RejectedReceipt(sale.receipt, sale.copy, sale.rejection)
        error = f"{rejected.line}. It is kept and later sales continue: see 'tapmesh fiscal run --help' to retry it"
    if error:
        output.emit("trouble", f"{register}: {error}", register=register, text=error)
    elif sale is not None and sale.record:
        which = "all other sales" if register in with_rejections else "all sales"
        last = f"and copy {sale.copy} of" if sale.copy else "up to"
        text = None if progress.waiting else f"{register}: {which} are declared, {last} receipt {sale.receipt}"
        output.emit("declared", text, register=register, receipt=sale.receipt, copy=sale.copy, waiting=progress.waiting)
    else:
        output.emit("phase", None, register=register, phase=type(progress.chain.phase).__name__)


@fiscal.command()
@directory_option
@_JSON
def status(directory: Path, *, as_json: bool) -> None:
    """Show each register's declared and pending sales. Works while the agent runs."""
    with open_outbox_read_only(directory) as outbox:
        statuses = register_statuses(directory, load_identity(directory).root, outbox)
        if as_json:
            echo(json.dumps([row.fields() for row in statuses]))
            return
        for row in statuses:
            echo(row.line)


@fiscal.command()
@click.argument("register")
@directory_option
@click.option("--unsent", type=FILE, help="Write the sales that the accountant has to declare to this new file.")
@decimal_comma_option
def reset(register: str, directory: Path, unsent: Path | None, decimal_comma: bool) -> None:
    """Give REGISTER a new system after its sales have gone unsent for a day. Stop the agent first.

    The API rejects older sales. The old system is decommissioned, and its unsent sales are listed here and in every
    export.
    """
    if unsent is not None:
        require_absent(unsent)
    identity = load_identity(directory)
    with open_outbox(directory) as outbox:
        provisioner = Setup(identity.root.venue_id, echo)
        work = partial(reset_register, directory, identity.root, outbox, register, provisioner)
        system, left = run_exclusively(directory, identity.root, outbox, work)
        zone = service.load_register_config(outbox, system, identity.root).zone
    rows = []
    for sale in left:
        if isinstance(sale.body, SaleBody):  # Copies of receipts are omitted.
            gross = format_euros(sum(line.gross_minor for line in sale.body.order.lines))
            rows.append((sale.body.number, format_timestamp(sale.entry.time_ms, zone), NumberCell(gross)))
    table = format_csv([("receipt", "time", "with VAT"), *rows], decimal_comma=decimal_comma, newline="\n")
    if unsent is not None:
        write_new_file(unsent, table.encode())
    else:
        echo_lines(table.splitlines()[1:])
    echo(f"{register} continues with a new system. {len(rows)} sales are left for the accountant to declare")


@fiscal.command()
@click.argument("file", type=FILE)
@directory_option
@decimal_comma_option
def export(file: Path, directory: Path, decimal_comma: bool) -> None:
    """Write a ZIP archive for the tax office to the new file FILE. Works while the agent runs.

    The archive contains signed sales, closings, and API requests and responses. Keep it for six years with the venue's
    root certificate, which is all that 'tapmesh fiscal check' needs.
    """
    with open_outbox_read_only(directory) as outbox:
        require_absent(file)
        zone = outbox.fact(service.ZONE) or "Europe/Paris"
        root, now_ms = load_identity(directory).root, SYSTEM_RUNTIME.unix_ms()
        data = build_export(directory, root, outbox, zone, now_ms, decimal_comma=decimal_comma)
        write_new_file(file, data)
    echo(f"{file} has {len(data):,} bytes. Check it with: tapmesh fiscal check {file} --root {directory / ROOT_FILE}")


@fiscal.command()
@click.argument("file", type=FILE)
@click.option("--root", type=FILE, required=True, help="The venue's root certificate, from a trusted source.")
def check(file: Path, root: Path) -> None:
    """Verify an export's signatures and tables against the venue's root certificate."""
    authority = parse_venue_root(read_certificate(root, "the venue's certificate"))
    summary = check_export(read_file(file, bytes_max=_EXPORT_BYTES_MAX, meaning="the export"), authority)
    accepted = f"{summary.declared} of {summary.sales} sales have an API response that accepts them"
    echo(f"{summary.entries} entries verified. {accepted}")
    if summary.recovered:
        echo(f"The agent lists {summary.recovered} more as accepted, but lacks their responses, as after a takeover")
