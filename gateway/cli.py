"""`tapmesh gateway`: a node of the mesh that forwards everything to settlement services and other backends."""

from __future__ import annotations

import json
from dataclasses import asdict, replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Final

import click

from gateway.backends.dead_letters import read_dead_letters
from gateway.backends.local_ledger import LOCAL_LEDGER_FILE
from gateway.backends.outbox import rewind_cursors
from gateway.backends.secret import format_secret, read_secrets
from gateway.forwarding.manager import open_upstreams
from gateway.forwarding.notices import UpstreamReporter
from gateway.forwarding.status import report_status
from gateway.upstreams.addresses import AnyAddress, parse_upstreams
from gateway.upstreams.settlement import BadUpstream, SettlementAddress
from mesh.commands.output import echo, exit_on_error
from mesh.core.kinds import Role
from mesh.shell.identity.keys import load_identity
from mesh.shell.service.device_directory import DeviceDirectory
from mesh.shell.service.program import Program, ProgramOptions, device_options, run_program

SINCE_FORMATS: Final = ("%Y-%m-%d %H:%M", "%Y-%m-%dT%H:%M")


@click.group()
def gateway() -> None:
    """Forward the venue's logs to the settlement service, and bring its receipts back."""


@gateway.command()
@device_options
@click.pass_context
def run(context: click.Context, options: ProgramOptions) -> None:
    """Forward until stopped. Commands on standard input: status, resend, quit."""
    if not options.upstreams:
        upstream = next(option for option in context.command.params if option.name == "upstreams")
        raise click.MissingParameter(ctx=context, param=upstream)
    with exit_on_error():
        addresses = parse_upstreams(options.upstreams)
        # Forwarded here, where people can ask how it stands, and not beside the program.
        run_program(replace(options, upstreams=()), partial(_run_gateway, addresses), role=Role.GATEWAY)


async def _run_gateway(addresses: list[AnyAddress], program: Program) -> None:
    async with open_upstreams(program.device, addresses, UpstreamReporter(program, len(addresses)).report) as upstreams:
        async for line in program.typed:
            match line.split():
                case ["status"]:
                    await report_status(program, upstreams)
                case ["resend"]:
                    await upstreams.resend()
                case ["quit"]:
                    return
                case _:
                    text = f"unknown command {line!r}; there are: status, resend, quit"
                    program.emit("unknown", text, command=line)


@gateway.command()
@click.option("--dir", "directory", type=DeviceDirectory(), required=True, help="The device's directory.")
def secret(directory: Path) -> None:
    """Show the secret with which backends check that a request is from this device.

    It is in DIR/webhook-secret. While you change it let both stand there, one a line: requests are signed with each.
    """
    with exit_on_error():
        load_identity(directory)  # there is a device
        for one in read_secrets(directory):
            echo(format_secret(one))


@gateway.command("dead-letters")
@click.option("--dir", "directory", type=DeviceDirectory(), required=True, help="The device's directory.")
@click.option("--json", "as_json", is_flag=True, help="One JSON object per tap.")
def dead_letters(directory: Path, as_json: bool) -> None:
    """List the taps that backends reject or fail on, with each error.

    The device retries them while its program runs. A tap leaves the list when its backend accepts it.
    """
    with exit_on_error():
        load_identity(directory)
        letters = read_dead_letters(directory / LOCAL_LEDGER_FILE)
    for letter in letters:
        text = f"tap {letter.tap}, wristband {letter.wristband}: {letter.reason}"
        echo(json.dumps(asdict(letter), ensure_ascii=False) if as_json else text)
    if not letters and not as_json:
        echo("No dead letters.")


@gateway.command()
@click.option("--dir", "directory", type=DeviceDirectory(), required=True, help="The device's directory.")
@click.option("--upstream", "upstreams", multiple=True, help="Only to this backend; repeatable [default: to all].")
@click.option(
    "--since",
    type=click.DateTime(SINCE_FORMATS),
    metavar="'DATE HH:MM'",
    help="What was told from then on [default: everything].",
)
def resend(directory: Path, upstreams: tuple[str, ...], since: datetime | None) -> None:
    """Tell backends everything again, for example after a backup was restored there. It is harmless.

    The program that forwards may run meanwhile, and does it. For settlement services type 'resend' there.
    """
    with exit_on_error():
        addresses = parse_upstreams(upstreams)
        if services := [str(one) for one in addresses if isinstance(one, SettlementAddress)]:
            raise BadUpstream(f"{services[0]} is a settlement service: type 'resend' where its gateway runs")
        since_s, what = (0.0, "everything") if since is None else (since.timestamp(), f"what is new since {since}")
        for told in rewind_cursors(directory / LOCAL_LEDGER_FILE, [str(one) for one in addresses], since_s):
            echo(f"{told} is told {what} again, as soon as this device's program runs")
