"""Profile of NTAG213, NTAG215 and NTAG216 (Type 2): two 24-byte slots in the last pages of user memory.

The unit of writing is a 4-byte page. Page addresses follow the data sheet (NXP, NTAG213/215/216, rev. 3.2):

| NTAG213 | 215 | 216 | contents |
|---|---|---|---|
| 00-03 | 00-03 | 00-03 | serial number, lock bits, capability container: never written, so phones see a valid tag |
| 04-1B | 04-75 | 04-D5 | free for an NDEF message such as a URL: never written |
| 1C-27 | 76-81 | D6-E1 | slot 0 and slot 1: one packed record each (mesh.payments.entries.packed_record) |
| 28 | 82 | E2 | dynamic lock bits: never written; a chip whose slots they lock is declined |
| 29 | 83 | E3 | CFG0, whose AUTH0 byte is the first write-protected page: set to slot 0 after the first record |
| 2A | 84 | E4 | CFG1: its read protection (PROT) and attempt limit (AUTHLIM) are cleared before that |
| 2B-2C | 85-86 | E5-E6 | password and password acknowledge (PACK): write-only |

Phones write from page 04 and reach a slot only after 96 bytes, where the password stops them. Reads are unprotected.
The password is sent in clear, so it prevents accidents but not an attacker with a sniffer (docs/spec/chips.md).

AUTHLIM stays 0, because an attempt limit would let anyone lock a stranger's wristband permanently. Without a limit,
trying half of the 2**32 passwords takes about three months of continuous contact.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from mesh.messages import _
from mesh.payments.entries.packed_record import (
    MAC_RECORD_BYTES,
    PACKED_SLOT_BYTES,
    derive_chip_password,
    expand,
    has_valid_mac,
    pack,
)
from reader.chips.profile import (
    READ_LOCKED,
    AuthenticationFailed,
    ChipIdentity,
    ChipLost,
    ChipObstacle,
    ChipRefused,
    WristbandContext,
)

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
NAK_GARBLED: Final = b"\x01"
"""The command had a parity or CRC error, and was not executed."""
AUTH0: Final = 3
"""Index in CFG0 of the byte that gives the first protected page."""
STRONG_MODULATION: Final = 0x04
"""Flag in byte 0 of CFG0. Set at the factory and needed by small antennas."""
ACCESS_AT: Final = 1
PASSWORD_AT: Final = 2
ANSWER_AT: Final = 3
"""Page offsets from CFG0 of CFG1, the password and its acknowledge (PACK)."""
PROT: Final = 0x80
CFGLCK: Final = 0x40
AUTHLIM: Final = 0x07
"""Fields in byte 0 of CFG1: the password also protects reads; CFG0 and CFG1 are locked for good; the attempt limit."""
FIRST_DYNAMIC_PAGE: Final = 0x10
FACTORY_CONFIG: Final = bytes([STRONG_MODULATION, 0, 0, 0xFF])
FACTORY_PASSWORD: Final = b"\xff" * PAGE_BYTES


@dataclass(frozen=True, slots=True)
class NtagLayout:
    """Page addresses of one NTAG21x model."""

    name: str
    config: int
    """CFG0. The dynamic lock bits are one page below."""
    pages_per_lock_bit: int = 16

    @property
    def first(self) -> int:
        """The first page of slot 0."""
        return self.config - 1 - SLOTS * SLOT_PAGES

    @property
    def last(self) -> int:
        """The last page of the chip."""
        return self.config + ANSWER_AT

    def is_locked(self, page: int, dynamic_lock: bytes) -> bool:
        """Return True if the page of dynamic lock bits makes `page` read-only."""
        if not FIRST_DYNAMIC_PAGE <= page < self.config - 1:
            return False
        bit = (page - FIRST_DYNAMIC_PAGE) // self.pages_per_lock_bit
        return bool(int.from_bytes(dynamic_lock[:2], "little") >> bit & 1)


NTAG213: Final = NtagLayout("NTAG213", 0x29, pages_per_lock_bit=2)
NTAG215: Final = NtagLayout("NTAG215", 0x83)
NTAG216: Final = NtagLayout("NTAG216", 0xE3)
VERSIONS: Final = {
    bytes.fromhex("0004040201000f03"): NTAG213,
    bytes.fromhex("0004040201001103"): NTAG215,
    bytes.fromhex("0004040201001303"): NTAG216,
}
"""Layouts by GET_VERSION response: vendor, type, subtype, major and minor version, size, protocol."""
MINOR_VERSION: Final = 5
"""Index of the minor version byte, which is ignored because it can change between production runs."""
UNSUPPORTED_CHIPS: Final = {
    bytes.fromhex("0004030101000b03"): _("a MIFARE Ultralight EV1, which this version cannot write"),
    bytes.fromhex("0004030101000e03"): _("a MIFARE Ultralight EV1, which this version cannot write"),
    bytes.fromhex("0004030401000f03"): _("a MIFARE Ultralight AES, which this version cannot write"),
}
_WRONG_PASSWORD: Final = _("this wristband is from another event, or is a copy: its password does not match")


class Ntag21xChip:
    """`ChipProfile` for NTAG21x. `transceive` exchanges one frame without CRC; a one-byte response is ACK or NAK.

    `is_there` polls for the chip again, to distinguish a removed chip from one that ignores an unsupported command.
    """

    def __init__(self, uid: bytes, transceive: Callable[[bytes], bytes], is_there: Callable[[], bool]) -> None:
        self._uid = uid
        self._transceive = transceive
        self._is_there = is_there
        self._layout = NTAG215
        self._card = b""
        self._event = b""
        self._mac_key = b""
        self._password = b""
        self._password_ack = b""
        self._dynamic_lock = self._config = self._access = bytes(PAGE_BYTES)
        self._slots = (bytes(SLOT_BYTES), bytes(SLOT_BYTES))
        self._is_authenticated = False
        self._begun: tuple[int, bytes] | None = None

    @property
    def capacity(self) -> int:
        return MAC_RECORD_BYTES

    @property
    def obstacle(self) -> ChipObstacle | None:
        pages = range(self._layout.first, self._layout.first + SLOTS * SLOT_PAGES)
        is_configured = self._config == self._protected_config and not self._access[0] & (PROT | AUTHLIM)
        if self._access[0] & CFGLCK and not is_configured:
            return ChipObstacle.LOCKED
        return ChipObstacle.LOCKED if any(self._layout.is_locked(page, self._dynamic_lock) for page in pages) else None

    @property
    def _protected_config(self) -> bytes:
        return bytes([STRONG_MODULATION, 0, 0, self._layout.first])

    def select(self) -> ChipIdentity:
        """Identify the chip model, or raise :class:`ChipRefused` if it is unsupported."""
        command = bytes([GET_VERSION])
        version = self._probe(command) or self._probe(command)  # One silence can be a lost response.
        version = version[:MINOR_VERSION] + bytes(1) + version[MINOR_VERSION + 1 :]
        layout = VERSIONS.get(version)
        if layout is None:
            description = UNSUPPORTED_CHIPS.get(version, _("of an unknown type, possibly a counterfeit NTAG213"))
            raise ChipRefused(_("this wristband cannot be used: its chip is {chip}").format(chip=description))
        self._layout = layout
        return ChipIdentity(self._uid, b"")

    def _probe(self, command: bytes) -> bytes:
        """Send a command that a chip may reject with silence, for which the response is empty."""
        try:
            return self._transceive(command)
        except ChipLost:
            self._reactivate()
            return b""

    def _reactivate(self) -> None:
        if not self._is_there():
            raise ChipLost(_("the wristband was removed too early"))

    def enter(self, card: WristbandContext | None) -> None:
        if card is None:
            raise ChipRefused(
                _(
                    "connect this reader to another device first: it needs the venue configuration to read "
                    "this wristband"
                )
            )
        if card.mac_key is None:
            raise ChipRefused(
                _(
                    "{chip} wristbands are not enabled for this event: a manager can run 'tapmesh venue edit "
                    "--allow-ntag'"
                ).format(chip=self._layout.name)
            )
        self._card, self._event, self._mac_key = card.card, card.event, card.mac_key
        self._password, self._password_ack = derive_chip_password(card.mac_key, card.card)

    def read_slots(self) -> tuple[bytes, bytes]:
        """Read both slots and the configuration in one command, and authenticate if the chip has a password."""
        if not self._load():
            # Read protection may be on with our own password. A NAK silences the chip until it is polled again.
            self._reactivate()
            self._authenticate(READ_LOCKED, may_be_limited=True)
            if not self._load():
                raise ChipRefused(READ_LOCKED)
        if self._config[AUTH0] <= self._layout.last and not self._is_authenticated:
            self._authenticate(_WRONG_PASSWORD, may_be_limited=bool(self._access[0] & AUTHLIM))
        return self._expand(self._slots[0]), self._expand(self._slots[1])

    def read_slot(self, index: int) -> bytes:
        first = self._layout.first + index * SLOT_PAGES
        slot = self._read(first, first + SLOT_PAGES - 1)
        if slot is None:
            raise ChipRefused(READ_LOCKED)
        return self._expand(slot)

    def can_begin_write(self, index: int, data: bytes) -> bool:
        """Return True if :meth:`begin_write` is safe. It is not on a first tap, or after a tear.

        The last page has half of the MAC. While it differs from the record's, the slot is merely broken.
        """
        old = self._slots[index]
        is_whole = not any(old) or has_valid_mac(self._mac_key, self._expand(old))
        is_ready = self._config == self._protected_config and not self._access[0] & (PROT | AUTHLIM)
        return is_ready and is_whole and old[-PAGE_BYTES:] != data[-PAGE_BYTES:]

    def begin_write(self, index: int, data: bytes) -> None:
        """Write all but the last page of a record. :meth:`write_slot` with the same arguments writes the rest."""
        self._write_pages(index, pack(data), range(SLOT_PAGES - 1))
        self._begun = index, data

    def write_slot(self, index: int, data: bytes) -> None:
        """Write a slot and protect it.

        Protection is enabled last. A tear therefore cannot lock the chip with an unknown password, and it does not
        matter whether the chip applies a new configuration at once or at its next activation.
        """
        assert index in {0, 1}
        layout = self._layout
        if self._access[0] & (PROT | AUTHLIM):
            self._access = bytes([self._access[0] & ~(PROT | AUTHLIM)]) + self._access[1:]
            self._write(layout.config + ACCESS_AT, self._access)
        # Compare the whole page: a torn write can leave any bits set, such as a counter mirror over the records.
        is_protected = self._config == self._protected_config
        if not is_protected and not self._is_authenticated:
            self._write(layout.config + PASSWORD_AT, self._password)
            self._write(layout.config + ANSWER_AT, self._password_ack + bytes(2))
        begun, self._begun = self._begun, None
        self._write_pages(index, pack(data), range(SLOT_PAGES - 1 if begun == (index, data) else 0, SLOT_PAGES))
        if not is_protected:
            self._write(layout.config, self._protected_config)
            self._config = self._protected_config

    def reset(self) -> None:
        """Erase both slots, whatever the balance, and remove the password. Call :meth:`read_slots` first."""
        for index in range(SLOTS):
            self._write_pages(index, bytes(SLOT_BYTES), range(SLOT_PAGES))
        self._write(self._layout.config, FACTORY_CONFIG)
        self._is_authenticated = False  # The next activation needs no password.
        self._write(self._layout.config + PASSWORD_AT, FACTORY_PASSWORD)
        self._write(self._layout.config + ANSWER_AT, bytes(PAGE_BYTES))

    def is_factory_fresh(self) -> bool:
        """Return True if the chip has blank slots and no password or lock. Call :meth:`select` first."""
        if not self._load():
            return False
        return self._config[AUTH0] > self._layout.last and self.obstacle is None and not any(b"".join(self._slots))

    def _expand(self, slot: bytes) -> bytes:
        assert self._card, "enter() must be called first"
        return expand(slot, self._card, self._event)

    def _load(self) -> bool:
        """Read from slot 0 through CFG1. Return False if the chip refuses."""
        data = self._read(self._layout.first, self._layout.config + ACCESS_AT)
        if data is None:
            return False
        self._slots = data[:SLOT_BYTES], data[SLOT_BYTES : SLOTS * SLOT_BYTES]
        self._dynamic_lock, self._config, self._access = (
            data[start : start + PAGE_BYTES] for start in range(SLOTS * SLOT_BYTES, len(data), PAGE_BYTES)
        )
        return True

    def _authenticate(self, refusal: str, *, may_be_limited: bool) -> None:
        """Send the password, or raise with the text `refusal`. `may_be_limited` is False if AUTHLIM cannot matter."""
        response = self._probe(bytes([PWD_AUTH]) + self._password)
        self._is_authenticated = response == self._password_ack
        if self._is_authenticated:
            return
        if may_be_limited and response != NAK_GARBLED:
            raise AuthenticationFailed(refusal)
        raise ChipRefused(refusal)

    def _access_memory(self, command: bytes) -> bytes:
        """Read or write, once more after a NAK. That takes a fraction of the time of resuming a torn tap."""
        response = self._transceive(command)
        if not is_nak(response):
            return response
        self._reactivate()
        if self._is_authenticated:
            self._authenticate(_WRONG_PASSWORD, may_be_limited=False)
        return self._transceive(command)

    def _read(self, first: int, last: int) -> bytes | None:
        """Return the pages, or None for a NAK."""
        data = self._access_memory(bytes([FAST_READ, first, last]))
        if len(data) == len(ACK):
            return None
        if len(data) != PAGE_BYTES * (last - first + 1):
            raise ChipRefused(f"the wristband returned {len(data)} bytes instead of {last - first + 1} pages")
        return data

    def _write_pages(self, index: int, slot: bytes, numbers: range) -> None:
        first = self._layout.first + index * SLOT_PAGES
        for number in numbers:
            self._write(first + number, slot[number * PAGE_BYTES :][:PAGE_BYTES])

    def _write(self, page: int, data: bytes) -> None:
        if self._access_memory(bytes([WRITE, page]) + data) != ACK:
            raise ChipRefused(_("this wristband is write-protected or worn out"))


def is_nak(response: bytes) -> bool:
    return len(response) == len(ACK) and response != ACK


def tap_commands(layout: NtagLayout, *, is_first: bool) -> list[tuple[str, bytes]]:
    """Return (stage, bytes) for each command of an approved tap. The first tap (`is_first`) also sets the password."""
    page, password = bytes(PAGE_BYTES), bytes([PWD_AUTH]) + bytes(PAGE_BYTES)
    read = [bytes([GET_VERSION]), bytes([FAST_READ, layout.first, layout.config + ACCESS_AT])]
    write = [bytes([WRITE, layout.first + number]) + page for number in range(SLOT_PAGES)]
    if is_first:
        before = [bytes([WRITE, layout.config + offset]) + page for offset in (PASSWORD_AT, ANSWER_AT)]
        write = [*before, *write, bytes([WRITE, layout.config]) + page]
    else:
        read.append(password)
    read_back = bytes([FAST_READ, layout.first, layout.first + SLOT_PAGES - 1])
    return [
        *(("read", command) for command in read),
        *(("write", command) for command in write),
        ("read_back", read_back),
    ]
