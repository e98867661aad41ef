"""Idempotent creation and update of the fiscal API's organisations, taxpayers, locations and systems."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Final, TypeVar
from uuid import uuid4

import trio

from gateway.fiscal.client import Answer, FiscalClient, RequestFailure
from gateway.fiscal.formats import JsonObject, canonical_json
from gateway.fiscal.lookup import list_collection
from mesh.errors import PeerError

DECOMMISSIONED: Final = "DECOMMISSIONED"
_RETRY_PAUSES_S: Final = (0, 1, 2, 3)
_Result = TypeVar("_Result")


class SetupFailed(PeerError):
    """A provisioning request failed. Completed steps are reused by the next run."""


@dataclass(frozen=True, slots=True)
class ApiResource:
    """A resource as returned by the API."""

    body: object

    def get(self, *path: str) -> object:
        """Return a nested field of the response body, or None."""
        value = self.body
        for name in path:
            value = value.get(name) if isinstance(value, Mapping) else None
        return value

    def text(self, *path: str) -> str:
        """Return a nested field of `content` as text, which is empty if the field is missing."""
        return str(self.get("content", *path) or "")

    @property
    def id(self) -> str:
        return self.text("id")

    @property
    def is_retired(self) -> bool:
        return self.text("state") in {DECOMMISSIONED, "DISABLED"}


async def retry(request: Callable[[], Awaitable[_Result]]) -> _Result:
    """Repeat an idempotent request while it fails transiently, five times at most. Return the last result."""
    result = await request()
    for pause_s in _RETRY_PAUSES_S:
        if not _is_transient(result):
            break
        await trio.sleep(pause_s)
        result = await request()
    return result


def _is_transient(result: object) -> bool:
    if isinstance(result, Answer):
        return not result.is_success and (result.status in {409, 429} or not 400 <= result.status < 500)
    return isinstance(result, RequestFailure)


async def list_resources(client: FiscalClient, collection: str) -> list[ApiResource]:
    items = await retry(lambda: list_collection(client, f"/{collection}"))
    if isinstance(items, RequestFailure):
        raise SetupFailed(f"{items.message}. Completed steps are kept: run this again")
    return [ApiResource(item) for item in items]


async def send(
    client: FiscalClient, method: str, path: str, body: JsonObject | None = None, scope: str = ""
) -> ApiResource:
    """Send a request that must succeed, or raise :class:`SetupFailed`. `scope` is an organisation's id."""
    data, headers = (b"", {}) if body is None else (canonical_json(body), {"X-Idempotency-Key": str(uuid4())})
    if scope:
        headers["X-Scope-Identifier"] = scope
    response = await retry(lambda: client.request(method, path, data, headers))
    if isinstance(response, RequestFailure) or not response.is_success:
        raise SetupFailed(f"{method} {path}: {response.message}. Completed steps are kept: run this again")
    return ApiResource(response.body)


async def reconcile(
    client: FiscalClient, collection: str, existing: ApiResource | None, fixed: JsonObject, fields: JsonObject
) -> tuple[str, str]:
    """Create a resource from `fixed` and `fields`, or update the `fields` that differ in `existing`. Commission it.

    Returns its id, and "new", "updated" or "found".
    """
    if existing is None:
        existing, action = await send(client, "POST", f"/{collection}", {"content": {**fixed, **fields}}), "new"
    elif changed := {name: value for name, value in fields.items() if existing.get("content", name) != value}:
        await send(client, "PATCH", f"/{collection}/{existing.id}", {"content": changed})
        action = "updated"
    else:
        action = "found"
    if existing.text("state") != "COMMISSIONED":
        await send(client, "PATCH", f"/{collection}/{existing.id}", {"content": {"state": "COMMISSIONED"}})
    return existing.id, action
