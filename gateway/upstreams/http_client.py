"""The HTTP client for webhooks, the fiscal API and the settlement service: httpx2, with our limits and deadlines.

It uses httpx2's transport and not its `AsyncClient`, so there are no cookies, redirects, netrc, decompression or logged
URLs. Deadlines measure inactivity, because a large body can take minutes over a slow link.
"""

import math
import socket
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, suppress
from functools import partial
from typing import Any, Final

import httpcore2
import httpx2
import trio

from gateway.upstreams.http_errors import CONNECTION_LOST, TIMED_OUT, RequestFailed, as_tls_error, describe_cause
from gateway.upstreams.proxy import BadProxy, Proxy, is_local, select_proxy
from gateway.upstreams.resolver import FallbackResolver
from gateway.upstreams.watchdog import POLL_S, Watchdog, measure_progress, tcp_keepalive_options
from mesh.limits import HANDSHAKE_S_MAX, HTTP_REQUEST_S_MAX, HTTP_SILENCE_S_MAX
from mesh.shell.net.causes import root_cause
from mesh.shell.net.network import Endpoint
from mesh.shell.system.sockets import has_peer_hung_up, reset_on_close
from mesh.values import replace
from mesh.web.http import SEND_BYTES, Request, Response, extend_deadline
from mesh.web.keepalive import KEEPALIVE_PREFERENCE, run_with_background

_CLOSE_S: Final = 1.0
_TLS_ROUND_TRIPS: Final = 3
"""Allowed for the TLS handshake, if the link is too slow for `HANDSHAKE_S_MAX`."""


