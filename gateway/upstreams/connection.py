"""A kept connection to a web address. Requests go one after the other; whoever opens it says what an answer means."""

from __future__ import annotations

import ssl
from contextlib import suppress
from typing import Final

import h11
import trio

from gateway.upstreams.addresses import WebAddress
from mesh.core.codec import TooLarge
from mesh.limits import HANDSHAKE_S_MAX
from mesh.web.http import BadHttp, Request, Response, exchange

_CLOSE_S: Final = 1.0
_UNKNOWN_AUTHORITY: Final = frozenset({2, 18, 19, 20, 21})
_NOT_YET_VALID: Final = 9
"""Codes of OpenSSL for certificates."""
CONNECTION_ERRORS: Final = (OSError, trio.BrokenResourceError, trio.ClosedResourceError, BadHttp, TooLarge)
"""What :class:`KeepAliveConnection` raises where the network or the other end fails, besides `trio.TooSlowError`."""


class KeepAliveConnection:
    """One address. TLS trusts the authorities that this machine trusts, whichever they are."""

    def __init__(self, address: WebAddress) -> None:
        self._address = address
        self._tls = ssl.create_default_context() if address.is_tls else None
        self._stream: trio.abc.Stream | None = None
        self._connection = h11.Connection(h11.CLIENT)

    @property
    def is_open(self) -> bool:
        """Whether a connection is kept. The other end may have ended it long ago."""
        return self._stream is not None

    async def exchange(self, request: Request, *, body_bytes_max: int) -> Response:
        """Send one request and read its answer; opens the connection where none is kept."""
        done = False
        try:
            stream = self._stream or await self.open()
            response = await exchange(
                stream,
                self._connection,
                request,
                host=self._address.authority,
                body_bytes_max=body_bytes_max,
            )
            done = self._connection.our_state is h11.DONE and self._connection.their_state is h11.DONE
        finally:
            if not done:
                await self.close()
        if done:
            self._connection.start_next_cycle()
        return response

    async def open(self) -> trio.abc.Stream:
        """Connect anew. What this raises says that nothing was sent."""
        try:
            with trio.fail_after(HANDSHAKE_S_MAX):
                stream: trio.abc.Stream = await trio.open_tcp_stream(self._address.host, self._address.port)
                self._stream = stream  # closed with the rest if its handshake fails
                if self._tls is not None:
                    host = self._address.host
                    stream = trio.SSLStream(stream, self._tls, server_hostname=host, https_compatible=True)
                    self._stream = stream
                    await stream.do_handshake()
        except BaseException:
            await self.close()
            raise
        self._connection = h11.Connection(h11.CLIENT)
        return stream

    async def close(self) -> None:
        """Let go of the connection, politely if that is quick."""
        stream, self._stream = self._stream, None
        if stream is not None:
            with trio.move_on_after(_CLOSE_S, shield=True), suppress(trio.BrokenResourceError):
                await stream.aclose()


def describe_connection_error(error: BaseException) -> str:
    """Why a line broke, in words."""
    cause = error.__cause__
    while isinstance(cause, BaseExceptionGroup):  # one for each address of the host
        cause = cause.exceptions[0]
    match error:
        case trio.BrokenResourceError() if isinstance(cause, ssl.SSLCertVerificationError):
            return _describe_certificate_error(cause)
        case trio.BrokenResourceError() if isinstance(cause, ssl.SSLError):
            return f"it does not speak TLS as it should ({cause.reason or cause})"
        case OSError(strerror=str(text)):
            return text
        case OSError() if isinstance(cause, OSError) and cause.strerror:
            return cause.strerror
        case BadHttp() | TooLarge() | OSError():
            return str(error)
        case _:
            return "it broke off"


def _describe_certificate_error(error: ssl.SSLCertVerificationError) -> str:
    what = f"its certificate is not accepted here ({error.verify_message})"
    if error.verify_code == _NOT_YET_VALID:
        return f"{what}; look at this device's clock"
    if error.verify_code in _UNKNOWN_AUTHORITY:
        return (
            f"{what}. Is the package ca-certificates installed? If the certificate is your own, put its authority's "
            f"into /usr/local/share/ca-certificates, run update-ca-certificates, and start this program again"
        )
    return what
