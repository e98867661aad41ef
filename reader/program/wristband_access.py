"""The first part of a tap: read the wristband, and apply the venue's policy on keys. Runs in the worker thread.

A blank NTAG 424 DNA is personalised only for a tap that is about to be approved, and before its intent is stored. A
balance enquiry or a declined order therefore changes nothing, and a tear leaves no unfinished payment. It also means
that a blank imitation of a wristband that this device knows is declined before it is given that wristband's keys.
"""

from dataclasses import dataclass
from typing import Final

from mesh.payments.formats.wristband_id import KEYED_SERIAL
from mesh.values import replace
from reader.card import BLANK_SLOT
from reader.chips.ntag424 import Ntag424Chip
from reader.chips.profile import ChipIdentity, ChipObstacle, ChipProfile
from reader.tap.checkout import Checkout
from reader.tap.events import WristbandRead
from reader.tap.ports import TapVenue
from reader.wristbands.chip_obstacles import refusal_for
from reader.wristbands.provisioning import read_wristband, wristband_context
from reader.wristbands.terms import VenueTerms

_BLANK: Final = (BLANK_SLOT, BLANK_SLOT)


@dataclass(frozen=True, slots=True)
class ChipContents:
    identity: ChipIdentity
    slots: tuple[bytes, bytes]
    obstacle: ChipObstacle | None = None

    def to_event(self, checkout: Checkout, began_us: int) -> WristbandRead:
        """Build the tap machine's event. Call this with the views locked."""
        read = checkout.read(self.slots, self.identity.uid, self.identity.serial, began_us)
        if self.obstacle is None or (self.obstacle is ChipObstacle.NOT_PERSONALISED and not checkout.would_write(read)):
            return read
        refusal = refusal_for(self.obstacle, read.presented.view)
        return replace(read, presented=replace(read.presented, chip_refusal=refusal))


def open_wristband(chip: ChipProfile, terms: VenueTerms | None, checkout: Checkout, venue: TapVenue) -> ChipContents:
    """Read a chip, personalising it if this tap is its first. Raises `ChipLost` or `ChipRefused`."""
    contents = ChipContents(*read_wristband(chip, terms), chip.obstacle)
    keys = None if terms is None else terms.chip_keys
    if terms is None or keys is None or contents.obstacle is not None or contents.identity.serial == KEYED_SERIAL:
        return contents
    if keys.keys_new_wristbands and isinstance(chip, Ntag424Chip) and chip.supports_keys and not chip.has_record:
        blank = ChipContents(ChipIdentity(contents.identity.uid, KEYED_SERIAL), _BLANK)
        with venue.locked():
            # An erased wristband, or one whose first write was torn, keeps the id under which its money is recorded.
            is_new = not checkout.has_history(contents.to_event(checkout, 0).presented)
            is_due = is_new and keys.can_personalise and checkout.would_write(blank.to_event(checkout, 0))
        if is_due:
            chip.personalise(keys)
            chip.enter(wristband_context(terms, blank.identity))
            return blank
        if is_new:
            return replace(blank, obstacle=ChipObstacle.NOT_PERSONALISED)
    return replace(contents, obstacle=ChipObstacle.UNKEYED) if keys.keyed_only else contents
