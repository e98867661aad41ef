"""A simulated wristband chip with two record slots, supporting torn writes, cloning and rollback."""

from dataclasses import dataclass, field
from typing import Final

from mesh.payments.formats.wristband_id import card_id
from reader.card import BLANK_SLOT

CARD_ID_KEY: Final = bytes(16)
"""The key with which every simulated venue derives wristband ids from chip serial numbers."""
HISTORY_MAX: Final = 8


@dataclass(slots=True, eq=False)
class SimWristband:
    """A chip. Readers cannot distinguish two chips with the same serial number."""

    name: str
    serial: bytes
    slots: list[bytes] = field(default_factory=lambda: [BLANK_SLOT, BLANK_SLOT])
    history: list[tuple[bytes, bytes]] = field(default_factory=list)
    """The contents before each recent write, oldest first."""
    tears: int = 0
    tear_offsets: list[int] = field(default_factory=list)
    """Byte offsets that override the random offsets of the next torn writes."""

    @property
    def content(self) -> tuple[bytes, bytes]:
        return self.slots[0], self.slots[1]

    def begin_write(self) -> None:
        """Save the current contents for a later rollback."""
        self.history.append(self.content)
        del self.history[:-HISTORY_MAX]

    def write(self, slot: int, data: bytes) -> None:
        self.slots[slot] = data

    def tear(self, slot: int, data: bytes, count: int) -> None:
        """Write only the first `count` bytes, leaving the rest of the slot unchanged."""
        count = min(self.tear_offsets.pop(0), len(data)) if self.tear_offsets else count
        self.tears += count < len(data)
        self.slots[slot] = data[:count] + self.slots[slot][count:]

    def clone(self) -> SimWristband:
        return SimWristband(f"copy of {self.name}", self.serial, list(self.slots), list(self.history))

    def roll_back(self, steps: int) -> bool:
        """Undo the last `steps` writes. Return False if the history is too short."""
        if steps > len(self.history):
            return False
        self.slots[:] = self.history[-steps]
        del self.history[-steps:]
        return True


def wristband_id_of(band: SimWristband) -> bytes:
    return card_id(CARD_ID_KEY, band.serial, b"")
