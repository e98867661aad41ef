"""Turns the amounts that other reports have computed into the organiser's journal entries. No I/O.

No entry is a remainder. What the entries leave owed to guests can therefore be checked against the wristbands.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache, partial
from typing import Final

from gateway.settlement.accounting.takings import PlacedAdjustment, TakingsReport, local_date
from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.draft import Heading, JournalDraft, JournalEntry, due_to, is_item
from gateway.settlement.journal.traders import TraderEntries
from gateway.settlement.reports.sellers import Sellers, adjusted_sale
from gateway.settlement.reports.summary import ClosingSummary, is_plain_load, replica_summary
from mesh.limits import ENTRY_SEQ_MAX
from mesh.messages import capitalise
from mesh.office.payouts.planning import event_config
from mesh.payments.entries.bank_payout import PayoutMethod
from mesh.payments.entries.fields import SEQ, TIME_MS
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.trader import ORGANISER
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.money import EventMoney
from mesh.payments.views.night.report import NightReport
from mesh.payments.views.sales.postings import Posting, SalesAccount
from mesh.payments.views.sales.totals import merge_postings
from mesh.payments.views.wristbands.losses import TOP_UP_REASONS, LossAccount, LossReason, WristbandLoss
from mesh.payments.views.wristbands.payouts import PayoutState, SignedPayout

_DISPOSALS: Final = {Reason.PAID_BY_HAND: Account.BY_HAND, Reason.EXPIRY: Account.EXPIRED}


@dataclass(frozen=True, slots=True)
class EventJournal:
    entries: Sequence[JournalEntry]
    summary: ClosingSummary
    last_night: int | None
    """None until the event has ended."""
    withdrawn_minor: int
    """The ticket credit that imports have cancelled. Only the shop knows whether it has been refunded."""

    def balances(self) -> Counter[str]:
        """Return the debits less the credits of each account."""
        balances = Counter[str]()
        for _, debit, credit, amount_minor in self.entries:
            balances.update({debit: amount_minor, credit: -amount_minor})
        return balances


def build_journal(
    holdings: Holdings, money: EventMoney, report: NightReport, takings: TakingsReport, sellers: Sellers
) -> EventJournal:
    """Build the journal from the whole event's reports on one snapshot."""
    summary = replica_summary(holdings, event_config(holdings.views), report, money.wristbands, takings)
    draft = _start_draft(holdings, takings)
    builder = _Builder(draft, holdings, money, takings, sellers)
    builder.post_registers()
    builder.post_drawers()
    builder.post_adjustments()
    builder.post_corrections()
    TraderEntries(draft, holdings, money, takings, sellers).post()
    builder.post_payouts()
    builder.post_closing(summary)
    withdrawn_minor = sum(imported.withdrawn_minor for imported in holdings.views.tickets.imported())
    return EventJournal(draft.entries(), summary, holdings.views.closes.last_night(), withdrawn_minor)


def _start_draft(holdings: Holdings, takings: TakingsReport) -> JournalDraft:
    keys = (key for days in takings.days.values() for key in days if not key.is_detached)
    last_days = dict(sorted((key.night, key.day) for key in keys))  # A night's later days replace its earlier ones.
    day_of_last_entry = local_date(max(holdings.last_ms.values()))
    return JournalDraft(last_days, max(last_days.values(), default=day_of_last_entry))


