"""Model of an NTAG 424 DNA's files and ISO commands, for the emulator. No I/O.

Based on the data sheet (NXP, NT4H2421Gx, rev. 3.0, 10.9). The access rights at delivery are:

| file | | bytes | may be read | may be written |
|---|---|---|---|---|
| E103 | capability container | 32 | by anybody | with a key |
| E104 | NDEF | 256 | by anybody | by anybody |
| E105 | proprietary | 128 | with a key | with a key |

Native commands (class 90) are in :mod:`.ntag424_native`. Not modelled: mirrored data, short file identifiers.
"""

import secrets
from collections.abc import Callable
from enum import Enum, auto
from typing import Final, NamedTuple

from reader.chips.hidden_state import FACTORY_CAPABILITIES, FACTORY_STATE, HiddenState
from reader.chips.ntag424_layout import FREE, NATIVE_CLASS, NDEF_FILE
from reader.chips.ntag424_native import NativeCommands

NDEF_BYTES: Final = 256
CAPABILITIES: Final = FACTORY_CAPABILITIES
CARD_NAME: Final = bytes.fromhex("d2760000850100")
APPLICATION_NAME: Final = bytes.fromhex("d2760000850101")
CARD_FILE: Final = bytes.fromhex("3f00")

OK: Final = b"\x90\x00"
WRONG_LENGTH: Final = b"\x67\x00"
FORBIDDEN: Final = b"\x69\x82"
NOT_NOW: Final = b"\x69\x85"
"""No file is selected, or a write would go beyond its end."""
NOT_FOUND: Final = b"\x6a\x82"
WRONG_PARAMETER: Final = b"\x6a\x86"
WRONG_DATA_LENGTH: Final = b"\x6a\x87"
NO_SUCH_COMMAND: Final = b"\x6d\x00"
WRONG_CLASS: Final = b"\x6e\x00"

SELECT: Final = 0xA4
READ: Final = 0xB0
UPDATE: Final = 0xD6


class File(Enum):
    """ISO file identifiers."""

    CAPABILITIES = bytes.fromhex("e103")
    NDEF = bytes.fromhex("e104")
    PROPRIETARY = bytes.fromhex("e105")

    @property
    def number(self) -> int:
        """The file number in native commands."""
        return list(File).index(self) + 1


class Level(Enum):
    """The selected directory: the card's master file or the NDEF application."""

    CARD = auto()
    APPLICATION = auto()


class Ntag424Response(NamedTuple):
    """The response `data`, to be sent after the bytes `program` have been written to the NDEF file at `offset`."""

    data: bytes
    offset: int = 0
    program: bytes = b""


class Ntag424:
    """Chip state during one activation, starting with no application or file selected."""

    def __init__(
        self,
        uid: bytes = bytes(7),
        state: HiddenState = FACTORY_STATE,
        random_bytes: Callable[[int], bytes] = secrets.token_bytes,
    ) -> None:
        self._level = Level.CARD
        self._file: File | None = None
        self._native = NativeCommands(uid, state, random_bytes)

    @property
    def state(self) -> HiddenState:
        return self._native.state

    def answer(self, command: bytes, ndef: bytes) -> Ntag424Response:
        """Return the response to one APDU without modifying `ndef`. Never raises."""
        match [*command]:
            case [] | [_] | [_, _] | [_, _, _]:
                return Ntag424Response(WRONG_LENGTH)
            case [class_byte, *_] if class_byte == NATIVE_CLASS:
                return Ntag424Response(
                    *self._native.answer(command, ndef, is_selected=self._level is Level.APPLICATION)
                )
            case [class_byte, *_] if class_byte != 0:
                return Ntag424Response(WRONG_CLASS)
            case [_, code, mode, option, *body] if code == SELECT:
                return Ntag424Response(self._select(mode, option, bytes(body)))
            case [_, code, *_] if code in {READ, UPDATE} and self._native.is_authenticated:
                self._native.end_session()
                return Ntag424Response(FORBIDDEN)
            case [_, code, high, low, *body] if code == READ:
                return Ntag424Response(self._read(high << 8 | low, body, ndef))
            case [_, code, high, low, *body] if code == UPDATE:
                return self._update(high << 8 | low, bytes(body))
            case _:
                return Ntag424Response(NO_SUCH_COMMAND)

    def _select(self, mode: int, option: int, body: bytes) -> bytes:
        self._native.end_session()
        size = body[0] if body else 0
        name = body[1 : 1 + size]
        if len(name) != size or len(body) > size + 2:
            return WRONG_LENGTH
        if mode not in {0x00, 0x02, 0x04} or option not in {0x00, 0x0C}:
            return WRONG_PARAMETER
        if mode == 0x04:
            return self._select_by_name(name)
        if size not in {0, 2}:
            return WRONG_DATA_LENGTH
        if mode == 0x00 and name in {b"", CARD_FILE}:
            self._level, self._file = Level.CARD, None
            return OK
        if self._level is Level.CARD or name not in {file.value for file in File}:
            return NOT_FOUND
        self._file = File(name)
        return OK

    def _select_by_name(self, name: bytes) -> bytes:
        levels = {CARD_NAME: Level.CARD, APPLICATION_NAME: Level.APPLICATION}
        if name not in levels:
            return NOT_FOUND  # The previous selection is kept.
        self._level, self._file = levels[name], None
        return OK

    def _read(self, offset: int, body: list[int], ndef: bytes) -> bytes:
        if len(body) != 1:
            return WRONG_LENGTH
        if self._file is None:
            return NOT_NOW
        if FREE not in self.state.settings_of(self._file.number).readers:
            return FORBIDDEN
        data = self.state.contents_of(self._file.number, ndef)
        if offset >= len(data):
            return WRONG_PARAMETER
        return data[offset : offset + (body[0] or 256)] + OK

    def _update(self, offset: int, body: bytes) -> Ntag424Response:
        if len(body) < 2 or len(body) != 1 + body[0]:
            return Ntag424Response(WRONG_LENGTH)
        if self._file is None:
            return Ntag424Response(NOT_NOW)
        number = self._file.number
        if FREE not in self.state.settings_of(number).writers:
            return Ntag424Response(FORBIDDEN)
        size = len(self.state.contents_of(number, bytes(NDEF_BYTES)))
        if offset >= size:
            return Ntag424Response(WRONG_PARAMETER)
        if offset + body[0] > size:
            return Ntag424Response(NOT_NOW)
        if number == NDEF_FILE:
            return Ntag424Response(OK, offset, body[1:])
        self._native.state = self.state.with_data(number, offset, body[1:])
        return Ntag424Response(OK)
