"""Data formats of the fiscal API: canonical JSON, text, amounts, timestamps and document numbers."""

import base64
import re
import unicodedata
from collections.abc import Mapping, Sequence
from datetime import datetime, tzinfo
from enum import Enum
from typing import Final

import rfc8785

NUMBER_CHARS_MAX: Final = 20
_LOG_BYTES: Final = 5
"""Length of the log id prefix in a document number: eight base32 characters."""
_RECEIPT_DIGITS: Final = 6
_NAME_CHARS_MAX: Final = 4
_TIME_MS_LAST: Final = 253_402_128_000_000
"""30 December 9999. Later times have a five-digit year in some time zones."""
type Json = str | bool | Sequence[Json] | Mapping[str, Json]
"""JSON without numbers. Those are sent as decimal strings, which every serialiser writes identically."""
type JsonObject = Mapping[str, Json]

_REPLACED: Final = str.maketrans({"&": "+", "<": "‹", ">": "›"})


def format_euros(minor: int) -> str:
    """Format cents as euros.

    >>> format_euros(-5)
    '-0.05'
    """
    return f"{'-' if minor < 0 else ''}{abs(minor) // 100}.{abs(minor) % 100:02}"


def format_percentage(rate: int) -> str:
    """Format hundredths of a percent as the shortest decimal.

    >>> format_percentage(550), format_percentage(2000)
    ('5.5', '20')
    """
    return f"{rate // 100}.{rate % 100:02}".rstrip("0").rstrip(".")


def format_timestamp(time_ms: int, zone: tzinfo) -> str:
    """Format a Unix time as 25 characters of ISO 8601, in local time with its UTC offset.

    >>> from datetime import UTC
    >>> format_timestamp(1_783_192_205_999, UTC)
    '2026-07-04T19:10:05+00:00'
    """
    seconds = min(max(time_ms, 0), _TIME_MS_LAST) // 1000
    return datetime.fromtimestamp(seconds, zone).isoformat(timespec="seconds")


def document_number(register: str, log_id: bytes, receipt: int) -> str:
    """Build a unique document number from the register's name, its log id and the printed receipt number.

    Uniqueness comes from the log id. Names may share a prefix or have no ASCII form, and a re-enrolled or restored
    register may restart at receipt 1, but it never continues an old log. The name is shortened to fit.

    >>> document_number("B07 Main stage bar", bytes(16), 412)
    'B07-AAAAAAAA-000412'
    """
    unique = f"{base64.b32encode(log_id[:_LOG_BYTES]).decode('ascii')}-{receipt:0{_RECEIPT_DIGITS}}"
    plain = unicodedata.normalize("NFKD", register).encode("ascii", "ignore").decode("ascii").upper()
    words = re.findall(r"[0-9A-Z]+", plain)
    room = min(_NAME_CHARS_MAX, NUMBER_CHARS_MAX - len(unique) - 1)
    return f"{words[0][:room]}-{unique}" if words and room > 0 else unique


class Base64Alphabet(Enum):
    """Base64 with `+/` (standard) or `-_` (URL-safe): RFC 4648, sections 4 and 5."""

    STANDARD = "standard"
    URL = "url"


def canonical_json(value: Json) -> bytes:
    """Serialise `value` with the JSON Canonicalization Scheme (RFC 8785).

    >>> canonical_json({"b": "é", "a": [True]})
    b'{"a":[true],"b":"\\xc3\\xa9"}'
    """
    return rfc8785.dumps(value)


def encode_base64(data: bytes, alphabet: Base64Alphabet) -> str:
    """Encode `data`, with padding in either alphabet."""
    encode = base64.standard_b64encode if alphabet is Base64Alphabet.STANDARD else base64.urlsafe_b64encode
    return encode(data).decode("ascii")


def sanitise_text(text: str, chars_max: int) -> str:
    """Replace characters that JSON serialisers escape differently, and truncate. The result may be empty.

    `&`, `<`, `>`, control characters and line separators could otherwise hash differently here and at the server.

    >>> sanitise_text("Fish & chips\\u2028 <small>", 16)
    'Fish + chips ‹sm'
    """
    # Drop format characters such as joiners. Other unprintable characters become spaces.
    visible = (char for char in text if unicodedata.category(char) != "Cf")
    spaced = "".join(char if char.isprintable() else " " for char in visible)
    plain = unicodedata.normalize("NFC", " ".join(spaced.split())).translate(_REPLACED)
    return plain[:chars_max].rstrip()
