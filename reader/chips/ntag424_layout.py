"""Command codes and file settings of NTAG 424 DNA, and where a keyed wristband keeps its records. No I/O.

Shared by the driver, the emulator and the timing model, and cheap to import. See docs/spec/card.md.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from mesh.payments.entries.wristband_record import RECORD_VERSION, SIGNED_RECORD_BYTES, WRISTBAND_ID_BYTES
from mesh.payments.formats.chip_keys import GENERATIONS
from reader.chips.iso_dep import NDEF_BYTES, SLOTS

NATIVE_CLASS: Final = 0x90
NDEF_FILE: Final = 2
FACTORY_KEY: Final = bytes(16)
FREE: Final = 0xE
"""In place of a key number in an access right: no authentication is needed."""
NEVER: Final = 0xF
DATA_HEADER_BYTES: Final = 7

_OMITTED_BYTES: Final = 1 + WRISTBAND_ID_BYTES + 4
"""A record's version, wristband id and event id, which the reader knows and the signature still covers."""
KEYED_SLOT_BYTES: Final = SIGNED_RECORD_BYTES - _OMITTED_BYTES
KEYED_FIRST: Final = NDEF_BYTES - SLOTS * KEYED_SLOT_BYTES
"""Offset of slot 0 in a keyed wristband's file."""


class Native(IntEnum):
    """Native command codes (NXP, NT4H2421Gx, rev. 3.0, 10.2)."""

    AUTHENTICATE = 0x71
    CONTINUE = 0xAF
    CHANGE_FILE_SETTINGS = 0x5F
    CHANGE_KEY = 0xC4
    GET_FILE_SETTINGS = 0xF5
    GET_KEY_VERSION = 0x64
    GET_VERSION = 0x60
    READ_DATA = 0xAD
    WRITE_DATA = 0x8D

    def apdu(self, body: bytes = b"") -> bytes:
        """Wrap the command in an ISO/IEC 7816-4 APDU."""
        return bytes([NATIVE_CLASS, self, 0, 0]) + (bytes([len(body)]) + body if body else b"") + b"\x00"


class Status(IntEnum):
    """The second status byte of a native command. The first is 91."""

    OK = 0x00
    ILLEGAL_COMMAND = 0x1C
    INTEGRITY_ERROR = 0x1E
    NO_SUCH_KEY = 0x40
    LENGTH_ERROR = 0x7E
    PERMISSION_DENIED = 0x9D
    PARAMETER_ERROR = 0x9E
    AUTHENTICATION_DELAY = 0xAD
    AUTHENTICATION_ERROR = 0xAE
    MORE = 0xAF
    BOUNDARY_ERROR = 0xBE
    COMMAND_ABORTED = 0xCA
    MEMORY_ERROR = 0xEE
    FILE_NOT_FOUND = 0xF0

    @property
    def word(self) -> bytes:
        return bytes([0x91, self])


class Mode(IntEnum):
    """The protection of a file's data in an authenticated session."""

    PLAIN = 0
    MAC = 1
    ENCRYPTED = 3


@dataclass(frozen=True, slots=True)
class FileSettings:
    """A file's option byte and access rights. Each right is a key number, :data:`FREE` or :data:`NEVER`."""

    option: int
    read_write: int
    change: int
    read: int
    write: int
    mirroring: bytes = b""
    """The settings of Secure Dynamic Messaging, which tapmesh neither uses nor interprets."""

    @classmethod
    def decode(cls, data: bytes) -> FileSettings:
        """Parse the data of ChangeFileSettings, which has at least 3 bytes."""
        return cls(data[0], *divmod(data[1], 16), *divmod(data[2], 16), data[3:])

    @classmethod
    def keyed(cls, generation: int) -> FileSettings:
        """Return the settings of a keyed wristband: MAC mode, and every access needs this generation's key."""
        return cls(Mode.MAC, generation, generation, NEVER, NEVER)

    def encode(self) -> bytes:
        return bytes([self.option, self.read_write << 4 | self.change, self.read << 4 | self.write]) + self.mirroring

    @property
    def mode(self) -> Mode:
        return Mode(self.option & 3) if self.option & 1 else Mode.PLAIN

    @property
    def readers(self) -> set[int]:
        return {self.read, self.read_write}

    @property
    def writers(self) -> set[int]:
        return {self.write, self.read_write}

    @property
    def generation(self) -> int | None:
        """The key generation if these are the settings of a keyed wristband."""
        return self.change if self.change in GENERATIONS and self == self.keyed(self.change) else None


FACTORY_SETTINGS: Final = FileSettings(Mode.PLAIN, read_write=FREE, change=0, read=FREE, write=FREE)


def data_header(offset: int, length: int) -> bytes:
    """Return the header of ReadData or WriteData for the NDEF file."""
    return bytes([NDEF_FILE]) + offset.to_bytes(3, "little") + length.to_bytes(3, "little")


def keyed_offset(index: int) -> int:
    return KEYED_FIRST + index * KEYED_SLOT_BYTES


def shorten(sealed: bytes) -> bytes:
    """Return a signed record as a keyed wristband stores it, short enough to be written in one frame."""
    return sealed[_OMITTED_BYTES:]


def restore(stored: bytes, card: bytes, event: bytes) -> bytes:
    """Reverse :func:`shorten`. A blank slot stays blank."""
    return bytes([RECORD_VERSION]) + card + event + stored if any(stored) else bytes(SIGNED_RECORD_BYTES)


def keyed_slots(data: bytes, card: bytes, event: bytes) -> tuple[bytes, bytes]:
    """Return both signed records from data that ends where a keyed wristband's file ends."""
    first, second = data[-SLOTS * KEYED_SLOT_BYTES : -KEYED_SLOT_BYTES], data[-KEYED_SLOT_BYTES:]
    return restore(first, card, event), restore(second, card, event)
