"""A rate-limiting TCP proxy that models a slow uplink."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Final

import trio

from tests.support.processes.deployment import HOST

UPLINK_BYTES_S: Final = 125_000
"""1 Mbit/s."""


@contextmanager
def slow_line(service: int) -> Iterator[int]:
    """Yield a port that forwards to the port `service` at 1 Mbit/s."""

    async def pump(source: trio.SocketStream, sink: trio.SocketStream, rate: float) -> None:
        async for data in source:
            await trio.sleep(len(data) / rate)
            await sink.send_all(data)

    async def through(gateway: trio.SocketStream) -> None:
        with suppress(OSError):
            async with await trio.open_tcp_stream(HOST, service) as upstream:
                with suppress(trio.BrokenResourceError, trio.ClosedResourceError, BaseExceptionGroup):
                    async with trio.open_nursery() as nursery:
                        nursery.start_soon(pump, gateway, upstream, UPLINK_BYTES_S)
                        await pump(upstream, gateway, 100 * UPLINK_BYTES_S)
                        nursery.cancel_scope.cancel()

    async def serve() -> None:
        async with trio.open_nursery() as nursery:
            (listener,) = await nursery.start(partial(trio.serve_tcp, host=HOST), through, 0)
            port.append(listener.socket.getsockname()[1])
            token.append(trio.lowlevel.current_trio_token())
            scope.append(nursery.cancel_scope)
            ready.set()

    port: list[int] = []
    token: list[trio.lowlevel.TrioToken] = []
    scope: list[trio.CancelScope] = []
    ready = threading.Event()
    line = threading.Thread(target=trio.run, args=(serve,), daemon=True)
    line.start()
    ready.wait()
    yield port[0]
    token[0].run_sync_soon(scope[0].cancel)
    line.join()
