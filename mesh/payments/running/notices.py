"""The notices that a device sends to its subscribers; see `Device.subscribe`."""

from dataclasses import dataclass

from mesh.payments.views.wristbands.standing import Conflict
from mesh.shell.devices.host_notices import (
    DownloadPlanned,
    ForkDetected,
    HostNotice,
    OperatorNote,
    PeerConnected,
    PeerDisconnected,
    PeerInSync,
    RevocationReceived,
)

__all__ = [
    "DeviceNotice",
    "DoubleSpendDetected",
    "DownloadPlanned",
    "ForkDetected",
    "OperatorNote",
    "PeerConnected",
    "PeerDisconnected",
    "PeerInSync",
    "RevocationReceived",
]


@dataclass(frozen=True, slots=True)
class DoubleSpendDetected:
    """A double spend was proven. `case` is the encoded proof, verifiable with only the venue's root certificate."""

    conflict: Conflict
    case: bytes


@dataclass(frozen=True, slots=True)
class TicketLoadedTwice:
    ticket: bytes


type DeviceNotice = DoubleSpendDetected | TicketLoadedTwice | HostNotice
