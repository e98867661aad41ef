"""The hash that chains the records replayed after an outage.

The fiscal API specifies SHA-256 over the canonical content without metadata, seeded with the previous value, but not
where the seed goes. `tapmesh fiscal probe` detects which interpretation a server uses.
"""

import hashlib
import hmac
from base64 import urlsafe_b64decode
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
    DECODED_SEED_THEN_RECORD = "decoded_seed_then_record"
    HMAC = "hmac"
    """HMAC-SHA-256 of the inner record, with the seed's text as its key."""
    RECORD_AND_SEED = "record_and_seed"


def replay_hash(content: JsonObject, variant: HashVariant, alphabet: Base64Alphabet) -> str:
    """Return `X-Replay-Hash` for the `content` of a REPLAY request. The result also seeds the next record."""
    operation = content["operation"]
    assert isinstance(operation, Mapping)
    seed = str(operation["seed"]).encode()
    data = _hash_input(content, operation, seed, variant)
    digest = hmac.digest(seed, data, "sha256") if variant is HashVariant.HMAC else hashlib.sha256(data).digest()
    return encode_base64(digest, alphabet)


def _hash_input(content: JsonObject, operation: JsonObject, seed: bytes, variant: HashVariant) -> bytes:
    inner = operation["content"]
    match variant:
        case HashVariant.WHOLE_CONTENT:
            return canonical_json(content)
        case HashVariant.OPERATION:
            return canonical_json(operation)
        case HashVariant.SEED_THEN_RECORD:
            return seed + canonical_json(inner)
        case HashVariant.RECORD_THEN_SEED:
            return canonical_json(inner) + seed
        case HashVariant.RECORD_ALONE | HashVariant.HMAC:
            return canonical_json(inner)
        case HashVariant.BODY_WITHOUT_METADATA:
            return canonical_json({"content": content})
        case HashVariant.DECODED_SEED_THEN_RECORD:
            return _decode_seed(seed) + canonical_json(inner)
        case HashVariant.RECORD_AND_SEED:
            return canonical_json({"content": inner, "seed": operation["seed"]})


def _decode_seed(seed: bytes) -> bytes:
    """Decode base64 of either alphabet, with or without padding. A signature in another format stays as it is."""
    try:
        return urlsafe_b64decode(seed + b"==")
    except ValueError:
        return seed
