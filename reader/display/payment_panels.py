"""Panels for split payments and for payment methods other than wristbands."""

from typing import Final

from mesh.messages import _, sentences, with_full_stop
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.formats.currency import Currency
from mesh.values import replace
from reader.display import prompts
from reader.display.panel_parts import Choice, Light, Panel
from reader.display.payment_text import (
    cash_text,
    hand_over_text,
    has_goods,
    payments_text,
    payments_total_text,
    serve_text,
    sync_text,
)
from reader.messages import NOT_CHARGED
from reader.orders.intent import Basket
from reader.orders.operations import OPERATIONS, PAYS_GUEST, TOP_UPS
from reader.orders.order import CheckoutOrder
from reader.payments.abilities import Abilities
from reader.payments.handler import PendingPayment
from reader.payments.table import HANDLERS, payment_choices
from reader.payments.top_up_voids import CARD_REFUND_DUE
from reader.payments.top_ups import ARM_AGAIN, CASH_OR_CARD, TAP_CONFIRMS
from reader.payments.voucher import is_limited_to_goods
from reader.tap.cancellation import WayOut, is_started_refund, way_out
from reader.tap.events import OrderSettled
from reader.tap.phases import Armed, AwaitingTerminal, ConfirmingCharge, Idle, Phase

_PAYMENTS_LISTED_MAX: Final = 3


def open_order_panel(
    phase: Phase,
    currency: Currency,
    abilities: Abilities,
    new_orders: tuple[str, ...],
    pending: PendingPayment | None,
) -> Panel | None:
    """Return the steady panel of a declined, partially paid or card order, or None if there is no such order.

    `new_orders` are the commands that may replace a declined order.
    """
    if isinstance(phase, AwaitingTerminal | ConfirmingCharge):
        return _terminal_panel(phase, currency.format(phase.basket.amount_minor))
    basket = phase.unpaid if isinstance(phase, Idle) else phase.basket if isinstance(phase, Armed) else None
    if basket is None:
        return None
    order = basket.order
    if order is not None and pending is not None and pending.is_for(order):
        handler, methods = HANDLERS[pending.request.method], payment_choices(basket, abilities)
        others = (choice for choice in methods if choice not in {handler.command, handler.prompt})
        due, choices = currency.format(order.due_minor), (handler.command, *others, Choice.CANCEL)
        return Panel(Light.AMBER, pending.notice.title, due, pending.attendee, pending.staff, choices)
    is_armed = isinstance(phase, Armed)
    is_declined = not is_armed and not basket.asks_method
    ways_to_pay = payment_choices(basket, abilities, is_armed=is_armed)
    label = "" if order is None else _abandon_label(order, currency, has_choices=bool(ways_to_pay))
    cancel = () if is_started_refund(order) else (Choice.CANCEL,)
    ways_out = (Choice.ABANDON,) if label else cancel
    choices = (*ways_to_pay, *ways_out, *(new_orders if is_declined else ()))
    if basket.is_paid_by_card:
        panel = _paid_top_up(basket, abilities, is_armed=is_armed)
    elif order is not None and order.is_card_refund:
        text = CARD_REFUND_DUE.staff.format(amount=currency.format(basket.amount_minor), choose=CARD_REFUND_DUE.choose)
        panel = Panel(Light.AMBER, _("REFUND TO CARD"), attendee=_("Please have your card ready."), staff=text)
    elif order is not None and order.payments:
        panel = _partially_paid(basket, order, currency, abilities, is_armed=is_armed)
    elif is_armed:
        return None
    else:
        panel = _unpaid(basket, currency, abilities)
    # Below a progress bar there is room for only one sentence.
    shortened = "" if panel.progress and basket.cash_minor is not None else panel.staff
    amount, staff = currency.format(basket.amount_minor), with_cash_text(shortened, basket, currency)
    return replace(
        panel, amount=amount, staff=staff, choices=choices, cash_minor=basket.cash_minor, abandon_label=label
    )


def _abandon_label(order: CheckoutOrder, currency: Currency, *, has_choices: bool) -> str:
    """Name the way out of a started refund. Empty if it needs none: handing over cash or a voucher cannot fail."""
    if has_choices and order.required_method in {PaymentMethod.CASH, PaymentMethod.VOUCHER}:
        return ""
    due = currency.format(abs(order.due_minor))
    match way_out(order):
        case WayOut.CREDIT_ACCOUNT:
            return _("Credit {amount} to account").format(amount=due)
        case WayOut.TAKE_BACK:
            return _("Cancel, take back {amount}").format(amount=payments_total_text(order.payments, currency))
        case WayOut.OTHER_METHOD:
            return _("Refund {amount} another way").format(amount=due)
        case WayOut.OWE:
            return _("Refund {amount} later").format(amount=due)
        case _:
            return ""


