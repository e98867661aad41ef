"""Turns the amounts that other reports have computed into the organiser's journal entries. No I/O.

No entry is a remainder. What the entries leave owed to guests can therefore be checked against the wristbands.
"""

from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from gateway.settlement.accounting.takings import PlacedAdjustment, TakingsReport, local_date
from gateway.settlement.journal.accounts import Account, parent_of
from gateway.settlement.journal.draft import Heading, JournalDraft, JournalEntry, due_to, is_item, sum_balances
from gateway.settlement.journal.interrupted_returns import find_interrupted_returns
from gateway.settlement.journal.lost_devices import UnknownAmounts, find_unknown_amounts, has_lost_till
from gateway.settlement.journal.totals import (
    TotalsCheck,
    cash_and_card,
    has_money_outside_drawers,
    is_all_cash_counted,
    post_totals,
    sum_kept_payments,
)
from gateway.settlement.journal.traders import TraderEntries
from gateway.settlement.journal.unattributed import find_excesses, post_unattributed
from gateway.settlement.reports.sellers import Sellers
from gateway.settlement.reports.summary import ClosingSummary, is_plain_load, replica_summary
from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import same_device_name
from mesh.messages import capitalise
from mesh.office.closing.open_items import OpenItem, Risk, find_open_items, sum_risks
from mesh.office.closing.plan import has_unsigned_outcomes
from mesh.office.payouts.planning import event_config
from mesh.office.traders.lost_tills import find_lost_tills
from mesh.payments.entries.bank_payout import PayoutMethod
from mesh.payments.entries.fields import TIME_MS
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.takings import CashAndCard
from mesh.payments.entries.trader import ORGANISER
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.deposit_returns import unsold_returns_minor
from mesh.payments.views.night.assemble import NightReporter
from mesh.payments.views.night.drawers import DrawerShift
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.lost_devices import LostDevice, lost_devices
from mesh.payments.views.night.money import EventMoney
from mesh.payments.views.night.report import NightReport, Problem
from mesh.payments.views.register.vat import apportion, net_amount
from mesh.payments.views.sales.postings import Posting, SalesAccount
from mesh.payments.views.sales.totals import merge_postings
from mesh.payments.views.wristbands.adjustments import spent_expired_minor
from mesh.payments.views.wristbands.losses import LossAccount, LossReason, WristbandLoss
from mesh.payments.views.wristbands.payout_totals import PayoutGroup
from mesh.payments.views.wristbands.payouts import PayoutState
from mesh.progress import show_step


@dataclass(frozen=True, slots=True)
class EventJournal:
    entries: Sequence[JournalEntry]
    summary: ClosingSummary
    last_night: int | None
    """None until the event has ended."""
    withdrawn_minor: int
    """The ticket credit that imports have cancelled. Only the shop knows whether it has been refunded."""
    totals: TotalsCheck
    unattributed_minor: int
    """The debt to unknown guests, including what has expired."""
    lost_devices: Sequence[LostDevice]
    unknown_amounts: UnknownAmounts
    interrupted_returns: Sequence[DeviceCertificate]
    """Traders' registers at which an earlier release listed an interrupted deposit return without its goods."""
    open_items: Sequence[OpenItem]
    awaits_lost_tills: bool
    """True until the treasurer has recorded what traders' lost tills took."""
    unsold_returns_minor: int
    spent_expired_minor: int
    has_unsigned_outcomes: bool
    """Always False during the event, when searching every wristband would slow the office down."""
    unanswered_claims: int | None = None
    """None if the claims were not read. Only the office has them."""

    @property
    def risks(self) -> dict[Risk, int]:
        """What the organiser may yet bear, beyond the losses."""
        return sum_risks(self.open_items)

    @property
    def undecided(self) -> list[Problem]:
        return [item.warning for item in self.open_items if item.warning is not None]

    def balances(self) -> Counter[str]:
        return sum_balances(self.entries)

    def open_accounts(self) -> set[str]:
        """Return the accounts that have a balance, or a subaccount with one."""
        return {parent_of(account) for account, minor in self.balances().items() if minor}


