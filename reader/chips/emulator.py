"""Wristband emulator on nfcpy's `udp:` device, with realistic timing (:mod:`.timing`) and torn writes.

:func:`activate_chip` models a chip's commands and :class:`BlockLink` the ISO-DEP transport, both without I/O.
:class:`Emulator` adds the socket, delays and image file. It saves after each block, so `kill -9` really tears a write,
unless the chip writes it atomically.
"""

import math
import secrets
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import nfc.clf

from mesh.errors import LocalError
from reader.chips import timing
from reader.chips.hidden_state import HiddenState
from reader.chips.image import CardImage, load_image, save_image
from reader.chips.iso_dep import AID, FILE_BYTES, INS_READ_BINARY, INS_SELECT, INS_UPDATE_BINARY, STATUS_OK
from reader.chips.loopback import LoopbackWristband
from reader.chips.ntag21x import PAGE_BYTES, SLOT_PAGES
from reader.chips.ntag424_layout import Status
from reader.chips.ntag424_memory import Ntag424
from reader.chips.ntag_memory import NAK, PagedChip
from reader.chips.timing import Chip

SENS_RES: Final = bytearray(b"\x44\x00")
"""A 7-byte uid (ISO/IEC 14443-3)."""
ISO_DEP_SEL_RES: Final = bytearray(b"\x20")
TYPE_2_SEL_RES: Final = bytearray(b"\x00")
FRAME_WAITING: Final = 10
"""Frame waiting time integer (FWI): a response takes at most 4096 / 13.56 MHz * 2**10 = 309 ms."""
FRAME_WAITING_S: Final = 4096 / 13.56e6 * 2**FRAME_WAITING
FRAME_PAYLOAD_BYTES: Final = timing.FRAME_BYTES[Chip.ISO_DEP] - timing.FRAME_HEAD_BYTES
ANSWER_TO_SELECT: Final = bytes([0x05, 0x78, 0x80, FRAME_WAITING << 4, 0x00])
"""Frames of up to 256 bytes (FSCI 8), no CID."""
ANSWERS_TO_SELECT: Final = {Chip.ISO_DEP: ANSWER_TO_SELECT, Chip.NTAG424: bytes.fromhex("067777710280")}
"""NTAG 424 DNA announces frames of 128 bytes and FWI 7, which is 39 ms."""
WAIT_MULTIPLIER_MAX: Final = 59
LISTEN_S: Final = 0.5

WRONG_LENGTH: Final = b"\x67\x00"
OUT_OF_FILE: Final = b"\x6b\x00"
NOT_FOUND: Final = b"\x6a\x82"
NOT_SELECTED: Final = b"\x69\x85"
NO_SUCH_COMMAND: Final = b"\x6d\x00"


class PortTaken(LocalError):
    """The emulator's UDP port is in use."""


class PulledAway(LocalError):
    """The emulator tore a write, as requested by `tear_after_bytes` or `tear_at_command`."""


@dataclass(frozen=True, slots=True)
class ChipPace:
    """Emulation speed. With `is_real`, the emulator sleeps as long as a real chip would take."""

    is_real: bool = True
    block_us: float | None = None
    """Overrides the time to program one block (16 bytes, or a 4-byte page), in microseconds."""


REAL_CHIP: Final = ChipPace()
NO_WAITING: Final = ChipPace(is_real=False)


@dataclass(frozen=True, slots=True)
class EmulatorResponse:
    """The response `data`, to be sent after the bytes `program` have been written to memory at `offset`."""

    data: bytes
    offset: int = 0
    program: bytes = b""
    state: HiddenState | None = None
    """The chip's keys, counters and settings after the command, if it has any."""
    is_atomic: bool = False

    def programmed_before_tear(self, count: int) -> bytes:
        """Return what the memory receives if the chip leaves the field after `count` bytes of the write."""
        return b"" if self.is_atomic and count < len(self.program) else self.program[:count]

    def applied(self, image: CardImage, count: int | None = None) -> CardImage:
        """Return the image after the command, or after a tear at `count` bytes of its write."""
        image = image if self.state is None else image.with_state(self.state)
        return image.programmed(self.offset, self.program if count is None else self.programmed_before_tear(count))


