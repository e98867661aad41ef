"""The closing summary: where the money that guests paid in has gone (docs/spec/payouts.md)."""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from gateway.settlement.accounting.holdings import LedgerHoldings
from gateway.settlement.accounting.ledger import Account
from gateway.settlement.accounting.missing_taps import find_missing_taps
from gateway.settlement.accounting.rebuild import REBUILD_NEEDED
from gateway.settlement.accounting.results import MissingTaps
from gateway.settlement.accounting.takings import TakingsReport
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.reports.report import total_risk
from mesh.errors import LocalError
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.ticket import TicketLoad
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.provisional import Finality, find_finality
from mesh.payments.views.night.report import NightReport
from mesh.payments.views.night.stale_adjustments import StaleAdjustment, stale_adjustments, unloaded_credit
from mesh.payments.views.night.wristbands import TapReader, WristbandFindings
from mesh.payments.views.sales.takings import sum_takings
from mesh.payments.views.tickets.duplicates import all_duplicates
from mesh.payments.views.tickets.view import TicketsView
from mesh.payments.views.unfinished_top_ups import unfinished_top_ups
from mesh.payments.views.wristbands.adjustments import adjustment_id
from mesh.payments.views.wristbands.losses import LossAccount
from mesh.payments.views.wristbands.payout_totals import PayoutTotals
from mesh.payments.views.wristbands.payouts import PayoutState
from mesh.payments.views.wristbands.replacements import assess_replaced
from mesh.progress import show_step


@dataclass(frozen=True, slots=True, kw_only=True)
class ClosingSummary:
    """The wristband money of the whole event. Sales paid in cash, by card or by voucher are not part of it."""

    venue: str
    currency: Currency
    cash_top_ups_minor: int
    card_top_ups_minor: int
    ticket_top_ups_minor: int = 0
    """The loads of credit that was bought with tickets, including duplicates."""
    duplicate_credit_minor: int = 0
    """The duplicates among them that a manager has settled. Nobody paid for those."""
    has_cancelled_credit: bool = False
    """True if credit that the shop cancelled after it was loaded counts as duplicate."""
    uncharged_credit_minor: int = 0
    """The duplicate or cancelled credit that still counts as paid in, because no manager has charged it."""
    overcharged_credit_minor: int = 0
    """Credit that a manager has charged, and that has become valid since. The guests are owed it too."""
    has_obsolete_charge: bool = False
    netted_minor: int = 0
    interrupted_minor: int = 0
    """What guests may be owed once a manager decides: late credits that paid for a finder, and torn credits."""
    stale_adjustments: tuple[StaleAdjustment, ...] = ()
    unloaded_credit_minor: int = 0
    """Credit that was paid in the ticket shop and never loaded. The shop refunds it, so it is in no total."""
    untied_credit_minor: int = 0
    excess_credit_minor: int = 0
    """The lost loads that a manager has accepted, and the part of them that no ticket's remaining credit covers."""
    adjusted_top_ups_minor: int
    """The top-ups of managers' adjustments, which state no payment method."""
    credited_top_ups_minor: int
    """The managers' credits for top-ups whose entries are lost or untrusted, less the top-ups that they rejected."""
    untrusted_top_ups_minor: int
    """The part of the cash and card top-ups that follows a revoked till's cutoff. It was invented, or is credited."""
    sold_minor: int
    """The ledger's sales account: wristband sales less refunds, and less the credits."""
    credits_minor: int
    """The credits without a receipt, such as crew allowances."""
    cash_payouts_minor: int
    bank_payouts_minor: int
    """Pending and released transfers."""
    donated_minor: int
    paid_by_hand_minor: int
    expired_minor: int
    trader_corrections_minor: int
    owed_minor: int
    """The sum of the positive posted balances."""
    missing_sales_minor: int
    """The part of that which wristbands show to be spent."""
    owed_to_guests_minor: int
    """The sum of the balances that tills and guests see, which include the taps that are not posted."""
    crew_allowances_minor: int = 0
    """The unspent allowances. They are part of `owed_minor`, but not of `owed_to_guests_minor`."""
    lost_minor: int
    """The part of the sales, payouts and balances that no guest paid in: reimbursements and overdrafts."""
    suspense_minor: int
    """Likewise, the part that cannot be attributed to a guest yet, including unmatched reissues."""
    owed_wristbands: int = 0
    at_risk_minor: int
    pending_minor: int
    """The transfers and donations above that are signed, but not released yet."""
    returned_minor: int
    """Returned transfers. They are owed again, or were paid again."""
    in_doubt_minor: int
    """Untrusted payouts, which a bank may have made. They count as owed."""
    paid_before_reissue_minor: int = 0
    """Paid out, and also moved to a replacement that has not spent it. It counts as both owed and lost."""
    unsynced_debits_minor: int
    unsynced_credits_minor: int
    """Both are lower bounds for the taps that wristbands show and the ledger lacks."""
    has_unattributed: bool
    """True if taps are missing or in suspense, even if their amounts are unknown or cancel out."""
    finality: Finality

    @property
    def wristband_turnover_minor(self) -> int:
        return self.sold_minor + self.credits_minor

    @property
    def other_unposted_minor(self) -> int:
        return self.owed_to_guests_minor + self.crew_allowances_minor - (self.owed_minor - self.missing_sales_minor)

    @property
    def paid_in_minor(self) -> int:
        recorded_minor = self.cash_top_ups_minor + self.card_top_ups_minor + self.adjusted_top_ups_minor
        recorded_minor += self.ticket_top_ups_minor - self.duplicate_credit_minor
        return recorded_minor - self.untrusted_top_ups_minor + self.credited_top_ups_minor

    @property
    def accounted_minor(self) -> int:
        paid_out_minor = self.cash_payouts_minor + self.bank_payouts_minor + self.paid_by_hand_minor
        earned_minor = self.sold_minor + self.trader_corrections_minor + self.donated_minor + self.expired_minor
        return earned_minor + paid_out_minor + self.owed_minor - self.lost_minor - self.suspense_minor

    @property
    def difference_minor(self) -> int:
        """Zero, unless the ledger is damaged."""
        return self.paid_in_minor - self.accounted_minor