def _loss_account(loss: WristbandLoss) -> Account:
    if loss.reason in TOP_UP_REASONS:
        return Account.CASH  # Credited and rejected top-ups count as cash (spec/journal.md, "Accounts").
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

    def post_drawers(self) -> None:
        """Post surpluses and shortages. Each belongs to the drawer's last seller (spec/journal.md, "Sellers")."""
        for drawer, nights, bar in self._money.shifts:
            if not drawer.difference_minor:
                continue
            last_night = max(nights)
            if self._sellers.holder(int(drawer.serial), last_night, bar) == ORGANISER:
                heading = self._draft.at_end(f"Count of {drawer.device}, Z {drawer.z}", last_night)
                self._draft.post(heading, drawer.difference_minor, debit=Account.CASH, credit=Account.DRAWERS)

    def post_adjustments(self) -> None:
        """Post each party's amount against the guests. What that costs the organiser is among the losses."""
        for placed in self._takings.placed:
            self._post_adjusted_takings(placed)
        times_ms = cache(self._times_ms)
        for night, log_id, seq, _, body in self._money.adjustments:
            if body.reason in _DISPOSALS:
                account = _DISPOSALS[body.reason]
                heading = Heading(local_date(times_ms(log_id)[seq]), 0, account)
                disposed_minor = -body.wristband_minor
                self._draft.post(heading, disposed_minor, debit=Account.GUESTS, credit=account)
            elif body.trader_minor:
                trader = self._sellers.book.get(body.trader)
                name = body.trader if trader is None else trader.name
                heading = self._draft.at_end("Adjustment: correction", night)._replace(seller=name)
                self._draft.post(heading, body.trader_minor, debit=Account.GUESTS, credit=due_to(name))

    def _times_ms(self, log_id: bytes) -> dict[int, int]:
        batches = self._holdings.batches(log_id, 1, ENTRY_SEQ_MAX)
        return {fields[SEQ]: fields[TIME_MS] for batch in batches for fields in batch.fields}

    def _post_adjusted_takings(self, placed: PlacedAdjustment) -> None:
        body = placed.body
        heading = self._draft.at_end(f"Adjustment: {body.reason.name.lower().replace('_', ' ')}", placed.night)
        holder = self._sellers.holder(body.serial, placed.night, placed.bar)
        top_ups = Posting(SalesAccount.TOP_UPS, -body.top_ups_minor, self._top_up_method(body))
        self._draft.post_item(heading, adjusted_sale(body), holder)
        self._draft.post_item(heading, top_ups, holder)

    def _top_up_method(self, adjustment: ManagerAdjustment) -> PaymentMethod:
        """Return how an adjustment's top-ups were paid. Except for ticket credit, that is cash, as on statements."""
        if adjustment.reason is Reason.DUPLICATE_CREDIT:
            return PaymentMethod.TICKET
        # The office posts missing ticket credit without a till (spec/adjustments.md, "What the office drafts").
        is_credit_without_till = adjustment.serial is None and adjustment.top_ups_minor > 0
        if adjustment.posts_taps and is_credit_without_till and self._views.tickets.is_used:
            return PaymentMethod.TICKET
        return PaymentMethod.CASH

    def post_corrections(self) -> None:
        """Post what each one costs or earns. One between two wristbands has two entries, which cancel out."""
        costs = Counter[bytes]()
        for adjustment in self._money.adjustments:
            if adjustment.body.reason is Reason.CORRECTION:
                costs[adjustment.body.subject] += adjustment.body.venue_cost_minor
        heading = self._draft.at_end("A manager made a correction")
        for cost_minor in costs.values():
            if cost_minor > 0:
                self._draft.post(heading, cost_minor, debit=Account.LOSSES, credit=Account.GUESTS)
            else:
                self._draft.post(heading, -cost_minor, debit=Account.GUESTS, credit=Account.GAINS)

    def post_payouts(self) -> None:
        """Post donations and transfers, except those cancelled or in doubt (spec/money.md, "Bank payouts")."""
        for payout in self._views.cards.payouts.all():
            if payout.body.method is PayoutMethod.DONATION:
                heading = Heading(local_date(payout.time_ms), 0, "Donations")
                self._draft.post(heading, payout.debit_minor, debit=Account.GUESTS, credit=Account.DONATIONS)
            elif payout.debit_minor or payout.state is PayoutState.RETURNED:
                self._post_transfer(payout)

    def _post_transfer(self, payout: SignedPayout) -> None:
        """Post a transfer. One that was returned appears twice, as on the bank statement."""
        account = Account.PENDING if payout.state is PayoutState.PENDING else Account.BANK
        sent = Heading(local_date(payout.time_ms), 0, "Transfers to guests")
        self._draft.post(sent, payout.body.amount_minor, debit=Account.GUESTS, credit=account)
        if payout.state is PayoutState.RETURNED:
            returned = Heading(local_date(payout.changed_ms), 0, "Returned transfers")
            self._draft.post(returned, payout.body.amount_minor, debit=Account.BANK, credit=Account.GUESTS)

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
            (Account.UNLOADED, Account.SHOP, Account.UNLOADED, self._unloaded_minor(summary)),
        ):
            draft.post(draft.at_end(description), amount_minor, debit=debit, credit=credit)

    def _unloaded_minor(self, summary: ClosingSummary) -> int:
        """The summaries of events on earlier rules lack this amount."""
        if rules_of(self._views.money_rules()).summarises_open_amounts:
            return summary.unloaded_credit_minor
        return self._views.tickets.unloaded_minor(partial(is_plain_load, self._views, self._money.wristbands))
