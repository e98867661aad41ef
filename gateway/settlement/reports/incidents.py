"""The sections of `tapmesh settlement show` about what went wrong. Each is empty if nothing did. No I/O."""

import shlex
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from gateway.settlement.accounting.ingest import BAD_SIGNATURE, TOO_MANY_CHECKS
from gateway.settlement.accounting.overview import LedgerOverview
from gateway.settlement.accounting.results import (
    ImplicatedDevice,
    MissingTaps,
    PostedConflict,
    PostedLoss,
    PostedReimbursement,
    ReusedVoucher,
)
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.reports.amount_table import MoneyFormat, format_amounts
from gateway.settlement.reports.report import LISTED_MAX
from mesh.limits import ACCUSATIONS_PER_READER_MAX, ENTRY_SEQ_MAX
from mesh.payments.entries.reasons import describe_reason
from mesh.payments.formatting.labels import operation_label
from mesh.payments.formatting.table import format_table
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.quota_text import quota_advice, quota_problem
from mesh.payments.views.reports.labels import loss_label
from mesh.payments.views.wristbands.caps import describe_cap_violation
from mesh.payments.views.wristbands.cases import case_id
from mesh.payments.views.wristbands.losses import REASON_TEXTS
from mesh.payments.views.wristbands.number import wristband_number

_ROWS_MAX: Final = 100
_QUARANTINE_TEXTS: Final = {BAD_SIGNATURE: "invalid signature", TOO_MANY_CHECKS: "too many online checks"}
"""The words for the ledger's own quarantine reasons, whose stored text must not change."""


def case_lines(conflicts: Sequence[PostedConflict], money: MoneyFormat) -> Iterator[str]:
    if conflicts:
        rows = [_case_cells(conflict, money) for conflict in conflicts[:_ROWS_MAX]]
        yield from format_table([("Case ID", "Status", "At risk", "Lost", "Conflicting taps"), *rows], "<<>><")
        more = f" {len(conflicts) - len(rows):,} more are not shown." if conflicts[_ROWS_MAX:] else ""
        yield f"Note: A case ID begins with the wristband's number.{more} For details, see 'tapmesh cases'."


def _case_cells(conflict: PostedConflict, money: MoneyFormat) -> tuple[str, ...]:
    taps = "; ".join(
        f"{operation_label(tap.operation, is_void=tap.is_top_up_void)} of {money(tap.amount_minor)} at {tap.author}"
        for tap in conflict.taps
    )
    status = (conflict.resolution or "open").replace("_", " ").capitalize()
    amounts = money(conflict.at_risk_minor), money(conflict.lost_minor)
    return case_id(conflict.card, conflict.consumed), status, *amounts, taps


def loss_lines(losses: Sequence[PostedLoss], money: MoneyFormat) -> Iterator[str]:
    rows = [
        (
            wristband_number(loss.card) if loss.card else "",
            " and ".join(loss.devices),
            loss_label(loss.account, loss.reason),
            money(loss.amount_minor),
            REASON_TEXTS[loss.reason],
        )
        for loss in losses[:_ROWS_MAX]
    ]
    if rows:
        yield from format_table([("Wristband", "Where", "Type", "Amount", "Reason"), *rows], "<<<><")
    if rest := losses[_ROWS_MAX:]:
        yield f"Smaller items not shown: {len(rest):,}, totalling {money(sum(loss.amount_minor for loss in rest))}."


def reimbursement_lines(reimbursements: Sequence[PostedReimbursement], money: MoneyFormat) -> Iterator[str]:
    rows = [
        (wristband_number(one.card), one.till, money(one.amount_minor), f"{money(one.bought_minor)} at {one.bar}")
        for one in reimbursements
    ]
    if rows:
        yield from format_table([("Wristband", "Issued by", "Amount", "First disputed purchase"), *rows], "<<><")


