"""What is sent to the fiscal API, byte for byte. Pure.

A request is made once and kept until its answer is known: a repeat has the same key and the same body, and is harmless
for a day.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from gateway.fiscal.canonical import JsonObject, canonical_json
from gateway.fiscal.records import RecordSource

API_VERSION: Final = "2026-06-01"
KEY_DOMAIN: Final = b"tapmesh/fiscal/1"


@dataclass(frozen=True, slots=True)
class RecordRequest:
    """One `POST /records`. The agent adds the header `Authorization`."""

    headers: Mapping[str, str]
    body: bytes


def idempotency_key(place: RecordSource, attempt: int) -> str:
    """The same for every repeat: a UUID of version 4 made of a hash, for the API refuses version 5.

    `attempt` rises only after a refusal whose cause was corrected.
    """
    named = KEY_DOMAIN + place.log_id + b"".join(part.to_bytes(8, "big") for part in (place.seq, place.step, attempt))
    data = bytearray(hashlib.sha256(named).digest()[:16])
    data[6], data[8] = data[6] & 0x0F | 0x40, data[8] & 0x3F | 0x80
    digits = data.hex()
    return "-".join((digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:]))


def source_key(place: RecordSource) -> str:
    """What the metadata of a record calls the entry that it was made from."""
    return f"{place.log_id.hex()}/{place.seq}/{int(place.step)}"


def build_request(
    content: JsonObject, place: RecordSource, attempt: int, at_ms: int, replay: Mapping[str, str] | None = None
) -> RecordRequest:
    """`at_ms` is the time that the record has; `replay` are the two headers of a replayed one."""
    headers = {
        "Content-Type": "application/json",
        "X-Api-Version": API_VERSION,
        "X-Idempotency-Key": idempotency_key(place, attempt),
        **(replay or {}),
    }
    # Metadata is not hashed. It finds a record whose answer was lost, also one without a document number; and with the
    # rest, which no answer shows, another agent makes the same bytes again.
    metadata = {"entry": source_key(place), "time": str(at_ms)}
    if replay is not None:
        metadata["remaining"] = replay["X-Replay-Remaining"]
    return RecordRequest(headers, canonical_json({"content": content, "metadata": metadata}))
