"""How long a chip takes, from the command alone: time on air and time to program. Pure, and cheap to import.

Nothing here waits. The emulator sleeps for these times; `tapmesh bench tap` adds them to what it measures.

Frames are those of ISO/IEC 14443-3 type A at 106 kbit/s: a bit lasts 128 periods of the carrier, a byte is 9 bits, and
frames have 3 bits (reader) or 2 bits (chip) around them. That gives the times which the data sheet NTAG213/215/216
(NXP, rev. 3.2, section 10) prints to the microsecond: GET_VERSION 283 and 868, READ 368 and 1548, WRITE 708 and 57.
`tests/unit/reader/chips/test_chip_timing.py` holds them against each other. (For PWD_AUTH's answer it prints 274, which
is three
bytes; there are four, so 359 is reckoned here.)

Programming a page of a Type 2 chip takes 4110 us (NXP, NTAG203, rev. 3.0, figure 17; the newer data sheet says only
"at most 10 ms"). Programming an ISO-DEP chip depends on the product; 2500 us for each 16 bytes, of 1000 to 4000, is an
*assumption*, and so are the 500 us that its processor takes over a command: the data sheet of the NTAG 424 DNA (NXP,
NT4H2421Gx, rev. 3.0) has neither. It gives frames of up to 128 bytes, so that its longer answers come in two.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from enum import Enum
from typing import Final, NamedTuple, TypeAlias

from reader.chips import iso_dep, ntag21x
from reader.chips.ntag21x import PAGE_BYTES

CARRIER_HZ: Final = 13.56e6
BIT_US: Final = 128 / CARRIER_HZ * 1e6
CRC_BYTES: Final = 2
DELAY_TO_CHIP_US: Final = 1172 / CARRIER_HZ * 1e6
"""From a chip's answer to the reader's next frame, at least (ISO/IEC 14443-3, 6.2.1.2)."""
DELAY_TO_READER_US: Final = (9 * 128 + 84) / CARRIER_HZ * 1e6
"""From the reader's frame to the chip's answer, with n = 9 (ISO/IEC 14443-3, 6.2.1.1)."""
FIELD_GUARD_US: Final = 5000.0
"""A chip may need this long in the field until it hears the first poll (ISO/IEC 14443-3, 5)."""

PAGE_US: Final = 4110.0
ISO_DEP_BLOCK_BYTES: Final = 16
ISO_DEP_BLOCK_US: Final = 2500.0
ISO_DEP_COMMAND_US: Final = 500.0
FRAME_HEAD_BYTES: Final = 3
"""Block number and CRC."""


class ExchangeTime(NamedTuple):
    """Microseconds of one exchange."""

    air_us: float
    """Both frames, the delays around them, and what the chip's processor needs."""
    programming_us: float

    @property
    def total_us(self) -> float:
        return self.air_us + self.programming_us

    def plus(self, other: ExchangeTime) -> ExchangeTime:
        return ExchangeTime(self.air_us + other.air_us, self.programming_us + other.programming_us)


class Chip(Enum):
    """The kinds of chip that readers write."""

    ISO_DEP = "iso-dep"
    """With our own application."""
    NTAG424 = "ntag424"
    """NTAG 424 DNA, as delivered."""
    NTAG213 = "ntag213"
    NTAG215 = "ntag215"
    NTAG216 = "ntag216"


LAYOUTS: Final = {
    Chip.NTAG213: ntag21x.NTAG213,
    Chip.NTAG215: ntag21x.NTAG215,
    Chip.NTAG216: ntag21x.NTAG216,
}
FRAME_BYTES: Final = {Chip.ISO_DEP: 256, Chip.NTAG424: 128}
"""The longest frames of chips that speak ISO-DEP; the others have pages."""
NOTHING: Final = ExchangeTime(0.0, 0.0)
_FrameTime: TypeAlias = Callable[[int], float]


def block_bytes(chip: Chip) -> int:
    """What the chip programs at once."""
    return ISO_DEP_BLOCK_BYTES if chip in FRAME_BYTES else PAGE_BYTES


def block_us(chip: Chip) -> float:
    """Microseconds that it takes for that."""
    return ISO_DEP_BLOCK_US if chip in FRAME_BYTES else PAGE_US


def reader_frame_us(count: int) -> float:
    """A reader's frame of so many bytes, CRC included."""
    return (9 * count + 3) * BIT_US


