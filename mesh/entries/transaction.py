"""A validated tap, reduced to the fields that accounting needs."""

from __future__ import annotations

from typing import Final, NamedTuple

from mesh.core.kinds import Operation

HASH_PREFIX_BYTES: Final = 16
BLANK: Final = bytes(HASH_PREFIX_BYTES)
"""What an issuing tap consumes: a card without a record. So two issues of one card are a conflict like any other."""

CREDITS: Final[frozenset[int]] = frozenset(
    {Operation.ISSUE, Operation.TOP_UP, Operation.VOID, Operation.REFUND, Operation.REISSUE}
)
"""What raises the balance of the wristband that is written."""
MOVED_AWAY: Final = 0x80 | Operation.REISSUE
"""A reissue, as the wristband sees it that was replaced."""
CORRECTED: Final = 0x40 | Operation.REISSUE
"""A reissue onto the wristband whose account it is."""
_OPERATION_MASK: Final = 0x3F


class Transaction(NamedTuple):
    """One well-formed, authorised tap, as far as accounts care. Hashes are the first 16 bytes of SHA-256."""

    consumed: bytes
    written: bytes
    tap_id: bytes
    entry_id: bytes
    log: int
    seq: int
    amount_minor: int
    operation: int
    author: bytes
    """Key id (4 bytes) of the device that signed it."""
    voided: bytes = b""
    """Of a void: the tap id of the sale that it takes back."""

    @property
    def delta_minor(self) -> int:
        """What it does to the card's account: positive for credits, negative for debits."""
        if self.operation in CREDITS:
            return self.amount_minor
        return 0 if self.operation == CORRECTED else -self.amount_minor

    @property
    def named_operation(self) -> Operation:
        """The operation that was signed, whichever side of it this is."""
        return Operation(self.operation & _OPERATION_MASK)
