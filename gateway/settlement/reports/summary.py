"""The closing summary: where the money that guests paid in has gone (docs/spec/payouts.md)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, fields
from functools import partial

from gateway.settlement.accounting.ledger import Account
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.reports.advice import REBUILD_NEEDED
from gateway.settlement.reports.amount_table import MoneyFormat
from gateway.settlement.reports.report import total_risk
from mesh.core.currency import Currency
from mesh.errors import LocalError
from mesh.formatting.table import format_section, format_table, join_sections
from mesh.limits import ENTRY_SEQ_MAX
from mesh.views.night.provisional import Finality
from mesh.views.register.sales import format_plain_amount
from mesh.views.sales.takings import sum_takings
from mesh.views.wristbands.payouts import PayoutState


@dataclass(frozen=True, slots=True)
class ClosingSummary:
    """The wristband money of the whole event. Sales paid in cash, by card or by voucher are not part of it."""

    venue: str
    currency: Currency
    cash_top_ups_minor: int
    card_top_ups_minor: int
    credited_top_ups_minor: int
    """The managers' credits for top-ups whose entries are lost or untrusted."""
    untrusted_top_ups_minor: int
    """The part of the cash and card top-ups that follows a revoked till's cutoff. It was invented, or is credited."""
    sold_minor: int
    """Wristband sales less refunds."""
    cash_payouts_minor: int
    bank_payouts_minor: int
    """Pending and released transfers."""
    donated_minor: int
    owed_minor: int
    """The sum of the positive balances."""
    lost_minor: int
    """The part of the five amounts above that no guest paid in: reimbursements and overdrafts."""
    suspense_minor: int
    """Likewise, the part that cannot be attributed to a guest yet, including unmatched reissues."""
    owed_wristbands: int
    at_risk_minor: int
    pending_minor: int
    """The transfers and donations above that are signed, but not released yet."""
    returned_minor: int
    """Returned transfers. They are owed again, or were paid again."""
    in_doubt_minor: int
    """Untrusted payouts, which a bank may have made. They count as owed."""
    paid_before_reissue_minor: int
    """Paid out, and also moved to a replacement that has not spent it. It counts as both owed and lost."""
    unsynced_debits_minor: int
    unsynced_credits_minor: int
    """Both are lower bounds for the taps that wristbands show and the ledger lacks. They are in no other amount."""
    finality: Finality

    @property
    def paid_in_minor(self) -> int:
        recorded_minor = self.cash_top_ups_minor + self.card_top_ups_minor
        return recorded_minor - self.untrusted_top_ups_minor + self.credited_top_ups_minor

    @property
    def accounted_minor(self) -> int:
        paid_out_minor = self.cash_payouts_minor + self.bank_payouts_minor + self.donated_minor
        return self.sold_minor + paid_out_minor + self.owed_minor - self.lost_minor - self.suspense_minor

    @property
    def difference_minor(self) -> int:
        """Zero, unless the ledger is damaged."""
        return self.paid_in_minor - self.accounted_minor


def closing_summary(ledger: VenueLedger) -> ClosingSummary:
    """Compute the summary, or raise `LocalError` if the ledger is not ready.

    Top-ups and cash payouts come from the registers' entries, bank payouts and sales from the stored postings, and the
    amount owed from the wristbands' balances, so the tie-out compares them with each other.
    """
    if (config := ledger.document()) is None:
        raise LocalError("the currency is unknown because no venue configuration has arrived: connect a gateway")
    if not ledger.is_up_to_date:
        raise LocalError(f"the summary is not available: {REBUILD_NEEDED}")
    totals, takings = ledger.totals(scan=False), sum_takings(ledger.reports.takings().hours.values())
    risk, accounts = total_risk(ledger, totals, ledger.reports.conflicts(ENTRY_SEQ_MAX)), totals.accounts
    all_balances = ledger.reports.wristband_balances()
    balances = [balance for balance in all_balances.values() if balance > 0]
    untrusted_minor, missing = ledger.reports.untrusted_top_ups(), ledger.reports.missing_taps()
    by_state = Counter[PayoutState]()
    for payout in ledger.payouts.all():
        by_state[payout.state] += payout.body.amount_minor
    return ClosingSummary(
        config.name,
        config.currency,
        cash_top_ups_minor=takings.topped_up_minor - takings.card_top_ups_minor,
        card_top_ups_minor=takings.card_top_ups_minor,
        credited_top_ups_minor=ledger.reports.credited_top_ups(),
        untrusted_top_ups_minor=untrusted_minor,
        sold_minor=-accounts[Account.VENUE_SALES],
        cash_payouts_minor=takings.paid_out_minor,
        bank_payouts_minor=-accounts[Account.BANK_PAYOUTS],
        donated_minor=-accounts[Account.DONATIONS],
        owed_minor=sum(balances),
        lost_minor=risk.lost_minor,
        suspense_minor=accounts[Account.SUSPENSE] + accounts[Account.MOVED] + untrusted_minor,
        owed_wristbands=len(balances),
        at_risk_minor=risk.at_risk_minor,
        pending_minor=by_state[PayoutState.PENDING],
        returned_minor=by_state[PayoutState.RETURNED],
        in_doubt_minor=by_state[PayoutState.IN_DOUBT],
        paid_before_reissue_minor=_paid_before_reissue(ledger, all_balances),
        unsynced_debits_minor=sum(one.spent_minor for one in missing),
        unsynced_credits_minor=sum(one.put_on_minor for one in missing),
        finality=ledger.reports.finality(),
    )


