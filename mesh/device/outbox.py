"""What a link sends next.

Frames go first, then pieces of logs in the order of their lanes: control before money before telemetry. What is pushed
brings its bytes along and leaves with the frames that wait: a lost packet then holds it up once, not once an entry. All
else is read from the store only when the link can take it, so a slow peer costs no memory. Where still too much piles
up the link ends, and the peer compares again when it is back.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final, TypeAlias

from mesh.device.chunks import read_chunk, split_chunk
from mesh.limits import FRAME_BYTES_MAX, OUTBOX_BYTES_MAX, WANTS_IN_FLIGHT_PER_LINK_MAX
from mesh.ports import BatchSource, Chunk
from mesh.replication.events import Located, Serve
from mesh.replication.frontier import Segment
from mesh.replication.messages import BatchMessage, TransferPlan, encode_message

COALESCE_BYTES: Final = 64 * 1024
"""Pieces join what leaves already until it is this large."""

LogChunk: TypeAlias = tuple[bytes, Chunk]
"""A log id, and a piece of that log."""


@dataclass(slots=True, eq=False)
class LogTransfer:
    """A log, or part of one, that is being sent."""

    effect: Serve
    segments: list[Segment]
    """What is still to be read of it; shrinks from the front."""
    is_located: bool
    """Whether it is known where it starts: what is pushed starts at its beginning."""
    chunks: deque[Chunk] = field(default_factory=deque)
    """What leaves next, in order."""
    plan: TransferPlan | None = None
    """What the peer is told before the first piece of an answer."""
    covered_seq: int = -1
    """Entries up to this seq are left out, because an earlier response on the link carries them."""

    def read(self, store: BatchSource, log_key: bytes, pieces_max: int) -> Located | None:
        """Fetch the next pieces from the store. Returns what the node is to hear where an answer to a want begins.

        `log_key` is the public key of the log's author.
        """
        located = None if self.is_located else self._locate(store)
        while self.segments and len(self.chunks) < pieces_max:
            piece = read_chunk(store, self.effect.log_id, self.segments, log_key)
            if piece is None:
                self.segments = []
            else:
                self.chunks.append(piece)
                self.segments = segments_after(self.segments, piece.next_seq - 1)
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
    """What waits for one link."""

    def __init__(self) -> None:
        self.frames: list[bytes] = []
        self.frames_bytes = 0
        self.transfers: list[LogTransfer] = []
        self._pushes: dict[bytes, LogTransfer] = {}
        """By log: what is pushed and has not begun yet, so that what follows joins it."""
        self._responses: dict[bytes, LogTransfer] = {}
        """By log: the newest unfinished response to a want."""
        self._is_closed = False

    @property
    def is_full(self) -> bool:
        """The peer has taken too little for too long: the link is to end."""
        return self.frames_bytes > OUTBOX_BYTES_MAX or len(self.transfers) > 2 * WANTS_IN_FLIGHT_PER_LINK_MAX

    def send(self, data: bytes) -> None:
        """Queue whole frames."""
        self.frames.append(data)
        self.frames_bytes += len(data)

    def serve(self, effect: Serve) -> None:
        """Queue a log, or part of one. What is pushed to a slow peer waits as one job a log."""
        waiting = self._pushes.get(effect.log_id) if effect.pushed else None
        if self._is_closed:
            return
        if waiting is not None:
            waiting.segments = merge_segments(waiting.segments or waiting.effect.segments, effect.segments)
            waiting.chunks.clear()
            return
        job = LogTransfer(effect, list(effect.segments), effect.pushed)
        self.transfers.append(job)
        if effect.pushed:
            self._pushes[effect.log_id] = job
        else:
            # On a slow link the peer repeats its want before the response is through.
            if (earlier := self._responses.get(effect.log_id)) is not None:
                job.covered_seq = _covered_seq(earlier.effect, effect)
            self._responses[effect.log_id] = job
        if effect.blob:
            first_seq, next_seq = effect.segments[0].first_seq, effect.segments[-1].last_seq + 1
            job.chunks.append(Chunk(next_seq - first_seq, effect.blob, next_seq, cut=False))
            job.segments = []

    def close(self) -> None:
        """Only frames leave from now on: the link is about to end."""
        self._is_closed = True
        self.transfers.clear()
        self._pushes.clear()
        self._responses.clear()

    def take(
        self, bytes_max: int = FRAME_BYTES_MAX, log_key: Callable[[bytes], bytes] | None = None
    ) -> tuple[bytes, list[LogChunk]]:
        """Return the bytes to send now and the pieces of logs in them; nothing if a log has to be read first.

        Pieces are added until `bytes_max` is reached. Given `log_key`, which returns the public key of a log's author,
        larger pieces are split, so that a slow link loses little when it breaks.
        """
        frames, size = self.frames, self.frames_bytes
        self.frames, self.frames_bytes = [], 0
        parts: list[LogChunk] = []
        while size < min(COALESCE_BYTES, bytes_max) and (job := self._next()) is not None and job.chunks:
            self._begin(job)
            piece, log_id = job.chunks.popleft(), job.effect.log_id
            if log_key is not None and len(piece.blob) > bytes_max:
                piece, *rest = split_chunk(piece, bytes_max, log_key(log_id))
                job.chunks.extendleft(rest)
            if job.plan is not None:
                frames.append(encode_message(job.plan))
                job.plan = None
            frames.append(encode_message(BatchMessage(log_id, piece.count, piece.blob, job.effect.hops)))
            size += len(frames[-1])
            parts.append((log_id, piece))
        return b"".join(frames), parts

    def to_read(self) -> LogTransfer | None:
        """Whose :meth:`LogTransfer.read` is due, once :meth:`take` has nothing."""
        job = self._next()
        if job is None or job.chunks:
            return None
        self._begin(job)
        return job

    def _next(self) -> LogTransfer | None:
        """The first of the most urgent lane; jobs that are through are dropped on the way."""
        while self.transfers:
            job = min(self.transfers, key=_lane)
            if job.chunks or job.segments or not job.is_located:
                return job
            self.transfers.remove(job)
            if self._responses.get(job.effect.log_id) is job:
                del self._responses[job.effect.log_id]
        return None

    def _begin(self, job: LogTransfer) -> None:
        if self._pushes.get(job.effect.log_id) is job:
            del self._pushes[job.effect.log_id]


def _covered_seq(earlier: Serve, later: Serve) -> int:
    """Return the last seq of `later` that `earlier` also serves, or -1 unless both follow one branch from seq 0."""
    match earlier.segments, later.segments:
        case [first], [second] if first.branch == second.branch and first.first_seq == second.first_seq == 0:
            return first.last_seq
        case _:
            return -1


def _lane(job: LogTransfer) -> int:
    return job.effect.lane


def segments_after(segments: Sequence[Segment], seq: int) -> list[Segment]:
    """What is left of consecutive segments after `seq`."""
    cut = [Segment(s.branch, max(s.first_seq, seq + 1), s.last_seq) for s in segments]
    return [segment for segment in cut if segment.first_seq <= segment.last_seq]


def merge_segments(waiting: Sequence[Segment], following: Sequence[Segment]) -> list[Segment]:
    """Segments of one chain and what follows them; two neighbouring ones of one branch become one."""
    segments = list(waiting)
    for segment in following:
        last = segments[-1] if segments else None
        if last is not None and (last.branch, last.last_seq + 1) == (segment.branch, segment.first_seq):
            segments[-1] = Segment(segment.branch, last.first_seq, segment.last_seq)
        else:
            segments.append(segment)
    return segments
