"""Cuts logs into chunks for sending. Each fits the batch limits and ends in a valid signature.

Only the last signature of a received batch is known to be valid. A fork can leave its parent in the middle of one, and
a batch is stored in parts where it meets a detached segment. If a chunk ended on a bad signature there, the receiver
would reject it and blame this relay.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import accumulate

from mesh.core.chain import EntryBatch, encode_batch, split_batch
from mesh.core.entry import verify_signature
from mesh.errors import PeerError
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, ENTRY_HEAD_BYTES
from mesh.ports import BatchSource, Chunk
from mesh.replication.frontier import Segment


def read_chunk(store: BatchSource, log_id: bytes, segments: Sequence[Segment], log_key: bytes) -> Chunk | None:
    """Read the first chunk of `segments`. Return None if nothing is left or no valid signature is within reach."""
    for index, segment in enumerate(segments):
        chunk = store.read_batch(log_id, segment)
        if chunk is not None:
            rest = Segment(segment.branch, chunk.next_seq, segment.last_seq)
            return _end_at_valid_signature(store, log_id, [rest, *segments[index + 1 :]], chunk, log_key)
    return None


def split_chunk(chunk: Chunk, bytes_max: int, log_key: bytes) -> list[Chunk]:
    """Split a chunk in two at the last valid signature within about `bytes_max`; return it whole if there is none."""
    entries = split_batch(chunk.count, chunk.blob)
    fitting = max(1, bisect_right(list(accumulate(map(len, entries))), bytes_max))
    if fitting == chunk.count or not (count := _signed_length(entries[:fitting], log_key)):
        return [chunk]
    remaining = chunk.count - count
    return [
        Chunk(count, encode_batch(entries[:count]), chunk.next_seq - remaining),
        Chunk(remaining, encode_batch(entries[count:]), chunk.next_seq),
    ]


def split_to_limits(batch: EntryBatch) -> Iterator[EntryBatch]:
    """Split entries whose signatures are all valid into batches that peers accept."""
    while batch.entries:
        count = _count_fitting(batch.entries[:BATCH_ENTRIES_MAX], BATCH_BYTES_MAX)
        yield batch.front(count)
        batch = batch.tail(count)


def signed_prefix(entries: list[bytes], bytes_max: int, log_key: bytes) -> list[bytes]:
    """Return the longest prefix that ends in a valid signature, and is a single entry or fits in `bytes_max`."""
    fitting = max(1, _count_fitting(entries, bytes_max))
    return entries[: _signed_length(entries[:fitting], log_key)]


def _end_at_valid_signature(
    store: BatchSource, log_id: bytes, following: Sequence[Segment], chunk: Chunk, log_key: bytes
) -> Chunk | None:
    """Shorten a chunk to its last valid signature. If it has none, extend it into the following entries."""
    entries = split_batch(chunk.count, chunk.blob)
    signed = _signed_length(entries, log_key)
    if signed == chunk.count:
        return chunk
    if signed == 0:
        more = next((found for segment in following if (found := store.read_batch(log_id, segment)) is not None), None)
        if more is not None:
            entries += split_batch(more.count, more.blob)
        signed = _signed_length(entries[: _count_fitting(entries[:BATCH_ENTRIES_MAX], BATCH_BYTES_MAX)], log_key)
    if signed == 0:
        return None
    first_seq = chunk.next_seq - chunk.count
    return Chunk(signed, encode_batch(entries[:signed]), first_seq + signed)


def _count_fitting(entries: Sequence[bytes], bytes_max: int) -> int:
    return bisect_right(list(accumulate(len(entry) + ENTRY_HEAD_BYTES for entry in entries)), bytes_max)


def _signed_length(entries: Sequence[bytes], log_key: bytes) -> int:
    """Return the length of the longest prefix that ends in a valid signature."""
    for length in range(len(entries), 0, -1):
        try:
            verify_signature(entries[length - 1], log_key)
        except PeerError:
            continue
        return length
    return 0