class Applet:
    """The tapmesh ISO-DEP application: one file with two slots (see :mod:`.iso_dep`)."""

    def __init__(self, serial: bytes) -> None:
        self._serial = serial
        self._selected = False

    def answer(self, command: bytes, memory: bytes) -> EmulatorResponse:
        """Return the response to one APDU without modifying `memory`. Never raises."""
        if len(command) < 5 or command[0] != 0:
            return EmulatorResponse(WRONG_LENGTH)
        offset, length = int.from_bytes(command[2:4], "big"), command[4]
        match command[1]:
            case ins if ins == INS_SELECT:
                self._selected = command[5 : 5 + length] == AID
                return EmulatorResponse(self._serial + STATUS_OK if self._selected else NOT_FOUND)
            case ins if ins not in {INS_READ_BINARY, INS_UPDATE_BINARY}:
                return EmulatorResponse(NO_SUCH_COMMAND)
            case _ if not self._selected:
                return EmulatorResponse(NOT_SELECTED)
            case _ if offset + length > FILE_BYTES:
                return EmulatorResponse(OUT_OF_FILE)
            case ins if ins == INS_READ_BINARY:
                return EmulatorResponse(memory[offset : offset + length] + STATUS_OK)
            case _ if len(command) != 5 + length:
                return EmulatorResponse(WRONG_LENGTH)
            case _:
                return EmulatorResponse(STATUS_OK, offset, command[5:])


def activate_chip(
    image: CardImage, random_bytes: Callable[[int], bytes] = secrets.token_bytes
) -> Callable[[bytes, bytes], EmulatorResponse]:
    """Return the command handler `(command, memory) -> response` of a freshly activated chip."""
    match image.chip:
        case Chip.ISO_DEP:
            return Applet(image.serial).answer
        case Chip.NTAG424:
            chip: Ntag424 | PagedChip = Ntag424(image.uid, image.state, random_bytes)
        case ntag21x:
            chip = PagedChip(timing.LAYOUTS[ntag21x], image.state)

    def respond(command: bytes, memory: bytes) -> EmulatorResponse:
        data, offset, program = chip.answer(command, memory)
        return EmulatorResponse(data, offset, program, chip.state, timing.is_atomic_write(image.chip, command))

    return respond


class ActiveChip:
    """One activation of an emulated chip, in memory and without delays. `image` reflects every command."""

    def __init__(self, image: CardImage, random_bytes: Callable[[int], bytes] = secrets.token_bytes) -> None:
        self.image, self._random_bytes = image, random_bytes
        self.reset()

    def reset(self) -> None:
        """Begin a new activation."""
        self._respond = activate_chip(self.image, self._random_bytes)

    def transceive(self, command: bytes) -> bytes:
        response = self._respond(command, self.image.memory)
        self.image = response.applied(self.image)
        return response.data


