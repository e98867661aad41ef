"""Decide which entries are trusted, given the known forks, bad signatures and revocations.

* The log of an unrevoked device is trusted up to, but excluding, its first fork or bad signature.
* Once a device is revoked, only the revocation's *cutoff* matters: the cutoff entry and its ancestors by hash are
  trusted. A thief with the device's key therefore cannot undo earlier sales by forking below them.
* An entry is trusted only once the hash chain from it to the cutoff is stored. Until then nobody is accused, and the
  bar is paid from the suspense account.
* If revocation statements contradict each other, an entry must satisfy all of them (:mod:`mesh.core.revocation`).

The result does not depend on the order or repetition of the inputs. In the public names, "counts" means is trusted,
"contested" means untrusted after a fork or a bad signature, and "cut" means cutoff.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager

from msgspec import Struct

from mesh.core.chain import EntryBatch, Genesis
from mesh.core.entry import Position
from mesh.core.revocation import Revocations, RevocationStatement
from mesh.core.tables import Tables
from mesh.replication.entry_ids import (
    ID_PREFIX_BYTES,
    EntryIds,
    Span,
    ancestor_spans,
    last_common_seq,
    lies_on,
    open_pages,
)

_CONTRADICTIONS_MAX = 7
"""The number of contradictory statements that :meth:`TrustView.revision` can distinguish."""


class _Log(Struct):
    serial: int
    ids: EntryIds
    contested_from: int | None = None
    chains: tuple[tuple[Span, ...], ...] | None = None
    """The cached ancestors of each effective cutoff; None if stale."""


class LogTrust(Struct, frozen=True):
    """The trust status of one log. `counted_to` is its last trusted seq, or None if no entry is trusted.

    `contested_from` is the seq of its first fork or bad signature. `cuts` has its cutoff in each current revocation.
    """

    contested_from: int | None
    revoked: bool
    cuts: tuple[Position | None, ...]
    counted_to: int | None


class TrustView:
    """The trust status of all logs. `version` increases whenever an entry's status may have changed."""

    def __init__(self, tables: Tables | None = None) -> None:
        self._pages = open_pages(tables or Tables())
        self.revocations = Revocations()
        self.version = 0
        self.distrust_version = 0
        """Increases only with forks and revocations. Arriving entries can add trust, but never take it away."""
        self._logs: dict[bytes, _Log] = {}

    # -- Folding ---------------------------------------------------------------------------------------------------

    def open_log(self, log_id: bytes, serial: int) -> None:
        """Register a log's author. Call this before folding any of its entries."""
        if log_id not in self._logs:
            self._logs[log_id] = _Log(serial, EntryIds(log_id, self._pages))

    def link(self, log_id: bytes, genesis: Genesis) -> list[bytes]:
        """Follow chained revocations through a genesis. Return the opened logs whose cutoff has changed."""
        changed = [other for other in self.revocations.link(log_id, genesis) if other in self._logs]
        for other in changed:
            self._logs[other].chains = None
            self.version += 1
        return changed

    def fold(self, run: EntryBatch) -> None:
        """Add a batch of an opened log of any lane."""
        self.hold(run.log_id, run.first_seq, run.prev, run.ids)

    def hold(self, log_id: bytes, first_seq: int, prev: bytes, ids: Sequence[bytes]) -> None:
        """Record the ids of consecutive entries of an opened log. Known entries are skipped."""
        log = self._logs[log_id]
        if log.serial not in self.revocations:
            log.ids.add(first_seq, prev, ids)
            return
        log.ids.segments()
        if log.ids.add(first_seq, prev, ids):
            log.chains = None
            self.version += 1

    def contest(self, log_id: bytes, from_seq: int) -> None:
        """Record a fork or a bad signature at `from_seq` of an opened log."""
        log = self._logs[log_id]
        if log.contested_from is None or from_seq < log.contested_from:
            log.contested_from = from_seq
            self.version += 1
            self.distrust_version += 1

    def revoke(self, statement: RevocationStatement) -> None:
        """Add a verified revocation statement."""
        if self.revocations.add(statement):
            self._on_cutoffs_changed()

    @contextmanager
    def assuming(self, serial: int, cutoff: Mapping[bytes, Position]) -> Iterator[None]:
        """Answer queries as if a device were revoked at `cutoff`, for a preview. Fold nothing within the block."""
        actual = self.revocations
        self.revocations = actual.copy()
        self.revocations.add(RevocationStatement(serial, actual.number(serial) + 1, cutoff, b""))
        self._on_cutoffs_changed()
        try:
            yield
        finally:
            self.revocations = actual
            self._on_cutoffs_changed()

    def _on_cutoffs_changed(self) -> None:
        self.version += 1
        self.distrust_version += 1
        for log in self._logs.values():
            log.chains = None

    # -- Queries ---------------------------------------------------------------------------------------------------

    def counts(self, log_id: bytes, seq: int, entry_id: bytes) -> bool:
        """Return True if this entry of an opened log is trusted. `entry_id` may be a prefix of at least 16 bytes."""
        log = self._logs[log_id]
        if log.serial not in self.revocations:
            return log.contested_from is None or seq < log.contested_from
        identifier = entry_id[:ID_PREFIX_BYTES]
        return all(lies_on(chain, seq, identifier) for chain in self._chains(log_id, log))

    def revision(self, log_id: bytes, seq: int, entry_id: bytes) -> int:
        """Return a monotonic version number for an entry's trust status; 0 if it was never in doubt.

        The number increases whenever :meth:`counts` or :meth:`is_revoked` changes, and is equal on all replicas that
        store the same entries.
        """
        log = self._logs[log_id]
        is_trusted = self.counts(log_id, seq, entry_id)
        if log.serial not in self.revocations:
            return 0 if is_trusted else 1
        # A statement with a higher number outranks any count of contradictory statements with a lower one.
        contradictions = min(len(self.revocations.holding(log.serial)), _CONTRADICTIONS_MAX)
        return 2 * (self.revocations.number(log.serial) * (_CONTRADICTIONS_MAX + 1) + contradictions) + is_trusted

    def is_revoked(self, log_id: bytes) -> bool:
        """Return True if the author of an opened log is revoked."""
        return self._logs[log_id].serial in self.revocations

    def is_cut_off(self, log_id: bytes, seq: int, entry_id: bytes) -> bool:
        """Return True if the entry's author is revoked and the cutoff excludes it. A fork alone cuts nothing off."""
        log = self._logs.get(log_id)
        return log is not None and log.serial in self.revocations and not self.counts(log_id, seq, entry_id)

    def logs_of(self, serial: int) -> list[bytes]:
        """Return the sorted ids of a device's known logs."""
        return sorted(log_id for log_id, log in self._logs.items() if log.serial == serial)

    def author(self, log_id: bytes) -> int | None:
        """Return the serial number of a log's author, or None if the log was not opened."""
        return self._logs[log_id].serial if log_id in self._logs else None

    def contested_from(self, log_id: bytes) -> int | None:
        """Return the seq of the log's first fork or bad signature, regardless of revocation, or None."""
        return self._logs[log_id].contested_from

    def log_trust(self, log_id: bytes) -> LogTrust:
        """Summarise an opened log's status for display."""
        log = self._logs[log_id]
        revoked = log.serial in self.revocations
        cutoffs = self.revocations.cuts(log.serial, log_id)
        if revoked:
            trusted_to = last_common_seq(self._chains(log_id, log))
        else:
            last = max((segment.end_seq - 1 for segment in log.ids.segments()), default=-1)
            end = last if log.contested_from is None else min(last, log.contested_from - 1)
            trusted_to = end if end >= 0 else None
        return LogTrust(log.contested_from, revoked, cutoffs, trusted_to)

    def _chains(self, log_id: bytes, log: _Log) -> tuple[tuple[Span, ...], ...]:
        if log.chains is None:
            cutoffs = self.revocations.cuts(log.serial, log_id)
            log.chains = tuple(
                () if cutoff is None else tuple(ancestor_spans(log.ids.segments(), cutoff)) for cutoff in cutoffs
            )
        return log.chains
