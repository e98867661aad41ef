"""Accepts join connections, and limits the guessing of codes."""

import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

import trio

from mesh import limits
from mesh.core.join_guard import GuardAction, JoinGuard
from mesh.core.join_messages import parse_secret
from mesh.errors import LocalError, PeerError, StorageError
from mesh.shell.join.stream import JoinStream
from mesh.shell.net.connection import ConnectionGuard

type Exchange = Callable[[JoinStream, bytes, str], Awaitable[None]]
"""An application's part of a connection, given the client's unchecked secret and its address."""


class TooManyWrongCodes(LocalError):
    """The server stops because of a suspected brute-force attack."""


@dataclass(frozen=True, slots=True)
class JoinAcceptor:
    """The part of a join server that every application shares. `emit` takes an event's name, text and fields."""

    context: ssl.SSLContext
    emit: Callable[..., None]
    guard: JoinGuard = field(default_factory=JoinGuard)

    async def serve(self, listeners: list[trio.SocketListener], exchange: Exchange) -> None:
        """Serve until cancelled. Only `StorageError` and `TooManyWrongCodes` escape from a connection."""

        async def accept(stream: trio.SocketStream) -> None:
            with ConnectionGuard(
                lambda text: self.emit("note", text, text=text), propagate=(StorageError, TooManyWrongCodes)
            ):
                await self._serve_connection(stream, exchange)

        await trio.serve_listeners(accept, listeners)

    async def _serve_connection(self, stream: trio.SocketStream, exchange: Exchange) -> None:
        address: str = stream.socket.getpeername()[0]
        if not self.guard.admit(address):
            return
        connection = JoinStream(trio.SSLStream(stream, self.context, server_side=True))
        try:
            await connection.open()
            secret = parse_secret(await connection.receive(bytes_max=limits.JOIN_ASK_BYTES_MAX))
            await exchange(connection, secret, address)
        except PeerError as error:
            self.emit("failed", f"a join attempt from {address} failed: {error}", address=address, reason=str(error))
        finally:
            self.guard.leave(address)
            await connection.aclose()

    async def penalise_wrong_code(self, address: str) -> None:
        """Count a wrong code, and delay its refusal."""
        verdict = self.guard.wrong_code(address)
        text = f"WRONG CODE from {address}, {self.guard.wrong} so far: {verdict.value}"
        self.emit("wrong_code", text, address=address, wrong=self.guard.wrong, verdict=verdict.name)
        if verdict is GuardAction.CLOSE:
            raise TooManyWrongCodes(
                f"somebody on this network is guessing codes: {self.guard.wrong} wrong codes. No guess succeeded. "
                "Join the remaining devices on another network, or enrol them by file"
            )
        await trio.sleep(limits.JOIN_WRONG_CODE_PAUSE_S)
