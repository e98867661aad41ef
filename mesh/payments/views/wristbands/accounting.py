"""Apply one version of the accounting rules to a wristband. Devices and the ledger both call this."""

from collections.abc import Callable, Collection, Iterable, Sequence
from functools import partial
from typing import NamedTuple

from mesh.payments.entries.transaction import Transaction
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.account import ReimbursementClaim, WristbandAccount, compute_account
from mesh.payments.views.wristbands.adjustments import apply_adjustments
from mesh.payments.views.wristbands.claims import signed_adjustments
from mesh.payments.views.wristbands.disputes import guest_records
from mesh.payments.views.wristbands.history import ReadRecords, link_history
from mesh.payments.views.wristbands.losses import suspense_transactions
from mesh.payments.views.wristbands.payouts import SignedPayout, paid_out_minor
from mesh.payments.views.wristbands.reimbursements import apply_reimbursements, claims_under
from mesh.payments.views.wristbands.uncorroborated import exclude_uncorroborated, is_vouched_for
from mesh.values import replace


class Aborts(NamedTuple):
    """Tests for a trusted abort of a transaction, of the record with a hash prefix, and of a tap id."""

    has_tap: Callable[[Transaction], bool]
    has_record: Callable[[bytes], bool]
    has_tap_id: Callable[[bytes], bool]


def apply_rules(
    rules: int,
    transactions: Sequence[Transaction],
    invalid_ids: Collection[bytes],
    claims: Iterable[ReimbursementClaim],
    *,
    is_revoked: Callable[[int], bool],
    aborts: Aborts,
    read: ReadRecords,
    payouts: tuple[SignedPayout, ...] = (),
) -> WristbandAccount:
    """Compute a wristband's account before carry-over (spec/money.md, "Order of evaluation").

    Args:
        rules: The event's rules version.
        transactions: All of the wristband's transactions.
        invalid_ids: The entry id prefixes of those that are untrusted or aborted.
        claims: The trusted claims of tills and managers that were not aborted.
        is_revoked: Takes a log number.
        aborts: Consulted only for adjustments.
        read: Describes the records that a transaction read and wrote.
        payouts: The wristband's bank payouts.
    """

    def link(account: WristbandAccount) -> WristbandAccount:
        return link_history(account, read) if rules_of(rules).links_history else account

    account = link(compute_account(transactions, invalid_ids))
    claims = claims_under(rules, claims)
    if claims and not account.conflicts:
        with_invalid_taps = link(compute_account(transactions))
        if not with_invalid_taps.conflicts:
            # Only a manager can dispute a history without forks, so the tills' claims are dropped.
            claims = [claim for claim in claims if claim.decision]
    if rules_of(rules).excludes_uncorroborated and account.conflicts:
        vouched = None
        if rules_of(rules).accepts_vouched_branches:
            vouched = partial(is_vouched_for, guest_records(account, claims), read)
        ignores_reissues = rules_of(rules).keeps_taps_beside_reissues
        corroborated = exclude_uncorroborated(account, is_revoked, vouched, ignores_reissues=ignores_reissues)
        if corroborated is not account:
            account = link(corroborated)
    if payouts:
        account = replace(account, balance_minor=account.balance_minor - paid_out_minor(payouts), payouts=payouts)
    account = replace(account, rules=rules)
    if adjustments := list(signed_adjustments(claims)):
        aborted = set(filter(aborts.has_tap, account.uncounted))
        in_suspense = suspense_transactions(account, aborted)
        account = apply_adjustments(account, adjustments, in_suspense, read, aborts.has_record, aborts.has_tap_id)
    if claims:
        return apply_reimbursements(account, claims)
    return account
