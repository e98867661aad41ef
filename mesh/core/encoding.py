"""Decoding of text files and piped commands: UTF-8, unless a byte order mark says UTF-16. Nothing is guessed."""

import re
from typing import Final

import webencodings

_LINES: Final = {
    "utf-8": re.compile(rb"([^\n]*)\n"),
    "utf-16le": re.compile(rb"((?:..)*?)\n\0", re.DOTALL),
    "utf-16be": re.compile(rb"((?:..)*?)\0\n", re.DOTALL),
}
_UTF_8_START: Final = re.compile(rb"\xef\xbb|[\x01-\x7f]{2}")


def decode_text(data: bytes, errors: str = "strict") -> str:
    """Decode UTF-8 with an optional byte order mark, or UTF-16 with one. `errors` is as for `bytes.decode`.

    >>> decode_text(b'\\xef\\xbb\\xbfzone = "north"')
    'zone = "north"'
    """
    return _decode(data, "utf-8", errors)[0]


def _decode(data: bytes, unmarked: str, errors: str) -> tuple[str, str]:
    """Return the text and its encoding, which is `unmarked` if it has no byte order mark."""
    text, encoding = webencodings.decode(data, unmarked, errors)
    return text, encoding.name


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
        self._encoding = "utf-8" if _UTF_8_START.match(start) else _decode(start, self._encoding, "replace")[1]
        return self._encoding

    def _text(self, line: bytes) -> str:
        return _decode(line[: self._bytes_max], self._encoding, "replace")[0].strip()
