"""Finds and authenticates the server that issued a join code."""

import ssl
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from dataclasses import dataclass
from typing import Final

import trio

from mesh.core.join_code import BadCode, JoinCode, welcome_pin
from mesh.errors import PeerError, TapmeshError
from mesh.limits import HANDSHAKE_S_MAX
from mesh.shell.join.discovery import discover_servers
from mesh.shell.join.stream import ConnectionLost, JoinStream
from mesh.shell.net.network import Endpoint

SEARCH_S: Final = 20.0
"""Timeout for discovering the server."""


class WrongServer(PeerError):
    """The server did not issue this code; nothing was sent to it."""


@dataclass(frozen=True, slots=True)
class JoinClient[Result]:
    """Runs an application's `exchange`, but only with a server whose certificate matches the code's pin."""

    code: JoinCode
    context: ssl.SSLContext
    exchange: Callable[[JoinStream], Awaitable[Result]]
    on_contact: Callable[[Endpoint], None]

    async def run(self, at: Endpoint | None, interface: str | None) -> Result | None:
        """Join the server `at`, or one found by mDNS. Return None if no server was reached."""
        if at is not None:
            return await self._try_endpoint(at)
        async with discover_servers(interface) as announced:
            try:
                return await self._search(announced)
            except TapmeshError as error:
                failure = error  # Raised below, where no nursery wraps it in a group.
        raise failure

    async def _search(self, announced: trio.MemoryReceiveChannel[list[Endpoint]]) -> Result | None:
        failure: PeerError | None = None
        deadline = trio.current_time() + SEARCH_S
        while True:
            with trio.move_on_at(deadline) as search:
                endpoints = await announced.receive()
            if search.cancelled_caught:
                break
            for endpoint in endpoints:
                try:
                    if (result := await self._try_endpoint(endpoint)) is not None:
                        return result
                except WrongServer as error:
                    failure = failure or error  # A lost connection may have been to the right server.
                except ConnectionLost as error:
                    failure = error
        if failure is not None:
            raise failure
        return None

    async def _try_endpoint(self, endpoint: Endpoint) -> Result | None:
        self.on_contact(endpoint)
        try:
            with trio.fail_after(HANDSHAKE_S_MAX):
                connection = await trio.open_tcp_stream(endpoint.host, endpoint.port)
        except OSError, trio.TooSlowError:
            return None
        async with aclosing(JoinStream(trio.SSLStream(connection, self.context))) as stream:
            await stream.handshake()
            if await trio.to_thread.run_sync(welcome_pin, stream.certificate) != self.code.pin:
                raise WrongServer(f"the server at {endpoint} did not issue this code")
            if stream.protocol is None:
                raise BadCode(
                    "this code is for another kind of application, or its issuer needs an update. Nothing was "
                    "sent, and it is still valid"
                )
            return await self.exchange(stream)
