"""A PN532 emulator, on which nfcpy's and libnfc's real drivers run without hardware.

It implements the frames (NXP, UM0701-02, rev. 2, section 6.2.1), the host commands that those drivers use, and the
field. A chip answers a request only when it is idle (ISO/IEC 14443-3, 6.3), and it is reset when the field goes off.

Register values and the firmware's times come from one published log of a real board at 921,600 baud
(github.com/nfcpy/nfcpy/issues/131), whose resolution is 1 ms. Each time is that from a command to its response, less
the 2 ms that the fastest command took. There, a poll that starts the field and finds a chip takes 20 ms. It is
*assumed* that each of those takes half. Air traces of an ACR122U, which contains a PN532, show an unanswered request
being repeated after 6 ms (github.com/Proxmark/proxmark3/issues/412).
"""

import errno
import time
from collections import Counter, deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import repeat
from typing import Final, NamedTuple

import nfc.clf.device

from mesh.bench.radio_errors import FrameError, memory_error
from reader.chips import timing
from reader.chips.emulator import ANSWERS_TO_SELECT, ActiveChip, BlockLink
from reader.chips.ntag21x import NAK_GARBLED, is_nak
from reader.chips.radio import ISO_DEP_BIT, TYPE_2_SAK

PREAMBLE: Final = b"\x00\x00\xff"
EXTENDED: Final = b"\xff\xff"
ACK: Final = PREAMBLE + b"\x00\xff\x00"
IN_COMMUNICATE_THRU: Final = 0x42
IN_LIST_PASSIVE_TARGET: Final = 0x4A
TX_MODE: Final = 0x6302
RX_MODE: Final = 0x6303
HANDLES_CRC: Final = 0x80
REGISTERS_AFTER_POLL: Final = {TX_MODE: HANDLES_CRC, RX_MODE: HANDLES_CRC, 0x6305: 0x43, 0x6339: 0x26}
"""The others are TxAuto and FIFOData. nfcpy recognises an empty field by the last."""
AUTOMATIC_RATS: Final = 0x10
RATS: Final = b"\xe0\x80"
NO_ANSWER: Final = b"\x01"
CRC_ERROR: Final = b"\x02"

FIELD_ON_US: Final = 10_000.0
SELECTION_US: Final = 10_000.0
"""From a request that is answered to the end of the poll, including the air time."""
REQUEST_US: Final = 6_000.0
FIELD_OFF_US: Final = 5_000.0
EXCHANGE_US: Final = 2_000.0
"""Excludes the air time."""
HISTORY_MAX: Final = 1024
_ACTIVATION_US: Final = timing.activation(timing.Chip.NTAG213).total_us
_ANTICOLLISION_US: Final = _ACTIVATION_US - timing.FIELD_GUARD_US


class ChipState(Enum):
    IDLE = auto()
    SELECTED = auto()
    """A request makes it idle, but gets no answer."""
    ISO_DEP = auto()
    """It ignores requests, as does a halted chip."""
    HALTED = auto()


@dataclass
class OnAntenna:
    """A chip in the RF field. `answer` returns None for no response, and adds the time it needs to `air_us`."""

    uid: bytes
    sak: int
    answer: Callable[[bytes], bytes | None]
    reset: Callable[[], None] = lambda: None
    """Ends the chip's session, and with it any authentication."""
    air_us: float = 0.0
    state: ChipState = ChipState.IDLE
    entered_s: float = field(default_factory=time.monotonic)
    error: FrameError | None = None
    """That of the latest exchange."""

    def exchange(self, frame: bytes, error: FrameError | None) -> bytes | None:
        """Return the response that reaches the reader, if any. It is for the reader to report a garbled one."""
        if self.state in {ChipState.IDLE, ChipState.HALTED}:
            return None
        self.error = error
        is_type_2 = self.sak == TYPE_2_SAK
        if error in {FrameError.LOST_COMMAND, FrameError.GARBLED_COMMAND}:
            self.air_us += timing.reader_frame_us(len(frame) + timing.CRC_BYTES)
            response = NAK_GARBLED if is_type_2 and error is FrameError.GARBLED_COMMAND else None
        else:
            response = self.answer(frame)
        if response and is_type_2 and is_nak(response):
            self.state = ChipState.IDLE
        if response and not is_type_2 and error is FrameError.GARBLED_RESPONSE:
            self.air_us += timing.chip_frame_us(len(response) + timing.CRC_BYTES)  # The block's retransmission.
        return None if error is FrameError.LOST_RESPONSE else response


