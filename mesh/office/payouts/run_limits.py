"""Splits a plan into runs that a bank accepts. Banks limit the transfers in a file, and the sum per day."""

from dataclasses import dataclass

from mesh.errors import LocalError
from mesh.limits import TOTAL_MINOR_MAX
from mesh.office.payouts.holds import ClaimHold, HeldBack
from mesh.office.payouts.planning import Payment, Plan
from mesh.payments.entries.bank_payout import PayoutMethod
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.numbers import parse_typed_amount
from mesh.values import replace


@dataclass(frozen=True, slots=True)
class RunLimits:
    """Donations count towards neither limit."""

    transfers: int | None = None
    total: str = ""
    """An amount, as it was typed."""
    all_runs: bool = False
    """True to plan as many runs as it takes, instead of only the first."""


def _parse_total(currency: Currency, typed: str) -> int:
    if not (total_minor := parse_typed_amount(currency, typed, maximum_minor=TOTAL_MINOR_MAX)):
        raise LocalError("the limit on a run's total must be above zero. Nothing was signed")
    return total_minor


def apply_limits(plan: Plan, limits: RunLimits) -> Plan:
    """Fill the runs one after the other, with the oldest claims first (spec/payout-runs.md, "Signing").

    No payment is split, and no transfer overtakes an older one. With a limit of 100.00, transfers of 60.00, 50.00,
    120.00 and 30.00 give a run of 60.00 and a run of 80.00. The 120.00 fits in no run, and is held back.
    """
    if limits.transfers is None and not limits.total:
        return plan
    total_max = _parse_total(plan.currency, limits.total) if limits.total else TOTAL_MINOR_MAX
    runs: list[list[Payment]] = [[]]
    held = list(plan.held)
    run_transfers = 0
    run_total_minor = 0
    for payment in sorted(plan.payments, key=lambda payment: payment.claim.time_ms):
        amount_minor = payment.payable.amount_minor
        if payment.method is PayoutMethod.DONATION:  # It is in no bank file.
            runs[0].append(payment)
            continue
        if amount_minor > total_max:
            held.append(HeldBack(payment.claim.wristband, amount_minor, (ClaimHold.ABOVE_LIMIT,)))
            continue
        is_run_full = run_transfers == limits.transfers
        would_exceed_total = run_total_minor + amount_minor > total_max
        if is_run_full or would_exceed_total:
            runs.append([])
            run_transfers = 0
            run_total_minor = 0
        runs[-1].append(payment)
        run_transfers += 1
        run_total_minor += amount_minor
    runs_to_sign = len(runs) if limits.all_runs else 1
    deferred = [payment for run in runs[runs_to_sign:] for payment in run]
    return replace(plan, runs=[run for run in runs[:runs_to_sign] if run], held=held, deferred=deferred)
