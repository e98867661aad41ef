"""Each cashier's cash payouts from replacement wristbands.

A cashier who knows a stranger's wristband number can move its 120.00 to a new wristband, and pay that out. The drawer
then counts exactly, and no rule is broken, because a guest who lost a wristband and goes home does the same. Only a
comparison of cashiers shows it, so this is a report and not a warning.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from gateway.settlement.reports.amount_table import MoneyFormat, format_amounts
from mesh.core.kinds import Kind, Operation
from mesh.errors import PeerError
from mesh.payments.entries.supplement import decode_supplement
from mesh.payments.entries.transaction import Transaction
from mesh.payments.formatting.table import format_section
from mesh.payments.views.lists.staff import cashier_label
from mesh.payments.views.night.scope import Scope
from mesh.payments.views.wristbands.cases import CaseSource, read_tap
from mesh.payments.views.wristbands.reissues import outgoing_reissues


class ReplacementPayouts(NamedTuple):
    """The sum of one cashier at one till."""

    cashier: str
    till: str
    payouts: int
    amount_minor: int


def sum_replacement_payouts(source: CaseSource, scope: Scope, names: Mapping[int, str]) -> list[ReplacementPayouts]:
    """Return the sums of a night or of the event, largest first. `names` has the cashiers by number."""
    amounts = defaultdict[tuple[int, str], list[int]](list)
    log_id_of = source.wristband_source().cards.log_id
    for payout in _find_payouts(source):
        if scope.night_of is None or scope.night in {None, scope.night_of(log_id_of(payout), payout.seq)}:
            till = source.genesis(payout.log).certificate.name
            amounts[_cashier_of(source, payout), till].append(payout.amount_minor)
    sums = (
        ReplacementPayouts(cashier_label(names, cashier) or "Not signed in", till, len(paid), sum(paid))
        for (cashier, till), paid in amounts.items()
    )
    return sorted(sums, key=lambda row: (-row.amount_minor, row))


def replacement_payout_lines(sums: Sequence[ReplacementPayouts], money: MoneyFormat) -> list[str]:
    rows = [(f"{row.cashier}, {row.till}", {"Number": row.payouts, "Amount": row.amount_minor}) for row in sums]
    table = format_amounts("Cashier", rows, money, counts=["Number"])
    return format_section("Payouts from replacement wristbands", table)


def replacement_payout_fields(sums: Sequence[ReplacementPayouts]) -> list[dict[str, str | int]]:
    return [
        {"cashier": row.cashier, "device": row.till, "payouts": row.payouts, "amount_minor": row.amount_minor}
        for row in sums
    ]


def _find_payouts(source: CaseSource) -> Iterator[Transaction]:
    """The candidates for a case include every replaced wristband, so no other account is read."""
    reissues = (txn for card in source.disputed_wristbands() for txn in outgoing_reissues(source.account(card)))
    replacements = {read_tap(source, reissue).moved_to for reissue in reissues}
    for card in filter(None, replacements):
        for txn in source.account(card).counted:
            if txn.operation == Operation.PAYOUT and not read_tap(source, txn).is_top_up_void:
                yield txn


def _cashier_of(source: CaseSource, payout: Transaction) -> int:
    """A till names its cashier in the entry before the tap, if anybody is signed in."""
    for entry in source.entries_at(payout.log, payout.seq - 1):
        if entry.kind == Kind.SUPPLEMENT:
            with suppress(PeerError):
                return decode_supplement(entry.body).cashier
    return 0
