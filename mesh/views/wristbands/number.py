"""The number by which people name a wristband that is not there: the first digits of its card id. Pure.

It is in every log, on the screen whenever a wristband is held to a reader, and fits on a receipt. A number printed on
the wristband would need a list from print to chip on every till, and one wrong line of it gives somebody's money away.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from mesh.errors import LocalError

DIGITS: Final = 8
"""Hexadecimal digits shown. Among 80,000 wristbands two have the same with a chance of about one half: then more are
asked for."""


class NoSuchWristband(LocalError):
    """No wristband is known here by that number, or more than one; nothing was changed."""


def wristband_number(card: bytes) -> str:
    """As it is shown: ``3f9a-77c2``."""
    digits = card.hex()[:DIGITS]
    return f"{digits[: DIGITS // 2]}-{digits[DIGITS // 2 :]}"


def find_wristband(number: str, cards: Iterable[bytes]) -> bytes:
    """The one card that a number names, or :class:`NoSuchWristband`; dashes and capitals do not matter."""
    digits = number.replace("-", "").lower()
    if len(digits) < DIGITS or set(digits) - set("0123456789abcdef"):
        raise NoSuchWristband(
            f"{number!r} is no wristband's number: it looks like 3f9a-77c2, and every reader shows it when a wristband "
            f"is held to it without an order. Nothing was changed"
        )
    found = [card for card in cards if card.hex().startswith(digits)]
    if not found:
        raise NoSuchWristband(
            f"no wristband {number} is known here: check the number, or let this till meet the others. Nothing was "
            f"changed"
        )
    if len(found) > 1:
        numbers = ", ".join(sorted(card.hex() for card in found))
        raise NoSuchWristband(f"{number} is the beginning of several wristbands: give all digits of one, {numbers}")
    return found[0]
