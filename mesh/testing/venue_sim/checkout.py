"""A counter of a bar or a till in virtual time: the production counter, an antenna, and how long each step takes.

It runs `reader.tap.checkout`, as `reader.program.tap_loop` does with threads and a radio. A wristband may be taken
away, or the
power may go, at any moment of a tap: a write that was under way is torn after some byte.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final, TypeAlias

from mesh.core.kinds import Kind, Lane, Operation
from mesh.entries.sale import NONCE_BYTES, Line, Order
from mesh.entries.tap_body import TAP_ID_BYTES
from mesh.testing.venue_sim.card_terminal import CardMachine, Said
from mesh.testing.venue_sim.process import Process
from mesh.testing.venue_sim.wristband import Wristband
from mesh.testing.virtual.store import MemoryStore
from reader.card import BLANK_SLOT, card_id
from reader.orders.intent import Intent, OpenIntent, decode_open_intents, next_part, ring
from reader.orders.order import Rung
from reader.orders.saved_order import split
from reader.register.own_sales import last_sold, newest_first
from reader.tap import checkout as product
from reader.tap.events import (
    Arm,
    AskTerminal,
    Cancel,
    CardCharged,
    CardLost,
    CardNotCharged,
    Event,
    IntentDurable,
    NotServed,
    PayCard,
    PayCash,
    PayWristband,
    ReadBack,
    Screen,
    Served,
    Show,
    SlotRead,
    SlotWritten,
    VoidLast,
    WriteSlot,
)
from reader.tap.machine import ORDER_WAITS_S, Machine
from reader.tap.phases import Armed
from reader.tap.ports import Identity, Keep
from reader.tap.venue_views import VenueViews

READ_S: Final = (0.015, 0.040)
WRITE_S: Final = (0.020, 0.060)
READ_BACK_S: Final = (0.008, 0.020)
CHECK_NEWS_S: Final = 0.25

Answer: TypeAlias = Cancel | Served | NotServed | PayCash | PayCard | PayWristband | CardCharged | CardNotCharged


@dataclass(slots=True)
class _Write:
    """A write that is on the air."""

    band: Wristband
    slot: int
    data: bytes


class Counter:
    """One terminal of one process. `shown` is told every screen as it is seen."""

    def __init__(
        self, process: Process, chance: random.Random, shown: Callable[[Screen], None], cards: CardMachine
    ) -> None:
        self._process = process
        self._clock = process.world.clock
        self._random = chance
        self._shown = shown
        self._cards = cards
        self._said: deque[tuple[Said, int]] = deque()
        """What the card terminal answered, by request."""
        venue = self._venue = VenueViews(process.views, process.name_of, self._now_us, lambda: bool(process.links))
        process.heard = venue.arrived
        identity = Identity(process.enrolled.certificate, process.enrolled, process.views.trust)
        own, logs = process.storage.own, [process.node.frontier.logs[log_id] for log_id in process.own_logs]
        taps, half = split(own.intents())
        sold = last_sold(newest_first(logs, own.read_entries), half)
        self._counter = product.Counter(venue, identity, self._now_us, decode_open_intents(taps), sold)
        for opened in self.machine.open:
            self._note_part(opened.intent)
        self._counter.stepped = self._stepped
        self.on_antenna: Wristband | None = None
        self._activation = 0
        self._writing: _Write | None = None
        self._busy = False
        self._inbox: deque[Event] = deque()
        process.append_genesis(Lane.MONEY)
        self._go_on()

    @property
    def machine(self) -> Machine:
        return self._counter.machine

    @property
    def is_idle(self) -> bool:
        """Whether the screen shows what it will show until somebody does something."""
        return not self._busy

    def _now_us(self) -> int:
        return self._clock.now_us

    # -- Staff and wristbands --------------------------------------------------------------------------------------

    def ring(self, operation: Operation, amount_minor: int, about: bytes = b"") -> bytes:
        """Staff rings up an order; returns the tap id that was minted for it."""
        order = ring(operation, amount_minor, self._random.randbytes(NONCE_BYTES), self._process.wall_ms(), about=about)
        self._happens(Arm(order))
        return order.tap_id

    def ring_lines(self, lines: Sequence[Line]) -> None:
        """Staff rings up an order of these lines, for whatever pays it."""
        order = Order(b"", 0, 0, self._process.wall_ms(), tuple(lines))
        self._happens(Arm(next_part(Rung(self._random.randbytes(NONCE_BYTES), order))))

    def void_last(self) -> bytes:
        """Staff takes the last sale back; returns the tap id that was minted for the void."""
        tap_id = self._random.randbytes(TAP_ID_BYTES)
        self._happens(VoidLast(tap_id))
        return tap_id

    def answer(self, answer: Answer) -> None:
        self._happens(answer)

    def hold(self, band: Wristband) -> None:
        """A wristband is held to the antenna, and read if it stays long enough."""
        self.on_antenna = band
        self._activation += 1
        activation = self._activation
        began_us = self._clock.now_us

        def read() -> None:
            if not self._process.alive or activation != self._activation:
                return
            self._verify_receipts(band)
            self._happens(self._counter.read(band.content, band.serial, b"", began_us))

        self._clock.after(self._random.uniform(*READ_S), read)

    def _verify_receipts(self, band: Wristband) -> None:
        """What a real reader does between taps for all logs; here it takes no time, and only those that matter."""
        terms = self._venue.terms()
        if terms is not None:
            for log_id in self._process.cards.writers(card_id(terms.card_id_key, band.serial, b"")):
                self._process.views.receipts.verify(log_id)

    def take_away(self) -> None:
        """The wristband is gone; a write that was under way is torn."""
        self._activation += 1
        self.on_antenna = None
        self._tear()

    def power_goes(self) -> None:
        self._activation += 1
        self._tear()

    def _tear(self) -> None:
        writing, self._writing = self._writing, None
        if writing is not None:
            writing.band.tear(writing.slot, writing.data, self._random.randint(0, len(writing.data)))

    # -- The machine -----------------------------------------------------------------------------------------------

    def _happens(self, event: Event) -> None:
        """Events that come while something is being done wait for their turn."""
        if self._process.alive:
            self._inbox.append(event)
            if not self._busy:
                self._go_on()

    def _go_on(self) -> None:
        """Do what is pending, one thing after the other, up to one that takes time; then what happened meanwhile."""
        self._busy = True
        while self._counter.pending or self._inbox or self._said:
            if not self._counter.pending:
                if self._inbox:
                    self._counter.happens(self._inbox.popleft())
                else:
                    self._counter.terminal_said(*self._said.popleft())
                continue
            todo = self._counter.next()
            if isinstance(todo, AskTerminal):
                self._cards.ask(todo.amount_minor, partial(self._terminal_says, todo.request))
                self._counter.done()
                continue
            if not isinstance(todo, Show):
                self._begin(todo)
                return
            self._shown(todo.screen)
            self._counter.done()
        self._busy = False

    def _terminal_says(self, request: int, said: Said) -> None:
        """Nobody hears it where the power went meanwhile."""
        if self._process.alive:
            self._said.append((said, request))
            if not self._busy:
                self._go_on()

    def _note_part(self, intent: Intent) -> None:
        """For whoever sees later that it was paid: the screen of a half-paid order names its taps only."""
        if intent.pays_a_part:
            self._process.world.part_begun(intent)

    def _stepped(self, before: Machine, event: Event) -> None:
        if isinstance(event, IntentDurable):
            self._note_part(event.opened.intent)
        step = f"{type(before.phase).__name__} {type(event).__name__}"
        self._process.world.trace.note(self._clock.now_us, self._process.name, step, self.machine.tap_id)
        if isinstance(event, Arm | VoidLast):
            self._clock.after(ORDER_WAITS_S + CHECK_NEWS_S, partial(self._time_passes, self.machine.tap_id))

    def _done(self, answer: product.Answer | None = None) -> None:
        if self._process.alive:
            self._counter.done(answer)
            self._go_on()

    def _begin(self, todo: Keep | WriteSlot | ReadBack) -> None:
        match todo:
            case Keep(entries=entries) if entries:
                self._process.append_all(entries, also=todo.also, done=lambda run: self._done())
                if entries[0].kind == Kind.CHECK_REQUEST:
                    self._clock.after(CHECK_NEWS_S, partial(self._time_passes, self.machine.tap_id))
            case Keep():
                self._process.write_own(todo.also, self._done)
            case WriteSlot(slot=slot, data=data, erases=erases):
                self._write_slot(slot, [BLANK_SLOT, data] if erases else [data])
            case ReadBack(slot=slot):
                self._read_back(slot)

    def _time_passes(self, tap_id: bytes) -> None:
        """From when there may be something to say of an order, for as long as it waits."""
        if self._process.alive and self.machine.tap_id == tap_id and isinstance(self.machine.phase, Armed):
            if not self._busy:
                self._counter.time_passes()
                self._go_on()
            self._clock.after(CHECK_NEWS_S, partial(self._time_passes, tap_id))

    # -- On the air ------------------------------------------------------------------------------------------------

    def _write_slot(self, slot: int, writes: Sequence[bytes]) -> None:
        """Write these, one over the other: zeros first where a torn write left something."""
        band, (data, *more) = self.on_antenna, writes
        if band is None:
            self._clock.after(0, lambda: self._done(CardLost()))
            return
        band.begin_write()
        writing = self._writing = _Write(band, slot, data)

        def through() -> None:
            if self._writing is writing:
                self._writing = None
                band.write(slot, data)
                if more:
                    self._write_slot(slot, more)
                else:
                    self._done(SlotWritten())
            elif self._process.alive:
                self._done(CardLost())

        self._clock.after(self._random.uniform(*WRITE_S), through)

    def _read_back(self, slot: int) -> None:
        activation, band = self._activation, self.on_antenna

        def through() -> None:
            gone = band is None or activation != self._activation
            self._done(CardLost() if gone or band is None else SlotRead(band.slots[slot]))

        self._clock.after(self._random.uniform(*READ_BACK_S), through)


def stored_intents(own: MemoryStore) -> list[OpenIntent]:
    """What a device keeps of taps under way, oldest first."""
    return decode_open_intents(split(own.intents())[0])
