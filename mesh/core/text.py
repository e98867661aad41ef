"""Decoding of text files, and escaping of untrusted text for terminals and spreadsheets."""

from __future__ import annotations

import codecs
import csv
from collections.abc import Iterable, Sequence
from io import StringIO
from typing import Final

_UTF_16 = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


def decode_text(data: bytes) -> str:
    """Decode UTF-8 with an optional byte order mark, or UTF-16 with one. Raises `UnicodeDecodeError` otherwise.

    >>> decode_text(b'\\xef\\xbb\\xbfzone = "north"')
    'zone = "north"'
    """
    return data.decode("utf-16" if data.startswith(_UTF_16) else "utf-8-sig")


def printable(text: str) -> str:
    """Replace control characters and other unprintable characters with spaces.

    >>> printable("gone\\x1b[2J")
    'gone [2J'
    """
    return "".join(char if char.isprintable() else " " for char in text)


_FORMULA_PREFIXES: Final = ("=", "+", "-", "@", "\t", "\r")


def escape_formula(text: str) -> str:
    """Escape user text for a CSV cell, so that spreadsheets do not evaluate it as a formula.

    >>> escape_formula("=1+1"), escape_formula("Beer")
    ("'=1+1", 'Beer')
    """
    return f"'{text}" if text.startswith(_FORMULA_PREFIXES) else text


def encode_csv(rows: Iterable[Sequence[object]]) -> bytes:
    """Encode a table as UTF-8 with a byte order mark, without which spreadsheets guess the wrong encoding."""
    buffer = StringIO(newline="")
    csv.writer(buffer).writerows(rows)
    return buffer.getvalue().encode("utf-8-sig")
