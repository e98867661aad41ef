"""Panels for split payments and for payment methods other than wristbands."""

from __future__ import annotations

from collections.abc import Collection

from mesh.core.currency import Currency
from mesh.messages import _, sentences
from reader.display.panel_parts import Choice, Light, Panel
from reader.display.payment_text import payments_text
from reader.messages import NOT_CHARGED
from reader.orders.order import CheckoutOrder
from reader.payments.handler import PendingPayment
from reader.payments.table import HANDLERS, payment_choices
from reader.payments.wristband import WristbandHandler
from reader.tap.events import OrderSettled
from reader.tap.phases import Armed, AwaitingTerminal, ConfirmingCharge, Idle, Phase


def open_order_panel(
    phase: Phase,
    currency: Currency,
    offered: Collection[str],
    new_orders: tuple[str, ...],
    pending: PendingPayment | None,
) -> Panel | None:
    """Return the steady panel of a declined, partially paid or card order, or None if there is no such order.

    `offered` are the available payment commands; `new_orders` are the commands that may replace a declined order.
    """
    if isinstance(phase, AwaitingTerminal | ConfirmingCharge):
        return _terminal_panel(phase, currency.format(phase.basket.amount_minor))
    basket = phase.unpaid if isinstance(phase, Idle) else phase.basket if isinstance(phase, Armed) else None
    if basket is None or basket.order is None:
        return None
    order, amount = basket.order, currency.format(basket.amount_minor)
    methods = payment_choices(order, offered)
    if pending is not None and pending.is_for(order):
        handler = HANDLERS[pending.request.method]
        others = (choice for choice in methods if choice not in {handler.command, handler.prompt})
        due, choices = currency.format(order.due_minor), (handler.command, *others, Choice.CANCEL)
        return Panel(Light.AMBER, pending.notice.title, due, pending.attendee, pending.staff, choices)
    if isinstance(phase, Armed):
        return _partially_paid(order, amount, currency, (*methods, Choice.CANCEL)) if order.payments else None
    methods += (WristbandHandler.command, Choice.CANCEL, *new_orders)
    if order.payments:
        return _partially_paid(order, amount, currency, methods)
    return Panel(Light.PLAIN, _("NOT PAID"), amount, NOT_CHARGED, _("Have it paid in another way."), methods)


def settled_panel(screen: OrderSettled, currency: Currency) -> Panel:
    order, total = screen.order, currency.format(abs(screen.order.total_minor))
    payments = payments_text(order.payments, currency)
    if order.total_minor < 0 or order.about:
        return Panel(
            Light.GREEN, _("GIVEN BACK"), total, payments, _("Give back {payments}.").format(payments=payments)
        )
    serve = _("Serve {items}.").format(items=order.summary) if order.summary else _("Serve.")
    if screen.change_minor:
        change = currency.format(screen.change_minor)
        staff = sentences(_("Change {change}.").format(change=change), serve)
        return Panel(Light.GREEN, _("PAID"), total, _("Your change: {change}").format(change=change), staff)
    return Panel(Light.GREEN, _("PAID"), total, payments if len(order.payments) > 1 else _("Thank you."), serve)


def unseen_sale_panel(order: CheckoutOrder, currency: Currency) -> Panel:
    """Return the panel for a sale that completed just before a restart, without being displayed."""
    paid = _("Paid before the restart: do not take the money again.")
    if payments := payments_text(order.payments, currency):
        paid = _("Paid before the restart, {payments}: do not take the money again.").format(payments=payments)
    serve = _("Serve {items}, unless that was done.") if order.summary else _("Serve it, unless that was done.")
    total, staff = currency.format(abs(order.total_minor)), sentences(paid, serve.format(items=order.summary))
    return Panel(Light.AMBER, _("PAID: SERVE"), total, _("This is paid."), staff, (Choice.SERVED,))


def _partially_paid(order: CheckoutOrder, amount: str, currency: Currency, choices: tuple[str, ...]) -> Panel:
    payments = payments_text(order.payments, currency)
    progress = (abs(order.total_minor - order.remaining_minor), abs(order.total_minor))
    if order.total_minor < 0:
        attendee, staff = _("One moment, please."), _("{payments} given back.").format(payments=payments)
        return Panel(Light.PLAIN, _("STILL TO GIVE"), amount, attendee, staff, choices, progress=progress)
    attendee, staff = _("Another wristband, or another way to pay."), _("{payments} paid.").format(payments=payments)
    return Panel(
        Light.PLAIN, _("STILL TO PAY"), amount, attendee, staff, choices, progress=progress, asks_for_wristband=True
    )


def _terminal_panel(phase: AwaitingTerminal | ConfirmingCharge, amount: str) -> Panel:
    if isinstance(phase, AwaitingTerminal):
        staff = _("To stop it, cancel on the terminal.")
        return Panel(Light.PLAIN, _("BY CARD"), amount, _("Please use the card terminal."), staff, (Choice.CANCEL,))
    staff = _("Look at the card terminal: does it say that this was paid? It is not asked again.")
    choices = (Choice.CHARGED, Choice.NOT_CHARGED)
    return Panel(Light.AMBER, _("CARD CHARGED?"), amount, _("One moment, please."), staff, choices)
