"""Drives the production checkout (`reader.tap.checkout`) in virtual time, in place of `reader.program.tap_loop`.

NFC reads and writes take time. Removing the wristband or cutting the power during a write tears it at a random byte.
"""

import random
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from mesh.core.kinds import Kind, Lane, Operation
from mesh.payments.device.connection import Connection
from mesh.payments.entries.sale import NONCE_BYTES, Order, OrderLine
from mesh.payments.entries.tap_body import TAP_ID_BYTES
from mesh.payments.formats.wristband_id import card_id
from mesh.testing.venue_sim.card_terminal import ChargeResponse, SimCardTerminal
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.venue_sim.wristband import SimWristband
from mesh.testing.virtual.store import MemoryStore
from mesh.values import replace
from reader.card import BLANK_SLOT
from reader.orders.intent import Intent, OpenIntent, decode_open_intents, next_basket
from reader.orders.order import CheckoutOrder
from reader.orders.saved_order import split_intent_rows
from reader.payments.handler import Pay
from reader.register.own_sales import newest_first, restore_sales_state
from reader.tap import checkout as product
from reader.tap import events
from reader.tap.commands import NewOrder
from reader.tap.machine import ORDER_TIMEOUT_S, TapState
from reader.tap.phases import Armed, Unfinished
from reader.tap.ports import JournalTransaction, ReaderIdentity
from reader.tap.venue_views import VenueViews
from reader.wristbands.presented import PresentedWristband
from reader.wristbands.refusal import DeclineReason

READ_S: Final = (0.015, 0.040)
WRITE_S: Final = (0.020, 0.060)
READ_BACK_S: Final = (0.008, 0.020)
TICK_S: Final = 0.25

type StaffInput = events.Cancel | events.Served | events.NotServed | Pay | events.CardCharged | events.CardNotCharged


@dataclass(slots=True)
class _PendingWrite:
    """An NFC write in progress."""

    band: SimWristband
    slot: int
    data: bytes


