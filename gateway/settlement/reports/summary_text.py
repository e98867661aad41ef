"""The closing summary's tables and sentences, for the terminal and the office's page. No I/O."""

from collections.abc import Iterator, Mapping
from functools import partial

from gateway.settlement.reports.summary import ClosingSummary
from mesh.messages import join
from mesh.payments.formatting.table import format_section, format_table, join_sections
from mesh.payments.remedies import SettleDoubts, advise
from mesh.payments.views.night.remedies import at_office
from mesh.payments.views.register.sales import format_plain_amount
from mesh.payments.views.reports.labels import CREDITS_TITLE


def paid_in_rows(summary: ClosingSummary) -> dict[str, int]:
    """Return the amounts by label. A label's first character is its operator."""
    action = "credited" if summary.credited_top_ups_minor > 0 else "rejected"
    unpaid = "twice or cancelled" if summary.has_cancelled_credit else "twice"
    return {
        "  Top-ups in cash": summary.cash_top_ups_minor,
        "+ Top-ups by card": summary.card_top_ups_minor,
        **_term("Ticket credit loaded", summary.ticket_top_ups_minor),
        **_term(f"Ticket credit loaded {unpaid}", -summary.duplicate_credit_minor),
        **_term("Missing top-ups and corrections", summary.adjusted_top_ups_minor),
        **_term("Top-ups after a revoked till's cutoff", -summary.untrusted_top_ups_minor),
        **_term(f"Top-ups {action} by a manager", summary.credited_top_ups_minor),
        "= Paid in": summary.paid_in_minor,
    }


def use_rows(summary: ClosingSummary) -> dict[str, int]:
    return {
        "  Wristband sales less refunds": summary.wristband_turnover_minor,
        **_term(CREDITS_TITLE, -summary.credits_minor),
        **_term("Sales not synced", summary.missing_sales_minor),
        **_term("Other taps not posted", -summary.other_unposted_minor),
        **_term("Corrections for traders", summary.trader_corrections_minor),
        "+ Paid out in cash": summary.cash_payouts_minor,
        "+ Paid out by bank transfer": summary.bank_payouts_minor,
        **_term("Paid by hand", summary.paid_by_hand_minor),
        "+ Donated": summary.donated_minor,
        **_term("Expired", summary.expired_minor),
        **_term("Unspent crew allowances", summary.crew_allowances_minor),
        "+ Owed to guests": summary.owed_to_guests_minor,
        "- Lost, including reimbursements": summary.lost_minor,
        **_term("In suspense", -summary.suspense_minor),
        "= Accounted for": summary.accounted_minor,
    }


def information_rows(summary: ClosingSummary) -> dict[str, int]:
    added_minor = max(0, summary.other_unposted_minor)
    deducted_minor = summary.missing_sales_minor + max(0, -summary.other_unposted_minor)
    amounts = {
        "Payouts signed, but not yet exported": summary.pending_minor,
        "Transfers returned by the bank": summary.returned_minor,
        "Payouts in doubt, counted as owed": summary.in_doubt_minor,
        "Replaced after a payout, counted as owed and lost": summary.paid_before_reissue_minor,
        "Ticket credit never loaded, to refund in the shop": summary.unloaded_credit_minor,
        "Ticket credit loaded at a lost till, tickets unknown": summary.untied_credit_minor,
        "Of that, loaded twice or cancelled, but counted as paid in": summary.excess_credit_minor,
        "Ticket credit loaded twice or cancelled, not charged yet": summary.uncharged_credit_minor,
        "Ticket credit charged but valid again, not counted as owed": summary.overcharged_credit_minor,
        "Late credits that a finder may have spent, not counted as owed": summary.netted_minor,
        "Interrupted top-ups and refunds, not counted as owed": summary.interrupted_minor,
        "At risk in open cases": summary.at_risk_minor,
        "Debits not synced, still counted as owed": summary.unsynced_debits_minor - deducted_minor,
        "Credits not synced, not counted as owed": summary.unsynced_credits_minor - added_minor,
    }
    return {label: amount_minor for label, amount_minor in amounts.items() if amount_minor > 0}


def verdict(summary: ClosingSummary) -> str:
    return open_problem(summary) or f"The totals agree{' so far' if summary.finality.is_provisional else ''}."


def open_problem(summary: ClosingSummary) -> str:
    """Return the first reason why the amounts may be wrong, if any."""
    if summary.difference_minor:
        difference = summary.currency.format(abs(summary.difference_minor))
        return f"THE TOTALS DIFFER BY {difference}: run 'tapmesh settlement verify'."
    if summary.has_unattributed:
        advice = "Some money is not attributed: taps are missing or in suspense. If no device can still sync them, "
        return advise(advice, at_office(SettleDoubts()))
    if summary.stale_adjustments:
        return join(" ", (part for one in summary.stale_adjustments for part in (one.text, one.remedy)))
    if summary.uncharged_credit_minor:
        return advise("Nobody has paid for some of the ticket credit. To charge it, ", at_office(SettleDoubts()))
    if summary.has_obsolete_charge:
        return advise("Some ticket credit was charged, but is valid. To refund it, ", at_office(SettleDoubts()))
    if summary.netted_minor or summary.interrupted_minor:
        return advise("Guests may be owed more than this. To credit them, ", at_office(SettleDoubts()))
    return ""


def summary_lines(summary: ClosingSummary) -> Iterator[str]:
    def cells(amounts: Mapping[str, int]) -> list[tuple[str, str]]:
        return [(label, money(amount_minor)) for label, amount_minor in amounts.items()]

    money, paid_in = partial(format_plain_amount, currency=summary.currency), paid_in_rows(summary)
    table = format_table(cells(paid_in | use_rows(summary)), "<>")
    information = [("Wristbands with a balance", f"{summary.owed_wristbands:,}"), *cells(information_rows(summary))]
    return join_sections(
        [f"Closing summary for {summary.venue}, whole event, amounts in {summary.currency.code}"],
        format_section("Paid in by guests", table[: len(paid_in)]),
        format_section("Where it went", [*table[len(paid_in) :], verdict(summary)]),
        format_section("For information", [*format_table(information, "<>"), *_notes(summary)]),
        summary.finality.lines(),
    )


def _notes(summary: ClosingSummary) -> Iterator[str]:
    if summary.lost_minor:
        yield "Note: Losses are subtracted because the venue, not a guest, paid for that part of the amounts above."
    if summary.suspense_minor:
        yield "Note: Money in suspense cannot be attributed to a guest. 'tapmesh settlement show' lists it."
    if summary.untrusted_top_ups_minor:
        yield "Note: The ledger's suspense account also holds the top-ups after a cutoff, as a negative amount."


def _term(label: str, amount_minor: int) -> dict[str, int]:
    """Return a row that is added or subtracted according to its sign, or none for zero."""
    return {f"{'+' if amount_minor > 0 else '-'} {label}": abs(amount_minor)} if amount_minor else {}
