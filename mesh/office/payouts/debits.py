"""Compare the bank's debits with the runs, because banks drop single transfers (spec/payout-runs.md, "Debits").

Nothing is signed: many transfers have the same amount, so a difference cannot tell whose was dropped. No I/O.
"""

from collections.abc import Iterator, Sequence
from decimal import Decimal
from typing import NamedTuple

from mesh.limits import TOTAL_MINOR_MAX
from mesh.office.payouts.runs import PayoutRefused, Run, total_minor
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.numbers import parse_typed_amount
from mesh.payments.views.wristbands.payouts import PayoutState, SignedPayout


class Debit(NamedTuple):
    """A booked debit in a bank statement: a batch, or a single transfer."""

    ids: frozenset[str]
    """Its references that may be the id of a run or of a payout."""
    amount: Decimal
    currency: str
    day: str


class DebitCheck(NamedTuple):
    file: str
    transfers: Sequence[SignedPayout]
    """Those that the bank should have debited."""
    debited_minor: int
    missing: Sequence[SignedPayout] = ()
    """The transfers without a debit, if the statement lists them singly."""

    @property
    def shortfall_minor(self) -> int:
        return total_minor(self.transfers) - self.debited_minor


def check_amount(run: Run, suffix: str, amount: str, currency: Currency) -> DebitCheck:
    """Compare a typed debit with one of a run's bank files, or raise `LocalError`."""
    if not run.in_file(suffix):
        raise PayoutRefused(f"no {suffix.upper()} file of run {run.name} was exported")
    debited_minor = parse_typed_amount(currency, amount.removeprefix("-"), maximum_minor=TOTAL_MINOR_MAX)
    return check_total(run, suffix, debited_minor)


def check_total(run: Run, suffix: str, debited_minor: int) -> DebitCheck:
    transfers = [payout for payout in run.in_file(suffix) if payout.state is not PayoutState.CANCELLED]
    return DebitCheck(f"payouts-{run.name}.{suffix}", transfers, debited_minor)


def check_debits(runs: Sequence[Run], debits: Sequence[Debit], currency: Currency) -> Iterator[DebitCheck]:
    """Check each SEPA file that the debits name. Other transfers are entered by hand, and have no id at the bank."""
    for run in runs:
        payment_ids = {payout.id.hex() for payout in run.in_file("xml")}
        references = {run.id.hex(), *payment_ids}
        of_run = [debit for debit in debits if debit.ids & references and debit.currency == currency.code]
        if not (of_run and payment_ids):
            continue
        itemised_minor = _sum_minor([debit for debit in of_run if debit.ids & payment_ids], currency)
        batch_minor = _sum_minor(of_run, currency) - itemised_minor
        # A camt.054 itemises the batch of a camt.053, so the two are the same money.
        check = check_total(run, "xml", max(batch_minor, itemised_minor))
        yield check if batch_minor > itemised_minor else _find_missing(check, of_run)


def _find_missing(check: DebitCheck, debits: Sequence[Debit]) -> DebitCheck:
    """A dropped transfer is no longer expected once the organiser has recorded it as returned."""
    debited_ids = {reference for debit in debits for reference in debit.ids}
    debited = [payout for payout in check.transfers if payout.id.hex() in debited_ids]
    missing = [payout for payout in check.transfers if payout.id.hex() not in debited_ids and not payout.is_reversed]
    if check.debited_minor != total_minor(debited):  # A bank may list only part of a batch, and pay the rest too.
        return check
    return check._replace(transfers=debited + missing, missing=missing)


def _sum_minor(debits: Sequence[Debit], currency: Currency) -> int:
    return sum(int(debit.amount.scaleb(currency.exponent)) for debit in debits)
