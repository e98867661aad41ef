"""The fiscal API over HTTPS: one token for all, renewed in time, and each answer with the id that support asks for.

Nothing here decides what follows from an answer. A request that has none is :class:`RequestFailure`, and says whether
it may have
arrived. The address is always given by the operator: no default leads to the real service.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from email.utils import parsedate_to_datetime
from typing import Final, Protocol
from urllib.parse import urlencode
from uuid import uuid4

import trio

from gateway.fiscal.canonical import JsonObject, canonical_json
from gateway.fiscal.requests import API_VERSION
from gateway.upstreams.addresses import WebAddress
from gateway.upstreams.connection import CONNECTION_ERRORS, KeepAliveConnection, describe_connection_error
from mesh.web.http import JSON, Request, Response

RESPONSE_BYTES_MAX: Final = 4 * 1024 * 1024
"""A page of 100 records, each with a receipt of 40 lines."""
REQUEST_TIMEOUT_S: Final = 30.0
"""For one request, connecting included. A call takes about 0.2 s."""
TOKEN_MARGIN_S: Final = 60.0
"""A token is renewed so long before its end."""
BACKOFF_S_MAX: Final = 60.0
"""The longest pause after "too many requests", where the API does not name one."""
RETRY_AFTER_S_MAX: Final = 900.0
"""The longest pause that the API may ask for."""
_MESSAGE_CHARS_MAX: Final = 300


@dataclass(frozen=True, slots=True)
class Answer:
    """What came back. `body` is its JSON; None where it is something else, as a hotel's login page."""

    status: int
    body: object = None
    trace: str = ""
    retry_after_s: float = 0.0
    at_ms: int | None = None
    """The API's time of day, where it says so."""

    @property
    def is_success(self) -> bool:
        return 200 <= self.status < 300 and isinstance(self.body, Mapping)

    @property
    def content(self) -> Mapping[str, object]:
        found = self.body.get("content") if isinstance(self.body, Mapping) else None
        return found if isinstance(found, Mapping) else {}

    @property
    def message(self) -> str:
        """For people: what the API said, and the id under which its support finds this."""
        said = str(self.content.get("message", "no reason was given"))[:_MESSAGE_CHARS_MAX]
        return f"{self.status} {self.content.get('code', '')}: {said} (trace {self.trace or 'none'})"


@dataclass(frozen=True, slots=True)
class RequestFailure:
    """No answer. `may_have_arrived` is False where nothing left this machine."""

    message: str
    may_have_arrived: bool


class ApiTransport(Protocol):
    """The way to the API, for one request after the other."""

    async def send(self, request: Request) -> Response | RequestFailure: ...

    async def close(self) -> None: ...


@dataclass(frozen=True, slots=True)
class ApiKey:
    """What tokens are given for; `secret` is in no text that anybody sees."""

    key: str
    secret: str = field(repr=False)


class HttpsTransport:
    """A kept connection."""

    def __init__(self, address: WebAddress, patience_s: float = REQUEST_TIMEOUT_S) -> None:
        self._address, self._line, self._patience_s = address, KeepAliveConnection(address), patience_s

    async def send(self, request: Request) -> Response | RequestFailure:
        was_kept = self._line.is_open
        found = await self._send_once(request)
        if was_kept and isinstance(found, RequestFailure):
            # The API may have ended the kept connection long ago. Its idempotency key makes a repeat harmless.
            again = await self._send_once(request)
            return RequestFailure(again.message, may_have_arrived=True) if isinstance(again, RequestFailure) else again
        return found

    async def _send_once(self, request: Request) -> Response | RequestFailure:
        where = self._address.authority
        is_open = self._line.is_open
        try:
            with trio.fail_after(self._patience_s):
                if not is_open:
                    await self._line.open()
                    is_open = True
                return await self._line.exchange(request, body_bytes_max=RESPONSE_BYTES_MAX)
        except trio.TooSlowError:
            return RequestFailure(f"{where} does not answer in time", is_open)
        except CONNECTION_ERRORS as error:
            return RequestFailure(f"{where} cannot be reached: {describe_connection_error(error)}", is_open)

    async def close(self) -> None:
        await self._line.close()


class ApiThrottle:
    """What all systems of an agent go by: when requests are welcome, and the API's time of day.

    When it says that it is too much, or down, all hold back together. It refuses what lies in its future, so its clock
    counts, and not this machine's.
    """

    def __init__(self, jitter: Callable[[float, float], float], now_ms: Callable[[], int]) -> None:
        self._jitter, self._now_ms = jitter, now_ms
        self._ahead_ms = 0
        self._until = 0.0
        self._times = 0

    async def wait(self) -> None:
        """Wait until requests are welcome again."""
        await trio.sleep_until(self._until)

    def now_ms(self) -> int:
        """Since 1970, as the API last said; before that, by this machine's clock."""
        return self._now_ms() + self._ahead_ms

    def observe(self, answer: Answer) -> None:
        if answer.at_ms is not None and answer.is_success:
            self._ahead_ms = answer.at_ms - self._now_ms()
        if answer.status not in {429, 503}:
            self._times = 0
            return
        # Longer by a little each, so that many systems do not come back in one moment.
        own = min(BACKOFF_S_MAX, 2.0 ** min(self._times, 16)) * self._jitter(0.5, 1.0)
        pause = min(answer.retry_after_s, RETRY_AFTER_S_MAX) + self._jitter(0.0, 0.5) if answer.retry_after_s else own
        self._times += 1
        self._until = max(self._until, trio.current_time() + pause)


