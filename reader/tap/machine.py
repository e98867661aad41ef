"""The tap state machine: a pure function from state, event and context to the next state and its effects.

A tap is a write-ahead protocol between the reader's disk and the wristband::

    read -> authorise -> INTENT (fsync) -> write the idle slot -> confirm or read back -> COMMIT (fsync) -> green

A tap that is interrupted between INTENT and COMMIT is *torn*. The rules (see also docs/spec/tap.md):

1. No valid record is written before its intent is durable, and nothing is green before its COMMIT is durable.
2. COMMIT requires the chip's confirmation of an atomic write, or reading the written record, byte for byte, from the
   same wristband, at once or later.
3. A tap id is never reused for another basket. Retrying a torn tap writes the identical record. Another order on
   the same wristband first aborts the torn tap durably, then proceeds under its own tap id.
4. An intent is dropped only after its green light was shown or its ABORT is durable. Open intents survive a restart:
   the newest becomes the current order, and the others wait for their wristbands.
5. A COMMIT whose green light was never shown displays "PAID: serve" when its wristband returns, and is not debited
   again. An identical order entered meanwhile is treated as that order and disarmed.
6. If the wristband cannot resolve a torn tap, staff are asked whether goods or cash were handed over. If they cannot
   tell, the intent stays open: no debit is committed by guess. A torn credit counts as paid, which is the only
   exception to rule 2 (:mod:`reader.tap.torn_credits`).
7. A decline moves no money, and no other wristband pays that order unless staff re-arm it. If only an online check
   is outstanding, the order stays armed.
8. The last sale can be voided only on the wristband that paid it. For its replacement, it is refunded in the ledger.
9. One order is armed at a time. Another order, `void`, an invalid command or :data:`ORDER_TIMEOUT_S` ends it, with a
   notice that names it, so that no guest pays for another. Once a write has begun, only `cancel` or the wristband
   itself ends the order.
10. An order that waits for an online check is bound to the wristband that was presented. The approval is for that
    order alone (:mod:`reader.tap.approvals`).
11. Other payment methods and split payments follow :mod:`reader.tap.payment_flow`.
12. Once staff are told to give an order up, no tap completes it unless they arm it again.
13. No order starts until staff have said whether they kept the money for a torn top-up. A till completes a kept
    top-up instead of giving a second credit (:mod:`reader.tap.completion`).
"""

from collections.abc import Sequence
from typing import Final

from mesh.errors import LocalError
from mesh.limits import OPEN_INTENTS_MAX
from mesh.messages import _
from mesh.payments.entries.wristband_record import WristbandRecord
from mesh.payments.formats.tap_labels import goods_part
from mesh.values import replace
from reader.card import BlankWristband, ValidWristband
from reader.orders.intent import Basket, Intent, IntentDraft, OpenIntent
from reader.orders.operations import TICKET_CREDIT, TOP_UPS, Handover
from reader.orders.order import CheckoutOrder
from reader.orders.saved_order import SavedOrder
from reader.payments.handler import Pay
from reader.payments.top_up_voids import card_refund_after, refund_order
from reader.payments.top_ups import NOT_POSSIBLE, tap_supplement, with_charge_status
from reader.tap import approvals, cash_payouts, completion, events, payment_flow, phases, spent_vouchers, torn_credits
from reader.tap.allowance_queue import next_in_queue
from reader.tap.cancellation import abandon_refund, refund_without_write
from reader.tap.events import Amber, Green, Red, Screen, Show, TapNotice, WristbandRead, WriteSlot
from reader.tap.phases import Aborting, AbortReason, Armed, ConfirmingServed, Idle, Unfinished, Writing
from reader.tap.staff_actions import handle_staff_event, remind_if_armed
from reader.tap.state import (
    TapContext,
    TapState,
    Transition,
    abort,
    armed_notice,
    close_intent,
    commit,
    idle_phase,
    notify,
    order_notice,
)
from reader.wristbands.amounts import amount_for, is_replaced_wristband
from reader.wristbands.authorisation import DeclineReason, PresentedWristband, TapRefusal, authorise, check_wristband
from reader.wristbands.order_checks import check_revocation, next_tap
from reader.wristbands.overrides import find_override
from reader.wristbands.replacement import with_current_balance
from reader.wristbands.statement import statement_for_refusal
from reader.wristbands.ticket_credit import check_load
from reader.wristbands.torn_tap import TornTapVerdict

