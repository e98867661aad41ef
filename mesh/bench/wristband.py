"""An in-memory wristband for `tapmesh bench tap`: the reader's chip driver wired directly to the emulator."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from mesh.entries.packed_record import CARD_MAC_KEY_BYTES
from reader.card import record_of
from reader.chips.emulator import activate_chip
from reader.chips.image import CardImage, blank_image
from reader.chips.iso_dep import IsoDepChip
from reader.chips.ntag21x import Ntag21xChip
from reader.chips.profile import ChipProfile, WristbandContext
from reader.chips.timing import LAYOUTS, Chip

CARD_MAC_KEY: Final = bytes(CARD_MAC_KEY_BYTES)


class ActiveChip:
    """One activation of an emulated chip. `image` reflects every write."""

    def __init__(self, image: CardImage) -> None:
        self.image = image
        self._respond = activate_chip(image)

    def transceive(self, command: bytes) -> bytes:
        """Execute one command without delay and return the chip's response."""
        response = self._respond(command, self.image.memory)
        if response.program:
            self.image = self.image.programmed(response.offset, response.program)
        return response.data


def driver_for(image: CardImage, transceive: Callable[[bytes], bytes]) -> ChipProfile:
    if image.chip in LAYOUTS:
        return Ntag21xChip(image.uid, transceive, is_there=lambda: True)
    return IsoDepChip(image.uid, transceive)


def issued_image(serial: bytes, chip: Chip, sealed: bytes) -> CardImage:
    """Return a wristband with the record `sealed`, written as a till would: an NTAG21x also gets its password."""
    active, record = ActiveChip(blank_image(serial, chip)), record_of(sealed)
    driver = driver_for(active.image, active.transceive)
    driver.select()
    driver.enter(WristbandContext(record.card, record.event, CARD_MAC_KEY))
    driver.read_slots()
    driver.write_slot(0, sealed)
    return active.image
