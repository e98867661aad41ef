"""Inbound connections: rate limits that keep a flood from delaying taps, the default port, and IPv6."""

import errno
import math
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

import trio

from mesh.advice import Advice
from mesh.limits import ACCEPT_PAUSE_S, HANDSHAKE_PAUSE_S, HANDSHAKES_MAX
from mesh.shell.net.interfaces import ADDRESS_POLL_S, own_addresses
from mesh.shell.net.transport import BoundListeners, LinkTransport

DEFAULT_PORTS: Final = range(7420, 7440)
"""Apart from 7400, which operators pass to --listen, and from the ports of the other programs."""


class HandshakeLimiter:
    """Bounds on the number and rate of inbound handshakes, each represented by its cancel scope."""

    def __init__(self) -> None:
        self._pending: deque[trio.CancelScope] = deque()
        self._lock = trio.Lock()
        self._next_at = -math.inf

    def __len__(self) -> int:
        return len(self._pending)

    def add(self, scope: trio.CancelScope) -> bool:
        """Register a handshake, and return True if the oldest was cancelled to make room.

        An honest handshake takes milliseconds, so it is never the oldest.
        """
        self._pending.append(scope)
        if is_full := len(self._pending) > HANDSHAKES_MAX:
            self._pending.popleft().cancel()
        return is_full

    def discard(self, scope: trio.CancelScope) -> None:
        if scope in self._pending:
            self._pending.remove(scope)

    async def wait_turn(self) -> None:
        async with self._lock:
            await trio.sleep_until(self._next_at)
            self._next_at = trio.current_time() + HANDSHAKE_PAUSE_S


class RateLimitedListener(trio.abc.Listener[trio.abc.Stream]):
    """A listener that accepts at most one connection per `ACCEPT_PAUSE_S`."""

    def __init__(self, listener: trio.abc.Listener[trio.abc.Stream]) -> None:
        self._listener = listener
        self._next_at = -math.inf

    async def accept(self) -> trio.abc.Stream:
        await trio.sleep_until(self._next_at)
        stream = await self._listener.accept()
        self._next_at = trio.current_time() + ACCEPT_PAUSE_S
        return stream

    async def aclose(self) -> None:
        await self._listener.aclose()


async def accept_connections(
    handler: Callable[[trio.abc.Stream], Awaitable[object]], nursery: trio.Nursery, bound: BoundListeners
) -> None:
    """Accept until cancelled. Handlers run in `nursery`, so they outlive the listeners."""
    listeners = [RateLimitedListener(listener) for listener in bound.listeners]
    await trio.serve_listeners(handler, listeners, handler_nursery=nursery)


async def listen_on_stable_port(transport: LinkTransport, host: str, previous_port: int) -> BoundListeners:
    """Listen on the previous port if there is one, else on the first free default port, else on any.

    A rehearsal on loopback has no firewall to pass, and leaves the default ports to the machine's real programs.
    """
    for port in filter(None, (previous_port, *(() if host.startswith("127.") else DEFAULT_PORTS))):
        with suppress(OSError):
            bound = await transport.listen(host, port)
            if bound.is_pending:  # Reserve the port, or every program that waits for this address would choose it.
                reserved = await transport.listen("127.0.0.1", port)
                return BoundListeners([*bound.listeners, *reserved.listeners], port)
            return bound
    return await transport.listen(host, 0)


async def listen_ipv6(
    transport: LinkTransport, host: str, port: int, report: Callable[[str], None]
) -> BoundListeners | None:
    """Listen over IPv6 too, if possible: it keeps working when DHCP leases expire."""
    try:
        return await transport.listen(host, port)
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            report(
                f"IPv6 port {port} is in use by another program, so devices without an IPv4 address cannot reach this "
                f"one. {Advice.PORT_IN_USE.text()}"
            )
        return None


async def follow_link_local(
    transport: LinkTransport,
    interface: str,
    port: int,
    accept: Callable[[BoundListeners], Awaitable[None]],
    report: Callable[[str], None],
) -> None:
    """Listen on the link-local IPv6 address of `interface`, which may appear late or change with the adapter."""

    async def look_up() -> str | None:
        addresses = await trio.to_thread.run_sync(own_addresses, [interface])
        return next((str(own.ip) for own in addresses if own.ip.version == 6), None)

    host = await look_up()
    while True:
        async with trio.open_nursery() as nursery:
            if host is not None and (bound := await listen_ipv6(transport, host, port, report)):
                nursery.start_soon(accept, bound)
            previous = host
            while host == previous:
                await trio.sleep(ADDRESS_POLL_S)
                host = await look_up() or previous
            nursery.cancel_scope.cancel()
