"""A member's open node: appending, reading and links to peers."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from functools import partial
from os import PathLike
from typing import Final

import trio

from mesh.core.kinds import APPLICATION_KINDS
from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.node.cursor import Cursor
from mesh.node.directories import require_directory
from mesh.node.events import Entry, Event
from mesh.node.feed import Feed
from mesh.node.host import LOGGER, IndexHost
from mesh.node.index import CHECKPOINT_FORMAT
from mesh.shell.devices.host import open_host
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.shell.system.lock import lock_directory
from mesh.shell.system.runtime import SYSTEM_RUNTIME

_ALL_INTERFACES: Final = "0.0.0.0"
_PORT_MAX: Final = 65_535
_POLL_S: Final = 0.1


def _log_unreachable(peer: Endpoint, reason: str) -> None:
    LOGGER.warning("cannot reach %s: %s; still trying", peer, reason)


class Node:
    """A member's running node; create it with :func:`open_node`.

    Use it from the trio thread. Once its block has ended, its methods raise `trio.ClosedResourceError`.
    """

    def __init__(self, host: IndexHost, port: int) -> None:
        self._host, self._port = host, port
        host.index.on_change = host.followers.unpark_all

    @property
    def name(self) -> str:
        """The name under which the member was enrolled."""
        return self._host.certificate.name

    @property
    def port(self) -> int:
        """The TCP port on which the node listens."""
        return self._port

    @property
    def peers(self) -> list[str]:
        """The sorted names of the members that are connected directly."""
        return sorted(peer.name for peer in self._host.node.links.values())

    async def append(self, kind: int, body: bytes) -> Entry:
        """Sign an entry, and store it so that it survives a power cut. Peers receive it only after that.

        This never waits for the network, and concurrent calls share a commit. A cancelled call has stored nothing.

        Args:
            kind: A number in `APPLICATION_KINDS`, whose meaning the application defines.
            body: At most 32 KiB.

        Returns:
            The entry, which :meth:`read` and :meth:`follow` deliver too.

        Raises:
            TypeError: `kind` is not an int, or `body` is not bytes.
            ValueError: `kind` is out of range, or `body` is too long.
            LocalError: The member has used up its quota, or has stored its own revocation. Nothing was written.
            StorageError: The disk failed. Close the node; reading after a restart shows whether the entry was stored.
        """
        (entry,) = await self.append_many(kind, [body])
        return entry

    async def append_many(self, kind: int, bodies: Iterable[bytes]) -> list[Entry]:
        """Like :meth:`append`, for consecutive entries in one commit.

        This node stores all of them or none. A peer may receive the first ones before the rest.
        """
        bodies = list(bodies)
        for body in bodies:
            _check_entry(kind, body)
        with self._host.calls.track():
            return await self._host.appender.append(int(kind), bodies)

    def read(self, cursor: Cursor | None = None) -> AsyncIterator[Event]:
        """Iterate over the events after `cursor`, and stop when none is left.

        The entries of one log come in order. Different logs have no defined order, even if they have one author.

        Args:
            cursor: Advanced with each event, before the loop's body runs. The default starts at the beginning.

        Returns:
            An asynchronous iterator. It needs no closing, and a cancelled step loses no event.

        Raises:
            LocalError: The cursor was used in another mesh.
            StorageError: While iterating, if a store cannot be read.
        """
        return _Events(self, cursor, waits=False)

    def follow(self, cursor: Cursor | None = None) -> AsyncIterator[Event]:
        """Like :meth:`read`, but wait for further events instead of stopping."""
        return _Events(self, cursor, waits=True)

    async def wait_replicated(self) -> None:
        """Wait until connected peers have confirmed that this member's entries so far are on their disks.

        One peer is enough. It confirms about every two seconds. Without a peer this waits forever, so set a timeout.
        Forked logs are not awaited.
        """
        node = self._open_host().node
        heads = {log.log_id: log.head_seq for log in node.own_replicas()}
        await self._wait_until(
            lambda: all(
                log.kept_by_one >= heads.get(log.log_id, -1) or log.log_id in node.untrusted_from
                for log in node.own_replicas()
            )
        )

    async def wait_synced(self, *names: str) -> None:
        """Wait until this node has caught up with every connected peer, and no download is pending.

        A peer is caught up with once it reports, after this call, the same entries as this node has. That takes up to
        two seconds on an idle link, and longer under constant writes. Without a peer this waits forever, so set a
        timeout.

        Args:
            names: Members that must be among the connected peers. Otherwise, the first peer that connects may be all.
        """
        host = self._open_host()
        host.sync_again()
        await self._wait_until(lambda: host.is_synced and set(names) <= set(self.peers))

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        """Poll, because the state machine has no effect for a confirmation or a finished download."""
        await trio.lowlevel.checkpoint()
        while not condition():
            self._open_host()
            await trio.sleep(_POLL_S)

    def _open_host(self) -> IndexHost:
        self._host.calls.require_open()
        return self._host


def host_of(node: Node) -> IndexHost:
    """Return the host of an open node, for the rest of this package."""
    return node._open_host()  # noqa: SLF001


class _Events(AsyncIterator[Event]):
    """A class rather than a generator, which would have to be closed and would end at the first cancellation."""

    def __init__(self, node: Node, cursor: object, *, waits: bool) -> None:
        host, cursor = host_of(node), Cursor() if cursor is None else cursor
        if not isinstance(cursor, Cursor):
            raise TypeError(f"expected a Cursor, not {type(cursor).__name__}; Cursor(saved) restores a saved one")
        self._node, self._feed, self._waits = node, Feed(host, host.index, cursor), waits

    async def __anext__(self) -> Event:
        await trio.lowlevel.checkpoint()
        host = host_of(self._node)
        if (buffered := self._feed.next_buffered()) is not None:
            return buffered
        with host.calls.track():
            while (event := await self._feed.next_event()) is None and self._waits:
                await host.followers.park()
        if event is None:
            raise StopAsyncIteration
        return event


def _check_entry(kind: object, body: object) -> None:
    if not isinstance(kind, int) or not isinstance(body, bytes):
        raise TypeError(f"kind must be an int and each body bytes, not {type(kind).__name__} and {type(body).__name__}")
    if kind not in APPLICATION_KINDS:
        raise ValueError(f"kind must be from {APPLICATION_KINDS[0]} to {APPLICATION_KINDS[-1]}, not {kind}")
    if len(body) > ENTRY_BODY_BYTES_MAX:
        raise ValueError(f"body has {len(body):,} bytes, and the limit is {ENTRY_BODY_BYTES_MAX:,}")


def _endpoint(address: object, *, lowest_port: int) -> Endpoint:
    match address:
        case (str(host), int(port)) if host and lowest_port <= port <= _PORT_MAX:
            return Endpoint(host, port)
        case _:
            raise ValueError(f"{address!r} is not a host name with a port from {lowest_port} to {_PORT_MAX}")


@asynccontextmanager
async def open_node(
    directory: str | PathLike[str],
    *,
    host: str = _ALL_INTERFACES,
    port: int = 0,
    peers: Iterable[tuple[str, int]] = (),
    discover: bool = False,
) -> AsyncIterator[Node]:
    """Run a member's node for the duration of the block. Links and their problems are logged to ``mesh.node``.

    Args:
        directory: A directory that `Authority.enrol` created. The node keeps its stores there, and locks it.
        host: The address to listen on. The default is every interface.
        port: The TCP port to listen on. The default is any free one; see `Node.port`.
        peers: Hosts and ports to connect to, and to reconnect to after a failure. One end of a link is enough.
        discover: Also announce the node by mDNS on the interfaces of `host`, and connect to the members found.

    Yields:
        The node, once its stored entries are readable. It does not wait for peers.

    Raises:
        ValueError: An address is malformed.
        LocalError: The directory is not a member's or is in use, or the address cannot be listened on.
        StorageError: A store is damaged. If the disk fails while replicating, the block is cancelled, and the error
            arrives in an `ExceptionGroup`.
    """
    settings = NetworkSettings(
        _endpoint((host, port), lowest_port=0),
        tuple(_endpoint(peer, lowest_port=1) for peer in peers),
        mdns=discover,
        interfaces=None if host == _ALL_INTERFACES or not discover else (host,),
    )
    path = require_directory(directory, "member")
    identity = load_identity(path)
    failure: BaseException | None = None
    with lock_directory(path):
        opened = open_host(
            identity, partial(IndexHost, identity), program=CHECKPOINT_FORMAT, runtime=SYSTEM_RUNTIME, progress=None
        )
        async with opened as running, trio.open_nursery() as nursery:
            try:
                nursery.start_soon(running.appender.run)
                network = Network(running, settings, partial(LOGGER.warning, "%s"), on_unreachable=_log_unreachable)
                yield Node(running, await nursery.start(network.run))
            except (Exception, KeyboardInterrupt, SystemExit) as error:  # noqa: BLE001
                failure = error  # Raised below, where no nursery wraps it in a group.
            finally:
                await running.calls.close()
                nursery.cancel_scope.cancel()
    if failure is not None:
        raise failure
