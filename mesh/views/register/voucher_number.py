"""The number on a paper voucher: what it is worth, a serial, and a MAC by which every register knows it offline. Pure.

Twenty digits, printed in groups of four; docs/spec/voucher.md is normative::

    worth(4) serial(10) mac(6)          6500-0482-9301-6529-5926

Whoever sells has the key, so a register could make vouchers too: they are worth as much as the trust in those who sell.
"""

from __future__ import annotations

import hmac
import re
from typing import Final

from mesh.errors import LocalError

VOUCHER_DIGITS: Final = 20
SERIAL_DIGITS: Final = 10
MAC_DIGITS: Final = 6
KEY_DOMAIN: Final = b"tapmesh/voucher-key/1"
_MANTISSA_MAX: Final = 999
"""Before the zeros that follow."""
_GROUP: Final = 4


class BadVoucherValue(LocalError):
    """No voucher can be worth this."""


def make_voucher_number(card_mac_key: bytes, worth_minor: int, serial: int) -> str:
    """The digits of one voucher; raises :class:`BadVoucherValue`."""
    vouched_for = f"{_value_digits(worth_minor)}{serial:0{SERIAL_DIGITS}}"
    return vouched_for + _mac(card_mac_key, vouched_for)


def voucher_value(card_mac_key: bytes, number: str) -> int | None:
    """What a voucher is worth, in the minor unit; None where nobody who has the key made this number."""
    if not is_voucher_number(number):
        return None
    vouched_for, mac = number[:-MAC_DIGITS], number[-MAC_DIGITS:]
    if not hmac.compare_digest(_mac(card_mac_key, vouched_for), mac):
        return None
    return int(number[:3] + "0" * int(number[3]))


def is_voucher_number(number: str) -> bool:
    """Whether these are as many digits as a voucher has."""
    return len(number) == VOUCHER_DIGITS and number.isascii() and number.isdecimal()


def group_digits(number: str) -> str:
    """As it is printed, which no spreadsheet takes for an amount.

    >>> grouped("65000482930165295926")
    '6500-0482-9301-6529-5926'
    """
    return "-".join(number[at : at + _GROUP] for at in range(0, len(number), _GROUP))


def strip_separators(typed: str) -> str:
    """What somebody typed, or a scanner, without what stands between the digits.

    >>> ungrouped("6500-0482 9301")
    '650004829301'
    """
    return re.sub(r"[\s-]", "", typed)


def _value_digits(worth_minor: int) -> str:
    """Three digits, and how many zeros follow them."""
    worth, zeros = worth_minor, 0
    while worth > _MANTISSA_MAX and not worth % 10:
        worth, zeros = worth // 10, zeros + 1
    if not 0 < worth <= _MANTISSA_MAX:
        raise BadVoucherValue(
            "no voucher can be worth that: it is more than nothing, and has at most three digits before the zeros at "
            "its end, like 12.50 or 120.00. No voucher was made"
        )
    return f"{worth:03}{zeros}"


def _mac(card_mac_key: bytes, vouched_for: str) -> str:
    key = hmac.digest(card_mac_key, KEY_DOMAIN, "sha256")
    digest = hmac.digest(key, vouched_for.encode(), "sha256")
    return f"{int.from_bytes(digest[:8], 'big') % 10**MAC_DIGITS:0{MAC_DIGITS}}"
