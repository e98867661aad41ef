"""Reading what the API has: all records that the token may see, or one whose answer was lost long ago."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from gateway.fiscal.client import FiscalClient, RequestFailure
from gateway.fiscal.takeover import RemoteRecord, parse_remote_record

PAGE_SIZE: Final = 100
PAGES_MAX: Final = 20_000
"""Two million records: more than forty registers sell in a long festival."""


async def list_collection(
    client: FiscalClient, path: str, until: Callable[[object], bool] = lambda one: False
) -> list[object] | RequestFailure:
    """All that `GET` of a collection gives, page by page, or up to the page that has what is looked for."""
    found: list[object] = []
    token = ""
    for _ in range(PAGES_MAX):
        answer = await client.get(path, limit=str(PAGE_SIZE), **({"token": token} if token else {}))
        if isinstance(answer, RequestFailure):
            return answer
        if not answer.is_success or not isinstance(answer.body, Mapping):
            return RequestFailure(f"{path} cannot be read: {answer.message}", may_have_arrived=False)
        results = answer.body.get("results")
        page = results if isinstance(results, list) else []
        found += page
        pagination = answer.body.get("pagination")
        token = str(pagination.get("token", "")) if isinstance(pagination, Mapping) else ""
        if not token or any(map(until, page)):
            return found
    return RequestFailure(f"{path} has more than {PAGES_MAX * PAGE_SIZE:,} entries", may_have_arrived=False)


async def fetch_remote_records(client: FiscalClient) -> list[RemoteRecord] | RequestFailure:
    """Every record that the token may see."""
    found = await list_collection(client, "/records")
    return (
        found
        if isinstance(found, RequestFailure)
        else [one for one in map(parse_remote_record, found) if one is not None]
    )
