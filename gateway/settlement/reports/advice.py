"""Advice that the reports and the audit share."""

from typing import Final

REBUILD_NEEDED: Final = (
    "this ledger was written by an earlier version of tapmesh with different posting rules. No entries are lost: "
    "start the settlement service once to rebuild it"
)