def with_sync_warning(result: Panel, order: CheckoutOrder | None, currency: Currency) -> Panel:
    """Withhold the green light from a refund of which a part has reached an account, but not its wristband."""
    if not (warning := sync_text(order, currency)):
        return result
    attendee = _("Please visit a till to update your wristband.")
    staff = sentences(result.staff, warning)
    return replace(result, light=Light.AMBER, title=_("SYNC AT A TILL"), attendee=attendee, staff=staff)


def give_back_text(basket: Basket, currency: Currency, abilities: Abilities) -> str:
    """Say in brief how an amount goes to the guest. Empty if staff may choose, or if it goes onto a wristband."""
    method = None if basket.order is None else basket.order.required_method
    if method is not None:
        amount = currency.format(basket.amount_minor)
        return prompts.method_prompt(HANDLERS[method].refund_instruction, method, amount, abilities)
    return prompts.over_limit(basket, abilities)


def with_cash_text(staff: str, basket: Basket, currency: Currency) -> str:
    """Add the basket's rounded amount, if any, to a text for staff."""
    if basket.cash_minor is None:
        return staff
    return sentences(staff and with_full_stop(staff), cash_text(basket.cash_minor, currency))


def settled_panel(screen: OrderSettled, currency: Currency) -> Panel:
    order, payments, serve = screen.order, _brief_payments(screen.order, currency), serve_text(screen.order)
    if order.total_minor < 0:
        title, attendee = _("REFUNDED"), payments
        staff = sentences(_give_back_text(order, currency), serve if has_goods(order) else "")
    elif order.about:
        title, attendee = _("REPAID") if payments else _("DONE"), payments
        staff = "" if screen.change_minor else _("Nothing to hand over.")
    else:
        title, attendee, staff = _("PAID"), payments if len(order.payments) > 1 else _("Thank you."), serve
    if order.total_minor > 0 and screen.change_minor:
        change = currency.format(screen.change_minor)
        attendee = _("Your change: {change}").format(change=change)
        staff = sentences(_("Change {change}.").format(change=change), staff)
    return Panel(Light.GREEN, title, currency.format(abs(order.total_minor + order.rounding_minor)), attendee, staff)


def _brief_payments(order: CheckoutOrder, currency: Currency) -> str:
    """List an order's payments, or state their total if the list would not fit on a small display."""
    if len(order.payments) <= _PAYMENTS_LISTED_MAX:
        return payments_text(order.payments, currency)
    return payments_total_text(order.payments, currency)


def _give_back_text(order: CheckoutOrder, currency: Currency) -> str:
    """Ask staff to hand over the last payment if it is cash. Everything else has been given back already."""
    is_cash = order.payments[-1].kind is PaymentMethod.CASH
    done, to_do = (order.payments[:-1], order.payments[-1:]) if is_cash else (order.payments, ())
    texts = ((_("Refund {payments}."), to_do), (_("Refunded: {payments}."), done))
    return sentences(*(text.format(payments=payments_text(paid, currency)) for text, paid in texts if paid))


def unseen_sale_panel(order: CheckoutOrder, currency: Currency) -> Panel:
    """Return the panel for a sale or refund that completed just before a restart, without being displayed."""
    total, choices = currency.format(abs(order.total_minor + order.rounding_minor)), (Choice.SERVED,)
    if order.total_minor < 0:
        staff = sentences(_("Refunded before the restart."), hand_over_text(order, currency))
        return Panel(Light.AMBER, _("REFUNDED"), total, _("You will get this amount back."), staff, choices)
    paid = _("Paid before the restart: do not charge again.")
    if payments := payments_text(order.payments, currency):
        paid = _("Paid before the restart ({payments}): do not charge again.").format(payments=payments)
    if order.about:
        staff = sentences(paid if payments else "", _("Nothing to hand over."))
        return Panel(Light.AMBER, _("ALREADY DONE"), total, _("Already completed."), staff, choices)
    staff = sentences(paid, serve_text(order, may_be_served=True))
    return Panel(Light.AMBER, _("PAID: SERVE"), total, _("Already paid."), staff, choices)


