"""A wristband in a world: two slots that may be written in part, copied, and put back to what they were."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from reader.card import BLANK_SLOT

HISTORY_MAX: Final = 8


@dataclass(slots=True, eq=False)
class SimWristband:
    """One chip. Two with the same serial number are one card to every reader: one is a copy."""

    name: str
    serial: bytes
    slots: list[bytes] = field(default_factory=lambda: [BLANK_SLOT, BLANK_SLOT])
    history: list[tuple[bytes, bytes]] = field(default_factory=list)
    """What it held before its newest writes, the oldest first: what a rollback puts back."""
    tears: int = 0
    tear_offsets: list[int] = field(default_factory=list)
    """After how many bytes the next torn writes stop; where nothing is said, chance says."""

    @property
    def content(self) -> tuple[bytes, bytes]:
        return self.slots[0], self.slots[1]

    def begin_write(self) -> None:
        """Remember what is there before a write."""
        self.history.append(self.content)
        del self.history[:-HISTORY_MAX]

    def write(self, slot: int, data: bytes) -> None:
        self.slots[slot] = data

    def tear(self, slot: int, data: bytes, count: int) -> None:
        """The write was torn after `count` bytes: those are new, the rest is as it was."""
        count = min(self.tear_offsets.pop(0), len(data)) if self.tear_offsets else count
        self.tears += count < len(data)
        self.slots[slot] = data[:count] + self.slots[slot][count:]

    def clone(self) -> SimWristband:
        """A second chip with the same serial number and content."""
        return SimWristband(f"copy of {self.name}", self.serial, list(self.slots), list(self.history))

    def roll_back(self, steps: int) -> bool:
        """Put back what it held `steps` writes ago; False where nothing older is known."""
        if steps > len(self.history):
            return False
        self.slots[:] = self.history[-steps]
        del self.history[-steps:]
        return True
