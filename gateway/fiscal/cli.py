"""`tapmesh fiscal`: France's fiscal API hears of each sale."""

from __future__ import annotations

import json
import signal
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from gateway.fiscal import service
from gateway.fiscal.address import parse_api_address
from gateway.fiscal.agent import AgentProgress
from gateway.fiscal.client import REQUEST_TIMEOUT_S
from gateway.fiscal.company import EXAMPLE, Company, read_company
from gateway.fiscal.export import build_export, check_export
from gateway.fiscal.formats import format_euros, format_timestamp
from gateway.fiscal.outbox import FiscalOutbox, NotSetUp, open_outbox, open_outbox_read_only
from gateway.fiscal.probe import run_probes as ask_all
from gateway.fiscal.probe_requests import ProbeSession
from gateway.fiscal.reset import reset_register, unsent_rows
from gateway.fiscal.setup import Setup, key_path
from gateway.fiscal.status import register_statuses
from mesh.commands.output import echo, exit_on_error
from mesh.commands.running import run_interruptible
from mesh.core.certificate import VenueRoot, parse_venue_root
from mesh.core.text import decode_text
from mesh.errors import LocalError
from mesh.shell.identity.keys import ROOT_FILE, load_identity, read_certificate
from mesh.shell.system.files import read_file, require_absent, write_new_file
from mesh.shell.system.output import Output
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from mesh.shell.system.standard_output import queue_standard_output

COMPANY: Final = "company"
_PROBE_REGISTER: Final = "tapmesh probe"
"""The register that the probe's own system stands for."""
_COMPANY_BYTES_MAX: Final = 256 * 1024
_EXPORT_BYTES_MAX: Final = 4 * 1024**3
_FILE: Final = click.Path(path_type=Path, dir_okay=False)
_DIRECTORY = click.option(
    "--dir",
    "directory",
    type=click.Path(path_type=Path, file_okay=False),
    required=True,
    help="The settlement service's directory: its ledger is read, and never written.",
)
_JSON = click.option("--json", "as_json", is_flag=True, help="For programs: JSON instead of sentences.")


@click.group()
def fiscal() -> None:
    """Declare each sale to the fiscal API of France. It was never tried with the real one: see docs/FISCAL.md."""


def _print_example(context: click.Context, _parameter: click.Parameter, value: bool) -> None:
    if value:
        click.echo(EXAMPLE, nl=False)
        context.exit()


@fiscal.command()
@click.argument("company", type=_FILE)
@_DIRECTORY
@click.option("--api", help="Where the fiscal API is: https://HOST. Its test and live hosts are two worlds.")
@click.option("--key", type=_FILE, help="The account's key: a file with mode 600, the key and its secret on two lines.")
@click.option(
    "--example",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_print_example,
    help="Print a COMPANY file to begin with.",
)
def setup(company: Path, directory: Path, api: str | None, key: Path | None) -> None:
    """Make at the API what COMPANY says: organisation, taxpayer, locations, and a system for each register.

    Run it again after any failure, or with more registers: what is there already is found, and nothing is made twice.
    """
    with exit_on_error():
        text = read_file(company, bytes_max=_COMPANY_BYTES_MAX, meaning="the company's file")
        read = read_company(text)
        identity = load_identity(directory)
        with open_outbox(directory) as outbox:
            address = api or outbox.fact(service.API)
            if address is None:
                raise LocalError("say where the fiscal API is: --api https://HOST. Nothing was sent")
            parse_api_address(address)
            _require_same_api(outbox, address)
            found = run_interruptible(
                partial(_set_up, read, outbox, Setup(read, identity.root.venue_id, echo), directory, address, key)
            )
            outbox.keep_fact(COMPANY, decode_text(text))
            outbox.keep_fact(service.ZONE, read.time_zone)
            outbox.keep_fact(service.SETTINGS, json.dumps(read.settings.as_strings()))
            known = json.loads(outbox.fact(service.PREEXISTING_SYSTEMS) or "[]")
            outbox.keep_fact(service.PREEXISTING_SYSTEMS, json.dumps(sorted({*known, *found})))
    echo("Everything is set up. 'tapmesh fiscal run' sends the sales")


