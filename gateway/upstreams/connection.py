"""A persistent HTTP/1.1 client connection, and readable descriptions of its errors."""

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
"""OpenSSL certificate verification codes (X509_V_ERR_*)."""
CONNECTION_ERRORS: Final = (OSError, trio.BrokenResourceError, trio.ClosedResourceError, BadHttp, TooLarge)
"""The network and protocol errors of :class:`KeepAliveConnection`. Timeouts raise `trio.TooSlowError`."""


class KeepAliveConnection:
    """A connection to one address, for one request at a time. TLS uses the system's trust store."""

    def __init__(self, address: WebAddress) -> None:
        self._address = address
        self._tls = ssl.create_default_context() if address.is_tls else None
        self._stream: trio.abc.Stream | None = None
        self._connection = h11.Connection(h11.CLIENT)

    @property
    def is_open(self) -> bool:
        """True if the connection is open on this side. The server may have closed it already."""
        return self._stream is not None

    async def exchange(self, request: Request, *, body_bytes_max: int) -> Response:
        """Send a request and return its response, connecting first if necessary."""
        is_reusable = False
        try:
            stream = self._stream or await self.open()
            response = await exchange(
                stream, self._connection, request, host=self._address.authority, body_bytes_max=body_bytes_max
            )
            is_reusable = self._connection.our_state is h11.DONE and self._connection.their_state is h11.DONE
        finally:
            if not is_reusable:
                await self.close()
        if is_reusable:
            self._connection.start_next_cycle()
        return response

    async def open(self) -> trio.abc.Stream:
        """Open a new connection. If this raises, no request was sent."""
        try:
            with trio.fail_after(HANDSHAKE_S_MAX):
                stream: trio.abc.Stream = await trio.open_tcp_stream(self._address.host, self._address.port)
                self._stream = stream  # Lets `close` clean up after a failed handshake.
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
        """Close the connection, waiting at most `_CLOSE_S` for a graceful shutdown."""
        stream, self._stream = self._stream, None
        if stream is not None:
            with trio.move_on_after(_CLOSE_S, shield=True), suppress(trio.BrokenResourceError):
                await stream.aclose()


def describe_connection_error(error: BaseException) -> str:
    cause = error.__cause__
    while isinstance(cause, BaseExceptionGroup):  # The group has one error per IP address of the host.
        cause = cause.exceptions[0]
    match error:
        case trio.BrokenResourceError() if isinstance(cause, ssl.SSLCertVerificationError):
            return _describe_certificate_error(cause)
        case trio.BrokenResourceError() if isinstance(cause, ssl.SSLError):
            return f"TLS error ({cause.reason or cause})"
        case OSError(strerror=str(text)):
            return text
        case OSError() if isinstance(cause, OSError) and cause.strerror:
            return cause.strerror
        case BadHttp() | TooLarge() | OSError():
            return str(error)
        case _:
            return "the connection was lost"


def _describe_certificate_error(error: ssl.SSLCertVerificationError) -> str:
    problem = f"its certificate is not accepted here ({error.verify_message})"
    if error.verify_code == _NOT_YET_VALID:
        return f"{problem}; check this device's clock"
    if error.verify_code in _UNKNOWN_AUTHORITY:
        return (
            f"{problem}. Is the package ca-certificates installed? For a private CA, copy its certificate to "
            f"/usr/local/share/ca-certificates, run update-ca-certificates, and restart this program"
        )
    return problem
