"""FORK_PROOF: two entries at one seq of a log, signed with one key. Anybody may carry it: it proves itself."""

from __future__ import annotations

from typing import Final

from mesh.core.fork import ForkProof, check_fork_proof
from mesh.core.kinds import Kind, Lane
from mesh.entries.definition import DisplayValue, EntryDefinition


def _show(proof: ForkProof) -> dict[str, DisplayValue]:
    return {"log": proof.log_id.hex(), "at_seq": proof.seq}


FORK_PROOF: Final = EntryDefinition(Kind.FORK_PROOF, Lane.CONTROL, check_fork_proof, _show)
