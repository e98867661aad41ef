"""Ticket codes, and the keyed hashes that stand for them in logs. A code admits its holder, so no message quotes it."""

import hashlib
import re
from typing import Final

TICKET_ID_BYTES: Final = 16
CODE_CHARS_MIN: Final = 7
NUMERIC_CODE_CHARS_MIN: Final = 8
"""For a code without a letter. The till's page takes a shorter one for an amount."""
CODE_CHARS_MAX: Final = 512
_CODE: Final = re.compile(rf"(?=.*[A-Za-z]|.{{{NUMERIC_CODE_CHARS_MIN}}})[!-~]{{{CODE_CHARS_MIN},{CODE_CHARS_MAX}}}")
_NUMBER_BYTES: Final = 4


def is_ticket_code(text: str) -> bool:
    return _CODE.fullmatch(text) is not None


def ticket_id(event_key: bytes, code: str) -> bytes:
    """Hash a code with the event's wristband id key. Case matters."""
    data = code.encode(errors="replace")
    return hashlib.blake2b(data, digest_size=TICKET_ID_BYTES, key=event_key, person=b"tapmesh/ticket/1").digest()


def ticket_number(ticket: bytes) -> str:
    """Return the name of a ticket on screens and in reports. It does not reveal the code.

    >>> ticket_number(bytes(range(16)))
    'T-0001-0203'
    """
    return "T-" + ticket[:_NUMBER_BYTES].hex("-", 2)
