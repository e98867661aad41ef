"""Profile of NTAG 424 DNA, keyed or unkeyed. docs/spec/card.md is normative.

The settings of the NDEF file say which it is. An unkeyed chip is read and written in plain mode. A keyed one names the
key generation that may access the file, and is read and written in MAC mode after mutual authentication. Any other
Type 4 chip gets ISO commands.

Personalisation, rotation and reset are sequences of atomic commands whose progress can be read from the chip, as key
versions and file settings. Any device therefore resumes them after a tear, and knows which key applies.
"""

import hashlib
import secrets
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from mesh.messages import _
from mesh.payments.entries.wristband_record import RECORD_BYTES, BadWristbandRecord, WristbandRecord, decode_record
from mesh.payments.formats.chip_keys import ADMIN_KEY, GENERATIONS, KEY_NUMBERS, ChipKeys
from mesh.payments.formats.wristband_id import KEYED_SERIAL
from reader.card import BLANK_SLOT
from reader.chips.iso_dep import NDEF_FIRST, SELECT_TYPE_4, SLOTS, IsoDepChip
from reader.chips.ntag424_layout import (
    FACTORY_KEY,
    FACTORY_SETTINGS,
    FREE,
    KEYED_FIRST,
    KEYED_SLOT_BYTES,
    FileSettings,
    keyed_offset,
    keyed_slots,
    restore,
    shorten,
)
from reader.chips.ntag424_link import MemoryFailure, Ntag424Link
from reader.chips.profile import READ_LOCKED, ChipIdentity, ChipObstacle, ChipRefused, WristbandContext
from reader.chips.secure_messaging import diversify

UID_BYTES: Final = 7
NDEF_LENGTH_BYTES: Final = 2
NOT_FACTORY_STATE: Final = _("use another wristband: this one has been configured by someone else")
_FOREIGN_KEYS: Final = _("use another wristband: this one has the keys of another event or supplier")
_NO_MASTERS: Final = _("use the office or a till: this device does not have all of the event's wristband keys")
_ANY_CARD: Final = WristbandContext(bytes(8), bytes(4), None)


def chip_key(keys: ChipKeys, uid: bytes, number: int) -> bytes:
    """Return one chip's key with this number."""
    return diversify(keys.masters[number], uid + keys.event + b"tapmesh" + bytes([number]))


def key_version(event: bytes) -> int:
    """Return the version, 1 to 255, of an event's chip keys. It tells most other events' keys apart without a try."""
    return 1 + hashlib.sha256(b"tapmesh/key-version/1" + event).digest()[0] % 255