def missing_tap_lines(missing: Sequence[MissingTaps], money: MoneyFormat) -> Iterator[str]:
    unknown = "Taps of unknown amount"
    rows = [
        (
            one.device or "Unknown device",
            {"Taps": one.taps, "Debited": one.spent_minor, "Credited": one.put_on_minor, unknown: one.unclear},
        )
        for one in missing
    ]
    if rows:
        yield from format_amounts("Last tapped at", rows, money, optional=[unknown], counts=["Taps", unknown])
        yield "Note: Wristbands show these taps, but the ledger has not received them. They are not posted."


def voucher_lines(vouchers: Iterable[ReusedVoucher], money: MoneyFormat) -> Iterator[str]:
    rows = [
        (voucher.number, sale.device, sale.receipt_id, money(sale.amount_minor))
        for voucher in vouchers
        for sale in voucher.sales
    ]
    if rows:
        yield from format_table([("Voucher", "Bar", "Receipt", "Amount"), *rows], "<<>")
        yield "Note: The venue owes the bars for all of these sales."


def warning_lines(
    ledger: VenueLedger,
    overview: LedgerOverview,
    config: VenueConfig | None,
    reimbursements: Iterable[PostedReimbursement],
) -> Iterator[str]:
    """Yield a line for each device that someone has to check."""
    for bar in overview.unstopped_bars():
        if bar.runs_twice:
            yield f"TWO MACHINES RUN AS {bar.device.name}: stop the copy, and keep both directories"
    if config is not None:
        yield from (describe_cap_violation(one, config.currency) for one in ledger.reports.beyond_caps(overview))
        yield from _reimbursement_warnings(reimbursements, config)
    for device in ledger.reports.named_devices(LISTED_MAX):
        if device.alone > ACCUSATIONS_PER_READER_MAX:
            yield suspect_device_warning(device)
    for usage in ledger.quotas.limited():
        advice = "It has been revoked" if usage.device.serial in ledger.revoked_serials() else quota_advice(usage)
        yield f"{quota_problem(usage)}. {advice}."
    yield from _trust_warnings(ledger)


def _reimbursement_warnings(reimbursements: Iterable[PostedReimbursement], config: VenueConfig) -> Iterator[str]:
    by_wristband: defaultdict[bytes, list[PostedReimbursement]] = defaultdict(list)
    for one in reimbursements:
        by_wristband[one.card].append(one)
    money, limit_minor = config.currency.format, config.caps.copy_minor
    for wristband, paid in by_wristband.items():
        if (total_minor := sum(one.amount_minor for one in paid)) > limit_minor:
            yield (
                f"Check {', '.join(sorted({one.till for one in paid}))}: wristband {wristband_number(wristband)} was "
                f"reimbursed {money(total_minor)}, but the limit is {money(limit_minor)} per wristband."
            )


def suspect_device_warning(device: ImplicatedDevice) -> str:
    """Return the operator's warning about a device that is the only witness of many double spends."""
    others = f" The same double spends also involve {' and '.join(device.like)}." if device.like else ""
    return (
        f"Check {device.name}: it is involved in the double spends of {device.cards} wristbands, and in {device.alone} "
        f"of them no other device confirms its taps. Either cloned wristbands are used there, or it is forging "
        f"taps.{others} If it is missing or stolen, run: tapmesh venue revoke {shlex.quote(device.name)}"
    )


def _trust_warnings(ledger: VenueLedger) -> Iterator[str]:
    """Yield one line per device and cause. The JSON report has the logs and positions."""
    for name in sorted({log.author for log in ledger.reports.contested_logs(LISTED_MAX)}):
        yield (
            f"Check {name}: its log has a fork or an invalid signature, so its taps after that point are in suspense. "
            "Stop any copy of the device, and keep its directory."
        )
    for name in sorted({log.author for log in ledger.reports.revoked_logs(LISTED_MAX)}):
        yield f"{name} is revoked. Any taps after its cutoff are in suspense."
    quarantined = Counter((entry.author, entry.reason) for entry in ledger.reports.set_aside(ENTRY_SEQ_MAX))
    for (name, reason), number in quarantined.most_common(_ROWS_MAX):
        entries = "1 entry is" if number == 1 else f"{number:,} entries are"
        yield f"Check {name}: {entries} quarantined ({_QUARANTINE_TEXTS.get(reason) or describe_reason(reason)})."
