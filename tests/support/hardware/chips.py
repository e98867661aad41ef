"""An emulated wristband chip that can leave the field during a write."""

from dataclasses import dataclass, field

from mesh.core.kinds import Role
from mesh.entries.wristband_record import PACKED_VERSION, key_id
from reader.card import BlankWristband, ValidWristband, next_record, read_card, seal
from reader.chips.emulator import activate_chip
from reader.chips.image import CardImage
from reader.chips.iso_dep import IsoDepChip
from reader.chips.ntag21x import Ntag21xChip
from reader.chips.profile import ChipIdentity, ChipLost, WristbandContext
from reader.chips.timing import LAYOUTS
from tests.support.factory import Venue
from tests.support.register.checkout import EUR, MAC_KEY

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
