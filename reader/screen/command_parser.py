"""What staff type, or touch on the page, as commands. Pure. Words in any letter case, amounts as people write them."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from mesh.core.currency import Currency, half_width
from mesh.core.kinds import Operation
from mesh.errors import LocalError
from mesh.views.lists.catalogue import CatalogueView
from mesh.views.register.voucher_number import is_voucher_number, strip_separators
from reader.display.panel_parts import Choice, command_examples
from reader.orders.pricing import parse_order
from reader.tap import events
from reader.tap.commands import Command, NewOrder, VoidLastSale
from reader.tap.venue_views import NO_CURRENCY


def normalise_command(line: str) -> str:
    """One line as every command is written: small ASCII letters, and one space between words."""
    return " ".join(half_width(line).lower().split())


def help_rows(sells: Collection[Choice]) -> list[str]:
    """The answer to `help` where this may be sold: what is typed all night, what a till does now and then, the rest."""
    usual, rare = command_examples(sells)
    return [", ".join(row) for row in ([*usual, "cancel", "void"], rare, ["status", "quit"]) if row]


_FIXED_COMMANDS: Final[Mapping[str, Command]] = {
    "payout": NewOrder(Operation.PAYOUT, 0),
    "pay out": NewOrder(Operation.PAYOUT, 0),
    "issue": NewOrder(Operation.ISSUE, 0),
    "cancel": events.Cancel(),
    "void": VoidLastSale(),
    "cancel-last": VoidLastSale(),
    "cancel last": VoidLastSale(),
    "served": events.Served(),
    "not-served": events.NotServed(),
    "not served": events.NotServed(),
    "cash": events.PayCash(),
    "card": events.PayCard(),
    "wristband": events.PayWristband(),
    "voucher": events.PayVoucher(),
    "charged": events.CardCharged(),
    "not-charged": events.CardNotCharged(),
    "not charged": events.CardNotCharged(),
}


def parse_command(line: str, currency: Currency, prices: CatalogueView | None = None, minute: int = 0) -> Command:
    """One line as typed, at this minute of the day; raises `LocalError` where it cannot be meant."""
    said = normalise_command(line)
    if said in _FIXED_COMMANDS:
        return _FIXED_COMMANDS[said]
    match said.split():
        case ["order", *words] if prices is not None:
            products = parse_order(" ".join(words), prices, currency, minute)
            return NewOrder(Operation.SALE, products.total_minor, products=products)
        case ["sale" | "refund" as word, *amount]:
            return NewOrder(Operation[word.upper()], _amount(amount, currency))
        case ["topup" | "top-up", *amount] | ["top", "up", *amount]:
            return NewOrder(Operation.TOP_UP, _amount(amount, currency))
        case ["issue", *amount]:
            return NewOrder(Operation.ISSUE, _amount(amount, currency, or_nothing=True))
        case ["cash", *amount]:
            return events.PayCash(_amount(amount, currency))
        case ["voucher", *number]:
            return events.PayVoucher(strip_separators("".join(number)))
        case _ if is_voucher_number(strip_separators(said)):
            return events.PayVoucher(strip_separators(said))  # A scanner types the number, and no word before it.
        case ["part", *amount]:
            return events.PayWristband(_amount(amount, currency))
        case _:
            raise LocalError(f"unknown command {line!r}: there are sale 6.50, cancel, void and help")


def _amount(typed: list[str], currency: Currency, *, or_nothing: bool = False) -> int:
    if currency is NO_CURRENCY:
        raise LocalError("this device has no venue document yet: let it meet another device first")
    if not typed:
        raise LocalError(f"type the amount too, like {currency.format(1250)[4:]}")
    amount = currency.parse(" ".join(typed))
    if amount == 0 and not or_nothing:
        raise LocalError("an order is more than nothing")
    return amount
