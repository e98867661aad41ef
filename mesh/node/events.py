"""The events that an application reads from a node."""

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class Entry:
    """A trusted entry.

    Attributes:
        author: The name of the member that signed it.
        log_id: Its log, 16 bytes. A member starts a new log each time that its node is opened.
        seq: Its position in that log, from 1.
        id: Its SHA-256 hash, which also covers all earlier entries of the log.
        time_ms: The author's clock, in Unix milliseconds. Nothing checks it.
        kind: A number in `APPLICATION_KINDS`, `Map.KIND` for a write to a map, or `Document.KIND` for an edit.
        body: The application's data.
    """

    author: str
    log_id: bytes
    seq: int
    id: bytes
    time_ms: int
    kind: int
    body: bytes


@dataclass(frozen=True, slots=True)
class Retraction:
    """Entries that were delivered are no longer trusted. Any that regain trust are delivered again.

    Attributes:
        author: The name of the member that signed them.
        log_id: Their log.
        from_seq: The first entry to forget. All later entries of the log go with it.
    """

    author: str
    log_id: bytes
    from_seq: int

    def covers(self, entry: Entry) -> bool:
        """Return True if `entry`, which was delivered before this event, is retracted."""
        return entry.log_id == self.log_id and entry.seq >= self.from_seq


@dataclass(frozen=True, slots=True)
class Fork:
    """A member's key signed two different entries for one position, or vouched for a bad signature.

    A restart or a restored backup never causes this, so the key has probably been copied. The member's other logs stay
    trusted until it is revoked.

    Attributes:
        author: The name of the member.
        log_id: The affected log.
        seq: Its first untrusted position. The event is repeated if an earlier fork is found.
    """

    author: str
    log_id: bytes
    seq: int


@dataclass(frozen=True, slots=True)
class Revocation:
    """The authority has revoked a member. The event is repeated if it revokes that member again.

    Attributes:
        serial: The serial number of the member's certificate.
        author: The member's name, or None if this node has none of its logs.
    """

    serial: int
    author: str | None


@dataclass(frozen=True, slots=True)
class ExchangeResult:
    """The outcome of `Node.exchange`. The counts leave out the library's own revocations, keys and fork proofs.

    Attributes:
        imported: The number of entries that were new to the node, whether or not they are trusted.
        exported: The number of entries that were new to the folder.
        problems: One message for each file that could not be imported, one if the folder has too many directories to
            search, and one if this member is revoked.
        refused: The paths of the intact files that were not stored. They are also `problems`, unless the node only has
            enough of a revoked member's untrusted entries.
        created: The folder did not exist. Unless this is its first use, the stick is probably not mounted.
        found_nothing: The folder had no authentic file of this mesh.

    Only the first three attributes take part in comparisons.
    """

    imported: int
    exported: int
    problems: tuple[str, ...]
    refused: tuple[str, ...] = field(default=(), compare=False)
    created: bool = field(default=False, compare=False)
    found_nothing: bool = field(default=False, compare=False)


type Event = Entry | Retraction | Fork | Revocation


@dataclass(frozen=True, slots=True)
class Invitation:
    """An open invitation from `Authority.invite`."""

    code: str
    """The one-time code for `join`. Whoever uses it first becomes the member."""
    port: int
    """The TCP port, for joining by address."""
