"""The texts, light and sound of every notice. Payment methods define further notices in their own modules."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from mesh.core.kinds import Operation, Role
from mesh.messages import Message, _, adapt, sentences, with_console_text
from mesh.values import replace
from reader.display.panel_parts import Light, Sound
from reader.messages import NOT_CHARGED, Situation, type_or_touch
from reader.orders.intent import Basket, Intent
from reader.orders.operations import PAYS_GUEST, TOP_UP_VOID, TOP_UPS, Handover, operation_info
from reader.payments.abilities import Abilities
from reader.tap.events import Amber, AnyNotice, TapNotice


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
    TapNotice.ARMED: NoticeStyle(_("{order}: tap a wristband, or cancel.")),
    TapNotice.STILL_ARMED: NoticeStyle(_("{order} is still waiting: tap a wristband, or cancel.")),
    TapNotice.TAKE_AWAY: NoticeStyle(
        _("{order}: remove this wristband, then tap the one that the order is for."),
        _("REMOVE WRISTBAND"),
        _("Please remove your wristband."),
    ),
    TapNotice.WAITED_TOO_LONG: NoticeStyle(
        _("{order} timed out. If the guest is still here, enter it again. Nothing was charged.").vary(
            no_charge="{order} timed out. If the guest is still here, enter it again. Nothing was changed."
        ),
        _("TIMED OUT"),
        NOT_CHARGED,
        light=Light.PLAIN,
    ),
    TapNotice.CANCELLED: NoticeStyle(
        _("{order} cancelled. Nothing was charged.").vary(no_charge="{order} cancelled. Nothing was changed."),
        _("CANCELLED"),
        NOT_CHARGED,
        light=Light.PLAIN,
    ),
    TapNotice.NOT_WITHOUT_WRISTBAND: NoticeStyle(
        _(
            "Tap the wristband again before you return any money: it may already have the {order}. You can serve other "
            "guests meanwhile."
        ).vary(
            for_ticket="Tap the wristband again: it may already have the {order}. You can serve other guests meanwhile."
        ),
        _("TAP AGAIN"),
        _("Please tap your wristband again."),
        sound=Sound.HOLD_AGAIN,
    ),
    TapNotice.COUNTS_AS_PAID: NoticeStyle(
        _("Tap the wristband again, without an order. It may already have the {order}, so that counts as paid."),
        _("CHECK WRISTBAND"),
        _("Please tap your wristband again."),
        sound=Sound.HOLD_AGAIN,
    ),
    TapNotice.MONEY_KEPT: NoticeStyle(
        _("Leave the money in the till. The {order} is recorded once the wristband shows it at a bar or till.").vary(
            for_ticket="The {order} is recorded once the wristband shows it at a bar or till."
        ),
        _("MONEY KEPT").vary(for_ticket="WRISTBAND KEPT"),
        light=Light.PLAIN,
    ),
    TapNotice.MONEY_RETURNED: NoticeStyle(
        _("{order} cancelled. It will not be paid out, even if the wristband shows it.").vary(
            for_ticket="{order} cancelled. Destroy that wristband, then scan the ticket again."
        ),
        _("CANCELLED"),
        light=Light.PLAIN,
    ),
    TapNotice.CREDIT_POSTED: NoticeStyle(_("The earlier {order} did reach its wristband, and is now recorded.")),
    TapNotice.BALANCE_SYNCED: NoticeStyle(
        _("Keep the wristband on the reader, or tap it again, to pay out. It needed a {order} first."),
        _("TAP AGAIN"),
        _("Please tap your wristband again."),
    ),
    TapNotice.NOTHING_TO_CANCEL: NoticeStyle(_("There is no order to cancel."), _("NO ORDER"), light=Light.PLAIN),
    TapNotice.NOTHING_TO_ANSWER: NoticeStyle(_("There is nothing to confirm."), _("NOTHING TO DO"), light=Light.PLAIN),
    TapNotice.HOLD_AGAIN: NoticeStyle(
        _("{order} is not finished: tap the SAME wristband again, or cancel. It will not be charged twice.").vary(
            no_charge="{order} is not finished: tap the SAME wristband again, or cancel. It will not count twice."
        ),
        sound=Sound.HOLD_AGAIN,
    ),
    TapNotice.UNFINISHED_AT_START: NoticeStyle(
        _("{order} was interrupted: tap the same wristband again, or cancel. It will not be charged twice.").vary(
            no_charge="{order} was interrupted: tap the same wristband again, or cancel. It will not count twice."
        )
    ),
    TapNotice.ANOTHER_WRISTBAND: NoticeStyle(
        _(
            "Tap the first wristband again, or cancel: the {order} is not finished. Nothing was charged to this one."
        ).vary(
            no_charge="Tap the first wristband again, or cancel: the {order} is not finished. This one was not changed."
        ),
        _("WRONG WRISTBAND"),
        _("Nothing was charged to this wristband.").vary(no_charge="This wristband was not changed."),
        sound=Sound.HOLD_AGAIN,
    ),
    TapNotice.CANNOT_FOLLOW: NoticeStyle(
        _("Cancel, and send the guest to a till. It is not known whether the {order} was charged.").vary(
            at_till="Cancel, and tap the wristband again to check its balance. It is not known whether the {order} was "
            "completed."
        ),
        _("ASK AT A TILL").vary(at_till="CHECK WRISTBAND"),
        _("Please ask for help at a till.").vary(at_till="One moment, please."),
        sound=Sound.DECLINED,
    ),
    TapNotice.EARLIER_ORDER_NOT_CHARGED: NoticeStyle(
        _("An earlier, unfinished {order} has been cancelled. It was not charged.")
        .vary(no_charge="An earlier, unfinished {order} has been cancelled.")
        .vary(for_ticket="An earlier {order} did not reach this wristband. Scan that ticket again."),
        _("NOT CHARGED"),
        _("An earlier order was not charged.").vary(no_charge="Nothing was changed."),
        light=Light.PLAIN,
    ),
    TapNotice.PAID_BEFORE_RESTART: NoticeStyle(
        _("{order} was PAID before the restart: serve it, then type 'served'. It is not charged again.")
    ),
    TapNotice.PAID_SEEN: NoticeStyle(_("{order}: done."), _("DONE"), light=Light.PLAIN),
    TapNotice.ASK_SERVED: NoticeStyle(
        _("{order} was charged earlier. Was the guest served? Type 'served' or 'not-served'."),
        sound=Sound.HOLD_AGAIN,
    ),
    TapNotice.CHECK_NEEDED: NoticeStyle(
        _(
            "{order}: tap the SAME wristband again in a moment. An online check is in progress. Nothing was charged."
        ).vary(no_charge="{order}: tap the SAME wristband again in a moment. An online check is in progress."),
        _("ONE MOMENT"),
        _("Your wristband is being checked. Nothing was charged.").vary(
            no_charge="One moment, please: your wristband is being checked."
        ),
    ),
    TapNotice.CHECK_ANSWERED: NoticeStyle(
        _("{order}: tap the SAME wristband again. The online check is complete."),
        _("TAP AGAIN"),
        _("Please tap your wristband again."),
        sound=Sound.HOLD_AGAIN,
    ),
    TapNotice.CHECK_UNANSWERED: NoticeStyle(
        # This is no verdict: the next tap decides, and the offline limits may allow it.
        _("{order}: tap the SAME wristband again. The online check timed out."),
        _("TAP AGAIN"),
        _("Please tap your wristband again."),
        sound=Sound.HOLD_AGAIN,
    ),
    TapNotice.CREDITED: NoticeStyle(
        _("{order} was refunded to the guest's account. The wristband shows it after a till syncs the balance."),
        _("REFUNDED"),
        _("You have been refunded. Please visit a till to update your wristband."),
        light=Light.PLAIN,
    ),
    TapNotice.NOTHING_TO_VOID: NoticeStyle(
        _(
            "There is no sale to void at this reader. For another reader's sale, send the guest there or to a till. "
            "Nothing was changed."
        ),
        _("NOTHING TO VOID"),
        light=Light.PLAIN,
    ),
    TapNotice.VOID_ARMED: NoticeStyle(_("{order}: tap the wristband that paid, or cancel.")),
    TapNotice.NOT_THE_ONE_THAT_PAID: NoticeStyle(
        _("Tap the previous wristband, or cancel: the {order} is for that one. This one was not changed."),
        _("WRONG WRISTBAND"),
        _("This wristband was not changed."),
    ),
    TapNotice.HAS_ALLOWANCE: NoticeStyle(
        _("Tap the next wristband: this one already has its allowance."),
        _("ALREADY GIVEN"),
        _("You already have your allowance."),
    ),
    TapNotice.TOP_UP_COMPLETED: NoticeStyle(
        _("Tap the wristband again: the {order} was interrupted, and has been credited."),
        _("TAP AGAIN"),
        _("Please tap your wristband again."),
    ),
    TapNotice.QUEUE_ENDED: NoticeStyle(_("The allowances that were added remain valid."), _("QUEUE ENDED")),
    TapNotice.NOT_THE_OLD_ONE: NoticeStyle(
        _("{order}: tap a NEW wristband, or cancel. This is the old one, and it was not changed."),
        _("OLD WRISTBAND"),
        _("Please tap your new wristband."),
    ),
}
"""Notices about a single tap."""
ORDER_NOTICES: Final[Mapping[AnyNotice, NoticeStyle]] = {
    TapNotice.STILL_TO_PAY: NoticeStyle(_("{amount} still to {pay}. {instruction}"), sound=Sound.HOLD_AGAIN),
    TapNotice.FINISH_FIRST: NoticeStyle(
        _("Finish or cancel the current order first: {amount} still to {pay}."),
        _("ORDER STILL OPEN"),
        _("One moment, please."),
    ),
    TapNotice.NOTHING_TO_PAY: NoticeStyle(
        _("There is no order to pay. Nothing was charged."), _("NO ORDER"), light=Light.PLAIN
    ),
    TapNotice.AT_TERMINAL: NoticeStyle(
        _("{amount} by card: waiting for the card terminal. Type 'cancel' to stop waiting.")
    ),
    TapNotice.ASK_TERMINAL: NoticeStyle(
        _(
            "{amount} by card: the result is unknown. Check the card terminal, then type 'charged' or 'not-charged'. "
            "The payment will not be sent again."
        ),
        sound=Sound.HOLD_AGAIN,
    ),
    TapNotice.CARD_NOT_CHARGED: NoticeStyle(
        _("Take another payment, or cancel. The card was not charged {amount}{reason}."),
        _("NOT CHARGED"),
        _("Your card was not charged."),
        light=Light.RED,
        sound=Sound.DECLINED,
    ),
    TapNotice.SOLD_BEFORE_RESTART: NoticeStyle(
        _(
            "{amount} was PAID before the restart{payments}. Do not charge again. Serve it if you have not already, "
            "then type 'served'."
        )
    ),
    TapNotice.CHARGED_AFTER_ALL: NoticeStyle(
        _("The last card WAS charged after all. If the guest also paid another way, refund the card on the terminal."),
        _("CARD CHARGED"),
        _("Your card was charged."),
    ),
    TapNotice.CHECK_LAST_CARD: NoticeStyle(
        _(
            "Check the card terminal: it does not confirm your answer for the last card. If you were wrong, charge or "
            "refund that amount on the terminal."
        ),
        _("CHECK LAST CARD"),
        _("One moment, please."),
    ),
    TapNotice.TOO_MANY_PARTS: NoticeStyle(
        _("Take the remaining {amount} in one payment: this order cannot be split again."),
        _("CANNOT SPLIT"),
        _("Please pay the rest in one go."),
    ),
    TapNotice.PART_CREDITED: NoticeStyle(
        _(
            "Order cancelled and refunded to the guest's account. The wristband shows it after a till syncs the "
            "balance."
        ),
        _("CANCELLED"),
        _("Your payment was refunded. Please visit a till to update your wristband."),
        light=Light.PLAIN,
    ),
    TapNotice.REST_OWED: NoticeStyle(
        _("Do not pay the {amount}: the office credits wristband {note} at the closing."),
        _("REFUND OWED"),
        _("You get this amount with your remaining balance after the event."),
    ),
    TapNotice.TOP_UP_PAID: NoticeStyle(
        _("{amount} was paid by card: tap the wristband, or cancel and refund the card.")
    ),
    TapNotice.TOP_UP_REFUNDED: NoticeStyle(
        _("{amount} refunded to the card."),
        _("VOIDED"),
        _("Your card was refunded."),
        Light.GREEN,
        Sound.PAID,
    ),
    TapNotice.TOP_UP_WAITS: NoticeStyle(
        _(
            "{amount} was paid by card, but is not on a wristband yet. Type 'wristband' and tap it, or cancel and "
            "refund the card."
        ),
        sound=Sound.HOLD_AGAIN,
    ),
}
"""Notices about the payment of a whole order."""
_PAYING_GUEST: Final[Mapping[AnyNotice, Message]] = {
    TapNotice.FINISH_FIRST: _("A refund is not finished: {amount} still to {pay}. {instruction}"),
    TapNotice.AT_TERMINAL: _(
        "Refund of {amount} to the card: waiting for the card terminal. Type 'cancel' to stop waiting."
    ),
    TapNotice.ASK_TERMINAL: _(
        "Refund of {amount} to the card: the result is unknown. Check the card terminal, then type 'charged' if it was "
        "refunded, or 'not-charged'. The refund will not be sent again."
    ),
    TapNotice.CARD_NOT_CHARGED: _("Try again, or cancel. {amount} was not refunded to the card{reason}."),
    TapNotice.SOLD_BEFORE_RESTART: _("{amount} was REFUNDED before the restart. {instruction} Then type 'served'."),
    TapNotice.CHARGED_AFTER_ALL: _(
        "The last card WAS refunded after all. Do not refund it again. If the guest was refunded twice, charge the "
        "card on the terminal."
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


def in_context(text: str, tap: Basket | Intent | Amber | None, abilities: Abilities) -> str:
    """Adapt a text about a tap to this register's roles and to the operation, in that order of precedence."""
    situations = [Situation.AT_TILL] if Role.TILL in abilities.roles else []
    if isinstance(tap, Basket | Intent) and tap.is_paid_by_card:
        situations.append(Situation.BY_CARD)
    if tap is not None and (tap.is_ticket if isinstance(tap, Amber) else tap.credit is not None):
        situations.append(Situation.FOR_TICKET)
    elif tap is None or tap.operation in {None, Operation.SALE, *TOP_UPS}:
        return adapt(text, *situations)
    if tap.info is TOP_UP_VOID:
        situations.append(Situation.FOR_VOID)
    return adapt(text, *situations, Situation.NO_CHARGE)


