"""What a screen says, as a line for people and as data for programs. Pure.

Every sentence about money says what happened, what it means for the money, and what to do.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from mesh.core.currency import Currency
from mesh.core.kinds import Operation
from mesh.shell.system.output import Json
from mesh.views.wristbands.number import wristband_number
from mesh.views.wristbands.view import TapRef
from reader.display import assistance, balance_text, payment_text
from reader.orders.intent import Basket, Intent
from reader.orders.operations import OPERATIONS
from reader.tap.events import (
    NO_PREVIOUS_ORDER,
    Amber,
    Balance,
    CommandRejected,
    Green,
    OrderSettled,
    PreviousOrder,
    Red,
    Screen,
    TapNotice,
)

NOTICES: Final[Mapping[TapNotice, str]] = {
    TapNotice.ARMED: "{order}: hold a wristband to the reader, or cancel.",
    TapNotice.STILL_ARMED: "{order} still waits: hold a wristband to the reader, or cancel.",
    TapNotice.TAKE_AWAY: "{order}: take this wristband away first, then hold the one that the order is for.",
    TapNotice.WAITED_TOO_LONG: "{order} waited too long, and is cancelled. Nothing was charged: ring it up again if the "
    "guest is still there.",
    TapNotice.CANCELLED: "{order} cancelled. Nothing was charged.",
    TapNotice.NOT_WITHOUT_WRISTBAND: "{order} may be on the wristband already, and is cancelled only if it is not. Hold "
    "it here once more, and hand no money back before. Others can be served meanwhile.",
    TapNotice.NOTHING_TO_CANCEL: "There is no order to cancel.",
    TapNotice.NOTHING_TO_ANSWER: "No question is open.",
    TapNotice.HOLD_AGAIN: "{order} is not finished: hold the SAME wristband again, or cancel. It is charged once at most.",
    TapNotice.UNFINISHED_AT_START: "{order} was interrupted: hold the same wristband again, or cancel. It is charged once "
    "at most.",
    TapNotice.ANOTHER_WRISTBAND: "That is another wristband. {order} is not finished: hold the first one again, or "
    "cancel. Nothing was charged to this one.",
    TapNotice.CANNOT_FOLLOW: "This wristband has been used since, and does not say whether {order} was charged: cancel "
    "and send the guest to the till. The amount stays listed as unknown until then.",
    TapNotice.EARLIER_ORDER_NOT_CHARGED: "An earlier, unfinished {order} was not charged to this wristband; it is closed.",
    TapNotice.PAID_BEFORE_RESTART: "{order} was PAID before the restart: serve it, then type 'served'. It is not charged "
    "again.",
    TapNotice.PAID_SEEN: "{order}: done.",
    TapNotice.ASK_SERVED: "{order} was charged and the wristband used since. Were the goods handed out? Type 'served' or "
    "'not-served'.",
    TapNotice.CHECK_NEEDED: "{order}: this wristband needs a check, and the venue's office is asked. Hold the SAME "
    "wristband again in a moment. Nothing was charged.",
    TapNotice.CHECK_ANSWERED: "{order}: the venue's office has answered. Hold the SAME wristband again.",
    TapNotice.CHECK_UNANSWERED: "{order}: no answer from the venue's office. Cancel, or take another payment; the "
    "guest may try a bar that has a network. Nothing was charged.",
    TapNotice.CREDITED: "{order} is given back: the venue's ledger credits it, the till corrects the wristband.",
    TapNotice.NOTHING_TO_VOID: "There is no sale of this reader to take back. Nothing was changed. What another reader "
    "sold, a till refunds.",
    TapNotice.VOID_ARMED: "{order}: hold the wristband that paid it to the reader again, or cancel.",
    TapNotice.NOT_THE_ONE_THAT_PAID: "That is another wristband, and it was not changed. {order} is for the one that was "
    "held before: hold that one, or cancel.",
    TapNotice.NOT_THE_OLD_ONE: "That is the old wristband, and it was not changed. {order}: hold a NEW wristband to the "
    "reader, or cancel.",
    **payment_text.NOTICES,
}
_CANCELLED_UNFINISHED: Final = (
    "{order} cancelled, and not counted. The wristband may show it all the same: then a till types 'correct'."
)


def format_line(screen: Screen, currency: Currency) -> str:
    """One line for staff."""
    match screen:
        case Green(intent=intent, balance_minor=balance, already_paid=True):
            return f"GREEN  PAID before, serve: {order_text(intent, currency)}; balance {currency.format(balance)}"
        case Green(intent=intent, balance_minor=balance, ms=milliseconds):
            done = order_text(intent, currency) + balance_text.IN_CASH.get(intent.operation, "")
            return f"GREEN  {done}; balance {currency.format(balance)}  [{milliseconds:.0f} ms]"
        case OrderSettled():
            return payment_text.settled_line(screen, currency)
        case Red(card=card, refusal=refusal, account=account):
            return f"RED    {refusal.staff}{assistance.text(card, account, currency)}"
        case Amber() | CommandRejected():
            return f"AMBER  {notice_text(screen, currency)}"
        case Balance(card=card, balance_minor=balance, account=account):
            more = balance_text.text(card, account, currency)
            return f"       balance {currency.format(balance)}{more}"


def fields(screen: Screen) -> tuple[str, dict[str, Json]]:
    """The same for programs: what happened, and its fields; ids and hashes in hexadecimal, amounts in minor units."""
    match screen:
        case Green(intent=intent, balance_minor=balance, ms=milliseconds, already_paid=already):
            return "green", {
                **order_fields(intent),
                "card": intent.card.hex(),
                "balance_minor": balance,
                "ms": round(milliseconds, 3),
                "already": already,
            }
        case OrderSettled():
            return "paid", payment_text.settled_fields(screen)
        case Red(card=card, basket=order, refusal=refusal, account=account):
            about = order_fields(order) if order else {}
            named = {"wristband": wristband_number(card)} if card else {}
            # Without an order nothing ends: a wristband that was only looked at is not a declined tap.
            return "red" if order else "objection", {
                "reason": refusal.reason.value,
                "staff": refusal.staff,
                "attendee": refusal.attendee,
                "card": card.hex(),
                **named,
                **about,
                **assistance.fields(card, account),
                "taps": [tap_fields(tap) for tap in refusal.taps],
            }
        case Amber(notice=notice, previous=before):
            return "amber", {"notice": notice.value, **order_fields(screen), **_before_fields(before)}
        case CommandRejected(reason=why, previous=before):
            return "refused", {"reason": why, **_before_fields(before)}
        case Balance(card=card, seq=seq, balance_minor=balance, account=account):
            return "balance", {
                "card": card.hex(),
                "seq": seq,
                "balance_minor": balance,
                **balance_text.fields(card, account),
            }


def tap_fields(tap: TapRef) -> dict[str, Json]:
    """Where one signed tap is, and what it did."""
    return {
        "log_id": tap.log_id.hex(),
        "seq": tap.seq,
        "tap_id": tap.tap_id.hex(),
        "operation": OPERATIONS[tap.operation].name,
        "amount_minor": tap.amount_minor,
    }


def notice_text(notice: Amber | CommandRejected, currency: Currency) -> str:
    """What staff is told, and what became of the order before."""
    if isinstance(notice, CommandRejected):
        return notice.reason.rstrip(".") + "." + previous_order_text(notice.previous, currency)
    if notice.notice in payment_text.NOTICES:
        return payment_text.notice_text(notice, currency)
    said, before = NOTICES[notice.notice], notice.previous
    if before.unfinished is not None and before.unfinished.tap_id == notice.tap_id:
        said, before = _CANCELLED_UNFINISHED, NO_PREVIOUS_ORDER
    said = balance_text.NOT_OF_A_SALE.get((notice.notice, notice.operation), said)
    more = previous_order_text(before, currency, is_replaced=notice.notice is TapNotice.ARMED)
    hand_back = payment_text.hand_back(notice.order, currency) if notice.notice is TapNotice.CANCELLED else ""
    return f"{said.format(order=order_text(notice, currency))}{hand_back}{more} {notice.note}".rstrip()


def previous_order_text(before: PreviousOrder, currency: Currency, *, is_replaced: bool = False) -> str:
    """What is added to the answer to what staff typed; empty where no order was there before."""
    said = ""
    if before.ended is not None:
        order = order_text(before.ended, currency)
        undone = "charged" if before.ended.operation is Operation.SALE else "done"
        said += (
            f" It replaces the {order}, which was not {undone}."
            if is_replaced
            else f" The {order} waits no more, and was not {undone}."
        )
    if before.unfinished is not None:
        said += f" The {order_text(before.unfinished, currency)} is not finished: hold its wristband here once more."
    return said


def order_text(order: Intent | Basket | Amber, currency: Currency) -> str:
    """An order as people name it."""
    if order.operation is None:
        return "the order"
    if order.operation is Operation.PAYOUT and not order.amount_minor:
        return "payout of what is left"
    if order.operation is Operation.ISSUE and not order.amount_minor:
        return "issue of a new wristband"
    if (ordered := products_of(order)) and order.operation is Operation.SALE:
        return f"{ordered} for {currency.format(order.amount_minor)}"
    return f"{OPERATIONS[order.operation].name} of {currency.format(order.amount_minor)}"


def products_of(order: Intent | Basket | Amber) -> str:
    """What is to be served, where it was rung up by the price list."""
    return "" if isinstance(order, Amber) or order.order is None else order.order.summary


def _before_fields(before: PreviousOrder) -> dict[str, Json]:
    orders = {"ended": before.ended, "unfinished": before.unfinished}
    return {name: order_fields(order) for name, order in orders.items() if order is not None}


def order_fields(order: Intent | Basket | Amber) -> dict[str, Json]:
    """An order for programs; nothing where a notice is about none."""
    if order.operation is None:
        return {}
    name = OPERATIONS[order.operation].name
    return {"tap_id": order.tap_id.hex(), "operation": name, "amount_minor": order.amount_minor}
