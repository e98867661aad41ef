"""Drives a single node event by event, and returns its effects with outgoing frames decoded.

::

    bar = OneNode(venue.device("bar", Role.READER), "north")
    bar.meets(1, venue.device("till", Role.TILL))
    assert bar.hears(1, Want(log_id, target, ())) == [SentMessage(1, Missing(log_id, target))]
"""

from copy import replace
from dataclasses import dataclass
from typing import Final

from mesh.core.chain import EntryBatch, Genesis, encode_batch, parse_genesis, validate_batch
from mesh.core.entry import Position
from mesh.core.kinds import Lane
from mesh.limits import HOPS_MAX
from mesh.payments.views.device_views import BACKGROUND_KINDS
from mesh.replication import events
from mesh.replication.close_reasons import parse_bye
from mesh.replication.frontier import Branch
from mesh.replication.ingest import VERIFY_AT_ONCE_ENTRIES_MAX
from mesh.replication.messages import BatchMessage, Bye, Hello, Message, decode_message, encode_message
from mesh.replication.node import Node
from tests.support.factory import EnrolledDevice, LogWriter


@dataclass(frozen=True)
class SentMessage:
    """A message that is sent on a link."""

    link: int
    message: Message


type DecodedEffect = events.Effect | SentMessage


class Effects(list[DecodedEffect]):
    """Compares equal to any interleaving that preserves the order on each link and the order of local effects."""

    __hash__ = None

    def __eq__(self, other: object) -> bool:
        return isinstance(other, list) and sorted(self, key=_channel) == sorted(other, key=_channel)

    def __ne__(self, other: object) -> bool:
        return not self == other


def _channel(effect: DecodedEffect) -> int:
    return getattr(effect, "link", -1)


class OneNode:
    """A node with a manual clock."""

    def __init__(self, device: EnrolledDevice, zone: str = "north", *, now: float = 100.0) -> None:
        self.venue = device.venue
        self.node = Node(device.certificate, device.venue.root, zone, BACKGROUND_KINDS)
        self.now = now

    @property
    def digest(self) -> bytes:
        return self.node.frontier.digest()

    def does(self, event: events.Event) -> list[DecodedEffect]:
        effects = Effects(map(_readable, self.node.handle(event, self.now)))
        for index, effect in enumerate(effects):
            if isinstance(effect, events.Serve) and effect.pushed:
                assert any(isinstance(earlier, events.Accepted) for earlier in effects[:index]), "pushed before stored"
        return effects

    def hears(self, link: int, message: Message) -> list[DecodedEffect]:
        return self.does(events.Received(link, encode_message(message)))

    def hears_run(self, link: int, batch: EntryBatch, *, hops: int = HOPS_MAX) -> list[DecodedEffect]:
        return self.hears(link, BatchMessage(batch.log_id, len(batch.entries), encode_batch(batch.entries), hops))

    def meets(self, link: int, peer: EnrolledDevice, zone: str = "north") -> None:
        """Connect a peer that is already in sync."""
        self.does(events.LinkUp(link, peer.certificate))
        hello = Hello(self.venue.root.venue_id, zone, self.digest)
        assert self.hears(link, hello) == [events.PeerReady(link, peer.certificate), events.InSync(link)]

    def ticks(self, seconds: float) -> list[DecodedEffect]:
        """Advance the clock and deliver a `Tick`."""
        self.now += seconds
        return self.does(events.Tick())

    def appends(self, log: LogWriter, first_seq: int = 0) -> list[DecodedEffect]:
        """Report the entries of an own log from `first_seq` as durable."""
        return self.does(events.OwnAppended(run_of(log, first_seq)))


def _readable(effect: events.Effect) -> DecodedEffect:
    match effect:
        case events.Send(link, data):
            assert int.from_bytes(data[:4], "big") == len(data) - 4
            return SentMessage(link, decode_message(data[4:]))
        case _:
            return effect


KIND: Final = 99
"""An unknown entry kind, for filler entries."""


def written(device: EnrolledDevice, count: int, *, number: int = 0, lane: Lane = Lane.MONEY) -> LogWriter:
    """Return a log of `count` entries, including its genesis."""
    log = LogWriter(device, lane, number=number)
    for _ in range(count - 1):
        log.append(KIND, b"")
    return log


def holding(device: EnrolledDevice, *logs: LogWriter) -> OneNode:
    """Return a node that has restored these logs."""
    bar = OneNode(device)
    for log in logs:
        tips = [at(log, 0), at(log)] if log.head_seq else [at(log)]
        branch = Branch(0, 0, bytes(32), at(log), None, attached=True, tips=tips)
        bar.node.restore(log.log_id, genesis_of(log), [branch], own=log.device is device)
    return bar


def run_of(log: LogWriter, first_seq: int = 0, last_seq: int | None = None) -> EntryBatch:
    return validate_batch(log.log_id, log.entries[first_seq : None if last_seq is None else last_seq + 1])


def at(log: LogWriter, seq: int = -1) -> Position:
    """Return the position of an entry, by default the head."""
    return Position(seq % len(log.ids), log.ids[seq])


def genesis_of(log: LogWriter) -> Genesis:
    return parse_genesis(log.entries[0], log.device.venue.root)


def taken(batch: EntryBatch, log: LogWriter, *, branch: int = 0, parent: int | None = None) -> events.Accepted:
    """Return the expected effect for an attached batch from a peer."""
    is_small = len(batch.ids) <= VERIFY_AT_ONCE_ENTRIES_MAX
    return events.Accepted(
        batch, branch, genesis_of(log), on_disk=False, attached=True, parent=parent, signatures_verified=is_small
    )


def hung_up(link: int, reason: str, *, blame_peer: bool) -> list[DecodedEffect]:
    """Return the expected effects for closing a link. The cause must be the one that the peer reads from the text."""
    return [
        SentMessage(link, Bye(reason)),
        events.Close(link, replace(parse_bye(reason), is_from_peer=False), blame_peer),
    ]
