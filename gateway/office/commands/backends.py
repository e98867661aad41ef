"""`tapmesh venue retry-backend` and `tapmesh venue remove-backend`."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from gateway.office.commands.publish import fetch_entries, network_options, report_publication, sync_with_devices
from mesh.commands.options import venue_option
from mesh.commands.output import echo
from mesh.office.backends import remove_backend, retry_backend


@click.command("retry-backend")
@click.argument("backend")
@venue_option
@network_options
def retry_backend_command(backend: str, venue: Path, **network: Any) -> None:
    """Retry the failed deliveries to a backend now.

    BACKEND is a name or id from 'tapmesh night'.
    """
    _publish(retry_backend, backend, venue, network)


@click.command("remove-backend")
@click.argument("backend")
@venue_option
@network_options
def remove_backend_command(backend: str, venue: Path, **network: Any) -> None:
    """Remove a backend that nobody delivers to from the overview.

    BACKEND is a name or id from 'tapmesh night'. It returns if a device delivers to it again.
    """
    _publish(remove_backend, backend, venue, network)


def _publish(action: Callable[[Path, str], str], backend: str, venue: Path, network: dict[str, Any]) -> None:
    fetch_entries(venue, **network)
    echo(action(venue, backend))
    publication = sync_with_devices(venue, **network, quiet=True)
    report_publication(venue, publication, "No device was reached, so the request is not published yet")
