"""Screens as console lines and JSON events.

A message about money says what happened, what that means for the money, and what to do next.
"""

from typing import Final

from mesh.core.kinds import Operation
from mesh.messages import _, join, sentences, with_console_text, with_full_stop
from mesh.payments.formats.currency import Currency
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.standing import TapRef
from mesh.shell.system.output import Json
from reader.display import assistance, balance_text, payment_text, prompts
from reader.display.correction_text import correction_prompt, correction_result
from reader.display.notices import TAP_NOTICES, in_context, operation_variant
from reader.orders.intent import Basket, Intent
from reader.orders.operations import (
    BALANCE_SYNC,
    OPERATIONS,
    SHOWS_NUMBER,
    TICKET_CREDIT,
    TOP_UP_VOID,
    Handover,
    OperationInfo,
    operation_info,
)
from reader.payments.abilities import ALL_ABILITIES, Abilities
from reader.payments.top_ups import RETURN_CASH, is_paid_in_cash
from reader.tap import events
from reader.tap.cancellation import is_started_refund
from reader.tap.events import Amber, Balance, CommandRejected, Green, PreviousOrder, Red, Screen, TapNotice
from reader.wristbands.authorisation import DeclineReason

_GREEN_INSTRUCTIONS: Final = {
    Operation.PAYOUT: ": hand over this amount in cash",
    Operation.VOID: ": refunded to the wristband",
}
_ASK_FOR_TAP: Final = frozenset({TapNotice.ARMED, TapNotice.STILL_ARMED, TapNotice.VOID_ARMED, TapNotice.TAKE_AWAY})
_ROUNDED_NOTICES: Final = frozenset(
    {TapNotice.ARMED, TapNotice.STILL_ARMED, TapNotice.VOID_ARMED, TapNotice.PAID_BEFORE_RESTART}
)
"""The tap notices after which cash may change hands."""


def format_line(screen: Screen, currency: Currency, abilities: Abilities = ALL_ABILITIES) -> str:
    match screen:
        case Green(intent=intent) if result := correction_result(screen, currency, abilities.cash_increment):
            done = f"{'ALREADY DONE: ' * screen.already_paid}{_tap_result(intent, currency)}"
            return f"GREEN  {done}; {_balance_text(screen, currency)}. {result}"
        case Green(intent=intent, already_paid=True):
            before = "ALREADY PAID, serve" if is_served(intent) else "ALREADY DONE"
            return f"GREEN  {before}: {_tap_result(intent, currency)}; {_balance_text(screen, currency)}"
        case Green(intent=intent, ms=milliseconds):
            done = _tap_result(intent, currency, _GREEN_INSTRUCTIONS.get(intent.operation, ""))
            return f"GREEN  {done}; {_balance_text(screen, currency)}  [{milliseconds:.0f} ms]"
        case events.OrderSettled():
            return payment_text.settled_line(screen, currency)
        case Red(card=card, account=account, refusal=refusal):
            detail = refusal.detail and f"  [{refusal.detail}]"
            return f"RED    {decline_text(screen, abilities)}{detail}{assistance.text(card, account, currency)}"
        case Amber() | CommandRejected():
            return f"AMBER  {notice_text(screen, currency, abilities)}"
        case Balance(card=card, balance_minor=balance, account=account):
            statement = balance_text.text(card, account, currency)
            return f"       balance {currency.format(balance)}{statement}"


def _balance_text(screen: Green, currency: Currency) -> str:
    intent = screen.intent
    number = f"  (wristband {wristband_number(intent.card)})" if intent.operation in SHOWS_NUMBER else ""
    unsynced = payment_text.sync_text(intent.order, currency)
    notes = filter(None, (*remainder_notes(screen, currency), unsynced, screen.warning))
    return "  ".join([f"balance {currency.format(screen.balance_minor)}{number}", *notes])


def remainder_notes(screen: Green, currency: Currency) -> list[str]:
    """Say why a payout has left a balance, or that the chip shows less than the account."""
    notes = (
        (_("{amount} stays as a crew allowance."), screen.remainder.allowance_minor),
        (_("Up to {amount} more can be paid out after a sync."), screen.remainder.unsynced_minor),
        (_("The wristband shows {amount} too little: a till can sync it."), screen.remainder.shortfall_minor),
    )
    return [note.format(amount=currency.format(minor)) for note, minor in notes if minor]


def is_served(intent: Intent) -> bool:
    """Return True if the guest gets goods for this tap."""
    return intent.info.handover is Handover.GOODS


def _tap_result(intent: Intent, currency: Currency, instruction: str = "") -> str:
    order = order_text(intent, currency)
    if intent.cash_minor is not None:
        verb = "hand over" if intent.operation is Operation.PAYOUT and instruction else "rounded to"
        return f"{order}: {verb} {currency.format(intent.cash_minor)} in cash"
    return f"{order}, paid by card" if intent.is_paid_by_card else order + instruction


