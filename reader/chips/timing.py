"""Timing model of NFC commands: air time and EEPROM programming time. No I/O, and cheap to import.

The emulator sleeps for these times, and `tapmesh bench tap` adds them to its measurements.

Frames follow ISO/IEC 14443-3 type A at 106 kbit/s: a bit lasts 128 carrier periods, a byte has 9 bits, and framing adds
3 bits (reader) or 2 bits (chip). This reproduces the microsecond figures of the NTAG213/215/216 data sheet (NXP,
rev. 3.2, section 10): GET_VERSION 283 and 868, READ 368 and 1548, WRITE 708 and 57. For the PWD_AUTH response the data
sheet gives 274, which corresponds to three bytes; the response has four, so the model uses 359.

Programming a Type 2 page takes 4110 us (NXP, NTAG203, rev. 3.0, figure 17; the newer data sheet says only "at most
10 ms"). The emulator-only ISO-DEP chip *assumes* 2500 us to program 16 bytes and 500 us of processing per command.

The NTAG 424 DNA data sheet (NXP, NT4H2421Gx, rev. 3.0) gives no processing times. They are taken from a timestamped
capture of a real chip on an ACR1252U (github.com/Amperstrand/ntag424-applet, test/vectors/key-battery.wire.jsonl): the
time from one command to the next, less the 2 ms that the fastest command took, and less the air time. The capture
reads 256 bytes in less time than 106 kbit/s allows, so it is *assumed* to run at 424. It has no reads or writes in MAC
mode, which are given the time of plain ones. That chip's frames are limited to 128 bytes, so longer responses take two.
"""

import math
from collections.abc import Callable
from enum import Enum
from typing import Final, NamedTuple

from reader.chips import iso_dep, ntag21x
from reader.chips.ntag21x import PAGE_BYTES
from reader.chips.ntag424_layout import (
    DATA_HEADER_BYTES,
    KEYED_FIRST,
    KEYED_SLOT_BYTES,
    NATIVE_CLASS,
    NDEF_FILE,
    Native,
    data_header,
)

CARRIER_HZ: Final = 13.56e6
BIT_US: Final = 128 / CARRIER_HZ * 1e6
CRC_BYTES: Final = 2
DELAY_TO_CHIP_US: Final = 1172 / CARRIER_HZ * 1e6
"""Minimum delay between a response and the reader's next frame (ISO/IEC 14443-3, 6.2.1.2)."""
DELAY_TO_READER_US: Final = (9 * 128 + 84) / CARRIER_HZ * 1e6
"""Delay between the reader's frame and the response, with n = 9 (ISO/IEC 14443-3, 6.2.1.1)."""
FIELD_GUARD_US: Final = 5000.0
"""Power-up time before a chip must accept the first poll (ISO/IEC 14443-3, 5)."""

PAGE_US: Final = 4110.0
ISO_DEP_BLOCK_BYTES: Final = 16
ISO_DEP_BLOCK_US: Final = 2500.0
ISO_DEP_COMMAND_US: Final = 500.0
FRAME_HEAD_BYTES: Final = 3
"""Block number and CRC."""

NTAG424_BLOCK_US: Final = 500.0
NTAG424_COMMAND_US: Final = 700.0
NTAG424_READ_BYTE_US: Final = 5400 / 256
_NTAG424_WRITE_US: Final = 2000.0
_MAC_BYTES: Final = 8
_NATIVE_COMMANDS: Final[dict[int, tuple[int, float]]] = {
    Native.AUTHENTICATE: (16, 2600),
    Native.CONTINUE: (32, 2400),
    Native.CHANGE_FILE_SETTINGS: (_MAC_BYTES, 6500),
    Native.CHANGE_KEY: (_MAC_BYTES, 9700),
    Native.GET_FILE_SETTINGS: (7, 1200),
    Native.GET_KEY_VERSION: (1, NTAG424_COMMAND_US),
}
"""The response bytes and the chip's microseconds of the commands that do not read or write data."""


class ExchangeTime(NamedTuple):
    """The duration of one exchange, in microseconds."""

    air_us: float
    """Both frames, the delays around them, and the chip's processing time."""
    programming_us: float

    @property
    def total_us(self) -> float:
        return self.air_us + self.programming_us

    def plus(self, other: ExchangeTime) -> ExchangeTime:
        return ExchangeTime(self.air_us + other.air_us, self.programming_us + other.programming_us)


class Chip(Enum):
    """Supported chip types."""

    ISO_DEP = "iso-dep"
    """A generic ISO-DEP chip with the tapmesh application."""
    NTAG424 = "ntag424"
    """NTAG 424 DNA, keyed or not."""
    NTAG213 = "ntag213"
    NTAG215 = "ntag215"
    NTAG216 = "ntag216"


