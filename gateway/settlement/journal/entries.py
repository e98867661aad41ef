"""Turns the amounts that other reports have computed into the organiser's journal entries. No I/O.

No entry is a remainder. What the entries leave owed to guests can therefore be checked against the wristbands.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cache, partial
from typing import Final, NamedTuple

from gateway.settlement.accounting.takings import PlacedAdjustment, TakingsReport, local_date, place_adjustments
from gateway.settlement.journal.accounts import Account
from gateway.settlement.reports.sellers import Sellers, adjusted_sale, owner_of
from gateway.settlement.reports.summary import ClosingSummary, is_plain_load, replica_summary
from mesh.limits import ENTRY_SEQ_MAX
from mesh.messages import capitalise
from mesh.office.payouts.planning import event_config
from mesh.office.traders.bar_nights import BarNightReader
from mesh.office.traders.book import payment_id
from mesh.office.traders.figures import Figures, amount_due, group_postings, night_amounts, without_adjustments
from mesh.office.traders.top_up_credits import credit_adjustments
from mesh.payments.entries.bank_payout import PayoutMethod
from mesh.payments.entries.fields import SEQ, TIME_MS
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.trader import ORGANISER, Commission
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.money import EventMoney
from mesh.payments.views.night.report import NightReport
from mesh.payments.views.reports.labels import rate_title
from mesh.payments.views.sales.postings import PAYMENT_ACCOUNTS, Posting, SalesAccount
from mesh.payments.views.sales.totals import merge_postings
from mesh.payments.views.wristbands.losses import TOP_UP_REASONS, LossAccount, LossReason, WristbandLoss
from mesh.payments.views.wristbands.payouts import PayoutState

_TENDERS: Final = {
    PaymentMethod.WRISTBAND: Account.GUESTS,
    PaymentMethod.CASH: Account.CASH,
    PaymentMethod.CARD: Account.CARDS,
    PaymentMethod.TICKET: Account.SHOP,
    PaymentMethod.VOUCHER: Account.VOUCHERS,
    PaymentMethod.GIVEN: Account.VOUCHERS,
}
_ITEMS: Final = {
    SalesAccount.GOODS: (Account.SALES, "Sales"),
    SalesAccount.UNITEMISED: (Account.SALES, "Sales"),
    SalesAccount.REFUNDS: (Account.SALES, "Refunds"),
    SalesAccount.UNPOSTED: (Account.SALES, "Taps not posted"),
    SalesAccount.CREDITS: (Account.CREDITS, "Credits without receipt"),
    SalesAccount.DEPOSITS_CHARGED: (Account.DEPOSITS, "Deposits charged"),
    SalesAccount.DEPOSITS_RETURNED: (Account.DEPOSITS, "Deposits returned"),
    SalesAccount.TIPS: (Account.TIPS, "Tips"),
    SalesAccount.TOP_UPS: (Account.GUESTS, "Top-ups"),
    SalesAccount.PAYOUTS: (Account.GUESTS, "Payouts"),
    SalesAccount.CARD_REFUNDS_DUE: (Account.CARD_REFUNDS, "Voided card top-ups"),
    SalesAccount.CASH_MOVEMENTS: (Account.CASH_MOVED, "Cash in and out"),
    SalesAccount.ROUNDING: (Account.ROUNDING, "Cash rounding"),
}
"""The account and description of what was paid for. Discounts move no money."""
assert {*_ITEMS, *map(PAYMENT_ACCOUNTS.get, _TENDERS), SalesAccount.GIFTS, SalesAccount.WAIVED} == set(SalesAccount)
_DISPOSALS: Final = {Reason.PAID_BY_HAND: Account.BY_HAND, Reason.EXPIRY: Account.EXPIRED}


class Heading(NamedTuple):
    day: str
    night: int
    """0 for what belongs to the whole event."""
    description: str = ""
    seller: str = ORGANISER
    rate: int | None = None


class JournalEntry(NamedTuple):
    heading: Heading
    debit: str
    credit: str
    amount_minor: int
    """Always positive."""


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
    builder = _Builder(holdings, money, takings, sellers)
    builder.post_registers()
    builder.post_drawers()
    builder.post_adjustments()
    builder.post_corrections()
    builder.post_traders()
    builder.post_payouts()
    builder.post_closing(summary)
    entries = [JournalEntry(*key, amount_minor) for key, amount_minor in builder.amounts.items()]
    entries.sort(key=lambda one: (one.heading[:-1], one.heading.rate or 0, one[1:]))
    withdrawn_minor = sum(one.withdrawn_minor for one in holdings.views.tickets.imported())
    return EventJournal(entries, summary, holdings.views.closes.last_night(), withdrawn_minor)


def _due_to(trader: str) -> str:
    return f"{Account.TRADERS}:{trader}"


def _by_rate(account: Account, rate: int | None) -> str:
    if account in {Account.SALES, Account.DEPOSITS, Account.COMMISSION}:
        return f"{account}:no VAT stated" if rate is None else f"{account}:{rate_title(rate)} VAT"
    return account if rate is None else f"{account}:{rate_title(rate)}"


def _loss_account(loss: WristbandLoss) -> Account:
    if loss.reason in TOP_UP_REASONS:
        return Account.CASH
    return Account.SUSPENSE if loss.account is LossAccount.SUSPENSE else Account.LOSSES


class _Builder:
    def __init__(self, holdings: Holdings, money: EventMoney, takings: TakingsReport, sellers: Sellers) -> None:
        self._holdings, self._money, self._takings, self._sellers = holdings, money, takings, sellers
        self._views, self.amounts = holdings.views, Counter[tuple[Heading, str, str]]()
        keys = (key for days in takings.days.values() for key in days if not key.is_detached)
        self._last_days = dict(sorted((key.night, key.day) for key in keys))
        self._last_day = max(self._last_days.values(), default=local_date(max(holdings.last_ms.values())))
        self._figures = defaultdict[tuple[str, int], list[Figures]](list)
        """What commission is charged on, by seller and night."""

    def _post(self, heading: Heading, debit: str, credit: str, amount_minor: int) -> None:
        if amount_minor and debit != credit:
            self.amounts[(heading, debit, credit) if amount_minor > 0 else (heading, credit, debit)] += abs(
                amount_minor
            )

    def _post_item(self, heading: Heading, posting: Posting, holder: str) -> None:
        """Post what was paid for against its payment method. A trader's side changes only what it is due."""
        (account, description), seller = _ITEMS[posting.account], owner_of(posting.account, holder)
        heading = heading._replace(description=heading.description or description, seller=seller, rate=posting.rate)
        tender = _due_to(holder) if owner_of(PAYMENT_ACCOUNTS[posting.method], holder) else _TENDERS[posting.method]
        net_minor = posting.amount_minor if seller or posting.net_minor is None else posting.net_minor
        self._post(heading, _due_to(seller) if seller else _by_rate(account, posting.rate), tender, net_minor)
        self._post(heading, _by_rate(Account.VAT, posting.rate), tender, posting.amount_minor - net_minor)

    def _at_end(self, description: str, night: int = 0) -> Heading:
        """Date what has no time of its own on the last day with takings, of its night or of the event."""
        return Heading(self._last_days.get(night, self._last_day), night, description)

    def post_registers(self) -> None:
        merged = defaultdict[tuple[Heading, str], Counter[Posting]](Counter)
        for serial, days in self._takings.days.items():
            for (night, day, bar, _), postings in days.items():
                holder = self._sellers.holder(serial, night, bar)
                merged[Heading(day, night), holder].update(one for one in postings if one.account in _ITEMS)
        for (heading, holder), items in merged.items():
            for posting in merge_postings(items):
                self._post_item(heading, posting, holder)

    def post_drawers(self) -> None:
        for drawer, nights, bar in self._money.shifts:
            if drawer.difference_minor and not self._sellers.holder(int(drawer.serial), max(nights), bar):
                heading = self._at_end(f"Count of {drawer.device}, Z {drawer.z}", max(nights))
                self._post(heading, Account.CASH, Account.DRAWERS, drawer.difference_minor)

    def post_adjustments(self) -> None:
        """Post each party's amount against the guests. What that costs the organiser is among the losses."""
        for placed in self._takings.placed:
            self._post_takings(placed, f"Adjustment: {placed.body.reason.name.lower().replace('_', ' ')}")
        times = cache(self._times_ms)
        for night, log_id, seq, _, body in self._money.adjustments:
            if account := _DISPOSALS.get(body.reason):
                heading = Heading(local_date(times(log_id)[seq]), 0, account)
                self._post(heading, account, Account.GUESTS, body.wristband_minor)
            elif body.trader_minor:
                name = trader.name if (trader := self._sellers.book.get(body.trader)) else body.trader
                heading = self._at_end("Adjustment: correction", night)._replace(seller=name)
                self._post(heading, Account.GUESTS, _due_to(name), body.trader_minor)

    def post_corrections(self) -> None:
        """Post what each one costs or earns. One between two wristbands has two entries, which cancel out."""
        costs, heading = Counter[bytes](), self._at_end("A manager made a correction")
        for body in (one.body for one in self._money.adjustments if one.body.reason is Reason.CORRECTION):
            costs[body.subject] += body.venue_cost_minor
        for cost_minor in costs.values():
            self._post(heading, Account.LOSSES if cost_minor > 0 else Account.GAINS, Account.GUESTS, cost_minor)

    def _times_ms(self, log_id: bytes) -> dict[int, int]:
        batches = self._holdings.batches(log_id, 1, ENTRY_SEQ_MAX)
        return {fields[SEQ]: fields[TIME_MS] for batch in batches for fields in batch.fields}

    def _post_takings(self, placed: PlacedAdjustment, description: str) -> None:
        """A top-up counts as cash, as on statements. The office posts ticket credit without a till."""
        body, _, night, bar = placed
        is_ticket = body.reason is Reason.DUPLICATE_CREDIT or (
            body.posts_taps and body.serial is None and body.top_ups_minor > 0 and self._views.tickets.is_used
        )
        method = PaymentMethod.TICKET if is_ticket else PaymentMethod.CASH
        holder = self._sellers.holder(body.serial, night, bar)
        for posting in (adjusted_sale(body), Posting(SalesAccount.TOP_UPS, -body.top_ups_minor, method)):
            self._post_item(self._at_end(description, night), posting, holder)
        self._figures[holder, night].append(group_postings({adjusted_sale(body): 1}))

    def post_traders(self) -> None:
        """Post the rest of each trader's statement. Call this after the registers and the adjustments."""
        self._post_exclusions()
        credits_ = (
            replace(one.body, night=one.night) for one in credit_adjustments(self._views, self._sellers.last_night)
        )
        for body, _, night, bar in place_adjustments(credits_, self._views):
            if name := self._sellers.holder(body.serial, night, bar):
                heading = self._at_end("Credited top-ups that the trader collected", night)
                self._post(heading, _due_to(name), Account.CASH, body.top_ups_minor)
        for (name, night), figures in self._figures.items():
            if trader := self._sellers.book.get(name):
                amounts, rate = night_amounts(figures, trader.commission), trader.commission.vat_rate or None
                heading = self._at_end("Commission", night)._replace(rate=rate)
                self._post(heading, _due_to(name), _by_rate(Account.COMMISSION, rate), amounts.commission)
                self._post(heading, _due_to(name), _by_rate(Account.VAT, rate), amounts.commission_vat)
        for trader in self._sellers.book.traders():
            for payment in self._sellers.book.payments(trader):
                heading = Heading(payment.day.isoformat(), 0, f"Payment {payment_id(payment)}", trader.name)
                self._post(heading, _due_to(trader.name), Account.BANK, payment.amount_minor)

    def _post_exclusions(self) -> None:
        """Take from the traders what their statements count differently, and collect the statements' figures.

        That concerns only entries after a cutoff and detached receipts, so no other register is read again.
        """
        reader = cache(partial(BarNightReader, self._holdings, local_date, wristbands=self._money.wristbands))
        for serial, days in self._takings.days.items() if self._sellers.book.traders() else ():
            parts = defaultdict[tuple[int, str], Counter[Posting]](Counter)
            for key, postings in days.items():
                parts[key.night, key.bar].update(postings)
            stated = posted = {key: group_postings(postings) for key, postings in parts.items()}
            holder = partial(self._sellers.holder, serial)
            if serial in self._views.trust.revocations or any(key.is_detached for key in days):
                found = reader().read(self._takings.devices[serial], holder)
                stated = {(one.night, bar): without_adjustments(one.figures) for bar, one in found}
            for night, bar in (key for key in {*posted, *stated} if holder(*key)):
                both = [figures.get((night, bar), Figures((), 0)) for figures in (posted, stated)]
                before, after = (night_amounts([one], Commission()) for one in both)
                cash_minor = (before.payouts - before.top_ups) - (after.payouts - after.top_ups)
                heading = self._at_end(Account.EXCLUDED, night)._replace(seller=(name := holder(night, bar)))
                self._post(heading, _due_to(name), Account.CASH, cash_minor)
                self._post(
                    heading, _due_to(name), Account.EXCLUDED, amount_due(before) - amount_due(after) - cash_minor
                )
                self._figures[name, night].append(both[1])

    def post_payouts(self) -> None:
        """A returned transfer appears twice, as on the bank statement."""
        for payout in self._views.cards.payouts.all():
            day, amount_minor = local_date(payout.time_ms), payout.body.amount_minor
            if payout.body.method is PayoutMethod.DONATION:
                self._post(Heading(day, 0, "Donations"), Account.GUESTS, Account.DONATIONS, payout.debit_minor)
            elif payout.debit_minor or payout.state is PayoutState.RETURNED:
                account = Account.PENDING if payout.state is PayoutState.PENDING else Account.BANK
                self._post(Heading(day, 0, "Transfers to guests"), Account.GUESTS, account, amount_minor)
                returned = Heading(local_date(payout.changed_ms), 0, "Returned transfers")
                self._post(returned, Account.BANK, Account.GUESTS, amount_minor - payout.debit_minor)

    def post_closing(self, summary: ClosingSummary) -> None:
        """Post what follows from the whole history of wristbands and tickets."""
        for _, loss, _ in self._money.wristbands.losses:
            if loss.reason is not LossReason.CORRECTION:
                self._post(self._at_end(capitalise(loss.text)), _loss_account(loss), Account.GUESTS, loss.amount_minor)
        for description, debit, credit, amount_minor in (
            ("Top-ups after a revoked till's cutoff", Account.SUSPENSE, Account.CASH, summary.untrusted_top_ups_minor),
            ("Sales not synced", Account.GUESTS, Account.UNSYNCED, summary.missing_sales_minor),
            ("Other taps not synced", Account.UNSYNCED, Account.GUESTS, summary.other_unposted_minor),
            (Account.UNLOADED, Account.SHOP, Account.UNLOADED, self._unloaded_minor(summary)),
        ):
            self._post(self._at_end(description), debit, credit, amount_minor)

    def _unloaded_minor(self, summary: ClosingSummary) -> int:
        """The summaries of events on earlier rules lack this amount."""
        if rules_of(self._views.money_rules()).summarises_open_amounts:
            return summary.unloaded_credit_minor
        return self._views.tickets.unloaded_minor(partial(is_plain_load, self._views, self._money.wristbands))
