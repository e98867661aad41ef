"""The hash of a replayed record, in each reading of the rule "the canonical content without metadata, seeded"."""

from __future__ import annotations

from base64 import b64encode, urlsafe_b64encode
from collections.abc import Mapping
from hashlib import sha256
from typing import Any

from gateway.fiscal_trial.canonical import canonical_json
from gateway.fiscal_trial.settings import ReplayBase64, ReplayHash


def replay_hash(content: Mapping[str, Any], reading: ReplayHash, variant: ReplayBase64) -> str:
    """What `X-Replay-Hash` must say for a request with this `content`, which is a whole REPLAY intention."""
    digest = sha256(_hashed(content, reading)).digest()
    return (b64encode if variant is ReplayBase64.STANDARD else urlsafe_b64encode)(digest).decode("ascii")


def _hashed(content: Mapping[str, Any], reading: ReplayHash) -> bytes:
    operation = content["operation"]
    seed: bytes = operation["seed"].encode("utf-8")
    match reading:
        case ReplayHash.WHOLE_CONTENT:
            return canonical_json(content)
        case ReplayHash.OPERATION:
            return canonical_json(operation)
        case ReplayHash.SEED_THEN_RECORD:
            return seed + canonical_json(operation["content"])
        case ReplayHash.RECORD_THEN_SEED:
            return canonical_json(operation["content"]) + seed
        case ReplayHash.RECORD_ALONE:
            return canonical_json(operation["content"])
        case ReplayHash.BODY_WITHOUT_METADATA:
            return canonical_json({"content": content})
