"""The text report of `tapmesh settlement show`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Final

from gateway.settlement.accounting.drawers import drawer_lines
from gateway.settlement.accounting.ledger import Account
from gateway.settlement.accounting.overview import LedgerOverview
from gateway.settlement.accounting.results import (
    LedgerTotals,
    MissingTaps,
    PostedConflict,
    PostedLoss,
    PostedReimbursement,
    ReusedVoucher,
)
from gateway.settlement.accounting.takings import TakingsReport
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.reports.advice import REBUILD_NEEDED
from gateway.settlement.reports.report import LISTED_MAX, suspect_device_warning, total_risk
from mesh.core.certificate import DeviceCertificate
from mesh.limits import ACCUSATIONS_PER_READER_MAX, ENTRY_SEQ_MAX
from mesh.shell.service.status_text import format_duration
from mesh.views.config.document import VenueConfig
from mesh.views.wristbands.caps import describe_cap_violation
from mesh.views.wristbands.cases import case_id
from mesh.views.wristbands.losses import REASON_TEXTS
from mesh.views.wristbands.number import wristband_number
from mesh.views.wristbands.risk import Risk

_BALANCES_SHOWN: Final = 5
_LOSSES_SHOWN: Final = 100
_NO_CONTACTS: Final[Mapping[int, int]] = MappingProxyType({})


def format_ledger(ledger: VenueLedger, now_ms: int, contacts: Mapping[int, int] = _NO_CONTACTS) -> Iterator[str]:
    """Yield the report's lines: totals and cash first, then warnings. `contacts` is from `read_contacts`."""
    overview = ledger.overview()
    if not ledger.is_up_to_date:
        yield f"Note: {REBUILD_NEEDED}. These figures are from the earlier version:"
    totals, conflicts = ledger.totals(), ledger.conflicts(ENTRY_SEQ_MAX)
    yield from _totals_lines(totals)
    config, takings = ledger.document(), ledger.takings()
    if any(risk := total_risk(ledger, totals, conflicts)):
        yield f"in total: {risk.describe(_money_formatter(config))}"
    yield from _loss_lines(ledger.losses(), _money_formatter(config))
    yield from _sales_lines(takings, config)
    yield from _cash_lines(takings, config)
    yield from _balance_lines(ledger, config)
    yield from _device_lines(overview, now_ms, contacts)
    if config is not None:
        for violation in ledger.beyond_caps():
            yield describe_cap_violation(violation, config.currency)
    for missing in ledger.missing_taps(LISTED_MAX):
        yield _missing_taps_line(missing, _money_formatter(config))
    yield from _reimbursement_lines(ledger.borne_by_venue(LISTED_MAX), config)
    for voucher in ledger.vouchers_used_twice():
        yield _reused_voucher_line(voucher, _money_formatter(config))
    for conflict in conflicts[:_LOSSES_SHOWN]:
        yield _case_line(conflict, _money_formatter(config))
    for device in ledger.named_devices(LISTED_MAX):
        if device.alone > ACCUSATIONS_PER_READER_MAX:
            yield suspect_device_warning(device)
    for usage in ledger.quotas.limited():
        advice = "It has been revoked" if usage.device.serial in ledger.revoked_serials() else usage.advice()
        yield f"quota: {usage.problem()}. {advice}"
    for log in ledger.contested_logs(100):
        yield f"contested: {log.author}, log {log.log_id.hex()} from seq {log.from_seq}, {log.heads} heads"
    for revoked in ledger.revoked_logs(100):
        end = "nothing of it counts" if revoked.counted_to is None else f"counts to seq {revoked.counted_to}"
        yield f"revoked: {revoked.author}, log {revoked.log_id.hex()}, {end}; the rest is in suspense"
    for entry in ledger.set_aside(100):
        yield f"set aside: {entry.author}, log {entry.log_id.hex()} seq {entry.seq}: {entry.reason}"
    yield from overview.finality.lines()


def _totals_lines(totals: LedgerTotals) -> Iterator[str]:
    yield f"{totals.entries} entries of {totals.logs} logs, {totals.verified} signatures checked"
    yield f"{totals.taps} taps of {totals.cards} cards; amounts in minor units, debits positive:"
    for account in Account:
        yield f"  {account.name.lower().replace('_', ' '):<16} {totals.accounts[account]:>14}"
    yield "the books balance" if totals.balanced else "THE BOOKS DO NOT BALANCE: run 'tapmesh settlement verify'"


def _money_formatter(config: VenueConfig | None) -> Callable[[int], str]:
    """Format amounts in the venue's currency, or in minor units while the configuration is unknown."""
    return str if config is None else config.currency.format


def _sales_lines(takings: TakingsReport, config: VenueConfig | None) -> Iterator[str]:
    money = _money_formatter(config)
    devices = takings.sold_by_device()
    if devices:
        yield "what each bar sold for wristbands and vouchers, and is to be paid for:"
    for sales in devices:
        parts = _nonzero(money, (sales.back_minor, "given back"), (sales.vouchers_minor, "in vouchers"))
        detail = f" ({money(sales.sold_minor)} sold, {parts})" if parts else ""
        yield f"  {sales.name}: {money(sales.owed_minor)}{detail}"
        if extras := _nonzero(
            money,
            (sales.deposits_charged_minor, "deposits charged"),
            (sales.deposits_returned_minor, "deposits returned"),
            (sales.tips_minor, "tips"),
        ):
            yield f"    by all payment methods: {extras}"


