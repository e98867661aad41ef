"""Opens and closes a member's node, under trio or asyncio."""

from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import partial
from os import PathLike
from pathlib import Path
from typing import Final

import trio

from mesh.node.calls import Calls, MakeCalls
from mesh.node.dialling import parse_endpoint
from mesh.node.directories import require_directory
from mesh.node.host import IndexHost
from mesh.node.index import CHECKPOINT_FORMAT
from mesh.node.last_errors import LOGGER
from mesh.node.member import Node, save_snapshots
from mesh.node.syncing import linger
from mesh.shell.devices.entry_import import ENTRIES_SUFFIX, import_entries_file
from mesh.shell.devices.host import open_host
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.network import Network, NetworkSettings
from mesh.shell.system.lock import lock_directory
from mesh.shell.system.runtime import SYSTEM_RUNTIME

ALL_INTERFACES: Final = "0.0.0.0"


@asynccontextmanager
async def open_node(
    directory: str | PathLike[str],
    *,
    host: str = ALL_INTERFACES,
    port: int = 0,
    peers: Iterable[tuple[str, int]] = (),
    discover: bool = False,
) -> AsyncIterator[Node]:
    """Run a member's node for the duration of the block. Links and their problems are logged to ``mesh.node``.

    It works under trio and asyncio. Under asyncio, the node runs in a private thread.

    Args:
        directory: A member's directory, such as `join` creates. The node keeps its stores there, and locks it.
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
        parse_endpoint((host, port), lowest_port=0),
        tuple(parse_endpoint(peer, lowest_port=1) for peer in peers),
        mdns=discover,
        interfaces=None if host == ALL_INTERFACES or not discover else (host,),
    )
    open_on_trio = partial(_open_on_trio, require_directory(directory, "member"), settings)
    try:
        async with open_from_any_loop(open_on_trio) as node:
            try:
                yield node
            finally:
                save_snapshots(node)
    except BaseExceptionGroup as group:
        if group.split(KeyboardInterrupt)[1] is None:  # Ctrl-C strikes in whichever task is running.
            raise KeyboardInterrupt from None
        raise


def open_from_any_loop[Result](
    open_on_trio: Callable[[MakeCalls], AbstractAsyncContextManager[Result]],
) -> AbstractAsyncContextManager[Result]:
    """Adapt a trio context manager to the caller's event loop. Under asyncio, it runs in a private thread."""
    if trio.lowlevel.in_trio_task():
        return open_on_trio(Calls)
    from mesh.node.asyncio_bridge import open_in_thread  # noqa: PLC0415

    return open_in_thread(open_on_trio)


async def _import_handed_over(host: IndexHost) -> None:
    """Import the key entries that the member's approval left in the directory."""
    for path in sorted(host.identity.directory.glob(f"*{ENTRIES_SUFFIX}")):
        await import_entries_file(host, path)
        path.unlink()


@asynccontextmanager
async def _open_on_trio(path: Path, settings: NetworkSettings, make_calls: MakeCalls) -> AsyncIterator[Node]:
    identity = load_identity(path)
    failure: BaseException | None = None
    with lock_directory(path):
        create = partial(IndexHost, identity, make_calls=make_calls)
        opened = open_host(identity, create, program=CHECKPOINT_FORMAT, runtime=SYSTEM_RUNTIME, progress=None)
        async with opened as running, trio.open_nursery() as nursery:
            running.tasks = nursery
            try:
                await _import_handed_over(running)
                nursery.start_soon(running.appender.run)
                running.network = Network(running, settings, partial(LOGGER.warning, "%s"), errors=running.errors)
                yield Node(running, await nursery.start(running.network.run))
                await running.calls.close()
                await linger(running)
            except (Exception, KeyboardInterrupt, SystemExit) as error:  # noqa: BLE001
                failure = error  # Raised below, where no nursery wraps it in a group.
            finally:
                await running.calls.close()
                running.confirmations.save()
                nursery.cancel_scope.cancel()
    if failure is not None:
        raise failure
