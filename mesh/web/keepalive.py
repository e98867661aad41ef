"""Interim `102 Processing` responses, by which a client tells a busy server from a dead connection.

Unlike TCP keepalives, they pass through proxies and load balancers. Only clients that ask for them get them.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

import h11
import trio

from mesh.limits import HTTP_SILENCE_S_MAX, KEEPALIVE_S

KEEPALIVE_PREFERENCE: Final = "processing"
"""The value of the headers Prefer and Preference-Applied (RFC 7240)."""


def wants_keepalives(head: h11.Request) -> bool:
    """HTTP/1.0 has no interim responses, and a request with Expect is waiting for a different one."""
    headers = dict(head.headers)
    is_requested = headers.get(b"prefer") == KEEPALIVE_PREFERENCE.encode()
    return is_requested and head.http_version == b"1.1" and b"expect" not in headers


async def send_keepalives(stream: trio.abc.SendStream) -> None:
    """Send until cancelled. A lost connection raises nothing, so that the request's handler can finish."""
    with suppress(trio.BrokenResourceError, trio.TooSlowError):
        while True:
            await trio.sleep(KEEPALIVE_S)
            with trio.fail_after(HTTP_SILENCE_S_MAX, shield=True):  # A cancelled write would break a TLS stream.
                await stream.send_all(b"HTTP/1.1 102 Processing\r\n\r\n")


async def run_with_background[Result](
    work: Callable[[], Awaitable[Result]], background: Callable[[], Awaitable[None]]
) -> Result:
    """Run `background` until `work` ends. An error of `work` is raised without an exception group."""
    async with trio.open_nursery() as nursery:
        nursery.start_soon(background)
        try:
            return await work()
        except Exception as error:  # noqa: BLE001  (raised below)
            failure = error
        finally:
            nursery.cancel_scope.cancel()
    try:
        raise failure
    finally:
        del failure  # A reference cycle would keep the request's body in memory.
