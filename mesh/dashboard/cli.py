"""`tapmesh dashboard`: serve the night report of a device as a live web page."""

import sys
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from mesh.commands.inspection import resolve_device_directory
from mesh.dashboard.feed import ReportFeed
from mesh.dashboard.metrics import monitor_feed
from mesh.dashboard.server import TOKEN_FILE, DashboardEndpoint, DashboardServer, open_endpoint
from mesh.payments.service.night import read_night
from mesh.payments.service.program import EndpointType, metrics_option
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.monitoring.port import open_monitor
from mesh.shell.net.network import Endpoint
from mesh.shell.system.garbage_collector import freeze_loaded_objects
from mesh.shell.system.interrupts import receive_signals
from mesh.shell.system.output import Output
from mesh.shell.system.process import lower_priority
from mesh.shell.system.standard_output import queue_standard_output
from mesh.web.qr import qr_text

DEFAULT_ADDRESS: Final = "127.0.0.1:7490"
NICENESS: Final = 10
"""A busy device gets nine tenths of a shared core. The lowest priority would starve the dashboard when it matters."""


@click.command()
@click.argument("place", type=click.Path(path_type=Path), metavar="[DIR]", required=False)
@click.option("--dir", "directory", type=click.Path(path_type=Path), help="Device directory; same as DIR.")
@click.option(
    "--listen",
    "address",
    type=EndpointType(),
    default=DEFAULT_ADDRESS,
    show_default=True,
    help="Address to serve on. Any address but loopback uses HTTPS with a self-signed certificate.",
)
@metrics_option()
@click.option("--json", "as_json", is_flag=True, help="Print events as JSON lines; the address includes the token.")
def dashboard(
    place: Path | None, directory: Path | None, address: Endpoint, metrics: Endpoint | None, *, as_json: bool
) -> None:
    """Serve a live, read-only web page of the night: devices, money, double spends and problems.

    Run it beside a gateway or any other device. It needs no internet. The access token is kept in
    DIR/dashboard.token; to change it, delete that file and restart the dashboard.

    \b
    Examples:
      tapmesh dashboard /var/lib/tapmesh/gateway
      tapmesh dashboard --dir ./gateway --listen 192.0.2.7:7490
    """
    path = resolve_device_directory(place, directory)
    read_device_certificates(path)  # Reject any other directory before writing a token into it.
    queue_standard_output(as_json=as_json)
    freeze_loaded_objects()
    lower_priority(NICENESS)
    trio.run(_serve, path, address, metrics, Output(as_json))


async def _serve(directory: Path, address: Endpoint, metrics: Endpoint | None, output: Output) -> None:
    with receive_signals() as signals:
        async with open_monitor(metrics, "dashboard", directory, output) as monitor, trio.open_nursery() as nursery:
            endpoint = await open_endpoint(directory, address, lambda text: output.emit("network", text, text=text))
            feed = ReportFeed(partial(read_night, directory))
            nursery.start_soon(DashboardServer(endpoint, feed).run)
            monitor_feed(monitor, feed)
            monitor.has_started = True
            _announce(endpoint, directory / TOKEN_FILE, output)
            await anext(signals)
            nursery.cancel_scope.cancel()


def _announce(endpoint: DashboardEndpoint, token_file: Path, output: Output) -> None:
    """Print the address. Text output that is not a terminal is probably a log, and does not get the token."""
    address = f"{endpoint.url}#{endpoint.token}"
    if not sys.stdout.isatty():
        text = f"DASHBOARD {endpoint.url} (the page asks for the access token in {token_file})"
    elif endpoint.is_loopback:
        text = f"DASHBOARD {address}"
    else:
        text = f"{qr_text(address)}DASHBOARD {address}\nThe browser warns once about the self-signed certificate."
    output.emit("ready", text, address=address)
