"""Radio errors for the emulated NFC readers: what can happen to a command and its response. No I/O."""

import random
from collections.abc import Iterator
from enum import Enum, auto

from reader.chips.ntag424_layout import NATIVE_CLASS, Status


class FrameError(Enum):
    LOST_COMMAND = auto()
    GARBLED_COMMAND = auto()
    """An NTAG21x responds with a NAK. An ISO-DEP chip ignores the frame."""
    REFUSED_COMMAND = auto()
    """The chip reports a memory error, as when the field is too weak for its EEPROM."""
    LOST_RESPONSE = auto()
    GARBLED_RESPONSE = auto()


def random_errors(rate: float, rng: random.Random) -> Iterator[FrameError | None]:
    """Yield the error of each exchange, if any. Its command and its response each fail with the probability `rate`."""
    while True:
        if rng.random() < rate:
            yield rng.choice((FrameError.LOST_COMMAND, FrameError.GARBLED_COMMAND, FrameError.REFUSED_COMMAND))
        elif rng.random() < rate:
            yield rng.choice((FrameError.LOST_RESPONSE, FrameError.GARBLED_RESPONSE))
        else:
            yield None


def memory_error(command: bytes, *, is_type_2: bool) -> bytes:
    """Return the response of a chip whose memory has failed: NAK 5, or a status word of the command's class."""
    if is_type_2:
        return b"\x05"
    return Status.MEMORY_ERROR.word if command[0] == NATIVE_CLASS else b"\x65\x81"