CONFIRM_SERVED: Final = type_or_touch("type 'served'", _("Done"))


def operation_variant(
    notice: AnyNotice, operation: Operation | None, order: str, *, is_refund: bool = False, is_void: bool = False
) -> str:
    """Return the staff text that replaces the usual one for an operation without goods, or an empty string."""
    handover = Handover.GOODS if operation is None else operation_info(operation, is_refund=is_refund).handover
    match notice:
        case TapNotice.ASK_SERVED if handover is Handover.CASH:
            question = _("{order} was completed earlier. Did the cash change hands?")
            answers = with_console_text(_("Touch Yes if it did, or No."), "Type 'served' if it did, or 'not-served'.")
            return sentences(question.format(order=order), answers)
        case TapNotice.PAID_BEFORE_RESTART if is_void:
            text = _("{order} was completed before the restart. Return any cash still owed, then {confirm}.").vary(
                for_ticket="{order} was completed before the restart. Do not repeat it. To continue, {confirm}."
            )
        case TapNotice.PAID_BEFORE_RESTART if operation is Operation.PAYOUT:
            text = _(
                "{order} was completed before the restart. Hand over the cash if you have not already, then {confirm}."
            )
        case TapNotice.PAID_BEFORE_RESTART if handover is not Handover.GOODS:
            text = _("{order} was completed before the restart. Do not repeat it. To continue, {confirm}.")
        case TapNotice.VOID_ARMED if operation is Operation.REFUND:
            text = TAP_NOTICES[TapNotice.ARMED].staff  # No wristband paid it.
        case TapNotice.VOID_ARMED | TapNotice.ARMED if is_refund and operation is Operation.SALE:
            text = _("{order}: the guest pays. Tap the guest's wristband, take another payment, or cancel.")
        case _:
            return ""
    return text.format(order=order, confirm=CONFIRM_SERVED)
