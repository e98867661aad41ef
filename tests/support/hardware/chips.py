"""An emulated wristband chip that can leave the field during a write."""

from copy import replace
from dataclasses import dataclass, field

from mesh.core.kinds import Role
from mesh.payments.entries.wristband_record import PACKED_VERSION, key_id
from mesh.payments.formats.chip_keys import KEY_NUMBERS, ChipKeys
from mesh.payments.formats.wristband_id import KEYED_SERIAL
from reader.card import BlankWristband, ValidWristband, next_record, read_card, seal
from reader.chips.emulator import activate_chip
from reader.chips.image import CardImage
from reader.chips.ntag21x import Ntag21xChip
from reader.chips.ntag424 import Ntag424Chip
from reader.chips.profile import ChipIdentity, ChipLost, WristbandContext
from reader.chips.timing import LAYOUTS
from tests.support.factory import Venue
from tests.support.register.checkout import EUR, MAC_KEY

BAR = Venue("NTAG").device("bar", Role.READER, Role.TILL)
CARD = WristbandContext(b"\x11" * 8, b"\x22" * 4, MAC_KEY)
KEYS = ChipKeys(CARD.event, {number: bytes([0x40 + number]) * 16 for number in KEY_NUMBERS}, keys_new_wristbands=True)


@dataclass
class Band:
    """An emulated wristband that leaves the field after `left` more bytes are programmed."""

    image: CardImage
    left: int = 10_000
    sent: list[bytes] = field(default_factory=list)
    keys: ChipKeys = KEYS
    """The keys of the reader."""
    frames_left: int = 10_000
    """Commands and responses that still get through, so that a tear can be placed before or after any command."""

    def _pass_frame(self):
        self.frames_left -= 1
        if self.frames_left < 0:
            raise ChipLost("pulled away")

    def activate(self):
        """Return the profile of a newly activated, unauthenticated chip."""
        self.sent.clear()
        execute = activate_chip(self.image)

        def transceive(command):
            self._pass_frame()
            self.sent.append(command)
            response = execute(command, self.image.memory)
            self.image = response.applied(self.image, self.left)
            self.left -= len(response.program)
            if response.program and self.left <= 0:
                raise ChipLost("pulled away")
            self._pass_frame()
            return response.data

        if self.image.chip in LAYOUTS:
            return Ntag21xChip(self.image.uid, transceive, lambda: self.frames_left >= 0)
        return Ntag424Chip(self.image.uid, transceive)

    def read(self, context=CARD):
        chip = self.activate()
        assert chip.select() == ChipIdentity(self.image.uid, KEYED_SERIAL if self.image.is_keyed else b"")
        chip.enter(replace(context, chip_keys=self.keys))
        return chip, read_card(chip.read_slots(), lambda key: [BAR.public_key], context.mac_key)

    def balance(self):
        _, view = self.read()
        return view.record.balance if isinstance(view, ValidWristband) else 0

    def tap(self, operation, amount_minor, *, personalises=False):
        """Perform the chip I/O of one tap."""
        chip, view = self.read()
        if personalises and chip.generation is None:
            chip.personalise(self.keys)
            chip.enter(replace(CARD, chip_keys=self.keys))
        current = None if isinstance(view, BlankWristband) else view.record
        version = PACKED_VERSION if self.image.chip in LAYOUTS else 1
        ids = {"card": CARD.card, "event": CARD.event, "reader": key_id(BAR.public_key)}
        signed = seal(next_record(current, operation, amount_minor, currency=EUR, version=version, **ids), BAR, MAC_KEY)
        if view.is_torn:
            chip.write_slot(view.idle, bytes(len(signed)))
        chip.write_slot(view.idle, signed)
        assert getattr(chip, "confirms_writes", False) or chip.read_slot(view.idle) == signed
