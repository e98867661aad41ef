"""The data model of a reader's screen, shared by the web page and the terminal view."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import Enum, StrEnum
from typing import Final

from mesh.core.kinds import Operation, Role
from mesh.payments.formats.currency import Currency
from mesh.replication.backlog import Backlog
from reader.payments.abilities import Abilities
from reader.payments.table import FLOAT, HANDLERS


class Light(Enum):
    """The screen's colour. Each colour also has a shape, so that meaning never depends on colour alone."""

    GREEN = "green"
    """A tick in a disc: serve."""
    RED = "red"
    """A cross in an octagon: do not serve."""
    AMBER = "amber"
    """An exclamation mark in a triangle: action is needed."""
    PLAIN = "plain"
    """No shape: neutral information."""


class Sound(Enum):
    """The sound played once when a panel appears. Sounds differ in rhythm as well as pitch."""

    PAID = "paid"
    DECLINED = "declined"
    HOLD_AGAIN = "hold_again"


class Choice(StrEnum):
    """Commands that a panel can offer, as typed. Payment commands come from :mod:`reader.payments.table`."""

    SALE = "sale"
    TOP_UP = "topup"
    REFUND = "refund"
    PAYOUT = "payout"
    CORRECT = "correct"
    ISSUE = "issue"
    REISSUE = "reissue"
    VOID = "void"
    CANCEL = "cancel"
    ABANDON = "abandon"
    SERVED = "served"
    NOT_SERVED = "not-served"
    CHARGED = "charged"
    NOT_CHARGED = "not-charged"
    RECEIPT = "receipt"


RARE_CHOICES: Final = frozenset({Choice.REFUND, Choice.PAYOUT, Choice.CORRECT, Choice.ISSUE, Choice.REISSUE})
"""Occasional till commands, which screens keep out of the way of selling."""
_OPERATION_BY_CHOICE: Final[Mapping[Choice, Operation]] = {
    Choice.TOP_UP: Operation.TOP_UP,
    Choice.REFUND: Operation.REFUND,
    Choice.PAYOUT: Operation.PAYOUT,
    Choice.CORRECT: Operation.REISSUE,
    Choice.ISSUE: Operation.ISSUE,
    Choice.REISSUE: Operation.REISSUE,
}
"""The orders that only a tap can complete."""
_EXAMPLES: Final[Mapping[str, str]] = {
    Choice.SALE: "sale 6.50",
    Choice.TOP_UP: "topup 20.00",
    Choice.REFUND: "refund 3.00",
    Choice.REISSUE: "reissue 3f9a-77c2",
    Choice.NOT_SERVED: "not served",
    FLOAT: "float 100",
    **{handler.prompt: handler.prompt_example for handler in HANDLERS.values() if handler.prompt},
}


def order_choices(abilities: Abilities) -> tuple[Choice, ...]:
    """Return the orders that staff may start at this register."""
    taps = tuple(choice for choice, operation in _OPERATION_BY_CHOICE.items() if abilities.can_start(operation))
    return (Choice.SALE, *taps) if Role.READER in abilities.roles else taps


def command_examples(choices: Iterable[str]) -> tuple[list[str], list[str]]:
    """Return an example of how to type each choice, as two lists: common and rare commands."""
    rows: tuple[list[str], list[str]] = ([], [])
    for choice in choices:
        rows[choice in RARE_CHOICES].append(_EXAMPLES.get(choice, str(choice)))
    return rows


@dataclass(frozen=True, slots=True)
class Panel:
    """The contents of a screen. `attendee` is the text for the guest; `amount` is from :meth:`Currency.format`."""

    light: Light
    title: str
    amount: str = ""
    attendee: str = ""
    staff: str = ""
    choices: tuple[str, ...] = ()
    offers: tuple[tuple[str, str], ...] = ()
    """Extra buttons for this wristband, as pairs of label and command."""
    sheet: str = ""
    """A preformatted, already translated report."""
    qr: str = ""
    """A QR code as SVG."""
    table: tuple[tuple[str, str, str, str], ...] = ()
    """Recent transactions: time (empty if unknown), device, amount and resulting balance."""
    progress: tuple[int, int] | None = None
    """For a split payment, the paid and total amounts in minor units."""
    is_rejection: bool = False
    """True if the panel reports that a command was not carried out."""
    cash_minor: int | None = None
    """The waiting amount in cash, if rounding changes it."""
    pin_prompt: tuple[str, str] | None = None
    """The command that takes the PIN which a page should ask for, and the title of the keypad."""
    receipt: str = ""
    """A preformatted, already translated receipt, which fills the screen so that the guest can photograph it."""
    breakdown: tuple[tuple[str, str], ...] = ()
    """The labelled parts of `amount`, without the currency."""
    abandon_label: str = ""
    """What the choice `abandon` would do, with the amount."""


@dataclass(frozen=True, slots=True)
class CheckoutStatus:
    """The payment in progress, as far as one screen needs to know it besides the panel."""

    is_own: bool = True
    """False if the panel is about another screen's order."""
    open_order: bytes = b""
    """The id of the order that awaits payment (:mod:`reader.orders.order_id`)."""
    paid_order: bytes = b""
    """The id of the order that the panel reports as paid."""
    cash_due_minor: int | None = None
    """The amount due in cash, negative if the guest gets it. None if cash cannot settle the order."""
    change_minor: int | None = None
    """The change of this screen's latest order. None if it has opened none since the reader started."""
    has_top_up_receipt: bool = False
    """True if the register's latest payment is a top-up of this screen."""


@dataclass(frozen=True, slots=True)
class NightStatus:
    """The reader's night, which an idle screen shows (:mod:`reader.display.night_text`)."""

    label: str = ""
    hint: str = ""
    step: tuple[str, str] | None = None
    """The label and command of the likely next step."""
    opening: str = ""
    """The label of the command `open`; empty while the night is open."""
    staying: str = ""
    """The label of the alternative to `opening`."""


@dataclass(frozen=True, slots=True)
class ScreenState:
    number: int
    """Sequence number. A page's command is valid only for the number that it was displaying."""
    panel: Panel
    sound: Sound | None
    """Played once per sequence number."""
    last: str
    """The result of the previous tap, once another panel has replaced it."""
    currency: Currency
    seconds: float | None
    """Remaining display time, or None for a steady panel."""
    backlog: Backlog | None = None
    """The progress of catching up, while this device is far behind."""
    checkout: CheckoutStatus = CheckoutStatus()
    night: NightStatus = NightStatus()