class TokenCache:
    """The token of one API key, shared by all who ask."""

    def __init__(self, key: ApiKey, wire: ApiTransport, pace: ApiThrottle) -> None:
        self._key, self._wire, self._pace = key, wire, pace
        self._one = trio.Lock()
        self._bearer = ""
        self._until = 0.0
        self.organization = ""
        """Whose the key is, once there was a token."""

    async def get(self) -> str | Answer | RequestFailure:
        """The token that is kept, or a new one; else what stood in the way."""
        async with self._one:
            if self._bearer and trio.current_time() < self._until:
                return self._bearer
            await self._pace.wait()
            content = {"type": "API_KEY", "key": self._key.key, "secret": self._key.secret}
            answer = await _send_unauthenticated(self._wire, "POST", "/tokens", content, {})
            if isinstance(answer, RequestFailure):
                return answer
            self._pace.observe(answer)
            match answer.content:
                case {"authentication": {"bearer": str(bearer), "issued_at": str(begins), "expires_at": str(ends)}}:
                    lives_s = _seconds_between(begins, ends)
                case _:
                    return answer
            # By this machine's own count of seconds: its clock may differ from the API's.
            self._bearer, self._until = bearer, trio.current_time() + lives_s - TOKEN_MARGIN_S
            organization = answer.content.get("organization")
            self.organization = str(organization["id"]) if isinstance(organization, Mapping) else ""
            return bearer

    def invalidate(self, bearer: str) -> None:
        """The API does not take this one any more."""
        if bearer == self._bearer:
            self._bearer = ""


class FiscalClient:
    """One connection, used by one task."""

    def __init__(self, wire: ApiTransport, tokens: TokenCache, pace: ApiThrottle) -> None:
        self._wire, self._tokens, self._pace = wire, tokens, pace

    async def sign_in(self) -> Answer | RequestFailure | None:
        """None where there is a token; else what stood in the way."""
        found = await self._tokens.get()
        return None if isinstance(found, str) else found

    async def get(self, path: str, **query: str) -> Answer | RequestFailure:
        return await self.request("GET", f"{path}?{urlencode(query)}" if query else path, b"", {})

    async def post(
        self, path: str, content: JsonObject, key: str, *, method: str = "POST", **headers: str
    ) -> Answer | RequestFailure:
        """`headers` have `_` for `-`."""
        given = {name.replace("_", "-"): value for name, value in headers.items()}
        return await self.request(
            method, path, canonical_json({"content": content}), {"X-Idempotency-Key": key, **given}
        )

    async def request(self, method: str, path: str, body: bytes, headers: Mapping[str, str]) -> Answer | RequestFailure:
        """One request. A token that is refused is renewed, once."""
        answer = await self._request_once(method, path, body, headers)
        if isinstance(answer, Answer) and answer.status == 401:
            answer = await self._request_once(method, path, body, headers)
        return answer

    async def _request_once(
        self, method: str, path: str, body: bytes, headers: Mapping[str, str]
    ) -> Answer | RequestFailure:
        bearer = await self._tokens.get()
        if not isinstance(bearer, str):
            return RequestFailure(bearer.message, may_have_arrived=False)
        await self._pace.wait()
        sent = {"X-Api-Version": API_VERSION, **headers, "Authorization": f"Bearer {bearer}"}
        answer = _parse_response(await self._wire.send(_build_request(method, path, body, sent)))
        if isinstance(answer, Answer):
            self._pace.observe(answer)
            if answer.status == 401:
                self._tokens.invalidate(bearer)
        return answer

    async def close(self) -> None:
        await self._wire.close()


def _seconds_between(begins: str, ends: str) -> float:
    try:
        return (datetime.fromisoformat(ends) - datetime.fromisoformat(begins)).total_seconds()
    except (ValueError, TypeError):
        return 0.0  # Then each request asks for a token of its own.


async def _send_unauthenticated(
    wire: ApiTransport, method: str, path: str, content: JsonObject, headers: Mapping[str, str]
) -> Answer | RequestFailure:
    sent = {"X-Api-Version": API_VERSION, "X-Idempotency-Key": str(uuid4()), **headers}
    return _parse_response(await wire.send(_build_request(method, path, canonical_json({"content": content}), sent)))


def _build_request(method: str, path: str, body: bytes, headers: Mapping[str, str]) -> Request:
    lowered = {name.lower(): value for name, value in headers.items()}
    return Request(method, path, {}, body, {"content-type": JSON, "user-agent": "tapmesh", **lowered})


def _parse_response(response: Response | RequestFailure) -> Answer | RequestFailure:
    if isinstance(response, RequestFailure):
        return response
    try:
        body = json.loads(response.body)
    except (ValueError, RecursionError):
        body = None
    after = response.headers.get("retry-after", "")
    pause_s = float(after[:9]) if after.isascii() and after.isdigit() else 0.0
    trace, date = (response.headers.get(name, "")[:100] for name in ("x-trace-identifier", "date"))
    try:
        at_ms = int(parsedate_to_datetime(date).timestamp() * 1000)
    except (ValueError, OverflowError):
        at_ms = None
    return Answer(response.status, body, trace, pause_s, at_ms)
