"""Image files of emulated wristbands: chip identity, memory and earlier memory snapshots.

The format is deterministic CBOR, ``[1, uid(7), serial, memory, [earlier memory, ...]]``, replaced atomically. The
memory size identifies the chip type. A chip whose keys, counters or file settings differ from the factory's has
version 2 and a sixth field (:mod:`.hidden_state`). Real chips have no history; it exists to simulate rollback attacks.
"""

import os
import secrets
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from mesh.core.codec import Value, decode_array, encode
from mesh.errors import LocalError, PeerError
from mesh.limits import CARD_IMAGE_BYTES_MAX, CARD_IMAGE_HISTORY_MAX
from mesh.payments.entries.packed_record import expand
from mesh.payments.entries.wristband_record import (
    RECORD_BYTES,
    SIGNED_RECORD_BYTES,
    BadWristbandRecord,
    WristbandRecord,
    decode_record,
)
from mesh.shell.system.files import replace_path
from mesh.values import replace
from reader.chips.hidden_state import FACTORY_STATE, HiddenState
from reader.chips.iso_dep import FILE_BYTES, NDEF_BYTES, SERIAL_BYTES, SLOTS
from reader.chips.ntag21x import PAGE_BYTES
from reader.chips.ntag424_layout import keyed_slots
from reader.chips.ntag_memory import factory_memory, slots_of
from reader.chips.timing import LAYOUTS, Chip

IMAGE_VERSION: Final = 1
HIDDEN_STATE_VERSION: Final = 2
_OTHER_FIELDS_BYTES_MAX: Final = 2048
UID_BYTES: Final = 7
UID_MANUFACTURER: Final = 0x02
"""ISO/IEC 7816-6 manufacturer code. Not NXP's 0x04, which makes nfcpy probe for NXP products."""


NDEF_SIZES: Final = {Chip.NTAG213: 0x12, Chip.NTAG215: 0x3E, Chip.NTAG216: 0x6D}
"""NDEF size in the capability container, in units of 8 bytes (NXP, NTAG213/215/216, rev. 3.2, 8.5.6)."""
NO_CARD: Final = bytes(8)
NO_EVENT: Final = bytes(4)
_CHIP_BY_MEMORY_SIZE: Final = {
    FILE_BYTES: Chip.ISO_DEP,
    NDEF_BYTES: Chip.NTAG424,
    **{(layout.last + 1) * PAGE_BYTES: chip for chip, layout in LAYOUTS.items()},
}
"""The memory of an NTAG 424 DNA is its NDEF file."""


class BadImage(LocalError):
    """A wristband image is invalid, or cannot be read, written or changed as requested."""


@dataclass(frozen=True, slots=True)
class CardImage:
    """The persistent state of an emulated wristband."""

    uid: bytes
    serial: bytes
    memory: bytes
    history: tuple[bytes, ...] = ()
    """Memory snapshots from before each completed write, oldest first."""
    state: HiddenState = FACTORY_STATE

    @property
    def chip(self) -> Chip:
        return _CHIP_BY_MEMORY_SIZE[len(self.memory)]

    @property
    def is_keyed(self) -> bool:
        return self.state.generation is not None

    def with_state(self, state: HiddenState) -> CardImage:
        """Return a copy with new keys, counters or settings. The history is dropped if the slots' layout changes."""
        is_same_layout = self.is_keyed == (state.generation is not None)
        return replace(self, state=state, history=self.history if is_same_layout else ())

    def programmed(self, offset: int, data: bytes) -> CardImage:
        """Return a copy with `data` written at byte `offset`."""
        memory = self.memory[:offset] + data + self.memory[offset + len(data) :]
        assert len(memory) == len(self.memory)
        return replace(self, memory=memory)

    def remembering(self, earlier: bytes) -> CardImage:
        """Return a copy with the snapshot `earlier` appended to its bounded history."""
        capacity = min(
            CARD_IMAGE_HISTORY_MAX, (CARD_IMAGE_BYTES_MAX - _OTHER_FIELDS_BYTES_MAX) // (len(earlier) + 3) - 1
        )
        return replace(self, history=(*self.history, earlier)[-capacity:])

    def rolled_back(self, seq: int) -> CardImage:
        """Return a copy restored to the latest snapshot with this sequence number, or raise :class:`BadImage`."""
        for memory in (self.memory, *reversed(self.history)):
            if newest_seq(memory, is_keyed=self.is_keyed) == seq:
                return replace(self, memory=memory).remembering(self.memory)
        known = sorted({newest_seq(memory, is_keyed=self.is_keyed) for memory in (*self.history, self.memory)})
        raise BadImage(f"this wristband never had seq {seq}; it can be rolled back to {', '.join(map(str, known))}")