def chip_frame_us(count: int) -> float:
    """A chip's frame of so many bytes, CRC included; an ACK of 4 bits is :data:`ACK_US`."""
    return (9 * count + 2) * BIT_US


ACK_US: Final = 6 * BIT_US


def activation(chip: Chip) -> ExchangeTime:
    """From the field being switched on until the first command: poll, anticollision on two levels, and RATS."""
    frames = [(10 * BIT_US, chip_frame_us(2))]
    frames += 2 * [(reader_frame_us(2), chip_frame_us(5)), (reader_frame_us(9), chip_frame_us(3))]
    if chip in FRAME_BYTES:
        answer_to_select = 6 if chip is Chip.NTAG424 else 5
        frames.append((reader_frame_us(2 + CRC_BYTES), chip_frame_us(answer_to_select + CRC_BYTES)))
    return ExchangeTime(FIELD_GUARD_US + sum(_exchange_us(asked, said) for asked, said in frames), 0.0)


def command(chip: Chip, sent: bytes) -> ExchangeTime:
    """One command that succeeds: an ISO 7816-4 command on ISO-DEP chips, a Type 2 command (without CRC) on others."""
    return _iso_dep_time(chip, sent) if chip in FRAME_BYTES else _type_2_time(sent)


def _exchange_us(asked_us: float, said_us: float) -> float:
    return asked_us + DELAY_TO_READER_US + said_us + DELAY_TO_CHIP_US


def _type_2_time(sent: bytes) -> ExchangeTime:
    asked_us = reader_frame_us(len(sent) + CRC_BYTES)
    match sent[0]:
        case ntag21x.WRITE:
            return ExchangeTime(_exchange_us(asked_us, ACK_US), PAGE_US)
        case ntag21x.READ:
            said = 16
        case ntag21x.FAST_READ:
            said = PAGE_BYTES * (sent[2] - sent[1] + 1)
        case ntag21x.GET_VERSION:
            said = 8
        case ntag21x.PWD_AUTH:
            said = 2
        case _:
            return ExchangeTime(_exchange_us(asked_us, ACK_US), 0.0)
    return ExchangeTime(_exchange_us(asked_us, chip_frame_us(said + CRC_BYTES)), 0.0)


def _iso_dep_time(chip: Chip, sent: bytes) -> ExchangeTime:
    programmed = 0
    match sent[1]:
        case iso_dep.INS_SELECT:
            said = iso_dep.SERIAL_BYTES if chip is Chip.ISO_DEP else 0
        case iso_dep.INS_READ_BINARY:
            said = sent[4]
        case iso_dep.INS_UPDATE_BINARY:
            said, programmed = 0, sent[4]
        case _:
            said = 0
    payload = FRAME_BYTES[chip] - FRAME_HEAD_BYTES
    air_us = _chained_us(len(sent), payload, reader_frame_us) + _chained_us(said + 2, payload, chip_frame_us)
    blocks = math.ceil(programmed / ISO_DEP_BLOCK_BYTES)
    delays_us = DELAY_TO_READER_US + DELAY_TO_CHIP_US
    return ExchangeTime(air_us + delays_us + ISO_DEP_COMMAND_US, blocks * ISO_DEP_BLOCK_US)


def _chained_us(count: int, payload: int, frame_us: _FrameTime) -> float:
    """`count` bytes in as many blocks as they need; every block but the last is acknowledged by one of 3 bytes."""
    full, last = divmod(max(count, 1) - 1, payload)
    acknowledged_us = _exchange_us(frame_us(payload + FRAME_HEAD_BYTES), frame_us(FRAME_HEAD_BYTES))
    return full * acknowledged_us + frame_us(last + 1 + FRAME_HEAD_BYTES)


def tap_commands(chip: Chip, *, is_first: bool = False) -> list[tuple[str, bytes]]:
    """Return the stage and bytes of each command in an approved tap; `is_first` is a blank wristband's first tap."""
    if chip in FRAME_BYTES:
        return iso_dep.tap_commands(is_type_4=chip is Chip.NTAG424)
    return ntag21x.tap_commands(LAYOUTS[chip], is_first=is_first)


def whole_tap(chip: Chip, *, is_first: bool = False) -> dict[str, ExchangeTime]:
    """What the chip adds to each stage of a tap that charges; `is_first` is a blank wristband's first one."""
    stages = {"sense": activation(chip)}
    for stage, sent in tap_commands(chip, is_first=is_first):
        stages[stage] = stages.get(stage, NOTHING).plus(command(chip, sent))
    return stages
