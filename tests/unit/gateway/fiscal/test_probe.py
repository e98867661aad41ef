"""Detection of API settings by `tapmesh fiscal probe`."""

from __future__ import annotations

from contextlib import aclosing
from itertools import product

import pytest

from gateway.fiscal.formats import Base64Alphabet, JsonObject
from gateway.fiscal.probe import run_probes
from gateway.fiscal.probe_requests import ProbeResponse
from gateway.fiscal.replay_hash import HashVariant, replay_hash
from gateway.fiscal.settings import Settings


class Api:
    """Accepts only one hash variant and alphabet."""

    def __init__(self, variant: HashVariant, alphabet: Base64Alphabet) -> None:
        self.reads, self.settings, self.anchors = (variant, alphabet), Settings(), 0

    def intention(self, operation: JsonObject) -> JsonObject:
        return {"type": "INTENTION", "operation": operation}

    async def renew_anchor(self, question: str) -> None:
        self.anchors += 1

    async def replay(self, question: str, inner: JsonObject, *, wrong_hash: str = "") -> tuple[ProbeResponse, str]:
        content = self.intention({"type": "REPLAY", "seed": f"{self.anchors}", "content": inner})
        digest = replay_hash(content, self.settings.replay_hash, self.settings.replay_base64)
        return ProbeResponse((wrong_hash or digest) == replay_hash(content, *self.reads), "said"), digest


@pytest.mark.parametrize(("variant", "alphabet"), list(product(HashVariant, Base64Alphabet)), ids=str)
async def test_base64_alphabet_is_detected_despite_ambiguous_hashes(
    variant: HashVariant, alphabet: Base64Alphabet
) -> None:
    for _ in range(20):
        async with aclosing(run_probes(Api(variant, alphabet))) as findings:
            first = await anext(findings)
        assert first.setting == f"replay_hash={variant.value} replay_base64={alphabet.value}"