@show_step("Preparing the report")
def closing_summary(ledger: VenueLedger) -> ClosingSummary:
    """Compute the summary, or raise `LocalError` if the ledger is not ready.

    Top-ups and cash payouts come from the registers' entries, bank payouts and sales from the stored postings, and the
    amount owed from the wristbands' balances, so the tie-out compares them with each other.
    """
    if (config := ledger.document()) is None:
        raise LocalError("the currency is unknown because no venue configuration has arrived: connect a gateway")
    if not ledger.is_up_to_date:
        raise LocalError(f"the summary is not available: {REBUILD_NEEDED}")
    totals, reports = ledger.totals(scan=False), ledger.reports
    risk, accounts = total_risk(ledger, totals, reports.conflicts(ENTRY_SEQ_MAX)), totals.accounts
    all_balances, untrusted_minor = reports.wristband_balances(), reports.untrusted_top_ups()
    balances = [balance for balance in all_balances.values() if balance > 0]
    in_suspense = [loss.amount_minor for loss in reports.losses() if loss.account is LossAccount.SUSPENSE]
    missing_sales_minor = min(reports.missing_sales(), sum(balances))
    holdings, lists_open = reports.holdings(), rules_of(config.rules).summarises_open_amounts
    holdings.fold_closes()
    takings = reports.takings()
    allowances_minor = reports.unspent_allowances(takings)
    return ClosingSummary(
        **_common_fields(config, takings, PayoutTotals(ledger.payouts.all())),
        **_unattributed_fields(reports.missing_taps(), [*in_suspense, accounts[Account.MOVED], untrusted_minor]),
        **(_open_fields(holdings, reports.irregular(), *reports.tickets(holdings)) if lists_open else {}),
        credited_top_ups_minor=reports.credited_top_ups(),
        untrusted_top_ups_minor=untrusted_minor,
        sold_minor=-accounts[Account.VENUE_SALES],
        bank_payouts_minor=-accounts[Account.BANK_PAYOUTS],
        donated_minor=-accounts[Account.DONATIONS],
        paid_by_hand_minor=-accounts[Account.PAID_BY_HAND],
        expired_minor=-accounts[Account.EXPIRED],
        trader_corrections_minor=-accounts[Account.TRADER_CORRECTIONS],
        owed_minor=sum(balances),
        missing_sales_minor=missing_sales_minor,
        owed_to_guests_minor=reports.owed_to_guests(sum(balances), missing_sales_minor) - allowances_minor,
        crew_allowances_minor=allowances_minor,
        lost_minor=risk.lost_minor,
        suspense_minor=accounts[Account.SUSPENSE] + accounts[Account.MOVED] + untrusted_minor,
        owed_wristbands=len(balances),
        at_risk_minor=risk.at_risk_minor,
        paid_before_reissue_minor=_paid_before_reissue(ledger, all_balances),
        finality=find_finality(holdings),
    )


