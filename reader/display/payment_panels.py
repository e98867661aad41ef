"""The panels of an order that something else than one wristband pays. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from mesh.core.currency import Currency
from mesh.entries.sale import PaymentMethod
from reader.display.panel_parts import Choice, Light, Panel
from reader.display.payment_text import payments_text
from reader.orders.intent import Basket
from reader.orders.order import CheckoutOrder
from reader.tap.events import OrderSettled
from reader.tap.phases import Armed, AwaitingTerminal, ConfirmingCharge, Idle, Phase
from reader.tap.state import PendingVoucher

PAYS = (Choice.CASH, Choice.CARD)
_GIVES_BACK: Final[Mapping[PaymentMethod | None, tuple[Choice, ...]]] = {
    None: PAYS,
    PaymentMethod.CASH: (Choice.CASH,),
    PaymentMethod.CARD: (Choice.CARD,),
    PaymentMethod.VOUCHER: (Choice.VOUCHER,),
}
"""By what paid the sale; None: nothing is given back."""


def ways(basket: Basket, takes: Collection[Choice]) -> tuple[Choice, ...]:
    """What else than a wristband may pay this order, of what this device takes."""
    if basket.order is None:
        return ()
    kind = basket.order.refunds_due[0].kind if basket.order.refunds_due else None
    part = (Choice.PART, Choice.VOUCHER_NUMBER) if kind is None and basket.order.remaining_minor > 0 else ()
    return (*(one for one in _GIVES_BACK.get(kind, ()) if one in takes or kind is not None), *part)


def standing(
    phase: Phase,
    currency: Currency,
    takes: Collection[Choice],
    sells: tuple[Choice, ...],
    offered: PendingVoucher | None = None,
) -> Panel | None:
    """Where the register stands with such an order; None where there is none. `sells` may be rung up instead.

    `offered` is the voucher that staff was asked about.
    """
    match phase:
        case (
            Idle(unpaid=Basket(order=CheckoutOrder() as rung) as basket)
            | Armed(basket=Basket(order=CheckoutOrder() as rung) as basket)
        ) if offered is not None and offered.is_for(rung):
            return _worth_more(offered, currency, (*ways(basket, takes), Choice.CANCEL))
        case Idle(unpaid=Basket() as basket):
            return _unpaid(basket, currency, (*ways(basket, takes), Choice.WRISTBAND, Choice.CANCEL, *sells))
        case Armed(basket=Basket(order=CheckoutOrder(payments=paid) as rung) as basket) if paid:
            return _still_to_pay(basket, rung, currency, (*ways(basket, takes), Choice.CANCEL))
        case AwaitingTerminal(basket=basket):
            return _at_terminal(basket, currency)
        case ConfirmingCharge(basket=basket):
            return _ask_terminal(basket, currency)
        case _:
            return None


def settled(screen: OrderSettled, currency: Currency) -> Panel:
    """Paid: what to serve, and the change."""
    rung, total = screen.order, currency.format(abs(screen.order.total_minor))
    how = payments_text(rung.payments, currency)
    if rung.total_minor < 0 or rung.about:
        return Panel(Light.GREEN, "GIVEN BACK", total, how, f"Give back {how}.")
    serve = f"Serve {rung.summary}." if rung.summary else "Serve."
    if screen.change_minor:
        change = currency.format(screen.change_minor)
        return Panel(Light.GREEN, "PAID", total, f"Your change: {change}", f"Change {change}. {serve}")
    return Panel(Light.GREEN, "PAID", total, how if len(rung.payments) > 1 else "Thank you.", serve)


def sold_before(rung: CheckoutOrder, currency: Currency) -> Panel:
    """Nobody saw that it was paid: the power went."""
    paid = payments_text(rung.payments, currency)
    serve = f"Serve {rung.summary}, unless that was done." if rung.summary else "Serve it, unless that was done."
    staff = f"Paid before the restart{f', {paid}' if paid else ''}: do not take the money again. {serve}"
    total = currency.format(abs(rung.total_minor))
    return Panel(Light.AMBER, "PAID: SERVE", total, "This is paid.", staff, (Choice.SERVED,))


def _unpaid(basket: Basket, currency: Currency, choices: tuple[Choice, ...]) -> Panel:
    """No wristband is awaited: staff says what pays it."""
    assert basket.order is not None, "only what was rung up can be paid in another way"
    if basket.order.payments:
        return _still_to_pay(basket, basket.order, currency, choices)
    amount = currency.format(basket.amount_minor)
    return Panel(Light.PLAIN, "NOT PAID", amount, "Nothing was charged.", "Have it paid in another way.", choices)


def _still_to_pay(basket: Basket, rung: CheckoutOrder, currency: Currency, choices: tuple[Choice, ...]) -> Panel:
    """A part is paid, or given back."""
    paid = payments_text(rung.payments, currency)
    gives = rung.total_minor < 0
    return Panel(
        Light.PLAIN,
        "STILL TO GIVE" if gives else "STILL TO PAY",
        currency.format(basket.amount_minor),
        "One moment, please." if gives else "Another wristband, or another way to pay.",
        f"{paid} {'given back' if gives else 'paid'}.",
        choices,
        progress=(abs(sum(part.amount_minor for part in rung.payments)), abs(rung.total_minor)),
    )


def _worth_more(offer: PendingVoucher, currency: Currency, choices: tuple[Choice, ...]) -> Panel:
    """A voucher would lose some of what it is worth."""
    worth, lost = currency.format(offer.value_minor), currency.format(offer.value_minor - offer.due_minor)
    return Panel(
        Light.AMBER,
        "VOUCHER",
        currency.format(offer.due_minor),
        f"Your voucher is worth {worth}. Nothing is given back for the rest.",
        f"The guest would lose {lost}: type 'voucher' to take it all the same, or have it paid in another way.",
        (Choice.VOUCHER, *(one for one in choices if one is not Choice.VOUCHER_NUMBER)),
    )


def _at_terminal(basket: Basket, currency: Currency) -> Panel:
    """The card terminal has the word."""
    return Panel(
        Light.PLAIN,
        "BY CARD",
        currency.format(basket.amount_minor),
        "Please use the card terminal.",
        "To stop it, cancel on the terminal.",
        (Choice.CANCEL,),
    )


def _ask_terminal(basket: Basket, currency: Currency) -> Panel:
    """Only the terminal knows."""
    return Panel(
        Light.AMBER,
        "CARD CHARGED?",
        currency.format(basket.amount_minor),
        "One moment, please.",
        "Look at the card terminal: does it say that this was paid? It is not asked again.",
        (Choice.CHARGED, Choice.NOT_CHARGED),
    )
