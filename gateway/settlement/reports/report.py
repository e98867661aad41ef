"""The JSON reports of `settlement show --json`, ``GET /v1/ledger`` and ``GET /v1/status`` (docs/spec/settlement.md)."""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from gateway.settlement.accounting.closing import list_reused_vouchers
from gateway.settlement.accounting.ledger import OPTIONAL_ACCOUNTS, Account
from gateway.settlement.accounting.overview import LedgerOverview
from gateway.settlement.accounting.results import LedgerTotals, MissingTaps, PostedConflict, ReusedVoucher, VoucherSale
from gateway.settlement.accounting.takings import TakingsReport
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.checkpoint import ServiceHoldings
from gateway.settlement.register_cache import RegisterTotals, cached_totals, sum_register
from gateway.settlement.reports.takings_report import manager_adjustment_fields, total_sales_fields
from mesh.core.certificate import DeviceCertificate
from mesh.core.series import SERIES
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.views.night.report_json import report_fields
from mesh.payments.views.reports.drawer_reading import read_drawers
from mesh.payments.views.wristbands.caps import CapViolation
from mesh.payments.views.wristbands.losses import REASON_TEXTS
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.risk import Risk, assess_event

LISTED_MAX: Final = 1000
"""The maximum length of a report's lists of wristbands, conflicts, untrusted logs and quarantined entries."""


class _FromEntries(NamedTuple):
    """The parts of a report that take a pass over every entry, unless they are cached."""

    registers: Sequence[RegisterTotals]
    beyond_caps: Sequence[CapViolation]
    reused_vouchers: Sequence[ReusedVoucher]


def ledger_report(ledger: VenueLedger) -> dict[str, object]:
    """Return totals, heads, takings and anomalies, from no cache. Amounts are in minor units, with debits positive."""
    reports, overview = ledger.reports, ledger.reports.overview()
    from_entries = _FromEntries(
        list(map(sum_register, reports.registers())), reports.beyond_caps(overview), reports.vouchers_used_twice()
    )
    return _report(ledger, overview, from_entries)


def ledger_report_with_drawers(holdings: ServiceHoldings, directory: Path) -> dict[str, object]:
    """Return the same from the caches in the service's directory, and add the night report's drawers."""
    ledger, views, config = holdings.ledger, holdings.views, holdings.ledger.document()
    from_entries = _FromEntries(
        cached_totals(ledger, directory),
        [] if config is None else views.cash.beyond(config.caps, config.limits.period),
        list_reused_vouchers(views.vouchers, holdings.geneses),
    )
    drawers = [report_fields(shift.drawer) for shift in read_drawers(holdings).shifts]
    return {**_report(ledger, ledger.reports.overview(), from_entries), "drawers": drawers}


def _report(ledger: VenueLedger, overview: LedgerOverview, from_entries: _FromEntries) -> dict[str, object]:
    totals, conflicts = ledger.totals(), ledger.reports.conflicts(ENTRY_SEQ_MAX)
    risk = total_risk(ledger, totals, conflicts)
    return {
        **ledger_counts(totals),
        "epoch": ledger.epoch.hex(),
        "accounts": {
            account.name.lower(): totals.accounts[account]
            for account in Account
            if totals.accounts[account] or account not in OPTIONAL_ACCOUNTS
        },
        "sales_minor": -totals.accounts[Account.VENUE_SALES],
        "balanced": totals.balanced,
        "heads": [
            {"log": log.log_id.hex(), "heads": [{"seq": head.seq, "id": head.id.hex()} for head in log.heads]}
            for log in ledger.uploaded_heads()
        ],
        "at_risk_minor": risk.at_risk_minor,
        "lost_minor": risk.lost_minor,
        "conflicts": [_conflict(conflict) for conflict in conflicts[:LISTED_MAX]],
        **_trust_section(ledger),
        "up_to_date": ledger.is_up_to_date,
        **_takings_section(ledger, from_entries.registers),
        **_anomalies_section(ledger, from_entries),
        **_devices_section(overview),
    }


def total_risk(ledger: VenueLedger, totals: LedgerTotals, conflicts: Iterable[PostedConflict]) -> Risk:
    """Return the event's amounts at risk and lost, given all its double spends."""
    balances_minor = {account.name.lower(): balance for account, balance in totals.accounts.items()}
    return assess_event(
        (conflict.at_risk_minor for conflict in conflicts), balances_minor, ledger.reports.credited_top_ups()
    )


def _devices_section(overview: LedgerOverview) -> dict[str, object]:
    def describe(device: DeviceCertificate) -> dict[str, object]:
        return {"device": device.name, "serial": str(device.serial), "heard_ms": overview.heard_ms.get(device.serial)}

    return {
        **overview.finality.fields(),
        "open": [{**describe(bar.device), "runs_twice": bar.runs_twice} for bar in overview.unclosed_bars()],
        "gateways": [describe(gateway) for gateway in overview.gateways],
    }


