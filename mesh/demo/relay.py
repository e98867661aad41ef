"""TCP relays on loopback, which stand in for the networks that a demo cuts or walks between."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

import trio

from mesh.demo.event import LOOPBACK

StreamHandler = Callable[[trio.SocketStream], Awaitable[None]]


class Route:
    """A switchable path to a loopback port. While there is none, new connections wait up to `wait_s` for one."""

    def __init__(self, wait_s: float = 0.0) -> None:
        self.port: int | None = None
        self._wait_s = wait_s
        self._switched = trio.Event()
        self._connections: set[trio.CancelScope] = set()

    def switch_to(self, port: int | None) -> None:
        """Send new connections to `port`, and close those to any other."""
        if port == self.port:
            return
        self.port = port
        for scope in self._connections:
            scope.cancel()
        self._switched.set()
        self._switched = trio.Event()

    async def connect(self, talk: StreamHandler) -> None:
        """Call `talk` with a new connection. Return early if there is none, it breaks or the route is switched."""
        with trio.move_on_after(self._wait_s):
            while self.port is None:
                await self._switched.wait()
        if self.port is None:
            return
        with trio.CancelScope() as scope, suppress(OSError, trio.BrokenResourceError):
            self._connections.add(scope)
            try:
                async with await trio.open_tcp_stream(LOOPBACK, self.port) as upstream:
                    await talk(upstream)
            finally:
                self._connections.remove(scope)

    async def forward(self, client: trio.SocketStream) -> None:
        await self.connect(partial(splice, client))


async def listen(nursery: trio.Nursery, handler: StreamHandler, host: str = LOOPBACK) -> int:
    """Serve connections until the nursery is cancelled, and return the free port that was chosen."""
    listeners = await nursery.start(partial(trio.serve_tcp, handler, 0, host=host))
    port: int = listeners[0].socket.getsockname()[1]
    return port


async def splice(first: trio.SocketStream, second: trio.SocketStream) -> None:
    """Copy bytes both ways until either side closes."""

    async def copy(source: trio.SocketStream, sink: trio.SocketStream) -> None:
        with suppress(trio.BrokenResourceError):
            async for data in source:
                await sink.send_all(data)
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(copy, first, second)
        nursery.start_soon(copy, second, first)
