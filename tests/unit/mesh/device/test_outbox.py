"""Ordering, merging and limits of a link's send queue."""

from __future__ import annotations

from typing import Final

from mesh.core.entry import Position
from mesh.core.kinds import Lane, Role
from mesh.device.outbox import COALESCE_BYTES, Outbox
from mesh.device.writing import write_batches
from mesh.limits import OUTBOX_BYTES_MAX, WANTS_IN_FLIGHT_PER_LINK_MAX
from mesh.replication.events import Located, Serve
from mesh.replication.frontier import Segment
from mesh.replication.messages import BatchMessage, TransferPlan, encode_message
from mesh.testing.virtual.store import BatchPool, MemoryStore
from tests.factory import Venue
from tests.harness import messages_in, runs_of
from tests.pieces import filled

LOG: Final = filled(Venue().device("bar A", Role.READER), 10)
FRAME: Final = encode_message(TransferPlan(LOG.log_id, 1, 1))


def store() -> MemoryStore:
    """Holds LOG, in stored runs of two entries."""
    held = MemoryStore(BatchPool())
    held.transact(lambda writing: write_batches(writing, runs_of(LOG, length=2)))
    return held


def pushed(seq: int, blob: bytes = b"", *, lane: Lane = Lane.MONEY, log_id: bytes = LOG.log_id) -> Serve:
    return Serve(1, log_id, (Segment(0, seq, seq),), (), lane, pushed=True, blob=blob)


def wanted(*locator: Position, lane: Lane = Lane.MONEY) -> Serve:
    return Serve(1, LOG.log_id, (Segment(0, 0, 9),), locator, lane, pushed=False)


def blobs(data: bytes) -> list[bytes]:
    return [message.blob for message in messages_in(data) if isinstance(message, BatchMessage)]


def test_what_is_pushed_at_one_moment_leaves_at_once_behind_the_frames_and_by_lane() -> None:
    """A packet that is lost holds up what is behind it: one for everything stalls less often than one for each."""
    outbox = Outbox()
    outbox.serve(pushed(7, b"telemetry", lane=Lane.TELEMETRY, log_id=bytes(16)))
    outbox.serve(pushed(4, b"money"))
    outbox.send(FRAME)
    data, parts = outbox.take()
    assert data.startswith(FRAME)
    assert blobs(data) == [b"money", b"telemetry"]
    assert [(log_id, piece.next_seq) for log_id, piece in parts] == [(LOG.log_id, 5), (bytes(16), 8)]
    assert outbox.take() == (b"", []) and outbox.to_read() is None


def test_large_frames_leave_alone() -> None:
    outbox = Outbox()
    outbox.serve(pushed(4, b"money"))
    outbox.send(bytes(COALESCE_BYTES))
    assert outbox.take()[0] == bytes(COALESCE_BYTES)
    assert blobs(outbox.take()[0]) == [b"money"]


def test_response_says_how_much_it_is_and_begins_behind_what_the_peer_holds() -> None:
    outbox, held = Outbox(), store()
    outbox.serve(wanted(Position(3, LOG.ids[3])))
    outbox.serve(pushed(10, b"newer"))
    assert outbox.take()[0] == b"", "a push does not overtake the answer that it follows"
    job = outbox.to_read()
    assert job is not None
    located = job.read(held, LOG.device.certificate.log_key, 1)
    assert located == Located(1, LOG.log_id, (Position(3, LOG.ids[3]),), Position(3, LOG.ids[3]))
    data, parts = outbox.take()
    assert messages_in(data)[0] == TransferPlan(LOG.log_id, 6, sum(map(len, LOG.entries[4:])))
    assert [piece.next_seq for _, piece in parts] == [10, 11]
    assert blobs(data)[-1] == b"newer"


def test_pushes_to_a_slow_peer_wait_as_one_job_which_is_read_as_a_whole() -> None:
    outbox = Outbox()
    for seq in range(4, 8):
        outbox.serve(pushed(seq, b"one"))
    assert outbox.take()[0] == b""
    job = outbox.to_read()
    assert job is not None and job.segments == [Segment(0, 4, 7)]
    outbox.serve(pushed(8, b"follows"))
    job.read(store(), LOG.device.certificate.log_key, 4)
    _, parts = outbox.take()
    assert [piece.next_seq for _, piece in parts] == [8, 9]


def test_peer_that_takes_nothing_fills_the_outbox() -> None:
    frames, jobs = Outbox(), Outbox()
    frames.send(bytes(OUTBOX_BYTES_MAX))
    for _ in range(2 * WANTS_IN_FLIGHT_PER_LINK_MAX):
        jobs.serve(wanted())
    assert [outbox.is_full for outbox in (frames, jobs)] == [False, False]
    frames.send(b"x")
    jobs.serve(wanted())
    assert [outbox.is_full for outbox in (frames, jobs)] == [True, True]


def test_link_that_is_closing_sends_its_bye_and_no_logs() -> None:
    outbox = Outbox()
    outbox.serve(pushed(4, b"money"))
    outbox.send(FRAME)
    outbox.close()
    outbox.serve(pushed(5, b"money"))
    assert outbox.take() == (FRAME, [])
    assert outbox.to_read() is None