__all__ = ["TapContext", "TapState", "UnexpectedTapEvent", "handle", "has_timed_out", "start"]

ORDER_TIMEOUT_S: Final = 120
"""Lifetime of an armed order. Too short only means entering it again; too long may charge the next guest."""

DECLINED_ORDER_TIMEOUT_S: Final = 60
"""Time during which a declined order can still be paid by another method."""

METHOD_TIMEOUT_S: Final = 600
"""Lifetime of a top-up that waits for its method. Staff may be counting the float, and no tap can complete it."""

GIVE_UP_NOTICES: Final = (TapNotice.CANNOT_FOLLOW, NOT_POSSIBLE)
"""The notices whose only instruction is to cancel."""


class UnexpectedTapEvent(LocalError):
    """The event is not allowed in the current phase, which is a bug in the caller."""


_CHARGE_UNKNOWN: Final = _(
    "Cancel, and send the guest to a till. It is not known whether this order was charged."
).vary(
    at_till="Cancel, and tap the wristband again to check its balance. It is not known whether this order was "
    "completed."
)


def _needs_confirmation(intent: Intent) -> bool:
    """Return True if goods or cash may have been handed over for this tap."""
    if intent.is_partial_payment or intent.is_paid_by_card or intent.amount_minor == 0:
        return False
    return intent.info.handover is not Handover.NOTHING


def _commit(state: TapState, intent: Intent, began_us: int, armed: Basket | None, context: TapContext) -> Transition:
    return commit(state, spent_vouchers.without_spent_vouchers(intent, context), began_us, armed)


def start(
    open_intents: Sequence[OpenIntent],
    last_sale: CheckoutOrder | None = None,
    saved: SavedOrder | None = None,
    context: TapContext | None = None,
) -> Transition:
    """Return the initial state for what the previous process left on disk, and the notices to show (rules 4, 5)."""
    state, restored = payment_flow.restore_order(TapState(Idle(), tuple(open_intents), last_sale, saved), context)
    paid = [Show(order_notice(TapNotice.PAID_BEFORE_RESTART, intent)) for intent in state.committed_intents]
    unpaid = [opened.intent for opened in state.open_intents if not opened.is_paid]
    torn = [intent for intent in state.torn_intents if intent in unpaid]
    if torn and payment_flow.may_resume(state, torn[-1]):
        unfinished = Show(order_notice(TapNotice.UNFINISHED_AT_START, torn[-1]))
        return replace(state, phase=Unfinished(torn[-1])), (*paid, *restored, unfinished)
    return state, (*paid, *restored)


def has_timed_out(state: TapState, now_us: int) -> bool:
    match state.phase:
        case Armed(since_us=since):
            return now_us - since > ORDER_TIMEOUT_S * 1_000_000
        case Idle(unpaid=Basket(asks_method=True), since_us=since):
            return now_us - since > METHOD_TIMEOUT_S * 1_000_000
        case Idle(unpaid=Basket(), since_us=since) if state.partial is None:
            return now_us - since > DECLINED_ORDER_TIMEOUT_S * 1_000_000
        case _:
            return False


def is_confirmed_by_tap(state: TapState, now_us: int) -> bool:
    """Return True if presenting a wristband now means that staff have charged the bank card for a top-up."""
    since_us = state.phase.tap_confirms_since_us if isinstance(state.phase, phases.ConfirmingCharge) else None
    return since_us is not None and now_us - since_us <= ORDER_TIMEOUT_S * 1_000_000


def handle(state: TapState, event: events.Event, context: TapContext) -> Transition:
    """Apply one event. Raise :class:`UnexpectedTapEvent` if the transition table does not allow it."""
    allowed = phases.TRANSITIONS[type(state.phase)].get(type(event))
    if allowed is None:
        raise UnexpectedTapEvent(f"{type(event).__name__} cannot happen in phase {type(state.phase).__name__}")
    after, effects = _step(state, event, context)
    if any(_gives_up(effect, after.tap_id) for effect in effects):
        after = _stop_accepting_taps(after, context)
    assert type(after.phase) in allowed, (state.phase, event, after.phase)
    return after, effects


