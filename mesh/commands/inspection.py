"""Helpers for the read-only commands that inspect a device directory."""

import json
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final

import click
from click.decorators import FC

from mesh.commands.options import option_group
from mesh.commands.output import echo, echo_lines
from mesh.errors import LocalError, StorageError
from mesh.office.location import device_of
from mesh.shell.system.output import Json

_HOME_AND_CLEAR: Final = "\x1b[H\x1b[J"


def raise_if_damaged(problems: Sequence[str]) -> None:
    """End a command that has shown what it could read."""
    if problems:
        raise StorageError(
            f"{'; '.join(problems)}. The output covers only the readable entries. Nothing was changed: keep a copy of "
            "these files. Entries that were replicated can be recovered from other devices"
        )


def inspection_options(*, refresh: str, unit: str = "") -> Callable[[FC], FC]:
    """Add DIR (as `place`), `--dir`, `--follow` and `--json`. `refresh` and `unit` complete their help texts."""
    return option_group(
        click.argument("place", type=click.Path(path_type=Path), metavar="[DIR]", required=False),
        click.option("--dir", "directory", type=click.Path(path_type=Path), help="Device directory; same as DIR."),
        click.option("--follow", is_flag=True, help=f"Refresh {refresh}, until interrupted."),
        click.option("--json", "as_json", is_flag=True, help=f"Print one JSON object per line{unit}."),
    )


def resolve_device_directory(argument: Path | None, option: Path | None) -> Path:
    """Return the device directory that DIR or `--dir` stands for, or raise `LocalError`."""
    directory = argument or option
    if directory is None:
        raise LocalError("no device directory was given: pass DIR or --dir DIR; nothing was changed")
    try:
        exists = directory.is_dir()
    except PermissionError as error:
        raise LocalError(
            f"{directory} belongs to another user: run this command as that user; nothing was changed"
        ) from error
    if not exists:
        raise LocalError(
            f"directory {directory} does not exist; nothing was changed. Pass the device directory, as in 'tapmesh "
            "reader run --dir'"
        )
    return device_of(directory)


def print_json(document: Mapping[str, Json]) -> None:
    echo(json.dumps(document, ensure_ascii=False))


def print_lines(lines: Iterable[str], *, follow: bool) -> None:
    """Print a report. With `follow`, redraw a terminal, or separate reports by a blank line in a pipe."""
    if follow and sys.stdout.isatty():
        click.echo(_HOME_AND_CLEAR, nl=False)
    echo_lines(lines)
    if follow and not sys.stdout.isatty():
        echo("")
