"""Paginated reads from the fiscal API."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from gateway.fiscal.client import FiscalClient, RequestFailure
from gateway.fiscal.takeover import RemoteRecord, parse_remote_record

PAGE_SIZE: Final = 100
PAGES_MAX: Final = 20_000
"""Two million records: more than forty registers sell in a long festival."""


async def list_collection(client: FiscalClient, path: str) -> list[object] | RequestFailure:
    """Fetch every page of the collection at `path`."""
    items: list[object] = []
    token = ""
    for _ in range(PAGES_MAX):
        response = await client.get(path, limit=str(PAGE_SIZE), **({"token": token} if token else {}))
        if isinstance(response, RequestFailure):
            return response
        if not response.is_success or not isinstance(response.body, Mapping):
            return RequestFailure(f"{path} cannot be read: {response.message}", may_have_arrived=False)
        results = response.body.get("results")
        page = results if isinstance(results, list) else []
        items += page
        pagination = response.body.get("pagination")
        token = str(pagination.get("token", "")) if isinstance(pagination, Mapping) else ""
        if not token:
            return items
    return RequestFailure(f"{path} has more than {PAGES_MAX * PAGE_SIZE:,} entries", may_have_arrived=False)


async def fetch_remote_records(client: FiscalClient) -> list[RemoteRecord] | RequestFailure:
    """Fetch all records visible to the client's token, skipping any that cannot be parsed."""
    items = await list_collection(client, "/records")
    return (
        items
        if isinstance(items, RequestFailure)
        else [record for record in map(parse_remote_record, items) if record is not None]
    )
