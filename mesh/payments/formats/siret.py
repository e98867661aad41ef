"""French business identifiers: SIREN (a company), SIRET (one of its establishments) and the VAT number.

The parsers accept numbers as people type them, grouped by spaces, dots or dashes, and return only the significant
characters.
"""

import re
from typing import Final

from mesh.errors import LocalError

SIREN_DIGITS: Final = 9
SIRET_DIGITS: Final = 14
_LA_POSTE: Final = "356000000"
"""La Poste has too many establishments for Luhn's check. The digits of their SIRETs add up to a multiple of 5."""


class BadBusinessNumber(LocalError):
    """A SIREN, SIRET or VAT number is malformed or fails its check."""


def parse_siren(text: str) -> str:
    """Return a SIREN's nine digits, or raise :class:`BadBusinessNumber`.

    >>> parse_siren("123 456 782")
    '123456782'
    """
    siren = _digits(text, "SIREN", SIREN_DIGITS)
    if not _passes_luhn(siren):
        raise _mistyped(text, "SIREN")
    return siren


def parse_siret(text: str) -> str:
    """Return a SIRET's fourteen digits, which begin with the SIREN, or raise :class:`BadBusinessNumber`.

    >>> parse_siret("123 456 782 00010")
    '12345678200010'
    """
    siret = _digits(text, "SIRET", SIRET_DIGITS)
    is_post_office = siret.startswith(_LA_POSTE) and sum(map(int, siret)) % 5 == 0
    if not _passes_luhn(siret[:SIREN_DIGITS]) or not (_passes_luhn(siret) or is_post_office):
        raise _mistyped(text, "SIRET")
    return siret


def parse_vat_number(text: str) -> str:
    """Return a French VAT number, which ends with the SIREN, or raise :class:`BadBusinessNumber`.

    >>> parse_vat_number("fr 11 123 456 782")
    'FR11123456782'
    """
    number = _strip_separators(text).upper()
    if not re.fullmatch(r"FR[0-9A-Z]{2}[0-9]{9}", number):
        raise BadBusinessNumber(f"{text!r} is not a French VAT number: expected FR, 2 characters and the 9-digit SIREN")
    key, siren = number[2:4], number[4:]
    # Keys with letters are rare and follow another rule, so only their SIREN is checked.
    if not _passes_luhn(siren) or (key.isdecimal() and int(key) != (12 + 3 * int(siren)) % 97):
        raise _mistyped(text, "VAT number")
    return number


def _strip_separators(text: str) -> str:
    return re.sub(r"[\s.-]", "", text)


def _digits(text: str, name: str, length: int) -> str:
    digits = _strip_separators(text)
    if not re.fullmatch(f"[0-9]{{{length}}}", digits):
        raise BadBusinessNumber(f"{text!r} is not a valid {name}: expected {length} digits")
    return digits


def _passes_luhn(digits: str) -> bool:
    weighted = (int(digit) * (1 + position % 2) for position, digit in enumerate(reversed(digits)))
    return sum(value // 10 + value % 10 for value in weighted) % 10 == 0


def _mistyped(text: str, name: str) -> BadBusinessNumber:
    return BadBusinessNumber(f"{text!r} is not a valid {name}: its check digit does not match, so a digit is mistyped")
