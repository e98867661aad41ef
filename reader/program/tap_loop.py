"""The thin shell around a tap: turns what the antenna and staff do into events, and carries the effects out.

One task owns the machine, so that events never overlap. It has a thread do all that blocks in one go: look for a
wristband, read, judge, write and book it. So a tap never waits for the event loop until its light can go green; each
handover between the two costs as much as a signature. What a power cut leaves behind is a durable intent, resolved at
the next start.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Final, TypeVar

import trio

from mesh.entries.latency_body import Measure
from mesh.entries.sale import NONCE_BYTES
from mesh.entries.tap_body import TAP_ID_BYTES
from mesh.shell.devices.tap_priority import Precedence
from mesh.shell.system.runtime import REAL, Surroundings
from mesh.shell.system.tap_delays import STALLS, in_turn
from reader.card import BLANK_SLOT, card_id
from reader.chips.profile import Antenna, CardOfEvent, ChipIdentity, ChipLost, ChipProfile, ChipRefused
from reader.orders.intent import Basket, next_part, ring
from reader.tap.checkout import Answer, Counter, Todo
from reader.tap.commands import CardSaid, Command, Display, Mark, Ring, TakeBack, TakeBackLast
from reader.tap.events import (
    Amber,
    Arm,
    AskTerminal,
    CardLost,
    CommitDurable,
    Event,
    Green,
    IntentDurable,
    Notice,
    PayWristband,
    ReadBack,
    Red,
    Screen,
    Show,
    SlotRead,
    SlotWritten,
    VoidLast,
    WriteSlot,
)
from reader.tap.latency_recorder import Recorder
from reader.tap.machine import Machine
from reader.tap.phases import Armed
from reader.tap.ports import Identity, Keep, TapJournal, Venue
from reader.tap.state import amber
from reader.wristbands.terms import VenueTerms

REST_S: Final = 0.05
"""Between two looks at a wristband that has been dealt with and still lies there."""
MISSES_TO_BE_GONE: Final = 2
"""Polls without an answer until a wristband counts as taken away; one may be lost on air."""
STILL_WAITS: Final = frozenset(
    {
        Notice.HOLD_AGAIN,
        Notice.ANOTHER_WRISTBAND,
        Notice.NOT_THE_ONE_THAT_PAID,
        Notice.NOT_THE_OLD_ONE,
        Notice.CANNOT_FOLLOW,
        Notice.ASK_SERVED,
        Notice.CHECK_NEEDED,
    }
)
"""What is said where a wristband was there and the order is neither paid nor declined: its tap is unfinished."""

_Result = TypeVar("_Result")


class Terminal:
    """One antenna, one machine. :meth:`run` until cancelled."""

    def __init__(
        self,
        radio: Antenna,
        journal: TapJournal,
        venue: Venue,
        identity: Identity,
        display: Display,
        surroundings: Surroundings = REAL,
        *,
        recorder: Recorder | None = None,
        precedence: Precedence | None = None,
    ) -> None:
        self._radio = radio
        self._journal = journal
        self._venue = venue
        self._display = display
        self._surroundings = surroundings
        self._now_us = surroundings.monotonic_us
        self._counter = Counter(venue, identity, self._now_us, journal.open_intents, journal.sold, journal.cannot_save)
        self.recorder = Recorder(self._now_us) if recorder is None else recorder
        self._precedence = precedence or Precedence()
        self.until_painted: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint
        """Returns when what was shown last can be seen: a tap is not over before, and all else gives way to it."""
        self.ask_card_terminal: Callable[[AskTerminal], None] = lambda asked: None
        """Begins to have a card charged, and sends a :class:`CardSaid` when it is over."""
        self._antenna = trio.CapacityLimiter(1)
        self._dealt_with: bytes | None = None
        """The uid of the wristband that lies there and needs nothing more; None once there is something for it."""
        self._misses = 0
        self._lost = False
        self._paid: bytes | None = None
        """The uid of the wristband that lies there since its light went green. It leaves the reader once before it pays
        again: the next order may be another guest's."""
        self._asks_to_leave = False

    @property
    def machine(self) -> Machine:
        """The state, for looking at."""
        return self._counter.machine

    async def run(self, commands: trio.MemoryReceiveChannel[Command]) -> None:
        """Serve staff and wristbands. Raises `NoReaderDevice` when the antenna goes, `StorageError` when the disk does.

        When the commands end (standard input closed), wristbands are still served.
        """
        try:
            await self._carry_out(None)
            while True:
                await self._take_commands(commands)
                self._counter.time_passes()
                if self._counter.pending:
                    await self._carry_out(None)
                await self._look(commands)
        finally:
            with trio.CancelScope(shield=True):
                await self._surroundings.in_thread(self._radio.close)

    # -- Staff -----------------------------------------------------------------------------------------------------

    async def _take_commands(self, commands: trio.MemoryReceiveChannel[Command]) -> None:
        while True:
            try:
                command = commands.receive_nowait()
            except (trio.WouldBlock, trio.EndOfChannel):
                return
            await self._obey(command)

    async def _obey(self, command: Command) -> None:
        match command:
            case Ring():
                self._dealt_with = None if command.card else self._paid
                self._asks_to_leave = self._dealt_with is not None
                await self._happens(Arm(self._rung(command)))
            case Mark(reached=reached):
                reached.set()
            case CardSaid(said=said, request=request):
                self._counter.terminal_said(said, request)
                await self._carry_out(None)
            case PayWristband():
                self._dealt_with = self._paid
                await self._happens(command)
            case TakeBack(rung=rung):
                self._dealt_with = None
                await self._happens(Arm(next_part(rung)))
            case TakeBackLast():
                self._dealt_with = None
                await self._happens(VoidLast(self._surroundings.random_bytes(TAP_ID_BYTES)))
            case _:
                await self._happens(command)

    def _rung(self, asked: Ring) -> Basket:
        order = ring(
            asked.operation,
            asked.amount_minor,
            self._surroundings.random_bytes(NONCE_BYTES),
            self._surroundings.unix_ms(),
            about=asked.about,
            card=asked.card,
            products=asked.products,
            cashier=asked.cashier,
        )
        return replace(order, note=asked.note)

    async def _rest(self, commands: trio.MemoryReceiveChannel[Command]) -> None:
        command: Command | None = None
        with trio.move_on_after(REST_S):
            try:
                command = await commands.receive()
            except trio.EndOfChannel:
                await trio.sleep(REST_S)
        if command is not None:
            await self._obey(command)

    def _ask_to_leave(self) -> None:
        """An order waits, and the wristband that paid the one before still lies there: say so once."""
        phase = self.machine.phase
        if self._asks_to_leave and isinstance(phase, Armed):
            self._display.show(amber(Notice.TAKE_AWAY, phase.basket), {})
        self._asks_to_leave = False

    # -- Wristbands ------------------------------------------------------------------------------------------------

    async def _look(self, commands: trio.MemoryReceiveChannel[Command]) -> None:
        try:
            await self._serve(commands)
        finally:
            self._precedence.end()

    async def _serve(self, commands: trio.MemoryReceiveChannel[Command]) -> None:
        terms = self._venue.terms()  # a changed venue document is worked out here, not in a tap
        try:
            seen = await self._in_thread(partial(self._hold, terms))
        except ChipLost:
            return
        except ChipRefused as error:
            self._precedence.end()
            self._display.not_ours(str(error))
            await self._rest(commands)
            return
        if seen is None:
            self._misses += 1
            if self._misses >= MISSES_TO_BE_GONE:
                self._dealt_with = self._paid = None
            return
        self._misses = 0
        if isinstance(seen, bytes):
            self._ask_to_leave()
            await self._rest(commands)
            return
        try:
            await self._carry_out(seen)
        finally:
            self.recorder.over()
        if self._lost:
            self._dealt_with = None
        await self.until_painted()

    def _hold(self, terms: VenueTerms | None) -> ChipProfile | bytes | None:
        """In the thread: look once, and do all that a wristband sets off until there is something to be shown.

        None where nothing is there; the uid of one that has been dealt with.
        """
        found = self._radio.poll()
        if found is None:
            return None
        if found.uid == self._dealt_with:
            return found.uid
        self._precedence.begin()
        sensed_us = self._now_us()
        # A chip that is not ours is named once and then counts as dealt with, like any other.
        self._dealt_with, self._lost = found.uid, False
        if found.uid != self._paid:
            self._paid = None
        try:
            chip = self._radio.activate(found)
            identity = chip.select()
            chip.enter(None if terms is None else card_of_event(terms, identity))
            slots = chip.read_slots()
        except ChipLost:
            self._dealt_with = None
            raise
        STALLS.set(self.recorder.begin(found.began_us))
        self.recorder.mark(Measure.SENSE, sensed_us)
        self.recorder.mark(Measure.READ)
        self.recorder.radio(self._now_us() - found.began_us)
        with in_turn(self._venue.still(), "views_us"):
            read = self._counter.read(slots, identity.uid, identity.serial, found.began_us)
            self.recorder.mark(Measure.VERIFY)
            self._counter.happens(read)
        self.recorder.mark(Measure.RISK)
        self._work_off(chip)
        return chip

    async def _in_thread(self, work: Callable[[], _Result]) -> _Result:
        """Not abandoned on cancellation: each exchange with a chip has a time limit, and so has a tap."""

        def timed() -> tuple[_Result, int]:
            STALLS.set(self.recorder.stalls)
            return work(), self._now_us()

        result, done_us = await self._surroundings.in_thread(timed, limiter=self._antenna)
        if self.recorder.stalls is not None:
            self.recorder.stalls.loop_us += self._now_us() - done_us
        return result

    # -- The machine -----------------------------------------------------------------------------------------------

    async def _happens(self, event: Event) -> None:
        self._counter.happens(event)
        await self._carry_out(None)

    async def _carry_out(self, chip: ChipProfile | None) -> None:
        """Do all that is pending, and what follows from it.

        What is to be seen is shown before others hear of what was written: whoever stands at the bar comes first.
        """
        try:
            while self._counter.pending:
                if self._is_for_the_loop():
                    todo = self._counter.next()
                    if isinstance(todo, Show):
                        self._show(todo.screen)
                    else:
                        assert isinstance(todo, AskTerminal)
                        self.ask_card_terminal(todo)
                    self._counter.done()
                else:
                    self._journal.tell()
                    await self._in_thread(partial(self._work_off, chip))
        finally:
            self._journal.tell()

    def _work_off(self, chip: ChipProfile | None) -> None:
        """In the thread: all up to what is to be shown. Nobody but disk and wristband has a say until then."""
        while self._counter.pending and not self._is_for_the_loop():
            answer = self._do(self._counter.next(), chip)
            with in_turn(self._venue.still(), "views_us"):
                self._counter.done(answer)

    def _is_for_the_loop(self) -> bool:
        """What is to be shown, and what a card terminal is asked."""
        return isinstance(self._counter.pending[0], Show | AskTerminal)

    def _do(self, todo: Todo, chip: ChipProfile | None) -> Answer | None:
        match todo:
            case Keep(then=IntentDurable()):
                self.recorder.mark(Measure.SEAL)
                self._journal.keep(todo)
                self.recorder.mark(Measure.INTENT)
            case Keep(then=CommitDurable()):
                self._journal.keep(todo)
                self.recorder.mark(Measure.COMMIT)
            case Keep():
                self._journal.keep(todo)
            case WriteSlot() | ReadBack():
                assert chip is not None, "only a wristband that was just read is written"
                return self._on_chip(todo, chip)
            case Show() | AskTerminal():
                raise AssertionError("done in the event loop")
        return None

    def _on_chip(self, effect: WriteSlot | ReadBack, chip: ChipProfile) -> Answer:
        began_us = self._now_us()
        try:
            match effect:
                case WriteSlot(slot=slot, data=data, erases=erases):
                    if erases:
                        # It costs milliseconds, and only where a wristband was torn.
                        chip.write_slot(slot, BLANK_SLOT)
                    chip.write_slot(slot, data)
                    self.recorder.mark(Measure.WRITE)
                    return SlotWritten()
                case ReadBack(slot=slot):
                    held = chip.read_slot(slot)
                    self.recorder.mark(Measure.READ_BACK)
                    return SlotRead(held)
        except (ChipLost, ChipRefused):
            self._lost = True
            return CardLost()
        finally:
            self.recorder.radio(self._now_us() - began_us)

    # -- Screens ---------------------------------------------------------------------------------------------------

    def _show(self, screen: Screen) -> None:
        """Returns when it has been seen."""
        stages_ms = self.recorder.stages_ms()
        match screen:
            case Green(intent=intent, already=False):
                self.recorder.decided(intent.tap_id, Measure.TOTAL)
            case Red(order=Basket(tap_id=tap_id)):
                self.recorder.decided(tap_id, Measure.REFUSED)
            case Amber(notice=notice, tap_id=tap_id) if notice in STILL_WAITS:
                self.recorder.decided(tap_id, Measure.UNFINISHED)
            case Amber(notice=Notice.CHECK_ANSWERED | Notice.CHECK_UNANSWERED):
                # A wristband that was left on the reader need not be taken away first.
                self._dealt_with = self._paid
            case _:
                pass
        self._display.show(screen, stages_ms)
        self.recorder.shown()
        if isinstance(screen, Green):
            self._paid = self._dealt_with


def card_of_event(terms: VenueTerms, chip: ChipIdentity) -> CardOfEvent:
    """Whose wristband this chip is, at this event."""
    return CardOfEvent(card_id(terms.card_id_key, chip.uid, chip.serial), terms.event, terms.card_mac_key)
