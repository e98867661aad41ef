"""Framing and handshake states."""

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.errors import PeerError
from mesh.limits import FRAME_BYTES_MAX, HELLO_FRAME_BYTES_MAX
from mesh.replication.messages import (
    WIRE_VERSION,
    BadMessage,
    Buckets,
    Bye,
    Digest,
    FrontierPart,
    Hello,
    Message,
    WrongVersion,
    decode_message,
    encode_message,
)
from mesh.replication.session import TRANSITIONS, FrameTooLarge, Session, SessionState, UnexpectedMessage, WrongVenue
from tests.vectors.make import World, messages

VENUE_ID = bytes(range(32))
HELLO = encode_message(Hello(VENUE_ID, "north", bytes(32)))
SAMPLES = {type(message): message for _, message in messages(World())}
SAMPLES[Hello] = Hello(VENUE_ID, "", bytes(32))


def live():
    session = Session(VENUE_ID)
    session.receive(HELLO)
    return session


def closed():
    session = live()
    session.receive(encode_message(Bye("")))
    return session


STATES = {
    SessionState.EXPECT_HELLO: lambda: Session(VENUE_ID),
    SessionState.LIVE: live,
    SessionState.CLOSED: closed,
}


@pytest.mark.parametrize("state", SessionState)
@pytest.mark.parametrize("kind", SAMPLES, ids=lambda kind: kind.__name__)
def test_transitions(state, kind):
    session = STATES[state]()
    following = TRANSITIONS.get((state, kind))
    frame = encode_message(SAMPLES[kind])
    if following is None:
        with pytest.raises(PeerError):
            session.receive(frame)
        assert session.state is state
    else:
        assert session.receive(frame) == [SAMPLES[kind]]
        assert session.state is following


@pytest.mark.proves("M7")
def test_hello_for_another_venue_is_refused():
    with pytest.raises(WrongVenue):
        Session(VENUE_ID).receive(encode_message(Hello(bytes(32), "", bytes(32))))


def test_wrong_version_is_reported():
    with pytest.raises(WrongVersion, match=f"version {WIRE_VERSION + 1}"):
        Session(VENUE_ID).receive(encode_message(Hello(VENUE_ID, "", bytes(32), version=WIRE_VERSION + 1)))


def test_second_hello_and_data_after_a_bye_are_refused():
    for session, data in ((live(), HELLO), (closed(), b"")):
        with pytest.raises(UnexpectedMessage):
            session.receive(data)


def test_our_own_hello_is_the_first_thing_to_say():
    frame = Session(VENUE_ID).hello("south", bytes(32))
    assert decode_message(frame[4:]) == Hello(VENUE_ID, "south", bytes(32))


def test_frame_limit_rises_after_the_hello():
    session = Session(VENUE_ID)
    with pytest.raises(FrameTooLarge):
        session.receive((HELLO_FRAME_BYTES_MAX + 1).to_bytes(4, "big"))
    session = live()
    session.receive(FRAME_BYTES_MAX.to_bytes(4, "big") + bytes(100))
    assert session.buffered_bytes == 104
    with pytest.raises(FrameTooLarge):
        live().receive((FRAME_BYTES_MAX + 1).to_bytes(4, "big"))


def test_frame_of_nothing_is_refused():
    with pytest.raises(PeerError):
        live().receive(bytes(4))


def test_noise_on_the_line_is_refused():
    for noise in (b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01\x02\x00" * 5, b"\x00\x00\x00\x01\xff"):
        with pytest.raises(PeerError):
            Session(VENUE_ID).receive(noise)


def test_message_without_fields_is_refused():
    with pytest.raises(BadMessage):
        live().receive(b"\x00\x00\x00\x02\x81\x05")


MESSAGES = [Digest(bytes([number]) * 32) for number in range(4)] + [SAMPLES[Buckets], SAMPLES[FrontierPart]]
STREAM = HELLO + b"".join(map(encode_message, MESSAGES))


@given(st.sets(st.integers(1, len(STREAM) - 1)))
def test_messages_are_the_same_however_the_bytes_are_cut(cuts):
    session, received = Session(VENUE_ID), list[Message]()
    for start, end in pairwise([0, *sorted(cuts), len(STREAM)]):
        received += session.receive(STREAM[start:end])
    assert received[1:] == MESSAGES
    assert session.buffered_bytes == 0