@show_step("Preparing the journal")
def build_journal(
    holdings: Holdings, reporter: NightReporter, report: NightReport, takings: TakingsReport, sellers: Sellers
) -> EventJournal:
    """Build the journal from the whole event's reports on one snapshot."""
    money = reporter.money
    summary = replica_summary(holdings, event_config(holdings.views), report, money.wristbands, takings)
    draft = _start_draft(holdings, takings)
    builder = _Builder(draft, holdings, money, takings, sellers)
    builder.post_registers()
    recorded = cash_and_card(draft)
    builder.post_adjustments()
    builder.post_corrections()
    lost_tills = find_lost_tills(holdings, sellers.book)
    TraderEntries(draft, holdings, money, takings, sellers).post(lost_tills.values())
    builder.post_payouts()
    builder.post_closing(summary)
    lost = lost_devices(holdings)
    totals = builder.post_cash_received(recorded, lost)
    unattributed_minor = post_unattributed(draft, holdings, find_excesses(holdings, sellers.book))
    last_night = holdings.views.closes.last_night()
    overdrawn = {card for card, loss, _ in money.wristbands.losses if loss.account is LossAccount.LOSS}
    return EventJournal(
        entries=draft.entries(),
        summary=summary,
        last_night=last_night,
        withdrawn_minor=sum(imported.withdrawn_minor for imported in holdings.views.tickets.imported()),
        totals=totals,
        unattributed_minor=unattributed_minor,
        lost_devices=lost,
        unknown_amounts=find_unknown_amounts(lost, sellers),
        interrupted_returns=find_interrupted_returns(holdings.views, sellers),
        open_items=find_open_items(holdings, reporter.undecided),
        awaits_lost_tills=any(till.credits.awaits_takings for till in lost_tills.values()),
        unsold_returns_minor=0 if summary.finality.is_provisional else unsold_returns_minor(holdings.views),
        spent_expired_minor=sum(spent_expired_minor(holdings.views.cards.account(card)) for card in overdrawn),
        has_unsigned_outcomes=last_night is not None and has_unsigned_outcomes(holdings),
    )


def _start_draft(holdings: Holdings, takings: TakingsReport) -> JournalDraft:
    keys = (key for days in takings.days.values() for key in days if not key.is_detached)
    last_days = dict(sorted((key.night, key.day) for key in keys))  # A night's later days replace its earlier ones.
    day_of_last_entry = local_date(max(holdings.last_ms.values()))
    return JournalDraft(last_days, max(last_days.values(), default=day_of_last_entry))


def _loss_account(loss: WristbandLoss) -> Account:
    if loss.reason is LossReason.MISSING_TOP_UP:
        return Account.UNVERIFIED
    if loss.reason is LossReason.REJECTED_TOP_UP:
        return Account.CASH  # This reverses the register's posting.
    if loss.account is LossAccount.SUSPENSE:
        return Account.SUSPENSE
    return Account.LOSSES


