"""Reopen a running program's page for somebody who has closed its tab and repeats the command."""

import sys
from pathlib import Path
from typing import Final

import click

from mesh.commands.output import EXIT_LOCAL, echo
from mesh.shell.system.browser import find_page, open_in_browser

_BROWSER_START_S: Final = 15.0


def reopen_page(directory: Path, *, as_json: bool) -> None:
    """On a terminal, open the page of the program that is running in `directory` and exit, if there is one."""
    if as_json or not sys.stdout.isatty():
        return
    if address := find_page(directory):
        echo("It is already running. Opening it in your browser. If nothing appears, open this address yourself:")
        echo(f"  {address}")
        open_in_browser(address, wait_s=_BROWSER_START_S)
        raise click.exceptions.Exit(EXIT_LOCAL)  # Nothing was started, as a script expects to learn.
