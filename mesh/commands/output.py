"""How commands speak: results on standard output, errors in one paragraph on standard error, an exit code for scripts.

==  ===========================================================================================
0   done
1   a program error: please report it
2   the command cannot do what was asked; nothing was changed (`LocalError`, and click's own errors)
3   what was given from outside breaks a rule: a file, a certificate, a peer (`PeerError`)
4   the disk failed or holds something unexpected (`StorageError`)
5   `tapmesh status` alone: no program runs with the device, and what is on its disk was shown
==  ===========================================================================================
"""

from __future__ import annotations

import sys
import textwrap
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NoReturn

import click

from mesh.errors import LocalError, PeerError, StorageError, TapmeshError

LINE_CHARS: Final = 100
EXIT_LOCAL: Final = 2
EXIT_PEER: Final = 3
EXIT_STORAGE: Final = 4
EXIT_OTHER: Final = 1


def exit_code(error: TapmeshError) -> int:
    """The exit code that says who is to blame; see this module's table."""
    match error:
        case LocalError():
            return EXIT_LOCAL
        case PeerError():
            return EXIT_PEER
        case StorageError():
            return EXIT_STORAGE
        case _:
            return EXIT_OTHER


@contextmanager
def exit_on_error() -> Iterator[None]:
    """Turn errors raised inside, also out of trio's nurseries, into a paragraph and an exit code."""
    try:
        yield
    except TapmeshError as error:
        _print_and_exit(error)
    except BaseExceptionGroup as group:
        if group.subgroup(KeyboardInterrupt) is not None:
            raise KeyboardInterrupt from None  # Ctrl-C is no fault, however many tasks it found at work
        ours, others = group.split(TapmeshError)
        if ours is None or others is not None:
            raise
        _print_and_exit(most_severe_error(ours))


def echo(text: str) -> None:
    """One line of result, for people."""
    click.echo(text)


def _print_and_exit(error: TapmeshError) -> NoReturn:
    width = LINE_CHARS if sys.stderr.isatty() else sys.maxsize  # One line in logs and pipes, where it is searched.
    paragraph = textwrap.fill(str(error), width, break_long_words=False, break_on_hyphens=False)
    click.echo(f"Error: {paragraph}", err=True)
    raise click.exceptions.Exit(exit_code(error)) from error


def most_severe_error(group: BaseExceptionGroup[TapmeshError]) -> TapmeshError:
    """Of several errors at once the one with the highest exit code: a failing disk outranks a lost peer."""
    found = [most_severe_error(error) if isinstance(error, BaseExceptionGroup) else error for error in group.exceptions]
    return max(found, key=exit_code)