class Ntag424Chip(IsoDepChip):
    """`ChipProfile` for NTAG 424 DNA.

    Only with `is_emulated` does it also accept the emulator's own application, which a phone app could imitate.
    """

    def __init__(
        self,
        uid: bytes,
        transceive: Callable[[bytes], bytes],
        *,
        is_emulated: bool = False,
        random_bytes: Callable[[int], bytes] = secrets.token_bytes,
    ) -> None:
        super().__init__(uid, transceive)
        self._is_emulated = is_emulated
        self._link = Ntag424Link(transceive, random_bytes)
        self._settings: FileSettings | None = None
        """None if the chip is not an NTAG 424 DNA."""
        self._generation: int | None = None
        self._context: WristbandContext | None = None
        """Set once a keyed chip has authenticated itself."""
        self._slots: tuple[bytes, bytes] | None = None

    @property
    def generation(self) -> int | None:
        """The key generation of a keyed chip, otherwise None."""
        return self._generation

    @property
    def supports_keys(self) -> bool:
        return self._settings is not None

    @property
    def confirms_writes(self) -> bool:
        """True for an NTAG 424 DNA, which stores all of a single frame or none (NXP, NT4H2421Gx, rev. 3.0, 8.2.3.1)."""
        return self._settings is not None

    @property
    def has_record(self) -> bool:
        assert self._slots is not None, "read_slots() must be called first"
        return any(map(_record_in, self._slots))

    def select(self) -> ChipIdentity:
        """Identify the chip. A keyed chip's identity is only a claim until :meth:`enter` has returned."""
        if self._is_emulated and (emulated := self._select_emulator_application()) is not None:
            return emulated
        self._command(SELECT_TYPE_4)
        self._slots_offset = NDEF_FIRST
        unkeyed = ChipIdentity(self._uid, b"")
        self._adopt(self._link.file_settings() if len(self._uid) == UID_BYTES else None)
        if self._generation is not None:
            return ChipIdentity(self._uid, KEYED_SERIAL)
        if self._settings is None:
            self._select_ndef_file()
        elif FREE not in self._settings.readers:
            raise ChipRefused(READ_LOCKED)
        return unkeyed

    def enter(self, card: WristbandContext | None) -> None:
        """Authenticate a keyed chip, and move it to the active key generation if it is behind."""
        if self._generation is None:
            return
        keys = None if card is None else card.chip_keys
        if keys is None or self._generation not in keys.masters:
            if card is not None and self._link.key_version(self._generation) != key_version(card.event):
                raise ChipRefused(_FOREIGN_KEYS)
            raise ChipRefused(_("use another reader, or let this one sync: it does not have this wristband's key"))
        self._authenticate(keys, self._generation)
        active = max((held for held in keys.masters if held <= keys.generation), default=ADMIN_KEY)
        if active > self._generation:
            self._move_to(keys, active)
        self._context = card

    def read_slots(self) -> tuple[bytes, bytes]:
        if self._generation is not None:
            assert self._context is not None, "enter() must be called first"
            data = self._link.read(KEYED_FIRST, SLOTS * KEYED_SLOT_BYTES)
            self._slots = keyed_slots(data, self._context.card, self._context.event)
        else:
            self._slots = super().read_slots()
            self._obstacle = self._find_obstacle(self._slots)
        return self._slots

    def read_slot(self, index: int) -> bytes:
        if self._context is None:
            return super().read_slot(index)
        return restore(self._link.read(keyed_offset(index), KEYED_SLOT_BYTES), self._context.card, self._context.event)

    def write_slot(self, index: int, data: bytes) -> None:
        if self._context is not None:
            self._link.write(keyed_offset(index), shorten(data))
        elif self._settings is not None:
            self._link.write(NDEF_FIRST + index * self.capacity, data)
        else:
            super().write_slot(index, data)

    def _read_file(self, offset: int, length: int) -> bytes:
        if self._settings is not None:
            try:
                return self._link.read(offset, length)
            except MemoryFailure:
                raise
            except ChipRefused:  # A DESFire can have the same file settings, but another command set.
                self._adopt(None)
                self._select_ndef_file()
        return super()._read_file(offset, length)

    def _find_obstacle(self, slots: tuple[bytes, bytes]) -> ChipObstacle | None:
        if self._settings is not None and FREE not in self._settings.writers:
            return ChipObstacle.LOCKED
        if not self._slots_offset or _record_in(slots[0]):
            return None
        if _looks_written(keyed_slots(b"".join(slots), _ANY_CARD.card, _ANY_CARD.event)[0]):
            return ChipObstacle.COPIED
        if _record_in(slots[1]):
            return None
        message_bytes = int.from_bytes(self._read_file(0, NDEF_LENGTH_BYTES), "big")
        return ChipObstacle.LONG_URL if NDEF_LENGTH_BYTES + message_bytes > NDEF_FIRST else None

    # -- Keys ------------------------------------------------------------------------------------------------------

    def personalise(self, keys: ChipKeys) -> None:
        """Give an unkeyed chip that has no record the event's keys. Call :meth:`read_slots` first.

        The file settings change last, so the chip stays an unkeyed blank until all of its keys are in place.
        """
        assert self._slots is not None and self._generation is None and not self.has_record
        if not keys.can_personalise:
            raise ChipRefused(_NO_MASTERS)
        versions = self.check_key_versions(keys)
        self._erase(self._slots)
        if not versions[ADMIN_KEY]:
            self._link.authenticate(ADMIN_KEY, FACTORY_KEY)
            self._install_key(keys, ADMIN_KEY)
        self._authenticate(keys, ADMIN_KEY)
        for number in GENERATIONS:
            if not versions[number]:
                self._install_key(keys, number)
        self._link.change_file_settings(FileSettings.keyed(keys.generation))
        self._adopt(FileSettings.keyed(keys.generation))

    def reset(self, keys: ChipKeys) -> bool:
        """Erase the records, whatever the balance, and restore the factory keys. Return False if nothing changed.

        Call :meth:`select` first. Key 0 changes last, because the other steps need it.
        """
        versions = self.check_key_versions(keys)
        if (any(versions) or self._generation is not None) and not keys.can_personalise:
            raise ChipRefused(_NO_MASTERS)
        if self._generation is not None and self._context is None:
            self._authenticate(keys, self._generation)
            self._context = _ANY_CARD
        slots = self.read_slots()
        had_data = self._obstacle is not ChipObstacle.LONG_URL and self._erase(slots)
        if self._generation is not None:
            self._link.change_file_settings(FACTORY_SETTINGS)
            self._adopt(FACTORY_SETTINGS)
        if any(versions):
            self._authenticate(keys, ADMIN_KEY)
            for number in (*GENERATIONS, ADMIN_KEY):
                if versions[number]:
                    self._link.change_key(number, chip_key(keys, self._uid, number), FACTORY_KEY, 0)
        return had_data or any(versions)

    def is_factory_fresh(self) -> bool:
        """Return True if the chip has factory settings and keys, and blank slots. Call :meth:`select` first."""
        return (
            self._settings == FACTORY_SETTINGS
            and not any(map(self._link.key_version, KEY_NUMBERS))
            and self.read_slots() == (BLANK_SLOT, BLANK_SLOT)
        )

    def check_key_versions(self, keys: ChipKeys) -> list[int]:
        """Return the five key versions, or refuse unless every key is the factory's or this event's."""
        if self._generation is None and self._settings != FACTORY_SETTINGS:
            raise ChipRefused(NOT_FACTORY_STATE)
        versions = [self._link.key_version(number) for number in KEY_NUMBERS]
        if not set(versions) <= {0, key_version(keys.event)}:
            raise ChipRefused(_FOREIGN_KEYS)
        return versions

    def _erase(self, slots: Sequence[bytes]) -> bool:
        """Blank the slots that have data. The older goes first, so that a tear cannot bring back an earlier balance."""
        seqs = {
            index: record.seq if (record := _record_in(slot)) else 0 for index, slot in enumerate(slots) if any(slot)
        }
        for index in sorted(seqs, key=seqs.__getitem__):
            self.write_slot(index, BLANK_SLOT)
        return bool(seqs)

    def _install_key(self, keys: ChipKeys, number: int) -> None:
        self._link.change_key(number, FACTORY_KEY, chip_key(keys, self._uid, number), key_version(keys.event))

    def _move_to(self, keys: ChipKeys, generation: int) -> None:
        """Rotate. An imitation that has only the old key fails the second authentication."""
        self._link.change_file_settings(FileSettings.keyed(generation))
        self._adopt(FileSettings.keyed(generation))
        self._authenticate(keys, generation)

    def _authenticate(self, keys: ChipKeys, number: int) -> None:
        self._link.authenticate(number, chip_key(keys, self._uid, number))

    def _adopt(self, settings: FileSettings | None) -> None:
        self._settings, self._context = settings, None
        self._generation = None if settings is None else settings.generation


def _record_in(slot: bytes) -> WristbandRecord | None:
    """Decode a slot's record without verifying it."""
    with suppress(BadWristbandRecord):
        return decode_record(slot[:RECORD_BYTES])
    return None


def _looks_written(slot: bytes) -> bool:
    """Return True if a slot has the counters of a real record, which text such as a URL does not."""
    record = _record_in(slot)
    return record is not None and 0 < record.allowance_seq <= record.seq < 2**16
