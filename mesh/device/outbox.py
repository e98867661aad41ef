"""The prioritised send queue of one link.

Protocol frames go first, then log transfers by rank (:mod:`mesh.replication.priority`), oldest first. A more urgent
transfer interrupts another between two chunks, but never one of its own log.

Small pushes carry their bytes and are coalesced with waiting frames, so a lost packet delays them once rather than once
per entry. Other transfers are read from the store only when the link is ready, so they use no memory on a slow link. If
the queue still overflows, the link is closed, and anti-entropy catches up after the reconnect.
"""

import heapq
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

from mesh.device.chunks import read_chunk, split_chunk
from mesh.limits import FRAME_BYTES_MAX, OUTBOX_BYTES_MAX, WANTS_IN_FLIGHT_PER_LINK_MAX
from mesh.ports import BatchSource, Chunk
from mesh.replication.events import Located, Serve
from mesh.replication.frontier import Segment
from mesh.replication.messages import BatchMessage, TransferPlan, encode_message
from mesh.replication.plumtree import PUSHED_BYTES_MAX
from mesh.replication.priority import transfer_rank
from mesh.values import replace

COALESCE_BYTES: Final = 64 * 1024
"""Chunks are added to a write until it reaches this size."""

type LogChunk = tuple[bytes, Chunk]
"""A log id and a chunk of that log."""


@dataclass(slots=True, eq=False)
class LogTransfer:
    """The progress of one `Serve` effect."""

    effect: Serve
    segments: list[Segment]
    """The ranges that have not been read yet."""
    is_located: bool
    """True once the starting position is known. A push needs no lookup."""
    chunks: deque[Chunk] = field(default_factory=deque)
    """Chunks that have been read but not sent."""
    plan: TransferPlan | None = None
    """Sent before the first chunk of a response."""
    covered_seq: int = -1
    """Entries up to this seq are left out, because an earlier response on the link carries them."""

    def use_blob(self) -> None:
        """Take the entries from the effect instead of the store, if it carries them."""
        effect = self.effect
        if effect.blob:
            first_seq, next_seq = effect.segments[0].first_seq, effect.segments[-1].last_seq + 1
            self.chunks.append(Chunk(next_seq - first_seq, effect.blob, next_seq))
            self.segments = []

    def extend(self, push: Serve) -> None:
        """Append a later push to this one, which has not started. The result stays in memory while it is small."""
        self.segments = merge_segments(self.effect.segments, push.segments)
        blob = self.effect.blob + push.blob
        is_complete = self.effect.blob and push.blob and len(self.segments) == 1
        blob = blob if is_complete and len(blob) <= PUSHED_BYTES_MAX else b""
        self.effect = replace(self.effect, segments=tuple(self.segments), blob=blob)
        self.chunks.clear()
        self.use_blob()

    def read(self, store: BatchSource, log_key: bytes, pieces_max: int) -> Located | None:
        """Read ahead up to `pieces_max` chunks. `log_key` is the public key of the log's author.

        The first read of a response returns a `Located` event, which the caller must pass to the node.
        """
        located = None if self.is_located else self._locate(store)
        while self.segments and len(self.chunks) < pieces_max:
            chunk = read_chunk(store, self.effect.log_id, self.segments, log_key)
            if chunk is None:
                self.segments = []
            else:
                self.chunks.append(chunk)
                self.segments = segments_after(self.segments, chunk.next_seq - 1)
        return located

    def _locate(self, store: BatchSource) -> Located:
        effect = self.effect
        after = store.locate(effect.log_id, effect.segments, effect.locator)
        if after is not None:
            self.segments = segments_after(self.segments, after.seq)
        self.segments = segments_after(self.segments, self.covered_seq)
        entries = sum(segment.last_seq - segment.first_seq + 1 for segment in self.segments)
        self.plan = TransferPlan(effect.log_id, entries, store.measure(effect.log_id, self.segments))
        self.is_located = True
        return Located(effect.link, effect.log_id, effect.locator, after)


