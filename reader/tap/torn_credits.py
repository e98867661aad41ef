"""A credit that may be on a wristband counts as paid until that is disproved (spec/tap.md, "Unfinished taps").

* A torn top-up, void or refund stays open until its wristband returns, or until the logs show that a trusted device
  has read its record. Its sale cannot be refunded again meanwhile. If the wristband is replaced, it goes to the old
  account.
* At `cancel`, staff state that they returned the money for a top-up, which aborts it, or that they kept it. No
  order starts before. A kept one is not committed: if it was not written, the guest's next purchase would look like a
  double spend. The answer is logged instead, so that any till can complete it, and this shift is expected to have it.
* A torn reissue could be repeated at any till, so `cancel` commits it, and no other order starts before. The balance
  then belongs to the new wristband. Reissuing that one blocks it, and moves what was not spent from it.
* The torn rest of a started refund is committed likewise, because its order would block the register.
* A torn load of a ticket's credit is a top-up whose money cannot be returned. Staff may state instead that they took
  the wristband back. Until then, scanning that ticket asks for the same wristband.
* Such a commit is final, since a copy may have spent it. If the wristband returns without the record, it is written.
"""

from collections.abc import Callable
from typing import Final

from mesh.core.kinds import Operation
from mesh.messages import _, sentences, with_console_text
from mesh.payments.entries.transaction import CREDITS
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.views.wristbands.missing_top_ups import TOP_UPS
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.standing import WristbandStanding
from mesh.values import replace
from reader.orders.intent import Basket, Intent, OpenIntent
from reader.orders.operations import TOP_UP_VOID
from reader.payments.split import belongs_to
from reader.tap import events
from reader.tap.events import NO_PREVIOUS_ORDER, PreviousOrder, Show, TapNotice
from reader.tap.payment_flow import on_final_tap_committed
from reader.tap.phases import Aborting, AbortReason, Armed, Committing, ConfirmingServed, Idle, Unfinished
from reader.tap.state import TapContext, TapState, Transition, abort, close_intent, idle_phase, notify, order_notice
from reader.wristbands.authorisation import DeclineReason, PresentedWristband, TapRefusal
from reader.wristbands.torn_tap import TornTapVerdict, resolve

ASK_KEPT: Final = sentences(
    _("If the guest has left, did you keep the money?"),
    with_console_text(_("Touch Yes if you did, or No."), "Type 'kept' or 'not-kept'."),
)
ASK_KEPT_WRISTBAND: Final = sentences(
    _("Does the guest keep that wristband? Answer No only if you have taken it back: this frees the ticket's credit."),
    with_console_text("", "Type 'kept' or 'not-kept'."),
)
ANSWER_FIRST: Final = sentences(
    _("first say whether you kept the money for the interrupted top-up. Nothing was changed."),
    with_console_text("", "Type 'kept' or 'not-kept'."),
)
_NOT_ON_WRISTBAND: Final = frozenset({TornTapVerdict.NOT_WRITTEN, TornTapVerdict.SPENT_ELSEWHERE})


def question_about(top_up: Intent) -> str:
    return ASK_KEPT if top_up.credit is None else ASK_KEPT_WRISTBAND


def is_committed_on_cancel(intent: Intent) -> bool:
    is_started_order = intent.order is not None and bool(intent.order.payments)
    is_rest_of_refund = intent.operation is Operation.REFUND and is_started_order
    return is_rest_of_refund or _moved_account(intent) is not None


def has_moved_on(opened: OpenIntent, presented: PresentedWristband) -> bool:
    """Return True if a credit counts as paid, but its wristband has been replaced or paid out since."""
    known = presented.standing
    is_closed = known is not None and (known.replaced_by is not None or known.is_paid_out)
    return is_closed and opened.committed and is_committed_on_cancel(opened.intent)


