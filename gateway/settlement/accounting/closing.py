"""Read-only queries for the end-of-night report: caps, losses, reimbursements and reused vouchers."""

from collections.abc import Mapping

from gateway.settlement.accounting.accounts import WristbandAccounts
from gateway.settlement.accounting.ledger import Account
from gateway.settlement.accounting.logs import LedgerLogs
from gateway.settlement.accounting.results import PostedLoss, PostedReimbursement, ReusedVoucher, VoucherSale
from gateway.settlement.accounting.rows import LedgerRows
from mesh.core.chain import Genesis
from mesh.core.entry import decode_entry
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.core.log_flags import stated_night
from mesh.payments.entries.tap_body import DEPOSIT_RETURN_START, decode_taps
from mesh.payments.entries.tap_validation import validate_taps
from mesh.payments.entries.transaction import Transaction
from mesh.payments.views.register.voucher_number import group_digits
from mesh.payments.views.register.vouchers import VOUCHER_TENDER_PREFIX, Redemption, VouchersView
from mesh.payments.views.wristbands.account import WristbandAccount, index_by_record_read, walk_branch
from mesh.payments.views.wristbands.caps import CapViolation, Renewals, TillTotalsView
from mesh.payments.views.wristbands.losses import LossReason, explain_losses, untrusted_top_ups_minor


def exceeded_caps(rows: LedgerRows, logs: LedgerLogs, renewals: Renewals) -> list[CapViolation]:
    """Return the caps that tills and readers exceeded (spec/check.md, "Caps"). Empty without a venue configuration."""
    config = logs.document.document()
    if config is None:
        return []
    cash = TillTotalsView(renewals=renewals)
    for log in logs.by_id.values():
        if log.lane is Lane.MONEY and log.certificate.roles & SELLING:
            is_till = Role.TILL in log.certificate.roles
            stored = rows.entries(log.number)
            # At a bar, only deposit returns count towards a cap, so its other entries are not decoded.
            entries = [decode_entry(data) for _, data in stored if is_till or DEPOSIT_RETURN_START.search(data)]
            taps = [entry for entry in entries if entry.kind == Kind.TAP]
            decoded = decode_taps([entry.body for entry in taps])
            cash.open_log(log.log_id, log.certificate, stated_night(log.genesis))
            cash.fold(log.log_id, [entry.id for entry in taps], decoded, validate_taps(decoded, log.context.author))
    return cash.beyond(config.caps, config.limits.period)


def list_losses(rows: LedgerRows, accounts: WristbandAccounts, logs: LedgerLogs) -> list[PostedLoss]:
    """Return the items of the loss and suspense accounts with their reasons, largest first."""
    names = {log.number: log.certificate.name for log in logs.by_id.values()}
    losses = []
    for wristband in rows.prefetch_taps({*rows.irregular_cards(), *(wristband for wristband, _ in rows.debtors())}):
        transactions, postings = accounts.history(wristband)
        in_suspense = [tx for tx in transactions if (tx.entry_id, Account.SUSPENSE) in postings.lines]
        for loss in explain_losses(
            postings.account, in_suspense, lambda log: logs.contexts[log].is_revoked, has_gaps=postings.has_holes
        ):
            if loss.reason is not LossReason.REIMBURSEMENT:  # `list_reimbursements` has more detail.
                devices = tuple(sorted({names[log] for log in loss.logs}))
                losses.append(PostedLoss(loss.account, loss.reason, loss.amount_minor, wristband, devices))
    return sorted(losses, key=_largest_first)


def _largest_first(loss: PostedLoss) -> tuple[int, str, str, int, bytes, tuple[str, ...]]:
    return -abs(loss.amount_minor), loss.account, loss.reason, loss.amount_minor, loss.card, loss.devices


def sum_untrusted_top_ups(rows: LedgerRows, accounts: WristbandAccounts, logs: LedgerLogs) -> int:
    """Return the top-ups after revoked tills' cutoffs, less each wristband's voids and payouts after them."""
    total_minor = 0
    for wristband in rows.prefetch_taps(set(rows.irregular_cards())):
        transactions, postings = accounts.history(wristband)
        in_suspense = (tx for tx in transactions if (tx.entry_id, Account.SUSPENSE) in postings.lines)
        total_minor += untrusted_top_ups_minor(postings.account, in_suspense, lambda log: logs.contexts[log].is_revoked)
    return total_minor


def list_reimbursements(
    rows: LedgerRows, accounts: WristbandAccounts, logs: LedgerLogs, limit: int
) -> list[PostedReimbursement]:
    """Return the reimbursements paid to owners of cloned wristbands, sorted by wristband."""
    names = {log.number: log.certificate.name for log in logs.by_id.values()}
    reimbursements = []
    for wristband in rows.prefetch_taps(dict(accounts.claims())):
        account = accounts.account(wristband)
        for paid in sorted(paid for paid in account.borne if not paid.is_top_up):
            purchase = _first_purchase(account, paid.tap_id, paid.consumed)
            reimbursements.append(
                PostedReimbursement(
                    card=wristband,
                    amount_minor=paid.amount_minor,
                    till=names[paid.log],
                    log_id=logs.contexts[paid.log].log_id,
                    seq=paid.seq,
                    bar=names[purchase.log],
                    bought_minor=purchase.amount_minor,
                )
            )
    return reimbursements[:limit]


def _first_purchase(account: WristbandAccount, tap_id: bytes, consumed: bytes) -> Transaction:
    """Return the first debit from the tap that a reimbursement names onwards, or else that tap."""
    # A link can share a tap's id (spec/money.md, "History"). Prefer the one that consumed the named record.
    candidates = [tx for tx in account.history if tx.tap_id == tap_id]
    named = next((tx for tx in candidates if tx.consumed == consumed), candidates[0])
    branch = walk_branch(named, index_by_record_read(account.history))
    return next((tx for tx in branch if tx.delta_minor < 0), named)


def vouchers_used_twice(rows: LedgerRows, logs: LedgerLogs) -> list[ReusedVoucher]:
    """Return the vouchers that paid for more than one sale, sorted by number."""
    vouchers = VouchersView(logs.trust)
    for log in logs.by_id.values():
        if log.lane is not Lane.MONEY:
            continue
        for entry_id, data in rows.entries(log.number):
            if VOUCHER_TENDER_PREFIX not in data:
                continue
            entry = decode_entry(data)
            if entry.kind == Kind.SALE and log.certificate.roles & SELLING:
                vouchers.add(log.log_id, entry.seq, entry_id, entry.time_ms, entry.body)
    return list_reused_vouchers(vouchers, {log_id: log.genesis for log_id, log in logs.by_id.items()})


def list_reused_vouchers(vouchers: VouchersView, geneses: Mapping[bytes, Genesis]) -> list[ReusedVoucher]:
    def describe(use: Redemption) -> VoucherSale:
        register = geneses[use.log_id].certificate
        return VoucherSale(register.name, use.receipt, use.amount_minor, use.time_ms, register.receipt_id(use.receipt))

    return [
        ReusedVoucher(group_digits(number.decode()), tuple(map(describe, uses)))
        for number, uses in vouchers.used_twice().items()
    ]
