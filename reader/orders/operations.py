"""What each operation of a tap is at a counter: one row an operation. Pure.

What it does to an account is the law's: `ROLE_FOR` (mesh.entries.tap_validation), `CREDITS` (card_account),
`ABOUT_BYTES`
(tap_entry).
"""

from __future__ import annotations

from enum import Enum
from typing import Final, NamedTuple

from mesh.core.kinds import Operation


class Handover(Enum):
    """What changes hands besides. Where a tap broke off, only staff knows whether it did."""

    GOODS = "goods"
    CASH = "cash"
    NOTHING = "nothing"


class OperationInfo(NamedTuple):
    """The words are for a screen: while the order waits, when it is done, and what staff does then."""

    name: str
    handover: Handover
    waiting_title: str
    done_title: str
    instruction: str = ""


OPERATIONS: Final = {
    Operation.ISSUE: OperationInfo("issue", Handover.CASH, "NEW WRISTBAND", "READY TO USE"),
    Operation.TOP_UP: OperationInfo("top-up", Handover.CASH, "TO TOP UP", "TOPPED UP"),
    Operation.SALE: OperationInfo("sale", Handover.GOODS, "TO PAY", "PAID", "Serve."),
    Operation.VOID: OperationInfo(
        "void", Handover.NOTHING, "TO GIVE BACK", "GIVEN BACK", "Taken back: hand nothing out."
    ),
    Operation.REFUND: OperationInfo("refund", Handover.NOTHING, "TO GIVE BACK", "GIVEN BACK"),
    Operation.PAYOUT: OperationInfo("payout", Handover.CASH, "TO PAY OUT", "PAID OUT", "Hand this much out in cash."),
    Operation.REISSUE: OperationInfo("reissue", Handover.NOTHING, "TO MOVE HERE", "READY TO USE"),
}
