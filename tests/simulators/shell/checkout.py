"""The simulated NFC antenna, display and wristbands around the production tap loop.

The production chip drivers exchange commands with the chip emulator (`reader.chips`) in memory. A wristband can be
removed, or the power cut, at any byte of a write. A screen counts as seen if the machine has power.
"""

import json
import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from typing import Final

import trio

from mesh.payments.entries.wristband_record import SIGNED_RECORD_BYTES
from reader.chips.emulator import EmulatorResponse, activate_chip
from reader.chips.image import CardImage, sealed_slots
from reader.chips.iso_dep import INS_READ_BINARY, INS_UPDATE_BINARY
from reader.chips.ntag21x import ACCESS_AT, FAST_READ, SLOT_PAGES, WRITE, Ntag21xChip
from reader.chips.ntag424 import Ntag424Chip
from reader.chips.ntag424_layout import KEYED_SLOT_BYTES, NATIVE_CLASS, Native
from reader.chips.profile import ChipLost, ChipProfile, DetectedChip
from reader.chips.timing import LAYOUTS, Chip
from reader.display import lines as screens
from reader.tap.events import Amber, Green, Screen, TapNotice
from tests.simulators.shell.machine import ChangeSignal, SimMachine

EMPTY_POLL_S: Final = 0.25
"""The duration of a poll with no wristband present. It is longer than in reality, to make idle time cheap."""
EXCHANGE_S: Final = (0.004, 0.03)
INFORMATIONAL: Final = frozenset(
    {
        TapNotice.ARMED,
        TapNotice.CANCELLED,
        TapNotice.EARLIER_ORDER_NOT_CHARGED,
        TapNotice.PAID_SEEN,
        TapNotice.STILL_ARMED,
        TapNotice.WAITED_TOO_LONG,
    }
)
"""Notices that need no reaction from guests or staff."""


class TearPoint(Enum):
    """The step at which a tap is interrupted by removing the wristband."""

    READING = auto()
    WRITING = auto()
    READING_BACK = auto()
    """A chip that is not read back loses the response to its write instead."""
    WRITING_WITHOUT_POWER = auto()
    """The reader loses power during the write instead."""


@dataclass(slots=True)
class EmulatedWristband:
    """A named chip image. A clone has a different name and an identical image, including the uid."""

    name: str
    image: CardImage

    def slots(self, event: bytes, band_id: bytes) -> set[bytes]:
        """Return every value that either slot has ever had, including torn writes."""
        memories = [*self.image.history, self.image.memory]
        return {slot for memory in memories for slot in sealed_slots(memory, band_id, event)}

    def clone(self, name: str) -> EmulatedWristband:
        return EmulatedWristband(name, self.image)