def fields(screen: Screen) -> tuple[str, dict[str, Json]]:
    """Return the JSON event name and fields. Ids are hexadecimal, and amounts are in minor units."""
    match screen:
        case Green(intent=intent, balance_minor=balance, ms=milliseconds, already_paid=already):
            return "green", {
                **order_fields(intent),
                "card": intent.card.hex(),
                **({"wristband": wristband_number(intent.card)} if intent.operation in SHOWS_NUMBER else {}),
                "balance_minor": balance,
                "ms": round(milliseconds, 3),
                "already": already,
                **({"method": "card"} if intent.is_paid_by_card else {}),
                **({"method": "ticket"} if intent.credit else {}),
                **({"warning": screen.warning} if screen.warning else {}),
            }
        case events.OrderSettled():
            return "paid", payment_text.settled_fields(screen)
        case Red(card=card, basket=order, refusal=refusal, account=account):
            order_data = order_fields(order) if order else {}
            number = {"wristband": wristband_number(card)} if card else {}
            # A failed balance enquiry is not a declined tap, so it has its own event name.
            return "red" if order else "objection", {
                "reason": refusal.reason.value,
                "staff": refusal.staff,
                "attendee": refusal.attendee,
                **({"detail": refusal.detail} if refusal.detail else {}),
                "card": card.hex(),
                **number,
                **order_data,
                **assistance.fields(card, account),
                "taps": [tap_fields(tap) for tap in refusal.taps],
            }
        case Amber(notice=notice, previous=previous):
            return "amber", {"notice": notice.value, **order_fields(screen), **_previous_order_fields(previous)}
        case CommandRejected(reason=reason, previous=previous):
            return "refused", {"reason": reason, **_previous_order_fields(previous)}
        case Balance(card=card, seq=seq, balance_minor=balance, account=account):
            return "balance", {
                "card": card.hex(),
                "seq": seq,
                "balance_minor": balance,
                **balance_text.fields(card, account),
            }


def tap_fields(tap: TapRef) -> dict[str, Json]:
    return {
        "log_id": tap.log_id.hex(),
        "seq": tap.seq,
        "tap_id": tap.tap_id.hex(),
        "operation": OPERATIONS[tap.operation].name,
        "amount_minor": tap.amount_minor,
    }


def notice_text(screen: Amber | CommandRejected, currency: Currency, abilities: Abilities = ALL_ABILITIES) -> str:
    """Return a notice's staff text, followed by what became of the previous order."""
    if isinstance(screen, CommandRejected):
        return sentences(with_full_stop(screen.reason), previous_order_text(screen.previous, currency))
    if screen.notice not in TAP_NOTICES:
        return payment_text.notice_text(screen, currency, abilities)
    return in_context(_tap_notice_text(screen, currency, abilities), screen, abilities)


def _tap_notice_text(screen: Amber, currency: Currency, abilities: Abilities) -> str:
    notice, previous, order = screen.notice, screen.previous, order_text(screen, currency)
    text: str = TAP_NOTICES[notice].staff.format(order=order)
    if notice is TapNotice.NOT_WITHOUT_WRISTBAND and screen.note and not screen.is_ticket:  # Staff must answer first.
        text = _("Tap the wristband again before you return any money: it may already have the {order}.")
        return sentences(text.format(order=order), screen.note)
    if notice is TapNotice.NOT_WITHOUT_WRISTBAND and is_started_refund(screen.order):  # No other guest can be served.
        text = _("Tap the wristband again before you return any more money: it may already have the {order}.")
        return text.format(order=order)
    variant = operation_variant(
        notice, screen.operation, order, is_refund=screen.is_refund, is_void=screen.info is TOP_UP_VOID
    )
    if previous.unfinished is not None and previous.unfinished.tap_id == screen.tap_id:
        text, previous = _cancelled_torn_tap_text(order), PreviousOrder()
    elif notice is TapNotice.NOT_THE_ONE_THAT_PAID and screen.info is BALANCE_SYNC and screen.basket is not None:
        variant = screen.basket.note
    elif notice in _ASK_FOR_TAP and screen.basket is not None:
        basket = screen.basket
        if basket.corrects is not None:
            variant = join(": ", (order, correction_prompt(basket, currency)))
        elif basket.operation is Operation.VOID and basket.order is None:
            variant = sentences(with_full_stop(order), prompts.CANCELLATION)
        elif basket.info is BALANCE_SYNC and not basket.note:
            variant = _("Sync balance: tap the same wristband again, or cancel.")
        how = prompts.split_prompt(basket, currency, abilities) or prompts.top_up_method(basket, abilities)
        variant = _prompt_without_tap(order, basket, currency, abilities) or sentences(variant or text, how)
    if notice is TapNotice.CANCELLED and screen.is_paid_by_card:
        text = _("{order} cancelled. The card was charged: refund it on the card terminal.").format(order=order)
    elif notice is TapNotice.CANCELLED and screen.order is not None and not screen.previous.unfinished:
        text = _("{order} cancelled.").format(order=order)
    hands_back = notice is TapNotice.CANCELLED and not screen.is_paid_by_card
    is_unpaid = notice in {TapNotice.CANCELLED, TapNotice.WAITED_TOO_LONG} and screen.previous.unfinished is None
    may_have_cash = screen.basket is not None and is_paid_in_cash(screen.basket) and not screen.basket.asks_method
    return sentences(
        variant or text,
        RETURN_CASH if is_unpaid and may_have_cash else "",
        payment_text.hand_back_text(screen.order, currency) if hands_back else "",
        payment_text.cash_text(screen.cash_minor, currency) if notice in _ROUNDED_NOTICES else "",
        previous_order_text(previous, currency, is_replaced=notice is TapNotice.ARMED),
        screen.note,
    )


