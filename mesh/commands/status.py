"""`tapmesh status`: query a running device over its status socket, or read a stopped device's files."""

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import click

from mesh.commands.inspection import (
    inspection_options,
    print_json,
    print_lines,
    raise_if_damaged,
    resolve_device_directory,
)
from mesh.payments.service.status_client import NoStatusResponse, NotRunning, connect_status
from mesh.payments.service.status_text import StatusDocument, format_status
from mesh.shell.system.clock import unix_ms
from mesh.shell.system.garbage_collector import importing_without_collection
from mesh.shell.system.lock import read_lock_owner

RESPONSE_TIMEOUT_S: Final = 10.0
FOLLOW_INTERVAL_S: Final = 1.0
EXIT_NOT_RUNNING: Final = 5


@click.command()
@inspection_options(refresh="every second")
@click.pass_context
def status(context: click.Context, place: Path | None, directory: Path | None, follow: bool, as_json: bool) -> None:
    """Show a device's connections, sync progress and unsynced sales.

    Read-only. If the device is not running, its state is read from disk and peers are not shown.

    Exit code: 0 if the device is running, 5 if it is stopped, 2 to 4 on error.

    \b
    Examples:
      tapmesh status /var/lib/tapmesh/bar-a
      tapmesh status --dir ./bar-a --follow
      tapmesh status ./courier --json
    """
    path = resolve_device_directory(place, directory)
    try:
        for document in _poll_status(path, follow=follow):
            _print_status(document, as_json=as_json, follow=follow)
        return
    except NotRunning:
        _print_stored_status(path, as_json=as_json)
    except KeyboardInterrupt:
        return
    context.exit(EXIT_NOT_RUNNING)


def _print_stored_status(directory: Path, *, as_json: bool) -> None:
    with importing_without_collection():  # These take several times as long as querying a running device.
        from mesh.payments.service.stored_status import status_on_disk  # noqa: PLC0415
        from mesh.shell.storage.damage import DAMAGE_CODE  # noqa: PLC0415

    process = read_lock_owner(directory)
    if process is not None:
        raise NoStatusResponse(
            f"process {process} has the device in {directory} open but does not respond: it is still starting, or "
            "does not serve status requests. Try again in a moment"
        )
    stored: StatusDocument = status_on_disk(directory, unix_ms())
    _print_status(stored, as_json=as_json, follow=False)
    raise_if_damaged([warning["text"] for warning in stored["warnings"] if warning["code"] == DAMAGE_CODE])


def _poll_status(directory: Path, *, follow: bool) -> Iterator[StatusDocument]:
    with connect_status(directory, RESPONSE_TIMEOUT_S) as client:
        yield client.request()
        while follow:
            time.sleep(FOLLOW_INTERVAL_S)
            yield client.request()


def _print_status(document: StatusDocument, *, as_json: bool, follow: bool) -> None:
    if as_json:
        print_json(document)
    else:
        print_lines(format_status(document), follow=follow)