def _gives_up(effect: events.Effect, tap_id: bytes) -> bool:
    """Return True if the effect tells staff to give up the order with this tap id."""
    match effect:
        case Show(screen=Red(basket=Basket() as basket)):
            return basket.tap_id == tap_id
        case Show(screen=Amber() as amber):
            return amber.tap_id == tap_id and amber.notice in GIVE_UP_NOTICES
        case _:
            return False


def _stop_accepting_taps(state: TapState, context: TapContext) -> TapState:
    """Apply rule 12. The order stays open, so that staff can cancel it as they were told."""
    match state.phase:
        case Armed(basket=basket) if not state.is_cancelling:
            return replace(state, phase=Idle(basket, context.now_us))
        case Unfinished(intent=intent):
            return replace(state, given_up=intent)
        case _:
            return state


def _step(state: TapState, event: events.Event, context: TapContext) -> Transition:
    if state.waiting_payout is not None and isinstance(event, events.Arm | events.Cancel):
        state = replace(state, waiting_payout=None)
    if state.queue is not None and isinstance(event, events.Arm | events.Cancel):
        state = replace(state, queue=None)
    if state.cancelled_load is not None and isinstance(event, events.Arm | events.VoidLast | WristbandRead):
        state = replace(state, cancelled_load=None)
    if state.cancelled_order is not None and isinstance(event, events.Arm | events.VoidLast):
        state, forgotten = payment_flow.forget_cancelled_order(state)  # A program that types orders confirms nothing.
        state, effects = handle_staff_event(state, event, context)
        return state, (*forgotten, *effects)
    if isinstance(event, events.StaffEvent):
        return handle_staff_event(state, event, context)
    if isinstance(event, Pay | events.TerminalResult):
        return payment_flow.handle_payment_event(state, event, context)
    if isinstance(event, WristbandRead):
        return _on_wristband_read(state, event, context)
    if isinstance(event, events.WristbandReplaced):
        return torn_credits.on_wristband_replaced(state, event.intent, context)
    return _on_action_done(state, event, context)


def _on_action_done(state: TapState, event: events.Event, context: TapContext) -> Transition:
    match state.phase, event:
        case phases.IntentPending(draft=draft, is_torn=is_torn, began_us=began), events.IntentDurable(opened=opened):
            intent = opened.intent
            write = WriteSlot(draft.slot, intent.written, erases=is_torn)
            state = replace(state, phase=Writing(intent, draft.slot, began), open_intents=(*state.open_intents, opened))
            return state, (write,)
        case Writing(intent=intent, began_us=began), events.SlotWritten(is_confirmed=True):
            return _on_record_stored(state, intent, began, context)
        case Writing(intent=intent, slot=slot, began_us=began), events.SlotWritten():
            return replace(state, phase=phases.ReadingBack(intent, began)), (events.ReadBack(slot),)
        case phases.ReadingBack(intent=intent, began_us=began), events.SlotRead(data=data) if data == intent.written:
            return _on_record_stored(state, intent, began, context)
        case (
            (Writing(intent=intent) | phases.ReadingBack(intent=intent)),
            (events.WristbandLost() | events.SlotRead()),
        ):
            return _on_torn(state, intent, context)
        case phases.Committing(), events.CommitDurable():
            return _on_committed(state, state.phase, context)
        case phases.Acknowledging(intent=intent, armed=armed), events.GreenShown():
            ended, dropped = close_intent(state, intent, armed, context)
            if ended.partial is not None and ended.partial.is_aborted:  # The last wristband of a cancelled order.
                ended, hand_back = payment_flow.restore_order(ended)
                return ended, (*dropped, *hand_back)
            return ended, (*dropped, *remind_if_armed(ended))
        case Aborting(), events.AbortDurable():
            return _on_aborted(state, state.phase, context)
        case _:
            raise UnexpectedTapEvent(f"{type(event).__name__} cannot happen in phase {type(state.phase).__name__}")


def _on_record_stored(state: TapState, intent: Intent, began_us: int, context: TapContext) -> Transition:
    if intent in state.committed_intents:
        return _show_paid(state, intent, None, context)
    return _commit(state, intent, began_us, None, context)


def _on_torn(state: TapState, intent: Intent, context: TapContext) -> Transition:
    if intent in state.committed_intents:
        return torn_credits.await_confirmation(state, intent, context)
    return notify(replace(state, phase=Unfinished(intent)), TapNotice.HOLD_AGAIN, intent)


