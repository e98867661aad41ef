"""The inputs (events) and outputs (effects) of :class:`mesh.replication.node.Node`.

A `link` is the id of a connection to an authenticated peer, assigned by the caller. A `run` is a batch of entries.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.entry import Position
from mesh.core.quota import Usage
from mesh.core.revocation import RevocationStatement
from mesh.limits import HOPS_MAX
from mesh.replication.close_reasons import CloseReason
from mesh.replication.contacts import Contact
from mesh.replication.frontier import Segment
from mesh.replication.messages import Clock

# -- Events --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class LinkUp:
    """A peer completed the TLS handshake with a certificate of this venue. The node closes it if that is revoked."""

    link: int
    peer: DeviceCertificate


@dataclass(frozen=True, slots=True)
class Received:
    """Bytes arrived on a link, in order."""

    link: int
    data: bytes


@dataclass(frozen=True, slots=True)
class LinkSlow:
    """The transport measures long delays on a link. Repeated for as long as that lasts."""

    link: int


@dataclass(frozen=True, slots=True)
class LinkDown:
    """A connection ended."""

    link: int


@dataclass(frozen=True, slots=True)
class OwnAppended:
    """This device appended entries to one of its own logs, and fsync has returned."""

    run: EntryBatch


@dataclass(frozen=True, slots=True)
class Located:
    """The store resolved the locator of a :class:`Serve`.

    `after` is the first locator position on the served chain, or None if the transfer starts at the beginning.
    """

    link: int
    log_id: bytes
    locator: tuple[Position, ...]
    after: Position | None


@dataclass(frozen=True, slots=True)
class ReadBackDone:
    """The result of a :class:`ReadBack`: one list of raw entries per requested range, or none after damage."""

    token: int
    entries: Sequence[Sequence[bytes]]


@dataclass(frozen=True, slots=True)
class SignatureFailed:
    """Background verification found a bad signature. A valid later entry links to it, so the author is at fault."""

    log_id: bytes
    seq: int


@dataclass(frozen=True, slots=True)
class Stored:
    """Fsync has returned for these (log id, seq) prefixes of other devices' logs."""

    heights: tuple[tuple[bytes, int], ...]


@dataclass(frozen=True, slots=True)
class BatchImported:
    """A batch was imported from a file. The caller has validated it and verified every signature."""

    genesis: Genesis
    run: EntryBatch


@dataclass(frozen=True, slots=True)
class RevocationImported:
    """A verified revocation arrived outside a log."""

    statement: RevocationStatement


@dataclass(frozen=True, slots=True)
class Tick:
    """The node's deadline has passed."""


@dataclass(frozen=True, slots=True)
class ZoneChanged:
    """The device moved to another zone, which closes all its links."""

    zone: str


type Event = (
    LinkUp
    | Received
    | LinkSlow
    | LinkDown
    | OwnAppended
    | Located
    | ReadBackDone
    | SignatureFailed
    | Stored
    | BatchImported
    | RevocationImported
    | Tick
    | ZoneChanged
)

# -- Effects -------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Send:
    """Write bytes to a link, in order."""

    link: int
    data: bytes


@dataclass(frozen=True, slots=True)
class Close:
    """Close a link. `blame_peer` is True for a protocol violation."""

    link: int
    reason: CloseReason
    blame_peer: bool


@dataclass(frozen=True, slots=True)
class Serve:
    """Transfer segments of a log to a peer.

    An eager push (`pushed`) sends all segments. A response to a `Want` skips everything up to the first `locator`
    position on the segments, reports that position as :class:`Located`, and starts with a `TransferPlan`.
    """

    link: int
    log_id: bytes
    segments: tuple[Segment, ...]
    locator: tuple[Position, ...]
    lane: int
    """The log's :class:`~mesh.replication.priority.Priority`."""
    pushed: bool
    hops: int = HOPS_MAX
    """Our distance from the log's author."""
    blob: bytes = field(default=b"", compare=False, repr=False)
    """The encoded batch of a small push, which saves a store read. Otherwise empty."""
    is_live: bool = field(default=False, compare=False)
    """True for a few entries that have just arrived here. They overtake the backlogs of other logs."""


@dataclass(frozen=True, slots=True)
class Accepted:
    """Store a valid batch under `branch`, unless it is already `on_disk`, and apply it to the views.

    This includes entries of our own logs that another machine signed with our key.
    """

    run: EntryBatch
    branch: int
    genesis: Genesis
    on_disk: bool
    attached: bool
    parent: int | None
    signatures_verified: bool


@dataclass(frozen=True, slots=True)
class Relabel:
    """Move the stored batches of a detached segment to branch `into`, whose head has reached it."""

    log_id: bytes
    branch: int
    into: int


@dataclass(frozen=True, slots=True)
class Attached:
    """Record that a detached segment has turned out to be a fork of branch `parent`."""

    log_id: bytes
    branch: int
    parent: int


@dataclass(frozen=True, slots=True)
class ReadBack:
    """Read ranges (`pieces`) of consecutive segments from the store, and reply with :class:`ReadBackDone`."""

    token: int
    log_id: bytes
    pieces: tuple[tuple[Segment, ...], ...]


@dataclass(frozen=True, slots=True)
class AppendProof:
    """Append a fork proof (body of a FORK_PROOF entry) to this device's own control log."""

    log_id: bytes
    body: bytes


@dataclass(frozen=True, slots=True)
class LogUntrusted:
    """A log has a fork or bad signature at `from_seq`. It is untrusted from there until a revocation resolves it."""

    log_id: bytes
    from_seq: int


@dataclass(frozen=True, slots=True)
class Revoked:
    """A new revocation arrived. Store it in own.db and apply it to the views."""

    statement: RevocationStatement


@dataclass(frozen=True, slots=True)
class PeerPlan:
    """A peer announced the size of a transfer. Used only to display progress."""

    link: int
    log_id: bytes
    entries: int
    bytes: int


@dataclass(frozen=True, slots=True)
class PeerReady:
    """The peer's hello was accepted, and replication starts on this link."""

    link: int
    peer: DeviceCertificate


@dataclass(frozen=True, slots=True)
class FlushRequested:
    """A peer waits until the accepted entries are durable (:mod:`.flush`). Only the library asks and answers."""

    link: int
    number: int


@dataclass(frozen=True, slots=True)
class LogReleased:
    """A log has left the hold-back queue, and may be delivered."""

    log_id: bytes


@dataclass(frozen=True, slots=True)
class InSync:
    """Both ends of a link store the same entries. Emitted each time the link has caught up."""

    link: int


@dataclass(frozen=True, slots=True)
class ContactsReceived:
    """Pass a peer's contacts to the address book."""

    link: int
    contacts: tuple[Contact, ...]


@dataclass(frozen=True, slots=True)
class ClockReceived:
    """Pass a peer's time to the application. Replication does not use it."""

    clock: Clock
    sender: str = ""


@dataclass(frozen=True, slots=True)
class Note:
    """A diagnostic message for the operator."""

    text: str
    usage: Usage | None = None
    """The lane that is over its quota, if that is the subject."""


type Effect = (
    Send
    | Close
    | Serve
    | Accepted
    | Relabel
    | Attached
    | ReadBack
    | AppendProof
    | LogUntrusted
    | Revoked
    | PeerPlan
    | PeerReady
    | InSync
    | FlushRequested
    | LogReleased
    | ContactsReceived
    | ClockReceived
    | Note
)
