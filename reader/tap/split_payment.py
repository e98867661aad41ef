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
from mesh.entries.sale import Order, PaymentMethod, derive_tap_id, open_amount_line
from mesh.limits import SALE_TENDERS_MAX
from reader.orders.intent import Basket, Intent, OpenIntent, next_basket
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.orders.saved_order import SavedOrder
from reader.tap.events import (
    AbortOrder,
    Amber,
    CardCharged,
    CardNotCharged,
    CardResultUnknown,
    OrderSettled,
    PayCard,
    PayCash,
    PayVoucher,
    PayWristband,
    RecordSale,
    RefundInLedger,
    RequestCardPayment,
    SaveOrder,
    Show,
    TapNotice,
)
from reader.tap.phases import Armed, AwaitingTerminal, ConfirmingCharge, ConfirmingServed, Idle, Unfinished
from reader.tap.state import GOES_BACK, TapContext, TapState, Transition, order_notice
from reader.tap.voucher import voucher_part


def handle_payment_event(
    machine: TapState,
    event: PayCash | PayCard | PayWristband | PayVoucher | CardCharged | CardNotCharged | CardResultUnknown,
    around: TapContext,
) -> Transition:
    """Staff says what pays the order, or the card terminal answers."""
    match machine.phase, event:
        case ((AwaitingTerminal() | ConfirmingCharge()), (CardCharged() | CardNotCharged() | CardResultUnknown())):
            return _terminal_says(machine, event, around)
        case ((AwaitingTerminal() | ConfirmingCharge()), _):
            return wait_for_terminal(machine)
        case ConfirmingServed(intent=intent), _:
            return machine, (Show(order_notice(TapNotice.ASK_SERVED, intent)),)
        case Unfinished(intent=intent), _:
            return machine, (Show(order_notice(TapNotice.HOLD_AGAIN, intent)),)
        case _, (PayCash() | PayCard() | PayWristband() | PayVoucher()):
            return remind_of_unseen_sale(machine) or _pays(machine, event, around)
        case _:
            return machine, (Show(Amber(TapNotice.NOTHING_TO_ANSWER)),)


def wait_for_terminal(machine: TapState) -> Transition:
    """Nothing else happens at this counter before it is known whether the card was charged."""
    assert isinstance(machine.phase, AwaitingTerminal | ConfirmingCharge)
    waits = TapNotice.AT_TERMINAL if isinstance(machine.phase, AwaitingTerminal) else TapNotice.ASK_TERMINAL
    return machine, (Show(order_notice(waits, machine.phase.basket)),)


def remind_of_unseen_sale(machine: TapState) -> Transition | None:
    """What staff hears until they have said that they know of the sale before the restart."""
    if machine.partial is None or not machine.partial.order.is_settled:
        return None
    return machine, (Show(unseen_sale_notice(machine.partial.order)),)


def unseen_sale_notice(rung: CheckoutOrder) -> Amber:
    """That an order was paid, and nobody saw it."""
    operation = Operation.SALE if rung.total_minor >= 0 else Operation.REFUND
    return Amber(TapNotice.SOLD_BEFORE_RESTART, rung.nonce, operation, abs(rung.total_minor), order=rung)


def acknowledge_sale(machine: TapState) -> Transition:
    """Staff knows."""
    assert machine.partial is not None
    said = replace(unseen_sale_notice(machine.partial.order), notice=TapNotice.PAID_SEEN)
    return replace(machine, partial=None), (SaveOrder(None), Show(said))


def _payable(machine: TapState) -> Basket | None:
    """The order that can be paid now by whatever staff says."""
    if machine.partial is not None and isinstance(machine.phase, Armed | Idle):
        return None if machine.partial.order.is_settled else next_basket(machine.partial.order)
    match machine.phase:
        case Armed(basket=basket) | Idle(unpaid=Basket() as basket) if basket.order is not None:
            return basket
        case _:
            return None


