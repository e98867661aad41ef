"""What an answer of the fiscal API means. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from gateway.fiscal.phases import RecordAccepted, RecordRejected, ResponseLost
from gateway.fiscal.settings import ResolvedId

_REJECTED_STATES: Final = frozenset({"REJECTED", "FAILED"})
"""States of a record; the status is 200 all the same."""


@dataclass(frozen=True, slots=True)
class RetryRequest:
    """The same request, later: after `Retry-After`, or with a new token where the status was 401."""


@dataclass(frozen=True, slots=True)
class PollRecord:
    """The API has the record and has not signed it yet: `GET /records/{id}`, until it is."""

    record_id: str


def classify_response(
    status: int, body: object, resolved: ResolvedId = ResolvedId.ID
) -> RecordAccepted | RecordRejected | ResponseLost | RetryRequest | PollRecord:
    """What an answer to a request means. `body` is its JSON, or None where it has none.

    `resolved` is for replayed records alone: in other answers the same fields say something else.
    """
    content = body.get("content") if isinstance(body, Mapping) else None
    said = content if isinstance(content, Mapping) else {}
    if status in {401, 409, 429}:
        return RetryRequest()
    if 400 <= status < 500:
        return RecordRejected(f"{status} {said.get('code', '')}: {said.get('message', 'no reason was given')}")
    if not 200 <= status < 300:
        return ResponseLost()
    match said:
        case {"state": str(state)} if state in _REJECTED_STATES:
            return RecordRejected(f"{state}: {_log_messages(said.get('logs'))}")
        case {"id": str(record_id), "journal": {"signature": str(signature)}}:
            other = said.get(resolved.value) if resolved is not ResolvedId.ID else None
            return RecordAccepted(record_id, signature, str(other["id"]) if isinstance(other, Mapping) else "")
        case {"id": str(record_id)}:
            return PollRecord(record_id)
        case _:
            return ResponseLost()


def _log_messages(logs: object) -> str:
    entries = logs if isinstance(logs, list) else []
    said = [str(one["message"]) for one in entries if isinstance(one, Mapping) and "message" in one]
    return "; ".join(said) or "no reason was given"