@dataclass(slots=True)
class BlockLink:
    """The chip's side of the ISO/IEC 14443-4 block protocol for one activation: chaining and retransmission."""

    payload: int = FRAME_PAYLOAD_BYTES
    _received: bytes = b""
    _to_send: bytes = b""
    _last: bytes = b""
    _number: int = 1

    def receive(self, block: bytes) -> tuple[bytes | None, bytes | None]:
        """Process one block and return (block to send, reassembled command). Either may be None."""
        if len(block) > 1 + self.payload:
            return None, None  # The chip cannot receive a frame above the size that it announced.
        control = block[0] if block else 0
        if control & 0xE2 == 0x02:
            self._number = control & 1
            self._received += block[1:]
            if control & 0x10:
                return self._remember(bytes([0xA2 | self._number])), None
            command, self._received = self._received, b""
            return None, command
        if control & 0xF6 == 0xB2:  # R(NAK): the last command or its response was lost
            return (self._last if control & 1 == self._number else bytes([0xA2 | self._number])), None
        if control & 0xF6 == 0xA2 and control & 1 == self._number:  # R(ACK) again: a chained block was lost
            return self._last or None, None
        if control & 0xF6 == 0xA2 and self._to_send:
            self._number = control & 1
            return self._next_block(), None
        if control & 0xF7 == 0xC2:
            return b"\xc2", None
        return None, None

    def answer(self, data: bytes) -> bytes:
        """Start sending a response and return its first block."""
        self._to_send = data
        return self._next_block()

    def _next_block(self) -> bytes:
        part, self._to_send = self._to_send[: self.payload], self._to_send[self.payload :]
        return self._remember(bytes([(0x12 if self._to_send else 0x02) | self._number]) + part)

    def _remember(self, block: bytes) -> bytes:
        self._last = block
        return block