def _on_wristband_read(state: TapState, read: WristbandRead, context: TapContext) -> Transition:
    match state.phase:
        case phases.AwaitingTerminal() | phases.ConfirmingCharge():
            return payment_flow.wait_for_terminal(state)
        case ConfirmingServed(intent=intent):
            return notify(state, TapNotice.ASK_SERVED, intent)
        case Unfinished(intent=intent):
            return _resume_torn_tap(state, intent, read, context)
        case Armed() if has_timed_out(state, context.now_us):
            idle, timeout_effects = handle_staff_event(state, events.OrderTimedOut(), context)
            after, effects = _on_wristband_read(idle, read, context)
            return after, (*timeout_effects, *effects)
        case Armed(basket=basket):
            return _resolve_earlier_tap(state, basket, read, context) or _charge(state, basket, read, context)
        case _:
            return _resolve_earlier_tap(state, None, read, context) or _show_balance(state, read, context)


def _resolve_earlier_tap(
    state: TapState, armed: Basket | None, read: WristbandRead, context: TapContext
) -> Transition | None:
    """Resolve an open intent of this wristband (rules 3, 5, 6). Return None if there is none that it can resolve."""
    for opened in state.open_intents:
        intent = opened.intent
        if intent.card != read.presented.card or intent.is_owed or torn_credits.has_moved_on(opened, read.presented):
            continue
        still_armed = next_in_queue(armed, intent) if armed and armed.is_same_order(intent) else armed
        match opened.committed, torn_credits.resolve_with_logs(intent, read.presented, context):
            case False, (TornTapVerdict.WRITTEN | TornTapVerdict.MOVED_ON) if intent.is_partial_payment:
                resolved = payment_flow.resolve_torn_partial_tap(state, intent, armed, read)
                return resolved or commit(state, intent, read.began_us, still_armed)
            case False, (TornTapVerdict.WRITTEN | TornTapVerdict.MOVED_ON) if card_refund_after(intent):
                deferred = payment_flow.defer_to_saved_order(state, intent)
                return deferred or commit(state, intent, read.began_us, still_armed)
            case True, (TornTapVerdict.WRITTEN | TornTapVerdict.MOVED_ON):
                return _show_paid(state, intent, still_armed, context)
            case True, TornTapVerdict.NOT_WRITTEN if armed is None and torn_credits.is_committed_on_cancel(intent):
                return None if check_revocation(context.device.roles) else _write_again(state, intent, read)
            case False, TornTapVerdict.MOVED_ON if _needs_confirmation(intent) and not opened.is_paid:
                asking = ConfirmingServed(intent, armed, read.began_us)
                return notify(replace(state, phase=asking), TapNotice.ASK_SERVED, intent)
            case False, (TornTapVerdict.WRITTEN | TornTapVerdict.MOVED_ON):
                if opened.is_paid and armed and armed.is_same_order(intent):
                    text = completion.describe_kept(intent, context)
                    state = replace(state, instead_of_order=intent.tap_id, added_instead=text)
                return commit(state, intent, read.began_us, still_armed)
            case False, (TornTapVerdict.NOT_WRITTEN | TornTapVerdict.SPENT_ELSEWHERE) if intent.is_paid_by_card and (
                deferred := payment_flow.defer_to_saved_order(state, intent)
            ):
                return deferred
            case False, (TornTapVerdict.NOT_WRITTEN | TornTapVerdict.SPENT_ELSEWHERE) as verdict:
                is_unchanged = verdict is TornTapVerdict.NOT_WRITTEN
                reason = AbortReason.BASKET_CHANGED if is_unchanged else AbortReason.SPENT_ELSEWHERE
                if opened.is_paid and not intent.is_paid_by_card and intent.credit is None:
                    return abort(state, Aborting(intent, reason, refusal=torn_credits.unwritten(intent, context)))
                return abort(state, Aborting(intent, reason, armed, read))
            case _:
                continue
    return None


def _show_paid(state: TapState, intent: Intent, armed: Basket | None, context: TapContext) -> Transition:
    green = Green(
        intent, context.usable_after(intent), 0.0, already_paid=True, remainder=context.remainder_after(intent)
    )
    return replace(state, phase=phases.Acknowledging(intent, armed)), (Show(green),)


