"""The tap as a state machine. Pure: an event and the surroundings in, the next state and effects out.

``sense -> read -> verify -> risk -> INTENT (fsync) -> write the idle slot -> read back -> COMMIT (fsync) -> green``

The rules that :data:`TABLE` and the functions below it carry out (docs/spec/tap.md):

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
   does time (:data:`ORDER_WAITS_S`). What is shown then names it. So no guest pays what was rung up for another. Only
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
from mesh.entries.wristband_record import CardRecord
from mesh.errors import LocalError
from mesh.limits import OPEN_INTENTS_MAX
from reader.card import Blank, Shown, record_of
from reader.orders.intent import Basket, Intent, IntentDraft, OpenIntent, next_part
from reader.orders.operations import OPERATIONS, Hands
from reader.orders.order import Rung
from reader.orders.saved_order import OpenOrder
from reader.tap.events import (
    AbortDurable,
    Amber,
    Arm,
    AskCheck,
    Balance,
    Before,
    Cancel,
    CardCharged,
    CardLost,
    CardNotCharged,
    CardRead,
    CardUnknown,
    CommitDurable,
    Effect,
    Event,
    Green,
    GreenShown,
    IntentDurable,
    Misunderstood,
    Notice,
    NotServed,
    PayCard,
    PayCash,
    PayVoucher,
    PayWristband,
    ReadBack,
    Red,
    Screen,
    Served,
    Show,
    SlotRead,
    SlotWritten,
    StoreIntent,
    VoidLast,
    WaitedTooLong,
    WriteSlot,
)
from reader.tap.phases import (
    TABLE,
    Aborting,
    Acknowledging,
    Armed,
    Asking,
    AskingTerminal,
    AtTerminal,
    Committing,
    Idle,
    IntentPending,
    Phase,
    ReadingBack,
    Unfinished,
    Why,
    Writing,
)
from reader.tap.split_payment import (
    anew,
    as_sold,
    belongs_to,
    giving_back,
    half_after,
    half_without,
    last_after,
    other_ways,
    sold_before,
    until_terminal_answers,
    was_given_up,
    was_sold,
)
from reader.tap.staff_actions import staff_does, still_armed
from reader.tap.state import Around, Machine, Step, abort, amber, armed, at_rest, commit, end
from reader.wristbands.amounts import amount_for, is_the_old_one
from reader.wristbands.authorisation import NOT_CHARGED, Decline, Order, Presented, Refusal, next_for, objection
from reader.wristbands.statement import known_of
from reader.wristbands.torn_tap import Verdict, resolve

__all__ = ["Around", "Machine", "OutOfPlace", "handle", "has_waited_too_long", "start"]

ORDER_WAITS_S: Final = 120
"""How long an order waits for a wristband. A guest who looks for it under a sleeve needs less; one who comes later is
probably another. An order that ends too early is typed again, one that ends too late may charge the wrong guest."""

UNPAID_WAITS_S: Final = 60
"""How long an order that was declined can still be paid in another way."""


class OutOfPlace(LocalError):
    """This event cannot happen in this phase: the caller carried out an effect that was not asked for."""


_NOT_KNOWN: Final = "Whether this order was charged is not known: cancel it, and send the guest to the till."


def _is_settled_by_wristband(intent: Intent) -> bool:
    """Whether there is nothing to ask staff; nor is there where a new wristband was issued with nothing on it, or
    before all is paid."""
    return OPERATIONS[intent.operation].hands is Hands.NOTHING or intent.amount_minor == 0 or intent.pays_a_part


def start(open_intents: Sequence[OpenIntent], last_sale: Rung | None = None, half: OpenOrder | None = None) -> Step:
    """The machine after a start or a restart, with what must be shown at once (rules 4 and 5)."""
    paid = [one.intent for one in open_intents if one.committed]
    torn = [one.intent for one in open_intents if not one.committed]
    shows: list[Effect] = [Show(amber(Notice.PAID_BEFORE_RESTART, intent)) for intent in paid]
    phase: Phase = Idle()
    if half is not None and half.rung.is_settled:
        shows.append(Show(sold_before(half.rung)))
    elif half is not None and half.is_given_up:
        shows += was_given_up(half.rung)
        half = None
    elif half is not None:
        left = next_part(half.rung)
        phase = AskingTerminal(left) if half.at_terminal else Idle(left)
        shows.append(Show(amber(Notice.ASK_TERMINAL if half.at_terminal else Notice.STILL_TO_PAY, left)))
    if torn and (half is None or (not half.at_terminal and belongs_to(half, torn[-1]))):
        phase = Unfinished(torn[-1])
        shows.append(Show(amber(Notice.UNFINISHED_AT_START, torn[-1])))
    return Machine(phase, tuple(open_intents), last_sale, half), tuple(shows)


def has_waited_too_long(machine: Machine, now_us: int) -> bool:
    """Whether an order waits, and its guest is probably gone."""
    match machine.phase:
        case Armed(since_us=since):
            return now_us - since > ORDER_WAITS_S * 1_000_000
        case Idle(unpaid=Basket(), since_us=since) if machine.half is None:
            return now_us - since > UNPAID_WAITS_S * 1_000_000
        case _:
            return False


def handle(machine: Machine, event: Event, around: Around) -> Step:
    """Take one step, or raise :class:`OutOfPlace` and change nothing."""
    allowed = TABLE[type(machine.phase)].get(type(event))
    if allowed is None:
        raise OutOfPlace(f"a {type(event).__name__} cannot happen while {type(machine.phase).__name__}")
    after, effects = _step(machine, event, around)
    assert type(after.phase) in allowed, (machine.phase, event, after.phase)
    return after, effects


def _step(machine: Machine, event: Event, around: Around) -> Step:
    match machine.phase, event:
        case _, (Arm() | Cancel() | VoidLast() | Served() | NotServed() | Misunderstood() | WaitedTooLong()):
            return staff_does(machine, event, around)
        case (
            _,
            (PayCash() | PayCard() | PayWristband() | PayVoucher() | CardCharged() | CardNotCharged() | CardUnknown()),
        ):
            return other_ways(machine, event, around)
        case _, CardRead():
            return _card_read(machine, event, around)
        case IntentPending(draft=draft, is_torn=is_torn, began_us=began), IntentDurable(opened=opened):
            intent = opened.intent
            write = WriteSlot(draft.slot, intent.written, erases=is_torn)
            return replace(machine, phase=Writing(intent, draft.slot, began), open=(*machine.open, opened)), (write,)
        case Writing(intent=intent, slot=slot, began_us=began), SlotWritten():
            return replace(machine, phase=ReadingBack(intent, began)), (ReadBack(slot),)
        case ReadingBack(intent=intent, began_us=began), SlotRead(data=data) if data == intent.written:
            return commit(machine, intent, began, None)
        case ((Writing(intent=intent) | ReadingBack(intent=intent)), (CardLost() | SlotRead())):
            return replace(machine, phase=Unfinished(intent)), (Show(amber(Notice.HOLD_AGAIN, intent)),)
        case Committing(), CommitDurable():
            return _committed(machine, machine.phase, around)
        case Acknowledging(intent=intent, armed=armed), GreenShown():
            ended, dropped = end(machine, intent, armed, around)
            return ended, (*dropped, *still_armed(ended))
        case Aborting(), AbortDurable():
            return _aborted(machine, machine.phase, around)
        case _:
            raise OutOfPlace(f"a {type(event).__name__} cannot happen while {type(machine.phase).__name__}")


# --- A wristband is there ---------------------------------------------------------------------------------------


def _card_read(machine: Machine, read: CardRead, around: Around) -> Step:
    match machine.phase:
        case AtTerminal() | AskingTerminal():
            return until_terminal_answers(machine)
        case Asking(intent=intent):
            return machine, (Show(amber(Notice.ASK_SERVED, intent)),)
        case Unfinished(intent=intent):
            return _held_again(machine, intent, read, around)
        case Armed() if has_waited_too_long(machine, around.now_us):
            idle, said = staff_does(machine, WaitedTooLong(), around)
            after, effects = _card_read(idle, read, around)
            return after, (*said, *effects)
        case Armed(basket=basket):
            return _earlier_tap(machine, basket, read) or _charge(machine, basket, read, around)
        case _:
            return _earlier_tap(machine, None, read) or _look(machine, read, around)


def _earlier_tap(machine: Machine, armed: Basket | None, read: CardRead) -> Step | None:
    """Settle what an earlier tap left open on this card, if the card can say (rules 3, 5 and 6)."""
    for one in machine.open:
        if one.intent.card != read.presented.card:
            continue
        still = None if armed and armed.same_order(one.intent) else armed
        match one.committed, resolve(one.intent, read.presented.view):
            case False, (Verdict.WRITTEN | Verdict.MOVED_ON) if one.intent.pays_a_part:
                if one.intent.operation not in CREDITS:
                    # The rest was never paid, so nothing was handed out.
                    return abort(machine, Aborting(one.intent, Why.NOT_SERVED, armed, read))
                if (half := machine.half) is not None and not belongs_to(half, one.intent):
                    # The wristband has that money. What goes back with it waits for the order at the counter.
                    return was_sold(machine) or (machine, (Show(amber(Notice.FINISH_FIRST, next_part(half.rung))),))
                return commit(machine, one.intent, read.began_us, still)
            case True, (Verdict.WRITTEN | Verdict.MOVED_ON):
                green = Green(one.intent, record_of(one.intent.written).balance, 0.0, already=True)
                return replace(machine, phase=Acknowledging(one.intent, still)), (Show(green),)
            case False, Verdict.WRITTEN:
                return commit(machine, one.intent, read.began_us, still)
            case False, Verdict.MOVED_ON if _is_settled_by_wristband(one.intent):
                return commit(machine, one.intent, read.began_us, still)
            case False, Verdict.MOVED_ON:
                asking = Asking(one.intent, armed, read.began_us)
                return replace(machine, phase=asking), (Show(amber(Notice.ASK_SERVED, one.intent)),)
            case False, Verdict.NOT_WRITTEN:
                return abort(machine, Aborting(one.intent, Why.BASKET_CHANGED, armed, read))
            case False, Verdict.SPENT_ELSEWHERE:
                return abort(machine, Aborting(one.intent, Why.SPENT_ELSEWHERE, armed, read))
            case _:
                continue
    return None


def _charge(machine: Machine, basket: Basket, read: CardRead, around: Around) -> Step:
    presented = read.presented
    if basket.only is not None:
        return machine, (Show(armed(basket)),)
    if basket.card not in {b"", presented.card}:
        return machine, (Show(amber(Notice.NOT_THE_ONE_THAT_PAID, basket)),)
    if is_the_old_one(basket, presented.card):
        return machine, (Show(amber(Notice.NOT_THE_OLD_ONE, basket)),)
    amount = amount_for(basket, presented)
    record: CardRecord | Refusal
    if isinstance(amount, Refusal):
        record = amount
    else:
        basket = replace(basket, amount_minor=amount)
        order = Order(basket.operation, amount)
        record = next_for(order, presented, around.terms, around.device, around.name_of)
    if isinstance(record, CardRecord):
        record = _cannot_save(machine, around) or record
    if isinstance(record, Refusal):
        return _refused(machine, basket, presented, record, around)
    assert around.terms is not None and isinstance(presented.view, Blank | Shown)
    draft = IntentDraft(
        tap_id=basket.tap_id,
        card=presented.card,
        operation=basket.operation,
        amount_minor=basket.amount_minor,
        witness=presented.view.sealed if isinstance(presented.view, Shown) else b"",
        record=record,
        slot=presented.view.idle,
        document=around.terms.document,
        about=basket.about,
        rung=basket.rung,
    )
    return replace(machine, phase=IntentPending(draft, presented.view.is_torn, read.began_us)), (StoreIntent(draft),)


def _cannot_save(machine: Machine, around: Around) -> Refusal | None:
    """A tap that may not be saved does not begin."""
    why = around.cannot_save()
    if why is None and len(machine.open) >= OPEN_INTENTS_MAX:
        why = (
            f"{OPEN_INTENTS_MAX} taps of this reader are unresolved: their wristbands never came back. Nothing was "
            f"charged. Show this reader to whoever runs the venue before it sells on."
        )
    if why is None:
        return None
    return Refusal(Decline.CANNOT_SAVE, why, "This bar cannot take your order now. Nothing was charged.")


def _refused(machine: Machine, basket: Basket, presented: Presented, refusal: Refusal, around: Around) -> Step:
    # Before the screen says so: what it says is true even if the power goes then.
    ask = () if refusal.check is None else (AskCheck(refusal.check, basket.tap_id),)
    if refusal.reason is Decline.CHECK_NEEDED:
        armed = Armed(replace(basket, card=presented.card), around.now_us)
        return replace(machine, phase=armed), (*ask, Show(amber(Notice.CHECK_NEEDED, basket)))
    red = _red(presented, basket, refusal, around)
    if basket.rung is None or basket.rung.about:
        return replace(machine, phase=at_rest(machine, around)), (*ask, Show(red))
    if refusal.reason is Decline.NOT_ENOUGH_BALANCE and isinstance(presented.view, Shown):
        red = replace(red, has_minor=presented.view.record.balance)
    return replace(machine, phase=Idle(basket, around.now_us)), (*ask, Show(red))


def _red(presented: Presented, order: Basket | None, refusal: Refusal, around: Around) -> Red:
    return Red(presented.card, order, refusal, known_of(refusal, presented, around.device.roles, around.account_of))


def _look(machine: Machine, read: CardRead, around: Around) -> Step:
    """No order: say what the wristband holds, or what speaks against it."""
    presented = read.presented
    refusal = objection(presented, around.terms, around.name_of) if around.terms else None
    if refusal is not None:
        return machine, (Show(_red(presented, None, refusal, around)),)
    if isinstance(presented.view, Shown):
        record = presented.view.record
        return machine, (Show(Balance(presented.card, record.seq, record.balance, around.account_of(presented))),)
    return machine, (Show(Balance(presented.card, 0, 0)),)


def _held_again(machine: Machine, intent: Intent, read: CardRead, around: Around) -> Step:
    presented = read.presented
    if presented.card != intent.card:
        return machine, (Show(amber(Notice.ANOTHER_WRISTBAND, intent)),)
    match resolve(intent, presented.view):
        case Verdict.WRITTEN:
            return commit(machine, intent, read.began_us, None)
        case Verdict.MOVED_ON if _is_settled_by_wristband(intent):
            return commit(machine, intent, read.began_us, None)
        case Verdict.MOVED_ON:
            asking = Asking(intent, None, read.began_us)
            return replace(machine, phase=asking), (Show(amber(Notice.ASK_SERVED, intent)),)
        case Verdict.SPENT_ELSEWHERE:
            refusal = Refusal(
                Decline.SPENT_ELSEWHERE,
                "This wristband was spent at another reader before this tap was finished. Nothing was charged here: "
                "ring the order up again.",
                "Please hold your wristband once more when asked.",
            )
            return abort(machine, Aborting(intent, Why.SPENT_ELSEWHERE, refusal=refusal))
        case Verdict.NOT_WRITTEN:
            return _write_again(machine, intent, read, around)
        case Verdict.UNCLEAR:
            refused = objection(presented, around.terms, around.name_of) if around.terms else None
            if refused is not None:
                refused = replace(refused, staff=refused.staff.replace(NOT_CHARGED, _NOT_KNOWN))
                return machine, (Show(_red(presented, _order_of(intent), refused, around)),)
            return machine, (Show(amber(Notice.CANNOT_FOLLOW, intent)),)


def _write_again(machine: Machine, intent: Intent, read: CardRead, around: Around) -> Step:
    """The identical record, to the slot that is idle; unless the card was held or copied since (nothing is on it)."""
    view = read.presented.view
    assert isinstance(view, Blank | Shown)
    refused = objection(read.presented, around.terms, around.name_of) if around.terms else None
    if refused is not None:
        return abort(machine, Aborting(intent, Why.DECLINED, refusal=refused))
    write = WriteSlot(view.idle, intent.written, erases=view.is_torn)
    return replace(machine, phase=Writing(intent, view.idle, read.began_us)), (write,)


# --- How an intent ends -----------------------------------------------------------------------------------------


def _committed(machine: Machine, phase: Committing, around: Around) -> Step:
    intent = phase.intent
    half, last = half_after(machine.half, intent), machine.last_sale
    if intent.pays_a_part:
        assert half is not None, "what is half paid is kept"
        rest = tuple(one for one in machine.open if one.intent.tap_id != intent.tap_id)
        basket = next_part(half.rung)
        after = replace(machine, phase=Armed(basket, around.now_us), open=rest, half=half)
        ended = None if phase.armed is None or phase.armed.rung == basket.rung else phase.armed
        return after, (Show(amber(Notice.STILL_TO_PAY, basket, Before(ended))),)
    if intent.operation is Operation.SALE or intent.rung is not None:
        last = last_after(last, as_sold(intent))
    elif intent.operation is Operation.VOID and half == machine.half:
        last = None
    armed = phase.armed
    if half != machine.half and half is not None and any(part.card for part in half.rung.paid):
        armed = giving_back(half.rung)
    milliseconds = (around.now_us - phase.began_us) / 1000
    green = Green(intent, record_of(intent.written).balance, milliseconds, already=False)
    kept = tuple(replace(one, committed=one.committed or one.intent.tap_id == intent.tap_id) for one in machine.open)
    after = replace(machine, phase=Acknowledging(intent, armed), open=kept, last_sale=last, half=half)
    return after, (Show(green),)


def _aborted(machine: Machine, phase: Aborting, around: Around) -> Step:
    machine = replace(machine, half=half_without(machine.half, phase.intent))
    armed = anew(phase.armed, phase.intent, machine.half)
    ended, _ = end(machine, phase.intent, armed, around)  # The intent was dropped with the ABORT entry.
    said = Show(_word_of_abort(phase))
    if phase.why is Why.CANCELLED and (half := machine.half) is not None:
        # Only this tap is over. What else was paid of the order stays paid, so nobody may hand it back.
        assert isinstance(said.screen, Amber)
        still = Show(amber(Notice.STILL_TO_PAY, next_part(half.rung)))
        return ended, (Show(replace(said.screen, rung=None)), still)
    if phase.read is None:
        return ended, (said, *still_armed(ended))
    # Straight to the charge: another open tap of this card, left by a damaged past, waits for the next time.
    after, more = _charge(ended, armed, phase.read, around) if armed else _look(ended, phase.read, around)
    return after, (said, *more)


def _word_of_abort(phase: Aborting) -> Screen:
    if phase.refusal is not None:
        return Red(phase.intent.card, _order_of(phase.intent), phase.refusal)
    match phase.why:
        case Why.CANCELLED:
            return amber(Notice.CANCELLED, phase.intent, Before(unfinished=phase.intent))
        case Why.NOT_SERVED:
            return amber(Notice.CREDITED, phase.intent)
        case _:
            return amber(Notice.EARLIER_ORDER_NOT_CHARGED, phase.intent)


def _order_of(intent: Intent) -> Basket:
    return Basket(intent.operation, intent.amount_minor, intent.tap_id)
