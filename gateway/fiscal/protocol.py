"""Encoding of `POST /records` requests, and classification of their responses.

A request is built once and stored until its outcome is known. Retries have the same idempotency key and body, which
makes them safe for a day.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from gateway.fiscal.formats import JsonObject, canonical_json
from gateway.fiscal.phases import RecordAccepted, RecordRejected, ResponseLost
from gateway.fiscal.records import RecordSource
from gateway.fiscal.settings import ResolvedId

API_VERSION: Final = "2026-06-01"
KEY_DOMAIN: Final = b"tapmesh/fiscal/1"
_REJECTED_STATES: Final = frozenset({"REJECTED", "FAILED"})
"""Record states that mean rejection despite status 200."""


@dataclass(frozen=True, slots=True)
class RecordRequest:
    """An encoded `POST /records` request. The client adds the `Authorization` header."""

    headers: Mapping[str, str]
    body: bytes


def idempotency_key(source: RecordSource, attempt: int) -> str:
    """Derive a deterministic key, formatted as a version 4 UUID because the API rejects version 5.

    `attempt` increases only when a rejected record is resubmitted after a correction.
    """
    identity = (
        KEY_DOMAIN + source.log_id + b"".join(part.to_bytes(8, "big") for part in (source.seq, source.step, attempt))
    )
    data = bytearray(hashlib.sha256(identity).digest()[:16])
    data[6], data[8] = data[6] & 0x0F | 0x40, data[8] & 0x3F | 0x80
    digits = data.hex()
    return "-".join((digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:]))


def source_key(source: RecordSource) -> str:
    """Return the value of `metadata.entry`, which links an API record to its log entry."""
    return f"{source.log_id.hex()}/{source.seq}/{int(source.step)}"


def build_request(
    content: JsonObject, source: RecordSource, attempt: int, at_ms: int, replay: Mapping[str, str] | None = None
) -> RecordRequest:
    """Encode a record dated `at_ms`. `replay` contains the two `X-Replay-*` headers of a replayed record."""
    headers = {
        "Content-Type": "application/json",
        "X-Api-Version": API_VERSION,
        "X-Idempotency-Key": idempotency_key(source, attempt),
        **(replay or {}),
    }
    # Metadata is not hashed. `entry` finds a record whose response was lost, even without a document number. `time` and
    # `remaining` appear in no other response field, and let a replacement agent rebuild identical requests.
    metadata = {"entry": source_key(source), "time": str(at_ms)}
    if replay is not None:
        metadata["remaining"] = replay["X-Replay-Remaining"]
    return RecordRequest(headers, canonical_json({"content": content, "metadata": metadata}))


@dataclass(frozen=True, slots=True)
class RetryRequest:
    """The request should be retried unchanged: after `Retry-After`, or with a new token after a 401."""


@dataclass(frozen=True, slots=True)
class PollRecord:
    """The record is stored but not yet signed. Poll `GET /records/{id}`."""

    record_id: str


def classify_response(
    status: int, body: object, resolved: ResolvedId = ResolvedId.ID
) -> RecordAccepted | RecordRejected | ResponseLost | RetryRequest | PollRecord:
    """Classify a response. `body` is its parsed JSON, or None.

    Pass `resolved` only for replayed records: in other responses those fields have a different meaning.
    """
    content = body.get("content") if isinstance(body, Mapping) else None
    fields = content if isinstance(content, Mapping) else {}
    if status in {401, 409, 429}:
        return RetryRequest()
    if 400 <= status < 500:
        return RecordRejected(f"{status} {fields.get('code', '')}: {fields.get('message', 'no reason was given')}")
    if not 200 <= status < 300:
        return ResponseLost()
    match fields:
        case {"state": str(state)} if state in _REJECTED_STATES:
            return RecordRejected(f"{state}: {_log_messages(fields.get('logs'))}")
        case {"id": str(record_id), "journal": {"signature": str(signature)}}:
            reference = fields.get(resolved.value) if resolved is not ResolvedId.ID else None
            return RecordAccepted(record_id, signature, str(reference["id"]) if isinstance(reference, Mapping) else "")
        case {"id": str(record_id)}:
            return PollRecord(record_id)
        case _:
            return ResponseLost()


def _log_messages(logs: object) -> str:
    entries = logs if isinstance(logs, list) else []
    messages = [str(entry["message"]) for entry in entries if isinstance(entry, Mapping) and "message" in entry]
    return "; ".join(messages) or "no reason was given"
