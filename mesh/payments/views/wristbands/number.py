"""Wristband numbers: short prefixes of wristband ids, which staff use to refer to a lost wristband.

The id is in every log, appears on the screen at every tap, and fits on a receipt. A number printed on the wristband
would need a lookup table on every till, in which one wrong row would give away a guest's money.
"""

from collections.abc import Iterable
from typing import Final

from mesh.errors import LocalError
from mesh.messages import _

DIGITS: Final = 8
"""Hexadecimal digits shown. Among 80,000 wristbands a collision is about 50 % likely; staff then enter more digits."""


class NoSuchWristband(LocalError):
    """The number is malformed, unknown or ambiguous."""


def wristband_number(card: bytes) -> str:
    """Format a wristband id for display, as in ``3f9a-77c2``."""
    digits = card.hex()[:DIGITS]
    return f"{digits[: DIGITS // 2]}-{digits[DIGITS // 2 :]}"


def find_wristband(number: str, cards: Iterable[bytes]) -> bytes:
    """Return the only id in `cards` that matches `number`, ignoring dashes and case, or raise `NoSuchWristband`."""
    digits = number.replace("-", "").lower()
    if len(digits) < DIGITS or set(digits) - set("0123456789abcdef"):
        raise NoSuchWristband(
            _(
                "{number} is not a wristband number, such as 3f9a-77c2. Tap a wristband without an order to see its "
                "number. Nothing was changed"
            ).format(number=repr(number))
        )
    matches = [card for card in cards if card.hex().startswith(digits)]
    if not matches:
        raise NoSuchWristband(
            _(
                "wristband {number} was not found: check the number, or let this device sync. Nothing was changed"
            ).format(number=number)
        )
    if len(matches) > 1:
        numbers = ", ".join(sorted(card.hex() for card in matches))
        raise NoSuchWristband(
            _("{number} matches several wristbands. Enter one in full: {numbers}").format(
                number=number, numbers=numbers
            )
        )
    return matches[0]
