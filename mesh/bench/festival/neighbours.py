"""Four scripted peers, which give a reader the traffic of an average node in the broadcast trees.

Each log arrives on one link, is relayed on a second, and is only announced on the other two. The peers echo the
reader's digests, so it starts no anti-entropy comparison.
"""

from collections.abc import AsyncIterator, Iterable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from typing import Final

import trio

from mesh.bench.authors import Commit
from mesh.bench.festival.programs import TIMEOUT_S, InvalidMeasurement
from mesh.core.chain import encode_batch, split_batch
from mesh.core.entry import Position, decode_entry, entry_id
from mesh.demo.event import LOOPBACK
from mesh.limits import KEEPALIVE_S
from mesh.replication import messages
from mesh.replication.announcements import REMIND_PAUSE_S
from mesh.shell.identity.keys import Identity
from mesh.shell.net.tls import INSTANCE_BYTES, LINK_PROTOCOL, client_context, exchange_instances

SERIALS: Final = (2**159 - 1, 1, 2**159 - 2, 2)
"""The peers' serial numbers. The end of a link with the smaller one sends the reminders, so each side gets two."""
_HOPS: Final = 2
_POLL_S: Final = 0.05


@dataclass(slots=True, eq=False)
class _Peer:
    stream: trio.abc.Stream
    sends_reminders: bool
    greeted: trio.Event = field(default_factory=trio.Event)
    reminders: dict[bytes, Position] = field(default_factory=dict)
    _output: list[bytes] = field(default_factory=list)
    _queued: trio.Event = field(default_factory=trio.Event)
    _sent_at: float = 0.0

    def send(self, message: messages.Message) -> None:
        self._output.append(messages.encode_message(message))
        self._sent_at = trio.current_time()
        self._queued.set()

    async def write(self) -> None:
        while True:
            await self._queued.wait()
            data, self._output, self._queued = b"".join(self._output), [], trio.Event()
            await self.stream.send_all(data)

    async def remind(self) -> None:
        """Announce heads after one to two pauses, as a node does. An empty announcement serves as a keepalive."""
        await self.greeted.wait()
        while True:
            due, self.reminders = self.reminders, {}
            await trio.sleep(REMIND_PAUSE_S)
            if due or trio.current_time() > self._sent_at + KEEPALIVE_S:
                self.send(messages.Announce(tuple(due.items()), _HOPS + 1))


@dataclass(slots=True)
class _Log:
    parent: _Peer
    child: _Peer
    entries: list[bytes] = field(default_factory=list)
    subscriptions: set[_Peer] = field(default_factory=set)
    """The peers from which the reader has requested this log."""
    relayed: Position | None = None
    """The newest entry that has reached the child."""

    @property
    def head(self) -> Position:
        return Position(len(self.entries) - 1, entry_id(self.entries[-1]))


