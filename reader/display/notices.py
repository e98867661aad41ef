"""The texts, light and sound of every notice. Payment methods define further notices in their own modules."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final

from mesh.core.kinds import Operation
from mesh.messages import Message, _, sentences, with_console_text
from reader.display.panel_parts import Light, Sound
from reader.messages import NOT_CHARGED, type_or_touch
from reader.orders.operations import PAYS_GUEST, Handover, operation_info
from reader.tap.events import AnyNotice, TapNotice


@dataclass(frozen=True, slots=True)
class NoticeStyle:
    staff: Message
    """A template that :func:`reader.display.lines.notice_text` fills in."""
    title: str = ""
    """Empty for a lasting condition, which the steady panel shows instead of a transient one."""
    attendee: str = ""
    light: Light = Light.AMBER
    sound: Sound | None = None


TAP_NOTICES: Final[Mapping[AnyNotice, NoticeStyle]] = {
    TapNotice.ARMED: NoticeStyle(_("{order}: hold a wristband to the reader, or cancel.")),
    TapNotice.STILL_ARMED: NoticeStyle(_("{order} still waits: hold a wristband to the reader, or cancel.")),
    TapNotice.TAKE_AWAY: NoticeStyle(
        _("{order}: take this wristband away first, then hold the one that the order is for."),
        _("TAKE IT AWAY"),
        _("Please take your wristband away."),
    ),
    TapNotice.WAITED_TOO_LONG: NoticeStyle(
        _(
            "{order} waited too long, and is cancelled. Nothing was charged: ring it up again if the guest is still "
            "there."
        ),
        _("TIME IS UP"),
        NOT_CHARGED,
        light=Light.PLAIN,
    ),
    TapNotice.CANCELLED: NoticeStyle(
        _("{order} cancelled. Nothing was charged."), _("CANCELLED"), NOT_CHARGED, light=Light.PLAIN
    ),
    TapNotice.NOT_WITHOUT_WRISTBAND: NoticeStyle(
        _(
            "{order} may be on the wristband already, and is cancelled only if it is not. Hold it here once more, and "
            "hand no money back before. Others can be served meanwhile."
        ),
        _("HOLD AGAIN"),
        _("Please hold your wristband to the reader once more."),
        sound=Sound.HOLD_AGAIN,
    ),
    TapNotice.COUNTS_AS_PAID: NoticeStyle(
        _("{order} may be on the wristband, so it counts as paid. Present it again, without an order."),
        _("CHECK THE WRISTBAND"),
        _("Please present your wristband again."),
        sound=Sound.HOLD_AGAIN,
    ),
    TapNotice.NOTHING_TO_CANCEL: NoticeStyle(_("There is no order to cancel."), _("NO ORDER"), light=Light.PLAIN),
    TapNotice.NOTHING_TO_ANSWER: NoticeStyle(_("No question is open."), _("NO QUESTION"), light=Light.PLAIN),
    TapNotice.HOLD_AGAIN: NoticeStyle(
        _("{order} is not finished: hold the SAME wristband again, or cancel. It is charged once at most."),
        sound=Sound.HOLD_AGAIN,
    ),
    TapNotice.UNFINISHED_AT_START: NoticeStyle(
        _("{order} was interrupted: hold the same wristband again, or cancel. It is charged once at most.")
    ),
    TapNotice.ANOTHER_WRISTBAND: NoticeStyle(
        _(
            "That is another wristband. {order} is not finished: hold the first one again, or cancel. Nothing was "
            "charged to this one."
        ),
        _("OTHER WRISTBAND"),
        _("Nothing was charged to this one."),
        sound=Sound.HOLD_AGAIN,
    ),
    TapNotice.CANNOT_FOLLOW: NoticeStyle(
        _(
            "This wristband has been used since, and does not say whether {order} was charged: cancel and send the "
            "guest to the till. The amount stays listed as unknown until then."
        ),
        _("TO THE TILL"),
        _("The staff of a till can help you."),
        sound=Sound.DECLINED,
    ),
    TapNotice.EARLIER_ORDER_NOT_CHARGED: NoticeStyle(
        _("An earlier, unfinished {order} was not charged to this wristband; it is closed."),
        _("NOT CHARGED"),
        _("An earlier order was not charged."),
        light=Light.PLAIN,
    ),
    TapNotice.PAID_BEFORE_RESTART: NoticeStyle(
        _("{order} was PAID before the restart: serve it, then type 'served'. It is not charged again.")
    ),
    TapNotice.PAID_SEEN: NoticeStyle(_("{order}: done."), _("DONE"), light=Light.PLAIN),
    TapNotice.ASK_SERVED: NoticeStyle(
        _(
            "{order} was charged and the wristband used since. Were the goods handed out? Type 'served' or "
            "'not-served'."
        ),
        sound=Sound.HOLD_AGAIN,
    ),
    TapNotice.CHECK_NEEDED: NoticeStyle(
        _(
            "{order}: this wristband needs a check, and the venue's office is asked. Hold the SAME wristband again in "
            "a moment. Nothing was charged."
        ),
        _("ONE MOMENT"),
        _("Your wristband is being checked. Nothing was charged."),
    ),
    TapNotice.CHECK_ANSWERED: NoticeStyle(
        _("{order}: the venue's office has answered. Hold the SAME wristband again."),
        _("HOLD AGAIN"),
        _("Please hold your wristband to the reader once more."),
        sound=Sound.HOLD_AGAIN,
    ),
    TapNotice.CHECK_UNANSWERED: NoticeStyle(
        _(
            "{order}: no answer from the venue's office. Cancel, or take another payment; the guest may try a bar that "
            "has a network. Nothing was charged."
        ),
        _("NO ANSWER"),
        _("Nothing was charged. A bar with a network can check it."),
        sound=Sound.DECLINED,
    ),
    TapNotice.CREDITED: NoticeStyle(
        _("{order} is given back: the venue's ledger credits it, the till corrects the wristband."),
        _("GIVEN BACK"),
        _("The money is yours again: the till puts it on your wristband."),
        light=Light.PLAIN,
    ),
    TapNotice.NOTHING_TO_VOID: NoticeStyle(
        _(
            "There is no sale of this reader to take back. Nothing was changed. What another reader sold, a till "
            "refunds."
        ),
        _("NO SALE"),
        light=Light.PLAIN,
    ),
    TapNotice.VOID_ARMED: NoticeStyle(_("{order}: hold the wristband that paid it to the reader again, or cancel.")),
    TapNotice.NOT_THE_ONE_THAT_PAID: NoticeStyle(
        _(
            "That is another wristband, and it was not changed. {order} is for the one that was held before: hold that "
            "one, or cancel."
        ),
        _("OTHER WRISTBAND"),
        _("Nothing was changed on this one."),
    ),
    TapNotice.NOT_THE_OLD_ONE: NoticeStyle(
        _("That is the old wristband, and it was not changed. {order}: hold a NEW wristband to the reader, or cancel."),
        _("OLD WRISTBAND"),
        _("Please hold your new wristband to the reader."),
    ),
}
"""Notices about a single tap."""
ORDER_NOTICES: Final[Mapping[AnyNotice, NoticeStyle]] = {
    TapNotice.STILL_TO_PAY: NoticeStyle(_("{amount} still to {pay}. {instruction}"), sound=Sound.HOLD_AGAIN),
    TapNotice.FINISH_FIRST: NoticeStyle(
        _("One order is not over: {amount} still to {pay}. Have it paid, or cancel it; then ring up the next one."),
        _("ONE ORDER FIRST"),
        _("One moment, please."),
    ),
    TapNotice.NOTHING_TO_PAY: NoticeStyle(
        _("There is no order to pay. Nothing was charged."), _("NO ORDER"), light=Light.PLAIN
    ),
    TapNotice.AT_TERMINAL: NoticeStyle(
        _(
            "{amount} by card: waiting for the card terminal. The next order waits until it answers; 'cancel' stops "
            "waiting."
        )
    ),
    TapNotice.ASK_TERMINAL: NoticeStyle(
        _(
            "{amount} by card: it is not known here whether the card was charged. Look at the card terminal, and type "
            "'charged' or 'not-charged'. It is not asked again."
        ),
        sound=Sound.HOLD_AGAIN,
    ),
    TapNotice.CARD_NOT_CHARGED: NoticeStyle(
        _("{amount} by card: the card was not charged{reason}. Take another payment, or cancel."),
        _("NOT CHARGED"),
        _("Your card was not charged."),
        light=Light.RED,
        sound=Sound.DECLINED,
    ),
    TapNotice.SOLD_BEFORE_RESTART: NoticeStyle(
        _(
            "{amount} was PAID before the restart{payments}: do not take the money again. Serve it if that was not "
            "done, then type 'served'."
        )
    ),
    TapNotice.CHARGED_AFTER_ALL: NoticeStyle(
        _(
            "The card terminal says that it DID charge the last card. If the guest paid in another way too, give the "
            "money back on the terminal."
        ),
        _("CARD CHARGED"),
        _("Your card was charged."),
    ),
    TapNotice.CHECK_LAST_CARD: NoticeStyle(
        _(
            "The card terminal has now responded, and does not confirm what you entered for the last card. Look at its "
            "display or slip. If your entry was wrong, charge or refund that amount on the terminal itself."
        ),
        _("CHECK THE LAST CARD"),
        _("One moment, please."),
    ),
    TapNotice.TOO_MANY_PARTS: NoticeStyle(
        _("The order is paid in too many parts: one more has to pay all that is left, {amount}."),
        _("TOO MANY PARTS"),
        _("Please pay the rest in one go."),
    ),
    TapNotice.PART_CREDITED: NoticeStyle(
        _(
            "The order is cancelled. The wristband's payment is refunded in the venue's ledger; the wristband shows it "
            "once a till corrects it."
        ),
        _("CANCELLED"),
        _("The money is yours again: a till puts it on your wristband."),
        light=Light.PLAIN,
    ),
    TapNotice.TOP_UP_PAID: NoticeStyle(
        _("{amount} is paid by card: hold the wristband to the reader, or cancel and refund the card.")
    ),
    TapNotice.TOP_UP_WAITS: NoticeStyle(
        _(
            "{amount} is paid by card, but is not on a wristband yet. Type 'wristband' and hold it to the reader, or "
            "cancel and refund the card."
        ),
        sound=Sound.HOLD_AGAIN,
    ),
}
"""Notices about the payment of a whole order."""
_PAYING_GUEST: Final[Mapping[AnyNotice, Message]] = {
    TapNotice.FINISH_FIRST: _("A refund is not finished: {amount} still to {pay}. {instruction}"),
    TapNotice.AT_TERMINAL: _(
        "Refund of {amount} to the card: waiting for the card terminal. The next order waits until it answers; "
        "'cancel' stops waiting."
    ),
    TapNotice.ASK_TERMINAL: _(
        "Refund of {amount} to the card: it is not known here whether it was made. Look at the card terminal, and type "
        "'charged' if it refunded the card, or 'not-charged'. It is not asked again."
    ),
    TapNotice.CARD_NOT_CHARGED: _("{amount} was not refunded to the card{reason}. Try again, or cancel."),
    TapNotice.SOLD_BEFORE_RESTART: _("{amount} was GIVEN BACK before the restart. {instruction} Then type 'served'."),
    TapNotice.CHARGED_AFTER_ALL: _(
        "The card terminal says that it DID refund the last card. Do not refund it again. If the guest got the money "
        "twice, charge it on the terminal."
    ),
}
"""The staff texts that replace those of :data:`ORDER_NOTICES` when money goes to the guest."""
_PAYING_GUEST_TITLES: Final[Mapping[AnyNotice, tuple[str, str]]] = {
    TapNotice.CARD_NOT_CHARGED: (_("NOT REFUNDED"), _("Your card was not refunded.")),
    TapNotice.CHARGED_AFTER_ALL: (_("CARD REFUNDED"), _("Your card was refunded.")),
}


def notice_style(notice: AnyNotice, operation: Operation | None = None) -> NoticeStyle:
    if operation in PAYS_GUEST and notice in _PAYING_GUEST:
        style = ORDER_NOTICES[notice]
        title, attendee = _PAYING_GUEST_TITLES.get(notice, (style.title, style.attendee))
        return replace(style, staff=_PAYING_GUEST[notice], title=title, attendee=attendee)
    if isinstance(notice, TapNotice):
        return TAP_NOTICES.get(notice) or ORDER_NOTICES[notice]
    if notice.is_question:
        return NoticeStyle(notice.staff, sound=Sound.HOLD_AGAIN)
    if notice.is_decline:
        return NoticeStyle(notice.staff, notice.title, notice.attendee, Light.RED, Sound.DECLINED)
    return NoticeStyle(notice.staff, notice.title, notice.attendee)


CONFIRM_SERVED: Final = type_or_touch("say 'served'", _("Done"))


def operation_variant(notice: AnyNotice, operation: Operation | None, order: str, *, is_refund: bool = False) -> str:
    """Return the staff text that replaces the usual one for an operation without goods, or an empty string."""
    handover = Handover.GOODS if operation is None else operation_info(operation, is_refund=is_refund).handover
    match notice:
        case TapNotice.ASK_SERVED if handover is Handover.CASH:
            question = _("{order} was written, and the wristband used since. Did the cash change hands?")
            answers = with_console_text(_("Touch Yes if it did, or No."), "Say 'served' if it did, or 'not-served'.")
            return sentences(question.format(order=order), answers)
        case TapNotice.PAID_BEFORE_RESTART if operation is Operation.PAYOUT:
            text = _("{order} was written before the restart: hand the cash out if that was not done, then {confirm}.")
        case TapNotice.PAID_BEFORE_RESTART if handover is not Handover.GOODS:
            text = _("{order} was DONE before the restart. It is not done again: {confirm} when you have seen this.")
        case TapNotice.VOID_ARMED if operation is Operation.REFUND:
            text = TAP_NOTICES[TapNotice.ARMED].staff  # No wristband paid it.
        case TapNotice.VOID_ARMED | TapNotice.ARMED if is_refund and operation is Operation.SALE:
            text = _(
                "{order}: the guest pays. Hold the guest's wristband to the reader, take another payment, or cancel."
            )
        case TapNotice.CHECK_UNANSWERED if operation is Operation.PAYOUT:
            text = _(
                "{order}: no answer from the venue's office. Pay nothing out: cancel, and try again when the network "
                "is back, or let the office call."
            )
        case _:
            return ""
    return text.format(order=order, confirm=CONFIRM_SERVED)