def _require_same_api(outbox: FiscalOutbox, address: str) -> None:
    known = outbox.fact(service.API)
    if known is not None and known != address and outbox.systems():
        raise LocalError(
            f"the systems here are of {known}, and {address} does not know them. Move the directory 'fiscal' away to "
            f"begin anew there; nothing was sent"
        )


async def _set_up(
    company: Company, outbox: FiscalOutbox, steps: Setup, directory: Path, address: str, key: Path | None
) -> list[str]:
    if not key_path(directory).exists():
        if key is None:
            raise LocalError("the account's key is needed the first time: --key FILE. Nothing was sent")
        await steps.create_unit_key(service.make_client_factory(address, key).client(), directory)
    outbox.keep_fact(service.API, address)
    return await steps.systems(service.load_client_factory(outbox, directory).client(), outbox)


@fiscal.command()
@_DIRECTORY
@click.option(
    "--take-over",
    "takes_over",
    is_flag=True,
    help="Go on where another machine's agent stopped. Be sure that it has: two at once would break the chains.",
)
@click.option(
    "--patience",
    "patience_s",
    type=click.FloatRange(0.1, 600),
    default=REQUEST_TIMEOUT_S,
    show_default=True,
    help="Seconds for an answer; then the same request is sent again.",
)
@_JSON
def run(directory: Path, patience_s: float, *, takes_over: bool, as_json: bool) -> None:
    """Send every sale until stopped (Ctrl-C). What the network holds up is sent when it is back."""
    queue_standard_output(as_json=as_json)
    output = Output(as_json)

    def tell(news: AgentProgress) -> None:
        if news.error:
            output.emit("trouble", f"{news.register}: {news.error}", register=news.register, text=news.error)
        elif news.sale is not None:
            text = None if news.waiting else f"{news.register}: all is declared, up to receipt {news.sale.receipt}"
            output.emit("declared", text, register=news.register, receipt=news.sale.receipt, waiting=news.waiting)
        else:
            output.emit("phase", None, register=news.register, phase=type(news.chain.phase).__name__)

    def remark(text: str) -> None:
        output.emit("note", text, text=text)

    async def main() -> None:
        with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
            async with trio.open_nursery() as nursery:
                start = partial(service.run_agent, takes_over=takes_over, patience_s=patience_s)
                systems: int = await nursery.start(start, directory, tell, remark)
                output.emit("ready", f"READY: the sales of {systems} registers are sent", systems=systems)
                async for _ in signals:
                    nursery.cancel_scope.cancel()

    with exit_on_error():
        trio.run(main)


@fiscal.command()
@_DIRECTORY
@_JSON
def status(directory: Path, *, as_json: bool) -> None:
    """Show what each register has declared, and what waits. Also while the agent runs."""
    with exit_on_error(), open_outbox_read_only(directory) as outbox:
        found = register_statuses(directory, load_identity(directory).root, outbox)
        if as_json:
            echo(json.dumps([asdict(one) for one in found]))
            return
        for one in found:
            echo(one.line)


@fiscal.command()
@_DIRECTORY
@click.option("--answers", type=_FILE, required=True, help="Write each call and its answer to this new file.")
def probe(directory: Path, answers: Path) -> None:
    """Ask a TEST account what the public documents leave open, and go by what it answers.

    It makes a system of its own there and sends some fifty small records. Never on a live account: they would stand in
    its journal for ever.
    """
    with exit_on_error():
        require_absent(answers)
        identity = load_identity(directory)
        with open_outbox(directory) as outbox:
            address = outbox.fact(service.API) or ""
            if parse_api_address(address or "https://-").host.startswith("live"):
                raise LocalError(
                    f"{address} is a live account: what the probe sends would stand in its journal for ever"
                )
            steps = Setup(_load_company(outbox), identity.root.venue_id, echo)
            run_interruptible(partial(_probe, outbox, steps, directory, identity.root, answers))


