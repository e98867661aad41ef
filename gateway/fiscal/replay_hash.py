"""What is hashed of a replayed record: six readings of one rule; which one is right, the API's test environment knows.

The rule says: SHA-256 over the canonical content without metadata, seeded with the value before it. It does not say
where the seed goes in. Each function takes the `content` of a request whose operation is REPLAY, and returns the bytes
that are hashed. Pure.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping
from enum import Enum
from typing import Final

from gateway.fiscal.canonical import Base64Alphabet, Json, JsonObject, canonical_json, encode_base64


class HashVariant(Enum):
    """The setting `replay_hash`."""

    WHOLE_CONTENT = "whole_content"
    OPERATION = "operation"
    SEED_THEN_RECORD = "seed_then_record"
    RECORD_THEN_SEED = "record_then_seed"
    RECORD_ALONE = "record_alone"
    BODY_WITHOUT_METADATA = "body_without_metadata"


def replay_hash(content: JsonObject, reading: HashVariant, alphabet: Base64Alphabet) -> str:
    """The value of `X-Replay-Hash`, which is also the seed of the next record."""
    return encode_base64(hashlib.sha256(HASHED[reading](content)).digest(), alphabet)


def whole_content(content: JsonObject) -> bytes:
    """Seed, time and anchor are inside."""
    return canonical_json(content)


def operation(content: JsonObject) -> bytes:
    return canonical_json(content["operation"])


def seed_then_record(content: JsonObject) -> bytes:
    return _seed(content) + record_alone(content)


def record_then_seed(content: JsonObject) -> bytes:
    return record_alone(content) + _seed(content)


def record_alone(content: JsonObject) -> bytes:
    """Without any seed: such hashes do not form a chain."""
    return canonical_json(_of_operation(content, "content"))


def body_without_metadata(content: JsonObject) -> bytes:
    return canonical_json({"content": content})


def _seed(content: JsonObject) -> bytes:
    return str(_of_operation(content, "seed")).encode("ascii")


def _of_operation(content: JsonObject, name: str) -> Json:
    replay = content["operation"]
    assert isinstance(replay, Mapping), "an operation is an object"
    return replay[name]


HASHED: Final[Mapping[HashVariant, Callable[[JsonObject], bytes]]] = {
    HashVariant.WHOLE_CONTENT: whole_content,
    HashVariant.OPERATION: operation,
    HashVariant.SEED_THEN_RECORD: seed_then_record,
    HashVariant.RECORD_THEN_SEED: record_then_seed,
    HashVariant.RECORD_ALONE: record_alone,
    HashVariant.BODY_WITHOUT_METADATA: body_without_metadata,
}