class CheckoutHardware:
    """Implements `reader.chips.profile.Antenna` and `reader.tap.commands.Display` for one process."""

    def __init__(self, machine: SimMachine, rng: random.Random, before_approval: Callable[[Green], None]) -> None:
        self.screens: list[Screen] = []
        """The screens shown so far, in order."""
        self.tears = 0
        self.before_approval = before_approval
        """Called before a green screen. It may cut the power, so that nobody sees that screen."""
        self._machine = machine
        self._rng = rng
        self._challenge_rng = random.Random(f"{machine.name}/challenges")
        self._band: EmulatedWristband | None = None
        self._tear_point: TearPoint | None = None
        self._bytes_left: int | None = None
        self.after_command: Callable[[], None] = lambda: None
        """Called when the chip has executed a command. It may remove the wristband, which loses the response."""
        self._changed = ChangeSignal()

    # -- Guest actions ---------------------------------------------------------------------------------------------

    def present(
        self, band: EmulatedWristband, tear_at: TearPoint | None = None, *, after_bytes: int | None = None
    ) -> None:
        """Put a wristband on the reader, optionally interrupting the tap at `tear_at`.

        A write is torn after `after_bytes`, or at a random byte. The count includes zeros that erase an earlier tear.
        """
        self._machine.note(f"{band.name} is presented{f', tear at {tear_at.name}' if tear_at else ''}")
        self._band, self._tear_point, self._bytes_left = band, tear_at, after_bytes

    def remove_wristband(self) -> None:
        self._band = self._tear_point = None

    async def wait_for_screen(self, since: int, seconds: float) -> None:
        """Wait up to `seconds` for the screen with index `since`."""
        with trio.move_on_after(seconds):
            while len(self.screens) <= since:
                await self._changed.wait()

    async def wait_for_verdict(self, since: int, seconds: float) -> Screen | None:
        """Return the first non-informational screen from index `since` on, or None after `seconds`."""
        with trio.move_on_after(seconds):
            while True:
                for screen in self.screens[since:]:
                    if not (isinstance(screen, Amber) and screen.notice in INFORMATIONAL):
                        return screen
                await self._changed.wait()
        return None

    # -- Display ---------------------------------------------------------------------------------------------------

    def show(self, screen: Screen, stages_ms: Mapping[str, float]) -> None:
        if self._machine.is_on and isinstance(screen, Green):
            self.before_approval(screen)
        if not self._machine.is_on:
            return
        event, fields = screens.fields(screen)
        wording = {"reason"} if event == "refused" else {"staff", "attendee", "detail"}
        facts = {name: value for name, value in fields.items() if name not in wording}
        self._machine.note(f"shows {event}", json.dumps([facts, dict(stages_ms)]).encode())
        self.screens.append(screen)
        self._changed.set()

    def show_foreign_tag(self, reason: str) -> None:
        self._machine.note("rejects the chip", detail=reason)

    # -- Antenna ---------------------------------------------------------------------------------------------------

    def poll(self, *, keep_field: bool = False) -> DetectedChip | None:
        started_us = self._machine.surroundings.monotonic_us()
        if self._band is None:
            self._machine.spend_time(EMPTY_POLL_S)
            return None
        self._machine.spend_time(self._rng.uniform(*EXCHANGE_S))
        return DetectedChip(self._band.image.uid, self._band, started_us)

    def activate(self, found: DetectedChip) -> ChipProfile:
        band = found.target
        assert isinstance(band, EmulatedWristband)
        transceive = partial(self._transceive, band, activate_chip(band.image, self._challenge_rng.randbytes))
        if band.image.chip in LAYOUTS:
            return Ntag21xChip(found.uid, transceive, lambda: self._band is band)
        return Ntag424Chip(found.uid, transceive, is_emulated=True, random_bytes=self._challenge_rng.randbytes)

    def close(self) -> None:
        self.remove_wristband()

    def _transceive(
        self, band: EmulatedWristband, respond: Callable[[bytes, bytes], EmulatorResponse], command: bytes
    ) -> bytes:
        self._machine.spend_time(self._rng.uniform(*EXCHANGE_S))
        if self._band is not band:
            raise ChipLost("the wristband was pulled away")
        step = _tear_point_of(band.image.chip, command)
        if step is self._tear_point and step in {TearPoint.READING, TearPoint.READING_BACK}:
            self._tear(0)
        response = respond(command, band.image.memory)
        if step is TearPoint.WRITING:
            earlier = band.image.memory
            size = count = len(response.program)
            tears = self._tear_point in {TearPoint.WRITING, TearPoint.WRITING_WITHOUT_POWER} and self._should_tear(
                band.image.chip, command, size
            )
            if tears:
                count = self._rng.randint(0, size) if self._bytes_left is None else self._bytes_left
            band.image = response.applied(band.image, count)
            if tears:
                self._tear(count)
            band.image = band.image.remembering(earlier)
            if self._tear_point is TearPoint.READING_BACK and band.image.chip is Chip.NTAG424:
                self._tear(size)
        else:
            band.image = response.applied(band.image)
        self.after_command()
        if self._band is not band:
            raise ChipLost("the wristband was pulled away")
        return response.data

    def _should_tear(self, chip: Chip, command: bytes, size: int) -> bool:
        """Decide whether to tear this command. A record takes one write on ISO-DEP chips and one per page on NTAGs."""
        if self._bytes_left is not None:
            is_last = self._bytes_left <= size
            self._bytes_left -= 0 if is_last else size
            return is_last
        if chip not in LAYOUTS:
            return True
        pages_left = SLOT_PAGES - (command[1] - LAYOUTS[chip].first) % SLOT_PAGES
        return self._rng.random() < 1 / pages_left

    def _tear(self, count: int) -> None:
        assert self._tear_point is not None
        self._machine.note(f"tap interrupted while {self._tear_point.name.lower()}, after {count} bytes written")
        self.tears += 1
        if self._tear_point is TearPoint.WRITING_WITHOUT_POWER:
            self._machine.cut_power()
        self.remove_wristband()
        raise ChipLost("the wristband was pulled away")


def _tear_point_of(chip: Chip, command: bytes) -> TearPoint | None:
    """Return the step of a tap to which a chip command belongs."""
    if chip not in LAYOUTS and command[0] == NATIVE_CLASS:
        code, read, write = command[1], int(Native.READ_DATA), int(Native.WRITE_DATA)
        reads_all = command[9:10] != bytes([KEYED_SLOT_BYTES])
    elif chip not in LAYOUTS:
        code, read, write, reads_all = command[1], INS_READ_BINARY, INS_UPDATE_BINARY, command[4] != SIGNED_RECORD_BYTES
    else:
        code, read, write, reads_all = command[0], FAST_READ, WRITE, command[-1] == LAYOUTS[chip].config + ACCESS_AT
    if code == write:
        return TearPoint.WRITING
    if code == read:
        return TearPoint.READING if reads_all else TearPoint.READING_BACK
    return None
