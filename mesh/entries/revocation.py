"""REVOCATION: the authority trusts a device no more; its logs count up to a cut. Anybody may carry the statement."""

from __future__ import annotations

from typing import Final

from mesh.core.chain import KnownHead
from mesh.core.kinds import Kind, Lane
from mesh.core.revocation import Statement, parse_statement
from mesh.entries.definition import Meaning, Shown, head_shown


def _show(statement: Statement) -> dict[str, Shown]:
    cut: list[Shown] = [head_shown(KnownHead(log_id, place.seq, place.id)) for log_id, place in statement.cut.items()]
    return {"serial": str(statement.serial), "number": statement.number, "cut": cut}


REVOCATION: Final = Meaning(Kind.REVOCATION, Lane.CONTROL, parse_statement, _show)