def _prompt_without_tap(order: str, basket: Basket, currency: Currency, abilities: Abilities) -> str:
    """Return the instruction for an armed order that no tap settles, or an empty string if a tap does."""
    if limit := prompts.over_limit(basket, abilities):
        return sentences(with_full_stop(order), limit)
    if basket.refund_method is None and abilities.can_tap(basket.operation):
        return ""
    if basket.order is not None and basket.order.required_method is not None:
        return payment_text.refund_prompt(basket.order, currency, abilities)
    if basket.order is None and basket.operation is not Operation.SALE:
        return join(": ", (order, with_full_stop(abilities.tap_obstacle(basket.operation))))
    return prompts.armed_prompt(order, basket.operation, abilities)


def decline_text(screen: Red, abilities: Abilities) -> str:
    """Return a decline's staff text. If no wristband could settle the order, add the way that can."""
    basket, refusal = screen.basket, screen.refusal
    staff = in_context(refusal.staff, basket, abilities)
    if basket is None or basket.order is None or basket.is_paid_by_card or basket.order.required_method is not None:
        return staff
    if refusal.reason is DeclineReason.NOT_THIS_DEVICES_ROLE:
        return sentences(staff, prompts.rest_prompt(basket.operation, abilities))
    if refusal.reason is DeclineReason.CHECK_UNANSWERED:
        return sentences(staff, prompts.drawer_hint(basket.operation, abilities))
    return staff


def _cancelled_torn_tap_text(order: str) -> str:
    corrects = with_console_text(_("can use {button}").format(button=_("Sync balance")), "can type 'correct'")
    text = _("{order} cancelled and not recorded. If the wristband still shows it, a till {corrects}.")
    return text.format(order=order, corrects=corrects)


def previous_order_text(previous: PreviousOrder, currency: Currency, *, is_replaced: bool = False) -> str:
    """Say what became of the order that a command displaced. Empty if there was none."""
    if previous.ended is not None and previous.ended.operation is Operation.SALE:
        replaced = _("It replaces the {order}, which was not charged.")
        ended = _("The {order} was cancelled and not charged.")
    elif previous.ended is not None and previous.ended.info is TICKET_CREDIT:
        replaced = ended = _("The previous {order} was not loaded.")
    else:
        replaced = _("It replaces the {order}, which was not completed.")
        ended = _("The {order} was cancelled.")
    unfinished = _("The {order} is not finished: tap its wristband again.")
    texts = ((replaced if is_replaced else ended, previous.ended), (unfinished, previous.unfinished))
    return sentences(*(text.format(order=order_text(order, currency)) for text, order in texts if order is not None))


def order_text(order: Intent | Basket | Amber, currency: Currency) -> str:
    """Name an order within a sentence, as in "top-up of EUR 20.00"."""
    if order.operation is None:
        return _("the order")
    if order.operation is Operation.PAYOUT and not order.amount_minor:
        return _("payout of the whole balance")
    if order.operation is Operation.ISSUE and not order.amount_minor:
        return _("issue of a new wristband")
    if (items := products_of(order)) and order.operation is Operation.SALE and not order.is_refund:
        return _("{items} for {amount}").format(items=items, amount=currency.format(order.amount_minor))
    return _info(order).amount_text.format(amount=currency.format(order.amount_minor))


def _info(order: Intent | Basket | Amber) -> OperationInfo:
    assert order.operation is not None
    return order.info or operation_info(order.operation, is_refund=order.is_refund)


def products_of(tap: Intent | Basket | Amber) -> str:
    """Return the items to serve, if the order was entered from the price list."""
    return "" if isinstance(tap, Amber) or tap.order is None else tap.order.summary


def _previous_order_fields(previous: PreviousOrder) -> dict[str, Json]:
    orders = {"ended": previous.ended, "unfinished": previous.unfinished}
    return {name: order_fields(order) for name, order in orders.items() if order is not None}


def order_fields(order: Intent | Basket | Amber) -> dict[str, Json]:
    """Return an order's JSON fields; none for a notice without an order."""
    if order.operation is None:
        return {}
    name = _info(order).name
    rounded = {} if order.cash_minor is None else {"cash_minor": order.cash_minor}
    return {"tap_id": order.tap_id.hex(), "operation": name, "amount_minor": order.amount_minor, **rounded}
