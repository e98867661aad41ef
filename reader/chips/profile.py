"""What every kind of chip can do for a tap: one module per chip implements :class:`ChipProfile`."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from typing import Any, Protocol

from mesh.errors import LocalError, PeerError


class NoReaderDevice(LocalError):
    """No NFC device there, or not one we may use."""


class ChipLost(PeerError):
    """The wristband stopped answering: it was pulled away. What it holds is known only when it is back."""


class ChipRefused(PeerError):
    """The chip answered, and the answer was no: not one of our wristbands, or out of order."""


class SealKind(Enum):
    """How a record on this chip proves who wrote it."""

    ED25519 = "ed25519"
    """By a signature: anybody can check it, and it says which device wrote the record."""
    MAC = "mac"
    """By a key that every reader of the event holds: it says that one of them wrote it."""


@dataclass(frozen=True, slots=True)
class ChipIdentity:
    """Which chip this is; both go into the card id and neither leaves the reader."""

    uid: bytes
    """From anticollision, 4, 7 or 10 bytes; empty where the chip makes up a new one each time."""
    serial: bytes
    """From the applet, empty where there is none."""

    def __post_init__(self) -> None:
        if not self.uid and not self.serial:
            raise ChipRefused("this wristband cannot be used: its chip gives itself another number at each tap")


@dataclass(frozen=True, slots=True)
class WristbandContext:
    """What the reader knows of a wristband besides what is on it."""

    card: bytes
    """Its card id, 8 bytes."""
    event: bytes
    mac_key: bytes | None
    """The event's, from the venue document; None where that has none."""


class ChipProfile(Protocol):
    """One activated chip. Every call blocks, and raises :class:`ChipLost` or :class:`ChipRefused`."""

    @property
    def capacity(self) -> int:
        """Bytes of one slot as it is read and written here: a record and its seal."""
        ...

    @property
    def seal_kind(self) -> SealKind: ...

    def select(self) -> ChipIdentity:
        """Make the two slots accessible; must come first."""
        ...

    def enter(self, card: WristbandContext | None) -> None:
        """Say whose it is, before the slots are read; None where this device has no venue document.

        Raises :class:`ChipRefused` where the chip cannot be used without more.
        """
        ...

    def read_slots(self) -> tuple[bytes, bytes]:
        """Both slots, `capacity` bytes each, in as few exchanges as the chip allows."""
        ...

    def read_slot(self, index: int) -> bytes:
        """One slot: the read back."""
        ...

    def write_slot(self, index: int, data: bytes) -> None:
        """Write one slot. Torn at any byte it leaves the other slot as it was."""
        ...


@dataclass(frozen=True, slots=True)
class DetectedChip:
    """A chip that answered a poll."""

    uid: bytes
    target: Any
    """What the antenna knows it by."""
    began_us: int
    """Monotonic microseconds when the poll that it answered was sent: the beginning of its tap."""


class Antenna(Protocol):
    """One NFC device. Every call blocks, and raises :class:`NoReaderDevice` once the device is gone.

    Used by one thread at a time, but that :meth:`close` may come from another.
    """

    def poll(self) -> DetectedChip | None:
        """Look for a wristband once."""
        ...

    def activate(self, found: DetectedChip) -> ChipProfile:
        """Open the chip of the last poll, or raise :class:`ChipLost`."""
        ...

    def close(self) -> None:
        """Let the device go; waits for an exchange under way, which has a time limit."""
        ...
