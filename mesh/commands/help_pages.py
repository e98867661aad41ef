"""Each command's `--help`, from a file that `make reference` writes from the commands themselves.

A command's module imports the code that it runs, which for the office is most of the product. Its help needs none of
that. The file holds the text before wrapping, so click still fits it to the terminal.
"""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Final, TypedDict

import click

HELP_PAGES_FILE: Final = Path(__file__).with_suffix(".json")


class HelpPage(TypedDict):
    usage: list[str]
    text: str | None
    tables: dict[str, dict[str, str]]
    """The rows of each section, such as `Options`."""
    epilog: str | None


class HelpCommand(click.Command):
    """A stand-in for a command, which can only print its help."""

    def __init__(self, name: str, page: HelpPage) -> None:
        super().__init__(name, help=page["text"], epilog=page["epilog"])
        self._page = page

    def collect_usage_pieces(self, ctx: click.Context) -> list[str]:
        return self._page["usage"]

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        for heading, rows in self._page["tables"].items():
            with formatter.section(heading):
                formatter.write_dl(list(rows.items()))


def find_help_command(file: Path, words: Sequence[str]) -> HelpCommand | None:
    """Return the stand-in for a command such as `["venue", "init"]`, or None if the file has no such command."""
    name = " ".join(words)
    page: HelpPage | None = json.loads(file.read_bytes()).get(name)
    return None if page is None else HelpCommand(name, page)
