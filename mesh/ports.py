"""Interfaces to the application, keys, storage and the network. The simulator and tests implement them too."""

from collections.abc import Sequence
from collections.abc import Set as AbstractSet
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Protocol

from msgspec import Struct

from mesh.core.chain import EntryBatch, Genesis, KnownHead, PackedBatch
from mesh.core.entry import Position
from mesh.core.revocation import RevocationStatement
from mesh.core.signing import Contents, Domain
from mesh.core.tables import Tables
from mesh.replication.frontier import Segment

if TYPE_CHECKING:  # Commands that only read a store need nothing about links.
    from mesh.replication.close_reasons import CloseReason
    from mesh.replication.contacts import Contact
    from mesh.replication.events import Serve


class Application(Protocol):
    """The state that a program derives from the replicated logs. The host ignores the results of these methods.

    The state must depend only on which entries, forks and revocations are known, not on their order. Whatever is not in
    `tables` is lost at a restart, and is then rebuilt by the calls other than :meth:`fold`.
    """

    @property
    def tables(self) -> Tables:
        """The state that checkpoints save."""
        ...

    @property
    def changing(self) -> AbstractContextManager[object]:
        """The lock that a running host holds while it calls the methods below, or takes a checkpoint."""
        ...

    @property
    def replayed_kinds(self) -> AbstractSet[int]:
        """The kinds of control entries that a checkpoint retains for :meth:`fold_control`."""
        ...

    @property
    def bulk_kinds(self) -> AbstractSet[int]:
        """The kinds of control entries that take longer to fold the larger they are, and so hasten a checkpoint."""
        ...

    @property
    def background_kinds(self) -> AbstractSet[int]:
        """The kinds of control entries that can wait. A log with many of them is transferred after the others."""
        ...

    def open_log(self, log_id: bytes, genesis: Genesis, /) -> object:
        """Register a log whose genesis a checkpoint covers."""
        ...

    def fold(self, batch: EntryBatch, genesis: Genesis, untrusted_from: int | None, /) -> object:
        """Apply new entries, which may be on any branch or follow a gap. A log's genesis comes first."""
        ...

    def fold_control(self, batch: EntryBatch, genesis: Genesis, /) -> object:
        """Apply entries that a checkpoint retained."""
        ...

    def contest(self, log_id: bytes, genesis: Genesis, from_seq: int, /) -> object:
        """Distrust a log from a fork or a bad signature on."""
        ...

    def revoke(self, statement: RevocationStatement, /) -> object:
        """Apply a verified revocation."""
        ...


class StatementSigner(Protocol):
    """Signs wristband records, acknowledgements and requests with a device's log key, but never entries."""

    @property
    def public_key(self) -> bytes:
        """The 32-byte Ed25519 public key, as bound in the device's certificate."""
        ...

    def sign(self, domain: Domain, message: bytes) -> bytes:
        """Return the 64-byte Ed25519 signature (RFC 8032) over domain and message; never one over an entry."""
        ...


class EntrySigner(Protocol):
    """Signs entries without ever equivocating. See :class:`mesh.core.signing.EquivocationGuard` for the rules."""

    def sign_entry(self, *, log_id: bytes, seq: int, prev: bytes, time_ms: int, kind: int, body: bytes) -> bytes:
        """Sign and return the next entry of a log, or raise `RefusedToSign`. Seq 0 opens a new log."""
        ...

    def sign_batch(self, head: KnownHead, time_ms: int, contents: Contents) -> EntryBatch:
        """Sign the entries that follow `head`, or raise `RefusedToSign`."""
        ...

    def next_seq(self, log_id: bytes) -> int | None:
        """Return the only seq that can be signed next, or None if the log is unknown or closed."""
        ...


class Signer(StatementSigner, EntrySigner, Protocol):
    """A thread-safe holder of a device's log key, in a file or a PKCS#11 token. Never exposes the private key."""


class Chunk(Struct, frozen=True):
    """An encoded batch of `count` entries that ends just before `next_seq`."""

    count: int
    blob: bytes
    next_seq: int


class BatchSource(Protocol):
    """Read access to stored logs, for serving peers and comparing branches."""

    def read_batch(self, log_id: bytes, segment: Segment) -> Chunk | None:
        """Read as many stored batches from the start of `segment` as fit in one chunk. Return None if none are left."""
        ...

    def read_entries(self, log_id: bytes, segment: Segment) -> list[bytes]:
        """Return the raw entries of a segment. Raises `StorageError` if any are missing."""
        ...

    def locate(self, log_id: bytes, segments: Sequence[Segment], locator: Sequence[Position]) -> Position | None:
        """Return the first position of `locator` that lies on `segments`, or None."""
        ...

    def measure(self, log_id: bytes, segments: Sequence[Segment]) -> int:
        """Estimate the size of the segments in bytes."""
        ...


class Store(BatchSource, Protocol):
    """Write access to stored logs within a transaction, for carrying out the node's effects."""

    def add_log(self, log_id: bytes, genesis: bytes) -> None:
        """Create a log unless it exists."""
        ...

    def add_branch(
        self, log_id: bytes, number: int, from_seq: int, prev: bytes, *, parent: int | None, attached: bool
    ) -> None:
        """Create a branch unless it exists."""
        ...

    def append_batch(self, batch: EntryBatch | PackedBatch, branch: int, /, *, verified: bool) -> None:
        """Append a batch to a branch. `verified` is True if every signature in it was checked."""
        ...

    def relabel(self, log_id: bytes, branch: int, into: int) -> None:
        """Move the batches of a detached segment to branch `into`."""
        ...

    def attach(self, log_id: bytes, branch: int, parent: int) -> None:
        """Record that a detached segment is a fork of `parent`."""
        ...


class Links(Protocol):
    """The network side of a node, which carries out its link effects. An offline device has none."""

    def send(self, link: int, data: bytes) -> None:
        """Queue bytes on a link, in order."""
        ...

    def serve(self, effect: Serve) -> None:
        """Queue a log transfer."""
        ...

    def close(self, link: int, reason: CloseReason, *, blame_peer: bool) -> None:
        """Close a link after flushing its `Bye`."""
        ...

    def on_ready(self, link: int) -> None:
        """Note that the peer's hello was accepted."""
        ...

    def on_in_sync(self, link: int) -> None:
        """Note that both ends of a link store the same entries."""
        ...

    def on_contacts(self, link: int, contacts: tuple[Contact, ...]) -> None:
        """Note the addresses that a peer has shared."""
        ...
