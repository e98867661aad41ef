"""Cutting logs into pieces that can be sent: each within the bounds of a run, and each ending with a good signature.

Stored runs end where somebody verified the last signature. A fork may leave its parent inside one; the entries before
it may then bear bad signatures, which only what follows vouches for, and a run that ended there would be refused and
its blameless sender with it.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from itertools import accumulate

from mesh.core.chain import encode_batch, split_batch
from mesh.core.entry import verify_signature
from mesh.errors import PeerError
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX
from mesh.ports import BatchSource, Chunk
from mesh.replication.frontier import Segment

_ENTRY_HEAD_BYTES = 8
"""More than the CBOR head of one entry in a run."""


def read_chunk(store: BatchSource, log_id: bytes, segments: Sequence[Segment], log_key: bytes) -> Chunk | None:
    """The first piece of a chain; None where nothing is left, or nothing of it could be proven to anybody."""
    for at, segment in enumerate(segments):
        piece = store.read_batch(log_id, segment)
        if piece is not None:
            return _end_at_valid_signature(store, log_id, segments[at + 1 :], piece, log_key) if piece.cut else piece
    return None


def split_chunk(piece: Chunk, bytes_max: int, log_key: bytes) -> list[Chunk]:
    """Split a piece in two at the last valid signature within about `bytes_max`; return it whole if there is none."""
    entries = split_batch(piece.count, piece.blob)
    fitting = max(1, bisect_right(list(accumulate(map(len, entries))), bytes_max))
    if fitting == piece.count or not (count := _signed_length(entries[:fitting], log_key)):
        return [piece]
    remaining = piece.count - count
    return [
        Chunk(count, encode_batch(entries[:count]), piece.next_seq - remaining, cut=False),
        Chunk(remaining, encode_batch(entries[count:]), piece.next_seq, cut=False),
    ]


def _end_at_valid_signature(
    store: BatchSource, log_id: bytes, following: Sequence[Segment], piece: Chunk, log_key: bytes
) -> Chunk | None:
    """A piece that a fork cuts inside a stored run: ended earlier, or continued into the branch that goes on there."""
    entries = split_batch(piece.count, piece.blob)
    signed = _signed_length(entries, log_key)
    if signed == 0:
        more = next((found for s in following if (found := store.read_batch(log_id, s)) is not None), None)
        if more is not None:
            entries += split_batch(more.count, more.blob)
        while len(entries) > BATCH_ENTRIES_MAX or sum(map(len, entries)) > BATCH_BYTES_MAX - _ENTRY_HEAD_BYTES * len(
            entries
        ):
            entries.pop()
        signed = _signed_length(entries, log_key)
    if signed == 0:
        return None
    first_seq = piece.next_seq - piece.count
    return Chunk(signed, encode_batch(entries[:signed]), first_seq + signed, cut=False)


def _run_bytes(entries: Sequence[bytes]) -> int:
    return sum(len(entry) + _ENTRY_HEAD_BYTES for entry in entries)


def _signed_length(entries: Sequence[bytes], log_key: bytes) -> int:
    """How many entries there are up to the last one whose own signature is good."""
    for length in range(len(entries), 0, -1):
        try:
            verify_signature(entries[length - 1], log_key)
        except PeerError:
            continue
        return length
    return 0
