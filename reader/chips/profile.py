"""Hardware interfaces of the tap loop: :class:`Antenna` for NFC readers and :class:`ChipProfile` for chip families."""

from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, Final, Protocol

from mesh.errors import LocalError, PeerError
from mesh.messages import _
from mesh.payments.formats.chip_keys import ChipKeys
from mesh.redaction import redact

READ_LOCKED: Final = _("use another wristband: this one is locked and cannot be read")


class NoReaderDevice(LocalError):
    """The NFC reader is missing, inaccessible or no longer responding."""

    def __init__(self, problem: str = "", *, is_opening: bool = False) -> None:
        super().__init__(f"{problem}. Nothing was charged" if is_opening else problem)
        self.problem = redact(problem)
        """The cause and remedy, without a statement about money."""


class ChipLost(PeerError):
    """The wristband left the field. Its contents are unknown until it is presented again."""


class ChipRefused(PeerError):
    """The chip is unsupported, locked or faulty. A radio error can look the same (:mod:`.refusals`)."""


class AuthenticationFailed(ChipRefused):
    """The chip rejected a key or password and may have counted the attempt, so a retry could help to lock it."""


class ChipObstacle(Enum):
    """Reasons why a chip that can be read must not be written."""

    LOCKED = auto()
    """Lock bits or access rights forbid the write, or the chip has just refused one."""
    LONG_URL = auto()
    """The chip has no record, and the first would overwrite the end of its NDEF message."""
    COPIED = auto()
    """An unkeyed chip has the contents of a keyed wristband."""
    UNKEYED = auto()
    """The venue accepts keyed wristbands only."""
    NOT_PERSONALISED = auto()
    """A blank chip needs the event's keys first, and has not been given them."""


@dataclass(frozen=True, slots=True)
class ChipIdentity:
    """The hardware identifiers from which the wristband id is derived. They never leave the reader."""

    uid: bytes
    """Anticollision identifier of 4, 7 or 10 bytes; empty if the chip randomises it."""
    serial: bytes
    """The emulator application's serial number, :data:`KEYED_SERIAL` for a keyed wristband, otherwise empty."""

    def __post_init__(self) -> None:
        if not self.uid and not self.serial:
            raise ChipRefused(_("this wristband cannot be used: its chip has a random ID"))


@dataclass(frozen=True, slots=True)
class WristbandContext:
    """Values that are needed to read a wristband but are not stored on every chip."""

    card: bytes
    """The 8-byte wristband id."""
    event: bytes
    mac_key: bytes | None
    """The event's MAC key, or None if the event does not accept NTAG21x chips."""
    chip_keys: ChipKeys | None = None


class ChipProfile(Protocol):
    """An activated chip. Calls block and may raise :class:`ChipLost` or :class:`ChipRefused`."""

    @property
    def capacity(self) -> int:
        """Size in bytes of a slot in this interface: a record plus its signature or MAC."""
        ...

    @property
    def obstacle(self) -> ChipObstacle | None:
        """The reason why this chip must not be written, if :meth:`read_slots` found one."""
        ...

    def select(self) -> ChipIdentity:
        """Make the slots accessible and identify the chip. Must be called first."""
        ...

    def enter(self, card: WristbandContext | None) -> None:
        """Supply the context before reading, or None if this device has no venue configuration yet.

        Raises :class:`ChipRefused` if the chip needs a value that is missing.
        """
        ...

    def read_slots(self) -> tuple[bytes, bytes]:
        """Read both slots, `capacity` bytes each, in as few exchanges as possible."""
        ...

    def read_slot(self, index: int) -> bytes:
        """Read one slot, to verify a write."""
        ...

    def write_slot(self, index: int, data: bytes) -> None:
        """Write one slot. An interrupted write must leave the other slot intact."""
        ...


@dataclass(frozen=True, slots=True)
class DetectedChip:
    uid: bytes
    target: Any
    """Opaque handle for :meth:`Antenna.activate`."""
    began_us: int
    """Monotonic time of the successful poll in microseconds. Tap latency is measured from here."""
    was_there_at_start: bool = False
    """True if no poll has found the field empty since the program started."""


class Antenna(Protocol):
    """An NFC reader. Calls block, and raise :class:`NoReaderDevice` once the hardware is gone.

    Not thread-safe, except that :meth:`close` may be called from another thread.
    """

    def poll(self, *, keep_field: bool = False) -> DetectedChip | None:
        """Poll once and return the chip in the field, if any.

        `keep_field` allows an empty field to stay on until the next poll, which then finds a chip sooner.
        """
        ...

    def activate(self, found: DetectedChip) -> ChipProfile:
        """Activate the chip found by the last poll, or raise :class:`ChipLost`."""
        ...

    def close(self) -> None:
        """Release the hardware after any exchange in progress has finished or timed out."""
        ...
