"""A bar's counter: the antenna that the real terminal asks, its screen, and the wristbands that people hold to it.

The chips' own profiles and what the emulator answers with talk to each other byte by byte (`reader.chips`), without air
between them: a wristband can be pulled away, or the bar lose its power, in the middle of a write. What the screen shows
counts as seen, if the bar has power.
"""

from __future__ import annotations

import json
import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from typing import Final

import trio

from mesh.testing.shell.machine import Machine, Signal
from reader.chips.emulator import Answer, activated
from reader.chips.image import CardImage, sealed_slots
from reader.chips.iso_dep import FILE_BYTES, INS_READ_BINARY, INS_UPDATE_BINARY, IsoDepChip
from reader.chips.ntag21x import FAST_READ, SLOT_PAGES, WRITE, Ntag21xChip
from reader.chips.profile import ChipLost, ChipProfile, Found
from reader.chips.timing import LAYOUTS, Chip
from reader.display import lines as screens
from reader.tap.events import Amber, Green, Notice, Screen

NOBODY_THERE_S: Final = 0.25
"""A poll that nothing answers; longer than a real one, so that hours cost less."""
EXCHANGE_S: Final = (0.004, 0.03)
PASSING: Final = frozenset(
    {
        Notice.ARMED,
        Notice.CANCELLED,
        Notice.EARLIER_ORDER_NOT_CHARGED,
        Notice.PAID_SEEN,
        Notice.STILL_ARMED,
        Notice.WAITED_TOO_LONG,
    }
)
"""Nothing to act upon: something else follows, or an order is over."""


class Pull(Enum):
    """When a wristband leaves the antenna too early."""

    READING = auto()
    WRITING = auto()
    """Behind any byte of the write."""
    READING_BACK = auto()
    WRITING_WITHOUT_POWER = auto()
    """It stays, and the bar's power goes in the middle of the write."""


@dataclass(slots=True)
class Band:
    """One wristband as an attendee wears it. A clone has another name and the same chip, uid and all."""

    name: str
    image: CardImage

    def slots(self, event: bytes, card: bytes) -> set[bytes]:
        """Everything that was ever in either of its slots, torn writes included, as a reader sees it."""
        memories = [*self.image.history, self.image.memory]
        return {slot for memory in memories for slot in sealed_slots(memory, card, event)}

    def clone(self, name: str) -> Band:
        return Band(name, self.image)