def _unpaid(basket: Basket, currency: Currency, abilities: Abilities) -> Panel:
    if basket.operation in PAYS_GUEST:
        title = OPERATIONS[basket.operation].waiting_title
        staff = sentences(_("Not refunded yet."), give_back_text(basket, currency, abilities))
        return Panel(Light.PLAIN, title, "", _("One moment, please."), staff)
    if basket.asks_method:
        return Panel(Light.PLAIN, basket.info.waiting_title, attendee=_("Please pay."), staff=CASH_OR_CARD.staff)
    staff = _("Take another payment.")
    if basket.operation in TOP_UPS:
        staff = _("Try the card again, or take cash and {choose}.").format(choose=ARM_AGAIN)
        staff = staff if abilities.can_tap(basket.operation) else prompts.RECONNECT
    return Panel(Light.PLAIN, _("NOT PAID"), attendee=NOT_CHARGED, staff=staff)


def _paid_top_up(basket: Basket, abilities: Abilities, *, is_armed: bool) -> Panel:
    title, staff = OPERATIONS[basket.operation].waiting_title, _("Paid by card: take no cash.")
    if is_armed:
        attendee = _("Tap your wristband.")
        return Panel(Light.PLAIN, title, attendee=attendee, staff=sentences(_("Tap a wristband."), staff))
    staff = _("Paid by card, but not on a wristband yet: {choose}, or cancel and refund the card.")
    staff = staff.format(choose=ARM_AGAIN) if abilities.can_tap(basket.operation) else prompts.RECONNECT
    return Panel(Light.AMBER, title, attendee=_("One moment, please."), staff=staff)


def _partially_paid(
    basket: Basket, order: CheckoutOrder, currency: Currency, abilities: Abilities, *, is_armed: bool
) -> Panel:
    payments, limit = _brief_payments(order, currency), prompts.over_limit(basket, abilities)
    progress = (abs(order.total_minor - order.remaining_minor), abs(order.total_minor))
    by_tap = is_armed and basket.refund_method is None and abilities.can_tap(basket.operation) and not limit
    if order.total_minor < 0:
        staff = give_back_text(basket, currency, abilities) or _("Refunded: {payments}.").format(payments=payments)
        if by_tap and order.required_method is PaymentMethod.WRISTBAND:
            staff = _("Tap the wristband that paid.")  # Or staff would take the only button for the next step.
        attendee: str = _("Tap your wristband.") if by_tap else _("One moment, please.")
        return Panel(Light.PLAIN, _("STILL TO REFUND"), "", attendee, staff, progress=progress)
    split, last = prompts.split_prompt(basket, currency, abilities), order.payments[-1]
    attendee = (split or _("Tap another wristband, or pay another way.")) if by_tap else _("Please pay.")
    staff = limit or _("Paid so far: {payments}.").format(payments=payments)
    if by_tap and last.card and abilities.terms and last.amount_minor == abilities.terms.per_tap_cap_minor:
        paid, total = map(currency.format, progress)
        attendee = split or _("Tap again to pay the rest.")
        staff = _("Tap again: {paid} of {total} paid.").format(paid=paid, total=total)
    elif is_limited_to_goods(order):
        attendee = staff = _("Vouchers cover goods only.")
    return Panel(Light.PLAIN, _("STILL TO PAY"), "", attendee, staff, progress=progress)


def _terminal_panel(phase: AwaitingTerminal | ConfirmingCharge, amount: str) -> Panel:
    pays_guest = phase.basket.operation in PAYS_GUEST
    if isinstance(phase, AwaitingTerminal):
        title, staff = (
            _("REFUND TO CARD") if pays_guest else _("BY CARD"),
            _("To stop the payment, cancel it on the terminal."),
        )
        return Panel(Light.PLAIN, title, amount, _("Please use the card terminal."), staff, (Choice.CANCEL,))
    if pays_guest:
        title = _("CARD REFUNDED?")
        question = _("Check the card terminal. Was the refund approved?")
    else:
        title = _("CARD CHARGED?")
        question = _("Check the card terminal. Was the payment approved?")
    asking = sentences(question, "" if phase.tap_confirms_since_us is None else TAP_CONFIRMS)
    return Panel(Light.AMBER, title, amount, _("One moment, please."), asking, (Choice.CHARGED, Choice.NOT_CHARGED))
