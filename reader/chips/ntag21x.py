"""Profile of NTAG213, NTAG215 and NTAG216 (Type 2): two slots of 24 bytes in the last pages of user memory.

A page has 4 bytes and is what a write programs. Addresses are those of the data sheet (NXP, NTAG213/215/216, rev. 3.2):

| NTAG213 | 215 | 216 | |
|---|---|---|---|
| 00-03 | 00-03 | 00-03 | serial number, lock bits, capability container: never written, so phones see a valid tag |
| 04-1B | 04-75 | 04-D5 | free for an NDEF message, a link for phones: never written |
| 1C-27 | 76-81 | D6-E1 | slot 0 and slot 1: one packed record each (mesh.entries.packed_record) |
| 29 | 83 | E3 | CFG0 with AUTH0, the first page that needs the password: slot 0, from the first record on |
| 2B-2C | 85-86 | E5-E6 | the password, and the word that the chip answers to it: can be written, never read |

A phone writes its messages from page 04 on and would have to write 96 bytes or more to reach a slot; from the first
record on the chip refuses it there. Reading stays free. The password travels in clear, so it keeps out phones and
accidents, not somebody with a radio tool: docs/CHIPS.md.

AUTHLIM stays 0. With a limit anybody could lock a stranger's wristband for ever with a few wrong passwords; without
one, trying half of all 2**32 takes about three months in the field.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from mesh.entries.packed_record import MAC_RECORD_BYTES, PACKED_SLOT_BYTES, derive_chip_password, expand, pack
from reader.chips.profile import ChipIdentity, ChipLost, ChipRefused, SealKind, WristbandContext

PAGE_BYTES: Final = 4
SLOT_BYTES: Final = PACKED_SLOT_BYTES
SLOT_PAGES: Final = SLOT_BYTES // PAGE_BYTES
SLOTS: Final = 2

GET_VERSION: Final = 0x60
READ: Final = 0x30
FAST_READ: Final = 0x3A
WRITE: Final = 0xA2
PWD_AUTH: Final = 0x1B
ACK: Final = b"\x0a"
AUTH0: Final = 3
"""The byte of CFG0 that says from which page on the password is needed."""
STRONG_MODULATION: Final = 0x04
"""Of CFG0, byte 0; on from the factory, and what makes a small antenna heard."""
PASSWORD_AT: Final = 2
ANSWER_AT: Final = 3
"""Pages above CFG0."""


@dataclass(frozen=True, slots=True)
class NtagLayout:
    """Where one chip of the family has what; page addresses."""

    name: str
    config: int
    """CFG0. The dynamic lock bits are one page below."""

    @property
    def first(self) -> int:
        """The first page of slot 0."""
        return self.config - 1 - SLOTS * SLOT_PAGES

    @property
    def last(self) -> int:
        """The last page of all."""
        return self.config + ANSWER_AT


NTAG213: Final = NtagLayout("NTAG213", 0x29)
NTAG215: Final = NtagLayout("NTAG215", 0x83)
NTAG216: Final = NtagLayout("NTAG216", 0xE3)
VERSIONS: Final = {
    bytes.fromhex("0004040201000f03"): NTAG213,
    bytes.fromhex("0004040201001103"): NTAG215,
    bytes.fromhex("0004040201001303"): NTAG216,
}
"""What GET_VERSION answers: maker, family, type, major and minor version, size, protocol."""
MINOR_VERSION: Final = 5
"""The byte that a new production run may change: it is taken as 0."""
UNSUPPORTED_CHIPS: Final = {
    bytes.fromhex("0004030101000b03"): "a MIFARE Ultralight EV1, which this version cannot write",
    bytes.fromhex("0004030101000e03"): "a MIFARE Ultralight EV1, which this version cannot write",
    bytes.fromhex("0004030401000f03"): "a MIFARE Ultralight AES, which this version cannot write",
}


class Ntag21xChip:
    """An activated chip. `transceive` sends one command, without CRC, and returns the answer: one byte is ACK or NAK.

    `is_there` says whether the chip can still be found: one that does not know a command may just be silent.
    """

    def __init__(self, uid: bytes, transceive: Callable[[bytes], bytes], is_there: Callable[[], bool]) -> None:
        self._uid = uid
        self._transceive = transceive
        self._is_there = is_there
        self._layout = NTAG215
        self._card = b""
        self._event = b""
        self._password = b""
        self._answer = b""
        self._config = b""
        self._is_authenticated = False

    @property
    def capacity(self) -> int:
        return MAC_RECORD_BYTES

    @property
    def seal_kind(self) -> SealKind:
        return SealKind.MAC

    def select(self) -> ChipIdentity:
        """Find out which chip it is, or raise :class:`ChipRefused` with its name."""
        try:
            version = self._transceive(bytes([GET_VERSION]))
        except ChipLost:
            if not self._is_there():
                raise
            version = b""
        version = version[:MINOR_VERSION] + bytes(1) + version[MINOR_VERSION + 1 :]
        layout = VERSIONS.get(version)
        if layout is None:
            what = UNSUPPORTED_CHIPS.get(
                version, "of a kind that is not known here, perhaps an imitation of an NTAG213"
            )
            raise ChipRefused(f"this wristband cannot be used: its chip is {what}")
        self._layout = layout
        return ChipIdentity(self._uid, b"")

    def enter(self, card: WristbandContext | None) -> None:
        if card is None:
            raise ChipRefused("this device has no venue document yet, and cannot read this wristband without it")
        if card.mac_key is None:
            raise ChipRefused(
                f"this event was made before {self._layout.name} wristbands could be used: a manager allows them with "
                "'tapmesh venue edit --allow-ntag'"
            )
        self._card, self._event = card.card, card.event
        self._password, self._answer = derive_chip_password(card.mac_key, card.card)

    def read_slots(self) -> tuple[bytes, bytes]:
        """Both slots, and with the same command whether there is a password; then the chip is asked to be written."""
        data = self._read(self._layout.first, self._layout.config)
        self._config = data[-PAGE_BYTES:]
        if self._config[AUTH0] <= self._layout.last:
            self._authenticate()
        return self._expand(data[:SLOT_BYTES]), self._expand(data[SLOT_BYTES : 2 * SLOT_BYTES])

    def read_slot(self, index: int) -> bytes:
        first = self._layout.first + index * SLOT_PAGES
        return self._expand(self._read(first, first + SLOT_PAGES - 1))

    def write_slot(self, index: int, data: bytes) -> None:
        assert index in {0, 1}
        self._protect()
        slot, first = pack(data), self._layout.first + index * SLOT_PAGES
        for number in range(SLOT_PAGES):
            self._write(first + number, slot[number * PAGE_BYTES :][:PAGE_BYTES])

    def _expand(self, slot: bytes) -> bytes:
        assert self._card, "whose card it is comes first"
        return expand(slot, self._card, self._event)

    def _protect(self) -> None:
        """Set the password, then that it is needed: torn anywhere, the chip is open or has this very password."""
        # Whole, because a torn write may have left anything in it, such as a counter mirrored into the records.
        wanted = bytes([STRONG_MODULATION, 0, 0, self._layout.first])
        if self._config == wanted:
            return
        if not self._is_authenticated:
            self._write(self._layout.config + PASSWORD_AT, self._password)
            self._write(self._layout.config + ANSWER_AT, self._answer + bytes(2))
        self._write(self._layout.config, wanted)
        self._config = wanted
        if not self._is_authenticated:
            self._authenticate()

    def _authenticate(self) -> None:
        if self._transceive(bytes([PWD_AUTH]) + self._password) != self._answer:
            raise ChipRefused(
                "this wristband is locked with a password that is not this event's: it is from another event, or a copy"
            )
        self._is_authenticated = True

    def _read(self, first: int, last: int) -> bytes:
        data = self._transceive(bytes([FAST_READ, first, last]))
        if len(data) != PAGE_BYTES * (last - first + 1):
            raise ChipRefused(f"the wristband answered {len(data)} bytes where {last - first + 1} pages were asked for")
        return data

    def _write(self, page: int, data: bytes) -> None:
        if self._transceive(bytes([WRITE, page]) + data) != ACK:
            raise ChipRefused("the wristband refuses to be written: it is locked, or worn out")


def tap_commands(layout: NtagLayout, *, is_first: bool) -> list[tuple[str, bytes]]:
    """What a tap that charges sends, by stage; `is_first` is a blank wristband's, which also gets its password."""
    page, password = bytes(PAGE_BYTES), bytes([PWD_AUTH]) + bytes(PAGE_BYTES)
    read = [bytes([GET_VERSION]), bytes([FAST_READ, layout.first, layout.config])]
    write = [bytes([WRITE, layout.first + number]) + page for number in range(SLOT_PAGES)]
    if is_first:
        write = [*(bytes([WRITE, layout.config + at]) + page for at in (PASSWORD_AT, ANSWER_AT, 0)), password, *write]
    else:
        read.append(password)
    back = bytes([FAST_READ, layout.first, layout.first + SLOT_PAGES - 1])
    return [*(("read", one) for one in read), *(("write", one) for one in write), ("read_back", back)]