@show_step("Preparing the report")
def replica_summary(
    holdings: Holdings, config: VenueConfig, report: NightReport, wristbands: WristbandFindings, takings: TakingsReport
) -> ClosingSummary:
    """Derive the summary from a device's reports of the whole event.

    `owed_wristbands` and `paid_before_reissue_minor` are left at zero, because they need every account.
    """
    totals, taken, untrusted_minor = report.totals, takings.total(), wristbands.untrusted_top_ups_minor
    source, missing_sales_minor = TapReader(holdings).source, min(totals.missing_sales_minor, wristbands.balance_minor)
    missing = find_missing_taps({*wristbands.with_gaps, *wristbands.replaced}, lambda: source)
    in_suspense = [loss.amount_minor for _, loss, _ in wristbands.losses if loss.account is LossAccount.SUSPENSE]
    lists_open = rules_of(config.rules).summarises_open_amounts
    is_plain = partial(is_plain_load, holdings.views, wristbands)
    return ClosingSummary(
        **_common_fields(config, takings, wristbands.payouts),
        **_unattributed_fields(missing, [*in_suspense, untrusted_minor, missing_sales_minor]),
        **(_open_fields(holdings, wristbands.replaced, holdings.views.tickets, is_plain) if lists_open else {}),
        credited_top_ups_minor=totals.credited_top_ups_minor,
        untrusted_top_ups_minor=untrusted_minor,
        sold_minor=taken.sold_minor - taken.refunded_minor,
        bank_payouts_minor=totals.bank_payouts_minor,
        donated_minor=totals.donations_minor,
        paid_by_hand_minor=report.adjusted.paid_by_hand_minor,
        expired_minor=report.adjusted.expired_minor,
        trader_corrections_minor=report.adjusted.traders_minor,
        owed_minor=wristbands.balance_minor,
        missing_sales_minor=missing_sales_minor,
        owed_to_guests_minor=report.owed_to_guests_minor,
        crew_allowances_minor=totals.crew_allowances_minor,
        lost_minor=totals.lost_minor,
        suspense_minor=totals.suspense_minor + untrusted_minor,
        at_risk_minor=totals.at_risk_minor,
        finality=find_finality(holdings),
    )


def is_plain_load(views: DeviceViews, wristbands: WristbandFindings, load: TicketLoad) -> bool:
    return load.card not in wristbands.irregular and views.cards.has_tap(load.card, load.tap_id)


def _common_fields(config: VenueConfig, takings: TakingsReport, payouts: PayoutTotals) -> dict[str, Any]:
    total, adjusted = takings.total(), sum_takings(takings.adjusted.values())
    duplicate_minor = -adjusted.ticket_top_ups_minor
    adjusted_minor = adjusted.topped_up_minor + duplicate_minor
    by_state = Counter[PayoutState]()
    for group, amount_minor in payouts.amounts_minor.items():
        by_state[group.state] += amount_minor
    return {
        "venue": config.name,
        "currency": config.currency,
        "cash_top_ups_minor": total.topped_up_minor
        - total.card_top_ups_minor
        - total.ticket_top_ups_minor
        - adjusted_minor,
        "ticket_top_ups_minor": total.ticket_top_ups_minor + duplicate_minor,
        "duplicate_credit_minor": duplicate_minor,
        "card_top_ups_minor": total.card_top_ups_minor,
        "adjusted_top_ups_minor": adjusted_minor,
        "credits_minor": total.credits_minor,
        "cash_payouts_minor": total.paid_out_minor,
        "pending_minor": by_state[PayoutState.PENDING],
        "returned_minor": by_state[PayoutState.RETURNED],
        "in_doubt_minor": by_state[PayoutState.IN_DOUBT],
    }


