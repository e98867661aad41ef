"""The boundary between antennas and chip drivers: an antenna supplies a :class:`ChipLink`, and a driver uses it."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, Protocol

from reader.chips.ntag21x import Ntag21xChip
from reader.chips.ntag424 import Ntag424Chip
from reader.chips.profile import Antenna, DetectedChip, NoReaderDevice

RANDOM_UID: Final = 0x08
"""First byte of a randomised 4-byte uid (ISO/IEC 14443-3, 6.5.4)."""


class BadDevicePath(NoReaderDevice):
    """The device path is malformed, so there is no point in waiting for the NFC reader."""


@dataclass(frozen=True, slots=True)
class ChipLink:
    """One activation of a chip. Its functions raise `ChipLost`, or `NoReaderDevice` if the NFC reader is gone."""

    uid: bytes
    is_type_2: bool
    transceive: Callable[[bytes], bytes]
    """Exchanges one APDU or, with a Type 2 chip, one frame without CRC."""
    is_present: Callable[[], bool]
    """Looks for the chip again, which resets it."""
    is_emulated: bool = False
    last_wrapped: Callable[[], list[tuple[bytes, bytes]]] = list
    """Returns the commands to the reader that carried the last exchange, and their responses, if it needs any."""


class HardwareAntenna(Antenna, Protocol):
    """An antenna that also exposes its connection to a chip, for diagnostics."""

    @property
    def model(self) -> str:
        """The NFC reader's name, as its driver reports it."""
        ...

    @property
    def warnings(self) -> tuple[tuple[str, str], ...]:
        """Problems that do not prevent taps, each with its remedy."""
        ...

    def connect(self, found: DetectedChip) -> ChipLink:
        """Activate the chip found by the last poll. Raises `ChipLost`, or `ChipRefused` for an unsupported type."""
        ...


def open_driver(link: ChipLink) -> Ntag21xChip | Ntag424Chip:
    if link.is_type_2:
        return Ntag21xChip(link.uid, link.transceive, link.is_present)
    return Ntag424Chip(link.uid, link.transceive, is_emulated=link.is_emulated)


def stable_uid(uid: bytes) -> bytes:
    """Return the uid, or b"" if it is randomised, so that the wristband id is the same on every tap."""
    return b"" if len(uid) == 4 and uid[0] == RANDOM_UID else uid
