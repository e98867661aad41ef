"""Idempotency keys of `POST /records` requests, and classification of their responses.

A request is built once and stored until its outcome is known. Retries have the same idempotency key and body, which
makes them safe for a day.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from hashlib import sha256
from typing import Final

from gateway.fiscal.formats import sanitise_text
from gateway.fiscal.phases import RecordAccepted, RecordRejected, ResponseLost, StopReason
from gateway.fiscal.records import RecordSource
from gateway.fiscal.settings import ResolvedId

API_VERSION: Final = "2026-06-01"
REJECTED_STATES: Final = frozenset({"REJECTED", "FAILED"})
"""Record states that mean rejection despite status 200."""
_TEMPORARY_STATUSES: Final = frozenset({401, 408, 409, 425, 429})
_CONTENT_STATUSES: Final = frozenset({400, 404, 422})
"""Statuses with which the API may reject one record. Other client errors concern the system or the account."""
_REASON_CHARS_MAX: Final = 300


@dataclass(frozen=True, slots=True)
class RecordRequest:
    """An encoded `POST /records` request. The client adds the headers that all requests have."""

    headers: Mapping[str, str]
    body: bytes


def idempotency_key(system: str, position: int, attempt: int) -> str:
    """Derive the key of a system's record, formatted as a version 4 UUID because the API rejects version 5.

    An agent with outdated state therefore reuses a key, and is refused instead of extending the chain.
    """
    digits = sha256(f"tapmesh/fiscal/2/{system}/{position}/{attempt}".encode()).hexdigest()
    return f"{digits[:8]}-{digits[8:12]}-4{digits[13:16]}-8{digits[17:20]}-{digits[20:32]}"


def source_key(source: RecordSource) -> str:
    """Return the value of `metadata.entry`, which links an API record to its log entry."""
    return f"{source.log_id.hex()}/{source.seq}/{int(source.step)}"


@dataclass(frozen=True, slots=True)
class RetryRequest:
    """The request should be retried unchanged: after `Retry-After`, or with a new token after a 401."""


def classify_response(
    status: int, body: object, resolved: ResolvedId = ResolvedId.ID
) -> RecordAccepted | RecordRejected | ResponseLost | RetryRequest:
    """Classify a response. `body` is its parsed JSON, or None.

    Pass `resolved` only for replayed records: in other responses those fields have a different meaning.
    """
    content = body.get("content") if isinstance(body, Mapping) else None
    fields = content if isinstance(content, Mapping) else {}
    if status in _TEMPORARY_STATUSES:
        return RetryRequest()
    if is_refusal(status):
        # An error without the API's body comes from a proxy, which objects to no record except by its size.
        concerns_record = status == 413 or (status in _CONTENT_STATUSES and bool(fields))
        message = f"{status} {fields.get('code', '')}: {fields.get('message', 'no reason was given')}"
        return RecordRejected(
            sanitise_text(message, _REASON_CHARS_MAX), None if concerns_record else StopReason.REFUSED
        )
    if not 200 <= status < 300:
        return ResponseLost()
    match fields:
        case {"state": str(state)} if state in REJECTED_STATES:
            return RecordRejected(sanitise_text(f"{state}: {_log_messages(fields.get('logs'))}", _REASON_CHARS_MAX))
        case {"id": str(record_id), "journal": {"signature": str(signature)}}:
            reference = fields.get(resolved.value) if resolved is not ResolvedId.ID else None
            return RecordAccepted(record_id, signature, str(reference["id"]) if isinstance(reference, Mapping) else "")
        case _:
            return ResponseLost()


def is_refusal(status: int) -> bool:
    """True if repeating the request unchanged cannot help."""
    return 400 <= status < 500 and status not in _TEMPORARY_STATUSES


def is_processing(content: Mapping[str, object]) -> bool:
    """True if a stored record is unsigned or may still fail. An intention stays PROCESSING until its transaction."""
    is_transaction = str(content.get("type")).startswith("TRANSACTION")
    return content.get("mode") == "PROCESSING" and (is_transaction or "journal" not in content)


def _log_messages(logs: object) -> str:
    entries = logs if isinstance(logs, list) else []
    messages = [str(entry["message"]) for entry in entries if isinstance(entry, Mapping) and "message" in entry]
    return "; ".join(messages) or "no reason was given"
