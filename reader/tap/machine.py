"""The tap as a state machine. Pure: an event and the surroundings in, the next state and effects out.

``sense -> read -> verify -> risk -> INTENT (fsync) -> write the idle slot -> read back -> COMMIT (fsync) -> green``

The rules that :data:`TRANSITIONS` and the functions below it carry out (docs/spec/tap.md):

1. Nothing is written to a card before its intent is durable, and nothing is green before its COMMIT is durable.
2. COMMIT requires the written record, byte for byte, read back from the same card (or shown by it later).
3. A tap id belongs to one basket for ever: a torn tap of the same basket writes the identical record again; another
   order on the same card first aborts the old tap, durably, and goes on under its own tap id.
4. An intent ends in a COMMIT or an ABORT and is dropped only after that: after the green light was on, or after the
   ABORT was durable. Open intents survive a restart; the newest is still the order at the counter, the others wait
   for their cards.
5. A COMMIT whose green light nobody saw is "PAID: serve" when its card comes back: never a second debit. The same
   order, rung up again meanwhile, is that order, and is disarmed.
6. What the card cannot say, staff is asked (were the goods, or the cash, handed over?); where staff cannot say it
   either, the intent stays open and its amount is unknown. Nothing is committed by guess. What raises a balance is
   cancelled only once the wristband shows that it has none of it.
7. A decline moves no money, and no other wristband is charged for that order unless staff says so. Where only the
   settlement service's answer is missing, the order waits for the wristband to be held again.
8. The last sale can be taken back on the wristband that paid it, and on no other; a wristband that is not the one only
   makes staff look for it.
9. One order waits at a time, and whatever staff type next ends it: another order, `void`, or what cannot be meant. So
   does time (:data:`ORDER_TIMEOUT_S`). What is shown then names it. So no guest pays what was rung up for another. Only
   `cancel` and the wristband itself end an order of which a write was begun.
10. An order that waits for a check belongs to the wristband that was held.
11. What else may pay an order, and what becomes of one that is paid in parts, is in `tap_tenders.py`.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from mesh.core.kinds import Operation
from mesh.entries.transaction import CREDITS
from mesh.entries.wristband_record import WristbandRecord
from mesh.errors import LocalError
from mesh.limits import OPEN_INTENTS_MAX
from reader.card import BlankWristband, ValidWristband, record_of
from reader.orders.intent import Basket, Intent, IntentDraft, OpenIntent, next_basket
from reader.orders.operations import OPERATIONS, Handover
from reader.orders.order import CheckoutOrder
from reader.orders.saved_order import SavedOrder
from reader.tap.events import (
    AbortDurable,
    Amber,
    Arm,
    Balance,
    Cancel,
    CardCharged,
    CardNotCharged,
    CardResultUnknown,
    CommitDurable,
    Effect,
    Event,
    Green,
    GreenShown,
    IntentDurable,
    InvalidCommand,
    NotServed,
    OrderTimedOut,
    PayCard,
    PayCash,
    PayVoucher,
    PayWristband,
    PreviousOrder,
    ReadBack,
    Red,
    RequestOnlineCheck,
    Screen,
    Served,
    Show,
    SlotRead,
    SlotWritten,
    StoreIntent,
    TapNotice,
    VoidLast,
    WristbandLost,
    WristbandRead,
    WriteSlot,
)
from reader.tap.phases import (
    TRANSITIONS,
    Aborting,
    AbortReason,
    Acknowledging,
    Armed,
    AwaitingTerminal,
    Committing,
    ConfirmingCharge,
    ConfirmingServed,
    Idle,
    IntentPending,
    Phase,
    ReadingBack,
    Unfinished,
    Writing,
)
from reader.tap.split_payment import (
    announce_aborted_order,
    belongs_to,
    handle_payment_event,
    last_sale_after,
    order_paid_by,
    partial_after_abort,
    partial_after_commit,
    remind_of_unseen_sale,
    renew_basket,
    unseen_sale_notice,
    void_basket,
    wait_for_terminal,
)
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
    order_notice,
)
from reader.wristbands.amounts import amount_for, is_replaced_wristband
from reader.wristbands.authorisation import (
    NOT_CHARGED,
    DeclineReason,
    PresentedWristband,
    TapRefusal,
    TapRequest,
    authorise,
    check_wristband,
)
from reader.wristbands.statement import statement_for_refusal
from reader.wristbands.torn_tap import TornTapVerdict, resolve

__all__ = ["TapContext", "TapState", "UnexpectedTapEvent", "handle", "has_timed_out", "start"]

ORDER_TIMEOUT_S: Final = 120
"""How long an order waits for a wristband. A guest who looks for it under a sleeve needs less; one who comes later is
probably another. An order that ends too early is typed again, one that ends too late may charge the wrong guest."""

DECLINED_ORDER_TIMEOUT_S: Final = 60
"""How long an order that was declined can still be paid in another way."""


class UnexpectedTapEvent(LocalError):
    """This event cannot happen in this phase: the caller carried out an effect that was not asked for."""


_NOT_KNOWN: Final = "Whether this order was charged is not known: cancel it, and send the guest to the till."


def _needs_no_confirmation(intent: Intent) -> bool:
    """Whether there is nothing to ask staff; nor is there where a new wristband was issued with nothing on it, or
    before all is paid."""
    return (
        OPERATIONS[intent.operation].handover is Handover.NOTHING
        or intent.amount_minor == 0
        or intent.is_partial_payment
    )


def start(
    open_intents: Sequence[OpenIntent], last_sale: CheckoutOrder | None = None, half: SavedOrder | None = None
) -> Transition:
    """The machine after a start or a restart, with what must be shown at once (rules 4 and 5)."""
    paid = [one.intent for one in open_intents if one.committed]
    torn = [one.intent for one in open_intents if not one.committed]
    shows: list[Effect] = [Show(order_notice(TapNotice.PAID_BEFORE_RESTART, intent)) for intent in paid]
    phase: Phase = Idle()
    if half is not None and half.order.is_settled:
        shows.append(Show(unseen_sale_notice(half.order)))
    elif half is not None and half.is_aborted:
        shows += announce_aborted_order(half.order)
        half = None
    elif half is not None:
        left = next_basket(half.order)
        phase = ConfirmingCharge(left) if half.at_terminal else Idle(left)
        shows.append(Show(order_notice(TapNotice.ASK_TERMINAL if half.at_terminal else TapNotice.STILL_TO_PAY, left)))
    if torn and (half is None or (not half.at_terminal and belongs_to(half, torn[-1]))):
        phase = Unfinished(torn[-1])
        shows.append(Show(order_notice(TapNotice.UNFINISHED_AT_START, torn[-1])))
    return TapState(phase, tuple(open_intents), last_sale, half), tuple(shows)


def has_timed_out(machine: TapState, now_us: int) -> bool:
    """Whether an order waits, and its guest is probably gone."""
    match machine.phase:
        case Armed(since_us=since):
            return now_us - since > ORDER_TIMEOUT_S * 1_000_000
        case Idle(unpaid=Basket(), since_us=since) if machine.partial is None:
            return now_us - since > DECLINED_ORDER_TIMEOUT_S * 1_000_000
        case _:
            return False


def handle(machine: TapState, event: Event, around: TapContext) -> Transition:
    """Take one step, or raise :class:`UnexpectedTapEvent` and change nothing."""
    allowed = TRANSITIONS[type(machine.phase)].get(type(event))
    if allowed is None:
        raise UnexpectedTapEvent(f"a {type(event).__name__} cannot happen while {type(machine.phase).__name__}")
    after, effects = _step(machine, event, around)
    assert type(after.phase) in allowed, (machine.phase, event, after.phase)
    return after, effects


def _step(machine: TapState, event: Event, around: TapContext) -> Transition:
    match machine.phase, event:
        case _, (Arm() | Cancel() | VoidLast() | Served() | NotServed() | InvalidCommand() | OrderTimedOut()):
            return handle_staff_event(machine, event, around)
        case (
            _,
            (
                PayCash()
                | PayCard()
                | PayWristband()
                | PayVoucher()
                | CardCharged()
                | CardNotCharged()
                | CardResultUnknown()
            ),
        ):
            return handle_payment_event(machine, event, around)
        case _, WristbandRead():
            return _on_wristband_read(machine, event, around)
        case IntentPending(draft=draft, is_torn=is_torn, began_us=began), IntentDurable(opened=opened):
            intent = opened.intent
            write = WriteSlot(draft.slot, intent.written, erases=is_torn)
            return replace(
                machine, phase=Writing(intent, draft.slot, began), open_intents=(*machine.open_intents, opened)
            ), (write,)
        case Writing(intent=intent, slot=slot, began_us=began), SlotWritten():
            return replace(machine, phase=ReadingBack(intent, began)), (ReadBack(slot),)
        case ReadingBack(intent=intent, began_us=began), SlotRead(data=data) if data == intent.written:
            return commit(machine, intent, began, None)
        case ((Writing(intent=intent) | ReadingBack(intent=intent)), (WristbandLost() | SlotRead())):
            return replace(machine, phase=Unfinished(intent)), (Show(order_notice(TapNotice.HOLD_AGAIN, intent)),)
        case Committing(), CommitDurable():
            return _on_committed(machine, machine.phase, around)
        case Acknowledging(intent=intent, armed=armed), GreenShown():
            ended, dropped = close_intent(machine, intent, armed, around)
            return ended, (*dropped, *remind_if_armed(ended))
        case Aborting(), AbortDurable():
            return _on_aborted(machine, machine.phase, around)
        case _:
            raise UnexpectedTapEvent(f"a {type(event).__name__} cannot happen while {type(machine.phase).__name__}")


# --- A wristband is there ---------------------------------------------------------------------------------------


def _on_wristband_read(machine: TapState, read: WristbandRead, around: TapContext) -> Transition:
    match machine.phase:
        case AwaitingTerminal() | ConfirmingCharge():
            return wait_for_terminal(machine)
        case ConfirmingServed(intent=intent):
            return machine, (Show(order_notice(TapNotice.ASK_SERVED, intent)),)
        case Unfinished(intent=intent):
            return _resume_torn_tap(machine, intent, read, around)
        case Armed() if has_timed_out(machine, around.now_us):
            idle, said = handle_staff_event(machine, OrderTimedOut(), around)
            after, effects = _on_wristband_read(idle, read, around)
            return after, (*said, *effects)
        case Armed(basket=basket):
            return _resolve_earlier_tap(machine, basket, read) or _charge(machine, basket, read, around)
        case _:
            return _resolve_earlier_tap(machine, None, read) or _show_balance(machine, read, around)


def _resolve_earlier_tap(machine: TapState, armed: Basket | None, read: WristbandRead) -> Transition | None:
    """Settle what an earlier tap left open on this card, if the card can say (rules 3, 5 and 6)."""
    for one in machine.open_intents:
        if one.intent.card != read.presented.card:
            continue
        still = None if armed and armed.is_same_order(one.intent) else armed
        match one.committed, resolve(one.intent, read.presented.view):
            case False, (TornTapVerdict.WRITTEN | TornTapVerdict.MOVED_ON) if one.intent.is_partial_payment:
                if one.intent.operation not in CREDITS:
                    # The rest was never paid, so nothing was handed out.
                    return abort(machine, Aborting(one.intent, AbortReason.NOT_SERVED, armed, read))
                if (half := machine.partial) is not None and not belongs_to(half, one.intent):
                    # The wristband has that money. What goes back with it waits for the order at the counter.
                    return remind_of_unseen_sale(machine) or (
                        machine,
                        (Show(order_notice(TapNotice.FINISH_FIRST, next_basket(half.order))),),
                    )
                return commit(machine, one.intent, read.began_us, still)
            case True, (TornTapVerdict.WRITTEN | TornTapVerdict.MOVED_ON):
                green = Green(one.intent, record_of(one.intent.written).balance, 0.0, already_paid=True)
                return replace(machine, phase=Acknowledging(one.intent, still)), (Show(green),)
            case False, TornTapVerdict.WRITTEN:
                return commit(machine, one.intent, read.began_us, still)
            case False, TornTapVerdict.MOVED_ON if _needs_no_confirmation(one.intent):
                return commit(machine, one.intent, read.began_us, still)
            case False, TornTapVerdict.MOVED_ON:
                asking = ConfirmingServed(one.intent, armed, read.began_us)
                return replace(machine, phase=asking), (Show(order_notice(TapNotice.ASK_SERVED, one.intent)),)
            case False, TornTapVerdict.NOT_WRITTEN:
                return abort(machine, Aborting(one.intent, AbortReason.BASKET_CHANGED, armed, read))
            case False, TornTapVerdict.SPENT_ELSEWHERE:
                return abort(machine, Aborting(one.intent, AbortReason.SPENT_ELSEWHERE, armed, read))
            case _:
                continue
    return None


def _charge(machine: TapState, basket: Basket, read: WristbandRead, around: TapContext) -> Transition:
    presented = read.presented
    if basket.refund_method is not None:
        return machine, (Show(armed_notice(basket)),)
    if basket.card not in {b"", presented.card}:
        return machine, (Show(order_notice(TapNotice.NOT_THE_ONE_THAT_PAID, basket)),)
    if is_replaced_wristband(basket, presented.card):
        return machine, (Show(order_notice(TapNotice.NOT_THE_OLD_ONE, basket)),)
    amount = amount_for(basket, presented)
    record: WristbandRecord | TapRefusal
    if isinstance(amount, TapRefusal):
        record = amount
    else:
        basket = replace(basket, amount_minor=amount)
        order = TapRequest(basket.operation, amount)
        record = authorise(order, presented, around.terms, around.device, around.name_of)
    if isinstance(record, WristbandRecord):
        record = _check_storage(machine, around) or record
    if isinstance(record, TapRefusal):
        return _decline(machine, basket, presented, record, around)
    assert around.terms is not None and isinstance(presented.view, BlankWristband | ValidWristband)
    draft = IntentDraft(
        tap_id=basket.tap_id,
        card=presented.card,
        operation=basket.operation,
        amount_minor=basket.amount_minor,
        witness=presented.view.sealed if isinstance(presented.view, ValidWristband) else b"",
        record=record,
        slot=presented.view.idle,
        document=around.terms.document,
        about=basket.about,
        order=basket.order,
    )
    return replace(machine, phase=IntentPending(draft, presented.view.is_torn, read.began_us)), (StoreIntent(draft),)


def _check_storage(machine: TapState, around: TapContext) -> TapRefusal | None:
    """A tap that may not be saved does not begin."""
    why = around.storage_obstacle()
    if why is None and len(machine.open_intents) >= OPEN_INTENTS_MAX:
        why = (
            f"{OPEN_INTENTS_MAX} taps of this reader are unresolved: their wristbands never came back. Nothing was "
            f"charged. Show this reader to whoever runs the venue before it sells on."
        )
    if why is None:
        return None
    return TapRefusal(DeclineReason.CANNOT_SAVE, why, "This bar cannot take your order now. Nothing was charged.")


def _decline(
    machine: TapState, basket: Basket, presented: PresentedWristband, refusal: TapRefusal, around: TapContext
) -> Transition:
    # Before the screen says so: what it says is true even if the power goes then.
    ask = () if refusal.check is None else (RequestOnlineCheck(refusal.check, basket.tap_id),)
    if refusal.reason is DeclineReason.CHECK_NEEDED:
        armed = Armed(replace(basket, card=presented.card), around.now_us)
        return replace(machine, phase=armed), (*ask, Show(order_notice(TapNotice.CHECK_NEEDED, basket)))
    red = _red(presented, basket, refusal, around)
    if basket.order is None or basket.order.about:
        return replace(machine, phase=idle_phase(machine, around)), (*ask, Show(red))
    if refusal.reason is DeclineReason.NOT_ENOUGH_BALANCE and isinstance(presented.view, ValidWristband):
        red = replace(red, available_minor=presented.view.record.balance)
    return replace(machine, phase=Idle(basket, around.now_us)), (*ask, Show(red))


def _red(presented: PresentedWristband, order: Basket | None, refusal: TapRefusal, around: TapContext) -> Red:
    return Red(
        presented.card,
        order,
        refusal,
        statement_for_refusal(refusal, presented, around.device.roles, around.account_of),
    )


def _show_balance(machine: TapState, read: WristbandRead, around: TapContext) -> Transition:
    """No order: say what the wristband holds, or what speaks against it."""
    presented = read.presented
    refusal = check_wristband(presented, around.terms, around.name_of) if around.terms else None
    if refusal is not None:
        return machine, (Show(_red(presented, None, refusal, around)),)
    if isinstance(presented.view, ValidWristband):
        record = presented.view.record
        return machine, (Show(Balance(presented.card, record.seq, record.balance, around.account_of(presented))),)
    return machine, (Show(Balance(presented.card, 0, 0)),)


def _resume_torn_tap(machine: TapState, intent: Intent, read: WristbandRead, around: TapContext) -> Transition:
    presented = read.presented
    if presented.card != intent.card:
        return machine, (Show(order_notice(TapNotice.ANOTHER_WRISTBAND, intent)),)
    match resolve(intent, presented.view):
        case TornTapVerdict.WRITTEN:
            return commit(machine, intent, read.began_us, None)
        case TornTapVerdict.MOVED_ON if _needs_no_confirmation(intent):
            return commit(machine, intent, read.began_us, None)
        case TornTapVerdict.MOVED_ON:
            asking = ConfirmingServed(intent, None, read.began_us)
            return replace(machine, phase=asking), (Show(order_notice(TapNotice.ASK_SERVED, intent)),)
        case TornTapVerdict.SPENT_ELSEWHERE:
            refusal = TapRefusal(
                DeclineReason.SPENT_ELSEWHERE,
                "This wristband was spent at another reader before this tap was finished. Nothing was charged here: "
                "ring the order up again.",
                "Please hold your wristband once more when asked.",
            )
            return abort(machine, Aborting(intent, AbortReason.SPENT_ELSEWHERE, refusal=refusal))
        case TornTapVerdict.NOT_WRITTEN:
            return _retry_write(machine, intent, read, around)
        case TornTapVerdict.UNCLEAR:
            refused = check_wristband(presented, around.terms, around.name_of) if around.terms else None
            if refused is not None:
                refused = replace(refused, staff=refused.staff.replace(NOT_CHARGED, _NOT_KNOWN))
                return machine, (Show(_red(presented, _basket_of(intent), refused, around)),)
            return machine, (Show(order_notice(TapNotice.CANNOT_FOLLOW, intent)),)


def _retry_write(machine: TapState, intent: Intent, read: WristbandRead, around: TapContext) -> Transition:
    """The identical record, to the slot that is idle; unless the card was held or copied since (nothing is on it)."""
    view = read.presented.view
    assert isinstance(view, BlankWristband | ValidWristband)
    refused = check_wristband(read.presented, around.terms, around.name_of) if around.terms else None
    if refused is not None:
        return abort(machine, Aborting(intent, AbortReason.DECLINED, refusal=refused))
    write = WriteSlot(view.idle, intent.written, erases=view.is_torn)
    return replace(machine, phase=Writing(intent, view.idle, read.began_us)), (write,)


# --- How an intent ends -----------------------------------------------------------------------------------------


def _on_committed(machine: TapState, phase: Committing, around: TapContext) -> Transition:
    intent = phase.intent
    half, last = partial_after_commit(machine.partial, intent), machine.last_sale
    if intent.is_partial_payment:
        assert half is not None, "what is half paid is kept"
        rest = tuple(one for one in machine.open_intents if one.intent.tap_id != intent.tap_id)
        basket = next_basket(half.order)
        after = replace(machine, phase=Armed(basket, around.now_us), open_intents=rest, partial=half)
        ended = None if phase.armed is None or phase.armed.order == basket.order else phase.armed
        return after, (Show(order_notice(TapNotice.STILL_TO_PAY, basket, PreviousOrder(ended))),)
    if intent.operation is Operation.SALE or intent.order is not None:
        last = last_sale_after(last, order_paid_by(intent))
    elif intent.operation is Operation.VOID and half == machine.partial:
        last = None
    armed = phase.armed
    if half != machine.partial and half is not None and any(part.card for part in half.order.payments):
        armed = void_basket(half.order)
    milliseconds = (around.now_us - phase.began_us) / 1000
    green = Green(intent, record_of(intent.written).balance, milliseconds, already_paid=False)
    kept = tuple(
        replace(one, committed=one.committed or one.intent.tap_id == intent.tap_id) for one in machine.open_intents
    )
    after = replace(machine, phase=Acknowledging(intent, armed), open_intents=kept, last_sale=last, partial=half)
    return after, (Show(green),)


def _on_aborted(machine: TapState, phase: Aborting, around: TapContext) -> Transition:
    machine = replace(machine, partial=partial_after_abort(machine.partial, phase.intent))
    armed = renew_basket(phase.armed, phase.intent, machine.partial)
    ended, _ = close_intent(machine, phase.intent, armed, around)  # The intent was dropped with the ABORT entry.
    said = Show(_abort_screen(phase))
    if phase.reason is AbortReason.CANCELLED and (half := machine.partial) is not None:
        # Only this tap is over. What else was paid of the order stays paid, so nobody may hand it back.
        assert isinstance(said.screen, Amber)
        still = Show(order_notice(TapNotice.STILL_TO_PAY, next_basket(half.order)))
        return ended, (Show(replace(said.screen, order=None)), still)
    if phase.read is None:
        return ended, (said, *remind_if_armed(ended))
    # Straight to the charge: another open tap of this card, left by a damaged past, waits for the next time.
    after, more = _charge(ended, armed, phase.read, around) if armed else _show_balance(ended, phase.read, around)
    return after, (said, *more)


def _abort_screen(phase: Aborting) -> Screen:
    if phase.refusal is not None:
        return Red(phase.intent.card, _basket_of(phase.intent), phase.refusal)
    match phase.reason:
        case AbortReason.CANCELLED:
            return order_notice(TapNotice.CANCELLED, phase.intent, PreviousOrder(unfinished=phase.intent))
        case AbortReason.NOT_SERVED:
            return order_notice(TapNotice.CREDITED, phase.intent)
        case _:
            return order_notice(TapNotice.EARLIER_ORDER_NOT_CHARGED, phase.intent)


def _basket_of(intent: Intent) -> Basket:
    return Basket(intent.operation, intent.amount_minor, intent.tap_id)