def _paid_before_reissue(ledger: VenueLedger, balances: Mapping[bytes, int]) -> int:
    """Such a reissue overdraws the old account. That is rare, so most summaries need not read every account."""
    if not any(balance < 0 and wristband in ledger.payouts for wristband, balance in balances.items()):
        return 0
    return sum(ledger.reports.paid_before_reissue(wristband) for wristband, balance in balances.items() if balance > 0)


def summary_fields(summary: ClosingSummary) -> dict[str, object]:
    """Return the summary as a JSON object."""
    amounts = {field.name: getattr(summary, field.name) for field in fields(summary) if field.name.endswith("_minor")}
    return {
        "venue": summary.venue,
        "currency": summary.currency.code,
        "exponent": summary.currency.exponent,
        "paid_in_minor": summary.paid_in_minor,
        **amounts,
        "owed_wristbands": summary.owed_wristbands,
        "difference_minor": summary.difference_minor,
        **summary.finality.fields(),
    }


def summary_lines(summary: ClosingSummary) -> Iterator[str]:
    money = partial(format_plain_amount, currency=summary.currency)
    paid_in = {
        "  Top-ups in cash": summary.cash_top_ups_minor,
        "+ Top-ups by card": summary.card_top_ups_minor,
        **_unless_zero({"- Top-ups after a revoked till's cutoff": summary.untrusted_top_ups_minor}),
        **_unless_zero({"+ Top-ups credited by a manager": summary.credited_top_ups_minor}),
        "= Paid in": summary.paid_in_minor,
    }
    uses = {
        "  Wristband sales less refunds": summary.sold_minor,
        "+ Paid out in cash": summary.cash_payouts_minor,
        "+ Paid out by bank transfer": summary.bank_payouts_minor,
        "+ Donated": summary.donated_minor,
        "+ Owed to guests": summary.owed_minor,
        "- Lost, including reimbursements": summary.lost_minor,
        **_unless_zero({f"{'-' if summary.suspense_minor > 0 else '+'} In suspense": abs(summary.suspense_minor)}),
        "= Accounted for": summary.accounted_minor,
    }
    table = _amount_table(paid_in | uses, money)
    return join_sections(
        [f"Closing summary for {summary.venue}, whole event, amounts in {summary.currency.code}"],
        format_section("Paid in by guests", table[: len(paid_in)]),
        format_section("Where it went", [*table[len(paid_in) :], _verdict(summary)]),
        format_section("For information", _information_lines(summary, money)),
        summary.finality.lines(),
    )


def _verdict(summary: ClosingSummary) -> str:
    if summary.difference_minor:
        difference = summary.currency.format(abs(summary.difference_minor))
        return f"THE TOTALS DIFFER BY {difference}: run 'tapmesh settlement verify'."
    return "The totals agree."


def _information_lines(summary: ClosingSummary, money: MoneyFormat) -> Iterator[str]:
    amounts = {
        "Payouts signed, but not yet exported": summary.pending_minor,
        "Transfers returned by the bank": summary.returned_minor,
        "Payouts in doubt, counted as owed": summary.in_doubt_minor,
        "Reissued after a payout, counted as owed and lost": summary.paid_before_reissue_minor,
        "At risk in open cases": summary.at_risk_minor,
        "Debits not synced, still counted as owed": summary.unsynced_debits_minor,
        "Credits not synced, not counted as owed": summary.unsynced_credits_minor,
    }
    rows = [(label, money(amount_minor)) for label, amount_minor in _unless_zero(amounts).items()]
    yield from format_table([("Wristbands with a balance", f"{summary.owed_wristbands:,}"), *rows], "<>")
    if summary.lost_minor:
        yield "Note: Losses are subtracted because the venue, not a guest, paid for that part of the amounts above."
    if summary.suspense_minor:
        yield "Note: Money in suspense cannot be attributed to a guest. 'tapmesh settlement show' lists it."


def _amount_table(amounts: Mapping[str, int], money: MoneyFormat) -> list[str]:
    return format_table(((label, money(amount_minor)) for label, amount_minor in amounts.items()), "<>")


def _unless_zero(amounts: Mapping[str, int]) -> dict[str, int]:
    return {label: amount_minor for label, amount_minor in amounts.items() if amount_minor}
