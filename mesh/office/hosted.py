"""The devices that `tapmesh office` runs on its own computer. They are ordinary devices inside the event's directory.

::

    DIR/ledger, DIR/register
    DIR/*/here/NAME        the device may run here; void in a copy (mesh.shell.identity.restore_detection)
    DIR/ledger/superseded  a copy was resumed on another computer, so this one counts as the copy until it is resumed
    DIR/ledger/disabled    its move to a server has begun, so no program opens it again
    DIR/ledger/moved       that server has stored it
"""

import re
from enum import StrEnum, auto
from pathlib import Path
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.shell.identity.keys import LINK_KEY_FILE, read_device_certificates
from mesh.shell.identity.restore_detection import AuthorityOrigin, detect_origin

LEDGER_DIRECTORY: Final = "ledger"
REGISTER_DIRECTORY: Final = "register"
REGISTER_NAME: Final = "Office register"
DISABLED_FILE: Final = "disabled"
MOVED_FILE: Final = "moved"
SUPERSEDED_FILE: Final = "superseded"


class HostedState(StrEnum):
    ABSENT = auto()
    ENABLED = auto()
    COPIED = auto()
    REMOVED = auto()
    """Retired or revoked."""
    MOVING = auto()
    MOVED = auto()
    DAMAGED = auto()


def read_hosted_state(directory: Path) -> HostedState:
    origin = detect_origin(directory / LINK_KEY_FILE)
    if origin is AuthorityOrigin.UNKNOWN:  # Also for a device that somebody else has put there.
        return HostedState.ABSENT
    if (directory / MOVED_FILE).exists():
        return HostedState.MOVED
    if (directory / DISABLED_FILE).exists():
        return HostedState.MOVING
    if open_authority(directory.parent / AUTHORITY_DIRECTORY).is_released(read_device_certificates(directory)[1]):
        return HostedState.REMOVED
    if origin is AuthorityOrigin.COPY or is_superseded(directory):
        return HostedState.COPIED
    return HostedState.ENABLED


def is_superseded(directory: Path) -> bool:
    return (directory / SUPERSEDED_FILE).exists()


def is_office_register(device: DeviceCertificate) -> bool:
    """Return True if the device has a name that an office gives to the register on its own computer."""
    return re.fullmatch(rf"{REGISTER_NAME}( \d+)?", device.name) is not None


def keeps_ledger(venue: Path) -> bool:
    """Return True if the event's directory has its current ledger, running or not."""
    return read_hosted_state(venue / LEDGER_DIRECTORY) in {HostedState.ENABLED, HostedState.COPIED}
