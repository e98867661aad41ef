"""Ordering, merging and limits of a link's send queue."""

import pytest

from mesh.core.chain import encode_batch, split_batch
from mesh.core.entry import Position
from mesh.core.kinds import Lane, Role
from mesh.device.outbox import COALESCE_BYTES, Outbox
from mesh.device.writing import write_batches
from mesh.limits import OUTBOX_BYTES_MAX, WANTS_IN_FLIGHT_PER_LINK_MAX
from mesh.replication.events import Located, Serve
from mesh.replication.frontier import Segment
from mesh.replication.messages import BatchMessage, TransferPlan, encode_message
from mesh.replication.plumtree import PUSHED_BYTES_MAX
from mesh.testing.virtual.store import BatchPool, MemoryStore
from tests.support.factory import Venue
from tests.support.replication.batches import filled
from tests.support.replication.network import messages_in, runs_of

LOG = filled(Venue().device("bar A", Role.READER), 10)
FRAME = encode_message(TransferPlan(LOG.log_id, 1, 1))


def store():
    stored = MemoryStore(BatchPool())
    stored.transact(lambda writing: write_batches(writing, runs_of(LOG, length=2)))
    return stored


def pushed(seq, blob=b"", *, lane=Lane.MONEY, log_id=LOG.log_id):
    return Serve(1, log_id, (Segment(0, seq, seq),), (), lane, pushed=True, blob=blob)


def wanted(*locator, lane=Lane.MONEY):
    return Serve(1, LOG.log_id, (Segment(0, 0, 9),), locator, lane, pushed=False)


def blobs(data):
    return [message.blob for message in messages_in(data) if isinstance(message, BatchMessage)]


def test_pushes_are_coalesced_after_frames_in_lane_order():
    """One packet suffers head-of-line blocking less often than several."""
    outbox = Outbox()
    outbox.serve(pushed(7, b"telemetry", lane=Lane.TELEMETRY, log_id=bytes(16)))
    outbox.serve(pushed(4, b"money"))
    outbox.send(FRAME)
    data, parts = outbox.take()
    assert data.startswith(FRAME)
    assert blobs(data) == [b"money", b"telemetry"]
    assert [(log_id, chunk.next_seq) for log_id, chunk in parts] == [(LOG.log_id, 5), (bytes(16), 8)]
    assert outbox.take() == (b"", []) and outbox.to_read() is None


def test_large_frames_leave_alone():
    outbox = Outbox()
    outbox.serve(pushed(4, b"money"))
    outbox.send(bytes(COALESCE_BYTES))
    assert outbox.take()[0] == bytes(COALESCE_BYTES)
    assert blobs(outbox.take()[0]) == [b"money"]


def test_response_has_a_plan_and_starts_after_the_locator():
    outbox, stored = Outbox(), store()
    outbox.serve(wanted(Position(3, LOG.ids[3])))
    outbox.serve(pushed(10, b"newer"))
    assert outbox.take()[0] == b"", "a push does not overtake the answer that it follows"
    job = outbox.to_read()
    assert job is not None
    located = job.read(stored, LOG.device.certificate.log_key, 1)
    assert located == Located(1, LOG.log_id, (Position(3, LOG.ids[3]),), Position(3, LOG.ids[3]))
    data, parts = outbox.take()
    assert messages_in(data)[0] == TransferPlan(LOG.log_id, 6, sum(map(len, LOG.entries[4:])))
    assert [chunk.next_seq for _, chunk in parts] == [10, 11]
    assert blobs(data)[-1] == b"newer"


def test_small_pushes_merge_in_memory():
    outbox = Outbox()
    for seq in range(4, 7):
        outbox.serve(pushed(seq, encode_batch([LOG.entries[seq]])))
    (message,) = messages_in(outbox.take()[0])
    assert split_batch(message.count, message.blob) == LOG.entries[4:7]
    assert outbox.to_read() is None


@pytest.mark.parametrize("sizes", [(PUSHED_BYTES_MAX // 3,) * 4, (3, 0, 3, 3), (0, 3, 3, 3)])
def test_pushes_that_are_large_or_not_in_memory_merge_into_one_read(sizes):
    outbox = Outbox()
    for seq, size in enumerate(sizes, 4):
        outbox.serve(pushed(seq, bytes(size)))
    assert outbox.take()[0] == b""
    job = outbox.to_read()
    assert job is not None and job.segments == [Segment(0, 4, 7)]
    outbox.serve(pushed(8, b"follows"))
    job.read(store(), LOG.device.certificate.log_key, 4)
    _, parts = outbox.take()
    assert [chunk.next_seq for _, chunk in parts] == [8, 9]


def test_peer_that_takes_nothing_fills_the_outbox():
    frames, jobs = Outbox(), Outbox()
    frames.send(bytes(OUTBOX_BYTES_MAX))
    for _ in range(2 * WANTS_IN_FLIGHT_PER_LINK_MAX):
        jobs.serve(wanted())
    assert [outbox.is_full for outbox in (frames, jobs)] == [False, False]
    frames.send(b"x")
    jobs.serve(wanted())
    assert [outbox.is_full for outbox in (frames, jobs)] == [True, True]


def test_closing_link_sends_only_queued_frames():
    outbox = Outbox()
    outbox.serve(pushed(4, b"money"))
    outbox.send(FRAME)
    outbox.close()
    outbox.serve(pushed(5, b"money"))
    assert outbox.take() == (FRAME, [])
    assert outbox.to_read() is None
