"""Keeping access codes, ticket codes and PINs out of the log, when staff type or scan one in the wrong place."""

import re
from typing import Final

from mesh.messages import _

MISPLACED_SECRET: Final = _("check what you entered: an access code or PIN does not belong there")
_AFTER_KEYWORD: Final = re.compile(r"(?i)((?:\b(?:approve|code|override|scan|sign ?in|ticket)\s)|#).+")
_ACCESS_CODE: Final = re.compile(
    r"""
    (.*\#)?[0-9a-f-]{8,}-[0-9a-tv-z]{10}    # the text of a QR code
    | [0-9a-tv-z]{5}-[0-9a-tv-z]{5}         # as printed
    | (?=.*\d)(?=.*[g-z])[0-9a-tv-z]{10}    # without the dash, unlike a word or a wristband number
    """,
    re.VERBOSE,
)
_CASHIER_PIN: Final = re.compile(r"(?<!\d)(?<!\d-)\d{4,8}(?![\d-])")
_TICKET_CODE: Final = re.compile(r"\S{16,}|(?=.*[\dA-Z])\S{7,}")
_MANAGER_PIN: Final = re.compile(r"\d{8}")
_WRISTBAND_NUMBER: Final = re.compile(r"[0-9a-f-]{4,}")


def without_secrets(line: str) -> str:
    """Return a typed line that is safe to log.

    >>> without_secrets("reissue 3f9a-77c2 cod 7K2M0-XW4Q1")
    'reissue 3f9a-77c2 cod ...'
    """
    return _AFTER_KEYWORD.sub(r"\1...", without_codes(line))


def without_codes(text: str) -> str:
    """Like :func:`without_secrets`, for free text, in which no keyword announces a secret.

    >>> without_codes("ticket refund #12 for 7K2M0-XW4Q1")
    'ticket refund #12 for ...'
    """
    secrets = _find_secrets(text)
    return " ".join("..." if word.lower() in secrets else word for word in text.split())


def without_pins(line: str) -> str:
    """Like :func:`without_secrets`, for an unknown command, in which a long number may be a PIN, and a word a ticket.

    >>> without_pins("aprove 8264")
    'aprove ...'
    >>> without_pins("k7m2x9q4w8z3")
    '...'
    """
    return without_tickets(_CASHIER_PIN.sub("...", without_secrets(line)))


def without_tickets(line: str) -> str:
    """Hide a line that is one long word, as a scanner types it."""
    return "..." if _TICKET_CODE.fullmatch(line.strip()) else line


def safe_error(message: str, line: str) -> str:
    """Return the error message for a typed line, or a general one if it repeats a secret from that line."""
    shown = _alphanumeric(message)
    if any(_alphanumeric(secret) in shown for secret in _find_secrets(line)):
        return MISPLACED_SECRET
    return message


def _find_secrets(line: str) -> set[str]:
    """Return the words, in lower case, that look like an access code or a manager's PIN."""
    words = line.lower().split()
    secrets = set(filter(_ACCESS_CODE.fullmatch, words))
    # Eight digits after a command are an amount or a wristband number. Alone, or after such a number, they are a PIN.
    number_at = next((index for index, word in enumerate(words) if _WRISTBAND_NUMBER.fullmatch(word)), len(words))
    return secrets.union(filter(_MANAGER_PIN.fullmatch, [*words[:1], *words[number_at + 1 :]]))


def _alphanumeric(text: str) -> str:
    return "".join(filter(str.isalnum, text.lower()))
