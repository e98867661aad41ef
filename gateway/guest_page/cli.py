"""`tapmesh guest-page`: write the page's settings at the office, and run the page beside the ledger."""

from functools import partial
from ipaddress import ip_network
from pathlib import Path
from typing import Final

import click
import trio

from gateway.guest_page.attempts import Network
from gateway.guest_page.server import GuestServer, open_site
from gateway.guest_page.settings import Organiser, make_settings, read_page_settings
from mesh.commands.options import DIRECTORY, FILE, out_option, venue_option
from mesh.commands.output import echo
from mesh.commands.unpublished import office_command
from mesh.errors import LocalError
from mesh.office.state import load_office
from mesh.payments.service.program import EndpointType
from mesh.shell.net.network import Endpoint
from mesh.shell.system.files import require_creatable, write_new_file
from mesh.shell.system.garbage_collector import freeze_loaded_objects
from mesh.shell.system.interrupts import receive_signals
from mesh.shell.system.output import Output, log_to_stderr
from mesh.shell.system.process import lower_priority
from mesh.shell.system.standard_output import queue_standard_output

_NICENESS: Final = 10
"""Uploads to the ledger on the same machine take precedence."""
_LOOPBACK: Final = ("127.0.0.1", "::1")


@click.group("guest-page")
def guest_page() -> None:
    """Serve the web page on which guests see their balance and claim it."""


@guest_page.command("settings")
@venue_option
@out_option
@click.option("--contact", default="", help="How guests reach the organiser, such as an email address.")
@click.option("--legal-url", default="", metavar="URL", help="Address of the organiser's privacy and legal notice.")
@click.option("--time-zone", default="", help="The event's time zone, such as Europe/Berlin [default: the server's].")
def settings_command(venue: Path, out: Path, contact: str, legal_url: str, time_zone: str) -> None:
    """Write the settings file for the guest page. Run this at the office."""
    require_creatable(out)
    organiser = Organiser(contact, legal_url, time_zone)
    office = trio.run(partial(load_office, venue, read_only=True))
    write_new_file(out, make_settings(office, organiser).encode(), private=True)
    echo(f"Wrote the guest page's settings to {out}. Keep it secret: it yields every wristband's access code.")
    echo(f"Next, on the ledger's machine: sudo tapmesh board guest-page {out.name} --domain HOST")
    if not office.config.guest_page:
        echo(f"To put the page's address in the QR codes: {office_command(venue, 'venue', 'edit')} --guest-page URL")


def _parse_networks(_context: click.Context, _parameter: click.Parameter, texts: tuple[str, ...]) -> list[Network]:
    try:
        return [ip_network(text, strict=False) for text in texts]
    except ValueError as error:
        raise click.BadParameter(str(error)) from error


@guest_page.command()
@click.option("--settings", "settings_file", type=FILE, required=True, help="File from 'tapmesh guest-page settings'.")
@click.option(
    "--ledger",
    "ledger_address",
    required=True,
    envvar="TAPMESH_LEDGER",
    show_envvar=True,
    help="The settlement service's settlement.db, its directory, or postgresql://USER@HOST/DATABASE. It is only read.",
)
@click.option("--dir", "state", type=DIRECTORY, required=True, help="The page's own directory, for the claims.")
@click.option(
    "--listen",
    "endpoint",
    default="127.0.0.1:7445",
    show_default=True,
    type=EndpointType(),
    help="Address for plain HTTP from the reverse proxy; port 0 selects a free port.",
)
@click.option(
    "--proxy",
    "proxies",
    multiple=True,
    default=_LOOPBACK,
    show_default=True,
    callback=_parse_networks,
    metavar="ADDRESS",
    help="Trust X-Forwarded-For from this address or network; repeatable.",
)
@click.option("--json", "as_json", is_flag=True, help="Print events as JSON, one object per line.")
def run(
    settings_file: Path, ledger_address: str, state: Path, endpoint: Endpoint, proxies: list[Network], as_json: bool
) -> None:
    """Serve the guest page until stopped (Ctrl-C). Put a reverse proxy with HTTPS in front of it."""
    queue_standard_output(as_json=as_json)
    with open_site(read_page_settings(settings_file), ledger_address, state) as site:
        freeze_loaded_objects()
        lower_priority(_NICENESS)
        trio.run(_serve, GuestServer(site, proxies, log_to_stderr), endpoint, Output(as_json))


async def _serve(server: GuestServer, endpoint: Endpoint, output: Output) -> None:
    with receive_signals() as signals:
        try:
            listeners = await trio.open_tcp_listeners(endpoint.port, host=endpoint.host)
        except OSError as error:
            raise LocalError(
                f"cannot listen on {endpoint} ({error.strerror or error}): free the port, or use --listen"
            ) from error
        port = listeners[0].socket.getsockname()[1]
        url = f"http://{Endpoint(endpoint.host, port)}/"
        async with trio.open_nursery() as nursery:
            nursery.start_soon(server.serve, listeners)
            output.emit("ready", f"READY guest page on {url}", address=url, port=port)
            await anext(signals)
            nursery.cancel_scope.cancel()
