"""`tapmesh status`: where a device stands, asked of the program that runs with it, or read from its files."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import click

from mesh.commands.inspection import device_directory, looks_at_a_device, show_json, show_lines
from mesh.commands.output import errors_shown
from mesh.shell.doctor.checks import Patient
from mesh.shell.service.notice_text import unix_ms
from mesh.shell.service.status import status_on_disk
from mesh.shell.service.status_socket import NoAnswer, NotRunning, asking
from mesh.shell.service.status_text import Document, lines_of

PATIENCE_S: Final = 10.0
FOLLOW_S: Final = 1.0
EXIT_NOT_RUNNING: Final = 5


@click.command()
@looks_at_a_device(again="every second")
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
    with errors_shown():
        where = device_directory(place, directory)
        try:
            for document in _asked(where, follow=follow):
                _show(document, as_json=as_json, follow=follow)
            return
        except NotRunning:
            _require_unused(where)
            _show(status_on_disk(where, unix_ms()), as_json=as_json, follow=False)
        except KeyboardInterrupt:
            return
    context.exit(EXIT_NOT_RUNNING)


def _require_unused(directory: Path) -> None:
    process = Patient(directory, None, time.time()).running
    if process is not None:
        raise NoAnswer(
            f"process {process} has the device in {directory} open and cannot be asked: it is just starting, or is no "
            f"program that answers. That says nothing about its money. Ask again in a moment"
        )


def _asked(directory: Path, *, follow: bool) -> Iterator[Document]:
    with asking(directory, PATIENCE_S) as program:
        yield program.ask()
        while follow:
            time.sleep(FOLLOW_S)
            yield program.ask()


def _show(document: Document, *, as_json: bool, follow: bool) -> None:
    if as_json:
        show_json(document)
    else:
        show_lines(lines_of(document), follow=follow)