def _open_fields(
    holdings: Holdings | LedgerHoldings,
    replaced: Iterable[bytes],
    tickets: TicketsView,
    is_plain: Callable[[TicketLoad], bool],
) -> dict[str, Any]:
    """The summaries of events on earlier rules lack these, and so stay as they were printed."""
    duplicates, unloaded = list(all_duplicates(tickets)), unloaded_credit(holdings.views, tickets, is_plain)
    assessed = (assess_replaced(tickets.cards, card) for card in replaced)
    return {
        "has_cancelled_credit": any(one.cancelled_minor for one in duplicates),
        "uncharged_credit_minor": sum(max(0, one.open_minor) for one in duplicates),
        "unloaded_credit_minor": unloaded.never_loaded_minor,
        "untied_credit_minor": unloaded.untied_minor,
        "excess_credit_minor": unloaded.excess_minor,
        "overcharged_credit_minor": sum(one.refundable_minor for one in duplicates),
        "has_obsolete_charge": any(one.open_minor < 0 for one in duplicates),
        "netted_minor": sum(one.undecided_netted_minor for one in assessed if one),
        "interrupted_minor": sum(one.tap.amount_minor for one in unfinished_top_ups(holdings.views, tickets)),
        "stale_adjustments": tuple(stale_adjustments(holdings.views, holdings.batches, tickets)),
    }


def _unattributed_fields(missing: Sequence[MissingTaps], other_amounts: Iterable[int]) -> dict[str, Any]:
    is_missing = any(one.spent_minor or one.put_on_minor or one.unclear for one in missing)
    return {
        "unsynced_debits_minor": sum(one.spent_minor for one in missing),
        "unsynced_credits_minor": sum(one.put_on_minor for one in missing),
        "has_unattributed": is_missing or any(other_amounts),
    }


def _paid_before_reissue(ledger: VenueLedger, balances: Mapping[bytes, int]) -> int:
    """Such a reissue overdraws the old account. That is rare, so most summaries need not read every account."""
    if not any(balance < 0 and wristband in ledger.payouts for wristband, balance in balances.items()):
        return 0
    return sum(ledger.reports.paid_before_reissue(wristband) for wristband, balance in balances.items() if balance > 0)


def summary_fields(summary: ClosingSummary) -> dict[str, object]:
    """Return the summary as a JSON object."""
    return {
        "venue": summary.venue,
        "currency": summary.currency.code,
        "exponent": summary.currency.exponent,
        "paid_in_minor": summary.paid_in_minor,
        "cash_top_ups_minor": summary.cash_top_ups_minor,
        "card_top_ups_minor": summary.card_top_ups_minor,
        "ticket_top_ups_minor": summary.ticket_top_ups_minor,
        "duplicate_credit_minor": summary.duplicate_credit_minor,
        "uncharged_credit_minor": summary.uncharged_credit_minor,
        "overcharged_credit_minor": summary.overcharged_credit_minor,
        "netted_minor": summary.netted_minor,
        "interrupted_minor": summary.interrupted_minor,
        "unloaded_credit_minor": summary.unloaded_credit_minor,
        "untied_credit_minor": summary.untied_credit_minor,
        "excess_credit_minor": summary.excess_credit_minor,
        "adjusted_top_ups_minor": summary.adjusted_top_ups_minor,
        "credited_top_ups_minor": summary.credited_top_ups_minor,
        "untrusted_top_ups_minor": summary.untrusted_top_ups_minor,
        "sold_minor": summary.sold_minor,
        "wristband_turnover_minor": summary.wristband_turnover_minor,
        "credits_minor": summary.credits_minor,
        "cash_payouts_minor": summary.cash_payouts_minor,
        "bank_payouts_minor": summary.bank_payouts_minor,
        "donated_minor": summary.donated_minor,
        "paid_by_hand_minor": summary.paid_by_hand_minor,
        "expired_minor": summary.expired_minor,
        "trader_corrections_minor": summary.trader_corrections_minor,
        "owed_minor": summary.owed_minor,
        "missing_sales_minor": summary.missing_sales_minor,
        "owed_to_guests_minor": summary.owed_to_guests_minor,
        "crew_allowances_minor": summary.crew_allowances_minor,
        "lost_minor": summary.lost_minor,
        "suspense_minor": summary.suspense_minor,
        "at_risk_minor": summary.at_risk_minor,
        "pending_minor": summary.pending_minor,
        "returned_minor": summary.returned_minor,
        "in_doubt_minor": summary.in_doubt_minor,
        "paid_before_reissue_minor": summary.paid_before_reissue_minor,
        "unsynced_debits_minor": summary.unsynced_debits_minor,
        "unsynced_credits_minor": summary.unsynced_credits_minor,
        "other_unposted_minor": summary.other_unposted_minor,
        "stale_adjustments": [adjustment_id(one.body) for one in summary.stale_adjustments],
        "has_unattributed": summary.has_unattributed,
        "owed_wristbands": summary.owed_wristbands,
        "difference_minor": summary.difference_minor,
        **summary.finality.fields(),
    }
