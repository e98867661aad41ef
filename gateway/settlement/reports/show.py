"""The text report of `tapmesh settlement show`."""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from types import MappingProxyType
from typing import Final

from gateway.settlement.accounting.ledger import Account
from gateway.settlement.accounting.overview import LedgerOverview
from gateway.settlement.accounting.rebuild import REBUILD_NEEDED
from gateway.settlement.accounting.results import LedgerTotals
from gateway.settlement.accounting.takings import TakingsReport
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.reports import incidents
from gateway.settlement.reports.amount_table import MoneyFormat, format_amounts
from gateway.settlement.reports.drawer_report import drawer_lines
from gateway.settlement.reports.report import LISTED_MAX, total_risk
from gateway.settlement.reports.takings_report import (
    CREDITS_COLUMN,
    NO_DEVICE,
    REFUNDS_NOTE,
    adjustment_lines,
    deposit_lines,
    total_sales_lines,
)
from mesh.core.certificate import DeviceCertificate
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.formatting.table import format_section, format_table, join_sections
from mesh.payments.service.status_text import format_duration
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.register.sales import format_plain_amount
from mesh.payments.views.reports.drawers import NO_DRAWERS, Drawers
from mesh.payments.views.reports.labels import CREDITS_TITLE, register_labels
from mesh.payments.views.sales.takings import Takings
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.risk import Risk

_BALANCES_SHOWN: Final = 5
_NO_CONTACTS: Final[Mapping[int, int]] = MappingProxyType({})


def format_ledger(
    ledger: VenueLedger, now_ms: int, contacts: Mapping[int, int] = _NO_CONTACTS, drawers: Drawers = NO_DRAWERS
) -> Iterator[str]:
    """Yield the report's lines: totals and warnings first, then the details. `contacts` is from `read_contacts`."""
    overview, config, takings = ledger.reports.overview(), ledger.document(), ledger.reports.takings()
    totals, conflicts = ledger.totals(), ledger.reports.conflicts(ENTRY_SEQ_MAX)
    reimbursements = ledger.reports.borne_by_venue(LISTED_MAX)
    risk, credited_minor = total_risk(ledger, totals, conflicts), ledger.reports.credited_top_ups()
    posted_minor = -totals.accounts[Account.CARD_LIABILITY]
    missing_minor = min(ledger.reports.missing_sales(), posted_minor)
    allowances_minor = ledger.reports.unspent_allowances(takings)
    owed_minor = ledger.reports.owed_to_guests(posted_minor, missing_minor) - allowances_minor
    money: MoneyFormat = str if config is None else partial(format_plain_amount, currency=config.currency)
    with_code: MoneyFormat = str if config is None else config.currency.format
    return join_sections(
        [] if ledger.is_up_to_date else [f"Note: {REBUILD_NEEDED}. These figures are from the earlier version."],
        _title_lines(config, totals),
        format_section("Summary", _summary_lines(owed_minor, takings, risk, with_code)),
        format_section("Warnings", incidents.warning_lines(ledger, overview, config, reimbursements)),
        total_sales_lines(takings, money),
        format_section(
            "Wristband money",
            _reconciliation_lines(totals, takings, credited_minor, missing_minor, owed_minor, allowances_minor, money),
        ),
        format_section("Owed to each bar", _owed_lines(takings, money)),
        deposit_lines(takings, money),
        drawer_lines(takings, drawers, money),
        adjustment_lines(takings, money, ledger.reports.cashier_names()),
        format_section("Largest wristband balances", _balance_lines(ledger, money)),
        format_section("Double spends", incidents.case_lines([case for case in conflicts if case.is_clone], money)),
        format_section(
            "Replaced wristbands and disputed purchases",
            incidents.case_lines([case for case in conflicts if not case.is_clone], money),
        ),
        format_section("Losses and amounts in suspense", incidents.loss_lines(ledger.reports.losses(), money)),
        format_section("Reimbursed by the venue", incidents.reimbursement_lines(reimbursements, money)),
        format_section("Taps not synced", incidents.missing_tap_lines(ledger.reports.missing_taps(), money)),
        format_section(
            "Vouchers used more than once", incidents.voucher_lines(ledger.reports.vouchers_used_twice(), money)
        ),
        _device_lines(overview, now_ms, contacts),
        overview.finality.lines(),
    )


def _title_lines(config: VenueConfig | None, totals: LedgerTotals) -> Iterator[str]:
    if config is None:
        yield "Settlement report"
        yield "The currency is unknown until a gateway has synced, so amounts are in its smallest unit, such as cents."
    else:
        yield f"Settlement report for {config.name}, whole event, amounts in {config.currency.code}"
    yield f"Wristbands: {totals.cards:,}. Taps: {totals.taps:,}."


def _summary_lines(owed_minor: int, takings: TakingsReport, risk: Risk, money: MoneyFormat) -> list[str]:
    amounts = {
        "Owed to guests": owed_minor,
        "Owed to bars": takings.total().owed_minor,
        "Lost, including reimbursements": risk.lost_minor,
        "At risk in open cases": risk.at_risk_minor,
    }
    return format_table(((label, money(amount_minor)) for label, amount_minor in amounts.items()), "<>")


