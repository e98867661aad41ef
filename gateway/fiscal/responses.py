"""What an answer of the fiscal API means. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from gateway.fiscal.phases import Accepted, NoAnswer, Refused
from gateway.fiscal.settings import ResolvedId

_SAYS_NO: Final = frozenset({"REJECTED", "FAILED"})
"""States of a record; the status is 200 all the same."""


@dataclass(frozen=True, slots=True)
class SendAgain:
    """The same request, later: after `Retry-After`, or with a new token where the status was 401."""


@dataclass(frozen=True, slots=True)
class ReadRecord:
    """The API has the record and has not signed it yet: `GET /records/{id}`, until it is."""

    record_id: str


def read_answer(
    status: int, body: object, resolved: ResolvedId = ResolvedId.ID
) -> Accepted | Refused | NoAnswer | SendAgain | ReadRecord:
    """What an answer to a request means. `body` is its JSON, or None where it has none.

    `resolved` is for replayed records alone: in other answers the same fields say something else.
    """
    content = body.get("content") if isinstance(body, Mapping) else None
    said = content if isinstance(content, Mapping) else {}
    if status in {401, 409, 429}:
        return SendAgain()
    if 400 <= status < 500:
        return Refused(f"{status} {said.get('code', '')}: {said.get('message', 'no reason was given')}")
    if not 200 <= status < 300:
        return NoAnswer()
    match said:
        case {"state": str(state)} if state in _SAYS_NO:
            return Refused(f"{state}: {_logged(said.get('logs'))}")
        case {"id": str(record_id), "journal": {"signature": str(signature)}}:
            other = said.get(resolved.value) if resolved is not ResolvedId.ID else None
            return Accepted(record_id, signature, str(other["id"]) if isinstance(other, Mapping) else "")
        case {"id": str(record_id)}:
            return ReadRecord(record_id)
        case _:
            return NoAnswer()


def _logged(logs: object) -> str:
    entries = logs if isinstance(logs, list) else []
    said = [str(one["message"]) for one in entries if isinstance(one, Mapping) and "message" in one]
    return "; ".join(said) or "no reason was given"