def sealed_slots(
    memory: bytes, card: bytes = NO_CARD, event: bytes = NO_EVENT, *, is_keyed: bool = False
) -> tuple[bytes, ...]:
    """Return both slots. `card` and `event` supply the ids that NTAG21x and keyed chips omit."""
    if is_keyed:
        return keyed_slots(memory, card, event)
    layout = LAYOUTS.get(_CHIP_BY_MEMORY_SIZE[len(memory)])
    if layout is None:
        first = len(memory) - FILE_BYTES
        return tuple(memory[first + index * SIGNED_RECORD_BYTES :][:SIGNED_RECORD_BYTES] for index in range(SLOTS))
    return tuple(expand(slot, card, event) for slot in slots_of(layout, memory))


def slot_records(memory: bytes, *, is_keyed: bool = False) -> tuple[WristbandRecord | None, ...]:
    """Decode each slot's record without verifying it. Unparsable slots give None."""
    records: list[WristbandRecord | None] = []
    for slot in sealed_slots(memory, is_keyed=is_keyed):
        try:
            records.append(decode_record(slot[:RECORD_BYTES]))
        except BadWristbandRecord:
            records.append(None)
    return tuple(records)


def newest_seq(memory: bytes, *, is_keyed: bool = False) -> int:
    """The highest seq in either slot, 0 on a blank wristband."""
    return max((record.seq for record in slot_records(memory, is_keyed=is_keyed) if record is not None), default=0)


def blank_image(serial: bytes | None = None, chip: Chip = Chip.ISO_DEP) -> CardImage:
    """Create a factory-fresh image. The uid is derived from `serial`, which is random by default."""
    serial = secrets.token_bytes(SERIAL_BYTES) if serial is None else serial
    if len(serial) != SERIAL_BYTES:
        raise BadImage(f"a serial must have {SERIAL_BYTES} bytes ({2 * SERIAL_BYTES} hexadecimal digits)")
    uid = bytes([UID_MANUFACTURER]) + serial[: UID_BYTES - 1]
    layout = LAYOUTS.get(chip)
    if chip is Chip.ISO_DEP:
        return CardImage(uid, serial, bytes(FILE_BYTES))
    if layout is None:
        return CardImage(uid, b"", bytes(NDEF_BYTES))
    return CardImage(uid, b"", factory_memory(layout, uid, NDEF_SIZES[chip]))


def load_image(path: Path) -> CardImage:
    """Read an image, or raise :class:`BadImage`."""
    try:
        with path.open("rb") as file:
            data = file.read(CARD_IMAGE_BYTES_MAX + 1)
        fields = decode_array(data, bytes_max=CARD_IMAGE_BYTES_MAX)
    except OSError as error:
        raise BadImage(f"no wristband at {path}: {error.strerror}") from error
    except PeerError as error:
        raise BadImage(f"{path} is not a wristband image: {error}") from error
    match fields:
        case [version, bytes(uid), bytes(serial), bytes(memory), list(history), *hidden] if (version, len(hidden)) in (
            (IMAGE_VERSION, 0),
            (HIDDEN_STATE_VERSION, 1),
        ):
            earlier = [snapshot for snapshot in history if isinstance(snapshot, bytes) and len(snapshot) == len(memory)]
        case _:
            raise BadImage(f"{path} is not a wristband image in a supported format")
    chip = _CHIP_BY_MEMORY_SIZE.get(len(memory))
    serial_bytes = SERIAL_BYTES if chip is Chip.ISO_DEP else 0
    if chip is None or (len(uid), len(serial), len(earlier)) != (UID_BYTES, serial_bytes, len(history)):
        raise BadImage(f"{path} is not a wristband image: a field has the wrong size")
    try:
        state = HiddenState.from_fields(hidden[0]) if hidden else FACTORY_STATE
    except ValueError as error:
        raise BadImage(f"{path} is not a wristband image: {error}") from error
    return CardImage(uid, serial, memory, tuple(earlier), state)


def save_image(path: Path, image: CardImage) -> None:
    """Replace the file atomically, or raise :class:`BadImage`. No fsync: host power loss is not emulated."""
    fields: list[Value] = [image.uid, image.serial, image.memory, list(image.history)]
    is_factory = image.state == FACTORY_STATE
    data = encode([IMAGE_VERSION, *fields] if is_factory else [HIDDEN_STATE_VERSION, *fields, image.state.to_fields()])
    temporary = path.with_name(f".{path.name}.{os.getpid()}")
    try:
        temporary.write_bytes(data)
        replace_path(temporary, path)
    except OSError as error:
        raise BadImage(f"cannot write the wristband image {path}: {error.strerror}") from error