def _charge(state: TapState, basket: Basket, read: WristbandRead, context: TapContext) -> Transition:
    presented = read.presented
    if basket.refund_method is not None:
        return state, (Show(armed_notice(basket)),)
    if presented.card in (basket.served or ()):
        return notify(state, TapNotice.HAS_ALLOWANCE, basket)
    if refund := refund_without_write(state, basket, presented, context):
        return refund
    if basket.card not in {b"", presented.card}:
        return notify(state, TapNotice.NOT_THE_ONE_THAT_PAID, basket)
    if basket.order is not None and (removal := spent_vouchers.remove_spent_vouchers(state, basket.order, context)):
        return removal
    basket = with_current_balance(basket, presented)
    match completion.instead_of(basket, presented, context):
        case TapRefusal() as refusal:
            return _decline(state, basket, presented, refusal, context)
        case Basket() as sync:
            text = completion.describe_sync(sync, presented, context)
            return _start_tap(replace(state, instead_of_order=basket.tap_id, added_instead=text), sync, read, context)
        case _:
            return _start_tap(state, basket, read, context)


def _start_tap(state: TapState, basket: Basket, read: WristbandRead, context: TapContext) -> Transition:
    presented = read.presented
    owed_minor = cash_payouts.owed_minor(basket, presented, context)
    if (sync := cash_payouts.sync_before(basket, presented, owed_minor)) is not None:
        return _charge(replace(state, waiting_payout=basket), sync, read, context)
    amount = amount_for(basket, presented, owed_minor)
    if isinstance(amount, TapRefusal):
        refusal = cash_payouts.check_presented(basket, presented, context) or amount
        return _decline(state, basket, presented, refusal, context)
    if is_replaced_wristband(basket, presented.card):
        return notify(state, TapNotice.NOT_THE_OLD_ONE, basket)
    basket = replace(basket, amount_minor=amount)
    tap = next_tap(basket, context.terms)
    checked = approvals.for_order(presented, replace(basket, amount_minor=tap.amount_minor), state)
    record = authorise(tap, checked, context.terms, context.device, context.name_of, state.torn_intents)
    if isinstance(record, WristbandRecord):
        record = _check_ticket(basket, record, context) or _check_storage(state, context) or record
    if isinstance(record, TapRefusal):
        return _decline(state, basket, presented, record, context)
    assert context.terms is not None and isinstance(presented.view, BlankWristband | ValidWristband)
    draft = IntentDraft(
        tap_id=basket.tap_id,
        card=presented.card,
        operation=basket.operation,
        amount_minor=tap.amount_minor,
        witness=presented.view.sealed if isinstance(presented.view, ValidWristband) else b"",
        record=record,
        slot=presented.view.idle,
        document=context.terms.document,
        about=basket.about,
        order=basket.order,
        supplement=tap_supplement(basket),
        adjustment=basket.adjustment,
        override=find_override(basket, checked),
    )
    pending = phases.IntentPending(draft, presented.view.is_torn, read.began_us)
    if basket.served is not None:
        state = replace(state, queue=basket)
    return replace(state, phase=pending, share=basket if tap.later_minor else None), (events.StoreIntent(draft),)


def _check_ticket(basket: Basket, record: WristbandRecord, context: TapContext) -> TapRefusal | None:
    """A withdrawal or another till's load may have arrived since the ticket was scanned."""
    if basket.credit is None or basket.corrects is not None or context.terms is None:
        return None
    ticket, start_minor = basket.credit
    part, credit = range(start_minor, start_minor + basket.amount_minor), context.ticket_credit(ticket)
    return check_load(credit, part, record.card, record.seq, context.terms.currency, context.name_of)


def _check_storage(state: TapState, context: TapContext) -> TapRefusal | None:
    """Refuse to start a tap that might not be saved."""
    obstacle = context.storage_obstacle()
    if obstacle is None and len(state.open_intents) >= OPEN_INTENTS_MAX:
        obstacle = _(
            "Use another reader, and call a manager: this one has {count} unfinished payments. Nothing was charged."
        ).format(count=OPEN_INTENTS_MAX)
    if obstacle is None:
        return None
    attendee = _("This bar cannot take your order now. Nothing was charged.")
    return TapRefusal(DeclineReason.CANNOT_SAVE, obstacle, attendee, charge_status="")