def _pays(machine: TapState, event: PayCash | PayCard | PayWristband | PayVoucher, around: TapContext) -> Transition:
    """Staff says what pays the order."""
    basket = _payable(machine)
    if basket is None or basket.order is None:
        return machine, (Show(Amber(TapNotice.NOTHING_TO_PAY)),)
    rung, only = basket.order, _only(basket.order)
    match event:
        case PayCash(handed_minor=handed) if only in {None, PaymentMethod.CASH}:
            due = rung.refunds_due[0].amount_minor if rung.refunds_due else rung.remaining_minor
            given = due if handed is None or due < 0 or rung.refunds_due else min(due, handed)
            return _paid(machine, rung.with_payment(OrderPayment(PaymentMethod.CASH, given)), around, handed or 0)
        case PayCard() if only in {None, PaymentMethod.CARD}:
            due = rung.refunds_due[0].amount_minor if rung.refunds_due else rung.remaining_minor
            half, request = SavedOrder(rung, at_terminal=True), machine.terminal_requests + 1
            asked = replace(
                machine, phase=AwaitingTerminal(next_basket(rung), request), partial=half, terminal_requests=request
            )
            told = Show(order_notice(TapNotice.AT_TERMINAL, next_basket(rung)))
            return asked, (SaveOrder(half), told, RequestCardPayment(due, request))
        case PayVoucher() if only is None:
            paid = voucher_part(machine, event, basket, around)
            return _paid(machine, rung.with_payment(paid), around) if isinstance(paid, OrderPayment) else paid
        case PayVoucher() if only is PaymentMethod.VOUCHER:
            return _paid(machine, rung.with_payment(rung.refunds_due[0]), around)
        case PayWristband(amount_minor=amount) if only is None or basket.operation is Operation.VOID:
            again = next_basket(rung, amount)
            if again.amount_minor < rung.remaining_minor and len(rung.payments) + 1 >= SALE_TENDERS_MAX:
                return machine, (Show(order_notice(TapNotice.TOO_MANY_PARTS, next_basket(rung))),)
            notice = TapNotice.STILL_TO_PAY if rung.payments else TapNotice.ARMED
            return replace(machine, phase=Armed(again, around.now_us)), (Show(order_notice(notice, again)),)
        case _:
            assert only is not None, "anything may pay what is sold"
            return machine, (Show(order_notice(GOES_BACK[only], basket)),)


def _only(rung: CheckoutOrder) -> PaymentMethod | None:
    """What alone will do: money goes back on what paid it."""
    return rung.refunds_due[0].kind if rung.refunds_due else None


def _paid(machine: TapState, rung: CheckoutOrder, around: TapContext, handed_minor: int = 0) -> Transition:
    """One more part is paid with cash or a card."""
    if rung.is_settled:
        return complete_sale(machine, rung, handed_minor)
    if len(rung.payments) >= SALE_TENDERS_MAX and not rung.about:
        before = next_basket(replace(rung, payments=rung.payments[:-1]))
        return machine, (Show(order_notice(TapNotice.TOO_MANY_PARTS, before)),)
    half, basket = SavedOrder(rung), next_basket(rung)
    after = replace(machine, phase=Armed(basket, around.now_us), partial=half)
    return after, (SaveOrder(half), Show(order_notice(TapNotice.STILL_TO_PAY, basket)))


def complete_sale(machine: TapState, rung: CheckoutOrder, handed_minor: int = 0) -> Transition:
    """All of it is paid, and the last part not by a wristband."""
    after = replace(machine, phase=Idle(), partial=None, last_sale=last_sale_after(machine.last_sale, rung))
    return after, (RecordSale(rung), Show(OrderSettled(rung, handed_minor)), SaveOrder(None))


def last_sale_after(last: CheckoutOrder | None, sold: CheckoutOrder) -> CheckoutOrder | None:
    """The sale that 'void' takes back, after this one. What was taken back in part is not taken back whole."""
    if not sold.about:
        return sold
    return None if last is not None and last.nonce == sold.about else last


def order_paid_by(intent: Intent) -> CheckoutOrder:
    """A sale that one wristband paid; also one from before there were lines."""
    rung = intent.order or CheckoutOrder(intent.tap_id, Order(b"", 0, 0, 0, (open_amount_line(intent.amount_minor),)))
    return rung.with_payment(intent.payment)


# --- The card terminal ------------------------------------------------------------------------------------------


def _terminal_says(
    machine: TapState, event: CardCharged | CardNotCharged | CardResultUnknown, around: TapContext
) -> Transition:
    """The terminal has answered, or staff has read there what it shows."""
    assert isinstance(machine.phase, AwaitingTerminal | ConfirmingCharge)
    basket, request = machine.phase.basket, machine.phase.request
    rung = basket.order
    assert rung is not None, "only what was rung up is paid by card"
    match event:
        case CardCharged(reference=reference):
            due = rung.refunds_due[0].amount_minor if rung.refunds_due else rung.remaining_minor
            known = replace(machine, last_charged_request=request)
            return _paid(known, rung.with_payment(OrderPayment(PaymentMethod.CARD, due, reference)), around)
        case CardNotCharged(reason=why):
            half = SavedOrder(rung) if rung.payments else None
            after = replace(machine, phase=Idle(basket, around.now_us), partial=half)
            return after, (SaveOrder(half), Show(replace(order_notice(TapNotice.CARD_NOT_CHARGED, basket), note=why)))
        case CardResultUnknown():
            return replace(machine, phase=ConfirmingCharge(basket, request)), (
                Show(order_notice(TapNotice.ASK_TERMINAL, basket)),
            )


# --- A part is paid, and the order is given up ------------------------------------------------------------------


