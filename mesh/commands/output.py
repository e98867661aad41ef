"""Output conventions: results go to standard output, and errors to standard error with an exit code.

- 0: success
- 1: a bug; please report it
- 2: the request cannot be carried out, and nothing was changed (`LocalError`, click's usage errors)
- 3: invalid external input, such as a file, a certificate or a peer's message (`PeerError`)
- 4: disk failure or corrupt storage (`StorageError`)
- 5: `tapmesh status` only: the device is not running, so its on-disk state was shown
"""

import sys
import textwrap
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Final, NoReturn

import click

from mesh.advice import use_advice
from mesh.commands.advice import PAYMENT_ADVICE
from mesh.core.text import LINE_CHARS
from mesh.errors import LocalError, PeerError, StorageError, TapmeshError
from mesh.shell.system.interrupts import repeat_lost_interrupts
from mesh.shell.system.output import report_fatal_error

EXIT_LOCAL: Final = 2
EXIT_PEER: Final = 3
EXIT_STORAGE: Final = 4
EXIT_OTHER: Final = 1


def exit_code(error: TapmeshError) -> int:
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
    """Run the block with the payment advice. Print any `TapmeshError`, even in a group, and exit with its code."""
    try:
        with repeat_lost_interrupts(), use_advice(PAYMENT_ADVICE):
            yield
    except TapmeshError as error:
        _print_and_exit(error)
    except BaseExceptionGroup as group:
        if group.subgroup(KeyboardInterrupt) is not None:
            raise KeyboardInterrupt from None  # Ctrl-C is not an error, however many tasks it interrupted.
        expected, unexpected = group.split(TapmeshError)
        if expected is None or unexpected is not None:
            raise
        _print_and_exit(most_severe_error(expected))


def echo(text: str) -> None:
    click.echo(text)


def echo_lines(lines: Iterable[str]) -> None:
    for line in lines:
        echo(line)


def has_terminal() -> bool:
    return all(stream and stream.isatty() for stream in (sys.stdin, sys.stdout))


def is_confirmed(question: str) -> bool:
    """Ask on a terminal. A script confirms nothing."""
    return has_terminal() and not is_declined(question)


def is_declined(question: str, *, use_stderr: bool = False) -> bool:
    """Ask for confirmation on a terminal, where Ctrl-C and Ctrl-D decline too. Scripts are never asked."""
    if not has_terminal():
        return False
    with suppress(click.Abort):
        return not click.confirm(question, err=use_stderr)
    return True


def _print_and_exit(error: TapmeshError) -> NoReturn:
    width = LINE_CHARS if sys.stderr.isatty() else sys.maxsize  # Do not wrap in logs and pipes: it breaks grep.
    paragraph = textwrap.fill(str(error), width, break_long_words=False, break_on_hyphens=False)
    report_fatal_error(str(error), exit_code(error), printed=f"Error: {paragraph}")
    raise click.exceptions.Exit(exit_code(error)) from error


def most_severe_error(group: BaseExceptionGroup[TapmeshError]) -> TapmeshError:
    """Return the error with the highest exit code, so that a failing disk outranks a lost peer."""
    errors = [
        most_severe_error(error) if isinstance(error, BaseExceptionGroup) else error for error in group.exceptions
    ]
    return max(errors, key=exit_code)
