"""HTTPS client for the fiscal API, with a shared bearer token and shared rate limiting.

Network errors are returned as :class:`RequestFailure`, and callers interpret responses. The API's address has no
default, so that nothing reaches the real service by accident.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final, Protocol
from urllib.parse import urlsplit
from uuid import uuid4

import trio

from gateway.fiscal.formats import canonical_json
from gateway.fiscal.protocol import API_VERSION
from gateway.upstreams.addresses import WebAddress, is_loopback
from gateway.upstreams.http_client import HttpClient
from gateway.upstreams.http_errors import RequestFailed
from gateway.upstreams.proxy import DEFAULT_PORTS
from gateway.upstreams.retry_after import parse_http_date, retry_after_s
from mesh.core.backoff import backoff_s
from mesh.errors import LocalError
from mesh.redaction import redact_address
from mesh.web.http import JSON, Request, Response, parse_json

RESPONSE_BYTES_MAX: Final = 4 * 1024 * 1024
"""Enough for a page of 100 records with 40 receipt lines each."""
REQUEST_TIMEOUT_S: Final = 30.0
"""Includes connecting. A request typically takes 0.2 s."""
TOKEN_MARGIN_S: Final = 60.0
"""Tokens are renewed this long before they expire."""
BACKOFF_S_MAX: Final = 60.0
"""Longest pause after a 429 or 503 response without `Retry-After`."""
_MESSAGE_CHARS_MAX: Final = 300


@dataclass(frozen=True, slots=True)
class Answer:
    """An API response. `body` is the parsed JSON, or None for anything else, such as a captive portal's page."""

    status: int
    body: object = None
    trace: str = ""
    retry_after_s: float = 0.0
    at_ms: int | None = None
    """The `Date` header as Unix time."""

    @property
    def is_success(self) -> bool:
        return 200 <= self.status < 300 and isinstance(self.body, Mapping)

    @property
    def content(self) -> Mapping[str, object]:
        content = self.body.get("content") if isinstance(self.body, Mapping) else None
        return content if isinstance(content, Mapping) else {}

    @property
    def message(self) -> str:
        """The status and error message, with the trace id that fiskaly's support needs."""
        detail = str(self.content.get("message", "no reason was given"))[:_MESSAGE_CHARS_MAX]
        return f"{self.status} {self.content.get('code', '')}: {detail} (trace {self.trace or 'none'})"


@dataclass(frozen=True, slots=True)
class RequestFailure:
    """A request without a usable response. `may_have_arrived` is False if it was never sent."""

    message: str
    may_have_arrived: bool


class ApiTransport(Protocol):
    """Sends requests to the API, one at a time."""

    async def send(self, request: Request) -> Response | RequestFailure: ...


@dataclass(frozen=True, slots=True)
class ApiKey:
    """Credentials for requesting tokens. The secret is excluded from `repr`."""

    key: str
    secret: str = field(repr=False)


class HttpsTransport:
    """A keep-alive connection to the API."""

    def __init__(self, address: WebAddress, timeout_s: float = REQUEST_TIMEOUT_S) -> None:
        self._authority, self._timeout_s = address.authority, timeout_s
        self._http = HttpClient(address.endpoint, address.tls_context(), body_bytes_max=RESPONSE_BYTES_MAX)

    async def send(self, request: Request) -> Response | RequestFailure:
        try:
            return await self._http.send(request, timeout_s=self._timeout_s)
        except RequestFailed as error:
            if not error.was_reused:
                return RequestFailure(error.describe(self._authority), error.may_have_arrived)
        try:
            # The server may have closed the idle connection. The idempotency key makes a retry safe.
            return await self._http.send(request, timeout_s=self._timeout_s)
        except RequestFailed as error:
            return RequestFailure(error.describe(self._authority), may_have_arrived=True)


class ApiThrottle:
    """Backoff and clock offset, shared by all clients.

    A 429 or 503 response pauses every client, as does any error with `Retry-After`. The API rejects records dated in
    its future, so its clock is tracked too.
    """

    def __init__(self, jitter: Callable[[float, float], float], now_ms: Callable[[], int]) -> None:
        self._jitter, self._now_ms = jitter, now_ms
        self._clock_offset_ms = 0
        self._until = 0.0
        self._failures = 0

    async def wait(self) -> None:
        until = None
        while until != self._until:  # Another client's response may extend the pause.
            until = self._until
            await trio.sleep_until(until)

    def now_ms(self) -> int:
        """Return Unix time by the API's clock, or by the local clock before the first response."""
        return self._now_ms() + self._clock_offset_ms

    def observe(self, response: Answer) -> None:
        if response.at_ms is not None and response.is_success:
            self._clock_offset_ms = response.at_ms - self._now_ms()
        if response.status not in {429, 503} and not response.retry_after_s:
            self._failures = 0
            return
        # Jitter spreads out the retries.
        delay_s = backoff_s(self._failures, first_s=1.0, longest_s=BACKOFF_S_MAX) * self._jitter(0.5, 1.0)
        pause = response.retry_after_s + self._jitter(0.0, 0.5) if response.retry_after_s else delay_s
        self._failures += 1
        self._until = max(self._until, trio.current_time() + pause)


