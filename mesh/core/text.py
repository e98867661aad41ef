"""Decoding of text files, and escaping, measuring and formatting of text for people."""

import codecs
import difflib
import re
import unicodedata
from collections.abc import Collection, Sequence
from typing import Final

LINE_CHARS: Final = 100
_UTF_16: Final = {codecs.BOM_UTF16_LE: "utf-16-le", codecs.BOM_UTF16_BE: "utf-16-be"}
_LINES: Final = {
    "utf-8": re.compile(rb"([^\n]*)\n"),
    "utf-16-le": re.compile(rb"((?:..)*?)\n\0", re.DOTALL),
    "utf-16-be": re.compile(rb"((?:..)*?)\0\n", re.DOTALL),
}
_UTF_8_START: Final = re.compile(rb"\xef\xbb|[\x01-\x7f]{2}")


def decode_text(data: bytes, errors: str = "strict") -> str:
    """Decode UTF-8 with an optional byte order mark, or UTF-16 with one. `errors` is as for `bytes.decode`.

    >>> decode_text(b'\\xef\\xbb\\xbfzone = "north"')
    'zone = "north"'
    """
    return _decode(data, _UTF_16.get(data[:2], "utf-8"), errors)


def _decode(data: bytes, encoding: str, errors: str) -> str:
    return data.decode(encoding, errors).removeprefix("\N{BYTE ORDER MARK}")


class LineDecoder:
    """Splits a stream into stripped lines, in the encodings of :func:`decode_text`. Invalid bytes are replaced.

    Several files may follow each other in a pipe, so any line may begin with a byte order mark. UTF-16 continues until
    a line begins like UTF-8. Lines are truncated to `bytes_max`, an even number.
    """

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max, self._buffer, self._encoding = bytes_max, b"", "utf-8"

    def feed(self, data: bytes) -> list[str]:
        """Return the lines that `data` completes."""
        buffer, start, lines = self._buffer + data, 0, []
        while line := _LINES[self._detect(buffer[start : start + 2])].match(buffer, start):
            lines.append(self._text(line[1]))
            start = line.end()
        excess = max(0, len(buffer) - start - self._bytes_max)
        kept = start + self._bytes_max
        self._buffer = buffer[start:kept] + buffer[kept + excess // 2 * 2 :]  # Keep UTF-16 aligned.
        return lines

    def finish(self) -> list[str]:
        """Return the last line, if the stream ended without a newline."""
        rest, self._buffer = self._buffer, b""
        return [self._text(rest)] if rest else []

    def _detect(self, start: bytes) -> str:
        self._encoding = "utf-8" if _UTF_8_START.match(start) else _UTF_16.get(start, self._encoding)
        return self._encoding

    def _text(self, line: bytes) -> str:
        return _decode(line[: self._bytes_max], self._encoding, "replace").strip()


def printable(text: str) -> str:
    """Replace control characters and other unprintable characters with spaces.

    >>> printable("gone\\x1b[2J")
    'gone [2J'
    """
    return "".join(char if char.isprintable() else " " for char in text)


def display_width(text: str) -> int:
    """Count columns: two for East Asian characters and emoji, none for accents and joiners."""
    if text.isascii():
        return len(text)
    return sum(
        0
        if unicodedata.category(char) in {"Mn", "Me", "Cf"}
        else 1 + (unicodedata.east_asian_width(char) in {"W", "F"})
        for char in text
    )


def format_count(number: int, singular: str, plural: str = "") -> str:
    """Return a number with its noun.

    >>> format_count(1, "device"), format_count(1200, "entry", "entries")
    ('1 device', '1,200 entries')
    """
    return f"{number:,} {singular if number == 1 else plural or singular + 's'}"


def format_list(items: Sequence[str], shown_max: int, *, separator: str = ", ") -> str:
    """Join the first `shown_max` items, and count the others, as in "Bar A, Bar B and 3 more"."""
    more = len(items) - shown_max
    return separator.join(items[:shown_max]) + (f" and {more} more" if more > 0 else "")


def suggest_name(name: str, known: Collection[str], heading: str) -> str:
    """Suggest the closest known name, or list them all under `heading` if none is close."""
    close = difflib.get_close_matches(name, known, n=1)
    return f"did you mean {close[0]!r}?" if close else f"{heading}: {', '.join(known)}"