def cancel_torn_credit(state: TapState, intent: Intent, context: TapContext) -> Transition:
    """Stop waiting for the wristband. Aborting the credit could leave unpaid money on it."""
    if is_committed_on_cancel(intent):
        return _commit_unconfirmed(state, intent, context)
    release: tuple[events.Effect, ...] = ()
    if intent.is_paid_by_card:  # The intent has the payment too, so the order need not block the register.
        state = replace(state, partial=None)
        release = (events.SaveOrder(None),)
    notice = order_notice(TapNotice.NOT_WITHOUT_WRISTBAND, intent)
    if intent.operation in TOP_UPS and intent.amount_minor:
        state = replace(state, cancelled_load=intent if intent.credit else None)
        notice = replace(notice, note=question_about(intent))
    return replace(state, phase=idle_phase(state, context)), (*release, Show(notice))


def insist_on_answer(state: TapState, basket: Basket | None = None) -> Transition | None:
    """Refuse an order while nobody has said what became of a torn top-up's payment. Otherwise return None."""
    top_up = state.unanswered_top_up
    if top_up is None:
        return None
    if isinstance(state.phase, Unfinished):
        if basket is not None and basket.is_same_order(top_up):
            return None  # Staff are trying it again, and have not moved on.
        if state.phase.intent != top_up:
            return notify(state, TapNotice.HOLD_AGAIN, state.phase.intent)
    return replace(state, phase=Idle()), (Show(events.CommandRejected(ANSWER_FIRST, NO_PREVIOUS_ORDER)),)


def record_answer(state: TapState, top_up: Intent, *, is_kept: bool) -> Transition:
    """Store whether staff kept the money for a cancelled top-up."""
    state = replace(state, cancelled_load=None)
    if not is_kept:
        return abort(state, Aborting(top_up, AbortReason.NOT_SERVED))
    paid = next(replace(opened, is_paid=True) for opened in state.open_intents if opened.intent == top_up)
    intents = tuple(paid if opened.intent == top_up else opened for opened in state.open_intents)
    state = replace(state, open_intents=intents)
    return state, (events.RecordKept(paid), Show(order_notice(TapNotice.MONEY_KEPT, top_up)))


def unwritten(top_up: Intent, context: TapContext) -> TapRefusal:
    """Tell staff that the cash which they kept is the guest's. This ends any armed order, so that they notice."""
    assert context.terms is not None
    text = _("Top up {amount} again without payment, or return the cash: the earlier top-up is not on this wristband.")
    text = text.format(amount=context.terms.currency.format(top_up.amount_minor))
    return TapRefusal(DeclineReason.NOT_WRITTEN, text, _("One moment, please."), charge_status="")


def explain_unwritten(
    state: TapState, presented: PresentedWristband, refusal: TapRefusal, context: TapContext
) -> TapRefusal:
    """Do not call a wristband a copy that lacks only a credit which this device committed, and can still write."""
    if refusal.reason is not DeclineReason.OLDER_STATE:
        return refusal
    for intent in (opened.intent for opened in state.open_intents if opened.committed):
        is_owed = intent.card == presented.card and is_committed_on_cancel(intent)
        if is_owed and resolve_with_logs(intent, presented, context) is TornTapVerdict.NOT_WRITTEN:
            text = _("Tap this wristband without an order first: an earlier credit is not on it yet.")
            return replace(refusal, explanation=text, attendee=_("One moment, please."))
    return refusal


def post_read_credit(state: TapState, was_read: Callable[[Intent], bool]) -> Transition | None:
    """Commit a torn credit that has reached its wristband, between orders. Return None if there is none.

    A part of a refund is left open, because the rest of it needs the guest.
    """
    if not isinstance(state.phase, Idle | Unfinished):
        return None
    for intent in state.torn_intents:
        if intent.operation not in CREDITS or intent.is_partial_payment:
            continue
        is_other_order_open = state.partial is not None and not _is_of_saved_order(state, intent)
        if not is_other_order_open and was_read(intent):
            return _post_credit(state, intent)
    return None


def _is_of_saved_order(state: TapState, intent: Intent) -> bool:
    return state.partial is not None and intent.order is not None and belongs_to(state.partial, intent)


