"""The sender of a command. A register has one checkout, but each of its screens has its own order and cashier."""

from dataclasses import dataclass
from typing import Final

from reader.register import state

CONSOLE: Final = state.CONSOLE
"""The screen of typed commands. Every page shows their results as its own."""


@dataclass(frozen=True, slots=True)
class Origin:
    screen: str = CONSOLE
    order_id: bytes = b""
    """The id that the page gave to its new order (:mod:`reader.orders.order_id`)."""
    amends: bytes = b""
    """The id of the unpaid order that the new one extends."""


TYPED: Final = Origin()


def screen_name(tablet: int, browser_id: str) -> str:
    """Name a screen. The tablet's number is authenticated, so one tablet cannot pose as another's screen."""
    return f"{tablet}/{browser_id}"


def is_on_tablet(tablet: int, screen: str) -> bool:
    return screen.startswith(screen_name(tablet, ""))