class TokenCache:
    """Caches and renews the bearer token of one API key."""

    def __init__(self, key: ApiKey, transport: ApiTransport, throttle: ApiThrottle) -> None:
        self._key, self._transport, self._throttle = key, transport, throttle
        self._lock = trio.Lock()
        self._bearer = ""
        self._renew_at = 0.0

    async def get(self) -> str | Answer | RequestFailure:
        """Return a valid token, or the response or failure that prevented getting one."""
        async with self._lock:
            if self._bearer and trio.current_time() < self._renew_at:
                return self._bearer
            body = canonical_json({"content": {"type": "API_KEY", "key": self._key.key, "secret": self._key.secret}})
            headers = {"X-Idempotency-Key": str(uuid4())}
            response = await _exchange(self._transport, self._throttle, "POST", "/tokens", body, headers)
            if isinstance(response, RequestFailure):
                return response
            match response.content.get("authentication"):
                case {"bearer": str(bearer), "issued_at": str(issued_at), "expires_at": str(expires_at)}:
                    lifetime_s = _seconds_between(issued_at, expires_at)
                case _:
                    return response
            # Measure the lifetime on the monotonic clock, because wall clocks may differ.
            self._bearer, self._renew_at = bearer, trio.current_time() + lifetime_s - TOKEN_MARGIN_S
            return bearer

    def invalidate(self, bearer: str) -> None:
        """Discard a token that the API rejected, unless it has already been replaced."""
        if bearer == self._bearer:
            self._bearer = ""


class FiscalClient:
    """An authenticated connection, for use by a single task."""

    def __init__(self, transport: ApiTransport, tokens: TokenCache, throttle: ApiThrottle) -> None:
        self._transport, self._tokens, self._throttle = transport, tokens, throttle

    async def sign_in(self) -> Answer | RequestFailure | None:
        """Obtain a token. Return None on success, otherwise the error response or failure."""
        token = await self._tokens.get()
        return None if isinstance(token, str) else token

    async def get(self, path: str) -> Answer | RequestFailure:
        return await self.request("GET", path, b"", {})

    async def request(self, method: str, path: str, body: bytes, headers: Mapping[str, str]) -> Answer | RequestFailure:
        """Send a request. On 401, renew the token and retry once."""
        response = await self._request_once(method, path, body, headers)
        if isinstance(response, Answer) and response.status == 401:
            response = await self._request_once(method, path, body, headers)
        return response

    async def _request_once(
        self, method: str, path: str, body: bytes, headers: Mapping[str, str]
    ) -> Answer | RequestFailure:
        bearer = await self._tokens.get()
        if not isinstance(bearer, str):
            return RequestFailure(bearer.message, may_have_arrived=False)
        all_headers = {**headers, "Authorization": f"Bearer {bearer}"}
        response = await _exchange(self._transport, self._throttle, method, path, body, all_headers)
        if isinstance(response, Answer) and response.status == 401:
            self._tokens.invalidate(bearer)
        return response


def _seconds_between(issued_at: str, expires_at: str) -> float:
    try:
        return (datetime.fromisoformat(expires_at) - datetime.fromisoformat(issued_at)).total_seconds()
    except ValueError, TypeError:
        return 0.0  # A token of unknown lifetime is not cached.


async def _exchange(
    transport: ApiTransport, throttle: ApiThrottle, method: str, path: str, body: bytes, headers: Mapping[str, str]
) -> Answer | RequestFailure:
    """Send a request once the throttle allows it, and show the throttle its response."""
    await throttle.wait()
    lowered = {name.lower(): value for name, value in headers.items()}
    common = {"content-type": JSON, "x-api-version": API_VERSION}
    response = await transport.send(Request(method, path, {}, body, {**common, **lowered}))
    if isinstance(response, RequestFailure):
        return response
    trace, date = (response.headers.get(name, "")[:100] for name in ("x-trace-identifier", "date"))
    pause_s, at_s = retry_after_s(response, throttle.now_ms() / 1000), parse_http_date(date)
    at_ms = None if at_s is None else int(at_s * 1000)
    answer = Answer(response.status, parse_json(response.body), trace, pause_s or 0.0, at_ms)
    throttle.observe(answer)
    return answer


class BadApiAddress(LocalError):
    """The fiscal API's address is malformed or insecure."""


def parse_api_address(text: str) -> WebAddress:
    """Parse `https://HOST[:PORT]`, or raise :class:`BadApiAddress`. Plain HTTP is allowed on loopback only."""
    try:
        parts = urlsplit(text)
        host, port = parts.hostname or "", parts.port
    except ValueError:
        raise BadApiAddress(f"{redact_address(text)!r} is not a valid address: its host or port is invalid") from None
    has_extras = parts.path.strip("/") or parts.query or parts.username is not None
    if parts.scheme not in DEFAULT_PORTS or not host or has_extras:
        raise BadApiAddress("the fiscal API's address must be https://HOST or https://HOST:PORT, without a path")
    if parts.scheme == "http" and not is_loopback(host):
        raise BadApiAddress(f"keys and sales would go to {host} unencrypted: use https (http is for loopback only)")
    return WebAddress(host, port or DEFAULT_PORTS[parts.scheme], "/", parts.scheme == "https")
