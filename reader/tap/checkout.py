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
from mesh.device.own_logs import Draft
from mesh.entries.tap_body import AbortBody
from mesh.entries.wristband_record import key_id
from reader.card import seal
from reader.orders.intent import NOTHING_SOLD, Intent, IntentDraft, OpenIntent, Sold
from reader.orders.order import Part, Rung
from reader.orders.saved_order import KEY, OpenOrder
from reader.tap.events import (
    AbortDurable,
    AbortEntry,
    Amber,
    AskCheck,
    AskTerminal,
    CardCharged,
    CardLost,
    CardNotCharged,
    CardRead,
    CardUnknown,
    CommitDurable,
    CommitEntry,
    CreditPart,
    DropIntent,
    Effect,
    Event,
    GiveUpOrder,
    Green,
    GreenShown,
    IntentDurable,
    KeepOrder,
    Notice,
    ReadBack,
    Sell,
    Settled,
    Show,
    SlotRead,
    SlotWritten,
    StoreIntent,
    WaitedTooLong,
    WriteSlot,
)
from reader.tap.machine import Around, Machine, handle, has_waited_too_long, start
from reader.tap.phases import Armed, AskingTerminal, AtTerminal, Idle
from reader.tap.ports import Identity, Keep, Venue
from reader.tap.split_payment import half_after, half_without
from reader.tap.state import amber
from reader.tap.venue_views import present
from reader.wristbands.authorisation import Device
from reader.wristbands.offline_limits import Asked


def opening(opened: OpenIntent) -> Keep:
    """Before the first byte goes to a wristband."""
    return Keep((), ((opened.intent.tap_id, opened.encode()),), IntentDurable(opened))


def committing(opened: OpenIntent, receipt: int, half: OpenOrder | None = None) -> Keep:
    """Before the green light: the tap, and behind it what was sold, under this number, once all of it is paid.

    `half` is the order of which a part was paid before.
    """
    intent, committed = opened.intent, replace(opened, committed=True)
    entries, after = [Draft(Lane.MONEY, Kind.TAP, intent.tap_body())], half_after(half, intent)
    rung = intent.rung_after
    if rung is not None and rung.is_settled:
        entries.append(Draft(Lane.MONEY, Kind.SALE, rung.sold(receipt)))
    rows = [(intent.tap_id, None if intent.pays_a_part else committed.encode())]
    return Keep(tuple(entries), (*rows, *_order_row(half, after)), CommitDurable())


def aborting(intent: Intent, half: OpenOrder | None = None) -> Keep:
    """Instead of it."""
    abort = Draft(Lane.MONEY, Kind.ABORT, intent.abort_body())
    return Keep((abort,), ((intent.tap_id, None), *_order_row(half, half_without(half, intent))), AbortDurable())


def selling(rung: Rung, receipt: int) -> Keep:
    """What no tap paid last. It is kept until it was seen, or after a power cut staff would take the money again."""
    return Keep((Draft(Lane.MONEY, Kind.SALE, rung.sold(receipt)),), ((KEY, OpenOrder(rung).encode()),), None)


def giving_up(rung: Rung, begun: Sequence[Intent] = ()) -> Keep:
    """An order of which a part was paid: the ledger gives each wristband its money back.

    It is kept until staff has seen what else is to be handed back.
    """
    return Keep(
        tuple(_aborts([part for part in rung.paid if part.card], begun)),
        ((KEY, OpenOrder(rung, is_given_up=True).encode()), *((one.tap_id, None) for one in begun)),
        None,
    )


def crediting(rung: Rung, begun: Sequence[Intent], receipt: int) -> Keep:
    """What was given back last, in the ledger, for its wristband is gone; and the SALE entry if the order is over."""
    entries = _aborts(rung.paid[-1:], begun)
    if rung.is_settled:
        entries.append(Draft(Lane.MONEY, Kind.SALE, rung.sold(receipt)))
    return Keep(tuple(entries), ((KEY, OpenOrder(rung).encode()), *((one.tap_id, None) for one in begun)), None)


def _aborts(parts: Sequence[Part], begun: Sequence[Intent]) -> list[Draft]:
    bodies = [AbortBody(part.reference, part.written_hash).encode() for part in parts]
    return [Draft(Lane.MONEY, Kind.ABORT, body) for body in [*bodies, *(one.abort_body() for one in begun)]]


def _order_row(before: OpenOrder | None, after: OpenOrder | None) -> tuple[tuple[bytes, bytes | None], ...]:
    """What is kept of a half-paid order, where that changes."""
    return () if before == after else ((KEY, None if after is None else after.encode()),)


def forgetting(tap_id: bytes) -> Keep:
    """After the green light."""
    return Keep((), ((tap_id, None),), None)


Todo: TypeAlias = Keep | WriteSlot | ReadBack | Show | AskTerminal
Answer: TypeAlias = SlotWritten | SlotRead | CardLost


