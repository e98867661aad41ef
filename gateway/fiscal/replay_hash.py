"""The hash that chains the records replayed after an outage.

The fiscal API specifies SHA-256 over the canonical content without metadata, seeded with the previous value, but not
where the seed goes. `tapmesh fiscal probe` detects which of six interpretations a server uses.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from enum import Enum

from gateway.fiscal.formats import Base64Alphabet, JsonObject, canonical_json, encode_base64


class HashVariant(Enum):
    """Values of the setting `replay_hash`."""

    WHOLE_CONTENT = "whole_content"
    OPERATION = "operation"
    SEED_THEN_RECORD = "seed_then_record"
    RECORD_THEN_SEED = "record_then_seed"
    RECORD_ALONE = "record_alone"
    """Ignores the seed, so the hashes do not form a chain."""
    BODY_WITHOUT_METADATA = "body_without_metadata"


def replay_hash(content: JsonObject, variant: HashVariant, alphabet: Base64Alphabet) -> str:
    """Return `X-Replay-Hash` for the `content` of a REPLAY request. The result also seeds the next record."""
    return encode_base64(hashlib.sha256(_hash_input(content, variant)).digest(), alphabet)


def _hash_input(content: JsonObject, variant: HashVariant) -> bytes:
    operation = content["operation"]
    assert isinstance(operation, Mapping)
    match variant:
        case HashVariant.WHOLE_CONTENT:
            return canonical_json(content)
        case HashVariant.OPERATION:
            return canonical_json(operation)
        case HashVariant.SEED_THEN_RECORD:
            return str(operation["seed"]).encode("ascii") + canonical_json(operation["content"])
        case HashVariant.RECORD_THEN_SEED:
            return canonical_json(operation["content"]) + str(operation["seed"]).encode("ascii")
        case HashVariant.RECORD_ALONE:
            return canonical_json(operation["content"])
        case HashVariant.BODY_WITHOUT_METADATA:
            return canonical_json({"content": content})
