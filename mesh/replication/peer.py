"""Per-link state that the components of a node share."""

import math
from dataclasses import dataclass, field

from mesh.core.certificate import DeviceCertificate
from mesh.core.entry import Position
from mesh.replication.messages import Digest
from mesh.replication.session import Session


@dataclass(slots=True)
class PeerState:
    """Our knowledge of a connected peer, discarded when the link closes. Times are monotonic seconds."""

    peer: DeviceCertificate
    session: Session
    received_at: float
    sent_at: float
    zone: str = ""
    live: bool = False
    """True once the peer's hello is accepted."""
    requested: dict[bytes, int] = field(default_factory=dict)
    """The seq first requested of each log. Never shrinks, so that late responses are not protocol violations."""
    awaiting_plan: set[bytes] = field(default_factory=set)
    """Requested logs without a `TransferPlan` yet. Only one plan per request is reported."""
    has: dict[bytes, Position] = field(default_factory=dict)
    """The newest position of each log that the peer is known to have."""
    confirmed: dict[bytes, int] = field(default_factory=dict)
    """The heights that the peer has reported since its first survey. `has` also counts entries that are in transit."""
    matched_version: int = -1
    """The latest version of our frontier whose digest the peer has sent, since its first survey."""
    digest: Digest | None = None
    """The peer's latest digest, since its first survey."""
    flush_requests: int = 0
    flushes_confirmed: int = 0
    """The target in the peer's latest answer to a flush request."""
    served_at: float = -math.inf
    """Time at which the peer last delivered part of a backlog, as opposed to live entries."""
    eager: set[bytes] = field(default_factory=set)
    """Logs to which the peer subscribes, and whose new entries we push to it."""
    pruned: set[bytes] = field(default_factory=set)
    """Logs that we asked the peer to stop pushing."""
    announcements: dict[bytes, Position] = field(default_factory=dict)
    """Heads to announce after the batching delay."""
    announced: set[bytes] = field(default_factory=set)
    """Logs that we announced and that the peer has not requested since."""
    reminders: dict[bytes, Position] = field(default_factory=dict)
    """Heads that the peer should get from its tree parent, and that we announce only after a longer delay."""
    due_reminders: dict[bytes, Position] = field(default_factory=dict)
    """Reminders from the previous round, to be sent at `remind_at`."""
    remind_at: float = math.inf
    serving: int = 0
    """The number of the peer's requests whose response has not started."""
    quarantine_sent_at: float = -math.inf
    """Time at which we last sent summaries of quarantined logs."""
