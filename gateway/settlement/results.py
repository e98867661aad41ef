"""What the ledger answers, for receipts and for people."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from gateway.settlement.authorisation import CheckRow
from gateway.settlement.ledger import Account
from mesh.core.entry import Position
from mesh.core.kinds import Operation


@dataclass(frozen=True, slots=True)
class HeadState:
    """One head of one log with everything a receipt says about it, except who signs."""

    log_id: bytes
    head: Position
    count: int
    sum_minor: int
    verified_up_to: int
    set_aside: tuple[bytes, ...]
    """All of them, by seq."""


@dataclass(frozen=True, slots=True)
class HeadChanges:
    """Heads of the logs that changed after some moment, and the moment to ask from next."""

    heads: tuple[HeadState, ...]
    next_since: int
    more: bool


@dataclass(frozen=True, slots=True)
class DecidedChecks:
    """Readers' questions whose answer was given or changed after some moment, and the moment to ask from next."""

    questions: Sequence[CheckRow]
    next_since: int
    more: bool


@dataclass(frozen=True, slots=True)
class UnverifiedEntries:
    """Consecutive entries of one chain whose signatures are to be checked: `entries[0]` is at `first_seq`."""

    log_id: bytes
    branch: int
    first_seq: int
    entries: tuple[bytes, ...]
    log_key: bytes


@dataclass(frozen=True, slots=True)
class QuarantinedEntry:
    """An entry that is kept and is not in order."""

    log_id: bytes
    author: str
    seq: int
    id: bytes
    reason: str


@dataclass(frozen=True, slots=True)
class ConflictTap:
    """One branch of a conflict: the signed tap that began it."""

    log_id: bytes
    author: str
    seq: int
    operation: Operation
    amount_minor: int


@dataclass(frozen=True, slots=True)
class PostedConflict:
    """Taps that consumed one card record. All their bars are paid."""

    card: bytes
    consumed: bytes
    at_risk_minor: int
    taps: tuple[ConflictTap, ...]


@dataclass(frozen=True, slots=True)
class ImplicatedDevice:
    """A device whose taps are in double spends."""

    name: str
    serial: int
    cards: int
    """Wristbands that a double spend of theirs names it for."""
    alone: int
    """Of these: those that rest on its word, because no other device has read them since
    (mesh.views.wristbands.corroboration)."""
    like: tuple[str, ...] = ()
    """Devices that are in the same double spends: one of them may be the one to look at."""


@dataclass(frozen=True, slots=True)
class UntrustedLog:
    """A log whose entries from a seq on are contested: it forked there, or a signature in it is bad."""

    log_id: bytes
    author: str
    from_seq: int
    heads: int


@dataclass(frozen=True, slots=True)
class RevokedLog:
    """A log whose device was revoked: its entries up to `counted_to` count, None of them where that is None."""

    log_id: bytes
    author: str
    number: int
    """Of the authority's statement that holds."""
    counted_to: int | None


@dataclass(frozen=True, slots=True)
class TillCash:
    """What one device took for top-ups and paid out: to be held against its cash box."""

    name: str
    serial: int
    taken_minor: int
    paid_out_minor: int

    @property
    def box_minor(self) -> int:
        """What should be in the box beside the change that it began with."""
        return self.taken_minor - self.paid_out_minor


@dataclass(frozen=True, slots=True)
class DeviceSales:
    """What one device sold: its trader is paid that, less what it gave back."""

    name: str
    serial: int
    sold_minor: int
    back_minor: int

    @property
    def owed_minor(self) -> int:
        return self.sold_minor - self.back_minor


@dataclass(frozen=True, slots=True)
class PostedReimbursement:
    """Money that the owner of a copied wristband got back, because a copy had spent it."""

    card: bytes
    amount_minor: int
    till: str
    log_id: bytes
    seq: int
    """Where the till signed it."""
    bar: str
    bought_minor: int
    """The purchase with which the copy's side begins, and where it was."""


@dataclass(frozen=True, slots=True)
class VoucherSale:
    """One sale that a voucher paid, or a part of it."""

    device: str
    receipt: int
    amount_minor: int
    time_ms: int
    """By the device's clock."""


@dataclass(frozen=True, slots=True)
class ReusedVoucher:
    """A voucher that several bars took before they knew of each other. All of these sales stand."""

    number: str
    sales: tuple[VoucherSale, ...]


@dataclass(frozen=True, slots=True)
class MissingTaps:
    """Taps that wristbands show and no entry here tells of; see gateway.settlement.missing_taps."""

    device: str
    """Which device wrote, by what the wristbands say; "" where it is not known here. Of several taps in a row only the
    last names its writer."""
    taps: int
    spent_minor: int
    put_on_minor: int
    unclear: int
    """Those of unknown amount."""


@dataclass(frozen=True, slots=True)
class LedgerTotals:
    """The ledger in one look. Amounts are in the currency's minor unit; a debit is positive."""

    logs: int
    entries: int
    taps: int
    cards: int
    verified: int
    """Entries whose own signature has been checked."""
    accounts: dict[Account, int]

    @property
    def balanced(self) -> bool:
        return sum(self.accounts.values()) == 0
