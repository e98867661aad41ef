"""Parser for the order and payment commands that staff type, or that the page sends for a button."""

import re
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from typing import Final

from mesh.core.kinds import Operation
from mesh.errors import LocalError
from mesh.messages import _
from mesh.payments.entries.adjustment import CreditReason
from mesh.payments.formats.currency import Currency, half_width
from mesh.payments.views.lists.catalogue import CatalogueView
from reader.orders.pricing import parse_order
from reader.payments.handler import Pay
from reader.payments.table import HANDLERS, HANDLERS_BY_COMMAND
from reader.secret_input import without_pins
from reader.tap import events
from reader.tap.commands import Command, NewOrder, VoidLastSale
from reader.tap.venue_views import NO_CURRENCY


def normalise_command(line: str) -> str:
    """Convert to half-width lower case, with single spaces between words."""
    return " ".join(half_width(line).lower().split())


_FIXED_COMMANDS: Final[Mapping[str, Command]] = {
    "payout": NewOrder(Operation.PAYOUT, 0),
    "pay out": NewOrder(Operation.PAYOUT, 0),
    "issue": NewOrder(Operation.ISSUE, 0),
    "cancel": events.Cancel(),
    "abandon": events.Cancel(abandons_refund=True),
    "void": VoidLastSale(),
    "cancel-last": VoidLastSale(),
    "cancel last": VoidLastSale(),
    "served": events.Served(),
    "not-served": events.NotServed(),
    "not served": events.NotServed(),
    "kept": events.Served(),
    "not-kept": events.NotServed(),
    "not kept": events.NotServed(),
    **{command: Pay(handler.method) for command, handler in HANDLERS_BY_COMMAND.items()},
    "charged": events.CardCharged(),
    "not-charged": events.CardNotCharged(),
    "not charged": events.CardNotCharged(),
}
_CREDIT_REASONS: Final = {reason.name.lower(): reason for reason in CreditReason}
_CORRECTION: Final = re.compile(r"void top[ -]?up|correct top[ -]?up(?P<amount>(?: .*)?)")


def parse_correction(line: str, currency: Currency) -> int | None:
    """Return the amount to which a line corrects the last top-up: 0 for a void, and None for any other command."""
    if (command := _CORRECTION.fullmatch(normalise_command(line))) is None:
        return None
    return 0 if command["amount"] is None else _parse_amount(command["amount"].split(), currency, allow_zero=True)


def parse_command(
    line: str,
    currency: Currency,
    prices: CatalogueView | None = None,
    minute: int | None = 0,
    *,
    is_fiscal: bool = False,
    names: Sequence[str] = (),
    sold_out: Collection[int] = (),
) -> Command:
    """Parse a line entered at this minute of the day (None for usual prices). Raise `LocalError` if it is invalid."""
    normalised = normalise_command(line)
    if normalised in _FIXED_COMMANDS:
        return _FIXED_COMMANDS[normalised]
    match normalised.split():
        case ["order", *words] if prices is not None:
            products = parse_order(
                " ".join(words), prices, currency, minute, is_fiscal=is_fiscal, names=names, sold_out=sold_out
            )
            return NewOrder(Operation.SALE, products.total_minor, products=products)
        case ["refund", *amount, "crew", "queue"]:
            return NewOrder(Operation.REFUND, _parse_amount(amount, currency), reason=CreditReason.CREW, is_queue=True)
        case ["refund", *amount, reason] if reason in _CREDIT_REASONS:
            return NewOrder(Operation.REFUND, _parse_amount(amount, currency), reason=_CREDIT_REASONS[reason])
        case ["sale" | "refund" as word, *amount]:
            return NewOrder(Operation[word.upper()], _parse_amount(amount, currency))
        case ["topup" | "top-up", *amount] | ["top", "up", *amount]:
            return NewOrder(Operation.TOP_UP, _parse_amount(amount, currency))
        case ["issue", *amount]:
            return NewOrder(Operation.ISSUE, _parse_amount(amount, currency, allow_zero=True))
        case words:
            for handler in HANDLERS.values():
                if (payment := handler.parse(words, partial(_parse_amount, currency=currency))) is not None:
                    return payment
            raise LocalError(_("unknown command {line}: type 'help' for a list").format(line=repr(without_pins(line))))


def _parse_amount(typed: list[str], currency: Currency, *, allow_zero: bool = False) -> int:
    if currency is NO_CURRENCY:
        raise LocalError(_("this device has no venue configuration yet: connect it to another device first"))
    if not typed:
        raise LocalError(_("enter an amount, like {example}").format(example=currency.format(1250)[4:]))
    amount = currency.parse(" ".join(typed))
    if amount == 0 and not allow_zero:
        raise LocalError(_("the amount must be more than zero"))
    return amount