class HttpClient:
    """A keep-alive connection to one server, for one request at a time.

    Args:
        server: The host and port. A host name is also sent as the TLS server name (SNI).
        tls: The TLS settings, or None for plain HTTP.
        body_bytes_max: The largest response body accepted. The body of a longer error response is truncated.
        truncates: If True, the body of a longer success response is truncated too.
        check_server: Called before every request with the server's certificate (DER), and raises to send nothing.
        reconnects: If False, a request fails if the server has closed the previous connection; the next one connects.
        detects_outages: If True, a request on a dead connection fails within seconds.
        resolver: Chooses the address of a direct connection. The TLS server name and `Host` stay the same.
    """

    def __init__(
        self,
        server: Endpoint,
        tls: ssl.SSLContext | None,
        *,
        body_bytes_max: int,
        truncates: bool = False,
        check_server: Callable[[bytes], None] | None = None,
        reconnects: bool = True,
        detects_outages: bool = False,
        resolver: FallbackResolver | None = None,
    ) -> None:
        self._server = server
        self._tls = tls
        self._body_bytes_max = body_bytes_max
        self._truncates = truncates
        self._check_server = check_server
        self._reconnects = reconnects
        self._resolver = resolver
        self._watchdog = Watchdog() if detects_outages else None
        self._proxy: Proxy | None = None
        self._transport: httpx2.AsyncHTTPTransport | None = None
        self._stream: httpcore2.AsyncNetworkStream | None = None
        """The latest connection, which may be closed."""
        self._has_reached_server = False
        self._abandon_at = math.inf

    async def send(self, request: Request, *, timeout_s: float = math.inf, abandon_at: float = math.inf) -> Response:
        """Return the complete response, or raise :class:`RequestFailed`. `timeout_s` limits each attempt.

        A local server is tried directly if the proxy has never reached it. The first route that works is kept.
        At the time `abandon_at`, a client that detects outages treats the connection as dead.
        """
        self._abandon_at = abandon_at
        try:
            return await self._attempt(request, timeout_s)
        except RequestFailed as proxied:
            if self._proxy is None or self._has_reached_server or not is_local(self._server.host):
                raise
            proxy_reason = proxied.reason
        await self.close()
        self._transport = self._create_transport(None)
        try:
            return await self._attempt(request, timeout_s)
        except RequestFailed as direct:
            if self._has_reached_server:
                raise
            raise replace(direct, reason=f"{direct.reason} when connecting directly, and {proxy_reason}") from None
        finally:
            if not self._has_reached_server:
                await self.close()
                self._transport = None

    async def _attempt(self, request: Request, timeout_s: float) -> Response:
        exchange = _Exchange(request.body, self._stream, self._server, self._check_server, self._reconnects)
        try:
            with trio.fail_after(timeout_s), exchange.scope:
                return await self._send_watched(request, exchange)
            raise trio.TooSlowError
        except (BadProxy, httpx2.InvalidURL) as error:
            raise RequestFailed(str(error)) from None
        except (httpx2.TransportError, trio.TooSlowError) as error:
            raise self._describe_failure(error, exchange) from None
        finally:
            self._stream = exchange.stream
            self._has_reached_server |= exchange.is_sent
            if exchange.has_tunnel and not exchange.is_sent:
                await self.close()  # A tunnel whose handshake failed would occupy httpcore's pool for good.

    async def close(self) -> None:
        """Close the connection. A later request opens a new one."""
        if self._transport is not None:
            with trio.move_on_after(_CLOSE_S, shield=True):
                await self._transport.aclose()

    async def _send_watched(self, request: Request, exchange: _Exchange) -> Response:
        if (watchdog := self._watchdog) is None:
            return await self._send(request, exchange)
        request = replace(request, headers={**request.headers, "prefer": KEEPALIVE_PREFERENCE})
        watch = partial(exchange.watch, watchdog, self._abandon_at)
        response = await run_with_background(partial(self._send, request, exchange), watch)
        watchdog.on_response(sends_keepalives=response.headers.get("preference-applied") == KEEPALIVE_PREFERENCE)
        return response

    async def _send(self, request: Request, exchange: _Exchange) -> Response:
        if self._transport is None:
            proxy = select_proxy(self._server.host, self._server.port) if self._tls else None
            self._transport = self._create_transport(proxy)
        exchange.resolver = self._resolver if self._proxy is None else None
        url = httpx2.URL(f"{'https' if self._tls else 'http'}://{self._server}")
        headers = {
            "host": url.netloc.decode("ascii"),
            "user-agent": "tapmesh",
            "accept-encoding": "identity",
            "content-length": str(len(request.body)),
            **request.headers,
        }
        extensions = {"trace": exchange.trace, "target": request.path.encode()}  # The target is sent verbatim.
        prepared = httpx2.Request(request.method, url, headers=headers, stream=exchange, extensions=extensions)
        async with aclosing(await self._transport.handle_async_request(prepared)) as response:
            truncate = self._truncates or not response.is_success
            try:
                body = await exchange.read_body(response, self._body_bytes_max, truncate=truncate)
            except httpx2.TransportError:
                if not (self._truncates or (truncate and "retry-after" in response.headers)):
                    raise
                body = b""  # The status and the headers say all that the caller needs.
        received = dict(response.headers.items())
        return Response(response.status_code, received.get("content-type", ""), body, headers=received)

    def _create_transport(self, through: Proxy | None) -> httpx2.AsyncHTTPTransport:
        self._proxy, proxy = through, None
        if self._proxy is not None:
            proxy_tls = ssl.create_default_context() if self._proxy.url.startswith("https:") else None
            proxy = httpx2.Proxy(self._proxy.url, auth=self._proxy.credentials, ssl_context=proxy_tls)
        limits = httpx2.Limits(max_connections=1, keepalive_expiry=None)
        options = tcp_keepalive_options() if self._watchdog else None
        return httpx2.AsyncHTTPTransport(verify=self._tls or False, proxy=proxy, limits=limits, socket_options=options)

    def _describe_failure(self, error: Exception, exchange: _Exchange) -> RequestFailed:
        cause = root_cause(error)
        timed_out = isinstance(error, trio.TooSlowError) and not exchange.problem
        reason = exchange.problem or (TIMED_OUT if timed_out else describe_cause(cause))
        tls_error = as_tls_error(cause)
        if isinstance(error, httpx2.ProxyError):
            remedy = f"it must allow and reach {self._server}, or else list the host in NO_PROXY"
            if str(error).startswith(("401", "407")):
                remedy = "check its user name and password"
            reason = f"{self._proxy} returned {str(error).strip()[:80]!r}; {remedy}"
        elif self._proxy is not None and not (exchange.has_tunnel or exchange.is_sent):
            reason, tls_error = f"{self._proxy} is unavailable: {reason}", None
        elif self._proxy is not None:
            reason = f"through {self._proxy}, {reason}"
        elif exchange.resolver is not None and (dns_problem := exchange.resolver.problem):
            reason = f"{dns_problem}; at its last address, {exchange.host}: {reason}" if exchange.host else dns_problem
        return RequestFailed(reason, exchange.is_sent, timed_out, exchange.is_sent and exchange.is_reused, tls_error)


