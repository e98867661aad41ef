"""Encoding of exported tables as CSV, for spreadsheets that expect a decimal point or a decimal comma.

The type of a cell decides how it is written, never its content: only a :class:`NumberCell` gets a decimal comma, and
only a :class:`NameCell` is escaped. Both are strings whose value is the cell in the default format.
"""

import csv
import re
from collections.abc import Iterable, Sequence
from io import StringIO
from typing import Final, Self

_FORMULA_PREFIXES: Final = ("=", "+", "-", "@", "\t", "\r")
_MONTHS: Final = """
    jan january januar jän jänner janv janvier  feb february februar févr février  mar march mär mrz märz mars
    apr april avr avril  may mai  jun june juni juin  jul july juli juil juillet  aug august août
    sep sept september septembre  oct october okt oktober octobre  nov november novembre  dec december dez dezember déc
    décembre
"""
_WORDS_IN_VALUES: Final = frozenset({"e", "t", "a", "p", "am", "pm", "eur", *_MONTHS.split()})
"""The words that English, German and French spreadsheets accept in a number, a date or a time."""
_BOOLEANS: Final = frozenset({"true", "false", "wahr", "falsch", "vrai", "faux"})
_WORD: Final = re.compile(r"[^\W\d]+")
_INTACT_WITH_POINT: Final = re.compile(r"[1-9][0-9]{0,10}|0\.[0-9]?[1-9]")
"""Names that every spreadsheet displays unchanged, even if it takes them for numbers."""
_INTACT_WITH_COMMA: Final = re.compile(r"0\.[0-9]{1,2}")
"""Names that are neither a number nor a date where the decimal separator is a comma."""


class NumberCell(str):
    """A decimal number such as "-6.50", or empty."""

    __slots__ = ()


class NameCell(str):
    """Text that a user chose. It gets a leading apostrophe if a spreadsheet would evaluate or convert it.

    >>> NameCell("=1+1"), NameCell("007"), NameCell("1. Mai"), NameCell("7 Up")
    ("'=1+1", "'007", "'1. Mai", '7 Up')
    """

    __slots__ = ("name",)
    name: str

    def __new__(cls, name: str) -> Self:
        cell = super().__new__(cls, _escape_name(name, _INTACT_WITH_POINT))
        cell.name = name
        return cell


def escape_formula(text: str) -> str:
    """Escape user text for a CSV cell, so that spreadsheets do not evaluate it as a formula.

    >>> escape_formula("=1+1"), escape_formula("Beer")
    ("'=1+1", 'Beer')
    """
    return f"'{text}" if text.startswith(_FORMULA_PREFIXES) else text


def _escape_name(name: str, intact: re.Pattern[str]) -> str:
    folded = name.casefold()
    is_value = folded in _BOOLEANS or (_WORDS_IN_VALUES.issuperset(_WORD.findall(folded)) and re.search(r"\d", name))
    return f"'{name}" if is_value and not intact.fullmatch(name) else escape_formula(name)


def csv_delimiter(*, decimal_comma: bool) -> str:
    return ";" if decimal_comma else ","


def format_csv(
    rows: Iterable[Sequence[object]], *, decimal_comma: bool = False, newline: str = "\r\n", quote_all: bool = False
) -> str:
    """Format a table with commas and decimal points, or with semicolons and decimal commas.

    >>> format_csv([(NameCell("0.5"), NumberCell("-0.5"), 2)], decimal_comma=True, newline="")
    '0.5;-0,5;2'
    """
    buffer = StringIO(newline="")
    quoting: Final = csv.QUOTE_ALL if quote_all else csv.QUOTE_MINIMAL
    writer = csv.writer(
        buffer, delimiter=csv_delimiter(decimal_comma=decimal_comma), lineterminator=newline, quoting=quoting
    )
    writer.writerows((map(_with_decimal_comma, row) for row in rows) if decimal_comma else rows)
    return buffer.getvalue()


def encode_csv(rows: Iterable[Sequence[object]], *, decimal_comma: bool = False) -> bytes:
    """Encode a table as UTF-8 with a byte order mark, without which spreadsheets guess the wrong encoding."""
    return format_csv(rows, decimal_comma=decimal_comma).encode("utf-8-sig")


def _with_decimal_comma(cell: object) -> object:
    if isinstance(cell, NumberCell):
        return cell.replace(".", ",")
    return _escape_name(cell.name, _INTACT_WITH_COMMA) if isinstance(cell, NameCell) else cell