class Outbox:
    """Queued frames and transfers. Write what :meth:`take` returns; when it is empty, read :meth:`to_read`."""

    def __init__(self) -> None:
        self.frames: list[bytes] = []
        self.frames_bytes = 0
        self.transfers: dict[LogTransfer, int] = {}
        """The unfinished transfers, each with its number in the order of arrival."""
        self._arrivals = 0
        self._by_log: dict[bytes, deque[LogTransfer]] = {}
        self._ready: list[tuple[tuple[int, int], int, bytes]] = []
        """A heap of (rank, number, log id) for the first transfer of each log."""
        self._pushes: dict[bytes, LogTransfer] = {}
        """By log: a push that has not started, and that later pushes are merged into."""
        self._responses: dict[bytes, LogTransfer] = {}
        """By log: the newest unfinished response to a want."""
        self._is_closed = False
        self._stalled: LogTransfer | None = None
        self._overtaken: list[LogTransfer] = []
        """The transfers that have left `_ready` until the stalled read finishes."""

    @property
    def is_full(self) -> bool:
        """True if the peer has fallen so far behind that the link must be closed."""
        return self.frames_bytes > OUTBOX_BYTES_MAX or len(self.transfers) > 2 * WANTS_IN_FLIGHT_PER_LINK_MAX

    def send(self, data: bytes) -> None:
        """Queue whole frames."""
        self.frames.append(data)
        self.frames_bytes += len(data)

    def serve(self, effect: Serve) -> None:
        """Queue a transfer. Waiting pushes of the same log are merged."""
        queued = self._pushes.get(effect.log_id) if effect.pushed else None
        if self._is_closed:
            return
        if queued is not None:
            queued.extend(effect)
            return
        transfer = LogTransfer(effect, list(effect.segments), effect.pushed)
        transfer.use_blob()
        self.transfers[transfer] = self._arrivals = self._arrivals + 1
        same_log = self._by_log.setdefault(effect.log_id, deque())
        same_log.append(transfer)
        if len(same_log) == 1:
            self._schedule(transfer)
        if effect.pushed:
            self._pushes[effect.log_id] = transfer
        else:
            # On a slow link the peer repeats its want before the response is through.
            if (earlier := self._responses.get(effect.log_id)) is not None:
                transfer.covered_seq = _covered_seq(earlier.effect, effect)
            self._responses[effect.log_id] = transfer

    def close(self) -> None:
        """Cancel all transfers. Frames, such as the final `Bye`, can still be sent."""
        self._is_closed = True
        self.transfers.clear()
        self._by_log.clear()
        self._ready.clear()
        self._overtaken.clear()
        self._pushes.clear()
        self._responses.clear()

    def take(
        self, bytes_max: int = FRAME_BYTES_MAX, log_key: Callable[[bytes], bytes] | None = None
    ) -> tuple[bytes, list[LogChunk]]:
        """Return the bytes to send now and the chunks in them; nothing if a log has to be read first.

        Chunks are added until `bytes_max` is reached. Given `log_key`, which returns the public key of a log's author,
        larger chunks are split, so that a slow link loses little when it breaks.
        """
        frames, size = self.frames, self.frames_bytes
        self.frames, self.frames_bytes = [], 0
        parts: list[LogChunk] = []
        while size < min(COALESCE_BYTES, bytes_max) and (transfer := self._next()) is not None and transfer.chunks:
            self._begin(transfer)
            chunk, log_id = transfer.chunks.popleft(), transfer.effect.log_id
            if log_key is not None and len(chunk.blob) > bytes_max:
                chunk, *rest = split_chunk(chunk, bytes_max, log_key(log_id))
                transfer.chunks.extendleft(rest)
            if transfer.plan is not None:
                frames.append(encode_message(transfer.plan))
                transfer.plan = None
            frames.append(encode_message(BatchMessage(log_id, chunk.count, chunk.blob, transfer.effect.hops)))
            size += len(frames[-1])
            parts.append((log_id, chunk))
        return b"".join(frames), parts

    def to_read(self) -> LogTransfer | None:
        """Return the transfer that is waiting for :meth:`LogTransfer.read`, if any."""
        transfer = self._next()
        if transfer is None or transfer.chunks:
            return None
        self._begin(transfer)
        return transfer

    def on_read_stalled(self, transfer: LogTransfer) -> None:
        """Until :meth:`on_read_finished`, leave `transfer` to its reader, and send only chunks that need no read."""
        self._stalled = transfer

    def on_read_finished(self) -> None:
        """Return the transfers that were overtaken to their places."""
        for transfer in self._overtaken:
            self._schedule(transfer)
        self._stalled, self._overtaken = None, []

    def _schedule(self, transfer: LogTransfer) -> None:
        effect = transfer.effect
        rank = transfer_rank(effect.lane, is_live=effect.is_live)
        heapq.heappush(self._ready, (rank, self.transfers[transfer], effect.log_id))

    def _next(self) -> LogTransfer | None:
        """Return the oldest transfer of the most urgent rank, discarding finished ones."""
        while self._ready:
            log_id = self._ready[0][2]
            same_log = self._by_log[log_id]
            transfer = same_log[0]
            needs_read = not transfer.chunks and (transfer.segments or not transfer.is_located)
            if transfer is self._stalled or (needs_read and self._stalled is not None):
                heapq.heappop(self._ready)
                self._overtaken.append(transfer)
                continue
            if transfer.chunks or needs_read:
                return transfer
            heapq.heappop(self._ready)
            del self.transfers[same_log.popleft()]
            if self._responses.get(log_id) is transfer:
                del self._responses[log_id]
            if same_log:
                self._schedule(same_log[0])
            else:
                del self._by_log[log_id]
        return None

    def _begin(self, transfer: LogTransfer) -> None:
        if self._pushes.get(transfer.effect.log_id) is transfer:
            del self._pushes[transfer.effect.log_id]


def _covered_seq(earlier: Serve, later: Serve) -> int:
    """Return the last seq of `later` that `earlier` also serves, or -1 unless both follow one branch from seq 0."""
    match earlier.segments, later.segments:
        case [first], [second] if first.branch == second.branch and first.first_seq == second.first_seq == 0:
            return first.last_seq
        case _:
            return -1


def segments_after(segments: Sequence[Segment], seq: int) -> list[Segment]:
    """Return the parts of `segments` after `seq`."""
    trimmed = [Segment(s.branch, max(s.first_seq, seq + 1), s.last_seq) for s in segments]
    return [segment for segment in trimmed if segment.first_seq <= segment.last_seq]


def merge_segments(queued: Sequence[Segment], following: Sequence[Segment]) -> list[Segment]:
    """Concatenate two lists of segments, merging adjacent ranges of the same branch."""
    segments = list(queued)
    for segment in following:
        last = segments[-1] if segments else None
        if last is not None and (last.branch, last.last_seq + 1) == (segment.branch, segment.first_seq):
            segments[-1] = Segment(segment.branch, last.first_seq, segment.last_seq)
        else:
            segments.append(segment)
    return segments