def _decline(
    state: TapState, basket: Basket, presented: PresentedWristband, refusal: TapRefusal, context: TapContext
) -> Transition:
    # The check request is stored before the screen announces it, so the notice is true even after a power cut.
    request_check: tuple[events.Effect, ...] = ()
    is_waiting = refusal.reason is DeclineReason.CHECK_NEEDED
    if refusal.check is not None:
        part = replace(basket, amount_minor=next_tap(basket, context.terms).amount_minor)
        approval = approvals.approval_for(refusal.check, part, presented, context.device.key_id)
        # A declined order reserves nothing. Its response only shows that the service is reachable again.
        approval = approval if is_waiting else replace(approval, amount_minor=0)
        request_check = (events.RequestOnlineCheck(approval, refusal.check.limit, basket.tap_id),)
    if is_waiting:
        armed = Armed(replace(basket, card=presented.card), context.now_us)
        return replace(state, phase=armed), (*request_check, Show(order_notice(TapNotice.CHECK_NEEDED, basket)))
    refusal = torn_credits.explain_unwritten(state, presented, refusal, context)
    red = _red(presented, basket, with_charge_status(refusal, basket), context)
    if basket.order is None or basket.order.required_method is not None:
        return replace(state, phase=idle_phase(state, context)), (*request_check, Show(red))
    if refusal.reason is DeclineReason.NOT_ENOUGH_BALANCE and isinstance(presented.view, ValidWristband):
        red = replace(red, available_minor=presented.spendable_minor(goods_part(basket.tap_id, basket.amount_minor)))
    return replace(state, phase=Idle(basket, context.now_us)), (*request_check, Show(red))


def _red(presented: PresentedWristband, basket: Basket | None, refusal: TapRefusal, context: TapContext) -> Red:
    statement = statement_for_refusal(refusal, presented, context.device.roles, context.account_of)
    return Red(presented.card, basket, refusal, statement)


def _show_balance(state: TapState, read: WristbandRead, context: TapContext) -> Transition:
    presented = read.presented
    refusal = check_wristband(presented, context.terms, context.name_of) if context.terms else None
    if refusal is not None:
        return state, (Show(_red(presented, None, refusal, context)),)
    if isinstance(presented.view, ValidWristband):
        record = presented.view.record
        balance = events.Balance(presented.card, record.seq, presented.free_minor, context.account_of(presented))
        return state, (Show(balance),)
    return state, (Show(events.Balance(presented.card, 0, 0)),)


def _resume_torn_tap(state: TapState, intent: Intent, read: WristbandRead, context: TapContext) -> Transition:
    presented = read.presented
    if presented.card != intent.card:
        return notify(state, TapNotice.ANOTHER_WRISTBAND, intent)
    verdict = TornTapVerdict.UNCLEAR
    if intent != state.given_up:
        verdict = torn_credits.resolve_with_logs(intent, presented, context)
    match verdict:
        case TornTapVerdict.WRITTEN:
            return _commit(state, intent, read.began_us, None, context)
        case TornTapVerdict.MOVED_ON if not _needs_confirmation(intent):
            return _commit(state, intent, read.began_us, None, context)
        case TornTapVerdict.MOVED_ON:
            asking = ConfirmingServed(intent, None, read.began_us)
            return notify(replace(state, phase=asking), TapNotice.ASK_SERVED, intent)
        case TornTapVerdict.SPENT_ELSEWHERE:
            refusal = TapRefusal(
                DeclineReason.SPENT_ELSEWHERE,
                _("Enter the order again: this wristband was used at another reader in the meantime."),
                _("Please tap your wristband again when asked."),
                charge_status=_("Nothing was charged here.").vary(no_charge="Nothing was changed."),
            )
            return abort(state, Aborting(intent, AbortReason.SPENT_ELSEWHERE, refusal=refusal))
        case TornTapVerdict.NOT_WRITTEN:
            return _retry_write(state, intent, read, context)
        case TornTapVerdict.UNCLEAR:
            refused = check_wristband(presented, context.terms, context.name_of) if context.terms else None
            if refused is not None:
                refused = replace(refused, charge_status=_CHARGE_UNKNOWN)
                return state, (Show(_red(presented, _basket_of(intent), refused, context)),)
            return notify(state, TapNotice.CANNOT_FOLLOW, intent)


