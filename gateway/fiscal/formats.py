"""How the fiscal API writes amounts, percentages, times and document numbers: always as text. Pure."""

from __future__ import annotations

import base64
import re
import unicodedata
from datetime import datetime, tzinfo
from typing import Final

NUMBER_CHARS_MAX: Final = 20
_LOG_BYTES: Final = 5
"""Of a log's id: eight characters in base32."""
_RECEIPT_DIGITS: Final = 6
_NAME_CHARS_MAX: Final = 4
_TIME_MS_LAST: Final = 253_402_128_000_000
"""30 December 9999: a later time has no four digits for its year in some zone."""


def format_euros(minor: int) -> str:
    """Cents as euros.

    >>> amount(-5)
    '-0.05'
    """
    return f"{'-' if minor < 0 else ''}{abs(minor) // 100}.{abs(minor) % 100:02}"


def format_percentage(rate: int) -> str:
    """Hundredths of a percent as the shortest decimal.

    >>> percentage(550), percentage(2000)
    ('5.5', '20')
    """
    return f"{rate // 100}.{rate % 100:02}".rstrip("0").rstrip(".")


def format_timestamp(time_ms: int, zone: tzinfo) -> str:
    """A time since 1970 as 25 characters: by the venue's clocks, with their distance from UTC.

    >>> from datetime import UTC
    >>> stamp(1_783_192_205_999, UTC)
    '2026-07-04T19:10:05+00:00'
    """
    seconds = min(max(time_ms, 0), _TIME_MS_LAST) // 1000
    return datetime.fromtimestamp(seconds, zone).isoformat(timespec="seconds")


def document_number(register: str, log_id: bytes, receipt: int) -> str:
    """A receipt's number for the API: the register's short name, the log it is in, and its number on paper.

    Names are no help to tell registers apart: two may begin alike, or be in a script that has no capitals here. A
    register that was enrolled anew, or restored from a backup, may count from 1 again. It never continues an old log,
    so the log's id keeps the numbers apart. The name gives way where the number is long.

    >>> document_number("B07 Main stage bar", bytes(16), 412)
    'B07-AAAAAAAA-000412'
    """
    unique = f"{base64.b32encode(log_id[:_LOG_BYTES]).decode('ascii')}-{receipt:0{_RECEIPT_DIGITS}}"
    plain = unicodedata.normalize("NFKD", register).encode("ascii", "ignore").decode("ascii").upper()
    words = re.findall(r"[0-9A-Z]+", plain)
    room = min(_NAME_CHARS_MAX, NUMBER_CHARS_MAX - len(unique) - 1)
    return f"{words[0][:room]}-{unique}" if words and room > 0 else unique
