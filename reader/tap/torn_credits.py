"""A credit that may be on a wristband counts as paid until that is disproved.

* A torn top-up, void or refund stays open until its wristband returns. Its sale cannot be refunded again meanwhile.
* A torn reissue could be repeated at any till, so `cancel` commits it, and no other order starts before. The balance
  then belongs to the new wristband. Reissuing that one blocks it, and moves what was not spent from it.
* The torn rest of a started refund is committed likewise, because its order would block the register.
* Such a commit is final, since a copy may have spent it. If the wristband returns without the record, it is written.
"""

from __future__ import annotations

from dataclasses import replace

from mesh.core.kinds import Operation
from mesh.entries.wristband_record import decode_record
from mesh.messages import _
from mesh.views.wristbands.number import wristband_number
from reader.orders.intent import Basket, Intent, OpenIntent
from reader.tap import events
from reader.tap.events import NO_PREVIOUS_ORDER, PreviousOrder, Show, TapNotice
from reader.tap.phases import Committing, Idle, Unfinished
from reader.tap.state import TapContext, TapState, Transition, idle_phase, notify, order_notice
from reader.wristbands.authorisation import PresentedWristband


def is_committed_on_cancel(intent: Intent) -> bool:
    is_started_order = intent.order is not None and bool(intent.order.payments)
    return (intent.operation is Operation.REFUND and is_started_order) or _moved_account(intent) is not None


def has_moved_on(opened: OpenIntent, presented: PresentedWristband) -> bool:
    """Return True if a credit counts as paid, but its wristband has been replaced since."""
    is_replaced = presented.standing is not None and presented.standing.replaced_by is not None
    return is_replaced and opened.committed and is_committed_on_cancel(opened.intent)


def cancel_torn_credit(state: TapState, intent: Intent, context: TapContext) -> Transition:
    """Stop waiting for the wristband. Aborting the credit could leave unpaid money on it."""
    if is_committed_on_cancel(intent):
        committing = Committing(intent, context.now_us, None, is_unconfirmed=True)
        return replace(state, phase=committing), (events.CommitEntry(intent),)
    release: tuple[events.Effect, ...] = ()
    if intent.is_paid_by_card:  # The intent has the payment too, so the order need not block the register.
        state, release = replace(state, partial=None), (events.SaveOrder(None),)
    notice = order_notice(TapNotice.NOT_WITHOUT_WRISTBAND, intent)
    return replace(state, phase=idle_phase(state, context)), (*release, Show(notice))


def await_confirmation(state: TapState, intent: Intent, context: TapContext) -> Transition:
    """Announce a committed credit whose record was not read back. Its intent stays open for the wristband."""
    remedy = _("If that wristband is gone, type 'reissue {number}' and present another one.")
    idle = replace(state, phase=idle_phase(state, context))
    return notify(idle, TapNotice.COUNTS_AS_PAID, intent, remedy.format(number=wristband_number(intent.card)))


def refuse_second_payment(state: TapState, basket: Basket, previous: PreviousOrder) -> Transition | None:
    """Refuse a new order, which displaces `previous`, if a torn credit must be settled first. Otherwise return None."""
    for intent in state.torn_intents:
        displaced = previous if previous.unfinished != intent else NO_PREVIOUS_ORDER
        account = _moved_account(intent)
        if account is not None and (state.phase == Unfinished(intent) or account == _moved_account(basket)):
            notice = order_notice(TapNotice.HOLD_AGAIN, intent, displaced)
            return replace(state, phase=Unfinished(intent)), (Show(notice),)
        if _refunds_same_sale(basket, intent) and not (basket.card == intent.card and basket.is_same_order(intent)):
            notice = order_notice(TapNotice.NOT_WITHOUT_WRISTBAND, intent, displaced)
            return replace(state, phase=Idle()), (Show(notice),)
    return None


def _moved_account(tap: Basket | Intent) -> bytes | None:
    """Return the id of the old wristband if this is a reissue onto another one."""
    if tap.operation is not Operation.REISSUE:
        return None
    old = decode_record(tap.about).card
    return None if old == tap.card else old


def _refunds_same_sale(basket: Basket, intent: Intent) -> bool:
    if basket.order is None or intent.order is None:
        return False
    return intent.is_refund and basket.order.about == intent.order.about
