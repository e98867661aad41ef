"""What each operation of a tap is at a counter: one row an operation. Pure.

What it does to an account is the law's: `ROLE_FOR` (mesh.entries.tap_validation), `CREDITS` (card_account),
`ABOUT_BYTES`
(tap_entry).
"""

from __future__ import annotations

from enum import Enum
from typing import Final, NamedTuple

from mesh.core.kinds import Operation


class Hands(Enum):
    """What changes hands besides. Where a tap broke off, only staff knows whether it did."""

    GOODS = "goods"
    CASH = "cash"
    NOTHING = "nothing"


class Row(NamedTuple):
    """The words are for a screen: while the order waits, when it is done, and what staff does then."""

    name: str
    hands: Hands
    waits: str
    done: str
    then: str = ""


OPERATIONS: Final = {
    Operation.ISSUE: Row("issue", Hands.CASH, "NEW WRISTBAND", "READY TO USE"),
    Operation.TOP_UP: Row("top-up", Hands.CASH, "TO TOP UP", "TOPPED UP"),
    Operation.SALE: Row("sale", Hands.GOODS, "TO PAY", "PAID", "Serve."),
    Operation.VOID: Row("void", Hands.NOTHING, "TO GIVE BACK", "GIVEN BACK", "Taken back: hand nothing out."),
    Operation.REFUND: Row("refund", Hands.NOTHING, "TO GIVE BACK", "GIVEN BACK"),
    Operation.PAYOUT: Row("payout", Hands.CASH, "TO PAY OUT", "PAID OUT", "Hand this much out in cash."),
    Operation.REISSUE: Row("reissue", Hands.NOTHING, "TO MOVE HERE", "READY TO USE"),
}
