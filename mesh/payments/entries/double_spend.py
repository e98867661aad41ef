"""DOUBLE_SPEND: a double-spend proof (docs/spec/evidence.md), which any device may publish.

The body is opaque at this layer. :mod:`.views.wristbands.evidence` verifies it, and an invalid one has no effect.
"""

from __future__ import annotations

from typing import Final

from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.definition import EntryDefinition

DOUBLE_SPEND: Final = EntryDefinition(Kind.DOUBLE_SPEND, Lane.CONTROL, bytes, lambda proof: {"proof": proof.hex()})
