"""Encoding and limits of wire messages."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh import limits
from mesh.core.entry import Position
from mesh.replication import messages
from mesh.replication.anti_entropy import LOGS_PER_FRAME as FRONTIER_LOGS_PER_FRAME
from mesh.replication.fetch_scheduler import WANTS_IN_FLIGHT_PER_LINK
from mesh.replication.frontier import DetachedSegment, LogSummary
from mesh.replication.messages import BadMessage, FrontierPart, decode_message, encode_message

IDS = st.binary(min_size=32, max_size=32)
LOG_IDS = st.binary(min_size=16, max_size=16)
SEQS = st.integers(0, limits.ENTRY_SEQ_MAX)
COUNTS = st.integers(0, 2**63 - 1)
HOPS = st.integers(0, limits.HOPS_MAX)
POSITIONS = st.builds(Position, SEQS, IDS)
SEGMENTS = st.builds(
    lambda one, other, tip: DetachedSegment(min(one, other), Position(max(one, other), tip)), SEQS, SEQS, IDS
)
SUMMARIES = st.builds(
    LogSummary, LOG_IDS, st.lists(POSITIONS, max_size=8).map(tuple), st.lists(SEGMENTS, max_size=8).map(tuple)
)
DIGESTS = st.binary(min_size=16, max_size=16)
BUCKET_DIGESTS = st.lists(DIGESTS, min_size=64, max_size=64).map(tuple)
MESSAGES = st.one_of(
    st.builds(
        messages.Hello, IDS, st.text(max_size=limits.ZONE_CHARS_MAX), IDS, st.just(messages.WIRE_VERSION), DIGESTS
    ),
    st.builds(messages.Buckets, BUCKET_DIGESTS),
    st.builds(messages.FrontierPart, st.lists(SUMMARIES, max_size=4).map(tuple)),
    st.builds(
        messages.BucketLogs,
        st.frozensets(st.integers(0, limits.BUCKETS_COUNT - 1)),
        st.lists(DIGESTS, max_size=9).map(tuple),
    ),
    st.builds(messages.SummaryRequest, st.lists(DIGESTS, max_size=9).map(tuple)),
    st.builds(messages.Prune, LOG_IDS),
    st.builds(messages.Want, LOG_IDS, POSITIONS, st.lists(POSITIONS, max_size=limits.LOCATOR_IDS_MAX).map(tuple)),
    st.builds(messages.TransferPlan, LOG_IDS, COUNTS, COUNTS),
    st.builds(messages.BatchMessage, LOG_IDS, COUNTS, st.binary(max_size=200), HOPS),
    st.builds(messages.Missing, LOG_IDS, POSITIONS),
    st.builds(messages.Announce, st.lists(st.tuples(LOG_IDS, POSITIONS), max_size=5).map(tuple), HOPS),
    st.builds(messages.Digest, IDS, DIGESTS),
    st.builds(messages.DurableAck, st.lists(st.tuples(LOG_IDS, SEQS), max_size=5).map(tuple)),
    st.builds(messages.Bye, st.text(max_size=messages.BYE_CHARS_MAX)),
)


@pytest.mark.full
@given(MESSAGES)
def test_messages_round_trip(message):
    frame = messages.encode_message(message)
    assert int.from_bytes(frame[:4], "big") == len(frame) - 4
    assert messages.decode_message(frame[4:]) == message


def test_largest_message_of_each_kind_that_a_node_sends_fits_a_frame():
    position = Position(limits.ENTRY_SEQ_MAX, bytes(32))
    full = LogSummary(
        bytes(16),
        (),
        tuple(DetachedSegment(limits.ENTRY_SEQ_MAX, position) for _ in range(limits.BRANCHES_PER_LOG_MAX)),
    )
    largest = [
        messages.Hello(bytes(32), "z" * limits.ZONE_CHARS_MAX, bytes(32)),
        messages.FrontierPart((LogSummary(bytes(16), (), ()),) * limits.FRONTIER_LOGS_PER_FRAME_MAX),
        messages.FrontierPart((full,) * FRONTIER_LOGS_PER_FRAME),
        messages.BucketLogs(frozenset(range(limits.BUCKETS_COUNT)), (bytes(16),) * limits.FRONTIER_LOGS_PER_FRAME_MAX),
        messages.SummaryRequest((bytes(16),) * limits.FRONTIER_LOGS_PER_FRAME_MAX),
        messages.Announce(((bytes(16), position),) * limits.ANNOUNCE_LOGS_PER_FRAME_MAX),
        messages.Want(bytes(16), position, (position,) * limits.LOCATOR_IDS_MAX),
        messages.DurableAck(((bytes(16), limits.ENTRY_SEQ_MAX),) * limits.ACK_LOGS_PER_FRAME_MAX),
        messages.BatchMessage(bytes(16), 512, bytes(limits.BATCH_BYTES_MAX)),
    ]
    for message in largest:
        assert len(messages.encode_message(message)) - 4 <= limits.FRAME_BYTES_MAX
        assert messages.decode_message(messages.encode_message(message)[4:]) == message


def test_send_limits_are_within_receive_limits():
    assert FRONTIER_LOGS_PER_FRAME <= limits.FRONTIER_LOGS_PER_FRAME_MAX
    assert WANTS_IN_FLIGHT_PER_LINK <= limits.WANTS_IN_FLIGHT_PER_LINK_MAX


@pytest.mark.parametrize(
    "message",
    [
        messages.Hello(bytes(32), "z" * (limits.ZONE_CHARS_MAX + 1), bytes(32)),
        messages.Buckets((bytes(16),) * (limits.BUCKETS_COUNT + 1)),
        messages.FrontierPart((LogSummary(bytes(16), (), ()),) * (limits.FRONTIER_LOGS_PER_FRAME_MAX + 1)),
        messages.FrontierPart(
            (LogSummary(bytes(16), (Position(0, bytes(32)),) * (limits.BRANCHES_PER_LOG_MAX + 1), ()),)
        ),
        messages.Want(bytes(16), Position(0, bytes(32)), (Position(0, bytes(32)),) * (limits.LOCATOR_IDS_MAX + 1)),
        messages.Announce(((bytes(16), Position(0, bytes(32))),) * (limits.ANNOUNCE_LOGS_PER_FRAME_MAX + 1)),
        messages.DurableAck(((bytes(16), 0),) * (limits.ACK_LOGS_PER_FRAME_MAX + 1)),
        messages.DurableAck(((bytes(16), limits.ENTRY_SEQ_MAX + 1),)),
        messages.DurableAck(((bytes(15), 0),)),
        messages.Digest(bytes(31)),
        messages.Digest(bytes(32), bytes(15)),
        messages.Hello(bytes(32), "", bytes(32), quarantine_digest=bytes(15)),
        messages.BucketLogs(frozenset(), (bytes(16),) * (limits.FRONTIER_LOGS_PER_FRAME_MAX + 1)),
        messages.SummaryRequest((bytes(16),) * (limits.FRONTIER_LOGS_PER_FRAME_MAX + 1)),
        messages.Prune(bytes(15)),
        messages.Missing(bytes(15), Position(0, bytes(32))),
        messages.Want(bytes(16), Position(limits.ENTRY_SEQ_MAX + 1, bytes(32)), ()),
        messages.FrontierPart((LogSummary(bytes(16), (), (DetachedSegment(2, Position(1, bytes(32))),)),)),
    ],
    ids=lambda message: type(message).__name__,
)
def test_message_over_a_bound_is_refused(message):
    with pytest.raises(messages.BadMessage):
        messages.decode_message(messages.encode_message(message)[4:])


def test_bye_reason_is_truncated():
    decoded = messages.decode_message(messages.encode_message(messages.Bye("why " * 100))[4:])
    assert decoded == messages.Bye(("why " * 100)[: messages.BYE_CHARS_MAX])


def test_heads_and_detached_segments_of_a_log_are_bounded_together():
    position = Position(1, bytes(32))
    half = limits.BRANCHES_PER_LOG_MAX // 2
    full = FrontierPart((LogSummary(b"l" * 16, (position,) * half, (DetachedSegment(0, position),) * half),))
    assert decode_message(encode_message(full)[4:]) == full
    over = FrontierPart((LogSummary(b"l" * 16, (position,) * (half + 1), (DetachedSegment(0, position),) * half),))
    with pytest.raises(BadMessage):
        decode_message(encode_message(over)[4:])
