"""Token renewal and rate limiting, shared by all fiscal API clients."""

import json
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from gateway.fiscal.client import Answer, ApiKey, ApiThrottle, FiscalClient, RequestFailure, TokenCache
from mesh.web.http import JSON, Request, Response

TOKEN = {
    "authentication": {
        "bearer": "b",
        "issued_at": "2026-07-04T10:00:00.000000000Z",
        "expires_at": "2026-07-05T10:00:00.000000000Z",
    },
    "organization": {"id": "unit"},
}


@dataclass
class Api:
    """Returns scripted responses, then successes, and records each request with its time."""

    next: list[Response | RequestFailure] = field(default_factory=list)
    requests: list[tuple[float, str]] = field(default_factory=list)

    async def send(self, request: Request) -> Response | RequestFailure:
        self.requests.append((trio.current_time(), request.path))
        if request.path == "/tokens":
            return response(200, TOKEN)
        return self.next.pop(0) if self.next else response(200, {"id": "1"})

    async def close(self) -> None: ...


def response(status: int, content: Any, **headers: str) -> Response:
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    return Response(status, JSON, json.dumps({"content": content}).encode(), headers=named)


def clients(api: Api, count: int, clock: MockClock) -> list[FiscalClient]:
    clock.autojump_threshold = 0
    throttle = ApiThrottle(lambda low, high: high, lambda: 0)
    tokens = TokenCache(ApiKey("key", "secret"), api, throttle)
    return [FiscalClient(api, tokens, throttle) for _ in range(count)]


async def test_systems_share_a_token_and_renew_it_before_expiry(mock_clock):
    api = Api()
    one, other = clients(api, 2, mock_clock)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(one.get, "/records")
        nursery.start_soon(other.get, "/records")
    assert [path for _, path in api.requests].count("/tokens") == 1
    await trio.sleep(24 * 3600 - 30)
    await one.get("/records")
    assert [path for _, path in api.requests].count("/tokens") == 2


async def test_token_that_is_refused_is_renewed_once(mock_clock):
    api = Api([response(401, {}), response(401, {})])
    (client,) = clients(api, 1, mock_clock)
    answer = await client.get("/records")
    assert isinstance(answer, Answer) and answer.status == 401
    assert [path for _, path in api.requests] == ["/tokens", "/records"] * 2


@pytest.mark.parametrize("status", [403, 429, 500, 503])
@pytest.mark.parametrize("after", ["7", "Thu, 01 Jan 1970 00:00:07 GMT"])
async def test_rate_limit_pauses_all_systems(mock_clock, status, after):
    api = Api([response(status, {}, retry_after=after)])
    one, other = clients(api, 2, mock_clock)
    await one.get("/records")
    began = trio.current_time()
    await other.get("/records")
    assert 7 <= trio.current_time() - began < 8


async def test_backoff_grows_without_retry_after(mock_clock):
    api = Api([response(429, {}) for _ in range(9)])
    (client,) = clients(api, 1, mock_clock)
    for _ in range(10):
        await client.get("/records")
    times = [at for at, path in api.requests if path == "/records"]
    pauses = [round(after - before) for before, after in pairwise(times)]
    assert pauses == [1, 2, 4, 8, 16, 32, 60, 60, 60]


async def test_secret_is_not_printed(mock_clock):
    assert "secret" not in repr(ApiKey("key", "secret")).replace("secret=", "")
    answer = Answer(422, {"content": {"code": "E", "message": "m" * 5_000}}, "trace-1")
    assert "trace-1" in answer.message and len(answer.message) < 400
