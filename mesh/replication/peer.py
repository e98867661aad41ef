"""What a node knows of the device at the other end of one link."""

from __future__ import annotations

import math
from dataclasses import dataclass, field

from mesh.core.certificate import DeviceCertificate
from mesh.core.entry import Position
from mesh.replication.session import Session


@dataclass(slots=True)
class PeerState:
    """One link; nothing of it outlives the link. Times are seconds on the node's monotonic clock."""

    peer: DeviceCertificate
    session: Session
    received_at: float
    sent_at: float
    zone: str = ""
    live: bool = False
    """Whether its hello was accepted."""
    requested: set[bytes] = field(default_factory=set)
    """Logs that were wanted on this link at some time: late answers are no offence."""
    awaiting_plan: set[bytes] = field(default_factory=set)
    """Logs wanted on this link whose plan has not come yet: one plan a want is told to people."""
    has: dict[bytes, Position] = field(default_factory=dict)
    """The newest position of each log that the peer is known to have."""
    eager: set[bytes] = field(default_factory=set)
    """Logs that the peer wanted here: it gets what is new of them unasked."""
    pruned: set[bytes] = field(default_factory=set)
    """Logs that the peer was asked not to feed us."""
    announcements: dict[bytes, Position] = field(default_factory=dict)
    """Heads to tell it of when the pause is over."""
    reminders: dict[bytes, Position] = field(default_factory=dict)
    """Heads that it should get from somebody else meanwhile."""
    due_reminders: dict[bytes, Position] = field(default_factory=dict)
    """Those that have waited for a whole pause already: the next to be told."""
    remind_at: float = math.inf
    serving: int = 0
    """Its wants that are not answered yet."""
    quarantine_sent_at: float = -math.inf
    """When it was last told what is held of the logs that are set aside."""
