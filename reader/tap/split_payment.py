"""An order that something else than one wristband pays: cash, a card, several wristbands, and any mix of these. Pure.

1. A part that is paid is kept, with the order, until the rest is: a power cut loses neither. The SALE entry comes last.
2. Until then no other order begins. Staff has the rest paid, or gives back what was: on the wristband that paid it, or,
   where that is gone, in the ledger alone; a till then corrects the wristband.
3. Money is taken from a card once. What the terminal does not say is read there by staff, and never asked again. Where
   it charged a card after staff had read that it had not, staff is told, however the order was paid meanwhile.
4. What is taken back goes back on what paid it, the last part first, and whole: once a part is given back, the rest is
   too. Where the wristband that should have it is gone, the ledger gives it back.
5. An order that was declined can be paid in another way for a while, and by a wristband only once staff says so.
6. Where the power went before anybody saw that an order was paid, staff is told at the next start, and says so first.
   So they are where it went before anybody saw what a cancelled order has to hand back.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from mesh.core.kinds import Operation
from mesh.entries.sale import Order, TenderKind, open_line, tap_id_of
from mesh.limits import SALE_TENDERS_MAX
from reader.orders.intent import Basket, Intent, OpenIntent, next_part
from reader.orders.order import Part, Rung
from reader.orders.saved_order import OpenOrder
from reader.tap.events import (
    Amber,
    AskTerminal,
    CardCharged,
    CardNotCharged,
    CardUnknown,
    CreditPart,
    GiveUpOrder,
    KeepOrder,
    Notice,
    PayCard,
    PayCash,
    PayVoucher,
    PayWristband,
    Sell,
    Settled,
    Show,
)
from reader.tap.phases import Armed, Asking, AskingTerminal, AtTerminal, Idle, Unfinished
from reader.tap.state import GOES_BACK, Around, Machine, Step, amber
from reader.tap.voucher import voucher_part


def other_ways(
    machine: Machine,
    event: PayCash | PayCard | PayWristband | PayVoucher | CardCharged | CardNotCharged | CardUnknown,
    around: Around,
) -> Step:
    """Staff says what pays the order, or the card terminal answers."""
    match machine.phase, event:
        case ((AtTerminal() | AskingTerminal()), (CardCharged() | CardNotCharged() | CardUnknown())):
            return _terminal_says(machine, event, around)
        case ((AtTerminal() | AskingTerminal()), _):
            return until_terminal_answers(machine)
        case Asking(intent=intent), _:
            return machine, (Show(amber(Notice.ASK_SERVED, intent)),)
        case Unfinished(intent=intent), _:
            return machine, (Show(amber(Notice.HOLD_AGAIN, intent)),)
        case _, (PayCash() | PayCard() | PayWristband() | PayVoucher()):
            return was_sold(machine) or _pays(machine, event, around)
        case _:
            return machine, (Show(Amber(Notice.NOTHING_TO_ANSWER)),)


def until_terminal_answers(machine: Machine) -> Step:
    """Nothing else happens at this counter before it is known whether the card was charged."""
    assert isinstance(machine.phase, AtTerminal | AskingTerminal)
    waits = Notice.AT_TERMINAL if isinstance(machine.phase, AtTerminal) else Notice.ASK_TERMINAL
    return machine, (Show(amber(waits, machine.phase.basket)),)


def was_sold(machine: Machine) -> Step | None:
    """What staff hears until they have said that they know of the sale before the restart."""
    if machine.half is None or not machine.half.rung.is_settled:
        return None
    return machine, (Show(sold_before(machine.half.rung)),)


def sold_before(rung: Rung) -> Amber:
    """That an order was paid, and nobody saw it."""
    operation = Operation.SALE if rung.total_minor >= 0 else Operation.REFUND
    return Amber(Notice.SOLD_BEFORE_RESTART, rung.nonce, operation, abs(rung.total_minor), rung=rung)


def seen(machine: Machine) -> Step:
    """Staff knows."""
    assert machine.half is not None
    said = replace(sold_before(machine.half.rung), notice=Notice.PAID_SEEN)
    return replace(machine, half=None), (KeepOrder(None), Show(said))


def _payable(machine: Machine) -> Basket | None:
    """The order that can be paid now by whatever staff says."""
    if machine.half is not None and isinstance(machine.phase, Armed | Idle):
        return None if machine.half.rung.is_settled else next_part(machine.half.rung)
    match machine.phase:
        case Armed(basket=basket) | Idle(unpaid=Basket() as basket) if basket.rung is not None:
            return basket
        case _:
            return None


def _pays(machine: Machine, event: PayCash | PayCard | PayWristband | PayVoucher, around: Around) -> Step:
    """Staff says what pays the order."""
    basket = _payable(machine)
    if basket is None or basket.rung is None:
        return machine, (Show(Amber(Notice.NOTHING_TO_PAY)),)
    rung, only = basket.rung, _only(basket.rung)
    match event:
        case PayCash(handed_minor=handed) if only in {None, TenderKind.CASH}:
            due = rung.back[0].amount_minor if rung.back else rung.left_minor
            given = due if handed is None or due < 0 or rung.back else min(due, handed)
            return _paid(machine, rung.with_part(Part(TenderKind.CASH, given)), around, handed or 0)
        case PayCard() if only in {None, TenderKind.CARD}:
            due = rung.back[0].amount_minor if rung.back else rung.left_minor
            half, request = OpenOrder(rung, at_terminal=True), machine.asked + 1
            asked = replace(machine, phase=AtTerminal(next_part(rung), request), half=half, asked=request)
            told = Show(amber(Notice.AT_TERMINAL, next_part(rung)))
            return asked, (KeepOrder(half), told, AskTerminal(due, request))
        case PayVoucher() if only is None:
            paid = voucher_part(machine, event, basket, around)
            return _paid(machine, rung.with_part(paid), around) if isinstance(paid, Part) else paid
        case PayVoucher() if only is TenderKind.VOUCHER:
            return _paid(machine, rung.with_part(rung.back[0]), around)
        case PayWristband(amount_minor=amount) if only is None or basket.operation is Operation.VOID:
            again = next_part(rung, amount)
            if again.amount_minor < rung.left_minor and len(rung.paid) + 1 >= SALE_TENDERS_MAX:
                return machine, (Show(amber(Notice.TOO_MANY_PARTS, next_part(rung))),)
            notice = Notice.STILL_TO_PAY if rung.paid else Notice.ARMED
            return replace(machine, phase=Armed(again, around.now_us)), (Show(amber(notice, again)),)
        case _:
            assert only is not None, "anything may pay what is sold"
            return machine, (Show(amber(GOES_BACK[only], basket)),)


def _only(rung: Rung) -> TenderKind | None:
    """What alone will do: money goes back on what paid it."""
    return rung.back[0].kind if rung.back else None


def _paid(machine: Machine, rung: Rung, around: Around, handed_minor: int = 0) -> Step:
    """One more part is paid with cash or a card."""
    if rung.is_settled:
        return sell(machine, rung, handed_minor)
    if len(rung.paid) >= SALE_TENDERS_MAX and not rung.about:
        before = next_part(replace(rung, paid=rung.paid[:-1]))
        return machine, (Show(amber(Notice.TOO_MANY_PARTS, before)),)
    half, basket = OpenOrder(rung), next_part(rung)
    after = replace(machine, phase=Armed(basket, around.now_us), half=half)
    return after, (KeepOrder(half), Show(amber(Notice.STILL_TO_PAY, basket)))


def sell(machine: Machine, rung: Rung, handed_minor: int = 0) -> Step:
    """All of it is paid, and the last part not by a wristband."""
    after = replace(machine, phase=Idle(), half=None, last_sale=last_after(machine.last_sale, rung))
    return after, (Sell(rung), Show(Settled(rung, handed_minor)), KeepOrder(None))


def last_after(last: Rung | None, sold: Rung) -> Rung | None:
    """The sale that 'void' takes back, after this one. What was taken back in part is not taken back whole."""
    if not sold.about:
        return sold
    return None if last is not None and last.nonce == sold.about else last


def as_sold(intent: Intent) -> Rung:
    """A sale that one wristband paid; also one from before there were lines."""
    rung = intent.rung or Rung(intent.tap_id, Order(b"", 0, 0, 0, (open_line(intent.amount_minor),)))
    return rung.with_part(intent.part)


# --- The card terminal ------------------------------------------------------------------------------------------


def _terminal_says(machine: Machine, event: CardCharged | CardNotCharged | CardUnknown, around: Around) -> Step:
    """The terminal has answered, or staff has read there what it shows."""
    assert isinstance(machine.phase, AtTerminal | AskingTerminal)
    basket, request = machine.phase.basket, machine.phase.request
    rung = basket.rung
    assert rung is not None, "only what was rung up is paid by card"
    match event:
        case CardCharged(reference=reference):
            due = rung.back[0].amount_minor if rung.back else rung.left_minor
            known = replace(machine, charged=request)
            return _paid(known, rung.with_part(Part(TenderKind.CARD, due, reference)), around)
        case CardNotCharged(why=why):
            half = OpenOrder(rung) if rung.paid else None
            after = replace(machine, phase=Idle(basket, around.now_us), half=half)
            return after, (KeepOrder(half), Show(replace(amber(Notice.CARD_NOT_CHARGED, basket), note=why)))
        case CardUnknown():
            return replace(machine, phase=AskingTerminal(basket, request)), (Show(amber(Notice.ASK_TERMINAL, basket)),)


# --- A part is paid, and the order is given up ------------------------------------------------------------------


def give_up(machine: Machine, around: Around) -> Step:
    """Staff cancels an order of which a part is paid: first on the wristbands that paid, then without them."""
    assert machine.half is not None
    rung = machine.half.rung
    if any(part.amount_minor < 0 for part in rung.paid):
        return _give_back_whole(machine, rung, around)
    bands = [part for part in rung.paid if part.kind is TenderKind.WRISTBAND]
    if bands and not _is_giving_back(machine):
        basket = giving_back(rung)
        return replace(machine, phase=Armed(basket, around.now_us)), (Show(amber(Notice.VOID_ARMED, basket)),)
    after = replace(machine, phase=Idle(), half=None)
    given_up = GiveUpOrder(rung, _begun(machine, bands))
    return replace(after, open=_without(machine, given_up.begun)), (given_up, *was_given_up(rung))


def was_given_up(rung: Rung) -> tuple[Show, KeepOrder]:
    """Staff is told what to hand back; after a power cut too, unless that was seen."""
    is_credited = any(part.kind is TenderKind.WRISTBAND for part in rung.paid)
    notice = Notice.PART_CREDITED if is_credited else Notice.CANCELLED
    return Show(amber(notice, next_part(rung))), KeepOrder(None)


def _give_back_whole(machine: Machine, rung: Rung, around: Around) -> Step:
    """Somebody has a part of the money, so the rest goes back too. Where the wristband that should have it is gone, the
    ledger gives it back: no register waits for a guest who may never return."""
    due = rung.back[0] if rung.back else None
    if due is None or not due.written_hash or not isinstance(machine.phase, Armed):
        return machine, (Show(amber(Notice.FINISH_FIRST, next_part(rung))),)
    after, credited = rung.with_part(due), Show(amber(Notice.CREDITED, next_part(rung)))
    credit = CreditPart(after, _begun(machine, [due]))
    machine = replace(machine, open=_without(machine, credit.begun))
    if after.is_settled:
        _, (_, *shown) = sold = sell(machine, after)
        return sold[0], (credit, credited, *shown)
    half, basket = OpenOrder(after), next_part(after)
    machine = replace(machine, phase=Armed(basket, around.now_us), half=half)
    return machine, (credit, credited, Show(amber(Notice.STILL_TO_PAY, basket)))


def _begun(machine: Machine, parts: Sequence[Part]) -> tuple[Intent, ...]:
    """Taps that may have put these parts back onto their wristbands, and did not come to an end."""
    taps = {part.reference for part in parts}
    return tuple(one.intent for one in machine.open if not one.committed and one.intent.about in taps)


def _without(machine: Machine, gone: Sequence[Intent]) -> tuple[OpenIntent, ...]:
    return tuple(one for one in machine.open if one.intent not in gone)


def _is_giving_back(machine: Machine) -> bool:
    phase = machine.phase
    return isinstance(phase, Armed) and phase.basket.operation is Operation.VOID and phase.basket.rung is None


def giving_back(rung: Rung) -> Basket:
    """What gives the wristband its money back that paid last, before anything was sold."""
    part = next(part for part in reversed(rung.paid) if part.kind is TenderKind.WRISTBAND)
    tap_id = tap_id_of(part.reference, rung.order, rung.tries)
    return Basket(Operation.VOID, part.amount_minor, tap_id, part.reference, part.card)


def half_after(half: OpenOrder | None, intent: Intent) -> OpenOrder | None:
    """The order of which a part is paid, once this tap counts."""
    if intent.rung is None:
        if half is None or all(part.reference != intent.about for part in half.rung.paid):
            return half
        rung = half.rung.without(intent.about)
        return OpenOrder(rung) if rung.paid else None
    if intent.pays_a_part:
        return OpenOrder(intent.rung.with_part(intent.part))
    return None if half is not None and half.rung.nonce == intent.rung.nonce else half


def half_without(half: OpenOrder | None, intent: Intent) -> OpenOrder | None:
    """The same, once this tap was given up: the next one has another id."""
    return replace(half, rung=half.rung.again()) if half is not None and belongs_to(half, intent) else half


def belongs_to(half: OpenOrder, intent: Intent) -> bool:
    """Whether a tap pays a part of this order, or takes one back."""
    if intent.rung is None:
        return any(part.reference == intent.about for part in half.rung.paid if part.card)
    return intent.rung.nonce == half.rung.nonce


def anew(basket: Basket | None, given_up: Intent, half: OpenOrder | None) -> Basket | None:
    """What waits after a tap that was given up: the same tap is begun under another id."""
    if basket is None or basket.tap_id != given_up.tap_id:
        return basket
    if basket.rung is None:
        return basket if half is None else giving_back(half.rung)
    again = basket.rung.again()
    return replace(basket, rung=again, tap_id=again.tap_id)
