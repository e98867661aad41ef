"""The TLS stream of a link.

A busy reader wakes for every sale in the venue, and `trio.SSLStream` takes twice the CPU time for each. It pays for
renegotiation and for half-closed connections. Links use TLS 1.3 and end with their own `Bye`, so after the handshake a
read never has to write, and a write never has to read.
"""

import ssl
from typing import Final

import trio

from mesh.shell.system.sockets import receive_ready

_RECORD_BYTES_MAX: Final = 16 * 1024
_RECEIVE_BYTES_MIN: Final = 8 * 1024
_RECEIVE_BYTES_MAX: Final = 256 * 1024


class TlsStream(trio.abc.Stream):
    """TLS 1.3 over TCP. Call :meth:`do_handshake` first. Then one task may receive while another sends.

    Like `trio.SSLStream`, it raises `BrokenResourceError` from the `SSLError` or `OSError` that caused it. An end of
    file without a `close_notify` is such an error.
    """

    def __init__(self, transport_stream: trio.SocketStream, context: ssl.SSLContext, *, server_side: bool) -> None:
        self.transport_stream, self.server_side = transport_stream, server_side
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=server_side)
        self.getpeercert, self.selected_alpn_protocol = self._tls.getpeercert, self._tls.selected_alpn_protocol
        self._receive_bytes = _RECEIVE_BYTES_MIN
        self._read_error: ssl.SSLError | None = None
        self._is_finished = False
        self._is_sending = False

    async def do_handshake(self) -> None:
        while True:
            try:
                self._tls.do_handshake()
            except ssl.SSLWantReadError:
                await self._flush()
                await self._fill()
            except ssl.SSLError as error:
                raise trio.BrokenResourceError from error
            else:
                return await self._flush()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Return the data of all complete records, up to `max_bytes`, or nothing after the peer's `close_notify`."""
        if self._has_input():
            await trio.lowlevel.checkpoint()
        else:
            await self._fill()
        while not (data := self._decrypt(max_bytes or _RECEIVE_BYTES_MAX)) and not self._is_finished:
            await self._fill()
        if not data and self._read_error is not None:
            raise trio.BrokenResourceError from self._read_error
        return data

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        if self._is_sending:
            raise trio.BrokenResourceError("an earlier write has failed or has not finished")
        try:
            self._tls.write(data)
        except ssl.SSLError as error:
            raise trio.BrokenResourceError from error
        await self._flush()

    async def wait_send_all_might_not_block(self) -> None:
        await self.transport_stream.wait_send_all_might_not_block()

    async def aclose(self) -> None:
        await self.transport_stream.aclose()

    def _has_input(self) -> bool:
        return bool(self._is_finished or self._incoming.pending or self._incoming.eof or self._tls.pending())

    def _decrypt(self, max_bytes: int) -> bytes:
        """Decrypt what has arrived. An error is kept until the data before it has been returned."""
        parts = []
        while max_bytes and not self._is_finished and self._has_input():
            try:
                part = self._tls.read(min(max_bytes, _RECORD_BYTES_MAX))
            except ssl.SSLWantReadError:
                break
            except ssl.SSLError as error:
                part, self._read_error = b"", error
            parts.append(part)
            max_bytes -= len(part)
            self._is_finished = not part
        return b"".join(parts)

    async def _fill(self) -> None:
        """Wait before reading, because on a link that keeps up there is never anything to read at first."""
        socket = self.transport_stream.socket
        if socket.fileno() == -1:
            raise trio.ClosedResourceError("the stream is closed")
        await trio.lowlevel.wait_readable(socket)
        if socket.fileno() == -1:
            raise trio.ClosedResourceError("another task closed the stream")
        try:
            data = await receive_ready(socket, self._receive_bytes)
        except BlockingIOError:
            return
        except OSError as error:
            raise trio.BrokenResourceError(f"socket connection broken: {error}") from error
        if data:
            self._incoming.write(data)
        else:
            self._incoming.write_eof()
        self._receive_bytes = min(max(_RECEIVE_BYTES_MIN, 4 * len(data)), _RECEIVE_BYTES_MAX)

    async def _flush(self) -> None:
        # Stays set if the write is interrupted: the peer could not decrypt anything after a partial record.
        self._is_sending = True
        await self.transport_stream.send_all(self._outgoing.read())
        self._is_sending = False


class TlsListener(trio.abc.Listener[TlsStream]):
    """Accepts connections without doing their handshakes."""

    def __init__(self, listener: trio.abc.Listener[trio.SocketStream], context: ssl.SSLContext) -> None:
        self._listener, self._context = listener, context

    async def accept(self) -> TlsStream:
        return TlsStream(await self._listener.accept(), self._context, server_side=True)

    async def aclose(self) -> None:
        await self._listener.aclose()
