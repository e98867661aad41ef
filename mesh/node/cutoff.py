"""Expresses a cutoff of any number of logs as one chained revocation (docs/spec/revocation.md)."""

from __future__ import annotations

from collections.abc import Mapping

from mesh.core.chain import Genesis
from mesh.core.entry import Position
from mesh.core.lineage import log_order
from mesh.core.revocation import EXCLUDED
from mesh.errors import LocalError
from mesh.limits import REVOCATION_CUT_LOGS_MAX


def compress_cutoff(cutoff: Mapping[bytes, Position], geneses: Mapping[bytes, Genesis]) -> dict[bytes, Position]:
    """Return the positions of a chained statement that keeps exactly `cutoff`, or raise `LocalError`."""
    if missing := cutoff.keys() - geneses.keys():
        raise LocalError(f"this node lacks {len(missing):,} of the logs to keep; nothing was revoked. Sync it first")
    heads = [head for log_id in cutoff for head in geneses[log_id].known_heads]
    listed = cutoff.keys() - {head.log_id for head in heads}
    listed |= {head.log_id for head in heads if cutoff.get(head.log_id) != Position(head.seq, head.id)}
    if (spare := REVOCATION_CUT_LOGS_MAX - len(listed)) < 0:
        raise LocalError(
            f"the entries to keep have too many gaps: they need {len(listed):,} positions, and a revocation holds "
            f"{REVOCATION_CUT_LOGS_MAX}; nothing was revoked. Pass whole, consecutive runs as keep"
        )
    # A node that lacks a log cannot trust the earlier ones, back to the next that is listed. Most lack the newest.
    implied = sorted(cutoff.keys() - listed, key=lambda log_id: log_order(geneses[log_id]), reverse=True)
    if half := spare // 2:
        listed.update(implied[:half], implied[half :: len(implied) // half + 1])
    return {log_id: cutoff.get(log_id, EXCLUDED) for log_id in listed}
