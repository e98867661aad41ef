"""The journal entries that traders' statements have besides their takings. No I/O.

With them, each trader's account equals the amount due of its statement (spec/journal.md, "Sellers").
"""

from collections import Counter, defaultdict
from collections.abc import Iterable
from functools import cached_property, partial
from typing import Final

from gateway.settlement.accounting.takings import TakingsReport, local_date, place_adjustments
from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.draft import Heading, JournalDraft, by_rate, due_to
from gateway.settlement.reports.sellers import Sellers
from mesh.office.traders.bar_nights import BarNightReader
from mesh.office.traders.book import payment_id
from mesh.office.traders.figures import Figures, amount_due, group_postings, night_amounts, without_adjustments
from mesh.office.traders.lost_tills import LostTill
from mesh.office.traders.top_up_credits import credit_adjustments
from mesh.payments.entries.trader import ORGANISER, Commission
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.money import EventMoney
from mesh.payments.views.sales.postings import Posting
from mesh.values import replace

type _BarNights = dict[tuple[int, str], Figures]
"""A register's figures, by night and bar."""
_NO_FIGURES: Final = Figures((), 0)


class TraderEntries:
    def __init__(
        self, draft: JournalDraft, holdings: Holdings, money: EventMoney, takings: TakingsReport, sellers: Sellers
    ) -> None:
        self._draft = draft
        self._holdings = holdings
        self._money = money
        self._takings = takings
        self._sellers = sellers
        self._commission_base = defaultdict[tuple[str, int], list[Figures]](list)
        """What commission is charged on, by seller and night."""

    def post(self, lost_tills: Iterable[LostTill]) -> None:
        for placed in self._takings.placed:
            holder = self._sellers.holder(placed.body.serial, placed.night, placed.bar)
            self._commission_base[holder, placed.night].append(group_postings(Counter(placed.postings())))
        if self._sellers.book.traders():
            for serial in self._takings.days:
                self._reconcile_register(serial)
        self._post_credited_top_ups()
        self._post_lost_tills(lost_tills)
        self._post_commission()
        self._post_payments()

    def _reconcile_register(self, serial: int) -> None:
        """Post what statements count differently from a register's takings, and add them to the commission base."""
        posted = self._posted_figures(serial)
        # They differ only in entries after a cutoff and in detached receipts, so no other register is read again.
        is_revoked = serial in self._holdings.views.trust.revocations
        has_detached_receipt = any(day.is_detached for day in self._takings.days[serial])
        stated = posted
        if is_revoked or has_detached_receipt:
            stated = self._stated_figures(serial)
        for night, bar in {*posted, *stated}:
            holder = self._sellers.holder(serial, night, bar)
            if holder == ORGANISER:
                continue
            in_takings = posted.get((night, bar), _NO_FIGURES)
            in_statement = stated.get((night, bar), _NO_FIGURES)
            self._post_exclusion(holder, night, in_takings, in_statement)
            self._commission_base[holder, night].append(in_statement)

    def _posted_figures(self, serial: int) -> _BarNights:
        tallies = defaultdict[tuple[int, str], Counter[Posting]](Counter)
        for day, postings in self._takings.days[serial].items():
            tallies[day.night, day.bar].update(postings)
        return {bar_night: group_postings(tally) for bar_night, tally in tallies.items()}

    def _stated_figures(self, serial: int) -> _BarNights:
        """Read a register as statements do. Adjustments are left out, because they have entries of their own."""
        bar_nights = self._reader.read(self._takings.devices[serial], partial(self._sellers.holder, serial))
        return {(bar_night.night, bar): without_adjustments(bar_night.figures) for bar, bar_night in bar_nights}

    @cached_property
    def _reader(self) -> BarNightReader:
        return BarNightReader(self._holdings, local_date, wristbands=self._money.wristbands)

    def _post_exclusion(self, trader: str, night: int, in_takings: Figures, in_statement: Figures) -> None:
        """Reverse what the takings posted to a trader, and its statement leaves out (spec/statement.md, "Amounts").

        Suppose that a stolen register signs a top-up of 50.00 and a refund of 8.00 after its cutoff. The takings debit
        the trader with both, and its statement with neither. So the trader is credited with 58.00 here: 50.00 from
        `Account.CASH`, and 8.00 from `Account.EXCLUDED`, which is the organiser's loss.
        """
        no_commission = Commission()
        posted = night_amounts([in_takings], no_commission)
        stated = night_amounts([in_statement], no_commission)
        excess_due_minor = amount_due(posted) - amount_due(stated)
        excluded_payouts_minor = posted.payouts - stated.payouts
        excluded_top_ups_minor = posted.top_ups - stated.top_ups
        cash_part_minor = excluded_payouts_minor - excluded_top_ups_minor
        heading = self._draft.at_end(Account.EXCLUDED, night)._replace(seller=trader)
        self._draft.post(heading, cash_part_minor, debit=due_to(trader), credit=Account.CASH)
        self._draft.post(heading, excess_due_minor - cash_part_minor, debit=due_to(trader), credit=Account.EXCLUDED)

    def _post_credited_top_ups(self) -> None:
        """Debit traders with the top-up credits of their tills, which the closing entries count as unverified."""
        views = self._holdings.views
        credited = credit_adjustments(views, self._sellers.last_night)
        adjustments = (replace(credit.body, night=credit.night) for credit in credited)
        for body, _, night, bar, _ in place_adjustments(adjustments, views):
            holder = self._sellers.holder(body.serial, night, bar)
            if holder != ORGANISER:
                heading = self._draft.at_end("Credited top-ups that the trader collected", night)
                self._draft.post(heading, body.top_ups_minor, debit=due_to(holder), credit=Account.UNVERIFIED)

    def _post_lost_tills(self, lost_tills: Iterable[LostTill]) -> None:
        """The adjustments debit a trader with all reconstructed credits. Give back what its till did not take.

        What it took beyond them, as for rejected top-ups, is not the organiser's.
        """
        for till in lost_tills:
            if till.credits.taken_minor is not None:
                heading = self._draft.at_end("Difference at a lost till", till.night)._replace(seller=till.trader)
                shortfall_minor = till.credits.reconstructed_minor - till.credits.taken_minor
                account = Account.DRAWERS if shortfall_minor > 0 else Account.UNATTRIBUTED
                self._draft.post(heading, shortfall_minor, debit=account, credit=due_to(till.trader))

    def _post_commission(self) -> None:
        """Post each trader's commission, which is rounded once per night (spec/statement.md, "Amounts")."""
        for (seller, night), figures in self._commission_base.items():
            trader = self._sellers.book.get(seller)
            if trader is None:
                continue
            amounts = night_amounts(figures, trader.commission)
            rate = trader.commission.vat_rate or None
            heading = self._draft.at_end("Commission", night)._replace(rate=rate)
            due = due_to(seller)
            self._draft.post(heading, amounts.commission, debit=due, credit=by_rate(Account.COMMISSION, rate))
            self._draft.post(heading, amounts.commission_vat, debit=due, credit=by_rate(Account.VAT, rate))

    def _post_payments(self) -> None:
        for trader in self._sellers.book.traders():
            for payment in self._sellers.book.payments(trader):
                heading = Heading(payment.day.isoformat(), 0, f"Payment {payment_id(payment)}", trader.name)
                self._draft.post(heading, payment.amount_minor, debit=due_to(trader.name), credit=Account.BANK)
