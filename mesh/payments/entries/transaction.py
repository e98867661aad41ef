"""A validated tap, reduced to the fields that accounting needs."""

from typing import Final, NamedTuple

from mesh.core.kinds import Operation
from mesh.payments.formats.rules_history import rules_of

HASH_PREFIX_BYTES: Final = 16
BLANK: Final = bytes(HASH_PREFIX_BYTES)
"""The hash consumed by a tap on a blank wristband, so that issuing a wristband twice is an ordinary double spend."""

CREDITS: Final[frozenset[int]] = frozenset(
    {Operation.ISSUE, Operation.TOP_UP, Operation.VOID, Operation.REFUND, Operation.REISSUE, Operation.DEPOSIT_RETURN}
)
"""Operations that increase the balance of the written wristband."""
MOVED_AWAY: Final = 0x80 | Operation.REISSUE
"""Pseudo-operation for the debit side of a reissue, on the old wristband."""
CORRECTED: Final = 0x40 | Operation.REISSUE
"""Pseudo-operation for a reissue onto the same wristband, which rewrites its record and leaves its account
unchanged.
"""
UNPOSTED: Final = 0x100
"""Flag in `operation` for a write that is part of a wristband's history but moves no money. It is never stored."""
STAND_IN: Final = 0x200
"""Further flag for a write without an entry. All fields but the two records are those of a neighbouring tap."""
_OPERATION_MASK: Final = 0x3F


def is_premature(operation: int, rules: int) -> bool:
    """Return True if this version of the accounting rules lacks the operation. Like an aborted tap, it posts nothing.

    Validation cannot decide this, because a tap may arrive before the configuration that allows it.
    """
    return operation == Operation.DEPOSIT_RETURN and not rules_of(rules).returns_deposits


class Transaction(NamedTuple):
    """A well-formed, authorised tap.

    `consumed` and `written` identify the wristband records before and after it. They and `entry_id` are 16-byte SHA-256
    prefixes. `log` is a number that the view or ledger assigns locally.
    """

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
    """Voids only: the tap id of the voided sale."""

    @property
    def delta_minor(self) -> int:
        """The change to the balance: positive for credits, negative for debits."""
        if self.operation in CREDITS:
            return self.amount_minor
        return 0 if self.operation == CORRECTED or self.operation & UNPOSTED else -self.amount_minor

    @property
    def named_operation(self) -> Operation:
        """The operation in the signed entry: REISSUE for both pseudo-operations."""
        return Operation(self.operation & _OPERATION_MASK)

    @property
    def is_posted(self) -> bool:
        return not self.operation & UNPOSTED

    @property
    def is_stand_in(self) -> bool:
        return bool(self.operation & STAND_IN)

    def as_unposted(self) -> Transaction:
        return self._replace(operation=self.operation | UNPOSTED)

    def as_stand_in(self, consumed: bytes, written: bytes) -> Transaction:
        """Return a placeholder, at this tap's position, for a write without an entry."""
        return self._replace(consumed=consumed, written=written, operation=self.operation | UNPOSTED | STAND_IN)