LAYOUTS: Final = {Chip.NTAG213: ntag21x.NTAG213, Chip.NTAG215: ntag21x.NTAG215, Chip.NTAG216: ntag21x.NTAG216}
FRAME_BYTES: Final = {Chip.ISO_DEP: 256, Chip.NTAG424: 128}
"""Maximum frame size of each ISO-DEP chip. Chips not listed here are Type 2."""
NOTHING: Final = ExchangeTime(0.0, 0.0)
type _FrameTime = Callable[[int], float]


def block_bytes(chip: Chip) -> int:
    """Return the size of the chip's programming unit."""
    return ISO_DEP_BLOCK_BYTES if chip in FRAME_BYTES else PAGE_BYTES


def block_us(chip: Chip) -> float:
    """Return the microseconds needed to program one block."""
    return {Chip.ISO_DEP: ISO_DEP_BLOCK_US, Chip.NTAG424: NTAG424_BLOCK_US}.get(chip, PAGE_US)


def is_atomic_write(chip: Chip, sent: bytes) -> bool:
    """Return True if a tear leaves all of this write or none: NTAG 424 DNA guarantees that for a single frame."""
    return chip is Chip.NTAG424 and len(sent) <= FRAME_BYTES[chip] - FRAME_HEAD_BYTES


def reader_frame_us(count: int) -> float:
    """Return the air time of a reader frame of `count` bytes, including the CRC."""
    return (9 * count + 3) * BIT_US


def chip_frame_us(count: int) -> float:
    """Return the air time of a chip frame of `count` bytes, including the CRC. For a 4-bit ACK use :data:`ACK_US`."""
    return (9 * count + 2) * BIT_US


ACK_US: Final = 6 * BIT_US


def activation(chip: Chip) -> ExchangeTime:
    """Return the time from field-on to the first command: poll, two anticollision levels and, for ISO-DEP, RATS."""
    frames = [(10 * BIT_US, chip_frame_us(2))]
    frames += 2 * [(reader_frame_us(2), chip_frame_us(5)), (reader_frame_us(9), chip_frame_us(3))]
    if chip in FRAME_BYTES:
        answer_to_select = 6 if chip is Chip.NTAG424 else 5
        frames.append((reader_frame_us(2 + CRC_BYTES), chip_frame_us(answer_to_select + CRC_BYTES)))
    return ExchangeTime(
        FIELD_GUARD_US + sum(_exchange_us(request_us, response_us) for request_us, response_us in frames), 0.0
    )


def command(chip: Chip, sent: bytes) -> ExchangeTime:
    """Return the duration of a successful command: an APDU for ISO-DEP chips, else a Type 2 command without CRC."""
    return _iso_dep_time(chip, sent) if chip in FRAME_BYTES else _type_2_time(sent)


def _exchange_us(request_us: float, response_us: float) -> float:
    return request_us + DELAY_TO_READER_US + response_us + DELAY_TO_CHIP_US


def _type_2_time(sent: bytes) -> ExchangeTime:
    request_us = reader_frame_us(len(sent) + CRC_BYTES)
    match sent[0]:
        case ntag21x.WRITE:
            return ExchangeTime(_exchange_us(request_us, ACK_US), PAGE_US)
        case ntag21x.READ:
            response_bytes = 16
        case ntag21x.FAST_READ:
            response_bytes = PAGE_BYTES * (sent[2] - sent[1] + 1)
        case ntag21x.GET_VERSION:
            response_bytes = 8
        case ntag21x.PWD_AUTH:
            response_bytes = 2
        case _:
            return ExchangeTime(_exchange_us(request_us, ACK_US), 0.0)
    return ExchangeTime(_exchange_us(request_us, chip_frame_us(response_bytes + CRC_BYTES)), 0.0)


def _iso_dep_work(chip: Chip, sent: bytes) -> tuple[int, int, float]:
    """Return the bytes of a command's response, the bytes that it programs, and its processing time."""
    is_424 = chip is Chip.NTAG424
    command_us, byte_us = (NTAG424_COMMAND_US, NTAG424_READ_BYTE_US) if is_424 else (ISO_DEP_COMMAND_US, 0.0)
    if sent[0] == NATIVE_CLASS:
        length = int.from_bytes(sent[9:12], "little")
        if sent[1] == Native.READ_DATA:
            return length + sent[4] - DATA_HEADER_BYTES, 0, command_us + length * byte_us  # A MAC answers a MAC.
        if sent[1] == Native.WRITE_DATA:
            return max(0, sent[4] - DATA_HEADER_BYTES - length), length, _NTAG424_WRITE_US
        response_bytes, processing_us = _NATIVE_COMMANDS.get(sent[1], (0, command_us))
        return response_bytes, 0, processing_us
    match sent[1]:
        case iso_dep.INS_SELECT if not is_424:
            return iso_dep.SERIAL_BYTES, 0, command_us
        case iso_dep.INS_READ_BINARY:
            return sent[4], 0, command_us + sent[4] * byte_us
        case iso_dep.INS_UPDATE_BINARY:
            return 0, sent[4], _NTAG424_WRITE_US if is_424 else command_us
        case _:
            return 0, 0, command_us


