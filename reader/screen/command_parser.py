"""What staff type, or touch on the page, as commands. Pure. Words in any letter case, amounts as people write them."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from mesh.core.currency import Currency, half_width
from mesh.core.kinds import Operation
from mesh.errors import LocalError
from mesh.views.lists.catalogue import CatalogueView
from mesh.views.register.voucher_number import is_number, ungrouped
from reader.display.panel_parts import Choice, typed
from reader.orders.pricing import priced
from reader.tap.commands import Command, Ring, TakeBackLast
from reader.tap.events import (
    Cancel,
    CardCharged,
    CardNotCharged,
    NotServed,
    PayCard,
    PayCash,
    PayVoucher,
    PayWristband,
    Served,
)
from reader.tap.venue_views import NO_CURRENCY


def plain(line: str) -> str:
    """One line as every command is written: small ASCII letters, and one space between words."""
    return " ".join(half_width(line).lower().split())


def commands(sells: Collection[Choice]) -> list[str]:
    """The answer to `help` where this may be sold: what is typed all night, what a till does now and then, the rest."""
    usual, rare = typed(sells)
    return [", ".join(row) for row in ([*usual, "cancel", "void"], rare, ["status", "quit"]) if row]


_SAID: Final[Mapping[str, Command]] = {
    "payout": Ring(Operation.PAYOUT, 0),
    "pay out": Ring(Operation.PAYOUT, 0),
    "issue": Ring(Operation.ISSUE, 0),
    "cancel": Cancel(),
    "void": TakeBackLast(),
    "cancel-last": TakeBackLast(),
    "cancel last": TakeBackLast(),
    "served": Served(),
    "not-served": NotServed(),
    "not served": NotServed(),
    "cash": PayCash(),
    "card": PayCard(),
    "wristband": PayWristband(),
    "voucher": PayVoucher(),
    "charged": CardCharged(),
    "not-charged": CardNotCharged(),
    "not charged": CardNotCharged(),
}


def parse_command(line: str, currency: Currency, prices: CatalogueView | None = None, minute: int = 0) -> Command:
    """One line as typed, at this minute of the day; raises `LocalError` where it cannot be meant."""
    said = plain(line)
    if said in _SAID:
        return _SAID[said]
    match said.split():
        case ["order", *words] if prices is not None:
            products = priced(" ".join(words), prices, currency, minute)
            return Ring(Operation.SALE, products.total_minor, products=products)
        case ["sale" | "refund" as word, *amount]:
            return Ring(Operation[word.upper()], _amount(amount, currency))
        case ["topup" | "top-up", *amount] | ["top", "up", *amount]:
            return Ring(Operation.TOP_UP, _amount(amount, currency))
        case ["issue", *amount]:
            return Ring(Operation.ISSUE, _amount(amount, currency, or_nothing=True))
        case ["cash", *amount]:
            return PayCash(_amount(amount, currency))
        case ["voucher", *number]:
            return PayVoucher(ungrouped("".join(number)))
        case _ if is_number(ungrouped(said)):
            return PayVoucher(ungrouped(said))  # A scanner types the number, and no word before it.
        case ["part", *amount]:
            return PayWristband(_amount(amount, currency))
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
