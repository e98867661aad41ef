"""REVOCATION: the authority trusts a device no more; its logs count up to a cut. Anybody may carry the statement."""

from __future__ import annotations

from typing import Final

from mesh.core.chain import KnownHead
from mesh.core.kinds import Kind, Lane
from mesh.core.revocation import RevocationStatement, parse_revocation
from mesh.entries.definition import DisplayValue, EntryDefinition, show_head


def _show(statement: RevocationStatement) -> dict[str, DisplayValue]:
    cut: list[DisplayValue] = [
        show_head(KnownHead(log_id, place.seq, place.id)) for log_id, place in statement.cut.items()
    ]
    return {"serial": str(statement.serial), "number": statement.number, "cut": cut}


REVOCATION: Final = EntryDefinition(Kind.REVOCATION, Lane.CONTROL, parse_revocation, _show)
