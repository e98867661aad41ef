"""Result types of `VenueLedger` queries. `card` is a wristband id, and `*_minor` amounts are in minor units."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from gateway.settlement.accounting.authorisation import CheckRow
from gateway.settlement.accounting.ledger import Account
from mesh.core.entry import Position
from mesh.core.kinds import Operation
from mesh.payments.views.sales.takings import amount_owed
from mesh.payments.views.wristbands.losses import LossAccount, LossReason


@dataclass(frozen=True, slots=True)
class HeadState:
    """The ledger's data for the acknowledgement of one head (`mesh.payments.formats.acknowledgement`)."""

    log_id: bytes
    head: Position
    count: int
    sum_minor: int
    verified_up_to: int
    set_aside: tuple[bytes, ...]
    """The ids of all quarantined entries on this branch, in seq order."""


@dataclass(frozen=True, slots=True)
class HeadChanges:
    """A page of changed heads, with the cursor for the next page."""

    heads: tuple[HeadState, ...]
    next_since: int
    more: bool


@dataclass(frozen=True, slots=True)
class DecidedChecks:
    """A page of new or changed online check decisions, with the cursor for the next page."""

    questions: Sequence[CheckRow]
    next_since: int
    more: bool


@dataclass(frozen=True, slots=True)
class UnverifiedEntries:
    """Consecutive entries from `first_seq` whose signatures are to be verified with `log_key`."""

    log_id: bytes
    branch: int
    first_seq: int
    entries: tuple[bytes, ...]
    log_key: bytes


@dataclass(frozen=True, slots=True)
class QuarantinedEntry:
    """A stored entry that is invalid."""

    log_id: bytes
    author: str
    seq: int
    id: bytes
    reason: str


@dataclass(frozen=True, slots=True)
class ConflictTap:
    """The first tap of one branch of a double spend."""

    log_id: bytes
    author: str
    seq: int
    operation: Operation
    amount_minor: int
    is_top_up_void: bool = False


@dataclass(frozen=True, slots=True)
class PostedConflict:
    """A double spend: taps that consumed the same wristband record. Every bar involved is paid."""

    card: bytes
    consumed: bytes
    at_risk_minor: int
    taps: tuple[ConflictTap, ...]
    lost_minor: int = 0
    resolution: str | None = None
    """None while the case is open."""
    is_clone: bool = field(default=True, compare=False)


@dataclass(frozen=True, slots=True)
class ImplicatedDevice:
    """A device whose taps appear in double spends."""

    name: str
    serial: int
    cards: int
    """The number of double-spent wristbands that involve this device."""
    alone: int
    """The number of those for which it is the only witness: no other device has read the record that it wrote."""
    like: tuple[str, ...] = ()
    """Other devices in the same double spends, which may be at fault instead."""


@dataclass(frozen=True, slots=True)
class UntrustedLog:
    """A log with a fork or bad signature at `from_seq`."""

    log_id: bytes
    author: str
    from_seq: int
    heads: int


@dataclass(frozen=True, slots=True)
class RevokedLog:
    """A revoked device's log. Entries up to seq `counted_to` are trusted, or none if that is None."""

    log_id: bytes
    author: str
    number: int
    """The number of the revocation statement in force."""
    counted_to: int | None


@dataclass(frozen=True, slots=True)
class TillCash:
    """The cash that moved through a device's drawer. `taken_minor` is top-ups, and `sales_minor` is net of refunds."""

    name: str
    serial: int
    taken_minor: int
    paid_out_minor: int
    sales_minor: int = 0
    rounding_minor: int = 0
    put_in_minor: int = 0
    taken_out_minor: int = 0
    card_top_ups_minor: int = 0
    """Top-ups paid by bank card, which are not in the drawer."""
    ticket_top_ups_minor: int = 0
    """Likewise, credit that was bought with tickets."""

    @property
    def box_minor(self) -> int:
        """The expected cash, excluding floats."""
        received_minor = self.taken_minor + self.sales_minor + self.rounding_minor + self.put_in_minor
        return received_minor - self.paid_out_minor - self.taken_out_minor


@dataclass(frozen=True, slots=True)
class DeviceSales:
    """A device's wristband sales and refunds (`back_minor`), its voucher sales, and the amount owed to its trader.

    Deposits and tips cover all payment methods.
    """

    name: str
    serial: int
    sold_minor: int
    back_minor: int
    vouchers_minor: int = 0
    deposits_charged_minor: int = 0
    deposits_returned_minor: int = 0
    tips_minor: int = 0

    @property
    def owed_minor(self) -> int:
        return amount_owed(self.sold_minor, self.back_minor, self.vouchers_minor)


@dataclass(frozen=True, slots=True)
class PostedLoss:
    """An item of the loss or suspense account. `devices` signed the taps that caused it."""

    account: LossAccount
    reason: LossReason
    amount_minor: int
    card: bytes
    devices: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class PostedReimbursement:
    """The venue's reimbursement to the owner of a cloned wristband."""

    card: bytes
    amount_minor: int
    till: str
    log_id: bytes
    seq: int
    """With `log_id`, the position of the till's entry."""
    bar: str
    bought_minor: int
    """The amount of the clone's first purchase, made at `bar`."""


@dataclass(frozen=True, slots=True)
class VoucherSale:
    """A sale paid wholly or partly with a voucher."""

    device: str
    receipt: int
    amount_minor: int
    time_ms: int
    """Unix time on the device's clock."""
    receipt_id: str = ""
    """The receipt number as printed, with the series of a replacement register."""


@dataclass(frozen=True, slots=True)
class ReusedVoucher:
    """A voucher that several bars accepted before they synchronised. All of the sales remain valid."""

    number: str
    sales: tuple[VoucherSale, ...]


@dataclass(frozen=True, slots=True)
class MissingTaps:
    """Taps inferred by `gateway.settlement.accounting.missing_taps`. The field names are keys of the JSON report."""

    device: str
    """The writer named on the wristbands, or "" if unknown. Consecutive missing taps reveal only the last writer."""
    taps: int
    spent_minor: int
    put_on_minor: int
    unclear: int
    """The number of taps whose amount is unknown."""


@dataclass(frozen=True, slots=True)
class LedgerTotals:
    """Counts and account balances. Debits are positive."""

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
