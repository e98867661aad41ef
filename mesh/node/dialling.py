"""`Node.sync`: connect to one peer, pass a barrier, flush both disks and disconnect."""

from collections.abc import Callable
from contextlib import suppress
from typing import Final

import trio

from mesh.errors import LocalError, PeerError
from mesh.node.host import IndexHost
from mesh.node.syncing import wait_readable
from mesh.replication.barrier import POLL_S, Barrier
from mesh.replication.close_reasons import REPLACED, Cause
from mesh.replication.flush import request_flush
from mesh.shell.net.causes import describe_dial_error
from mesh.shell.net.link import Link
from mesh.shell.net.network import Endpoint, LinkInterrupted

STALL_S: Final = 60.0
_PORT_MAX: Final = 65_535
_ATTEMPTS_MAX: Final = 5
_ROUTINE_CAUSES: Final = REPLACED | {Cause.SYNC_ENDED, Cause.ROTATED}


def parse_endpoint(address: object, *, lowest_port: int) -> Endpoint:
    match address:
        case (str(host), int(port)) if host and lowest_port <= port <= _PORT_MAX:
            return Endpoint(host, port)
        case _:
            raise ValueError(f"{address!r} is not a (host, port) tuple with an int from {lowest_port} to {_PORT_MAX}")


async def sync(host: IndexHost, endpoint: Endpoint) -> str:
    """See `Node.sync`."""
    try:
        async with host.sync_locks.setdefault(endpoint, trio.Lock()):
            for _ in range(_ATTEMPTS_MAX - 1):
                with suppress(LinkInterrupted):
                    return await _connect_and_sync(host, endpoint)
            return await _connect_and_sync(host, endpoint)
    except (OSError, UnicodeError, trio.TooSlowError) as error:
        raise PeerError(f"cannot reach {endpoint}: {describe_dial_error(error)}") from error
    except PeerError as error:
        if host.is_revoked:
            raise LocalError(f"{host.certificate.name} was revoked, so it cannot sync; enrol a new member") from None
        raise PeerError(f"cannot sync with {endpoint}: {error}") from error


async def _connect_and_sync(host: IndexHost, endpoint: Endpoint) -> str:
    async with host.network.connect(endpoint) as link:
        barrier = await pass_barrier(host, link)
        await host.make_durable(hurry=True)
        await _flush_peer(host, link)
    await wait_readable(host)
    for usage in host.node.quotas.limited():
        if barrier.quarantine_differs and usage.is_exceeded and usage.device.serial not in host.node.revocations:
            raise PeerError(
                f"{usage.device.name} is over its quota, so some of its entries cannot be transferred. The rest is in "
                "sync. Revoke that member, and pass the entries to trust as keep"
            )
    return link.peer.name


async def pass_barrier(host: IndexHost, link: Link) -> Barrier:
    """Exchange the entries that both ends have now. Raise `PeerError` if the link closes or stalls."""
    await _poll(host, link, lambda: link.number in host.node.links)
    barrier = Barrier(host.node.waits.surveyor, link.number, trio.current_time())
    await _poll(host, link, lambda: barrier.poll(trio.current_time()), lambda: barrier.progress(trio.current_time()))
    return barrier


async def _flush_peer(host: IndexHost, link: Link) -> None:
    _require_open(link)
    surveyor = host.node.waits.surveyor
    peer = surveyor.links[link.number]
    peer.flush_requests += 1
    number = peer.flush_requests
    surveyor.send(link.number, request_flush(number))
    await _poll(host, link, lambda: peer.flushes_confirmed >= number)


async def _poll(
    host: IndexHost, link: Link, is_done: Callable[[], bool], progress: Callable[[], object] = lambda: None
) -> None:
    while True:
        before = progress()
        with trio.move_on_after(STALL_S):
            while not is_done():
                _require_open(link)
                host.tick_if_due()
                await trio.sleep(POLL_S)
            return
        if progress() == before:
            raise PeerError(f"{link.peer.name} is connected, but the transfer has stalled for {STALL_S:g} seconds")


def _require_open(link: Link) -> None:
    if link.closing is not None:
        failure = LinkInterrupted if link.closing.cause in _ROUTINE_CAUSES else PeerError
        raise failure(link.closing.describe())
