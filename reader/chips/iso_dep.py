"""Profile of ISO-DEP chips (Type 4A, ISO/IEC 14443-4): two slots of 106 bytes in one file.

| command | bytes | response |
|---|---|---|
| SELECT by name | ``00 A4 04 00 <length> <name> 00`` | application data, ``9000`` |
| SELECT of a file | ``00 A4 00 0C 02 <identifier>`` | ``9000`` |
| READ BINARY | ``00 B0 <offset, 2> <length>`` | data, ``9000`` |
| UPDATE BINARY | ``00 D6 <offset, 2> <length> <data>`` | ``9000`` once all blocks are programmed |

The slots are in one of two places. The tapmesh application has a proprietary AID (``F0``, ISO 7816-5), returns an
8-byte serial number and exists only in the emulator. In the standard NFC Forum Type 4 application they occupy the last
212 bytes of an unprotected 256-byte NDEF file, leaving room for a short URL, and the uid identifies the wristband.

Antennas use the subclass in :mod:`.ntag424`, which checks access rights and adds keys.
"""

from collections.abc import Callable
from typing import Final

from mesh.messages import _
from mesh.payments.entries.wristband_record import SIGNED_RECORD_BYTES
from reader.chips.profile import ChipIdentity, ChipObstacle, ChipRefused, WristbandContext

AID: Final = b"\xf0TAPMESH"
SLOTS: Final = 2
FILE_BYTES: Final = SLOTS * SIGNED_RECORD_BYTES
SERIAL_BYTES: Final = 8

INS_SELECT: Final = 0xA4
INS_READ_BINARY: Final = 0xB0
INS_UPDATE_BINARY: Final = 0xD6
SELECT_COMMAND: Final = bytes([0x00, INS_SELECT, 0x04, 0x00, len(AID)]) + AID + b"\x00"
STATUS_OK: Final = b"\x90\x00"
_CHECKING_ERRORS: Final = frozenset(bytes([first]) for first in range(0x67, 0x70))
"""First status bytes with which a working chip, such as a bank card or a phone, rejects a command (ISO 7816-4)."""

TYPE_4_NAME: Final = bytes.fromhex("d2760000850101")
SELECT_TYPE_4: Final = bytes([0x00, INS_SELECT, 0x04, 0x00, len(TYPE_4_NAME)]) + TYPE_4_NAME + b"\x00"
SELECT_NDEF: Final = bytes.fromhex("00a4000c02e104")
NDEF_BYTES: Final = 256
NDEF_FIRST: Final = NDEF_BYTES - FILE_BYTES
"""Offset of slot 0 in the NDEF file."""


class IsoDepChip:
    """`ChipProfile` for ISO-DEP. `transceive` sends one APDU and returns the response, including the status word."""

    def __init__(self, uid: bytes, transceive: Callable[[bytes], bytes]) -> None:
        self._uid = uid
        self._transceive = transceive
        self._slots_offset = 0
        self._obstacle: ChipObstacle | None = None

    @property
    def capacity(self) -> int:
        return SIGNED_RECORD_BYTES

    @property
    def obstacle(self) -> ChipObstacle | None:
        return self._obstacle

    def select(self) -> ChipIdentity:
        if (emulated := self._select_emulator_application()) is not None:
            return emulated
        self._command(SELECT_TYPE_4)
        self._select_ndef_file()
        return ChipIdentity(self._uid, b"")

    def _select_emulator_application(self) -> ChipIdentity | None:
        response = self._transceive(SELECT_COMMAND)
        if response[-2:] != STATUS_OK:
            return None
        if len(response) != SERIAL_BYTES + len(STATUS_OK):
            raise ChipRefused(_("this chip is not a valid wristband"))
        return ChipIdentity(self._uid, response[:SERIAL_BYTES])

    def _select_ndef_file(self) -> None:
        self._command(SELECT_NDEF)
        self._slots_offset = NDEF_FIRST

    def enter(self, card: WristbandContext | None) -> None:
        """Do nothing: signed records are self-contained."""

    def read_slots(self) -> tuple[bytes, bytes]:
        data = self._read(0, FILE_BYTES)
        return data[:SIGNED_RECORD_BYTES], data[SIGNED_RECORD_BYTES:]

    def read_slot(self, index: int) -> bytes:
        return self._read(index * SIGNED_RECORD_BYTES, SIGNED_RECORD_BYTES)

    def write_slot(self, index: int, data: bytes) -> None:
        assert index in {0, 1} and len(data) == SIGNED_RECORD_BYTES
        offset = (self._slots_offset + index * SIGNED_RECORD_BYTES).to_bytes(2, "big")
        self._command(bytes([0x00, INS_UPDATE_BINARY]) + offset + bytes([len(data)]) + data)

    def _read(self, offset: int, length: int) -> bytes:
        return self._read_file(self._slots_offset + offset, length)

    def _read_file(self, offset: int, length: int) -> bytes:
        address = offset.to_bytes(2, "big")
        data = self._command(bytes([0x00, INS_READ_BINARY]) + address + bytes([length]))
        if len(data) != length:
            raise ChipRefused(f"the wristband returned {len(data)} bytes instead of {length}")
        return data

    def _command(self, command: bytes) -> bytes:
        response = self._transceive(command)
        if response[-2:] != STATUS_OK:
            if command == SELECT_TYPE_4 and response[-2:-1] in _CHECKING_ERRORS:
                raise ChipRefused(_("this is not an event wristband"))
            status = response[-2:].hex() or "nothing"
            raise ChipRefused(
                _("this wristband is faulty, or is not one of ours (status {status})").format(status=status)
            )
        return response[:-2]


def tap_commands(*, is_type_4: bool) -> list[tuple[str, bytes]]:
    """Return (stage, APDU) for each command of an approved tap. `is_type_4` selects the NDEF file."""
    write = bytes([0x00, INS_UPDATE_BINARY, 0, 0, SIGNED_RECORD_BYTES]) + bytes(SIGNED_RECORD_BYTES)
    return [
        *(("read", select) for select in ((SELECT_TYPE_4, SELECT_NDEF) if is_type_4 else (SELECT_COMMAND,))),
        ("read", bytes([0x00, INS_READ_BINARY, 0, 0, FILE_BYTES])),
        ("write", write),
        ("read_back", bytes([0x00, INS_READ_BINARY, 0, 0, SIGNED_RECORD_BYTES])),
    ]