def _trust_section(ledger: VenueLedger) -> dict[str, object]:
    return {
        "named": [
            {"device": device.name, "serial": str(device.serial), "cards": device.cards, "alone": device.alone}
            for device in ledger.reports.named_devices(LISTED_MAX)
        ],
        "contested": [
            {"log": log.log_id.hex(), "device": log.author, "from_seq": log.from_seq, "heads": log.heads}
            for log in ledger.reports.contested_logs(LISTED_MAX)
        ],
        "revoked": [
            {"log": log.log_id.hex(), "device": log.author, "number": log.number, "counted_to": log.counted_to}
            for log in ledger.reports.revoked_logs(LISTED_MAX)
        ],
        "set_aside": [
            {"log": e.log_id.hex(), "device": e.author, "seq": e.seq, "entry": e.id.hex(), "reason": e.reason}
            for e in ledger.reports.set_aside(LISTED_MAX)
        ],
        "over_quota": [
            {
                "device": usage.device.name,
                "serial": str(usage.device.serial),
                "lane": usage.lane.name.lower(),
                "entries_refused": usage.is_exceeded,
            }
            for usage in ledger.quotas.limited()
        ],
    }


def _takings_section(ledger: VenueLedger, registers: Sequence[RegisterTotals]) -> dict[str, object]:
    takings = TakingsReport()
    for totals in registers:
        takings.add_hour(totals.register, 0, "", totals.takings)
    ledger.reports.add_adjustments(takings)
    return {
        "currency": None if (config := ledger.document()) is None else config.currency.code,
        **total_sales_fields(takings.total()),
        "sold": [
            {
                "device": sales.name,
                "serial": str(sales.serial),
                "sold_minor": sales.sold_minor,
                "back_minor": sales.back_minor,
                "vouchers_minor": sales.vouchers_minor,
                "owed_minor": sales.owed_minor,
                "deposits_charged_minor": sales.deposits_charged_minor,
                "deposits_returned_minor": sales.deposits_returned_minor,
                "tips_minor": sales.tips_minor,
            }
            for sales in takings.sold_by_device()
        ],
        "manager_adjustments": manager_adjustment_fields(takings),
        "left": [
            {"card": wristband.hex(), "wristband": wristband_number(wristband), "left_minor": left}
            for wristband, left in ledger.reports.left_on_wristbands(LISTED_MAX)
        ],
        "cash": [drawer for totals in registers for drawer in totals.cash],
    }


def _anomalies_section(ledger: VenueLedger, from_entries: _FromEntries) -> dict[str, object]:
    return {
        "beyond_caps": [
            {
                "device": violation.device.name,
                "serial": str(violation.device.serial),
                "cap": violation.cap.name.lower(),
                "period": violation.period,
                "signed_minor": violation.signed_minor,
                "cap_minor": violation.cap_minor,
            }
            for violation in from_entries.beyond_caps
        ],
        "losses": [
            {
                "account": loss.account.value,
                "reason": loss.reason.value,
                "text": REASON_TEXTS[loss.reason],
                "amount_minor": loss.amount_minor,
                "card": loss.card.hex(),
                "wristband": wristband_number(loss.card) if loss.card else "",
                "devices": list(loss.devices),
            }
            for loss in ledger.reports.losses()[:LISTED_MAX]
        ],
        "missing": [_missing_taps(taps) for taps in ledger.reports.missing_taps()],
        "borne": [
            {
                "card": reimbursement.card.hex(),
                "wristband": wristband_number(reimbursement.card),
                "amount_minor": reimbursement.amount_minor,
                "device": reimbursement.till,
                "log": reimbursement.log_id.hex(),
                "seq": reimbursement.seq,
                "bought_at": reimbursement.bar,
                "bought_minor": reimbursement.bought_minor,
            }
            for reimbursement in ledger.reports.borne_by_venue(LISTED_MAX)
        ],
        "vouchers_used_twice": [
            {"number": voucher.number, "sales": [_voucher_sale(sale) for sale in voucher.sales]}
            for voucher in from_entries.reused_vouchers
        ],
    }


def status_report(ledger: VenueLedger, name: str) -> dict[str, object]:
    """Return the service's name, epoch, release, newest supported rules version and counts."""
    counts = ledger_counts(ledger.totals(scan=False))
    origin = {"epoch": ledger.epoch.hex(), "is_original": ledger.is_original}
    return {"service": name, **origin, "release": SERIES, "rules": RULES_LATEST, **counts}


def ledger_counts(totals: LedgerTotals) -> dict[str, int]:
    return {
        "logs": totals.logs,
        "entries": totals.entries,
        "verified": totals.verified,
        "taps": totals.taps,
        "cards": totals.cards,
    }


def _conflict(conflict: PostedConflict) -> dict[str, object]:
    return {
        "card": conflict.card.hex(),
        "consumed": conflict.consumed.hex(),
        "at_risk_minor": conflict.at_risk_minor,
        "lost_minor": conflict.lost_minor,
        "resolution": conflict.resolution,
        "taps": [
            {
                "log": tap.log_id.hex(),
                "device": tap.author,
                "seq": tap.seq,
                "operation": tap.operation.name.lower(),
                "amount_minor": tap.amount_minor,
            }
            for tap in conflict.taps
        ],
    }


def _missing_taps(taps: MissingTaps) -> dict[str, object]:
    return {
        "device": taps.device,
        "taps": taps.taps,
        "spent_minor": taps.spent_minor,
        "put_on_minor": taps.put_on_minor,
        "unclear": taps.unclear,
    }


def _voucher_sale(sale: VoucherSale) -> dict[str, object]:
    return {
        "device": sale.device,
        "receipt": sale.receipt,
        "amount_minor": sale.amount_minor,
        "time_ms": sale.time_ms,
        "receipt_id": sale.receipt_id,
    }
