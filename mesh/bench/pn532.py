"""A PN532 emulator for running nfcpy's real driver without hardware.

It implements the frames (NXP, UM0701-02, rev. 2, section 6.2.1) and the host commands that the driver uses. A chip is
modelled as a function from a frame to its response, without CRC.

Register values and the firmware's times come from one published log of a real board at 921,600 baud
(github.com/nfcpy/nfcpy/issues/131), whose resolution is 1 ms. Each time is that from a command to its response, less
the 2 ms that the fastest command took. Two things are *assumed*: a poll of an empty field takes as long as one that
finds a chip, and a poll finds only a chip that was in the field when it began.
"""

from __future__ import annotations

import errno
import time
from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import nfc.clf.device

from reader.chips import timing
from reader.chips.emulator import ANSWERS_TO_SELECT, BlockLink
from reader.chips.image import CardImage
from reader.chips.radio import ISO_DEP_BIT, TYPE_2_SAK

PREAMBLE: Final = b"\x00\x00\xff"
EXTENDED: Final = b"\xff\xff"
ACK: Final = PREAMBLE + b"\x00\xff\x00"
IN_COMMUNICATE_THRU: Final = 0x42
IN_LIST_PASSIVE_TARGET: Final = 0x4A
RX_MODE: Final = 0x6303
CHECKS_CRC: Final = 0x80
REGISTERS_AFTER_POLL: Final = {0x6302: 0x80, RX_MODE: CHECKS_CRC, 0x6305: 0x43, 0x6339: 0x26}
"""TxMode, RxMode, TxAuto and FIFOData. nfcpy recognises an empty field by the last."""
RATS: Final = 0xE0

POLL_US: Final = 20_000.0
"""Includes the air time."""
FIELD_OFF_US: Final = 5_000.0
EXCHANGE_US: Final = 2_000.0
"""Excludes the air time."""
HISTORY_MAX: Final = 1024
_SELECTION_US: Final = timing.activation(timing.Chip.NTAG213).total_us


@dataclass
class OnAntenna:
    """A chip in the RF field. `answer` returns None for no response, and adds the time it needs to `air_us`."""

    uid: bytes
    sak: int
    answer: Callable[[bytes], bytes | None]
    air_us: float = 0.0


def present_chip(image: CardImage, transceive: Callable[[bytes], bytes]) -> OnAntenna:
    """Return a newly activated chip whose commands are executed by `transceive`."""

    def execute(command: bytes) -> bytes:
        chip.air_us += timing.command(image.chip, command).total_us
        return transceive(command)

    def exchange_block(frame: bytes) -> bytes | None:
        if frame[0] == RATS:
            chip.air_us += timing.activation(image.chip).total_us - _SELECTION_US
            return ANSWERS_TO_SELECT[image.chip]
        reply, command = link.receive(frame)
        return reply if command is None else link.answer(execute(command))

    if image.chip in timing.LAYOUTS:
        chip = OnAntenna(image.uid, TYPE_2_SAK, execute)
    else:
        link = BlockLink(timing.FRAME_BYTES[image.chip] - timing.FRAME_HEAD_BYTES)
        chip = OnAntenna(image.uid, ISO_DEP_BIT, exchange_block)
    return chip


class HostCommand(NamedTuple):
    """A command that the board has executed, with the time that a real board would need for it."""

    code: int
    received_s: float
    """On the monotonic clock."""
    line_bytes: int
    """The command, its acknowledgement and its response."""
    air_us: float
    firmware_us: float


@dataclass
class Transport:
    """A board as one of nfcpy's transports. It responds at once. `commands` counts the host's commands by code."""

    TYPE = "USB"
    chip: OnAntenna | None = None
    commands: Counter[int] = field(default_factory=Counter)
    history: deque[HostCommand] = field(default_factory=lambda: deque(maxlen=HISTORY_MAX))
    registers: dict[int, int] = field(default_factory=REGISTERS_AFTER_POLL.copy)
    is_unplugged: bool = False
    answers: deque[bytes] = field(default_factory=deque)
    """The frames that the host has yet to read."""

    def write(self, frame: bytes) -> None:
        if self.is_unplugged:
            raise OSError(errno.ENODEV, "No such device")
        if bytes(frame) == ACK:
            return
        body = bytes(frame[8 if frame[3:5] == EXTENDED else 5 : -2])
        code, data = body[1], body[2:]
        self.commands[code] += 1
        chip, received_s = self.chip, time.monotonic()
        response = _encode_frame(bytes([0xD5, code + 1]) + self._execute(code, data, chip))
        self.answers += [ACK, response]
        line_bytes = len(frame) + len(ACK) + len(response)
        self.history.append(HostCommand(code, received_s, line_bytes, *_duration_us(code, data, chip)))

    def read(self, timeout: int) -> bytearray:
        return bytearray(self.answers.popleft())

    def close(self) -> None:
        self.is_unplugged = True

    def _execute(self, code: int, data: bytes, chip: OnAntenna | None) -> bytes:
        match code:
            case 0x00:  # Diagnose: communication line test
                return data
            case 0x02:  # GetFirmwareVersion
                return b"\x32\x01\x06\x07"
            case 0x06:  # ReadRegister
                return bytes(self.registers[int.from_bytes(data[at : at + 2])] for at in range(0, len(data), 2))
            case 0x08:  # WriteRegister
                self.registers |= {int.from_bytes(data[at : at + 2]): data[at + 2] for at in range(0, len(data), 3)}
                return b""
            case 0x4A:  # InListPassiveTarget
                self.registers = REGISTERS_AFTER_POLL.copy()
                return b"\x00" if chip is None else b"\x01\x01\x00\x44" + bytes([chip.sak, len(chip.uid)]) + chip.uid
            case 0x42:  # InCommunicateThru
                return self._through(None if chip is None else chip.answer(data))
            case _:
                return b"\x00" if code == 0x16 else b""  # PowerDown returns a status.

    def _through(self, response: bytes | None) -> bytes:
        """Return the status and data for a chip's response. A single byte is a 4-bit ACK or NAK, which has no CRC."""
        if response is None:
            return b"\x01"
        if self.registers[RX_MODE] & CHECKS_CRC:
            is_type_2 = self.chip is not None and self.chip.sak == TYPE_2_SAK
            return b"\x02" if is_type_2 and len(response) == 1 else b"\x00" + response
        return b"\x00" + (bytes(nfc.clf.device.Device.add_crc_a(bytearray(response))) if response[1:] else response)


def _duration_us(code: int, data: bytes, chip: OnAntenna | None) -> tuple[float, float]:
    """Return the air time and the firmware's time of a command that was just executed."""
    if code == IN_LIST_PASSIVE_TARGET:
        return (0.0, POLL_US) if chip is None else (_SELECTION_US, POLL_US - _SELECTION_US)
    if code == IN_COMMUNICATE_THRU and chip is not None:
        air_us, chip.air_us = chip.air_us, 0.0
        return air_us, EXCHANGE_US
    return 0.0, FIELD_OFF_US if (code, data) == (0x32, b"\x01\x02") else 0.0  # RFConfiguration: field off


def _encode_frame(body: bytes) -> bytes:
    is_extended = len(body) > 0xFF
    size = len(body).to_bytes(2 if is_extended else 1)
    head = PREAMBLE + (EXTENDED if is_extended else b"") + size + bytes([-sum(size) & 0xFF])
    return head + body + bytes([-sum(body) & 0xFF, 0])