def present_chip(wristband: ActiveChip) -> OnAntenna:
    """Return a wristband as it enters the field."""
    kind, link = wristband.image.chip, BlockLink()

    def execute(command: bytes) -> bytes:
        chip.air_us += timing.command(kind, command).total_us
        if chip.error is FrameError.REFUSED_COMMAND:
            return memory_error(command, is_type_2=kind in timing.LAYOUTS)
        return wristband.transceive(command)

    def exchange_block(frame: bytes) -> bytes | None:
        nonlocal link
        if chip.state is ChipState.ISO_DEP:
            reply, command = link.receive(frame)
            return reply if command is None else link.answer(execute(command))
        if frame[0] != RATS[0]:
            return None
        chip.air_us += timing.activation(kind).total_us - _ACTIVATION_US
        chip.state, link = ChipState.ISO_DEP, BlockLink(timing.FRAME_BYTES[kind] - timing.FRAME_HEAD_BYTES)
        return ANSWERS_TO_SELECT[kind]

    sak, answer = (TYPE_2_SAK, execute) if kind in timing.LAYOUTS else (ISO_DEP_BIT, exchange_block)
    chip = OnAntenna(wristband.image.uid, sak, answer, wristband.reset)
    return chip


class HostCommand(NamedTuple):
    """A command that the board has executed, with the time that a real board would need for it."""

    code: int
    began_s: float
    """On the monotonic clock. For a poll, this is the time of its last request."""
    line_bytes: int
    """The command, its acknowledgement and its response."""
    air_us: float
    firmware_us: float

    @property
    def ended_s(self) -> float:
        return self.began_s + (self.air_us + self.firmware_us) / 1e6


