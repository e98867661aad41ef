"""Minimal HTTP and WebSocket clients on trio, which can also send requests that a browser would not."""

import json
from dataclasses import dataclass
from typing import Any, Self

import h11
import trio
from wsproto import ConnectionType, WSConnection
from wsproto.events import AcceptConnection, CloseConnection, Event, RejectConnection, Request, TextMessage


async def ask(port: int, method: str, target: str, headers: dict[str, str], body: bytes = b"") -> tuple[int, bytes]:
    """Send one request on a new connection and return (status, body)."""
    http = h11.Connection(h11.CLIENT)
    async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
        request = h11.Request(method=method, target=target, headers=list(headers.items()))
        await stream.send_all(http.send(request) + http.send(h11.Data(data=body)) + http.send(h11.EndOfMessage()))
        status, received = 0, b""
        while True:
            event = http.next_event()
            match event:
                case h11.NEED_DATA:
                    http.receive_data(bytes(await stream.receive_some(4096)))
                case h11.Response(status_code=code):
                    status = code
                case h11.Data(data=data):
                    received += data
                case _:
                    return status, received


@dataclass
class Socket:
    """A WebSocket client. `closed` is the close code, and `refused` the HTTP status of a rejected handshake."""

    stream: trio.SocketStream
    socket: WSConnection
    refused: int | None = None
    closed: int | None = None

    @classmethod
    async def open(cls, port: int, key: str, *, host: str | None = None, origin: str | None = None) -> Self:
        host = host or f"127.0.0.1:{port}"
        stream = await trio.open_tcp_stream("127.0.0.1", port)
        opened = cls(stream, WSConnection(ConnectionType.CLIENT))
        headers = [(b"Origin", (origin or f"http://{host}").encode())]
        await opened.send(Request(host=host, target=f"/live?{key}", extra_headers=headers))
        answer = await opened.next()
        if isinstance(answer, RejectConnection):
            opened.refused = answer.status_code
        else:
            assert isinstance(answer, AcceptConnection)
        return opened

    async def send(self, event: Event) -> None:
        await self.stream.send_all(self.socket.send(event))

    async def say(self, text: str) -> None:
        await self.send(TextMessage(text))

    async def next(self) -> Event:
        while True:
            for event in self.socket.events():
                if isinstance(event, CloseConnection):
                    self.closed = event.code
                return event
            self.socket.receive_data(bytes(await self.stream.receive_some(4096)) or None)

    async def state(self) -> dict[str, Any]:
        """Receive and acknowledge the next screen state."""
        text = ""
        while True:
            event = await self.next()
            assert isinstance(event, TextMessage), event
            text += event.data
            if event.message_finished:
                state: dict[str, Any] = json.loads(text)
                await self.say(f"taken {state['number']}")
                return state

    async def end(self) -> int | None:
        """Wait for the reader to close the socket, and return the close code."""
        while self.closed is None:
            await self.next()
        return self.closed