def _post_credit(state: TapState, intent: Intent) -> Transition:
    saved = state.partial
    after, _armed = on_final_tap_committed(state, Committing(intent, 0, None))
    was_awaited = saved is not None or state.phase == Unfinished(intent)
    phase = Idle() if was_awaited else state.phase
    rest = tuple(opened for opened in state.open_intents if opened.intent != intent)
    if intent.order is None or not intent.order.about:  # `void` must still mean the sale that staff last saw.
        after = replace(after, last_sale=state.last_sale)
    notice = replace(order_notice(TapNotice.CREDIT_POSTED, intent), order=intent.order)
    effects = events.PostCredit(intent, saved), Show(notice), events.DropIntent(intent.tap_id)
    return replace(after, phase=phase, open_intents=rest), effects


def drop_credited_top_up(state: TapState, presented: PresentedWristband, context: TapContext) -> Transition:
    """Forget an unwritten top-up that is credited, or that any till may complete. An abort would end that credit."""
    phase = state.phase
    intent = next((torn for torn in state.torn_intents if torn.card == presented.card), None)
    if intent is None or not isinstance(phase, Idle | Armed | Unfinished):
        return state, ()
    if resolve_with_logs(intent, presented, context) not in _NOT_ON_WRISTBAND:
        return state, ()
    can_sync = intent.operation in TOP_UPS and intent.credit is None and presented.record is not None
    is_repeated = isinstance(phase, Armed) and phase.basket.is_same_order(intent)
    if can_sync and context.interrupted_credits(intent.card).is_credited_or_due(intent.tap_id):
        if isinstance(phase, Armed) and _is_entered_again(phase.basket, intent):
            phase = replace(phase, basket=replace(phase.basket, resumes_top_up=True))
    elif is_repeated or intent.tap_id not in presented.settlement.credited_top_ups:
        return state, ()
    rest = tuple(opened for opened in state.open_intents if opened.intent != intent)
    state = replace(state, phase=Idle() if phase == Unfinished(intent) else phase, open_intents=rest)
    if _is_of_saved_order(state, intent):
        return replace(state, phase=Idle(), partial=None), (events.SaveOrder(None), events.DropIntent(intent.tap_id))
    return state, (events.DropIntent(intent.tap_id),)


def _is_entered_again(basket: Basket, torn: Intent) -> bool:
    """A card that the terminal has just charged is a new payment."""
    is_plain_top_up = basket.operation in TOP_UPS and basket.credit is None and basket.corrects is None
    return is_plain_top_up and not basket.is_paid_by_card and basket.amount_minor == torn.amount_minor


def resolve_with_logs(intent: Intent, presented: PresentedWristband, context: TapContext) -> TornTapVerdict:
    """Resolve a torn tap. A wristband that lacks a credit proves nothing if another copy is known to have it."""
    verdict = resolve(intent, presented.view)
    known = presented.standing
    if intent.info is TOP_UP_VOID and known is not None:
        # A replacement, a copy or the bank has the money, and staff return none before the commit. So the top-up
        # stands, even if this chip shows the void (spec/tap.md, "Correcting a top-up").
        is_money_elsewhere = known.replaced_by is not None or known.sibling is not None or known.is_paid_out
        if is_money_elsewhere:
            return TornTapVerdict.SPENT_ELSEWHERE
    is_lost = known is not None and known.is_lost
    if is_lost and intent.operation is Operation.PAYOUT and verdict not in _NOT_ON_WRISTBAND:
        return TornTapVerdict.UNCLEAR  # Committing it would tell staff to hand the cash to a finder.
    if intent.operation in CREDITS and verdict in _NOT_ON_WRISTBAND:
        standing = context.standing_after(intent)
        if standing is not None and standing.consumed_by is not None:
            return TornTapVerdict.MOVED_ON
    return verdict


def find_credit_of_replaced(state: TapState, standing_after: Callable[[Intent], WristbandStanding]) -> Intent | None:
    """Return a torn credit whose wristband has been replaced, if no order is under way."""
    if not isinstance(state.phase, Idle) or state.phase.unpaid is not None or state.partial is not None:
        return None
    torn = (intent for intent in state.torn_intents if intent.operation in CREDITS and intent.amount_minor)
    return next((intent for intent in torn if standing_after(intent).replaced_by is not None), None)


