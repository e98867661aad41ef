"""Connection handling shared by the HTTP servers: error isolation, a connection limit and a body size limit."""

from collections.abc import Callable
from contextlib import nullcontext

import trio

from mesh.shell.net.connection import ConnectionGuard
from mesh.web.connection_limit import ConnectionLimit
from mesh.web.http import Handler, Reserve, Response, reserve_nothing, serve_connection


async def serve_client(
    stream: trio.abc.Stream,
    handle: Handler,
    refuse: Callable[[int, str], Response],
    *,
    body_bytes_max: int,
    limit: ConnectionLimit | None = None,
    reserve: Reserve = reserve_nothing,
) -> None:
    """Serve an accepted connection and close it. Only cancellation and storage errors propagate to the caller.

    The connection occupies a slot of `limit`, if given. See :func:`serve_connection` for the other arguments; servers
    that switch protocols or authenticate the stream call that function directly.
    """
    with ConnectionGuard():
        async with stream:
            with nullcontext() if limit is None else limit.slot() as slot:
                await serve_connection(
                    stream, handle, refuse, body_bytes_max=body_bytes_max, reserve=reserve, slot=slot
                )
