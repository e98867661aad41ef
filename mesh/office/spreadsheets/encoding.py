"""Conversion of a CSV file to UTF-8, from the encodings that spreadsheets save.

Text is passed on as UTF-8, perhaps with a byte order mark. As a string, one emoji would quadruple a large list's size.
"""

import codecs
import io
import re
from typing import Final

from mesh.office.spreadsheets.grid import BadSheet, Note, quoted

_ENCODINGS: Final = ("utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "cp1252")
"""Only one legacy code page: a short list cannot tell two apart, and "Pizza Ø 30" would become "Pizza Ř 30"."""
_SAVE_AGAIN: Final = "save it as 'CSV UTF-8', .xlsx or .ods in the spreadsheet"
_NOT_TEXT: Final = f"the list is not UTF-8 text: {_SAVE_AGAIN}"
_CHUNK_BYTES: Final = 64 * 1024
_ACCENTED_WORD: Final = re.compile(r"[A-Za-z]{0,20}[^\x00-\x7f](?:[A-Za-z]|[^\x00-\x7f]){0,20}")


def recode_list(data: bytes, note: Note) -> bytes:
    """Convert Unicode text or, with a note, Windows-1252 to UTF-8. Raises `BadSheet` for anything else."""
    import chardet  # noqa: PLC0415  It is slow to load, and most commands read no list.

    sample = _sample(data)
    encoding = chardet.detect(sample, include_encodings=_ENCODINGS, compat_names=False)["encoding"] or "utf-8"
    try:
        text = _to_utf_8(data, encoding)
    except UnicodeDecodeError as error:
        raise BadSheet(_NOT_TEXT) from error
    contradicts_mark = encoding == "cp1252" and data.startswith(codecs.BOM_UTF8)
    if contradicts_mark or b"\0" in text.rstrip(b"\0"):
        raise BadSheet(_NOT_TEXT)
    if encoding == "cp1252" and (words := dict.fromkeys(_ACCENTED_WORD.findall(sample.decode(encoding)))):
        note(
            f"The list is not UTF-8 and is read as Windows-1252, which gives {', '.join(map(quoted, [*words][:3]))}; "
            f"if its accents are wrong, {_SAVE_AGAIN}."
        )
    return text


def _sample(data: bytes) -> bytes:
    """Return the part around the first byte that is not ASCII. Given all of a large list, chardet would copy it."""
    first = re.search(rb"[\x80-\xff]", data)
    start = max(0, first.start() - _CHUNK_BYTES) // 4 * 4 if first else 0  # Keep UTF-16 and UTF-32 aligned.
    return data[start : start + 2 * _CHUNK_BYTES]


def _to_utf_8(data: bytes, encoding: str) -> bytes:
    """Convert text, or raise `UnicodeDecodeError`. UTF-8 is only validated, and not copied."""
    chunks = (data[start : start + _CHUNK_BYTES] for start in range(0, len(data), _CHUNK_BYTES))
    is_utf_8, converted = encoding in {"utf-8", "utf-8-sig"}, io.BytesIO()
    converted.writelines(text.encode() for text in codecs.iterdecode(chunks, encoding) if not is_utf_8)
    return data if is_utf_8 else converted.getvalue()
