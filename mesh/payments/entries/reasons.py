"""Display text for the reasons why an entry is invalid.

Ledgers and checkpoints store these reasons and audits compare them, so they are reworded only when they are shown.
"""

import re
from typing import Final

from mesh.payments.entries.tap_validation import TapRejection

_TAP_REASONS: Final = {
    TapRejection.MALFORMED: "the entry is malformed",
    TapRejection.ROLE: "the device's role does not allow this operation",
    TapRejection.FOREIGN_RECORD: "the written record belongs to another device, wristband or event",
    TapRejection.NOT_A_CHILD: "the written record does not follow the record that was read",
    TapRejection.WRONG_BALANCE: "the new balance does not match the old balance and the amount",
    TapRejection.BAD_REISSUE: "the replaced record belongs to another event, or was not read from this wristband",
}
_REWORDINGS: Final = (
    *((re.escape(rejection.value), text) for rejection, text in _TAP_REASONS.items()),
    (r"^a (\w+) in the (\w+) lane counts for nothing$", r"\1 entries are not valid in the \2 lane"),
    (r"^a (\w+) counts only from (.+), and this one is not$", r"\1 entries are valid only from \2"),
    (r"^its body is no (\w+): ", r"malformed \1 entry: "),
    (r"its lines come to (\S+) and its tenders to (\S+)$", r"the items total \1 but the payments \2, in minor units"),
    (r"what the venue bears is \[", "a reimbursement must be ["),
    (r"a question is \[", "a check request must be ["),
    (r"a check names a card by 8 bytes and a record by 32", "a check needs an 8-byte wristband id and a 32-byte hash"),
    (r" is \[", " must be ["),
    (r"have one number$", "have the same number"),
    (r"an order has nine fields", "an order must have nine fields"),
    (r"a delivery are in order", "a delivery must be in order"),
)


def describe_reason(stored: str) -> str:
    """Return the text to show for a stored reason. Other text is returned unchanged.

    >>> describe_reason("a SALE in the control lane counts for nothing")
    'SALE entries are not valid in the control lane'
    """
    for pattern, replacement in _REWORDINGS:
        stored = re.sub(pattern, replacement, stored)
    return stored
