"""The transport of the join protocol: length-prefixed messages with timeouts, over TLS 1.3.

Only the server has a certificate. The client checks it against the pin in its code before sending anything. Sessions
are never resumed.
"""

import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import trio

from mesh.core.join_messages import BadJoinMessage
from mesh.errors import LocalError, PeerError
from mesh.limits import HANDSHAKE_S_MAX, JOIN_STEP_S_MAX, KEY_FILE_BYTES_MAX
from mesh.shell.join.welcome import WELCOME_FILE, WELCOME_KEY_FILE
from mesh.shell.system.files import read_private_file
from mesh.shell.system.pem import load_cert_chain

STORE_S_MAX: Final = 600.0
_STORED: Final = b"stored"
_LENGTH_BYTES: Final = 4
_READ_BYTES: Final = 64 * 1024


class ConnectionLost(PeerError):
    """The connection ended or stalled. Repeating the command resumes the join."""


class JoinStream:
    """Either end of a join connection. Every failure raises :class:`ConnectionLost`."""

    def __init__(self, stream: trio.SSLStream[trio.SocketStream]) -> None:
        self._stream = stream

    async def open(self) -> None:
        """Perform the TLS handshake, and require a common application protocol."""
        await self.handshake()
        if self.protocol is None:
            raise ConnectionLost("the peer does not speak the join protocol")

    async def handshake(self) -> None:
        try:
            with trio.fail_after(HANDSHAKE_S_MAX):
                await self._stream.do_handshake()
        except (trio.BrokenResourceError, trio.ClosedResourceError, trio.TooSlowError) as error:
            raise ConnectionLost("the TLS handshake failed") from error

    @property
    def protocol(self) -> str | None:
        """The application protocol that both ends agreed on (ALPN), if any."""
        protocol: str | None = self._stream.selected_alpn_protocol()
        return protocol

    @property
    def certificate(self) -> bytes:
        """The peer's DER certificate, or b"" if it presented none."""
        return self._stream.getpeercert(binary_form=True) or b""

    async def send(self, message: bytes, *, timeout_s: float = JOIN_STEP_S_MAX) -> None:
        try:
            with trio.fail_after(timeout_s):
                await self._stream.send_all(len(message).to_bytes(_LENGTH_BYTES, "big") + message)
        except (trio.BrokenResourceError, trio.ClosedResourceError, trio.TooSlowError) as error:
            raise ConnectionLost("the connection was lost") from error

    async def receive(self, *, bytes_max: int, timeout_s: float = JOIN_STEP_S_MAX) -> bytes:
        """Receive one message. `timeout_s` applies to each read, not to the whole message."""
        length = int.from_bytes(await self._receive_exactly(_LENGTH_BYTES, timeout_s), "big")
        if not 0 < length <= bytes_max:
            raise ConnectionLost(f"a message has {length} bytes; expected 1 to {bytes_max}")
        return await self._receive_exactly(length, timeout_s)

    async def aclose(self) -> None:
        """Close without waiting for the other end."""
        with trio.CancelScope(shield=True):
            await trio.aclose_forcefully(self._stream)

    async def _receive_exactly(self, count: int, timeout_s: float) -> bytes:
        data = bytearray()
        try:
            while len(data) < count:
                with trio.fail_after(timeout_s):
                    chunk = await self._stream.receive_some(min(_READ_BYTES, count - len(data)))
                if not chunk:
                    raise ConnectionLost("the connection ended before the exchange was complete")
                data += chunk
        except (trio.BrokenResourceError, trio.ClosedResourceError, trio.TooSlowError) as error:
            raise ConnectionLost("the connection was lost") from error
        return bytes(data)


async def send_confirmation(stream: JoinStream) -> None:
    await stream.send(_STORED)


async def receive_confirmation(stream: JoinStream) -> None:
    if await stream.receive(bytes_max=len(_STORED), timeout_s=STORE_S_MAX) != _STORED:
        raise BadJoinMessage("expected the confirmation that everything was stored")


def server_context(directory: Path, protocols: Sequence[str]) -> ssl.SSLContext:
    certificate_path = directory / WELCOME_FILE
    key_path = directory / WELCOME_KEY_FILE
    read_private_file(key_path, bytes_max=KEY_FILE_BYTES_MAX, meaning="the join server's key")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.num_tickets = 0
    try:
        load_cert_chain(context, certificate_path, key_path)
    except (ssl.SSLError, OSError) as error:
        raise LocalError(f"{certificate_path} and {key_path} do not match ({error}): restore them") from error
    return _configure(context, protocols)


def client_context(protocols: Sequence[str]) -> ssl.SSLContext:
    """Return a client context without certificate verification. The caller must check the pin."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return _configure(context, protocols)


def _configure(context: ssl.SSLContext, protocols: Sequence[str]) -> ssl.SSLContext:
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.set_alpn_protocols(protocols)
    return context
