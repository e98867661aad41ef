"""The wristband view's state, as tables that a checkpoint saves. Logs are named by their local numbers."""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Any, Final, TypeVar

from mesh.core.tables import Table, Tables
from mesh.payments.entries.tap_validation import TapRejection
from mesh.payments.views.wristbands.account import ReimbursementClaim
from mesh.payments.views.wristbands.payouts import EntryPosition

POSITION: Final = struct.Struct(">II")
"""A log number and a seq, as a table key."""

_Item = TypeVar("_Item")


def _open_ordered_sets(tables: Tables, name: str, make: Callable[[Any], _Item]) -> Table[dict[_Item, None]]:
    return tables.open(name, decode=lambda rows: dict.fromkeys(map(make, rows)), encode=list)


class WristbandState:
    def __init__(self, tables: Tables) -> None:
        self.log_numbers: Table[int] = tables.open("log numbers")
        """Local numbers by log id."""
        self.packed: Table[bytes] = tables.open("transactions")
        """Packed transactions by wristband id."""
        self.candidates: Table[bytes] = tables.open("conflict candidates", cached=True)
        """The wristbands that may have a conflict, with their packed transactions as of their last evaluation."""
        self.aborts_by_tap = _open_ordered_sets(tables, "aborts by tap", EntryPosition._make)
        self.aborts_by_record = _open_ordered_sets(tables, "aborts by record", EntryPosition._make)
        self.aborted_credits = _open_ordered_sets(tables, "aborted credits", EntryPosition._make)
        """The positions of ABORTED_CREDIT entries, by wristband id."""
        self.claims = _open_ordered_sets(tables, "reimbursement claims", ReimbursementClaim._make)
        """The claims of tills and the decisions of managers, by wristband id."""
        self.rejected: Table[TapRejection] = tables.open(
            "rejected entries", decode=TapRejection, encode=lambda reason: reason.value
        )
        """Reasons by `POSITION`."""
        self.voided: Table[bytes] = tables.open("voided sales")
        """The tap id of the voided sale, by the void's entry id prefix."""
        self.awaited_sales: Table[set[bytes]] = tables.open("awaited sales", decode=set, encode=sorted)
        """Wristbands with a void whose sale has not arrived, by the sale's tap id."""
        self.replaces: Table[set[bytes]] = tables.open("replaced wristbands", decode=set, encode=sorted)
        """The old wristbands that each new one replaced."""
        self.virtual_records: Table[bytes] = tables.open("records after reissues")
        """Hash prefix of `record_after_reissue`, by that of the replaced record."""
        self.adjustments = 0
        """Number of aborts, claims and payout entries folded. It invalidates the account cache, and is not saved."""
