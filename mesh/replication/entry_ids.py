"""The ids of a log's entries, which show whether an entry is an ancestor of a revocation's cutoff.

Only a revocation needs them, so they are filed in pages of a table, and assembled into chains on demand.
"""

from collections.abc import Iterable, Sequence
from typing import Any, Final

from msgspec import Struct

from mesh.core.entry import Position
from mesh.core.tables import Table, Tables

ID_PREFIX_BYTES: Final = 16
_PAGE_BYTES: Final = 32 * ID_PREFIX_BYTES
"""A page is closed at this size. Each checkpoint rewrites the open page of every log that grew."""


class IdSegment(Struct):
    """Consecutive entries of one chain, as concatenated id prefixes. `prev` identifies the entry before the first."""

    first_seq: int
    prev: bytes
    ids: bytearray

    @property
    def end_seq(self) -> int:
        """The seq after the last."""
        return self.first_seq + len(self.ids) // ID_PREFIX_BYTES

    def id_at(self, seq: int) -> bytes:
        offset = (seq - self.first_seq) * ID_PREFIX_BYTES
        return bytes(self.ids[offset : offset + ID_PREFIX_BYTES])

    def contains(self, seq: int, identifier: bytes) -> bool:
        return self.first_seq <= seq < self.end_seq and self.id_at(seq) == identifier

    def follows(self, other: IdSegment) -> bool:
        return self.first_seq == other.end_seq and self.prev == bytes(other.ids[-ID_PREFIX_BYTES:])


class Span(Struct, frozen=True):
    """The part of a segment, `first_seq` to `last_seq` inclusive, that leads up to a cutoff."""

    segment: IdSegment
    first_seq: int
    last_seq: int


def open_pages(tables: Tables) -> Table[list[IdSegment]]:
    def decode(page: Any) -> list[IdSegment]:
        return [IdSegment(first_seq, prev, bytearray(ids)) for first_seq, prev, ids in page]

    return tables.open(
        "entry ids", decode=decode, encode=lambda page: [(part.first_seq, part.prev, part.ids) for part in page]
    )


class EntryIds:
    """The id prefixes of one log's known entries, on all branches."""

    __slots__ = ("_log_id", "_open_page", "_pages", "_segments")

    def __init__(self, log_id: bytes, pages: Table[list[IdSegment]]) -> None:
        self._log_id, self._pages = log_id, pages
        self._open_page = 0
        while self._key(self._open_page + 1) in pages:
            self._open_page += 1
        self._segments: list[IdSegment] | None = None

    def add(self, first_seq: int, prev: bytes, ids: Sequence[bytes]) -> bool:
        """Record consecutive entries. Return False if all were known; exact only once :meth:`segments` was called."""
        prev, prefixes = prev[:ID_PREFIX_BYTES], b"".join([identifier[:ID_PREFIX_BYTES] for identifier in ids])
        segments = self._segments
        if segments is not None and not _add_segment(segments, IdSegment(first_seq, prev, bytearray(prefixes))):
            return False
        page = self._pages.edit(self._key(self._open_page), list)
        is_new = _add_segment(page, IdSegment(first_seq, prev, bytearray(prefixes)))
        if sum([len(segment.ids) for segment in page]) >= _PAGE_BYTES:
            self._open_page += 1
        return is_new

    def segments(self) -> list[IdSegment]:
        """Return all known entries as maximal segments, which stay in memory from now on."""
        if self._segments is None:
            segments: list[IdSegment] = []
            for number in range(self._open_page + 1):
                for part in self._pages.get(self._key(number)) or ():
                    _add_segment(segments, IdSegment(part.first_seq, part.prev, part.ids.copy()))
            self._segments = segments
        return self._segments

    def _key(self, page: int) -> bytes:
        return self._log_id + page.to_bytes(4, "big")


def _add_segment(segments: list[IdSegment], new: IdSegment) -> bool:
    """Insert the unknown part of `new`, merging it with adjacent segments. Return False if all of it was known."""
    while (stored := _find_segment(segments, new.first_seq, new.id_at(new.first_seq))) is not None:
        count = 0
        while count * ID_PREFIX_BYTES < len(new.ids) and stored.contains(
            new.first_seq + count, new.id_at(new.first_seq + count)
        ):
            count += 1
        if count * ID_PREFIX_BYTES == len(new.ids):
            return False
        new = IdSegment(new.first_seq + count, new.id_at(new.first_seq + count - 1), new.ids[count * ID_PREFIX_BYTES :])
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


def _find_segment(segments: Iterable[IdSegment], seq: int, identifier: bytes) -> IdSegment | None:
    return next((segment for segment in segments if segment.contains(seq, identifier)), None)


def ancestor_spans(segments: Sequence[IdSegment], cutoff: Position) -> list[Span]:
    """Follow hash links back from a cutoff as far as they are stored, newest span first."""
    spans: list[Span] = []
    seq, identifier = cutoff.seq, cutoff.id[:ID_PREFIX_BYTES]
    while seq >= 0 and (segment := _find_segment(segments, seq, identifier)) is not None:
        spans.append(Span(segment, segment.first_seq, seq))
        seq, identifier = segment.first_seq - 1, segment.prev
    return spans


def last_common_seq(chains: Sequence[Sequence[Span]]) -> int | None:
    """The last seq whose entry lies on every chain."""
    if not all(chains):
        return None
    for span in chains[0]:
        for seq in range(span.last_seq, span.first_seq - 1, -1):
            if all(lies_on(chain, seq, span.segment.id_at(seq)) for chain in chains[1:]):
                return seq
    return None


def lies_on(chain: Iterable[Span], seq: int, identifier: bytes) -> bool:
    return any(span.first_seq <= seq <= span.last_seq and span.segment.id_at(seq) == identifier for span in chain)
