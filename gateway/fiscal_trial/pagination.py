"""Pagination of the mock fiscal API's lists."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, TypeVar

from gateway.fiscal_trial.settings import ListOrder
from gateway.fiscal_trial.state import TrialRecord, TrialResource
from gateway.fiscal_trial.wire import TrialApiError, TrialResponse

Listed = TypeVar("Listed", TrialRecord, TrialResource)

_DEFAULT_LIMIT: Final = 10
_TOKEN_PREFIX: Final = b"\xfb\xff\xbf\0"
"""Puts `+`, `/` and `=` into every token, to expose clients that do not escape it."""
_ESCAPES: Final = str.maketrans({"+": "%2B", "/": "%2F", "=": "%3D"})


def list_page(
    path: str,
    query: Mapping[str, str],
    oldest_first: Sequence[Listed],
    order: ListOrder,
    render: Callable[[Listed], Mapping[str, Any]],
) -> TrialResponse:
    """Return the page that `query` selects. A token names an item, so insertions do not shift later pages."""
    items = oldest_first if order is ListOrder.OLDEST_FIRST else oldest_first[::-1]
    start: int | None = 0
    if "token" in query:
        start = next((index for index, item in enumerate(items) if _token(item.id) == query["token"]), None)
    if start is None:
        raise TrialApiError(400, "query.token must come from the previous page of this list")
    limit = int(query.get("limit", _DEFAULT_LIMIT))
    body: dict[str, Any] = {"results": [render(item) for item in items[start : start + limit]]}
    if start + limit < len(items):
        token = _token(items[start + limit].id)
        next_query = {**query, "limit": str(limit), "token": token.translate(_ESCAPES)}
        next_uri = f"{path}?{'&'.join(map('='.join, next_query.items()))}"
        body["pagination"] = {"next": next_uri, "token": token, "limit": limit}
    return TrialResponse(200, body)


def _token(id_: str) -> str:
    return b64encode(_TOKEN_PREFIX + id_.encode()).decode("ascii")