class _Builder:
    def __init__(
        self, draft: JournalDraft, holdings: Holdings, money: EventMoney, takings: TakingsReport, sellers: Sellers
    ) -> None:
        self._draft = draft
        self._holdings = holdings
        self._views = holdings.views
        self._money = money
        self._takings = takings
        self._sellers = sellers

    def post_registers(self) -> None:
        merged = defaultdict[tuple[Heading, str], Counter[Posting]](Counter)
        for serial, days in self._takings.days.items():
            for (night, day, bar, _), postings in days.items():
                holder = self._sellers.holder(serial, night, bar)
                merged[Heading(day, night), holder].update(filter(is_item, postings))
        for (heading, holder), items in merged.items():
            for item in merge_postings(items):
                self._draft.post_item(heading, item, holder)

    def post_cash_received(self, recorded: CashAndCard, lost: Sequence[LostDevice]) -> TotalsCheck:
        """Post the treasurer's totals, or until there are any, the drawers' counts. All takings must be posted."""
        shifts = list(filter(self._is_organisers, self._money.shifts))
        kept = sum_kept_payments(self._holdings, self._sellers)
        has_unseen_money = (
            bool(lost) or kept.has_card_payment or has_money_outside_drawers(self._takings, self._sellers)
        )
        check = TotalsCheck(
            stated=self._views.takings.latest(),
            recorded=recorded,
            expected=cash_and_card(self._draft),
            unverified_minor=sum_balances(self._draft.entries())[Account.UNVERIFIED],
            kept=kept,
            is_proven_by_counts=not has_unseen_money and is_all_cash_counted(self._draft, shifts),
        )
        if check.stated is None:
            for shift in shifts:
                self._post_count(shift)
        else:
            post_totals(self._draft, check, check.stated.received, has_lost_till=has_lost_till(lost))
        return check

    def _is_organisers(self, shift: DrawerShift) -> bool:
        """A drawer belongs to its last seller (spec/journal.md, "Sellers")."""
        return self._sellers.holder(int(shift.drawer.serial), max(shift.nights), shift.bar) == ORGANISER

    def _post_count(self, shift: DrawerShift) -> None:
        drawer = shift.drawer
        description = (
            f"Open drawer of {drawer.device}" if drawer.z is None else f"Count of {drawer.device}, Z {drawer.z}"
        )
        heading = self._draft.at_end(description, max(shift.nights))
        self._draft.post(heading, shift.late_minor, debit=Account.CASH, credit=Account.UNVERIFIED)
        self._draft.post(heading, drawer.difference_minor or 0, debit=Account.CASH, credit=Account.DRAWERS)

    def post_adjustments(self) -> None:
        """Post each party's amount against the guests. What that costs the organiser is among the losses."""
        for placed in self._takings.placed:
            self._post_adjusted_takings(placed)
        for time_s, expired_minor in self._money.wristbands.expired.items():
            self._post_disposal(Account.EXPIRED, expired_minor, time_s * 1000)
        for night, log_id, seq, _, body in self._money.adjustments:
            if body.reason is Reason.PAID_BY_HAND:
                *_, batch = self._holdings.batches(log_id, seq, seq)
                self._post_disposal(Account.BY_HAND, -body.wristband_minor, batch.fields[0][TIME_MS])
            elif body.trader_minor:
                trader = self._sellers.book.get(body.trader)
                name = body.trader if trader is None else trader.name
                heading = self._draft.at_end("Adjustment: correction", night)._replace(seller=name)
                self._draft.post(heading, body.trader_minor, debit=Account.GUESTS, credit=due_to(name))

    def _post_disposal(self, account: Account, amount_minor: int, time_ms: int) -> None:
        self._draft.post(Heading(local_date(time_ms), 0, account), amount_minor, debit=Account.GUESTS, credit=account)

    def _post_adjusted_takings(self, placed: PlacedAdjustment) -> None:
        body = placed.body
        heading = self._draft.at_end(f"Adjustment: {body.reason.name.lower().replace('_', ' ')}", placed.night)
        holder = self._sellers.holder(body.serial, placed.night, placed.bar)
        for item in placed.postings():
            self._draft.post_item(heading, item, holder)
        self._draft.post(heading, body.top_ups_minor, debit=self._top_up_account(body, holder), credit=Account.GUESTS)

    def _top_up_account(self, adjustment: ManagerAdjustment, holder: str) -> str:
        """Return where the money for an adjustment's top-ups should be. No register has said how it was paid."""
        if adjustment.reason is Reason.DUPLICATE_CREDIT:
            return Account.SHOP
        # The office posts missing ticket credit without a till (spec/adjustments.md, "What the office drafts").
        is_credit_without_till = adjustment.serial is None and adjustment.top_ups_minor > 0
        if adjustment.posts_taps and is_credit_without_till and self._views.tickets.is_used:
            return Account.SHOP
        return Account.UNVERIFIED if holder == ORGANISER else due_to(holder)

    def post_corrections(self) -> None:
        """Post what each one costs or earns. One between two wristbands has two entries, which cancel out."""
        costs = Counter[bytes]()
        for adjustment in self._money.adjustments:
            if adjustment.body.repaid_deposits_minor > 0:
                self._post_repaid_deposits(adjustment.body, adjustment.night)
            elif adjustment.body.reason is Reason.CORRECTION:
                costs[adjustment.body.subject] += adjustment.body.venue_cost_minor
        heading = self._draft.at_end("A manager made a correction")
        for cost_minor in costs.values():
            if cost_minor > 0:
                self._draft.post(heading, cost_minor, debit=Account.LOSSES, credit=Account.GUESTS)
            else:
                self._draft.post(heading, -cost_minor, debit=Account.GUESTS, credit=Account.GAINS)

    def _post_repaid_deposits(self, correction: ManagerAdjustment, night: int) -> None:
        """Reverse a trader's returns, with their VAT."""
        heading = self._draft.at_end("Deposit returns repaid by a trader", night)
        returns = self._returns_by_rate(correction.trader) or {None: 1}
        shares = apportion(correction.repaid_deposits_minor, list(returns.values()))
        for rate, minor in zip(returns, shares, strict=True):
            net_minor = None if rate is None else -net_amount(minor, rate)
            item = Posting(
                SalesAccount.DEPOSITS_RETURNED, -minor, PaymentMethod.WRISTBAND, net_minor=net_minor, rate=rate
            )
            self._draft.post_item(heading, item, ORGANISER)

    def _returns_by_rate(self, trader: str) -> dict[int | None, int]:
        returns = Counter[int | None]()
        for serial, days in self._takings.days.items():
            for day, postings in days.items():
                if same_device_name(self._sellers.holder(serial, day.night, day.bar), trader):
                    for posting in postings:
                        if posting.account is SalesAccount.DEPOSITS_RETURNED:
                            returns[posting.rate] += posting.amount_minor
        return +returns

    def post_payouts(self) -> None:
        """Post donations and transfers, except those cancelled or in doubt (spec/money.md, "Bank payouts")."""
        for group, amount_minor in self._money.wristbands.payouts.amounts_minor.items():
            if group.method is PayoutMethod.DONATION:
                donated_minor = amount_minor if group.is_debited else 0
                heading = Heading(local_date(group.signed_s * 1000), 0, "Donations")
                self._draft.post(heading, donated_minor, debit=Account.GUESTS, credit=Account.DONATIONS)
            elif group.is_debited or group.state is PayoutState.RETURNED:
                self._post_transfers(group, amount_minor)

    def _post_transfers(self, group: PayoutGroup, amount_minor: int) -> None:
        """A transfer that was returned appears twice, as on the bank statement."""
        account = Account.PENDING if group.state is PayoutState.PENDING else Account.BANK
        sent = Heading(local_date(group.signed_s * 1000), 0, "Transfers to guests")
        self._draft.post(sent, amount_minor, debit=Account.GUESTS, credit=account)
        if group.state is PayoutState.RETURNED:
            returned = Heading(local_date(group.changed_s * 1000), 0, "Returned transfers")
            self._draft.post(returned, amount_minor, debit=Account.BANK, credit=Account.GUESTS)

    def post_closing(self, summary: ClosingSummary) -> None:
        """Post what follows from the whole history of wristbands and tickets."""
        draft = self._draft
        for _, loss, _ in self._money.wristbands.losses:
            if loss.reason is not LossReason.CORRECTION:  # `post_corrections` has posted those.
                heading = draft.at_end(capitalise(loss.text))
                draft.post(heading, loss.amount_minor, debit=_loss_account(loss), credit=Account.GUESTS)
        for description, debit, credit, amount_minor in (
            ("Top-ups after a revoked till's cutoff", Account.SUSPENSE, Account.CASH, summary.untrusted_top_ups_minor),
            ("Sales not synced", Account.GUESTS, Account.UNSYNCED, summary.missing_sales_minor),
            ("Other taps not synced", Account.UNSYNCED, Account.GUESTS, summary.other_unposted_minor),
            ("Unspent crew allowances", Account.GUESTS, Account.ALLOWANCES, summary.crew_allowances_minor),
            (Account.UNLOADED, Account.SHOP, Account.UNLOADED, self._unloaded_minor(summary)),
        ):
            draft.post(draft.at_end(description), amount_minor, debit=debit, credit=credit)

    def _unloaded_minor(self, summary: ClosingSummary) -> int:
        """The summaries of events on earlier rules lack this amount."""
        if rules_of(self._views.money_rules()).summarises_open_amounts:
            return summary.unloaded_credit_minor
        return self._views.tickets.unloaded_minor(partial(is_plain_load, self._views, self._money.wristbands))
