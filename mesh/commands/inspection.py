"""What commands have in common that look at a device's directory, once or again and again."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, Final, TypeVar

import click

from mesh.commands.output import echo
from mesh.errors import LocalError
from mesh.shell.system.output import Json

_Command = TypeVar("_Command", bound=Callable[..., Any])

_HOME_AND_CLEAR: Final = "\x1b[H\x1b[J"


class NoDirectory(LocalError):
    """There is no such directory, or it is not one."""


def inspection_options(*, again: str, unit: str = "") -> Callable[[_Command], _Command]:
    """The arguments `place`, `directory`, `follow` (which says it `again`) and `as_json` (in this `unit`)."""

    def decorate(command: _Command) -> _Command:
        for option in (
            click.option("--json", "as_json", is_flag=True, help=f"One JSON object a line, for programs{unit}."),
            click.option("--follow", is_flag=True, help=f"Say it again {again}, until interrupted."),
            click.option(
                "--dir",
                "directory",
                type=click.Path(path_type=Path),
                help="The device's directory; or say it alone.",
            ),
            click.argument("place", type=click.Path(path_type=Path), metavar="[DIR]", required=False),
        ):
            command = option(command)
        return command

    return decorate


def resolve_device_directory(place: Path | None, directory: Path | None) -> Path:
    """The directory that was given, in one way or the other; :class:`NoDirectory` where there is none."""
    where = place or directory
    if where is None:
        raise NoDirectory("which device? Say its directory, alone or as --dir DIR; nothing was changed")
    try:
        is_there = where.is_dir()
    except PermissionError as error:
        raise NoDirectory(f"{where} belongs to another user, who alone may ask; nothing was changed") from error
    if not is_there:
        raise NoDirectory(
            f"there is no directory {where}: nothing can be said about a device there, and nothing was changed. Say "
            f"the one that 'tapmesh reader run --dir' or the like is given"
        )
    return where


def print_json(document: Mapping[str, Json]) -> None:
    """One line, for programs."""
    echo(json.dumps(document, ensure_ascii=False))


def print_lines(lines: Iterable[str], *, follow: bool) -> None:
    """For people: on a screen that is followed each time takes the place of the last, elsewhere it comes below."""
    if follow and sys.stdout.isatty():
        click.echo(_HOME_AND_CLEAR, nl=False)
    for line in lines:
        echo(line)
    if follow and not sys.stdout.isatty():
        echo("")
