"""Aligned tables and titled sections for the text that commands print."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import zip_longest
from typing import Final

from rich.cells import cell_len

_GAP: Final = "  "
_INDENT: Final = "  "


def format_table(rows: Iterable[Sequence[str]], align: str = "<") -> list[str]:
    """Return one line per row. Each column is as wide as its widest cell, so nothing is cut off.

    `align` has ``<`` (left) or ``>`` (right) for each column. Its last character also applies to all further columns.

    >>> format_table([("Bar", "Owed"), ("Main Bar", "120.00"), ("Tent", "4.50")], "<>")
    ['Bar         Owed', 'Main Bar  120.00', 'Tent        4.50']
    """
    table = list(rows)
    widths = [max(map(cell_len, column)) for column in zip_longest(*table, fillvalue="")]
    sides = align.ljust(len(widths), align[-1])
    return [_GAP.join(map(_pad, row, widths, sides, strict=False)).rstrip() for row in table]


def _pad(cell: str, width: int, side: str) -> str:
    padding = " " * (width - cell_len(cell))
    return padding + cell if side == ">" else cell + padding


def format_section(title: str, lines: Iterable[str]) -> list[str]:
    """Return a title with the lines indented below it, or nothing if there are no lines."""
    body = [_INDENT + line for line in lines]
    return [title, *body] if body else []


def join_sections(*sections: Iterable[str]) -> Iterator[str]:
    """Yield the lines of the sections that have any, with a blank line between sections."""
    for index, lines in enumerate(filter(None, map(list, sections))):
        yield from ("", *lines) if index else lines
