"""Framing and handshake state of one link: bytes in, messages out. `TRANSITIONS` encodes these rules:

* The first frame in each direction is a hello for this venue and protocol version. Only a revocation or a bye may
  precede it. Until it is accepted, frames are limited to `HELLO_FRAME_BYTES_MAX`.
* After that, every other message is legal at any time, because anti-entropy can restart whenever digests differ.
* A second hello, or anything after a bye, is a protocol violation.

No state survives the connection. :mod:`.node` interprets the messages.
"""

from enum import Enum, auto
from typing import Final

from mesh.errors import PeerError
from mesh.limits import FRAME_BYTES_MAX, HELLO_FRAME_BYTES_MAX
from mesh.replication import messages
from mesh.replication.frontier import EMPTY_QUARANTINE_DIGEST


class SessionState(Enum):
    """The state of a link's receiving side."""

    EXPECT_HELLO = auto()
    LIVE = auto()
    CLOSED = auto()


TRANSITIONS: Final[dict[tuple[SessionState, type[messages.Message]], SessionState]] = {
    (SessionState.EXPECT_HELLO, messages.Hello): SessionState.LIVE,
    (SessionState.EXPECT_HELLO, messages.RevocationNotice): SessionState.EXPECT_HELLO,
    (SessionState.EXPECT_HELLO, messages.Bye): SessionState.CLOSED,
    (SessionState.LIVE, messages.Buckets): SessionState.LIVE,
    (SessionState.LIVE, messages.BucketLogs): SessionState.LIVE,
    (SessionState.LIVE, messages.SummaryRequest): SessionState.LIVE,
    (SessionState.LIVE, messages.FrontierPart): SessionState.LIVE,
    (SessionState.LIVE, messages.Want): SessionState.LIVE,
    (SessionState.LIVE, messages.TransferPlan): SessionState.LIVE,
    (SessionState.LIVE, messages.BatchMessage): SessionState.LIVE,
    (SessionState.LIVE, messages.Missing): SessionState.LIVE,
    (SessionState.LIVE, messages.Announce): SessionState.LIVE,
    (SessionState.LIVE, messages.Digest): SessionState.LIVE,
    (SessionState.LIVE, messages.Prune): SessionState.LIVE,
    (SessionState.LIVE, messages.DurableAck): SessionState.LIVE,
    (SessionState.LIVE, messages.Contacts): SessionState.LIVE,
    (SessionState.LIVE, messages.RevocationNotice): SessionState.LIVE,
    (SessionState.LIVE, messages.Clock): SessionState.LIVE,
    (SessionState.LIVE, messages.Bye): SessionState.CLOSED,
}


class UnexpectedMessage(PeerError):
    """A message that the state of the link does not allow."""


class FrameTooLarge(PeerError):
    """A frame's length prefix exceeds the limit."""


class WrongVenue(PeerError):
    """The peer's hello names another venue."""


class Session:
    """An incremental parser for one link's incoming frames."""

    def __init__(self, venue_id: bytes) -> None:
        self.state = SessionState.EXPECT_HELLO
        self._venue_id = venue_id
        self._buffer = bytearray()

    def hello(self, zone: str, digest: bytes, quarantine_digest: bytes = EMPTY_QUARANTINE_DIGEST) -> bytes:
        """Return our first frame, which is sent without waiting for the peer's."""
        return messages.encode_message(
            messages.Hello(self._venue_id, zone, digest, quarantine_digest=quarantine_digest)
        )

    def receive(self, data: bytes) -> list[messages.Message]:
        """Buffer `data` and return the completed messages. After a `PeerError`, the caller must close the link.

        Valid messages before the error are discarded. That is safe: they were not acknowledged, and the next
        connection's anti-entropy recovers their contents.
        """
        if self.state is SessionState.CLOSED:
            raise UnexpectedMessage("the link was closed by a bye")
        self._buffer += data
        received: list[messages.Message] = []
        start = 0
        while (end := self._frame_end(start)) is not None:
            with memoryview(self._buffer) as view:
                frame = bytes(view[start + 4 : end])
            message = messages.decode_message(frame)
            self._step(message)
            received.append(message)
            start = end
        del self._buffer[:start]
        return received

    def _frame_end(self, start: int) -> int | None:
        if len(self._buffer) - start < 4:
            return None
        length = int.from_bytes(self._buffer[start : start + 4], "big")
        limit = HELLO_FRAME_BYTES_MAX if self.state is SessionState.EXPECT_HELLO else FRAME_BYTES_MAX
        if length > limit:
            raise FrameTooLarge(f"a frame of {length} bytes where at most {limit} are allowed")
        end = start + 4 + length
        return end if len(self._buffer) >= end else None

    @property
    def wanted_bytes(self) -> int:
        """The number of bytes, at least 1, that complete the current length prefix or frame."""
        if len(self._buffer) < 4:
            return 4 - len(self._buffer)
        return max(1, 4 + int.from_bytes(self._buffer[:4], "big") - len(self._buffer))

    def _step(self, message: messages.Message) -> None:
        next_state = TRANSITIONS.get((self.state, type(message)))
        if next_state is None:
            raise UnexpectedMessage(f"a {type(message).__name__} is not allowed while the link is {self.state.name}")
        if isinstance(message, messages.Hello) and message.venue_id != self._venue_id:
            raise WrongVenue("the peer belongs to another mesh")
        self.state = next_state

    @property
    def buffered_bytes(self) -> int:
        return len(self._buffer)