class Counter:
    """Implements `reader.chips.profile.Antenna` and `reader.tap.commands.Display` for one life of one device."""

    def __init__(self, machine: Machine, chance: random.Random, before_green: Callable[[Green], None]) -> None:
        self.screens: list[Screen] = []
        """What was seen, in order."""
        self.tears = 0
        self._machine, self._chance, self._before_green = machine, chance, before_green
        self._band: Band | None = None
        self._pull: Pull | None = None
        self._bytes_left: int | None = None
        self._changed = Signal()

    # -- What people do --------------------------------------------------------------------------------------------

    def hold(self, band: Band, pull: Pull | None = None, *, after_bytes: int | None = None) -> None:
        """Put a wristband onto the reader. What tears its write does so `after_bytes`, or where chance says.

        Everything that is written counts, also the zeros over what an earlier tear left.
        """
        self._machine.note(f"{band.name} is held to it{f', pull {pull.name}' if pull else ''}")
        self._band, self._pull, self._bytes_left = band, pull, after_bytes

    def take_away(self) -> None:
        self._band = self._pull = None

    async def answer(self, since: int, seconds: float) -> None:
        """Wait until anything is shown from screen number `since` on."""
        with trio.move_on_after(seconds):
            while len(self.screens) <= since:
                await self._changed.wait()

    async def verdict(self, since: int, seconds: float) -> Screen | None:
        """The first screen from number `since` on that asks somebody to do something; None if none comes."""
        with trio.move_on_after(seconds):
            while True:
                for screen in self.screens[since:]:
                    if not (isinstance(screen, Amber) and screen.notice in PASSING):
                        return screen
                await self._changed.wait()
        return None

    # -- Display ---------------------------------------------------------------------------------------------------

    def show(self, screen: Screen, stages_ms: Mapping[str, float]) -> None:
        if not self._machine.is_on:
            return
        if isinstance(screen, Green):
            self._before_green(screen)
        event, fields = screens.fields(screen)
        self._machine.note(f"shows {event}", json.dumps([fields, dict(stages_ms)]).encode())
        self.screens.append(screen)
        self._changed.set()

    def not_ours(self, reason: str) -> None:
        self._machine.note(f"finds no wristband of ours: {reason}")

    # -- Antenna ---------------------------------------------------------------------------------------------------

    def poll(self) -> Found | None:
        began_us = self._machine.surroundings.monotonic_us()
        if self._band is None:
            self._machine.took(NOBODY_THERE_S)
            return None
        self._machine.took(self._chance.uniform(*EXCHANGE_S))
        return Found(self._band.image.uid, self._band, began_us)

    def activate(self, found: Found) -> ChipProfile:
        band = found.target
        assert isinstance(band, Band)
        transceive = partial(self._transceive, band, activated(band.image))
        if band.image.chip in LAYOUTS:
            return Ntag21xChip(found.uid, transceive, lambda: self._band is band)
        return IsoDepChip(found.uid, transceive)

    def close(self) -> None:
        self.take_away()

    def _transceive(self, band: Band, ask: Callable[[bytes, bytes], Answer], command: bytes) -> bytes:
        self._machine.took(self._chance.uniform(*EXCHANGE_S))
        if self._band is not band:
            raise ChipLost("the wristband was pulled away")
        moment = _moment(band.image.chip, command)
        if moment is self._pull and moment in {Pull.READING, Pull.READING_BACK}:
            self._tear(0)
        answer = ask(command, band.image.memory)
        if moment is Pull.WRITING:
            earlier = band.image.memory
            size = count = len(answer.program)
            cut = self._pull in {Pull.WRITING, Pull.WRITING_WITHOUT_POWER} and self._is_cut_here(
                band.image.chip, command, size
            )
            if cut:
                count = self._chance.randint(0, size) if self._bytes_left is None else self._bytes_left
            band.image = band.image.programmed(answer.offset, answer.program[:count])
            if cut:
                self._tear(count)
            band.image = band.image.remembering(earlier)
        return answer.data

    def _is_cut_here(self, chip: Chip, command: bytes, size: int) -> bool:
        """A record is one write to an ISO-DEP chip, and one for each page to a small one: any of them may be torn."""
        if self._bytes_left is not None:
            is_last = self._bytes_left <= size
            self._bytes_left -= 0 if is_last else size
            return is_last
        if chip not in LAYOUTS:
            return True
        pages_left = SLOT_PAGES - (command[1] - LAYOUTS[chip].first) % SLOT_PAGES
        return self._chance.random() < 1 / pages_left

    def _tear(self, count: int) -> None:
        assert self._pull is not None
        self._machine.note(f"the wristband is gone while {self._pull.name.lower()}, {count} bytes of a write are on it")
        self.tears += 1
        if self._pull is Pull.WRITING_WITHOUT_POWER:
            self._machine.cut_power()
        self.take_away()
        raise ChipLost("the wristband was pulled away")


def _moment(chip: Chip, command: bytes) -> Pull | None:
    """At which moment of a tap a command is sent."""
    if chip not in LAYOUTS:
        code, read, write, reads_all = command[1], INS_READ_BINARY, INS_UPDATE_BINARY, command[4] == FILE_BYTES
    else:
        code, read, write, reads_all = command[0], FAST_READ, WRITE, command[-1] == LAYOUTS[chip].config
    if code == write:
        return Pull.WRITING
    if code == read:
        return Pull.READING if reads_all else Pull.READING_BACK
    return None