class Counter:
    """One antenna, one machine, and one who carries out what it asks for."""

    def __init__(
        self,
        venue: Venue,
        identity: Identity,
        now_us: Callable[[], int],
        open_intents: Sequence[OpenIntent] = (),
        sold: Sold = NOTHING_SOLD,
        cannot_save: Callable[[], str | None] = lambda: None,
    ) -> None:
        """`now_us` is a monotonic clock; `open_intents` and `sold` are what the device kept of earlier taps."""
        self._venue, self._identity, self._now_us, self._cannot_save = venue, identity, now_us, cannot_save
        self._key_id = key_id(identity.signer.public_key)
        self._receipt = sold.receipt
        self.machine, effects = start(open_intents, sold.last, sold.half)
        self.pending = deque(effects)
        """What the machine asked for and nobody has taken up yet."""
        self.stepped: Callable[[Machine, Event], None] = lambda before, event: None
        """Told of each step of the machine, for whoever looks on."""
        self._doing: Todo | None = None

    # -- What happens ----------------------------------------------------------------------------------------------

    def happens(self, event: Event) -> None:
        """Take one step; raises `OutOfPlace` where the event cannot happen now."""
        before = self.machine
        self.machine, effects = handle(before, event, self.around())
        self.pending += effects
        self.stepped(before, event)

    def around(self) -> Around:
        """What a step may look at now."""
        venue, device = self._venue, Device(self._identity.roles, self._key_id)
        known = (venue.name_of, venue.account_of, self._cannot_save, venue.voucher_uses)
        return Around(self._now_us(), venue.terms(), device, *known)

    def read(self, slots: tuple[bytes, bytes], uid: bytes, serial: bytes, began_us: int) -> CardRead:
        """A wristband as it was read, with all that is known of it; arguments as for
        :func:`reader.tap.venue_views.present`."""
        return CardRead(present(self._venue, slots, uid, serial, self.machine.tap_id), began_us)

    def time_passes(self) -> None:
        """To be called now and then while nothing is pending: an order waits for a check, or for too long."""
        phase = self.machine.phase
        if not isinstance(phase, Armed | Idle):
            return
        news = self._venue.check_news(phase.basket.tap_id) if isinstance(phase, Armed) else None
        if news is not None and isinstance(phase, Armed):
            notice = Notice.CHECK_ANSWERED if news is Asked.ANSWERED else Notice.CHECK_UNANSWERED
            self.pending.append(Show(amber(notice, phase.basket)))
        if has_waited_too_long(self.machine, self._now_us()):
            self.happens(WaitedTooLong())

    def terminal_said(self, said: CardCharged | CardNotCharged | CardUnknown, request: int) -> None:
        """What the card terminal answered to the request with this number, however late."""
        phase = self.machine.phase
        if isinstance(phase, AtTerminal | AskingTerminal) and phase.request == request:
            if isinstance(phase, AtTerminal) or not isinstance(said, CardUnknown):
                self.happens(said)
        elif isinstance(said, CardCharged) and request != self.machine.charged:
            self.pending.append(Show(Amber(Notice.CHARGED_AFTER_ALL)))

    # -- What is to be done ----------------------------------------------------------------------------------------

    def next(self) -> Todo:
        """Take up the first thing that is pending. It may sign, so it is no work for whoever holds others up."""
        self._doing = self._todo(self.pending.popleft())
        return self._doing

    def done(self, answer: Answer | None = None) -> None:
        """What was taken up last is done; only a wristband has an answer of its own."""
        event: Event | None = answer
        match self._doing:
            case Keep(then=then):
                event = then
            case Show(screen=Green()):
                event = GreenShown()
            case _:
                pass
        if event is not None:
            self.happens(event)

    def _todo(self, effect: Effect) -> Todo:
        match effect:
            case StoreIntent(draft=draft):
                return opening(self._sealed(draft))
            case CommitEntry(intent=intent):
                (opened,) = (one for one in self.machine.open if one.intent.tap_id == intent.tap_id)
                after = intent.rung_after
                self._receipt += after is not None and after.is_settled
                return committing(opened, self._receipt, self.machine.half)
            case AbortEntry(intent=intent):
                return aborting(intent, self.machine.half)
            case Sell(rung=rung) | CreditPart(rung=rung):
                self._receipt += rung.is_settled
                number = self._receipt
                return (
                    crediting(rung, effect.begun, number) if isinstance(effect, CreditPart) else selling(rung, number)
                )
            case KeepOrder(order=order):
                return Keep((), ((KEY, None if order is None else order.encode()),), None)
            case GiveUpOrder(rung=rung, begun=begun):
                return giving_up(rung, begun)
            case Show(screen=Settled() as settled):
                return Show(replace(settled, receipt=self._receipt))
            case DropIntent(tap_id=tap_id):
                return forgetting(tap_id)
            case AskCheck(request=request, tap_id=tap_id):
                self._venue.asked(request, tap_id)
                return Keep((Draft(Lane.CONTROL, Kind.CHECK_REQUEST, request.encode()),), (), None)
            case _:
                return effect

    def _sealed(self, draft: IntentDraft) -> OpenIntent:
        terms = self._venue.terms()
        intent = draft.sealed_as(
            seal(draft.record, self._identity.signer, None if terms is None else terms.card_mac_key)
        )
        return OpenIntent(intent, False, 1 + max((one.order for one in self.machine.open), default=0))
