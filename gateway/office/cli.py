"""`tapmesh office`: serve the office's pages on this machine, and optionally to paired browsers."""

import ssl
import sys
from collections.abc import Awaitable, Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from gateway.office.access import LocalAccess, SharedAccess
from gateway.office.commands.publish import network_options
from gateway.office.jobs import Jobs
from gateway.office.office import Office
from gateway.office.pages import ROUTES
from gateway.office.rehearsal import Rehearsal
from gateway.office.server import OfficeServer
from gateway.office.sharing import Sharing
from mesh.commands.default_venue import default_venue
from mesh.commands.options import DIRECTORY
from mesh.commands.reopen import reopen_page
from mesh.errors import LocalError
from mesh.office.join_server import WELCOME_PORT, JoinServerOptions
from mesh.office.location import is_venue, nearby_venues, remember_venue
from mesh.payments.service.program import EVERY_INTERFACE, EndpointType
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.shell.net.network import Endpoint, NetworkSettings
from mesh.shell.system.browser import open_in_browser
from mesh.shell.system.garbage_collector import freeze_loaded_objects, share_heap_between_threads
from mesh.shell.system.interrupts import receive_signals
from mesh.shell.system.output import Output
from mesh.web.site import Site
from mesh.web.tls import server_context

LOOPBACK: Final = "127.0.0.1"
DEFAULT_PORT: Final = 7470
"""Differs from the port of a register's screen, which may start later on the same machine."""
NEW_EVENT_DIRECTORY: Final = Path("event")
_SWITCH_INTERVAL_S: Final = 0.0005
"""While a snapshot loads, a page waits this long for the interpreter's lock after each of its hundreds of reads."""
_PEM: Final = click.Path(dir_okay=False, path_type=Path)
_PORT: Final = click.IntRange(0, 65_535)


@click.command()
@click.option(
    "--venue", type=DIRECTORY, help="Event directory, existing or new [default: the event here, or else ./event]."
)
@click.option(
    "--port", type=_PORT, help=f"Port of the pages; 0 for any [default: {DEFAULT_PORT}, or any if it is taken]."
)
@click.option(
    "--join-port", type=_PORT, default=WELCOME_PORT, show_default=True, help="Port for joining devices; 0 for any."
)
@click.option(
    "--share", type=EndpointType(), help="For this run, serve paired browsers here [default: as in Settings]."
)
@click.option("--tls-cert", type=_PEM, help="PEM certificate chain for --share [default: self-signed].")
@click.option("--tls-key", type=_PEM, help="Its private key [default: in the certificate's file].")
@network_options
@click.option("--json", "as_json", is_flag=True, help="Print the address as a JSON line.")
def office(  # noqa: PLR0913 - one parameter per option
    venue: Path | None,
    port: int | None,
    join_port: int,
    peers: tuple[Endpoint, ...],
    interface: str | None,
    *,
    share: Endpoint | None,
    tls_cert: Path | None,
    tls_key: Path | None,
    mdns: bool,
    ledger: str | None,
    as_json: bool,
) -> None:
    """Run the office in a browser: sales, wristbands, prices, devices, closing and settings.

    The pages need no internet, and are served only to this machine until you share them under Settings, Team. The
    office syncs with the devices by itself, and lets them join while a join code is unused. Other office commands
    keep working. If there is no event yet, the first page creates one, and offers to run its ledger and a register
    for as long as the office runs.

    \b
    Examples:
      tapmesh office
      tapmesh office --venue ./event --peer 192.0.2.31:7400
      tapmesh office --share 192.0.2.10:7471
    """

    def announce(address: str) -> None:
        Output(as_json).emit("ready", f"OFFICE {address}", address=address)
        if url := state.sharing.url:
            Output(as_json).emit("shared", f"SHARED {url} (pair browsers under Settings, Team)", address=url)
        if not as_json and sys.stdout.isatty():
            click.echo("Opening the office in your browser. If nothing appears, open that address yourself.")
            click.echo("Keep this window open: closing it stops the office, with its ledger and register.")
            open_in_browser(address)

    if (tls_key and not tls_cert) or (tls_cert and not share):
        raise click.UsageError("--tls-cert needs --share" if tls_cert else "--tls-key needs --tls-cert")
    tls = server_context(tls_cert, tls_key or tls_cert) if tls_cert else None
    share_heap_between_threads()
    sys.setswitchinterval(_SWITCH_INTERVAL_S)
    host = interface or EVERY_INTERFACE
    network = NetworkSettings(
        Endpoint(host, 0), peers, mdns, None if interface is None else (interface,), is_transient=True
    )
    joining = JoinServerOptions(Endpoint(host, join_port), mdns, interface, until_all_joined=False)
    venue = _choose_directory(venue)
    reopen_page(venue / MANAGER_DIRECTORY, as_json=as_json)
    with closing(Office(venue, network, joining, ledger)) as state:
        freeze_loaded_objects()
        trio.run(_serve_until_signal, partial(serve_office, state, port, share, tls), announce)


def _choose_directory(venue: Path | None) -> Path:
    """Return the event's directory, which need not exist yet."""
    if venue is None or venue.resolve() == Path.cwd():
        venue = default_venue() if nearby_venues() else NEW_EVENT_DIRECTORY
    if venue.exists() and not is_venue(venue) and (not venue.is_dir() or any(venue.iterdir())):
        raise LocalError(f"{venue} is neither an event nor empty. Pass an event or a new directory with --venue")
    remember_venue(venue)
    return venue


async def _serve_until_signal(serve: Callable[..., Awaitable[None]], announce: Callable[[str], None]) -> None:
    with receive_signals() as signals:
        async with trio.open_nursery() as nursery:
            announce(await nursery.start(serve))
            await anext(signals)
            nursery.cancel_scope.cancel()


async def serve_office(
    state: Office,
    port: int | None,
    share: Endpoint | None,
    tls: ssl.SSLContext | None,
    *,
    task_status: trio.TaskStatus[str],
) -> None:
    """Serve until cancelled. `task_status` receives the address, with its token."""
    state.open_if_created()
    if share and not state.is_open:
        raise LocalError(f"there is no event to share in {state.venue} yet. Create it first, without --share")
    listeners = await _listen(port)
    port = listeners[0].socket.getsockname()[1]
    access = LocalAccess(port)
    address = f"http://{LOOPBACK}:{port}/#{access.token}"
    state.set_address(address)
    async with trio.open_nursery() as nursery:
        jobs = Jobs(state, nursery)
        nursery.start_soon(OfficeServer(state, ROUTES, access, jobs).serve, listeners)

        async def attach_services() -> None:
            state.rehearsal = Rehearsal(state.venue, nursery)
            state.sharing = Sharing(state.venue, nursery, partial(_serve_team, state, jobs))
            if share:
                await state.sharing.listen(share, tls)
            else:
                await state.sharing.resume()

        state.attach_services = attach_services
        await attach_services()
        task_status.started(address)


async def _serve_team(state: Office, jobs: Jobs, site: Site) -> None:
    await OfficeServer(state, ROUTES, SharedAccess(site, state.team), jobs).serve(site.listeners)


async def _listen(port: int | None) -> list[trio.SocketListener]:
    try:
        return await trio.open_tcp_listeners(DEFAULT_PORT if port is None else port, host=LOOPBACK)
    except OSError as error:
        if port is None:
            return await _listen(0)
        raise LocalError(f"cannot listen on port {port} ({error.strerror}). Choose another with --port") from error
