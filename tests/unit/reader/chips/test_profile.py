"""Behaviour that all chip profiles share, tested against the chip models."""

from dataclasses import dataclass, field

import pytest

from mesh.core.kinds import Operation, Role
from mesh.entries.wristband_record import PACKED_VERSION, SIGNED_RECORD_BYTES, key_id
from reader.card import BlankWristband, ValidWristband, next_record, read_card, seal
from reader.chips.emulator import activate_chip
from reader.chips.image import CardImage, blank_image
from reader.chips.iso_dep import IsoDepChip
from reader.chips.ntag21x import Ntag21xChip
from reader.chips.profile import ChipIdentity, ChipLost, WristbandContext
from reader.chips.timing import LAYOUTS, Chip
from tests.counter import EUR, MAC_KEY
from tests.factory import Venue

BAR = Venue("NTAG").device("bar", Role.READER, Role.TILL)
CARD = WristbandContext(b"\x11" * 8, b"\x22" * 4, MAC_KEY)


@dataclass
class Band:
    """An emulated wristband that leaves the field after `left` more bytes are programmed."""

    image: CardImage
    left: int = 10_000
    sent: list[bytes] = field(default_factory=list)

    def activate(self):
        """Return the profile of a newly activated, unauthenticated chip."""
        self.sent.clear()
        execute = activate_chip(self.image)

        def transceive(command):
            self.sent.append(command)
            response = execute(command, self.image.memory)
            self.image = self.image.programmed(response.offset, response.program[: self.left])
            self.left -= len(response.program)
            if response.program and self.left <= 0:
                raise ChipLost("pulled away")
            return response.data

        if self.image.chip in LAYOUTS:
            return Ntag21xChip(self.image.uid, transceive, lambda: True)
        return IsoDepChip(self.image.uid, transceive)

    def read(self, context=CARD):
        chip = self.activate()
        assert chip.select() == ChipIdentity(self.image.uid, b"")
        chip.enter(context)
        return chip, read_card(chip.read_slots(), lambda key: [BAR.public_key], context.mac_key)

    def balance(self):
        _, view = self.read()
        return view.record.balance if isinstance(view, ValidWristband) else 0

    def tap(self, operation, amount_minor):
        """Perform the chip I/O of one tap."""
        chip, view = self.read()
        current = None if isinstance(view, BlankWristband) else view.record
        version = PACKED_VERSION if self.image.chip in LAYOUTS else 1
        ids = {"card": CARD.card, "event": CARD.event, "reader": key_id(BAR.public_key)}
        signed = seal(next_record(current, operation, amount_minor, currency=EUR, version=version, **ids), BAR, MAC_KEY)
        if view.is_torn:
            chip.write_slot(view.idle, bytes(len(signed)))
        chip.write_slot(view.idle, signed)
        assert chip.read_slot(view.idle) == signed


@pytest.mark.proves("S1.17")
@pytest.mark.parametrize("chip", [Chip.NTAG215, Chip.NTAG216, Chip.NTAG424])
@pytest.mark.parametrize(("operation", "old", "new"), [(Operation.TOP_UP, 0, 650), (Operation.SALE, 2000, 1350)])
def test_tap_torn_at_any_byte_leaves_a_usable_wristband(chip, operation, old, new):
    band = Band(blank_image(b"serial 1", chip))
    if old:
        band.tap(Operation.TOP_UP, old)
    password_bytes = 0 if old else 12  # The first tap on an NTAG21x also sets its password.
    total = 24 + password_bytes if chip in LAYOUTS else SIGNED_RECORD_BYTES
    for count in range(1, total + 1):
        torn = Band(band.image, left=count)
        with pytest.raises(ChipLost):
            torn.tap(operation, 650)
        torn.left = 10_000
        balance = torn.balance()
        assert balance in ({new} if count == total else {old, new})
        torn.tap(Operation.TOP_UP, 100)
        assert torn.balance() == balance + 100
