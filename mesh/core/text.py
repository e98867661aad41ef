"""Decoding of text files, and escaping of untrusted text for terminals."""

from __future__ import annotations

import codecs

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
