"""Decides online checks: may a wristband spend from the record that it presented? No I/O.

| Condition | Verdict |
|---|---|
| a double spend blocks the wristband, or its account was also reissued to another | HELD (blocked) |
| the office blocked it as lost, or a manager rejected this record or its parent | HELD |
| the record is outdated: a tap or a link consumed it, another branch has passed it, or it was replaced | SPENT |
| the balance was paid to a bank account or donated | ALLOWED, but nothing |
| no known tap wrote the record | undecided: its entry has not arrived |
| the tap that wrote the record is invalid | NOT_COUNTED |
| the account is below the record's balance, and the history has gaps | undecided: a top-up may be missing |
| the account is negative | OVERDRAWN |
| otherwise | ALLOWED, up to the account's unreserved balance and the per-tap cap |

A record that was aborted, or that a manager's adjustment has settled, counts as written by a valid tap. After a payment
by hand or an expiry, a check that would be undecided allows nothing, so that no till falls back on the record.

A reissue is always ALLOWED up to the unreserved balance, because it is the remedy for the other verdicts. It is allowed
nothing if its till does not know of another one.

Missing information causes no refusal, except after a payment by hand or an expiry. The decision depends only on the
ledger's contents, so it is repeatable.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from gateway.settlement.accounting.ledger import CLOSING_ACCOUNT
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, Transaction
from mesh.payments.formats.approval import Approval, parse_approval
from mesh.payments.formats.online_check import CheckVerdict
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.adjustments import settled_records
from mesh.payments.views.wristbands.decisions import blocking_conflicts
from mesh.payments.views.wristbands.payouts import paid_out_minor
from mesh.payments.views.wristbands.statement import account_statement, wristband_statement
from mesh.payments.views.wristbands.witnesses import WristbandSource


@dataclass(frozen=True, slots=True)
class CheckDecision:
    verdict: CheckVerdict
    allowed_minor: int = 0


_NOTHING_ALLOWED: Final = CheckDecision(CheckVerdict.ALLOWED, allowed_minor=0)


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
        if approval is not None and approval.is_granted(self.verdict, self.allowed_minor):
            return approval
        return None

    @property
    def is_final(self) -> bool:
        """True for an approval that is granted, and so may have been used, or can no longer be used."""
        if self.approval is None:
            return False
        return self.granted is not None or self.verdict == CheckVerdict.SPENT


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
    tap_minor_max: int = AMOUNT_MINOR_MAX,
    reserved_minor: int = 0,
    is_aborted: bool = False,
    refusal: CheckVerdict | None = None,
) -> CheckDecision | None:
    """Apply the table in the module docstring (spec/check.md). Return None if the check is undecided.

    `tap_minor_max` enforces the caps in the ledger too, so that a balance forged by a stolen till
    cannot be paid out at once. `reserved_minor` is the sum of the wristband's open approvals. `refusal` is HELD
    if an account was reissued both to it and to another, and otherwise the record's
    :func:`mesh.payments.views.wristbands.record_checks.outdated_verdict`.

    Suppose that a record shows 50.00, its account has 30.00, and 12.00 is reserved. If the history has a gap, the check
    is undecided, because a top-up of 20.00 may be missing. Otherwise it allows 18.00.
    """
    presented = record_hash[:HASH_PREFIX_BYTES]
    if blocking_conflicts(account):
        return CheckDecision(CheckVerdict.HELD)
    if refusal is not None:  # This precedes every ALLOWED, because even one with nothing grants a credit.
        return CheckDecision(refusal)
    if paid_out_minor(account.payouts):
        return _NOTHING_ALLOWED
    is_explained = is_aborted or _is_settled(presented, account) or _has_valid_writer(presented, account)
    if not is_explained:
        has_invalid_writer = find_writer(record_hash, account.uncounted) is not None
        if has_invalid_writer:
            return CheckDecision(CheckVerdict.NOT_COUNTED)
        return _undecided_unless_closed(account)
    may_lack_top_up = has_gaps and account.balance_minor < record_balance_minor
    if may_lack_top_up:
        return _undecided_unless_closed(account)
    if account.balance_minor < 0:
        return CheckDecision(CheckVerdict.OVERDRAWN)
    return _allow_unreserved(account.balance_minor, reserved_minor, cap_minor=tap_minor_max)


def _has_valid_writer(record: bytes, account: WristbandAccount) -> bool:
    return any(tx.written == record for tx in account.counted)


def _is_settled(record: bytes, account: WristbandAccount) -> bool:
    """True if a manager's adjustment stands in for the tap that wrote a record (spec/money.md, "Adjustments")."""
    ends_posted_gap = any(
        signed.body.gap is not None and signed.body.subject == record for signed in account.adjustments
    )
    return ends_posted_gap or record in settled_records(account)


def _undecided_unless_closed(account: WristbandAccount) -> CheckDecision | None:
    """Wait for the missing entries, unless the balance was paid by hand or has expired.

    The record still shows that money, and a till that gets no decision may fall back on it.
    """
    for signed in account.adjustments:
        if signed.body.reason in CLOSING_ACCOUNT and signed.body.wristband_minor:
            return _NOTHING_ALLOWED
    return None


def _allow_unreserved(balance_minor: int, reserved_minor: int, *, cap_minor: int) -> CheckDecision:
    """Allow what the open approvals leave, since a till may be paying those (spec/check.md, "Approvals")."""
    unreserved_minor = balance_minor - reserved_minor
    return CheckDecision(CheckVerdict.ALLOWED, max(0, min(unreserved_minor, cap_minor)))


def decide_reissue(
    source: WristbandSource, card: bytes, reserved_minor: int, *, is_rival: bool = False
) -> CheckDecision:
    """Decide how much of an account a till may move to a new wristband (spec/money.md, "Balances")."""
    if is_rival:  # Two reissues that do not know of each other block both new wristbands.
        return _NOTHING_ALLOWED
    posted = account_statement(source.cards, card, ())
    # Records without entries prove what was spent. A top-up that only they show may yet be aborted.
    movable_minor = min(posted.movable_minor, wristband_statement(source, card).movable_minor)
    return _allow_unreserved(movable_minor, reserved_minor, cap_minor=AMOUNT_MINOR_MAX)


def tap_minor_max(config: VenueConfig | None) -> int:
    """Return the largest amount that one sale or payout may debit."""
    if config is None:
        return AMOUNT_MINOR_MAX
    return max(config.per_tap_cap_minor, config.caps.payout_minor)
