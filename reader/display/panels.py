"""What a screen looks like: one panel at a time, the same on a page and on a terminal. Pure.

A panel is a light, a word and an amount that can be read from arm's length; then a sentence for whoever wears the
wristband, and a smaller one for staff that says what to do next. Colour is never alone: each light has a shape and a
word. What a tap came to is shown for a few seconds, and then where the terminal stands (:func:`steady_panel`), which is
worked out from its machine: so what is shown after a restart, or to a browser that was gone, is true.

Whether the venue's network is there is not said: it makes no difference to anybody at the bar.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from mesh.core.currency import Currency
from mesh.core.kinds import Operation
from mesh.entries.sale import PaymentMethod
from reader.display import assistance, balance_text, payment_panels
from reader.display.lines import notice_text, order_text, previous_order_text, products_of
from reader.display.panel_parts import CASH_ONLY, Choice, Light, Panel, Sound
from reader.orders.intent import Basket, Intent, next_basket
from reader.orders.operations import OPERATIONS
from reader.tap.events import (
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
from reader.tap.machine import TapState
from reader.tap.phases import Acknowledging, Armed, ConfirmingServed, Idle, Phase, Unfinished
from reader.tap.venue_views import NO_CURRENCY

SOUNDS: Final[Mapping[TapNotice, Sound]] = {
    TapNotice.HOLD_AGAIN: Sound.HOLD_AGAIN,
    TapNotice.NOT_WITHOUT_WRISTBAND: Sound.HOLD_AGAIN,
    TapNotice.ANOTHER_WRISTBAND: Sound.HOLD_AGAIN,
    TapNotice.CANNOT_FOLLOW: Sound.DECLINED,
    TapNotice.ASK_SERVED: Sound.HOLD_AGAIN,
    TapNotice.CHECK_ANSWERED: Sound.HOLD_AGAIN,
    TapNotice.STILL_TO_PAY: Sound.HOLD_AGAIN,
    TapNotice.CARD_NOT_CHARGED: Sound.DECLINED,
    TapNotice.ASK_TERMINAL: Sound.HOLD_AGAIN,
    TapNotice.CHECK_UNANSWERED: Sound.DECLINED,
    TapNotice.NO_VOUCHER: Sound.DECLINED,
    TapNotice.VOUCHER_USED: Sound.DECLINED,
    TapNotice.VOUCHER_WORTH_MORE: Sound.HOLD_AGAIN,
}
_GOES_BACK: Final[Mapping[PaymentMethod, str]] = {
    PaymentMethod.CASH: "In cash, as it was paid.",
    PaymentMethod.CARD: "On the card that paid it.",
    PaymentMethod.VOUCHER: "Give the voucher back: it is good again.",
}
_ONLY_ON: Final[Mapping[Operation, str]] = {
    Operation.VOID: "On the wristband that paid, and on no other.",
    Operation.REISSUE: "On the wristband that shows too little, and on no other.",
}
_SAME_AGAIN: Final = "On the wristband that was held before, and on no other."
_ASK_GOODS: Final = "the {order} was charged, the wristband used since. Were the goods handed out?"

_STANDING: Final = frozenset(
    {
        TapNotice.ARMED,
        TapNotice.STILL_ARMED,
        TapNotice.VOID_ARMED,
        TapNotice.HOLD_AGAIN,
        TapNotice.UNFINISHED_AT_START,
        TapNotice.PAID_BEFORE_RESTART,
        TapNotice.ASK_SERVED,
        TapNotice.STILL_TO_PAY,
        TapNotice.AT_TERMINAL,
        TapNotice.ASK_TERMINAL,
        TapNotice.SOLD_BEFORE_RESTART,
        TapNotice.VOUCHER_WORTH_MORE,
    }
)
"""Notices of what stays so until somebody acts: :func:`steady_panel` says them for as long."""
_NOTICES: Final[Mapping[TapNotice, tuple[Light, str, str]]] = {
    TapNotice.TAKE_AWAY: (Light.AMBER, "TAKE IT AWAY", "Please take your wristband away."),
    TapNotice.WAITED_TOO_LONG: (Light.PLAIN, "TIME IS UP", "Nothing was charged."),
    TapNotice.CANCELLED: (Light.PLAIN, "CANCELLED", "Nothing was charged."),
    TapNotice.NOT_WITHOUT_WRISTBAND: (Light.AMBER, "HOLD AGAIN", "Please hold your wristband to the reader once more."),
    TapNotice.NOTHING_TO_CANCEL: (Light.PLAIN, "NO ORDER", ""),
    TapNotice.NOTHING_TO_ANSWER: (Light.PLAIN, "NO QUESTION", ""),
    TapNotice.ANOTHER_WRISTBAND: (Light.AMBER, "OTHER WRISTBAND", "Nothing was charged to this one."),
    TapNotice.NOT_THE_ONE_THAT_PAID: (Light.AMBER, "OTHER WRISTBAND", "Nothing was changed on this one."),
    TapNotice.NOT_THE_OLD_ONE: (Light.AMBER, "OLD WRISTBAND", "Please hold your new wristband to the reader."),
    TapNotice.NOTHING_TO_VOID: (Light.PLAIN, "NO SALE", ""),
    TapNotice.CANNOT_FOLLOW: (Light.AMBER, "TO THE TILL", "The staff of a till can help you."),
    TapNotice.EARLIER_ORDER_NOT_CHARGED: (Light.PLAIN, "NOT CHARGED", "An earlier order was not charged."),
    TapNotice.PAID_SEEN: (Light.PLAIN, "DONE", ""),
    TapNotice.CHECK_NEEDED: (Light.AMBER, "ONE MOMENT", "Your wristband is being checked. Nothing was charged."),
    TapNotice.CHECK_ANSWERED: (Light.AMBER, "HOLD AGAIN", "Please hold your wristband to the reader once more."),
    TapNotice.CHECK_UNANSWERED: (Light.AMBER, "NO ANSWER", "Nothing was charged. A bar with a network can check it."),
    TapNotice.FINISH_FIRST: (Light.AMBER, "ONE ORDER FIRST", "One moment, please."),
    TapNotice.NOTHING_TO_PAY: (Light.PLAIN, "NO ORDER", ""),
    TapNotice.ONLY_CASH: (Light.AMBER, "IN CASH", "It was paid in cash."),
    TapNotice.ONLY_CARD: (Light.AMBER, "BY CARD", "It was paid by card."),
    TapNotice.ONLY_VOUCHER: (Light.AMBER, "BY VOUCHER", "It was paid by voucher."),
    TapNotice.VOUCHER_DIGITS: (Light.AMBER, "TYPE IT AGAIN", "One moment, please."),
    TapNotice.NO_VOUCHER: (Light.RED, "NO VOUCHER", "This number is not known here."),
    TapNotice.VOUCHER_UNCHECKED: (Light.AMBER, "NO VOUCHERS", "This bar takes no vouchers yet."),
    TapNotice.VOUCHER_USED: (Light.RED, "USED BEFORE", "This voucher was used before."),
    TapNotice.VOUCHER_PAYS_ALREADY: (Light.AMBER, "PAYS ALREADY", "This voucher pays for your order already."),
    TapNotice.TOO_MANY_PARTS: (Light.AMBER, "TOO MANY PARTS", "Please pay the rest in one go."),
    TapNotice.ONLY_WRISTBAND: (Light.AMBER, "BY WRISTBAND", "Please hold the wristband that paid to the reader."),
    TapNotice.CARD_NOT_CHARGED: (Light.RED, "NOT CHARGED", "Your card was not charged."),
    TapNotice.CHARGED_AFTER_ALL: (Light.AMBER, "CARD CHARGED", "Your card was charged."),
    TapNotice.PART_CREDITED: (Light.PLAIN, "CANCELLED", "The money is yours again: a till puts it on your wristband."),
    TapNotice.CREDITED: (Light.PLAIN, "GIVEN BACK", "The money is yours again: the till puts it on your wristband."),
}

GREEN_S: Final = 4.0
RED_S: Final = 8.0
"""Somebody has to read the reason."""
NOTICE_S: Final = 5.0
BALANCE_S: Final = 12.0
"""A guest reads what was paid, and asks."""
HELP_S: Final = 120.0
"""Staff and guest talk about what he paid."""


def transient_panel(screen: Screen, currency: Currency) -> tuple[Panel, float] | None:
    """The panel for what has just happened and its seconds, or None for what :func:`steady_panel` says for longer."""
    match screen:
        case Green():
            return _green(screen, currency), GREEN_S
        case Red(card=card, account=account) if assistance.offers(card, account, currency):
            said, offers = assistance.sentence(card, account, currency), assistance.offers(card, account, currency)
            return Panel(Light.RED, "NOT ACCEPTED", "", "You need a new wristband.", said, offers=offers), HELP_S
        case OrderSettled():
            return payment_panels.settled(screen, currency), GREEN_S
        case Red(basket=order, refusal=refusal, available_minor=has):
            word, amount = ("DECLINED", _amount(order.amount_minor, currency)) if order else ("NOT ACCEPTED", "")
            staff = refusal.staff
            if staff == refusal.attendee:  # Once is enough; what is left to say is what to do.
                staff = "Do not serve." if order and order.operation is Operation.SALE else ""
            part = currency.format(has)
            offers = ((f"Take the {part}, the rest another way", f"part {part}"),) if has else ()
            return Panel(Light.RED, word, amount, refusal.attendee, staff, offers=offers), RED_S
        case Balance(balance_minor=balance, card=card, account=account):
            table, said = balance_text.table(account, currency), balance_text.sentence(card, account, currency)
            panel = Panel(
                Light.PLAIN, "BALANCE", currency.format(balance), "This is on your wristband.", said, table=table
            )
            return panel, BALANCE_S if table else NOTICE_S
        case Amber(notice=notice) if notice in _STANDING:
            return None
        case Amber(notice=notice, operation=operation, amount_minor=minor):
            light, word, attendee = _NOTICES.get(notice, (Light.AMBER, "PLEASE READ", ""))
            amount = "" if operation is None else _amount(minor, currency)
            staff = _sentence(notice_text(screen, currency))
            if notice is TapNotice.CANCELLED and screen.previous.unfinished is not None:
                attendee = "If your wristband shows less than before, please ask at the till."
            return Panel(light, word, amount, attendee, staff), NOTICE_S
        case CommandRejected():
            return rejection_panel(_sentence(notice_text(screen, currency)))


def rejection_panel(text: str) -> tuple[Panel, float]:
    """Something about what staff did or what lies on the reader; no money moved."""
    return Panel(Light.PLAIN, "PLEASE NOTE", staff=text, is_rejection=True), NOTICE_S


def sound_for(screen: Screen) -> Sound | None:
    """What is heard with it."""
    match screen:
        case Green() | OrderSettled():
            return Sound.PAID
        case Red():
            return Sound.DECLINED
        case Amber(notice=notice):
            return SOUNDS.get(notice)
        case CommandRejected() | Balance():
            return None


def decided_tap_id(screen: Screen) -> bytes:
    """The id of the tap that this screen is the end of; empty for any other screen."""
    match screen:
        case Green(intent=intent):
            return intent.tap_id
        case OrderSettled(order=rung):
            return rung.nonce
        case Red(basket=order) if order is not None:
            return order.tap_id
        case _:
            return b""


def closed_panel(why: str) -> Panel:
    """No order can be taken, and `why` says what that means and what to do."""
    return Panel(Light.AMBER, "CLOSED", attendee="Please order at another bar.", staff=why)


def steady_panel(
    machine: TapState, currency: Currency, sells: tuple[Choice, ...], obstacle: str | None = None
) -> Panel:
    """Where the terminal stands while nothing happens. `sells` is what this device may ring up, but for an obstacle."""
    if currency is NO_CURRENCY and obstacle is None:
        return Panel(
            Light.AMBER,
            "NOT READY",
            attendee="This bar opens soon.",
            staff="This device has no venue document yet, so nothing can be charged: let it meet another device.",
        )
    if machine.partial is not None and machine.partial.order.is_settled:
        return payment_panels.sold_before(machine.partial.order, currency)
    phase, takes = _settled(machine), [one for one in sells if one in payment_panels.PAYS]
    sells = tuple(one for one in sells if one not in takes)
    if (
        panel := payment_panels.standing(
            phase, currency, takes, () if machine.partial else sells, machine.pending_voucher
        )
    ) is not None:
        return panel
    match phase:
        case Idle():
            unseen = _paid_unseen(machine)
            if unseen is not None:
                return _serve(unseen, currency, sells)
            if obstacle is not None:
                return closed_panel(obstacle)
            return _ready(sells if machine.last_sale is None else (*sells, Choice.VOID, Choice.RECEIPT))
        case Armed(basket=basket, previous=before):
            return _armed(basket, before, currency, (*payment_panels.ways(basket, takes), Choice.CANCEL))
        case Unfinished(intent=intent):
            return Panel(
                Light.AMBER,
                "HOLD AGAIN",
                _amount(intent.amount_minor, currency),
                "Please hold the same wristband to the reader again. You pay once.",
                "Not finished: hold the SAME wristband again, or cancel. It is charged once at most.",
                (Choice.CANCEL,),
            )
        case ConfirmingServed(intent=intent):
            asks_cash = balance_text.NOT_OF_A_SALE.get((TapNotice.ASK_SERVED, intent.operation))
            return Panel(
                Light.AMBER,
                "CASH?" if asks_cash else "SERVED?",
                currency.format(intent.amount_minor),
                "One moment, please.",
                _sentence((asks_cash or _ASK_GOODS).format(order=order_text(intent, currency))),
                (Choice.SERVED, Choice.NOT_SERVED),
            )
        case _:
            return Panel(Light.PLAIN, "HOLD STILL", attendee="One moment: leave the wristband on the reader.")


def without_wristbands(panel: Panel) -> Panel:
    """The same at a register that has no antenna."""
    says = "Please pay." if panel.amount else ""
    attendee = says if "wristband" in panel.attendee else panel.attendee
    return replace(panel, attendee=attendee, choices=tuple(one for one in panel.choices if one in CASH_ONLY))


def _armed(basket: Basket, before: PreviousOrder, currency: Currency, choices: tuple[Choice, ...]) -> Panel:
    corrects = basket.operation is Operation.REISSUE and basket.card != b""
    word, amount = OPERATIONS[basket.operation].waiting_title, _amount(basket.amount_minor, currency)
    if basket.refund_method is not None:
        return Panel(Light.PLAIN, word, amount, "You get this much back.", _GOES_BACK[basket.refund_method], choices)
    staff = _ONLY_ON.get(basket.operation, _SAME_AGAIN) if basket.card else _armed_staff(basket, before, currency)
    word = "TO CORRECT" if corrects else word
    return Panel(Light.PLAIN, word, amount, "Hold your wristband to the reader.", staff, choices)


def _armed_staff(basket: Basket, before: PreviousOrder, currency: Currency) -> str:
    return f"{basket.note or products_of(basket)}{previous_order_text(before, currency, is_replaced=True)}".strip()


def _settled(machine: TapState) -> Phase:
    """Where a phase that only waits for a screen to be seen leads."""
    match machine.phase:
        case Acknowledging(armed=None):
            return Idle() if machine.partial is None else Idle(next_basket(machine.partial.order))
        case Acknowledging(armed=Basket() as armed):
            return Armed(armed, since_us=0)
        case phase:
            return phase


def _paid_unseen(machine: TapState) -> Intent | None:
    """The newest tap whose green light nobody saw; not the one that is green at this moment."""
    now_green = machine.phase.intent.tap_id if isinstance(machine.phase, Acknowledging) else b""
    paid = [one.intent for one in machine.open_intents if one.committed and one.intent.tap_id != now_green]
    return paid[-1] if paid else None


def _ready(sells: tuple[Choice, ...]) -> Panel:
    return Panel(
        Light.PLAIN, "READY", attendee="Hold your wristband to the reader to see what is on it.", choices=sells
    )


def _serve(intent: Intent, currency: Currency, sells: tuple[Choice, ...]) -> Panel:
    done = balance_text.NOT_OF_A_SALE.get((TapNotice.PAID_BEFORE_RESTART, intent.operation))
    if done is not None:
        said = _sentence(done.format(order=order_text(intent, currency)))
        amount = _amount(intent.amount_minor, currency)
        return Panel(Light.AMBER, "DONE BEFORE", amount, "This is done.", said, (Choice.SERVED, *sells))
    return Panel(
        Light.AMBER,
        "PAID: SERVE",
        _amount(intent.amount_minor, currency),
        "This is paid.",
        f"The {order_text(intent, currency)} was paid before the restart: serve it, then say 'served'. It is not "
        "charged again.",
        (Choice.SERVED, *sells),
    )


def _green(screen: Green, currency: Currency) -> Panel:
    intent = screen.intent
    left = f"{currency.format(screen.balance_minor)} on your wristband."
    if screen.already_paid:
        word, staff = (
            "PAID BEFORE",
            "Paid before the interruption, not charged again. Serve it if that was not done.",
        )
    else:
        _, _, _, word, staff = OPERATIONS[intent.operation]
        if intent.operation is Operation.SALE and (ordered := products_of(intent)):
            staff = f"Serve {ordered}."
    return Panel(Light.GREEN, word, _amount(intent.amount_minor, currency), left, staff)


def _amount(minor: int, currency: Currency) -> str:
    """Nothing where the wristband decides (a payout), or where a new one is issued with nothing on it."""
    return currency.format(minor) if minor else ""


def _sentence(text: str) -> str:
    return text[:1].upper() + text[1:]
