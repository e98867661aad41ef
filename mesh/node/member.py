"""A member's open node: appending, reading and links to peers."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial
from os import PathLike
from pathlib import Path
from typing import TYPE_CHECKING

from mesh.core.kinds import APPLICATION_KINDS
from mesh.errors import LocalError, PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.node.appender import AppendRequest
from mesh.node.cursor import Cursor
from mesh.node.dialling import parse_endpoint, pass_barrier, sync
from mesh.node.events import Entry, Event, ExchangeResult, Retraction
from mesh.node.host import IndexHost
from mesh.node.map_merger import MapMerger
from mesh.node.map_writes import check_name
from mesh.node.maps import Map
from mesh.node.reading import Events, UntrustedEntries
from mesh.node.status import Status, read_status
from mesh.node.syncing import wait_replicated, wait_synced

if TYPE_CHECKING:
    from mesh.node.documents.collection import DocumentCollection
    from mesh.node.documents.document import Document
    from mesh.node.folder import Folders


class Node:
    """A member's running node; create it with :func:`open_node`.

    Use it from the event loop that opened it. Once its block has ended, its methods raise `trio.ClosedResourceError`.
    """

    def __init__(self, host: IndexHost, port: int) -> None:
        self._host, self._port = host, port
        self._merger = MapMerger(host)
        self._maps: dict[str, Map] = {}
        self._documents: DocumentCollection | None = None
        self._folders: Folders | None = None
        self._forwarding: set[str] = set()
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

    def status(self) -> Status:
        """Return the members, peers, transfers, errors, gaps and quota, without waiting for the disk or network."""
        return self._host.calls.run_sync(read_status, self._host)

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
            LocalError: The member has used up its quota, or has stored its revocation or retirement. Nothing was
                written.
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
        await self._host.calls.run_job(request := AppendRequest(self._host.appender, int(kind), bodies))
        return request.unwrap()

    def read(self, cursor: Cursor | None = None, *, untrusted: bool = False) -> AsyncIterator[Event]:
        """Iterate over the events after `cursor`, and stop when none is left.

        One author's entries come in the order written, also across restarts: they are held back while a peer or an
        import offers earlier ones. Entries that nobody offers are not awaited, and are delivered if they arrive later.

        Args:
            cursor: Advanced with each event, before the loop's body runs. The default starts at the beginning.
            untrusted: List instead the stored entries after a fork or a revocation's cutoff, without a cursor. A thief
                may have written them. Nodes pass on only about 1 MiB of them per log.

        Returns:
            An asynchronous iterator. It needs no closing, and a cancelled step loses no event.

        Raises:
            LocalError: The cursor was used in another mesh.
            StorageError: While iterating, if a store cannot be read.
        """
        if untrusted and cursor is not None:
            raise ValueError("a cursor records only trusted entries; read untrusted ones without it")
        host = host_of(self)
        return UntrustedEntries(host) if untrusted else Events(host, cursor, waits=False)

    def follow(self, cursor: Cursor | None = None) -> AsyncIterator[Event]:
        """Like :meth:`read`, but wait for further events instead of stopping."""
        return Events(host_of(self), cursor, waits=True)

    async def map(self, name: str) -> Map:
        """Open the replicated map of this name, which has at most 256 bytes. Every map exists, and starts empty.

        It reflects all entries that this node has, and stays up to date while the node is open. Only the entries that
        arrived since a map was last open are read.
        """
        check_name(name, "a map's name")
        opened = self._maps.setdefault(name, Map(name, self._merger, self._host.calls))
        await opened._open()  # noqa: SLF001
        return opened

    async def document(self, name: str) -> Document:
        """Open the Automerge document of this name, which has at most 256 bytes. Every one exists, and starts empty.

        It reflects all entries that this node has, and stays up to date while the node is open.
        """
        check_name(name, "a document's name")
        return await self._load_documents().open(name)

    async def documents(self) -> list[str]:
        """Return the sorted names of the documents with a trusted edit, also emptied ones, without opening them."""
        return await self._load_documents().names()

    def document_changes(self) -> AsyncIterator[str]:
        """Iterate for ever over the names of the documents that change after this call, whether they are open or not.

        A name that changes again before its turn comes once. It can also come although the contents are the same, or
        for an earlier change. The iterator needs no closing, and a cancelled step loses no name.
        """
        return self._load_documents().changes()

    def _load_documents(self) -> DocumentCollection:
        from mesh.node.documents.collection import DocumentCollection  # noqa: PLC0415

        self._documents = self._documents or DocumentCollection(self._host, partial(fetch_refused, self))
        return self._documents

    async def forward(
        self,
        name: str,
        send: Callable[[list[Entry | Retraction]], Awaitable[object]],
        *,
        batch_size: int = 100,
        follow: bool = True,
    ) -> None:
        """Pass every trusted entry, and every retraction, to `send` at least once, until the call is cancelled.

        The receiver applies a batch in order. It stores an entry unless it has that `Entry.id`, and deletes those that
        a retraction covers, which may be none. Any number of nodes may then forward to it at once.

        Args:
            name: The destination. Progress is saved under this name; a new one starts from the beginning.
            send: Returns once the receiver has stored the batch durably. If it raises an exception, the events are
                sent again after 0.5 to 30 s, and the status shows the error. None is skipped. Give it a timeout.
            batch_size: The most events in one batch, up to 10,000. The limit drops to half of a failed batch, and
                recovers with each success. A batch is not delayed in order to fill it.
            follow: If False, return once the entries that this node has now are sent.

        Raises:
            LocalError: This node is already forwarding to `name`, or its member is revoked.
            StorageError: The progress cannot be saved.
        """
        from mesh.node.forwarding import forward  # noqa: PLC0415

        check_name(name, "a destination's name")
        if name in self._forwarding:
            raise LocalError(f"{self.name} is already forwarding to {name!r}")
        self._forwarding.add(name)
        try:
            await forward(self._host, name, send, batch_size, follow=follow)
        finally:
            self._forwarding.remove(name)

    async def exchange(self, folder: str | PathLike[str]) -> ExchangeResult:
        """Sync through a USB stick or a shared folder: import the entries that are new, then export those it lacks.

        The files are encrypted, and several nodes may use the folder at once. Damaged files are reported, and replaced
        if this node has their entries. Other files are left alone. On return, both sides would survive a power cut.
        `Status.gaps` shows whether files were missing.

        Args:
            folder: It is created if necessary, but its parent must exist.

        Raises:
            LocalError: The folder is missing, full or read-only, or this member lacks the key (see
                `Authority.share_keys`). Whatever was imported or exported is kept, as it is after a cancellation.
        """
        from mesh.node.folder import Folders  # noqa: PLC0415

        if not folder:
            raise ValueError("the folder's path is empty")
        self._folders = self._folders or host_of(self).calls.run_sync(Folders, self._host)
        return await run_and_merge(self, self._folders.exchange, Path.cwd() / folder)

    async def serve_couriers(self, *, host: str, port: int) -> str:
        """Serve the page with which phones carry encrypted entries between members, until the node closes.

        A browser keeps its data per origin, so phones must reach every member at the same address and port.

        Args:
            host: The IP address to listen on. Whoever reaches it sees members' names and the sizes of their logs.
            port: The TCP port to listen on, or 0 for any free one.

        Returns:
            The page's URL.

        Raises:
            ValueError: The address is malformed.
            LocalError: The address cannot be listened on.
        """
        from mesh.node.couriers import serve_couriers  # noqa: PLC0415

        return await self._host.calls.run(serve_couriers, self._host, host, port)

    async def sync(self, address: tuple[str, int]) -> str:
        """Connect to a member, wait until the entries that either had are on the other's disk, and disconnect.

        Further writes do not prolong it, and nothing redials. An existing link to that member is used and stays open.
        Entries that were transferred are kept after an error or a cancellation.

        Args:
            address: A host name or IP address, and a port.

        Returns:
            The name of the member that answered.

        Raises:
            ValueError: The address is malformed.
            PeerError: The peer is unreachable, full, revoked or in another mesh, the link broke, the transfer made no
                progress for one to two minutes, or entries were refused because their author is over its quota.
            LocalError: This member is revoked.
        """
        return await run_and_merge(self, sync, self._host, parse_endpoint(address, lowest_port=1))

    async def wait_replicated(self) -> None:
        """Wait until connected peers have confirmed that this member's entries so far are on their disks.

        One peer is enough. It confirms about every two seconds. Without a peer this waits forever, so set a timeout.
        Forked logs are not awaited.
        """
        await self._host.calls.run(wait_replicated, self._host)

    async def wait_synced(self, *names: str) -> None:
        """Wait until this node and each connected peer have exchanged the entries that they had at the call.

        Further writes do not prolong the wait. A peer that disconnects is no longer awaited, unless it is named.
        Entries beyond their author's quota are not awaited. Without a peer this waits forever, so set a timeout.

        Args:
            names: Members to sync with too, directly or through others. They must be running. Without names, the first
                peer that connects may be the only one.
        """
        for name in names:
            check_name(name, "each name")
        await run_and_merge(self, wait_synced, self._host, names)


def host_of(node: Node) -> IndexHost:
    """Return the host of an open node, for the rest of this package."""
    host = node._host  # noqa: SLF001
    host.calls.require_open()
    return host


async def run_and_merge[*Arguments, Result](
    node: Node, function: Callable[[*Arguments], Awaitable[Result]], *arguments: *Arguments
) -> Result:
    """Run a call that changes the trusted entries, so that open maps and documents reflect it when it returns."""

    async def call() -> Result:
        result = await function(*arguments)
        await node._merger.catch_up()  # noqa: SLF001
        if documents := node._documents:  # noqa: SLF001
            await documents.merger.catch_up()
        return result

    result = await host_of(node).calls.run(call)
    if documents := node._documents:  # noqa: SLF001
        await documents.catch_up()
    return result


def save_snapshots(node: Node) -> None:
    """Cache the open documents for their next opening, in the application's thread. This blocks."""
    if documents := node._documents:  # noqa: SLF001
        documents.save_snapshots()


async def fetch_refused(node: Node, serial: int) -> None:
    """Fetch all of a member's untrusted entries from the folders and peers within reach, in the node's thread."""
    host = host_of(node)
    with host.node.lift_untrusted_budget(serial):
        if folders := node._folders:  # noqa: SLF001
            await folders.retry_refused()
        for link in list(host.network.links.values()):
            with suppress(PeerError):  # The status counts the entries that arrive later.
                await pass_barrier(host, link)
    await host.make_durable(hurry=True)


def _check_entry(kind: object, body: object) -> None:
    if not isinstance(kind, int) or not isinstance(body, bytes):
        raise TypeError(f"kind must be an int and each body bytes, not {type(kind).__name__} and {type(body).__name__}")
    if kind not in APPLICATION_KINDS:
        raise ValueError(f"kind must be from {APPLICATION_KINDS[0]} to {APPLICATION_KINDS[-1]}, not {kind}")
    if len(body) > ENTRY_BODY_BYTES_MAX:
        raise ValueError(f"body has {len(body):,} bytes, and the limit is {ENTRY_BODY_BYTES_MAX:,}")
