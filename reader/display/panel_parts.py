"""What a screen of a reader is made of. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Final

from mesh.core.currency import Currency


class Light(Enum):
    """The colour of the whole screen, and the shape that says the same."""

    GREEN = "green"
    """A tick in a disc: serve."""
    RED = "red"
    """A cross in an octagon: do not."""
    AMBER = "amber"
    """An exclamation mark in a triangle: somebody has to do something."""
    PLAIN = "plain"
    """No shape: nothing was decided."""


class Sound(Enum):
    """What is heard once, when a panel appears; told apart by rhythm and direction, not by pitch alone."""

    PAID = "paid"
    DECLINED = "declined"
    HOLD_AGAIN = "hold_again"


class Choice(Enum):
    """What staff can do now; the values are the commands as they are typed."""

    SALE = "sale"
    TOP_UP = "topup"
    REFUND = "refund"
    PAYOUT = "payout"
    CORRECT = "correct"
    ISSUE = "issue"
    REISSUE = "reissue"
    VOID = "void"
    CANCEL = "cancel"
    SERVED = "served"
    NOT_SERVED = "not-served"
    CASH = "cash"
    CARD = "card"
    WRISTBAND = "wristband"
    CHARGED = "charged"
    NOT_CHARGED = "not-charged"
    PART = "part"
    VOUCHER = "voucher"
    """The one that is shown, or goes back."""
    VOUCHER_NUMBER = "voucher number"
    RECEIPT = "receipt"


RARE_CHOICES: Final = frozenset({Choice.REFUND, Choice.PAYOUT, Choice.CORRECT, Choice.ISSUE, Choice.REISSUE})
"""What a till does now and then: a screen offers it where it does not stand in the way of selling."""
CASH_ONLY: Final = frozenset(
    {
        *(Choice.SALE, Choice.VOID, Choice.CANCEL, Choice.CASH, Choice.CARD, Choice.CHARGED, Choice.NOT_CHARGED),
        *(Choice.RECEIPT, Choice.VOUCHER, Choice.VOUCHER_NUMBER),
    }
)
"""What can be done without wristbands."""
_EXAMPLES: Final[Mapping[Choice, str]] = {
    Choice.SALE: "sale 6.50",
    Choice.TOP_UP: "topup 20.00",
    Choice.REFUND: "refund 3.00",
    Choice.REISSUE: "reissue 3f9a-77c2",
    Choice.NOT_SERVED: "not served",
    Choice.PART: "part 8.00",
    Choice.VOUCHER_NUMBER: "voucher 6500-...",
}


def command_examples(choices: Iterable[Choice]) -> tuple[list[str], list[str]]:
    """How these are typed, with an example of what goes with each: first the usual ones, then the rare ones."""
    rows: tuple[list[str], list[str]] = ([], [])
    for one in choices:
        rows[one in RARE_CHOICES].append(_EXAMPLES.get(one, one.value))
    return rows


@dataclass(frozen=True, slots=True)
class Panel:
    """Everything on a screen; amounts as :meth:`Currency.format` writes them."""

    light: Light
    title: str
    amount: str = ""
    attendee: str = ""
    staff: str = ""
    choices: tuple[Choice, ...] = ()
    offers: tuple[tuple[str, str], ...] = ()
    """What else staff can do about this wristband: a few words, and the command as it is typed."""
    sheet: str = ""
    """A report or a receipt: lines of text in columns, beside all else."""
    qr: str = ""
    """A QR code as SVG."""
    table: tuple[tuple[str, str, str, str], ...] = ()
    """What a wristband paid last: when (empty where nobody knows), where, how much, and what was left."""
    progress: tuple[int, int] | None = None
    """Of an order that is paid in parts: how much is paid, and of how much, in the minor unit."""
    is_rejection: bool = False
    """What staff asked for was not done."""


@dataclass(frozen=True, slots=True)
class ScreenState:
    """One state of the screen."""

    number: int
    """Counts what has happened. Staff's answer to one number is no answer to the next."""
    panel: Panel
    sound: Sound | None
    """To be heard once for each number."""
    last: str
    """What the newest tap came to, while something else is shown."""
    currency: Currency
    seconds: float | None
    """How much longer this may be shown; None: until something happens."""