def _reconciliation_lines(
    totals: LedgerTotals,
    takings: TakingsReport,
    credited_minor: int,
    missing_minor: int,
    owed_minor: int,
    allowances_minor: int,
    money: MoneyFormat,
) -> Iterator[str]:
    """Yield the accounts as a calculation that leads from the top-ups to the amount owed to guests."""
    accounts = totals.accounts
    given_minor = takings.total().credits_minor  # The ledger posts these against its sales account.
    additions = {
        f"+ {CREDITS_TITLE}": given_minor,
        "+ Top-ups credited by a manager": max(0, credited_minor),
        "- Top-ups rejected by a manager": max(0, -credited_minor),
        "+ Reimbursed by the venue": accounts[Account.BORNE_BY_VENUE] - credited_minor,
        "+ Spent beyond the balance (lost)": accounts[Account.LOSS],
        "+ Other taps not posted": owed_minor + allowances_minor + missing_minor + accounts[Account.CARD_LIABILITY],
        "+ In suspense": accounts[Account.SUSPENSE],
        "+ Unmatched transfers to replacement wristbands": accounts[Account.MOVED],
    }
    payouts = {
        "- Sales not synced": missing_minor,
        "- Bank payouts": -accounts[Account.BANK_PAYOUTS],
        "- Donations": -accounts[Account.DONATIONS],
        "- Paid by hand": -accounts[Account.PAID_BY_HAND],
        "- Expired balances": -accounts[Account.EXPIRED],
        "- Unspent crew allowances": allowances_minor,
        "- Corrections for traders": -accounts[Account.TRADER_CORRECTIONS],
    }
    amounts = {
        "  Top-ups less payouts": accounts[Account.TOP_UP_CASH],
        **{label: amount_minor for label, amount_minor in additions.items() if amount_minor},
        "- Wristband sales less refunds": given_minor - accounts[Account.VENUE_SALES],
        **{label: amount_minor for label, amount_minor in payouts.items() if amount_minor},
        "= Owed to guests": owed_minor,
    }
    yield from format_table(((label, money(amount_minor)) for label, amount_minor in amounts.items()), "<>")
    yield "The ledger balances." if totals.balanced else "THE LEDGER DOES NOT BALANCE: run 'tapmesh settlement verify'."


def _owed_lines(takings: TakingsReport, money: MoneyFormat) -> Iterator[str]:
    def figures(part: Takings) -> dict[str, int]:
        return {
            "Wristband sales": part.sold_minor,
            "Refunds": part.refunded_minor - part.credits_minor,
            CREDITS_COLUMN: part.credits_minor,
            "Voucher sales": part.by_method[PaymentMethod.VOUCHER],
            "Owed": part.owed_minor,
        }

    labels = register_labels(takings.devices.values())
    sellers = {sales.serial for sales in takings.sold_by_device()}
    rows = [(labels[device.serial], figures(part)) for device, part in takings.by_device() if device.serial in sellers]
    if (rest := takings.adjusted.get(None)) is not None and rest.owed_minor:
        rows.append((NO_DEVICE, figures(rest)))
    if rows:
        yield from format_amounts("Bar", rows, money, optional=[CREDITS_COLUMN, "Voucher sales"])
        yield REFUNDS_NOTE
        yield "Note: Cash and card sales are not owed, because the bars have already received them."
        yield "Note: 'tapmesh traders list' shows what is due to each trader, after deposits, commission and payments."


def _balance_lines(ledger: VenueLedger, money: MoneyFormat) -> Iterator[str]:
    if largest := ledger.reports.left_on_wristbands(_BALANCES_SHOWN):
        rows = [(wristband_number(wristband), money(balance_minor)) for wristband, balance_minor in largest]
        yield from format_table([("Wristband", "Balance"), *rows], "<>")
        yield "Note: 'tapmesh settlement takings --wristbands FILE' exports all balances."


def _device_lines(overview: LedgerOverview, now_ms: int, contacts: Mapping[int, int]) -> Iterator[str]:
    """Yield the gateways and the bars that have not closed, each with the silent ones first."""
    liveness = overview.liveness(now_ms, contacts)

    def table(heading: str, devices: Sequence[DeviceCertificate]) -> Iterator[str]:
        states = sorted(((one.name, liveness.of(one.serial)) for one in devices), key=lambda item: item[1].is_active)
        rows = [(name, "Running" if one.is_active else "Silent", _age(one.heard_ms, now_ms)) for name, one in states]
        if rows:
            yield from format_table([(heading, "Status", "Last update"), *rows])
        if not all(one.is_active for _, one in states):
            yield f"Note: A silent {heading.lower()} may have sales that are not in this report."

    bars = [bar.device for bar in overview.unclosed_bars()]
    return join_sections(
        format_section("Gateways", table("Gateway", overview.gateways)),
        format_section("Bars not closed", table("Bar", bars)),
    )


def _age(time_ms: int | None, now_ms: int) -> str:
    return "never" if time_ms is None else f"{format_duration(max(0, now_ms - time_ms) / 1000)} ago"