def cancel_partial_order(machine: TapState, around: TapContext) -> Transition:
    """Staff cancels an order of which a part is paid: first on the wristbands that paid, then without them."""
    assert machine.partial is not None
    rung = machine.partial.order
    if any(part.amount_minor < 0 for part in rung.payments):
        return _give_back_whole(machine, rung, around)
    bands = [part for part in rung.payments if part.kind is PaymentMethod.WRISTBAND]
    if bands and not _is_giving_back(machine):
        basket = void_basket(rung)
        return replace(machine, phase=Armed(basket, around.now_us)), (Show(order_notice(TapNotice.VOID_ARMED, basket)),)
    after = replace(machine, phase=Idle(), partial=None)
    given_up = AbortOrder(rung, _begun(machine, bands))
    return replace(after, open_intents=_without(machine, given_up.torn_voids)), (
        given_up,
        *announce_aborted_order(rung),
    )


def announce_aborted_order(rung: CheckoutOrder) -> tuple[Show, SaveOrder]:
    """Staff is told what to hand back; after a power cut too, unless that was seen."""
    is_credited = any(part.kind is PaymentMethod.WRISTBAND for part in rung.payments)
    notice = TapNotice.PART_CREDITED if is_credited else TapNotice.CANCELLED
    return Show(order_notice(notice, next_basket(rung))), SaveOrder(None)


def _give_back_whole(machine: TapState, rung: CheckoutOrder, around: TapContext) -> Transition:
    """Somebody has a part of the money, so the rest goes back too. Where the wristband that should have it is gone, the
    ledger gives it back: no register waits for a guest who may never return."""
    due = rung.refunds_due[0] if rung.refunds_due else None
    if due is None or not due.written_hash or not isinstance(machine.phase, Armed):
        return machine, (Show(order_notice(TapNotice.FINISH_FIRST, next_basket(rung))),)
    after, credited = rung.with_payment(due), Show(order_notice(TapNotice.CREDITED, next_basket(rung)))
    credit = RefundInLedger(after, _begun(machine, [due]))
    machine = replace(machine, open_intents=_without(machine, credit.torn_voids))
    if after.is_settled:
        _, (_, *shown) = sold = complete_sale(machine, after)
        return sold[0], (credit, credited, *shown)
    half, basket = SavedOrder(after), next_basket(after)
    machine = replace(machine, phase=Armed(basket, around.now_us), partial=half)
    return machine, (credit, credited, Show(order_notice(TapNotice.STILL_TO_PAY, basket)))


def _begun(machine: TapState, parts: Sequence[OrderPayment]) -> tuple[Intent, ...]:
    """Taps that may have put these parts back onto their wristbands, and did not come to an end."""
    taps = {part.reference for part in parts}
    return tuple(one.intent for one in machine.open_intents if not one.committed and one.intent.about in taps)


def _without(machine: TapState, gone: Sequence[Intent]) -> tuple[OpenIntent, ...]:
    return tuple(one for one in machine.open_intents if one.intent not in gone)


def _is_giving_back(machine: TapState) -> bool:
    phase = machine.phase
    return isinstance(phase, Armed) and phase.basket.operation is Operation.VOID and phase.basket.order is None


def void_basket(rung: CheckoutOrder) -> Basket:
    """What gives the wristband its money back that paid last, before anything was sold."""
    part = next(part for part in reversed(rung.payments) if part.kind is PaymentMethod.WRISTBAND)
    tap_id = derive_tap_id(part.reference, rung.content, rung.tap_attempts)
    return Basket(Operation.VOID, part.amount_minor, tap_id, part.reference, part.card)


def partial_after_commit(half: SavedOrder | None, intent: Intent) -> SavedOrder | None:
    """The order of which a part is paid, once this tap counts."""
    if intent.order is None:
        if half is None or all(part.reference != intent.about for part in half.order.payments):
            return half
        rung = half.order.without_tap(intent.about)
        return SavedOrder(rung) if rung.payments else None
    if intent.is_partial_payment:
        return SavedOrder(intent.order.with_payment(intent.payment))
    return None if half is not None and half.order.nonce == intent.order.nonce else half


def partial_after_abort(half: SavedOrder | None, intent: Intent) -> SavedOrder | None:
    """The same, once this tap was given up: the next one has another id."""
    return replace(half, order=half.order.with_new_tap_id()) if half is not None and belongs_to(half, intent) else half


def belongs_to(half: SavedOrder, intent: Intent) -> bool:
    """Whether a tap pays a part of this order, or takes one back."""
    if intent.order is None:
        return any(part.reference == intent.about for part in half.order.payments if part.card)
    return intent.order.nonce == half.order.nonce


def renew_basket(basket: Basket | None, given_up: Intent, half: SavedOrder | None) -> Basket | None:
    """What waits after a tap that was given up: the same tap is begun under another id."""
    if basket is None or basket.tap_id != given_up.tap_id:
        return basket
    if basket.order is None:
        return basket if half is None else void_basket(half.order)
    again = basket.order.with_new_tap_id()
    return replace(basket, order=again, tap_id=again.tap_id)
