"""A member's open node: appending, reading and links to peers."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable
from typing import Final

import trio

from mesh.core.kinds import APPLICATION_KINDS
from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.node.cursor import Cursor
from mesh.node.events import Entry, Event
from mesh.node.host import IndexHost
from mesh.node.reading import Events

_POLL_S: Final = 0.1


class Node:
    """A member's running node; create it with :func:`open_node`.

    Use it from the event loop that opened it. Once its block has ended, its methods raise `trio.ClosedResourceError`.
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
        return sorted(peer.name for peer in self._host.node.links.copy().values())

    async def append(self, kind: int, body: bytes) -> Entry:
        """Sign an entry, and store it so that it survives a power cut. Peers receive it only after that.

        This never waits for the network, and concurrent calls share a commit. Under trio, a cancelled call has stored
        nothing. Asyncio cannot postpone a cancellation, so there it has stored the entry if the commit had begun.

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
        return await self._host.calls.run(self._host.appender.append, int(kind), bodies)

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
        return Events(self._open_host(), cursor, waits=False)

    def follow(self, cursor: Cursor | None = None) -> AsyncIterator[Event]:
        """Like :meth:`read`, but wait for further events instead of stopping."""
        return Events(self._open_host(), cursor, waits=True)

    async def wait_replicated(self) -> None:
        """Wait until connected peers have confirmed that this member's entries so far are on their disks.

        One peer is enough. It confirms about every two seconds. Without a peer this waits forever, so set a timeout.
        Forked logs are not awaited.
        """
        await self._host.calls.run(self._wait_replicated)

    async def _wait_replicated(self) -> None:
        node = self._host.node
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
        await self._host.calls.run(self._wait_synced, names)

    async def _wait_synced(self, names: Iterable[str]) -> None:
        host = self._host
        host.sync_again()
        await self._wait_until(lambda: host.is_synced and set(names) <= set(self.peers))

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        """Poll, because the state machine has no effect for a confirmation or a finished download."""
        await trio.lowlevel.checkpoint()
        while not condition():  # noqa: ASYNC110
            await trio.sleep(_POLL_S)

    def _open_host(self) -> IndexHost:
        self._host.calls.require_open()
        return self._host


def host_of(node: Node) -> IndexHost:
    """Return the host of an open node, for the rest of this package."""
    return node._open_host()  # noqa: SLF001


def _check_entry(kind: object, body: object) -> None:
    if not isinstance(kind, int) or not isinstance(body, bytes):
        raise TypeError(f"kind must be an int and each body bytes, not {type(kind).__name__} and {type(body).__name__}")
    if kind not in APPLICATION_KINDS:
        raise ValueError(f"kind must be from {APPLICATION_KINDS[0]} to {APPLICATION_KINDS[-1]}, not {kind}")
    if len(body) > ENTRY_BODY_BYTES_MAX:
        raise ValueError(f"body has {len(body):,} bytes, and the limit is {ENTRY_BODY_BYTES_MAX:,}")
