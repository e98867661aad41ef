"""One counter: the tap machine, what it is shown, and how what it asks for is done. Pure.

The reader (`reader.program.tap_loop`), the simulator and the tests run this, and only carry out what it gives them::

    counter.happens(counter.read(slots, uid, serial, began_us))
    while counter.pending:
        match counter.next():
            case Keep() as keep:  # one transaction on this device's own disk, durable before it is done
                ...
            case WriteSlot() | ReadBack():  # on the wristband that was just read; answered by what came of it
                ...
            case Show(screen=screen):  # done when it has been seen
                ...
            case AskTerminal():  # done when it is under way; what it says is told to `terminal_said`
                ...
        counter.done(answer)

What it asks for is done one after the other, in this order; what an answer sets off comes last.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import TypeAlias

from mesh.core.kinds import Kind, Lane
from mesh.device.own_logs import EntryDraft
from mesh.entries.tap_body import AbortBody
from mesh.entries.wristband_record import key_id
from reader.card import seal
from reader.orders.intent import NO_SALES, Intent, IntentDraft, OpenIntent, SalesState
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.orders.saved_order import SAVED_ORDER_KEY, SavedOrder
from reader.tap import events
from reader.tap.machine import TapContext, TapState, handle, has_timed_out, start
from reader.tap.phases import Armed, AwaitingTerminal, ConfirmingCharge, Idle
from reader.tap.ports import JournalTransaction, ReaderIdentity, TapVenue
from reader.tap.split_payment import partial_after_abort, partial_after_commit
from reader.tap.state import order_notice
from reader.tap.venue_views import inspect_wristband
from reader.wristbands.authorisation import AuthorisingDevice
from reader.wristbands.offline_limits import OnlineCheckState


def intent_transaction(opened: OpenIntent) -> JournalTransaction:
    """Before the first byte goes to a wristband."""
    return JournalTransaction((), ((opened.intent.tap_id, opened.encode()),), events.IntentDurable(opened))


def commit_transaction(opened: OpenIntent, receipt: int, half: SavedOrder | None = None) -> JournalTransaction:
    """Before the green light: the tap, and behind it what was sold, under this number, once all of it is paid.

    `half` is the order of which a part was paid before.
    """
    intent, committed = opened.intent, replace(opened, committed=True)
    entries, after = [EntryDraft(Lane.MONEY, Kind.TAP, intent.tap_body())], partial_after_commit(half, intent)
    rung = intent.order_after
    if rung is not None and rung.is_settled:
        entries.append(EntryDraft(Lane.MONEY, Kind.SALE, rung.sale_body(receipt)))
    rows = [(intent.tap_id, None if intent.is_partial_payment else committed.encode())]
    return JournalTransaction(tuple(entries), (*rows, *_order_row(half, after)), events.CommitDurable())


def abort_transaction(intent: Intent, half: SavedOrder | None = None) -> JournalTransaction:
    """Instead of it."""
    abort = EntryDraft(Lane.MONEY, Kind.ABORT, intent.abort_body())
    return JournalTransaction(
        (abort,), ((intent.tap_id, None), *_order_row(half, partial_after_abort(half, intent))), events.AbortDurable()
    )


def sale_transaction(rung: CheckoutOrder, receipt: int) -> JournalTransaction:
    """What no tap paid last. It is kept until it was seen, or after a power cut staff would take the money again."""
    return JournalTransaction(
        (EntryDraft(Lane.MONEY, Kind.SALE, rung.sale_body(receipt)),),
        ((SAVED_ORDER_KEY, SavedOrder(rung).encode()),),
        None,
    )


def abort_order_transaction(rung: CheckoutOrder, begun: Sequence[Intent] = ()) -> JournalTransaction:
    """An order of which a part was paid: the ledger gives each wristband its money back.

    It is kept until staff has seen what else is to be handed back.
    """
    return JournalTransaction(
        tuple(_abort_drafts([part for part in rung.payments if part.card], begun)),
        ((SAVED_ORDER_KEY, SavedOrder(rung, is_aborted=True).encode()), *((one.tap_id, None) for one in begun)),
        None,
    )


def ledger_refund_transaction(rung: CheckoutOrder, begun: Sequence[Intent], receipt: int) -> JournalTransaction:
    """What was given back last, in the ledger, for its wristband is gone; and the SALE entry if the order is over."""
    entries = _abort_drafts(rung.payments[-1:], begun)
    if rung.is_settled:
        entries.append(EntryDraft(Lane.MONEY, Kind.SALE, rung.sale_body(receipt)))
    return JournalTransaction(
        tuple(entries), ((SAVED_ORDER_KEY, SavedOrder(rung).encode()), *((one.tap_id, None) for one in begun)), None
    )


def _abort_drafts(parts: Sequence[OrderPayment], begun: Sequence[Intent]) -> list[EntryDraft]:
    bodies = [AbortBody(part.reference, part.written_hash).encode() for part in parts]
    return [EntryDraft(Lane.MONEY, Kind.ABORT, body) for body in [*bodies, *(one.abort_body() for one in begun)]]


def _order_row(before: SavedOrder | None, after: SavedOrder | None) -> tuple[tuple[bytes, bytes | None], ...]:
    """What is kept of a half-paid order, where that changes."""
    return () if before == after else ((SAVED_ORDER_KEY, None if after is None else after.encode()),)


def drop_intent_transaction(tap_id: bytes) -> JournalTransaction:
    """After the green light."""
    return JournalTransaction((), ((tap_id, None),), None)


CheckoutAction: TypeAlias = (
    JournalTransaction | events.WriteSlot | events.ReadBack | events.Show | events.RequestCardPayment
)
ChipResponse: TypeAlias = events.SlotWritten | events.SlotRead | events.WristbandLost


class Checkout:
    """One antenna, one machine, and one who carries out what it asks for."""

    def __init__(
        self,
        venue: TapVenue,
        identity: ReaderIdentity,
        now_us: Callable[[], int],
        open_intents: Sequence[OpenIntent] = (),
        sold: SalesState = NO_SALES,
        cannot_save: Callable[[], str | None] = lambda: None,
    ) -> None:
        """`now_us` is a monotonic clock; `open_intents` and `sold` are what the device kept of earlier taps."""
        self._venue, self._identity, self._now_us, self._storage_obstacle = venue, identity, now_us, cannot_save
        self._key_id = key_id(identity.signer.public_key)
        self._receipt = sold.receipt
        self.machine, effects = start(open_intents, sold.last_sale, sold.partial)
        self.pending = deque(effects)
        """What the machine asked for and nobody has taken up yet."""
        self.on_step: Callable[[TapState, events.Event], None] = lambda before, event: None
        """Told of each step of the machine, for whoever looks on."""
        self._current_action: CheckoutAction | None = None

    # -- What happens ----------------------------------------------------------------------------------------------

    def handle(self, event: events.Event) -> None:
        """Take one step; raises `OutOfPlace` where the event cannot happen now."""
        before = self.machine
        self.machine, effects = handle(before, event, self.context())
        self.pending += effects
        self.on_step(before, event)

    def context(self) -> TapContext:
        """What a step may look at now."""
        venue, device = self._venue, AuthorisingDevice(self._identity.roles, self._key_id)
        known = (venue.name_of, venue.account_of, self._storage_obstacle, venue.voucher_uses)
        return TapContext(self._now_us(), venue.terms(), device, *known)

    def read(self, slots: tuple[bytes, bytes], uid: bytes, serial: bytes, began_us: int) -> events.WristbandRead:
        """A wristband as it was read, with all that is known of it; arguments as for
        :func:`reader.tap.venue_views.inspect_wristband`."""
        return events.WristbandRead(inspect_wristband(self._venue, slots, uid, serial, self.machine.tap_id), began_us)

    def tick(self) -> None:
        """To be called now and then while nothing is pending: an order waits for a check, or for too long."""
        phase = self.machine.phase
        if not isinstance(phase, Armed | Idle):
            return
        news = self._venue.poll_check(phase.basket.tap_id) if isinstance(phase, Armed) else None
        if news is not None and isinstance(phase, Armed):
            notice = (
                events.TapNotice.CHECK_ANSWERED
                if news is OnlineCheckState.ANSWERED
                else events.TapNotice.CHECK_UNANSWERED
            )
            self.pending.append(events.Show(order_notice(notice, phase.basket)))
        if has_timed_out(self.machine, self._now_us()):
            self.handle(events.OrderTimedOut())

    def on_terminal_result(
        self, said: events.CardCharged | events.CardNotCharged | events.CardResultUnknown, request: int
    ) -> None:
        """What the card terminal answered to the request with this number, however late."""
        phase = self.machine.phase
        if isinstance(phase, AwaitingTerminal | ConfirmingCharge) and phase.request == request:
            if isinstance(phase, AwaitingTerminal) or not isinstance(said, events.CardResultUnknown):
                self.handle(said)
        elif isinstance(said, events.CardCharged) and request != self.machine.last_charged_request:
            self.pending.append(events.Show(events.Amber(events.TapNotice.CHARGED_AFTER_ALL)))

    # -- What is to be done ----------------------------------------------------------------------------------------

    def next_action(self) -> CheckoutAction:
        """Take up the first thing that is pending. It may sign, so it is no work for whoever holds others up."""
        self._current_action = self._action_for(self.pending.popleft())
        return self._current_action

    def complete_action(self, answer: ChipResponse | None = None) -> None:
        """What was taken up last is done; only a wristband has an answer of its own."""
        event: events.Event | None = answer
        match self._current_action:
            case JournalTransaction(on_durable=then):
                event = then
            case events.Show(screen=events.Green()):
                event = events.GreenShown()
            case _:
                pass
        if event is not None:
            self.handle(event)

    def _action_for(self, effect: events.Effect) -> CheckoutAction:
        match effect:
            case events.StoreIntent(draft=draft):
                return intent_transaction(self._sign_intent(draft))
            case events.CommitEntry(intent=intent):
                (opened,) = (one for one in self.machine.open_intents if one.intent.tap_id == intent.tap_id)
                after = intent.order_after
                self._receipt += after is not None and after.is_settled
                return commit_transaction(opened, self._receipt, self.machine.partial)
            case events.AbortEntry(intent=intent):
                return abort_transaction(intent, self.machine.partial)
            case events.RecordSale(order=rung) | events.RefundInLedger(order=rung):
                self._receipt += rung.is_settled
                number = self._receipt
                return (
                    ledger_refund_transaction(rung, effect.torn_voids, number)
                    if isinstance(effect, events.RefundInLedger)
                    else sale_transaction(rung, number)
                )
            case events.SaveOrder(saved=order):
                return JournalTransaction((), ((SAVED_ORDER_KEY, None if order is None else order.encode()),), None)
            case events.AbortOrder(order=rung, torn_voids=begun):
                return abort_order_transaction(rung, begun)
            case events.Show(screen=events.OrderSettled() as settled):
                return events.Show(replace(settled, receipt=self._receipt))
            case events.DropIntent(tap_id=tap_id):
                return drop_intent_transaction(tap_id)
            case events.RequestOnlineCheck(request=request, tap_id=tap_id):
                self._venue.on_check_requested(request, tap_id)
                return JournalTransaction((EntryDraft(Lane.CONTROL, Kind.CHECK_REQUEST, request.encode()),), (), None)
            case _:
                return effect

    def _sign_intent(self, draft: IntentDraft) -> OpenIntent:
        terms = self._venue.terms()
        intent = draft.to_intent(
            seal(draft.record, self._identity.signer, None if terms is None else terms.card_mac_key)
        )
        return OpenIntent(intent, False, 1 + max((one.sequence for one in self.machine.open_intents), default=0))