class SimCheckout:
    """The checkout of one process, with a simulated antenna."""

    def __init__(
        self,
        process: SimProcess,
        rng: random.Random,
        on_screen: Callable[[events.Screen], None],
        card_terminal: SimCardTerminal,
    ) -> None:
        self._process = process
        self._clock = process.world.clock
        self._rng = rng
        self._on_screen = on_screen
        self._card_terminal = card_terminal
        self._card_responses: deque[tuple[ChargeResponse, int]] = deque()
        """Queued bank card terminal responses, each with its request number."""
        site = process.site
        venue = self._venue = VenueViews(
            process.views,
            process.name_of,
            self._now_us,
            lambda: bool(process.links),
            is_metered=process.is_metered,
            connection=lambda: Connection.ONLINE if site is None else site.connection,
        )
        if site is not None:
            site.on_connected = venue.on_connected
        process.on_remote_batch = venue.on_batch_received
        identity = ReaderIdentity(process.enrolled.certificate, process.enrolled, process.views.trust)
        own, logs = process.storage.own, [process.node.frontier.logs[log_id] for log_id in process.own_logs]
        taps, partial_order = split_intent_rows(own.intents())
        sales_state = restore_sales_state(newest_first(logs, own.read_entries), partial_order)
        sales_state = replace(sales_state, approvals=process.views.approvals.own_outstanding())
        self._checkout = product.Checkout(venue, identity, self._now_us, decode_open_intents(taps), sales_state)
        for opened in self.machine.open_intents:
            self._record_partial_payment(opened.intent)
        self._checkout.on_step = self._on_step
        self.on_antenna: SimWristband | None = None
        self._activation = 0
        """Incremented when a wristband arrives or leaves, to invalidate reads in progress."""
        self._writing: _PendingWrite | None = None
        self.presented: PresentedWristband | None = None
        """The last wristband that was read."""
        self._busy = False
        self._inbox: deque[events.Event] = deque()
        process.append_genesis(Lane.MONEY)
        self._drain()

    @property
    def machine(self) -> TapState:
        return self._checkout.machine

    @property
    def is_idle(self) -> bool:
        """True if the checkout is waiting for input."""
        return not self._busy

    def _now_us(self) -> int:
        return self._clock.now_us

    # -- Staff and wristbands --------------------------------------------------------------------------------------

    def ring_up(self, operation: Operation, amount_minor: int, about: bytes = b"") -> bytes:
        """Start a wristband order and return its tap id."""
        nonce = self._rng.randbytes(NONCE_BYTES)
        # A manager is always at hand, whose PIN counts only if the ledger cannot answer.
        has_pin = operation in {Operation.PAYOUT, Operation.REISSUE}
        order = NewOrder(operation, amount_minor, about, is_overridden=has_pin).to_basket(
            nonce, self._process.wall_ms()
        )
        self._post(events.Arm(order))
        return order.tap_id

    def ring_up_lines(self, lines: Sequence[OrderLine]) -> bytes:
        """Start an order that any payment method can pay, and return the id of its first tap."""
        order = Order(b"", 0, 0, self._process.wall_ms(), tuple(lines))
        basket = next_basket(CheckoutOrder(self._rng.randbytes(NONCE_BYTES), order))
        self._post(events.Arm(basket))
        return basket.tap_id

    def void_last(self) -> bytes:
        """Start voiding the last sale and return the void's tap id."""
        tap_id = self._rng.randbytes(TAP_ID_BYTES)
        self._post(events.VoidLast(tap_id))
        return tap_id

    def enter(self, command: StaffInput) -> None:
        self._post(command)

    def present(self, band: SimWristband) -> None:
        """Put a wristband on the antenna. It is read if it stays long enough."""
        self.on_antenna = band
        self._activation += 1
        activation = self._activation
        started_us = self._clock.now_us

        def read() -> None:
            if not self._process.alive or activation != self._activation:
                return
            self._verify_acknowledgements(band)
            event = self._checkout.read(band.content, band.serial, b"", started_us)
            self.presented = event.presented
            self._post(event)

        self._clock.after(self._rng.uniform(*READ_S), read)

    def _verify_acknowledgements(self, band: SimWristband) -> None:
        """Verify the acknowledgements relevant to this wristband. A real reader verifies all of them between taps."""
        terms = self._venue.terms()
        if terms is not None:
            for log_id in self._process.cards.writers(card_id(terms.card_id_key, band.serial, b"")):
                self._process.views.receipts.verify(log_id)

    def remove_wristband(self) -> None:
        """Remove the wristband, tearing any write in progress."""
        self._activation += 1
        self.on_antenna = None
        self._tear()

    def on_power_loss(self) -> None:
        self._activation += 1
        self._tear()

    def _tear(self) -> None:
        writing, self._writing = self._writing, None
        if writing is not None:
            writing.band.tear(writing.slot, writing.data, self._rng.randint(0, len(writing.data)))
            self._record_write(writing)

    def _record_write(self, writing: _PendingWrite) -> None:
        if writing.band.slots[writing.slot] == writing.data != BLANK_SLOT:
            self._process.world.on_chip_written(writing.data)

    # -- Events and effects ----------------------------------------------------------------------------------------

    def _post(self, event: events.Event) -> None:
        """Queue an event, and process it now unless an effect is in progress."""
        if self._process.alive:
            self._inbox.append(event)
            if not self._busy:
                self._drain()

    def _next_event(self) -> events.Event:
        """Before another order, staff cancel a torn top-up and say that they kept the money, as the till demands."""
        machine = self._checkout.machine
        if isinstance(self._inbox[0], events.Arm | events.VoidLast) and machine.partial is None:
            if machine.open_question is not None:
                return events.Served()
            if machine.unanswered_top_up is not None and isinstance(machine.phase, Unfinished | Armed):
                return events.Cancel()
        return self._inbox.popleft()

    def _drain(self) -> None:
        """Run pending effects, then queued events, until none is left or an effect has to wait for I/O."""
        self._busy = True
        while self._checkout.pending or self._inbox or self._card_responses:
            if not self._checkout.pending:
                if self._inbox:
                    self._checkout.handle(self._next_event())
                else:
                    self._checkout.on_terminal_result(*self._card_responses.popleft())
                continue
            effect = self._checkout.next_action()
            if isinstance(effect, events.RequestCardPayment):
                self._card_terminal.charge(effect.amount_minor, partial(self._on_card_response, effect.request))
                self._checkout.complete_action()
                continue
            if not isinstance(effect, events.Show):
                self._start_effect(effect)
                return
            self._show(effect.screen)
            self._checkout.complete_action()
        self._busy = False

    def _show(self, screen: events.Screen) -> None:
        is_outdated = self.presented is not None and self.presented.settlement.presumed_verdict is not None
        if is_outdated and _is_failed_check(screen):
            self._process.world.on_declined_by_update()
        self._on_screen(screen)

    def _on_card_response(self, request: int, response: ChargeResponse) -> None:
        if self._process.alive:
            self._card_responses.append((response, request))
            if not self._busy:
                self._drain()

    def _record_partial_payment(self, intent: Intent) -> None:
        """Report the intent to the ground truth, because screens identify partial payments and syncs only by tap id."""
        if intent.is_partial_payment or self.machine.waiting_payout is not None:
            self._process.world.on_partial_payment(intent)

    def _on_step(self, before: TapState, event: events.Event) -> None:
        if isinstance(event, events.IntentDurable):
            self._record_partial_payment(event.opened.intent)
        if isinstance(event, events.Served) and (top_up := before.open_question) is not None:
            self._process.world.on_top_up_kept(top_up)
        step = f"{type(before.phase).__name__} {type(event).__name__}"
        self._process.world.trace.note(self._clock.now_us, self._process.name, step, self.machine.tap_id)
        if isinstance(event, events.Arm | events.VoidLast):
            self._clock.after(ORDER_TIMEOUT_S + TICK_S, partial(self._tick, self.machine.tap_id))

    def _finish_effect(self, response: product.ChipResponse | None = None) -> None:
        if self._process.alive:
            self._checkout.complete_action(response)
            self._drain()

    def _start_effect(self, effect: JournalTransaction | events.WriteSlot | events.ReadBack) -> None:
        match effect:
            case JournalTransaction(entries=entries) if entries:
                self._process.append_all(entries, also=effect.write_intents, done=lambda batch: self._finish_effect())
                if entries[0].kind == Kind.CHECK_REQUEST:
                    self._clock.after(TICK_S, partial(self._tick, self.machine.tap_id))
            case JournalTransaction():
                self._process.write_own(effect.write_intents, self._finish_effect)
            case events.WriteSlot(slot=slot, data=data, erases=erases):
                self._write_slot(slot, [BLANK_SLOT, data] if erases else [data])
            case events.ReadBack(slot=slot):
                self._read_back(slot)

    def _tick(self, tap_id: bytes) -> None:
        """Poll for timeouts and online check results while this order waits for a wristband."""
        if self._process.alive and self.machine.tap_id == tap_id and isinstance(self.machine.phase, Armed):
            if not self._busy:
                self._checkout.tick()
                self._drain()
            self._clock.after(TICK_S, partial(self._tick, tap_id))

    # -- NFC -------------------------------------------------------------------------------------------------------

    def _write_slot(self, slot: int, writes: Sequence[bytes]) -> None:
        """Write each value to the slot in turn. A slot damaged by a torn write is zeroed first."""
        band, (data, *more) = self.on_antenna, writes
        if band is None:
            self._clock.after(0, lambda: self._finish_effect(events.WristbandLost()))
            return
        band.begin_write()
        writing = self._writing = _PendingWrite(band, slot, data)

        def finish() -> None:
            if self._writing is writing:
                self._writing = None
                band.write(slot, data)
                self._record_write(writing)
                if more:
                    self._write_slot(slot, more)
                else:
                    self._finish_effect(events.SlotWritten())
            elif self._process.alive:
                self._finish_effect(events.WristbandLost())

        self._clock.after(self._rng.uniform(*WRITE_S), finish)

    def _read_back(self, slot: int) -> None:
        activation, band = self._activation, self.on_antenna

        def finish() -> None:
            removed = band is None or activation != self._activation
            self._finish_effect(
                events.WristbandLost() if removed or band is None else events.SlotRead(band.slots[slot])
            )

        self._clock.after(self._rng.uniform(*READ_BACK_S), finish)


def _is_failed_check(screen: events.Screen) -> bool:
    """A tap gets as far as an online check only if the device's own logs have nothing against the record."""
    if isinstance(screen, events.Red):
        return screen.refusal.reason in {DeclineReason.CHECK_REFUSED, DeclineReason.CHECK_UNANSWERED}
    return isinstance(screen, events.Amber) and screen.notice is events.TapNotice.CHECK_UNANSWERED


def stored_intents(own: MemoryStore) -> list[OpenIntent]:
    """Return the write-ahead records of a device's unfinished taps, oldest first."""
    return decode_open_intents(split_intent_rows(own.intents())[0])
