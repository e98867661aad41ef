"""Listing, and idempotent creation and update, of the fiscal API's resources. Transient failures are retried."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final
from urllib.parse import urlencode
from uuid import uuid4

import trio

from gateway.fiscal.client import Answer, FiscalClient, RequestFailure
from gateway.fiscal.formats import JsonObject, canonical_json
from gateway.fiscal.protocol import is_refusal
from mesh.errors import PeerError

DECOMMISSIONED: Final = "DECOMMISSIONED"
_RETRY_PAUSES_S: Final = (0, 1, 2, 3)
_PAGE_SIZE: Final = 100
_PAGES_MAX: Final = 20_000
"""Two million records: far more than one register sells in a year."""


class ApiError(PeerError):
    """A request to the fiscal API failed, or its response cannot be used. Repeating the command is safe."""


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

    def metadata(self, name: str) -> str:
        return str(self.get("metadata", name) or "")

    @property
    def producer(self) -> tuple[str, int]:
        """A system's `producer.number`, split into the part that identifies its register and its generation."""
        register, _, generation = self.text("producer", "number").rpartition("-")
        return register, parse_count(generation)

    @property
    def id(self) -> str:
        return self.text("id")

    @property
    def is_retired(self) -> bool:
        return self.text("state") in {DECOMMISSIONED, "DISABLED"}


def parse_count(text: str) -> int:
    """Parse a decimal number, or return 0."""
    return int(text) if re.fullmatch("[0-9]{1,18}", text) else 0


async def request_with_retries(
    client: FiscalClient, method: str, path: str, body: JsonObject | None, headers: Mapping[str, str]
) -> Answer:
    """Send a request five times at most, under one idempotency key. Raise :class:`ApiError` if it gets no response."""
    if body is None:
        request = partial(client.get, path)
    else:
        headers = {"X-Idempotency-Key": str(uuid4()), **headers}
        request = partial(client.request, method, path, canonical_json(body), headers)
    response = await request()
    for pause_s in _RETRY_PAUSES_S:
        if isinstance(response, Answer) and (response.is_success or is_refusal(response.status)):
            break
        await trio.sleep(pause_s)
        response = await request()
    if isinstance(response, RequestFailure):
        raise ApiError(f"{method} {path.partition('?')[0]}: {response.message}")
    return response


async def send(
    client: FiscalClient, method: str, path: str, body: JsonObject | None = None, scope: str = ""
) -> ApiResource:
    """Send a request that must succeed, or raise :class:`ApiError`. `scope` is an organisation's id."""
    response = await request_with_retries(client, method, path, body, {"X-Scope-Identifier": scope} if scope else {})
    if not response.is_success:
        raise ApiError(f"{method} {path.partition('?')[0]}: {response.message}")
    return ApiResource(response.body)


async def list_resources(client: FiscalClient, collection: str, **query: str) -> list[ApiResource]:
    """Fetch every page of a collection, or raise :class:`ApiError`."""
    resources = list[ApiResource]()
    for _ in range(_PAGES_MAX):
        page = await send(client, "GET", f"/{collection}?{urlencode({'limit': _PAGE_SIZE, **query})}")
        resources += map(ApiResource, results) if isinstance(results := page.get("results"), list) else []
        query["token"] = str(page.get("pagination", "token") or "")
        if not query["token"]:
            return resources
    raise ApiError(f"/{collection} has more than {_PAGES_MAX * _PAGE_SIZE:,} entries")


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
