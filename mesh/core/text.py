"""Text files as editors save them: UTF-8, with or without a byte order mark, or UTF-16 with one. Pure."""

from __future__ import annotations

import codecs
from typing import Final

_UTF_16 = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


def decode_text(data: bytes) -> str:
    """The text without its mark; raises `UnicodeDecodeError` for anything else.

    >>> decode_text(b'\\xef\\xbb\\xbfzone = "north"')
    'zone = "north"'
    """
    return data.decode("utf-16" if data.startswith(_UTF_16) else "utf-8-sig")


def printable(text: str) -> str:
    """`text` with a space for everything that moves cursors, breaks lines or cannot be seen.

    >>> printable("gone\\x1b[2J")
    'gone [2J'
    """
    return "".join(char if char.isprintable() else " " for char in text)


_FORMULA: Final = ("=", "+", "-", "@", "\t", "\r")
"""What a spreadsheet takes for the beginning of a formula."""


def escape_formula(text: str) -> str:
    """A text of people's own for a list that we write: no spreadsheet takes it for a formula.

    >>> cell("=1+1"), cell("Beer")
    ("'=1+1", 'Beer')
    """
    return f"'{text}" if text.startswith(_FORMULA) else text