@dataclass
class Transport:
    """A board as one of nfcpy's transports. `commands` counts the host's commands by code."""

    TYPE = "USB"
    chip: OnAntenna | None = None
    wait_until: Callable[[float], None] = lambda monotonic_s: None
    """Called before each request of a poll. By default the board responds at once."""
    commands: Counter[int] = field(default_factory=Counter)
    history: deque[HostCommand] = field(default_factory=lambda: deque(maxlen=HISTORY_MAX))
    registers: dict[int, int] = field(default_factory=REGISTERS_AFTER_POLL.copy)
    is_field_on: bool = False
    is_unplugged: bool = False
    answers: deque[bytes] = field(default_factory=deque)
    """The frames that the host has yet to read."""
    radio_errors: Iterator[FrameError | None] = field(default_factory=lambda: repeat(None))
    """The radio error of each exchange with a chip. The selection in a poll counts as one exchange."""
    _timeout_us: float = 51_200.0
    _retries: int = 0xFF
    _parameters: int = AUTOMATIC_RATS
    _block_number: int = 0
    _began_s: float = 0.0
    _air_us: float = 0.0
    _firmware_us: float = 0.0

    def write(self, frame: bytes) -> None:
        if self.is_unplugged:
            raise OSError(errno.ENODEV, "No such device")
        if bytes(frame) != ACK:
            free_s = self._began_s + (self._air_us + self._firmware_us) / 1e6  # The model's clock can be ahead.
            self.answers += [ACK, self.execute(bytes(frame), max(free_s, time.monotonic()))]

    def read(self, timeout: int) -> bytearray:
        return bytearray(self.answers.popleft())

    def close(self) -> None:
        self.is_unplugged = True

    def execute(self, frame: bytes, began_s: float) -> bytes:
        """Return the response to a command's frame, and add the command to the history."""
        body = frame[8 if frame[3:5] == EXTENDED else 5 : -2]
        code, data = body[1], body[2:]
        self.commands[code] += 1
        self._began_s, self._air_us, self._firmware_us = began_s, 0.0, 0.0
        response = _encode_frame(bytes([0xD5, code + 1]) + self._execute(code, data))
        line_bytes = len(frame) + len(ACK) + len(response)
        self.history.append(HostCommand(code, self._began_s, line_bytes, self._air_us, self._firmware_us))
        return response

    def _execute(self, code: int, data: bytes) -> bytes:
        match code:
            case 0x00:  # Diagnose: communication line test
                return data
            case 0x02:  # GetFirmwareVersion
                return b"\x32\x01\x06\x07"
            case 0x06:  # ReadRegister
                return bytes(self.registers.get(int.from_bytes(data[at : at + 2]), 0) for at in range(0, len(data), 2))
            case 0x40:  # InDataExchange
                return self._exchange_data(data[1:])
            case 0x42:  # InCommunicateThru
                return self._through(self._send(data if self.registers[TX_MODE] & HANDLES_CRC else data[:-2]))
            case 0x4A:  # InListPassiveTarget
                return self._poll(data[1])
            case _:
                self._configure(code, data)
                return b"\x00" if code in {0x16, 0x44, 0x52} else b""  # These return a status.

    def _configure(self, code: int, data: bytes) -> None:
        match code, *data:
            case 0x08, *_:  # WriteRegister
                self.registers |= {int.from_bytes(data[at : at + 2]): data[at + 2] for at in range(0, len(data), 3)}
            case 0x12, flags:  # SetParameters
                self._parameters = flags
            case 0x32, 0x01, flags:  # RFConfiguration: the field
                self.is_field_on = bool(flags & 1)
                self._firmware_us = FIELD_ON_US if self.is_field_on else FIELD_OFF_US
                if not self.is_field_on and (chip := self.chip) is not None:
                    chip.state = ChipState.IDLE
            case 0x32, 0x02, _, _, index:  # RFConfiguration: the wait for a silent chip
                self._timeout_us = 100 * 2 ** (index - 1)
            case 0x32, 0x05, _, _, retries:  # RFConfiguration: the retries
                self._retries = retries
            case ((0x44 | 0x52), _):  # InDeselect, InRelease
                if (chip := self.chip) is not None and chip.state is not ChipState.IDLE:
                    chip.state = ChipState.HALTED
            case _:
                pass

    def _poll(self, modulation: int) -> bytes:
        self.registers |= REGISTERS_AFTER_POLL
        if not self.is_field_on:
            self.is_field_on, self._began_s = True, self._began_s + FIELD_ON_US / 1e6
        for _request in range(1 + self._retries):
            self.wait_until(self._began_s)
            chip = self.chip if modulation == 0 else None  # Type A at 106 kbit/s.
            if chip is not None and self._began_s >= chip.entered_s + timing.FIELD_GUARD_US / 1e6:
                if chip.state is ChipState.IDLE and next(self.radio_errors, None) is None:
                    return self._select(chip)
                if chip.state is ChipState.SELECTED:
                    chip.state = ChipState.IDLE
            self._began_s += REQUEST_US / 1e6
        return b"\x00"

    def _select(self, chip: OnAntenna) -> bytes:
        chip.reset()
        chip.state, self._block_number = ChipState.SELECTED, 0
        self._air_us, self._firmware_us = _ANTICOLLISION_US, SELECTION_US - _ANTICOLLISION_US
        ats = self._send(RATS) if chip.sak & ISO_DEP_BIT and self._parameters & AUTOMATIC_RATS else None
        return b"\x01\x01\x00\x44" + bytes([chip.sak, len(chip.uid)]) + chip.uid + (ats or b"")

    def _send(self, frame: bytes) -> bytes | None:
        """Return the response of the selected chip, if there is one. Both frames are without CRC."""
        chip = self.chip
        response = None
        if chip is not None:
            response = chip.exchange(frame, next(self.radio_errors, None))
            self._air_us += chip.air_us
            chip.air_us = 0.0
        self._firmware_us += EXCHANGE_US + (self._timeout_us if response is None else 0.0)
        return response

    def _exchange_data(self, command: bytes) -> bytes:
        """Exchange a command that fits one frame. With an ISO-DEP chip, the board runs the block protocol."""
        if self.chip is None or self.chip.state is not ChipState.ISO_DEP:
            return NO_ANSWER if (response := self._send(command)) is None else b"\x00" + response
        frame, received = bytes([0x02 | self._block_number]) + command, b""
        while (block := self._send(frame)) is not None:
            self._block_number ^= 1
            frame, received = bytes([0xA2 | self._block_number]), received + block[1:]
            if not block[0] & 0x10:  # The chaining bit.
                return b"\x00" + received
        return NO_ANSWER

    def _through(self, response: bytes | None) -> bytes:
        """Return the status and data for a chip's response. A single byte is a 4-bit ACK or NAK, which has no CRC."""
        if response is None:
            return NO_ANSWER
        chip = self.chip
        is_garbled = chip is not None and chip.error is FrameError.GARBLED_RESPONSE
        if self.registers[RX_MODE] & HANDLES_CRC:
            lacks_crc = chip is not None and chip.sak == TYPE_2_SAK and len(response) == 1
            return CRC_ERROR if is_garbled or lacks_crc else b"\x00" + response
        received = nfc.clf.device.Device.add_crc_a(bytearray(response)) if response[1:] else bytearray(response)
        if is_garbled:
            received[0] ^= 1
        return b"\x00" + bytes(received)


def _encode_frame(body: bytes) -> bytes:
    is_extended = len(body) > 0xFF
    size = len(body).to_bytes(2 if is_extended else 1)
    head = PREAMBLE + (EXTENDED if is_extended else b"") + size + bytes([-sum(size) & 0xFF])
    return head + body + bytes([-sum(body) & 0xFF, 0])
