"""Decides online checks: may a wristband spend from the record that it presented? No I/O.

| Condition | Verdict |
|---|---|
| a double spend blocks the wristband, or its account was also reissued to another | HELD (blocked) |
| a manager unblocked another copy, and rejected this record | HELD |
| the balance was paid to a bank account or donated | ALLOWED, but nothing |
| a valid tap has consumed the record | SPENT |
| no known tap wrote the record | undecided: its entry has not arrived |
| the tap that wrote the record is invalid | NOT_COUNTED |
| the account is below the record's balance, and the history has gaps | undecided: a top-up may be missing |
| the account is negative | OVERDRAWN |
| otherwise | ALLOWED, up to the account's unreserved balance and the per-tap cap |

A record that was aborted, or that a manager's adjustment has settled, counts as written by a valid tap. After a payment
by hand or an expiry, a check that would be undecided allows nothing, so that no till falls back on the record.

A reissue is always ALLOWED up to the unreserved balance, because it is the remedy for the other verdicts.

Missing information never causes a refusal. The decision depends only on the ledger's contents, so it is repeatable.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from gateway.settlement.accounting.ledger import CLOSING_ACCOUNT
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, Transaction
from mesh.payments.formats.approval import Approval, parse_approval
from mesh.payments.formats.online_check import CheckVerdict
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.adjustments import settled_records
from mesh.payments.views.wristbands.decisions import blocking_conflicts, rejected_records
from mesh.payments.views.wristbands.payouts import paid_out_minor
from mesh.payments.views.wristbands.statement import account_statement
from mesh.payments.views.wristbands.witnesses import Wristbands


@dataclass(frozen=True, slots=True)
class CheckDecision:
    verdict: CheckVerdict
    allowed_minor: int = 0


class CheckRow(NamedTuple):
    """An online check of one wristband record or approval, with the current decision. `card` is the wristband id."""

    card: bytes
    record_hash: bytes
    log: int
    """The number of the log that contains the request."""
    verdict: int | None = None
    allowed_minor: int = 0
    entries: int = 0
    """The ledger's entry count at the time of the decision."""
    changed: int = 0
    """The decision's sequence number, starting at 1; 0 while undecided."""

    @property
    def judgement(self) -> CheckDecision | None:
        """The decision, or None while undecided."""
        return None if self.verdict is None else CheckDecision(CheckVerdict(self.verdict), self.allowed_minor)

    @property
    def approval(self) -> Approval | None:
        return parse_approval(self.card, self.record_hash)

    @property
    def granted(self) -> Approval | None:
        """The approval, if it is granted and not released."""
        approval = self.approval
        return approval if approval is not None and approval.is_granted(self.verdict, self.allowed_minor) else None

    @property
    def is_final(self) -> bool:
        """True for an approval that is granted, and so may have been used, or can no longer be used."""
        return self.approval is not None and (self.granted is not None or self.verdict == CheckVerdict.SPENT)


def find_writer(record_hash: bytes, transactions: Sequence[Transaction]) -> Transaction | None:
    """Return the transaction that wrote a record, whether valid or not."""
    written = record_hash[:HASH_PREFIX_BYTES]
    return next((tx for tx in transactions if tx.written == written), None)


def decide_check(
    record_hash: bytes,
    record_balance_minor: int,
    account: WristbandAccount,
    *,
    has_gaps: bool,
    is_reissued_twice: bool = False,
    tap_minor_max: int = AMOUNT_MINOR_MAX,
    reserved_minor: int = 0,
    is_aborted: bool = False,
) -> CheckDecision | None:
    """Apply the table in the module docstring. Return None if the check is undecided.

    `tap_minor_max` enforces the caps on older tills that do not know them, so that a balance forged by a stolen till
    cannot be paid out at once. `reserved_minor` is the sum of the wristband's open approvals.
    """
    presented = record_hash[:HASH_PREFIX_BYTES]
    if blocking_conflicts(account) or is_reissued_twice or presented in rejected_records(account):
        return CheckDecision(CheckVerdict.HELD)
    if paid_out_minor(account.payouts):
        return CheckDecision(CheckVerdict.ALLOWED)
    if any(tx.consumed == presented for tx in account.counted):
        return CheckDecision(CheckVerdict.SPENT)
    adjustments = [signed.body for signed in account.adjustments]
    is_closed = any(one.reason in CLOSING_ACCOUNT and one.wristband_minor for one in adjustments)
    undecided = CheckDecision(CheckVerdict.ALLOWED) if is_closed else None
    settled = {one.subject for one in adjustments if one.gap is not None} | settled_records(account)
    if not (is_aborted or presented in settled or any(tx.written == presented for tx in account.counted)):
        is_known = find_writer(record_hash, account.uncounted) is not None
        return CheckDecision(CheckVerdict.NOT_COUNTED) if is_known else undecided
    if account.balance_minor < record_balance_minor and has_gaps:
        return undecided
    if account.balance_minor < 0:
        return CheckDecision(CheckVerdict.OVERDRAWN)
    return CheckDecision(CheckVerdict.ALLOWED, max(0, min(account.balance_minor - reserved_minor, tap_minor_max)))


def decide_reissue(cards: Wristbands, card: bytes, reserved_minor: int) -> CheckDecision:
    """Decide how much of an account a till may move to a new wristband."""
    movable_minor = account_statement(cards, card, ()).movable_minor
    return CheckDecision(CheckVerdict.ALLOWED, max(0, min(movable_minor - reserved_minor, AMOUNT_MINOR_MAX)))


def tap_minor_max(config: VenueConfig | None) -> int:
    """Return the largest amount that one sale or payout may debit."""
    if config is None:
        return AMOUNT_MINOR_MAX
    return max(config.per_tap_cap_minor, config.caps.payout_minor)
