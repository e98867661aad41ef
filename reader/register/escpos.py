"""Encoding of receipts and reports in ESC/POS, the command language of receipt printers.

User-supplied names cannot inject commands: characters outside the code page are transliterated or become "?".
"""

import unicodedata
from collections.abc import Iterable
from typing import Final

from reader.register.receipt import CustomerReceipt, ReceiptRow

PAPER_COLUMNS: Final = 32
"""The width of 58 mm paper. It also fits on 80 mm, so no printer needs a setting."""
_CODE_PAGE: Final = "cp858"
"""Western European letters and the euro sign. Older printers keep PC437 instead, where most accented letters of French
and German have the same codes."""
_REPLACEMENTS: Final = str.maketrans(
    dict(zip("œŒẞłŁđĐı‘’‚“”„‐–—•", "oe OE SS l L d D i ' ' ' \" \" \" - - - *".split(), strict=True))
)
"""Characters that Unicode normalisation does not decompose."""
_ZERO_WIDTH: Final = frozenset({"Mn", "Me", "Cf"})
"""The Unicode categories of accents and joiners. A control character is not dropped, but shown as "?"."""

_INITIALISE: Final = b"\x1b@"
_SINGLE_BYTE_MODE: Final = b"\x1c."
"""Without this, many printers read two accented letters as one Chinese character."""
_USE_CODE_PAGE: Final = b"\x1bt\x13"
_BOLD: Final = b"\x1bE\x01"
_NOT_BOLD: Final = b"\x1bE\x00"
_CENTRE: Final = b"\x1ba\x01"
_LEFT: Final = b"\x1ba\x00"
_QR_MODEL_2: Final = b"\x1d(k\x04\x001A2\x00"
_QR_DOTS: Final = b"\x1d(k\x03\x001C\x05"
"""5 dots a module: a link of 400 bytes takes 345 of the 384 dots of narrow paper."""
_QR_CORRECTION_L: Final = b"\x1d(k\x03\x001E0"
_QR_PRINT: Final = b"\x1d(k\x03\x001Q0"
_FEED: Final = b"\x1bd\x03"
"""3 rows, for printers without a cutter: there the receipt is torn off above the print head."""
_CUT: Final = b"\x1dVB\x00"
_OPEN_DRAWER: Final = b"\x1bp\x00\x19\xfa"
"""Pin 2 of the drawer's socket, on for 50 ms and off for 500 ms."""


def encode_receipt(receipt: CustomerReceipt) -> bytes:
    return encode_report(receipt.rows(PAPER_COLUMNS, transliterate))


def encode_report(rows: Iterable[ReceiptRow], qr_text: str = "") -> bytes:
    """Encode rows that are already transliterated and an optional QR code, and cut the paper."""
    parts = [_INITIALISE, _SINGLE_BYTE_MODE, _USE_CODE_PAGE]
    for row in rows:
        text = row.text.encode(_CODE_PAGE) + b"\n"
        parts.append(_BOLD + text + _NOT_BOLD if row.bold else text)
    code = _CENTRE + _qr(qr_text) + _LEFT if qr_text else b""
    return b"".join([*parts, code, _FEED, _CUT])


def encode_drawer_kick() -> bytes:
    return _INITIALISE + _OPEN_DRAWER


def transliterate(text: str) -> str:
    """Convert text to characters that the printer has, each taking one byte and one column.

    >>> transliterate("Bœuf à 5 €, Żywiec, 寿司")
    'Boeuf à 5 €, Zywiec, ??'
    """
    return "".join(map(_letter, unicodedata.normalize("NFC", text)))


def _letter(character: str) -> str:
    if _is_printable(character):
        return character
    parts = unicodedata.normalize("NFKD", character.translate(_REPLACEMENTS))
    # Drop zero-width accents and joiners, and keep the base letter.
    letters = [part for part in parts if unicodedata.category(part) not in _ZERO_WIDTH]
    return "".join(letters) if all(map(_is_printable, letters)) else "?"


def _is_printable(character: str) -> bool:
    return character.isprintable() and bool(character.encode(_CODE_PAGE, errors="ignore"))


def _qr(text: str) -> bytes:
    content = text.encode()
    store = b"\x1d(k" + (len(content) + 3).to_bytes(2, "little") + b"1P0" + content
    return _QR_MODEL_2 + _QR_DOTS + _QR_CORRECTION_L + store + _QR_PRINT