class _Exchange(httpx2.AsyncByteStream):
    """One request in progress: its body, its inactivity deadline, and how far it got."""

    def __init__(
        self,
        body: bytes,
        stream: httpcore2.AsyncNetworkStream | None,
        server: Endpoint,
        check_server: Callable[[bytes], None] | None,
        reconnects: bool,
    ) -> None:
        self._body = body
        self._server = server
        self._check_server = check_server
        self.stream = stream
        self._may_connect = reconnects or stream is None or self._socket.fileno() < 0
        self.scope = trio.move_on_after(HANDSHAKE_S_MAX)
        self._started_at = trio.current_time()
        self.resolver: FallbackResolver | None = None
        self.host: str | None = None
        """What the resolver chose to dial."""
        self.is_reused = True
        self.has_tunnel = False
        self.is_sent = False
        self.problem = ""
        """The reason why this side aborted the exchange."""

    @property
    def _socket(self) -> trio.socket.SocketType:
        assert self.stream is not None, "the connection is open"
        found: trio.socket.SocketType = self.stream.get_extra_info("socket")
        return found

    async def watch(self, watchdog: Watchdog, abandon_at: float) -> None:
        """Abort the exchange if its connection dies. Between requests, TCP keepalives would only cost traffic."""
        watchdog.on_request()
        progress = None
        try:
            while progress is None or not (watchdog.is_dead(progress) or trio.current_time() >= abandon_at):
                await trio.sleep(POLL_S)
                self._set_keepalive(is_on=True)
                progress = measure_progress(self._socket) if self.is_sent else None
        finally:
            self._set_keepalive(is_on=False)
        with suppress(OSError):  # Discard the unsent data, which would compete with the retry.
            reset_on_close(self._socket)
            self._socket.shutdown(socket.SHUT_RDWR)
        self.scope.cancel()

    def _set_keepalive(self, *, is_on: bool) -> None:
        if self.is_sent:
            with suppress(OSError):
                self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, is_on)

    async def trace(self, event: str, details: dict[str, Any]) -> None:
        """Follow the request through httpcore's `trace` extension."""
        match event.partition(".")[2]:
            case "connect_tcp.started" if not self._may_connect:
                raise RequestFailed(CONNECTION_LOST)
            case "connect_tcp.started" if self.resolver is not None:
                self.host = details["host"] = await self.resolver.resolve(details["host"])
                if self.host is None:
                    raise RequestFailed(self.resolver.problem)
            case "connect_tcp.complete" | "start_tls.complete":
                self.stream, self.is_reused = details["return_value"], False
            case "start_tls.started":
                self.has_tunnel = event.startswith("proxy.")
                extend_deadline(self.scope, _TLS_ROUND_TRIPS * (trio.current_time() - self._started_at))
            case "send_request_headers.started" if details["request"].method == b"CONNECT":
                # httpcore omits the brackets around an IPv6 address.
                details["request"].url.target = str(self._server).encode("idna")
            case "send_request_headers.started":
                await self._verify_server()
                self.is_sent = True
                extend_deadline(self.scope, HTTP_SILENCE_S_MAX)
            case "send_request_body.complete" if self.is_sent:
                # Allow extra time: the data may still be in local buffers, and the server has yet to process it.
                extend_deadline(self.scope, HTTP_REQUEST_S_MAX)
            case "receive_response_headers.failed":
                # httpcore's closing cannot be cancelled, and would wait for a frozen server to accept the TLS alert.
                with suppress(OSError):
                    self._socket.shutdown(socket.SHUT_RDWR)
            case _:
                pass

    async def _verify_server(self) -> None:
        if self._check_server is not None:
            assert self.stream is not None, "the connection is open"
            self._check_server(self.stream.get_extra_info("ssl_object").getpeercert(binary_form=True))
        if self.resolver is not None and not self.is_reused:
            with suppress(OSError):  # The connection is lost already, which the request will report.
                await self.resolver.on_verified(self._socket.getpeername()[0])

    async def __aiter__(self) -> AsyncIterator[bytes]:
        for offset in range(0, len(self._body), SEND_BYTES):
            if offset and await has_peer_hung_up(self._socket):
                # It may have refused the body. httpcore reads the response after this error, but over TLS it could
                # not do so after a write that really failed.
                raise httpcore2.WriteError
            yield self._body[offset : offset + SEND_BYTES]
            extend_deadline(self.scope, HTTP_SILENCE_S_MAX)

    async def read_body(self, response: httpx2.Response, bytes_max: int, *, truncate: bool) -> bytes:
        """Read the body as it was sent, so that a compressed one cannot expand past the limit."""
        body, announced = bytearray(), int(response.headers.get("content-length", 0))
        if truncate or announced <= bytes_max:
            assert isinstance(response.stream, httpx2.AsyncByteStream)
            with trio.CancelScope() as reading:
                async for data in response.stream:
                    extend_deadline(self.scope, HTTP_SILENCE_S_MAX)
                    body += data
                    if len(body) > bytes_max:
                        reading.cancel()  # Unlike `break`, this unwinds httpcore's generators.
        if max(announced, len(body)) > bytes_max and not truncate:
            self.problem = f"the response exceeds the limit of {bytes_max} bytes"
            raise httpx2.ReadError(self.problem)
        return bytes(body[:bytes_max])
