"""The notices that a host gives about links and trust, whatever its application."""

from dataclasses import dataclass, field

from mesh.core.certificate import DeviceCertificate
from mesh.core.revocation import RevocationStatement


@dataclass(frozen=True, slots=True)
class ForkDetected:
    """A log is untrusted from `from_seq` on, because it has two entries with one seq or a bad signature."""

    log_id: bytes
    from_seq: int


@dataclass(frozen=True, slots=True)
class RevocationReceived:
    """A revocation was received, or loaded at startup. Per device, the statement with the highest number applies."""

    statement: RevocationStatement


@dataclass(frozen=True, slots=True)
class DownloadPlanned:
    """A peer is about to send this much of one log."""

    log_id: bytes
    entries: int
    bytes: int


@dataclass(frozen=True, slots=True)
class OperatorNote:
    text: str


@dataclass(frozen=True, slots=True)
class PeerConnected:
    """Both ends accepted a link, and replication begins."""

    peer: DeviceCertificate


@dataclass(frozen=True, slots=True)
class PeerDisconnected:
    """A link ended. `reason` is worded as on the wire, and `description` for people."""

    peer: DeviceCertificate
    reason: str
    description: str = field(default="", compare=False)


@dataclass(frozen=True, slots=True)
class PeerInSync:
    """A peer and this device store the same entries, `seconds` after connecting."""

    peer: DeviceCertificate
    seconds: float


type HostNotice = (
    DownloadPlanned | ForkDetected | OperatorNote | PeerConnected | PeerDisconnected | PeerInSync | RevocationReceived
)