def _iso_dep_time(chip: Chip, sent: bytes) -> ExchangeTime:
    response_bytes, programmed, processing_us = _iso_dep_work(chip, sent)
    payload = FRAME_BYTES[chip] - FRAME_HEAD_BYTES
    air_us = _chained_us(len(sent), payload, reader_frame_us) + _chained_us(response_bytes + 2, payload, chip_frame_us)
    blocks = math.ceil(programmed / ISO_DEP_BLOCK_BYTES)
    delays_us = DELAY_TO_READER_US + DELAY_TO_CHIP_US
    return ExchangeTime(air_us + delays_us + processing_us, blocks * block_us(chip))


def _chained_us(count: int, payload: int, frame_us: _FrameTime) -> float:
    """Return the air time of `count` bytes in chained blocks. All but the last get a 3-byte acknowledgement."""
    full, last = divmod(max(count, 1) - 1, payload)
    acknowledged_us = _exchange_us(frame_us(payload + FRAME_HEAD_BYTES), frame_us(FRAME_HEAD_BYTES))
    return full * acknowledged_us + frame_us(last + 1 + FRAME_HEAD_BYTES)


def tap_commands(
    chip: Chip, *, is_first: bool = False, is_keyed: bool = False, rotates: bool = False
) -> list[tuple[str, bytes]]:
    """Return the stage and bytes of each command in an approved tap. Only the commands' lengths are meaningful.

    `is_first` is a blank wristband's first tap. `is_keyed` applies to NTAG 424 DNA, and `rotates` to a keyed one.
    """
    if chip in LAYOUTS:
        return ntag21x.tap_commands(LAYOUTS[chip], is_first=is_first)
    if chip is Chip.ISO_DEP:
        return iso_dep.tap_commands(is_type_4=False)
    reads = [iso_dep.SELECT_TYPE_4, Native.GET_FILE_SETTINGS.apdu(bytes([NDEF_FILE]))]
    if is_first or not is_keyed:
        reads.append(Native.READ_DATA.apdu(data_header(iso_dep.NDEF_FIRST, iso_dep.FILE_BYTES)))
    if is_first:
        reads.append(Native.READ_DATA.apdu(data_header(0, 2)))
    if is_keyed:
        reads += _keyed_reads(is_first=is_first, rotates=rotates)
    size, mac_bytes = (KEYED_SLOT_BYTES, _MAC_BYTES) if is_keyed else (iso_dep.FILE_BYTES // iso_dep.SLOTS, 0)
    write = Native.WRITE_DATA.apdu(data_header(0, size) + bytes(size + mac_bytes))
    return [*(("read", sent) for sent in reads), ("write", write)]


def _keyed_reads(*, is_first: bool, rotates: bool) -> list[bytes]:
    mac = bytes(_MAC_BYTES)
    authenticate = [Native.AUTHENTICATE.apdu(bytes(2)), Native.CONTINUE.apdu(bytes(32))]
    change_key = Native.CHANGE_KEY.apdu(bytes(1 + 32) + mac)
    switch_key = [Native.CHANGE_FILE_SETTINGS.apdu(bytes(1 + 16) + mac), *authenticate]
    if is_first:
        versions = 5 * [Native.GET_KEY_VERSION.apdu(bytes(1))]
        return [*versions, *authenticate, change_key, *authenticate, *4 * [change_key], *switch_key]
    read_both = Native.READ_DATA.apdu(data_header(KEYED_FIRST, 2 * KEYED_SLOT_BYTES) + mac)
    return [*authenticate, *(switch_key if rotates else []), read_both]


def whole_tap(
    chip: Chip, *, is_first: bool = False, is_keyed: bool = False, rotates: bool = False
) -> dict[str, ExchangeTime]:
    """Return the chip's time per stage of an approved tap. The options are those of :func:`tap_commands`."""
    stages = {"sense": activation(chip), "read": NOTHING, "write": NOTHING, "read_back": NOTHING}
    for stage, sent in tap_commands(chip, is_first=is_first, is_keyed=is_keyed, rotates=rotates):
        stages[stage] = stages[stage].plus(command(chip, sent))
    return stages
