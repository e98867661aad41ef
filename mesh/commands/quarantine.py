"""`tapmesh device set-aside`: go on without a damaged replica.db, and keep it."""

from __future__ import annotations

from pathlib import Path

import click

from mesh.commands.output import echo, exit_on_error
from mesh.core.certificate import parse_venue_root
from mesh.shell.identity.keys import ROOT_FILE, read_certificate
from mesh.shell.storage.quarantine import quarantine_replica


@click.command("set-aside")
@click.option(
    "--dir",
    "directory",
    type=click.Path(path_type=Path, file_okay=False, exists=True),
    required=True,
    help="The device's directory.",
)
def set_aside(directory: Path) -> None:
    """Rename a damaged replica.db, and go on with all of it that can still be read.

    Nothing is deleted, and a file that is whole stays where it is. own.db, which holds what this device sold, is never
    set aside.
    """
    with exit_on_error():
        root = parse_venue_root(read_certificate(directory / ROOT_FILE, "the venue's root certificate"))
        done = quarantine_replica(directory, root)
    carried = f"{done.salvaged.entries:,} entries of {done.salvaged.logs:,} logs"
    echo(f"Start this device again, and it sells on. {carried} could be read and are in the new")
    echo("replica.db; the other devices send the rest when they are near.")
    echo(f"{done.path.name} is the damaged one. Keep it until the venue is settled: it may hold the only copy of what")
    echo("a lost device sold.")