@dataclass(slots=True)
class Emulator:
    """An emulated wristband on a loopback port. :meth:`run` blocks and calls `report(event, byte_count)`."""

    path: Path
    port: int
    pace: ChipPace = REAL_CHIP
    tear_after_bytes: int | None = None
    """If set, leave the field after programming this many more bytes."""
    report: Callable[[str, int], None] = lambda name, count: None
    tear_at_command: int | None = None
    """If set, leave the field after executing this many more commands, before the last response is sent."""
    _image: CardImage = field(init=False)
    _before: bytes | None = field(init=False, default=None)
    """Memory contents before the write in progress."""
    _frontend: Any = field(init=False)
    _stopped: bool = field(init=False, default=False)

    def __post_init__(self) -> None:
        self._image = load_image(self.path)
        self._frontend = nfc.clf.ContactlessFrontend()
        try:
            self._frontend.device = LoopbackWristband(self.port)
        except OSError as error:
            raise PortTaken(f"port {self.port} is in use: stop the emulated wristband that listens on it") from error

    def run(self) -> None:
        """Answer readers until :meth:`stop`, or raise :class:`PulledAway`."""
        uid, has_pages = bytearray(self._image.uid), self._image.chip in timing.LAYOUTS
        sel_res = TYPE_2_SEL_RES if has_pages else ISO_DEP_SEL_RES
        try:
            while not self._stopped:
                wristband = nfc.clf.LocalTarget("106A", sens_res=SENS_RES, sdd_res=uid, sel_res=sel_res)
                target = self._frontend.listen(wristband, timeout=LISTEN_S)
                if target is None:
                    continue
                if has_pages and target.tt2_cmd is not None:
                    self._serve_type_2(bytes(target.tt2_cmd))
                elif not has_pages and target.tt4_cmd is not None:
                    self._serve_iso_dep()
        finally:
            self._frontend.close()

    def stop(self) -> None:
        """Make :meth:`run` return within half a second; may be called from another thread."""
        self._stopped = True

    def _serve_iso_dep(self) -> None:
        """Serve one reader from its RATS (request for answer to select) until the field is switched off."""
        chip, respond = self._image.chip, activate_chip(self._image)
        link = BlockLink(timing.FRAME_BYTES[chip] - timing.FRAME_HEAD_BYTES)
        self._wait(timing.activation(chip).air_us)
        reply: bytes | None = ANSWERS_TO_SELECT[chip]
        while not self._stopped:
            received = self._exchange(reply)
            if received is None:
                return
            reply, command = link.receive(received)
            if command is not None:
                response = respond(command, self._image.memory)
                if response.program:
                    if not self._extend_waiting_time(response.program):
                        return
                    self._program(response)
                self._finish(response)
                reply = link.answer(response.data)
                if response.data[-2:] in {STATUS_OK, Status.OK.word, Status.MORE.word}:
                    self._wait(timing.command(chip, command).air_us)

    def _serve_type_2(self, received: bytes | None) -> None:
        """Serve one reader from its first command until the field is switched off or it polls again."""
        layout, respond = timing.LAYOUTS[self._image.chip], activate_chip(self._image)
        self._wait(timing.activation(self._image.chip).air_us)
        while received is not None and not self._stopped:
            response = respond(received, self._image.memory)
            # A slot spans several pages, but the rollback history keeps complete records only.
            is_last = response.offset // PAGE_BYTES in {
                layout.first + SLOT_PAGES - 1,
                layout.first + 2 * SLOT_PAGES - 1,
            }
            if response.program:
                self._program(response, completes_record=is_last)
            self._finish(response)
            if response.data != NAK:
                self._wait(timing.command(self._image.chip, received).air_us)
            received = self._exchange(response.data)

    def _finish(self, response: EmulatorResponse) -> None:
        """Save changed keys, counters and settings, and raise :class:`PulledAway` if this command is the last."""
        if response.state is not None and response.state != self._image.state:
            self._image = self._image.with_state(response.state)
            save_image(self.path, self._image)
        if self.tear_at_command is not None:
            self.tear_at_command -= 1
            if self.tear_at_command <= 0:
                self.report("torn", 0)
                raise PulledAway("pulled away before a response")

    def _exchange(self, reply: bytes | None) -> bytes | None:
        """Send a block (or stay silent) and return the next one; `None` when the field is gone."""
        while not self._stopped:
            try:
                received = self._frontend.exchange(bytearray(reply) if reply is not None else None, timeout=LISTEN_S)
            except nfc.clf.TimeoutError:
                reply = None
                continue
            except nfc.clf.BrokenLinkError:
                return None
            except nfc.clf.CommunicationError:
                return b""
            return bytes(received)
        return None

    def _extend_waiting_time(self, program: bytes) -> bool:
        """Request a waiting time extension (WTX) if the write needs one. Return False if the field is gone."""
        needed_s = 1.5 * math.ceil(len(program) / timing.block_bytes(self._image.chip)) * self._block_us / 1e6
        waiting_s = FRAME_WAITING_S * 2.0 ** ((ANSWERS_TO_SELECT[self._image.chip][3] >> 4) - FRAME_WAITING)
        if needed_s <= waiting_s:
            return True
        multiplier = min(math.ceil(needed_s / waiting_s), WAIT_MULTIPLIER_MAX)
        return self._exchange(bytes([0xF2, multiplier])) is not None

    def _program(self, response: EmulatorResponse, *, completes_record: bool = True) -> None:
        """Write to memory block by block, or raise :class:`PulledAway`."""
        self._before = self._image.memory if self._before is None else self._before
        self.report("programming", len(response.program))
        remaining, size = self.tear_after_bytes, timing.block_bytes(self._image.chip)
        end = len(response.program if remaining is None else response.programmed_before_tear(remaining))
        for start in range(0, end, size):
            time.sleep(self._block_us / 1e6)
            block = response.program[start : min(start + size, end)]
            self._image = self._image.programmed(response.offset + start, block)
            if not response.is_atomic or start + size >= end:
                save_image(self.path, self._image)
        if remaining is not None and remaining <= len(response.program):
            self.report("torn", end)
            raise PulledAway(f"pulled away after {end} bytes of a write")
        if remaining is not None:
            self.tear_after_bytes = remaining - len(response.program)
        if completes_record:
            self._image, self._before = self._image.remembering(self._before), None
            save_image(self.path, self._image)
            self.report("programmed", len(response.program))

    @property
    def _block_us(self) -> float:
        if self.pace.block_us is not None:
            return self.pace.block_us
        return timing.block_us(self._image.chip) if self.pace.is_real else 0.0

    def _wait(self, microseconds: float) -> None:
        if self.pace.is_real and microseconds > 0:
            time.sleep(microseconds / 1e6)
