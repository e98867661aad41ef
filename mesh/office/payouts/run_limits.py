"""Splits a plan into runs that a bank accepts. Banks limit the transfers in a file, and the sum per day."""

from __future__ import annotations

from dataclasses import dataclass, replace

from mesh.errors import LocalError
from mesh.limits import TOTAL_MINOR_MAX
from mesh.office.payouts.planning import ClaimHold, HeldBack, Payment, Plan
from mesh.payments.entries.bank_payout import PayoutMethod
from mesh.payments.formats.currency import Currency


@dataclass(frozen=True, slots=True)
class RunLimits:
    """Donations count towards neither limit."""

    transfers: int | None = None
    total: str = ""
    """An amount, as it was typed."""
    all_runs: bool = False
    """True to plan as many runs as it takes, instead of only the first."""


def _parse_total(currency: Currency, typed: str) -> int:
    if not (total_minor := currency.parse(typed, maximum_minor=TOTAL_MINOR_MAX)):
        raise LocalError("the limit on a run's total must be above zero. Nothing was signed")
    return total_minor


def apply_limits(plan: Plan, limits: RunLimits) -> Plan:
    """Fill the runs one after the other, with the oldest claims first."""
    if limits.transfers is None and not limits.total:
        return plan
    total_max = _parse_total(plan.currency, limits.total) if limits.total else TOTAL_MINOR_MAX
    runs, held, count, total_minor = [list[Payment]()], list(plan.held), 0, 0
    for payment in sorted(plan.payments, key=lambda one: one.claim.time_ms):
        amount_minor = payment.payable.amount_minor
        if payment.method is PayoutMethod.DONATION:
            runs[0].append(payment)
        elif amount_minor > total_max:
            held.append(HeldBack(payment.claim.wristband, amount_minor, (ClaimHold.ABOVE_LIMIT,)))
        else:
            if count == limits.transfers or total_minor + amount_minor > total_max:
                runs.append([])
                count = total_minor = 0
            runs[-1].append(payment)
            count, total_minor = count + 1, total_minor + amount_minor
    signed = len(runs) if limits.all_runs else 1
    deferred = [payment for run in runs[signed:] for payment in run]
    return replace(plan, runs=[run for run in runs[:signed] if run], held=held, deferred=deferred)
