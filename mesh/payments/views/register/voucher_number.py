"""Paper voucher numbers, which include their value and a MAC so that any register can verify them offline.

A number has twenty digits, printed in groups of four (docs/spec/voucher.md is normative)::

    value(4) serial(10) mac(6)          6500-0482-9301-6529-5926

Every selling device has the MAC key, so a compromised register can forge vouchers.
"""

import hmac
import re
from typing import Final

from mesh.errors import LocalError

VOUCHER_DIGITS: Final = 20
SERIAL_DIGITS: Final = 10
MAC_DIGITS: Final = 6
KEY_DOMAIN: Final = b"tapmesh/voucher-key/1"
_MANTISSA_MAX: Final = 999
_GROUP: Final = 4


class BadVoucherValue(LocalError):
    """The value cannot be encoded in a voucher number."""


def make_voucher_number(card_mac_key: bytes, worth_minor: int, serial: int) -> str:
    """Return a voucher's twenty digits, or raise :class:`BadVoucherValue`."""
    payload = f"{_value_digits(worth_minor)}{serial:0{SERIAL_DIGITS}}"
    return payload + _mac(card_mac_key, payload)


def voucher_value(card_mac_key: bytes, number: str) -> int | None:
    """Return a voucher's value in minor units, or None if the number is malformed or its MAC is wrong."""
    if not is_voucher_number(number):
        return None
    payload, mac = number[:-MAC_DIGITS], number[-MAC_DIGITS:]
    if not hmac.compare_digest(_mac(card_mac_key, payload), mac):
        return None
    return int(number[:3] + "0" * int(number[3]))


def is_voucher_number(number: str) -> bool:
    """Return True for exactly twenty ASCII digits. The MAC is not checked."""
    return len(number) == VOUCHER_DIGITS and number.isascii() and number.isdecimal()


def group_digits(number: str) -> str:
    """Insert dashes for printing. They also keep spreadsheets from treating the digits as a number.

    >>> group_digits("65000482930165295926")
    '6500-0482-9301-6529-5926'
    """
    return "-".join(number[start : start + _GROUP] for start in range(0, len(number), _GROUP))


def strip_separators(typed: str) -> str:
    """Remove spaces and dashes from typed or scanned input.

    >>> strip_separators("6500-0482 9301")
    '650004829301'
    """
    return re.sub(r"[\s-]", "", typed)


def _value_digits(value_minor: int) -> str:
    """Encode a value as a three-digit mantissa and a one-digit decimal exponent."""
    mantissa, zeros = value_minor, 0
    while mantissa > _MANTISSA_MAX and not mantissa % 10:
        mantissa, zeros = mantissa // 10, zeros + 1
    if not 0 < mantissa <= _MANTISSA_MAX:
        raise BadVoucherValue(
            "invalid voucher value: it must be positive, with at most three significant digits, "
            "like 12.50 or 120.00. No voucher was made"
        )
    return f"{mantissa:03}{zeros}"


def _mac(card_mac_key: bytes, payload: str) -> str:
    key = hmac.digest(card_mac_key, KEY_DOMAIN, "sha256")
    digest = hmac.digest(key, payload.encode(), "sha256")
    return f"{int.from_bytes(digest[:8], 'big') % 10**MAC_DIGITS:0{MAC_DIGITS}}"