class Neighbours:
    def __init__(self, peers: list[_Peer]) -> None:
        self._peers = peers
        self._logs: dict[bytes, _Log] = {}
        self._in_flight: dict[bytes, float] = {}
        """The time at which each commit was sent, by its last entry, until it is relayed."""
        self.relay_delays_s: list[float] = []

    async def build_trees(self, history: Iterable[Commit]) -> None:
        """Deliver the beginning of each log, so that the reader subscribes to its parent, then subscribe the child."""
        for log_id, _, entries in history:
            if log_id not in self._logs:
                turn, parent = divmod(len(self._logs), len(self._peers))
                child = (parent + 1 + turn % (len(self._peers) - 1)) % len(self._peers)
                self._logs[log_id] = _Log(self._peers[parent], self._peers[child])
            self._logs[log_id].entries += entries
        for log_id, log in self._logs.items():
            log.parent.send(messages.Announce(((log_id, log.head),), _HOPS))
        await self.until_relayed()
        for log_id, log in self._logs.items():
            for peer in self._bystanders(log):
                peer.send(messages.Announce(((log_id, log.head),), _HOPS + 1))

    def publish(self, commit: Commit) -> None:
        log = self._logs[commit.log_id]
        log.entries += commit.entries
        self._in_flight[commit.entries[-1]] = trio.current_time()
        for peer in log.subscriptions:
            peer.send(_batch_message(commit.log_id, commit.entries))
        for peer in self._bystanders(log):
            if peer.sends_reminders:
                peer.reminders[commit.log_id] = log.head

    def published_seqs(self) -> dict[bytes, int]:
        return {log_id: log.head.seq for log_id, log in self._logs.items()}

    async def until_relayed(self) -> None:
        """Wait until the reader has passed on everything that was published."""
        with trio.move_on_after(TIMEOUT_S):
            while any(log.relayed != log.head for log in self._logs.values()):  # noqa: ASYNC110 - once per phase
                await trio.sleep(_POLL_S)
            return
        raise InvalidMeasurement("the reader did not relay every entry")

    def _bystanders(self, log: _Log) -> list[_Peer]:
        return [peer for peer in self._peers if peer is not log.parent and peer is not log.child]

    async def read(self, peer: _Peer) -> None:
        buffer = b""
        async for data in peer.stream:
            buffer += data
            while len(buffer) >= (end := 4 + int.from_bytes(buffer[:4], "big")):
                self._answer(peer, messages.decode_message(buffer[4:end]))
                buffer = buffer[end:]
        raise InvalidMeasurement("the reader closed a link")

    def _answer(self, peer: _Peer, message: messages.Message) -> None:
        match message:
            case messages.Hello() | messages.Digest():
                peer.send(message)
                peer.greeted.set()
            case messages.Want(log_id, _, locator) if log_id in self._logs:
                missing = self._logs[log_id].entries[locator[0].seq + 1 if locator else 0 :]
                self._logs[log_id].subscriptions.add(peer)
                peer.send(messages.TransferPlan(log_id, len(missing), sum(map(len, missing))))
                if missing:
                    peer.send(_batch_message(log_id, missing))
            case messages.Prune(log_id) if log_id in self._logs:
                self._logs[log_id].subscriptions.discard(peer)
            case messages.Announce(heads):
                self._fetch(peer, heads)
            case messages.BatchMessage(log_id, count, blob) if log_id in self._logs:
                self._on_relayed(self._logs[log_id], split_batch(count, blob))
            case messages.Bye(reason):
                raise InvalidMeasurement(f"the reader closed a link: {reason}")
            case _:
                pass

    def _fetch(self, peer: _Peer, heads: Iterable[tuple[bytes, Position]]) -> None:
        for log_id, head in heads:
            log = self._logs.get(log_id)
            if log is not None and peer is log.child and (log.relayed is None or log.relayed.seq < head.seq):
                peer.send(messages.Want(log_id, head, () if log.relayed is None else (log.relayed,)))

    def _on_relayed(self, log: _Log, entries: list[bytes]) -> None:
        log.relayed = Position(decode_entry(entries[-1]).seq, entry_id(entries[-1]))
        now = trio.current_time()
        self.relay_delays_s += [now - self._in_flight.pop(entry) for entry in entries if entry in self._in_flight]


def _batch_message(log_id: bytes, entries: list[bytes]) -> messages.BatchMessage:
    return messages.BatchMessage(log_id, len(entries), encode_batch(entries), _HOPS)


@asynccontextmanager
async def connect_neighbours(identities: Iterable[Identity], port: int, serial: int) -> AsyncIterator[Neighbours]:
    """Link each identity to the reader with this loopback port and serial number, for the duration of the block."""
    async with AsyncExitStack() as streams, trio.open_nursery() as nursery:
        peers: list[_Peer] = []
        neighbours = Neighbours(peers)
        for identity in identities:
            connection = await streams.enter_async_context(await trio.open_tcp_stream(LOOPBACK, port))
            context = client_context(identity)
            context.set_alpn_protocols([LINK_PROTOCOL])
            stream = trio.SSLStream(connection, context)
            await exchange_instances(stream, bytes(INSTANCE_BYTES))
            peer = _Peer(stream, identity.certificate.serial < serial)
            peers.append(peer)
            nursery.start_soon(neighbours.read, peer)
            nursery.start_soon(peer.write)
            nursery.start_soon(peer.remind)
            await peer.greeted.wait()
        yield neighbours
        nursery.cancel_scope.cancel()