def _retry_write(state: TapState, intent: Intent, read: WristbandRead, context: TapContext) -> Transition:
    """Write the identical record again, unless the wristband was since blocked or cloned, or this device revoked."""
    refusal = check_wristband(read.presented, context.terms, context.name_of) if context.terms else None
    refusal = refusal or check_revocation(context.device.roles)
    if refusal is not None:
        return abort(state, Aborting(intent, AbortReason.DECLINED, refusal=refusal))
    return _write_again(state, intent, read)


def _write_again(state: TapState, intent: Intent, read: WristbandRead) -> Transition:
    view = read.presented.view
    assert isinstance(view, BlankWristband | ValidWristband)
    write = WriteSlot(view.idle, intent.written, erases=view.is_torn)
    return replace(state, phase=Writing(intent, view.idle, read.began_us)), (write,)


def _on_committed(state: TapState, phase: phases.Committing, context: TapContext) -> Transition:
    intent = phase.intent
    if resumed := cash_payouts.resume_after_sync(state, intent, context):
        return resumed
    if intent.is_partial_payment:
        return payment_flow.on_partial_tap_committed(state, phase, context)
    if (refund := card_refund_after(intent)) is not None:
        return payment_flow.await_card_refund(state, phase, refund_order(refund), context)
    state, armed = payment_flow.on_final_tap_committed(state, phase)
    if state.queue is not None and state.queue.tap_id == intent.tap_id:
        armed = next_in_queue(state.queue, intent)
    elapsed_ms = (context.now_us - phase.began_us) / 1000
    remainder = context.remainder_after(intent)
    warning = state.added_instead if intent.tap_id == state.instead_of_order else ""
    green = Green(intent, context.usable_after(intent), elapsed_ms, False, remainder, warning)
    open_intents = tuple(
        replace(opened, committed=True) if opened.intent.tap_id == intent.tap_id else opened
        for opened in state.open_intents
    )
    if phase.is_unconfirmed:
        return torn_credits.await_confirmation(replace(state, open_intents=open_intents), intent, context)
    return replace(state, phase=phases.Acknowledging(intent, armed), open_intents=open_intents), (Show(green),)


def _on_aborted(state: TapState, phase: Aborting, context: TapContext) -> Transition:
    state, armed = payment_flow.on_tap_aborted(state, phase)
    state = close_intent(state, phase.intent, armed, context)[0]  # The ABORT transaction dropped the stored intent.
    if phase.reason is AbortReason.REFUND_ABANDONED:
        return abandon_refund(state, context)
    screen = _abort_screen(phase)
    if state.partial is not None and state.partial.is_aborted:
        return payment_flow.restore_order(state)  # Staff must refund a top-up to the bank card.
    if phase.reason is AbortReason.CANCELLED and state.partial is not None:
        assert isinstance(screen, Amber)
        return payment_flow.on_partial_tap_cancelled(state, screen)
    if phase.read is None:
        return state, (Show(screen), *remind_if_armed(state))
    # A second open intent of this wristband, possible only after damage, waits for its next presentation.
    state, effects = _charge(state, armed, phase.read, context) if armed else _show_balance(state, phase.read, context)
    return state, (Show(screen), *effects)


def _abort_screen(phase: Aborting) -> Screen:
    if phase.refusal is not None:
        return Red(phase.intent.card, _basket_of(phase.intent), with_charge_status(phase.refusal, phase.intent))
    match phase.reason:
        case AbortReason.CANCELLED:
            return order_notice(TapNotice.CANCELLED, phase.intent, events.PreviousOrder(unfinished=phase.intent))
        case AbortReason.NOT_SERVED if phase.intent.operation in TOP_UPS:
            return order_notice(TapNotice.MONEY_RETURNED, phase.intent)
        case AbortReason.NOT_SERVED:
            return order_notice(TapNotice.CREDITED, phase.intent)
        case _:
            return order_notice(TapNotice.EARLIER_ORDER_NOT_CHARGED, phase.intent)


def _basket_of(intent: Intent) -> Basket:
    return Basket(
        intent.operation,
        intent.amount_minor,
        intent.tap_id,
        credit=intent.credit if intent.info is TICKET_CREDIT else None,
    )
