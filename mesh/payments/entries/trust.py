"""FORK_PROOF, REVOCATION and DOUBLE_SPEND: entries that end the trust in a log, a device or a wristband.

Their bodies can be verified with the venue's root certificate alone, so any device may publish them.
"""

from typing import Final

from mesh.core.fork import ForkProof, check_fork_proof
from mesh.core.kinds import Kind, Lane
from mesh.core.revocation import RevocationStatement, parse_revocation
from mesh.payments.entries.definition import DisplayValue, EntryDefinition, WithRoot


def _show_fork_proof(proof: ForkProof) -> dict[str, DisplayValue]:
    return {"log": proof.log_id.hex(), "at_seq": proof.seq}


FORK_PROOF: Final = EntryDefinition(Kind.FORK_PROOF, Lane.CONTROL, WithRoot(check_fork_proof), _show_fork_proof)


def _show_revocation(statement: RevocationStatement) -> dict[str, DisplayValue]:
    cut: list[DisplayValue] = [
        {"log": log_id.hex(), "seq": head.seq, "id": head.id.hex()} for log_id, head in statement.cut.items()
    ]
    return {"serial": str(statement.serial), "number": statement.number, "cut": cut}


REVOCATION: Final = EntryDefinition(Kind.REVOCATION, Lane.CONTROL, WithRoot(parse_revocation), _show_revocation)
DOUBLE_SPEND: Final = EntryDefinition(Kind.DOUBLE_SPEND, Lane.CONTROL, bytes, lambda proof: {"proof": proof.hex()})
"""Opaque here (docs/spec/evidence.md). :mod:`.views.wristbands.evidence` verifies it; an invalid one has no effect."""