def on_wristband_replaced(state: TapState, intent: Intent, context: TapContext) -> Transition:
    """Credit the old account, from which a further reissue moves the money. Only staff know whether cash was taken."""
    is_ticket_load = intent.credit is not None
    if is_ticket_load and _is_overwritten(context.standing_after(intent)):
        return abort(state, Aborting(intent, AbortReason.SPENT_ELSEWHERE))  # The ticket has had its credit back since.
    is_credited = intent.tap_id in context.interrupted_credits(intent.card).credited
    if is_credited and _is_overwritten(context.standing_after(intent)):
        return close_intent(state, intent, None, context)  # A commit would contradict the balance sync.
    is_paid = intent.is_paid_by_card or any(opened.is_paid for opened in state.open_intents if opened.intent == intent)
    if intent.operation in TOP_UPS and not is_paid and not is_ticket_load:
        asking = replace(state, phase=ConfirmingServed(intent, None, context.now_us))
        return notify(asking, TapNotice.ASK_SERVED, intent, _remedy(intent))
    return _commit_unconfirmed(state, intent, context)


def _is_overwritten(standing: WristbandStanding | None) -> bool:
    """Return True if another tap was written in the place of a record that no device has read."""
    if standing is None or standing.consumed_by is not None:
        return False
    # The reissue may have consumed the same record, but it wrote to another wristband.
    return standing.sibling is not None and standing.sibling != standing.replaced_by


def _commit_unconfirmed(state: TapState, intent: Intent, context: TapContext) -> Transition:
    committing = Committing(intent, context.now_us, None, is_unconfirmed=True)
    return replace(state, phase=committing), (events.CommitEntry(intent),)


def _remedy(intent: Intent) -> str:
    text = _("If that wristband is lost or was replaced, 'reissue {number}' at a till moves its balance.").vary(
        on_page="If wristband {number} is lost, a till can move its balance with Replace wristband."
    )
    return text.format(number=wristband_number(intent.card))


def await_confirmation(state: TapState, intent: Intent, context: TapContext) -> Transition:
    """Announce a committed credit whose record was not read back. Its intent stays open for the wristband."""
    return notify(replace(state, phase=idle_phase(state, context)), TapNotice.COUNTS_AS_PAID, intent, _remedy(intent))


def refuse_second_payment(state: TapState, basket: Basket, previous: PreviousOrder) -> Transition | None:
    """Refuse a new order, which displaces `previous`, if a torn credit must be settled first. Otherwise return None."""
    for intent in state.torn_intents:
        displaced = previous if previous.unfinished != intent else NO_PREVIOUS_ORDER
        if _waits_for_reissue(state, basket, intent) or _loads_same_ticket(basket, intent):
            notice = order_notice(TapNotice.HOLD_AGAIN, intent, displaced)
            return replace(state, phase=Unfinished(intent)), (Show(notice),)
        if _refunds_same_sale(basket, intent) and not _is_retry(basket, intent):
            notice = order_notice(TapNotice.NOT_WITHOUT_WRISTBAND, intent, displaced)
            return replace(state, phase=Idle()), (Show(notice),)
    return None


def _waits_for_reissue(state: TapState, basket: Basket, intent: Intent) -> bool:
    """Return True if `intent` is a reissue that the register is waiting for, or whose account the basket also moves."""
    account = _moved_account(intent)
    if account is None:
        return False
    return state.phase == Unfinished(intent) or account == _moved_account(basket)


def _is_retry(basket: Basket, intent: Intent) -> bool:
    return basket.card == intent.card and basket.is_same_order(intent)


def _moved_account(tap: Basket | Intent) -> bytes | None:
    """Return the id of the old wristband if this is a reissue onto another one."""
    if tap.operation is not Operation.REISSUE:
        return None
    old = decode_record(tap.about).card
    return None if old == tap.card else old


def _loads_same_ticket(basket: Basket, intent: Intent) -> bool:
    if basket.credit is None or intent.credit is None or basket.corrects is not None:
        return False
    return basket.credit.ticket == intent.credit.ticket


def _refunds_same_sale(basket: Basket, intent: Intent) -> bool:
    if basket.order is None or intent.order is None:
        return False
    return intent.is_refund and basket.order.about == intent.order.about
