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

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from mesh.core.chain import EntryBatch
from mesh.core.entry import Position
from mesh.core.revocation import Revocations, RevocationStatement
from mesh.entries.transaction import HASH_PREFIX_BYTES

_ID_BYTES = HASH_PREFIX_BYTES
_CONTRADICTIONS_MAX = 7
"""The number of contradictory statements that :meth:`TrustView.revision` can distinguish."""


@dataclass(slots=True)
class _Segment:
    """Consecutive entries of one chain, as concatenated id prefixes. `prev` identifies the entry before the first."""

    first_seq: int
    prev: bytes
    ids: bytearray

    @property
    def end_seq(self) -> int:
        """The seq after the last."""
        return self.first_seq + len(self.ids) // _ID_BYTES

    def id_at(self, seq: int) -> bytes:
        offset = (seq - self.first_seq) * _ID_BYTES
        return bytes(self.ids[offset : offset + _ID_BYTES])

    def contains(self, seq: int, identifier: bytes) -> bool:
        return self.first_seq <= seq < self.end_seq and self.id_at(seq) == identifier

    def follows(self, other: _Segment) -> bool:
        return self.first_seq == other.end_seq and self.prev == bytes(other.ids[-_ID_BYTES:])


@dataclass(frozen=True, slots=True)
class _Span:
    """The part of a segment, `first_seq` to `last_seq` inclusive, that leads up to a cutoff."""

    segment: _Segment
    first_seq: int
    last_seq: int


@dataclass(slots=True)
class _Log:
    serial: int
    contested_from: int | None = None
    segments: list[_Segment] = field(default_factory=list)
    chains: tuple[tuple[_Span, ...], ...] | None = None
    """The cached ancestors of each effective cutoff; None if stale."""


@dataclass(frozen=True, slots=True)
class LogTrust:
    """The trust status of one log. `counted_to` is its last trusted seq, or None if no entry is trusted.

    `contested_from` is the seq of its first fork or bad signature. `cuts` has its cutoff in each current revocation.
    """

    contested_from: int | None
    revoked: bool
    cuts: tuple[Position | None, ...]
    counted_to: int | None


class TrustView:
    """The trust status of all logs. `version` increases whenever an entry's status may have changed."""

    def __init__(self) -> None:
        self.revocations = Revocations()
        self.version = 0
        self._logs: dict[bytes, _Log] = {}

    # -- Folding ---------------------------------------------------------------------------------------------------

    def open_log(self, log_id: bytes, serial: int) -> None:
        """Register a log's author. Call this before folding any of its entries."""
        self._logs.setdefault(log_id, _Log(serial))

    def fold(self, run: EntryBatch) -> None:
        """Add a batch of an opened log of any lane."""
        self.hold(run.log_id, run.first_seq, run.prev, run.ids)

    def hold(self, log_id: bytes, first_seq: int, prev: bytes, ids: Sequence[bytes]) -> None:
        """Record the ids of consecutive entries of an opened log. Known entries are skipped."""
        log = self._logs[log_id]
        new = _Segment(first_seq, prev[:_ID_BYTES], bytearray().join([identifier[:_ID_BYTES] for identifier in ids]))
        if not _add_segment(log.segments, new):
            return
        log.chains = None
        if log.serial in self.revocations:
            self.version += 1

    def contest(self, log_id: bytes, from_seq: int) -> None:
        """Record a fork or a bad signature at `from_seq` of an opened log."""
        log = self._logs[log_id]
        if log.contested_from is None or from_seq < log.contested_from:
            log.contested_from = from_seq
            self.version += 1

    def revoke(self, statement: RevocationStatement) -> None:
        """Add a verified revocation statement."""
        if self.revocations.add(statement):
            self.version += 1
            for log in self._logs.values():
                log.chains = None

    # -- Queries ---------------------------------------------------------------------------------------------------

    def counts(self, log_id: bytes, seq: int, entry_id: bytes) -> bool:
        """Return True if this entry of an opened log is trusted. `entry_id` may be a prefix of at least 16 bytes."""
        log = self._logs[log_id]
        if log.serial not in self.revocations:
            return log.contested_from is None or seq < log.contested_from
        identifier = entry_id[:_ID_BYTES]
        return all(_lies_on(chain, seq, identifier) for chain in self._chains(log_id, log))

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
            trusted_to = _last_common_seq(self._chains(log_id, log))
        else:
            last = max((segment.end_seq - 1 for segment in log.segments), default=-1)
            end = last if log.contested_from is None else min(last, log.contested_from - 1)
            trusted_to = end if end >= 0 else None
        return LogTrust(log.contested_from, revoked, cutoffs, trusted_to)

    def _chains(self, log_id: bytes, log: _Log) -> tuple[tuple[_Span, ...], ...]:
        if log.chains is None:
            cutoffs = self.revocations.cuts(log.serial, log_id)
            log.chains = tuple(
                () if cutoff is None else tuple(_ancestor_spans(log.segments, cutoff)) for cutoff in cutoffs
            )
        return log.chains


def _add_segment(segments: list[_Segment], new: _Segment) -> bool:
    """Insert the unknown part of `new`, merging it with adjacent segments. Return False if all of it was known."""
    while (stored := _find_segment(segments, new.first_seq, new.id_at(new.first_seq))) is not None:
        count = 0
        while count * _ID_BYTES < len(new.ids) and stored.contains(
            new.first_seq + count, new.id_at(new.first_seq + count)
        ):
            count += 1
        if count * _ID_BYTES == len(new.ids):
            return False
        new = _Segment(new.first_seq + count, new.id_at(new.first_seq + count - 1), new.ids[count * _ID_BYTES :])
    for segment in segments:
        if new.follows(segment):
            segment.ids += new.ids
            new = segment
            break
    else:
        segments.append(new)
    for segment in segments:
        if segment is not new and segment.follows(new):
            new.ids += segment.ids
            segments.remove(segment)
            break
    return True


def _find_segment(segments: Iterable[_Segment], seq: int, identifier: bytes) -> _Segment | None:
    return next((segment for segment in segments if segment.contains(seq, identifier)), None)


def _ancestor_spans(segments: Sequence[_Segment], cutoff: Position) -> list[_Span]:
    """Follow hash links back from a cutoff as far as they are stored, newest span first."""
    spans: list[_Span] = []
    seq, identifier = cutoff.seq, cutoff.id[:_ID_BYTES]
    while seq >= 0 and (segment := _find_segment(segments, seq, identifier)) is not None:
        spans.append(_Span(segment, segment.first_seq, seq))
        seq, identifier = segment.first_seq - 1, segment.prev
    return spans


def _last_common_seq(chains: Sequence[Sequence[_Span]]) -> int | None:
    """The last seq whose entry lies on every chain."""
    if not all(chains):
        return None
    for span in chains[0]:
        for seq in range(span.last_seq, span.first_seq - 1, -1):
            if all(_lies_on(chain, seq, span.segment.id_at(seq)) for chain in chains[1:]):
                return seq
    return None


def _lies_on(chain: Iterable[_Span], seq: int, identifier: bytes) -> bool:
    return any(span.first_seq <= seq <= span.last_seq and span.segment.id_at(seq) == identifier for span in chain)
