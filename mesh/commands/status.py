"""`tapmesh status`: where a device stands, asked of the program that runs with it, or read from its files."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import click

from mesh.commands.inspection import inspection_options, print_json, print_lines, resolve_device_directory
from mesh.commands.output import exit_on_error
from mesh.shell.doctor.checks import ExaminedDevice
from mesh.shell.service.notice_text import unix_ms
from mesh.shell.service.status import status_on_disk
from mesh.shell.service.status_socket import NoStatusResponse, NotRunning, connect_status
from mesh.shell.service.status_text import StatusDocument, format_status

RESPONSE_TIMEOUT_S: Final = 10.0
FOLLOW_INTERVAL_S: Final = 1.0
EXIT_NOT_RUNNING: Final = 5


@click.command()
@inspection_options(again="every second")
@click.pass_context
def status(context: click.Context, place: Path | None, directory: Path | None, follow: bool, as_json: bool) -> None:
    """Say what a device holds, how far its peers are, and what money is on this device only.

    Asks the program that runs with the device; where none does, its files say what is on the disk, and nothing about
    peers. Changes nothing.

    Exit code 0: the program answered. 5: no program runs, and what is on the disk was shown. 2, 3, 4: an error.

    \b
      tapmesh status /var/lib/tapmesh/bar-a
      tapmesh status --dir ./bar-a --follow
      tapmesh status ./courier --json
    """
    with exit_on_error():
        where = resolve_device_directory(place, directory)
        try:
            for document in _poll_status(where, follow=follow):
                _print_status(document, as_json=as_json, follow=follow)
            return
        except NotRunning:
            _require_unused(where)
            _print_status(status_on_disk(where, unix_ms()), as_json=as_json, follow=False)
        except KeyboardInterrupt:
            return
    context.exit(EXIT_NOT_RUNNING)


def _require_unused(directory: Path) -> None:
    process = ExaminedDevice(directory, None, time.time()).running
    if process is not None:
        raise NoStatusResponse(
            f"process {process} has the device in {directory} open and cannot be asked: it is just starting, or is no "
            f"program that answers. That says nothing about its money. Ask again in a moment"
        )


def _poll_status(directory: Path, *, follow: bool) -> Iterator[StatusDocument]:
    with connect_status(directory, RESPONSE_TIMEOUT_S) as program:
        yield program.request()
        while follow:
            time.sleep(FOLLOW_INTERVAL_S)
            yield program.request()


def _print_status(document: StatusDocument, *, as_json: bool, follow: bool) -> None:
    if as_json:
        print_json(document)
    else:
        print_lines(format_status(document), follow=follow)
