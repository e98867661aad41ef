"""Detection of a CSV file's text encoding.

Text is passed on as UTF-8, perhaps with a byte order mark. As a string, one emoji would quadruple a large list's size.
"""

import codecs
import io
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Final

from mesh.office.spreadsheets.grid import BadSheet, Grid, Note, Row, quoted

_SAVE_AGAIN: Final = "save it as 'CSV UTF-8', .xlsx or .ods in the spreadsheet"
_CODE_PAGES: Final = {"Windows-1252": "cp1252", "Mac Roman": "mac_roman", "Windows-1250": "cp1250"}
"""The legacy encodings of Excel's CSV formats, most usual first."""
_SIGNS: Final = frozenset("€£¥°½¼¾®™×–—‘’“”„«»…´\u00a0")
"""Symbols that names and prices do contain."""
_MISREAD_BOM: Final = codecs.BOM_UTF8.decode("cp1252")
_WINDOWS_BYTES: Final = {
    ord(char): byte for byte in range(128, 160) for char in bytes([byte]).decode("cp1252", "ignore")
}
_CHUNK_BYTES: Final = 64 * 1024
_ACCENTED_WORD: Final = re.compile(r"[A-Za-z]{0,20}[^\x00-\x7f](?:[A-Za-z]|[^\x00-\x7f]){0,20}")
_UTF_8_SEQUENCE: Final = re.compile(rb"\xc3[\x80-\xbf]|\xe2[\x80\x82][\x80-\xbf]")
"""An accented Latin letter, a punctuation mark or a currency sign."""
_NON_LATIN_WORD: Final = re.compile(rb"[\x80-\xff]{4}")


def decode_list(data: bytes, note: Note) -> str:
    return recode_list(data, note).decode("utf-8-sig")


def recode_list(data: bytes, note: Note) -> bytes:
    """Convert Unicode text or, with a note, a legacy code page to UTF-8. Raises `BadSheet` for anything else."""
    try:
        text = _to_utf_8(data, _unicode_encoding(data))
    except UnicodeDecodeError as error:
        if error.encoding != "utf-8" or b"\0" in data or data.startswith(b"%PDF") or _NON_LATIN_WORD.search(data):
            raise BadSheet(f"the list is not UTF-8 text: {_SAVE_AGAIN}") from error
        if data.startswith(codecs.BOM_UTF8) or _UTF_8_SEQUENCE.search(data):
            line = next(n for n, one in enumerate(data.splitlines(), 1) if one.decode(errors="ignore").encode() != one)
            raise BadSheet(f"line {line} is not UTF-8 text, unlike the rest of the list: retype its accents") from error
        return _to_utf_8(data, _guess_code_page(data, note))
    if b"\0" in text.rstrip(b"\0"):
        raise BadSheet(f"the list is not UTF-8 text: {_SAVE_AGAIN}")
    return text


def repair_accents(text: bytes, note: Note) -> bytes:
    """Restore UTF-8 text that a spreadsheet opened as Windows-1252 and saved again, such as `CrÃªpe`."""
    if any(sign.encode() in text for sign in ("Ã", "Â", "â€", "â‚¬")):
        with suppress(UnicodeError):
            repaired = _to_utf_8(b"".join(chunk.encode("cp1252") for chunk in _decode(text, "utf-8-sig")), "utf-8")
            example = _example(_sample(repaired).decode(errors="ignore"))
            note(f"The list's accents were garbled by a wrong encoding and are restored, as in {example}.")
            return repaired
    return text


def repair_grid(grid: Grid, note: Note) -> Grid:
    """Restore a table whose byte order mark shows that UTF-8 was opened as Windows-1252, or raise `BadSheet`."""
    if not (grid.rows and grid.rows[0][1][0].startswith(_MISREAD_BOM)):
        return grid

    def repair(row: Row) -> Row:
        line, cells = row
        try:
            return line, [cell.translate(_WINDOWS_BYTES).encode("latin-1").decode("utf-8-sig") for cell in cells]
        except UnicodeError as error:
            remedy = "open the CSV file again, and choose the character set UTF-8"
            raise BadSheet(f"{grid.place(line)}: the spreadsheet used the wrong encoding: {remedy}") from error

    rows = list(map(repair, grid.rows))
    _, header = rows[0]
    header[0] = re.sub(r'^"([^"]*)"$', r"\1", header[0])  # The mark also hid the opening quotation mark.
    note("The spreadsheet opened the list with the wrong encoding; its accents are restored.")
    return replace(grid, rows=rows, more=map(repair, grid.more))


def _unicode_encoding(data: bytes) -> str:
    if data.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)):
        return "utf-32"
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return "utf-16"
    # Without a byte order mark, UTF-16 is recognised by the zero bytes of its separators and digits.
    even, odd = data[:4096:2].count(0), data[1:4096:2].count(0)
    if abs(even - odd) > min(len(data), 4096) // 8:
        return "utf-16-be" if even > odd else "utf-16-le"
    return "utf-8"


def _decode(data: bytes, encoding: str) -> Iterator[str]:
    chunks = (data[start : start + _CHUNK_BYTES] for start in range(0, len(data), _CHUNK_BYTES))
    return codecs.iterdecode(chunks, encoding)


def _to_utf_8(data: bytes, encoding: str) -> bytes:
    """Convert text, or raise `UnicodeDecodeError`. UTF-8 is only validated, and not copied."""
    converted = io.BytesIO()
    converted.writelines(chunk.encode() for chunk in _decode(data, encoding) if encoding != "utf-8")
    return data if encoding == "utf-8" else converted.getvalue()


def _guess_code_page(data: bytes, note: Note) -> str:
    texts, used, sample = {}, bytes(set(data)), _sample(data)
    for name, codec in _CODE_PAGES.items():
        with suppress(UnicodeDecodeError):
            used.decode(codec)
            texts[name] = sample.decode(codec)
    has_mac_line_ends = b"\r" in data and b"\n" not in data
    name = min(texts, key=lambda name: (_oddities(texts[name]), has_mac_line_ends and name != "Mac Roman"))
    note(
        f"The list is not UTF-8 and is read as {name}, which gives {_example(texts[name])}; "
        f"if its accents are wrong, {_SAVE_AGAIN}."
    )
    return _CODE_PAGES[name]


def _oddities(text: str) -> int:
    """Count the signs of a wrong code page: rare symbols, lone capitals, and capitals or symbols inside words."""
    count = 0
    for word in _ACCENTED_WORD.findall(text)[:200]:
        for before, char, after in zip(f" {word}", word, f"{word[1:]} ", strict=False):
            if char.isupper() and not char.isascii():
                count += before.islower() or not (before.isalpha() or after.isalpha())
                count += before.isupper() and after.islower()
            elif char in _SIGNS:
                count += before.isalpha() and after.isalpha() and char not in "’´–\u00a0"
            else:
                count += char in "ƒπıﬁﬂ" or not (char.isascii() or char.islower())
    return count


def _sample(data: bytes) -> bytes:
    """Return the part that begins with the first accented word."""
    first = re.search(rb"[\x80-\xff]", data)
    start = max(0, first.start() - 20) if first else 0
    return data[start : start + _CHUNK_BYTES]


def _example(text: str) -> str:
    return ", ".join(map(quoted, list(dict.fromkeys(_ACCENTED_WORD.findall(text)))[:3]))