def _nonzero(money: Callable[[int], str], *amounts: tuple[int, str]) -> str:
    return ", ".join(f"{money(amount_minor)} {label}" for amount_minor, label in amounts if amount_minor)


def _balance_lines(ledger: VenueLedger, config: VenueConfig | None) -> Iterator[str]:
    money, largest = _money_formatter(config), ledger.left_on_wristbands(_BALANCES_SHOWN)
    if largest:
        listing = ", ".join(f"{wristband_number(wristband)} {money(left)}" for wristband, left in largest)
        yield f"most is left on these wristbands ('tapmesh settlement takings' lists all): {listing}"


def _cash_lines(takings: TakingsReport, config: VenueConfig | None) -> Iterator[str]:
    if lines := list(drawer_lines(takings, _money_formatter(config))):
        unit = "" if config is not None else ", in minor units"
        yield f"cash that should be in each box, beside the change that it began with{unit}:"
        yield from lines


def _loss_lines(losses: Sequence[PostedLoss], money: Callable[[int], str]) -> Iterator[str]:
    for loss in losses[:_LOSSES_SHOWN]:
        place = f" at {' and '.join(loss.devices)}" if loss.devices else ""
        wristband = wristband_number(loss.card)
        yield f"{loss.account} of {money(loss.amount_minor)}, wristband {wristband}{place}: {REASON_TEXTS[loss.reason]}"
    if rest := losses[_LOSSES_SHOWN:]:
        total = money(sum(loss.amount_minor for loss in rest))
        yield f"{len(rest):,} smaller items of loss and suspense come to {total}; 'tapmesh night' lists them"


def _case_line(conflict: PostedConflict, money: Callable[[int], str]) -> str:
    status = (conflict.resolution or "open").replace("_", " ")
    amounts = Risk(conflict.at_risk_minor, conflict.lost_minor).describe(money)
    taps = " and ".join(
        f"{tap.operation.name.lower().replace('_', '-')} of {money(tap.amount_minor)} at {tap.author}"
        for tap in conflict.taps
    )
    return f"case {case_id(conflict.card, conflict.consumed)}: {status}, {amounts} ({taps})"


def _device_lines(overview: LedgerOverview, now_ms: int, contacts: Mapping[int, int]) -> Iterator[str]:
    """Yield the gateways and the bars that have not closed, with the silent ones apart from the running ones."""
    liveness = overview.liveness(now_ms, contacts)
    bars = [bar.device for bar in overview.unclosed_bars()]

    def describe(device: DeviceCertificate) -> str:
        heard_ms = liveness.of(device.serial).heard_ms
        heard = "never" if heard_ms is None else f"{format_duration(max(0, now_ms - heard_ms) / 1000)} ago"
        return f"  {device.name}, last heard of: {heard}"

    for devices, is_active, heading in (
        (overview.gateways, False, "silent gateways; what they have received since then is not in these figures:"),
        (overview.gateways, True, "running gateways:"),
        (bars, False, "not closed and silent; what these sold since they were last heard of may be on them only:"),
        (bars, True, "not closed, but running:"),
    ):
        if lines := [describe(device) for device in devices if liveness.of(device.serial).is_active == is_active]:
            yield from (heading, *lines)
    for bar in overview.unstopped_bars():
        if bar.runs_twice:
            yield f"TWO MACHINES RUN AS {bar.device.name}: stop the copy, and keep both directories"


def _missing_taps_line(missing: MissingTaps, money: Callable[[int], str]) -> str:
    writer = missing.device or "a device that is not known here"
    unclear = f", and {missing.unclear} of unknown amount" if missing.unclear else ""
    taps = "1 tap" if missing.taps == 1 else f"{missing.taps} taps"
    return (
        f"not in the books: {taps} whose entries have not come here, {money(missing.spent_minor)} spent and "
        f"{money(missing.put_on_minor)} put on{unclear}. Wristbands show them, and that {writer} was the last to write"
    )


def _reused_voucher_line(voucher: ReusedVoucher, money: Callable[[int], str]) -> str:
    sales = ", ".join(
        f"{money(sale.amount_minor)} at {sale.device}, receipt {sale.receipt_id}" for sale in voucher.sales
    )
    return f"voucher {voucher.number} was used {len(voucher.sales)} times, and each of these sales stands: {sales}"


def _reimbursement_lines(reimbursements: list[PostedReimbursement], config: VenueConfig | None) -> Iterator[str]:
    money = _money_formatter(config)
    totals: defaultdict[bytes, int] = defaultdict(int)
    for paid in reimbursements:
        totals[paid.card] += paid.amount_minor
        yield (
            f"borne by the venue: {money(paid.amount_minor)} for wristband {wristband_number(paid.card)}, by "
            f"{paid.till}: a copy of it bought for {money(paid.bought_minor)} at {paid.bar}"
        )
    for wristband, amount_minor in totals.items():
        if config is not None and amount_minor > config.caps.copy_minor:
            tills = ", ".join(sorted({paid.till for paid in reimbursements if paid.card == wristband}))
            yield (
                f"look at {tills}: the venue bears {money(amount_minor)} for wristband {wristband_number(wristband)}, "
                f"and at most {money(config.caps.copy_minor)} is allowed for one"
            )