async def _probe(outbox: FiscalOutbox, steps: Setup, directory: Path, root: VenueRoot, answers: Path) -> None:
    client = service.load_client_factory(outbox, directory).client()
    location = next((outbox.fact(f"location of {one.register}") for one in outbox.systems()), None)
    system, _ = await steps.ensure_system(client, _PROBE_REGISTER, location or "", 0)
    declared = service.load_register_config(outbox, system, root)
    bench = ProbeSession(client, system.id, declared.codes, declared.zone, answers, declared.settings)
    try:
        async for finding in ask_all(bench):
            echo(f"{finding.question}\n    {finding.answer}")
    finally:
        with trio.CancelScope(shield=True):
            await steps.decommission(client, system.id)
    outbox.keep_fact(service.SETTINGS, json.dumps(bench.settings.as_strings()))
    echo(f"The agent goes by this from its next start. Every call and answer is in {answers}")


@fiscal.command()
@click.argument("register")
@_DIRECTORY
@click.option("--unsent", type=_FILE, help="Write the sales that the accountant has to declare to this new file.")
def reset(register: str, directory: Path, unsent: Path | None) -> None:
    """Give REGISTER a new system, when its sales have waited for a day. Stop the agent first.

    The API takes no sale that is older. The old system is decommissioned; what it never got is listed here, and in
    every export.
    """
    with exit_on_error():
        if unsent is not None:
            require_absent(unsent)
        identity = load_identity(directory)
        with open_outbox(directory) as outbox:
            steps = Setup(_load_company(outbox), identity.root.venue_id, echo)
            done = run_interruptible(partial(reset_register, directory, identity.root, outbox, register, steps))
            zone = service.load_register_config(outbox, done.system, identity.root).zone
        lines = [
            f"{number},{format_timestamp(time_ms, zone)},{format_euros(minor)}"
            for number, time_ms, minor in unsent_rows(done.unsent)
        ]
        if unsent is not None:
            write_new_file(unsent, "\n".join(["receipt,time,with VAT", *lines, ""]).encode())
        else:
            for line in lines:
                echo(line)
        echo(f"{register} sells on with a new system. {len(lines)} sales are left for the accountant to declare")


@fiscal.command()
@click.argument("file", type=_FILE)
@_DIRECTORY
def export(file: Path, directory: Path) -> None:
    """Write everything for the tax office to the new file FILE, a ZIP. Also while the agent runs.

    Signed sales, closings, what the API was sent and answered. Keep it for six years, with the venue's certificate:
    'tapmesh fiscal check' needs nothing else.
    """
    with exit_on_error(), open_outbox_read_only(directory) as outbox:
        require_absent(file)
        zone = outbox.fact(service.ZONE) or "Europe/Paris"
        data = build_export(directory, load_identity(directory).root, outbox, zone, SYSTEM_RUNTIME.unix_ms())
        write_new_file(file, data)
    echo(f"{file} has {len(data):,} bytes. Check it with: tapmesh fiscal check {file} --root {directory / ROOT_FILE}")


@fiscal.command()
@click.argument("file", type=_FILE)
@click.option("--root", type=_FILE, required=True, help="The venue's certificate, from whoever keeps it.")
def check(file: Path, root: Path) -> None:
    """Check an export by the venue's certificate alone: every signature, every table."""
    with exit_on_error():
        authority = parse_venue_root(read_certificate(root, "the venue's certificate"))
        found = check_export(read_file(file, bytes_max=_EXPORT_BYTES_MAX, meaning="the export"), authority)
    echo(f"{found.entries} entries are signed and whole. {found.declared} of {found.sales} sales have the API's answer")


def _load_company(outbox: FiscalOutbox) -> Company:
    text = outbox.fact(COMPANY)
    if text is None:
        raise NotSetUp("nothing was set up here yet: run 'tapmesh fiscal setup' first")
    return read_company(text.encode())
