"""The money rules of a statement (spec/statement.md, "Amounts"). They group the sales model's postings.

The organiser and the trader's verification both compute every amount here.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from mesh.core.chain import Fields
from mesh.payments.entries.catalogue import VAT_RATE_SCALE
from mesh.payments.entries.payment_methods import PAYMENT_METHODS, PaymentMethod
from mesh.payments.entries.trader import Amounts, Commission
from mesh.payments.views.night.adjustments import NightAdjustment, adjusted_sales
from mesh.payments.views.sales.journal import Journal, post_shifts
from mesh.payments.views.sales.postings import SalesAccount
from mesh.payments.views.sales.takings import Takings
from mesh.payments.views.sales.totals import SalesTotal, Tally, tally
from mesh.values import replace


class Item(StrEnum):
    """What a line of a statement is for, in the order of display. The values appear in CSV and JSON."""

    SALES = "sales"
    REFUNDS = "refunds"
    CREDITS = "credits_without_receipt"
    UNPOSTED = "taps_not_posted"
    ADJUSTED_SALES = "adjusted_sales"
    MANAGER_REFUNDS = "manager_refunds"
    TIPS = "tips"
    DEPOSITS_CHARGED = "deposits_charged"
    DEPOSITS_RETURNED = "deposits_returned"
    TOP_UPS = "top_ups"
    PAYOUTS = "payouts"
    ADJUSTED_TOP_UPS = "adjusted_top_ups"
    ADJUSTED_PAYOUTS = "adjusted_payouts"
    WITHHELD = "withheld_credits"


_ADJUSTED_SALES_ITEMS: Final = (Item.ADJUSTED_SALES, Item.MANAGER_REFUNDS)
SALES_ITEMS: Final = frozenset({Item.SALES, Item.REFUNDS, Item.CREDITS, Item.UNPOSTED, *_ADJUSTED_SALES_ITEMS})
"""The items on which commission is charged."""
_ITEMS: Final = {
    SalesAccount.GOODS: Item.SALES,
    SalesAccount.UNITEMISED: Item.SALES,
    SalesAccount.REFUNDS: Item.REFUNDS,
    SalesAccount.CREDITS: Item.CREDITS,
    SalesAccount.UNPOSTED: Item.UNPOSTED,
    SalesAccount.TIPS: Item.TIPS,
    SalesAccount.DEPOSITS_CHARGED: Item.DEPOSITS_CHARGED,
    SalesAccount.DEPOSITS_RETURNED: Item.DEPOSITS_RETURNED,
    SalesAccount.TOP_UPS: Item.TOP_UPS,
    SalesAccount.PAYOUTS: Item.PAYOUTS,
}


@dataclass(frozen=True, slots=True)
class Line:
    """What guests paid for an item at one VAT rate by one method. Negative if the money went to them."""

    item: Item
    rate: int | None
    method: PaymentMethod
    gross_minor: int
    vat_minor: int


@dataclass(frozen=True, slots=True)
class Figures:
    """The takings of one register in one night."""

    lines: tuple[Line, ...]
    owed_minor: int
    """What the ledger owes the bar."""


@dataclass(frozen=True, slots=True)
class AppliedAdjustment:
    """A manager's adjustment, and the position and id prefix of its entry. Ids are hexadecimal."""

    log: str
    seq: int
    id: str
    night: int
    sales_minor: int
    top_ups_minor: int
    trader_minor: int
    note: str
    refunded: tuple[Line, ...] = ()
    """For a refund, `sales_minor` by VAT rate."""

    @classmethod
    def of(cls, adjustment: NightAdjustment) -> AppliedAdjustment:
        body = adjustment.body
        refunded = group_postings(Counter(adjusted_sales(body, is_credit=False))).lines if body.purchase else ()
        return cls(
            log=adjustment.log_id.hex(),
            seq=adjustment.seq,
            id=adjustment.entry_id.hex(),
            night=adjustment.night,
            sales_minor=body.sales_minor,
            top_ups_minor=body.top_ups_minor,
            trader_minor=body.trader_minor,
            note=body.note,
            refunded=tuple(replace(line, item=Item.MANAGER_REFUNDS) for line in refunded),
        )

    def takings(self) -> Iterator[Line]:
        """Yield what it adds to its bar. Wristband records do not say how a top-up was paid, so that counts as cash."""
        if self.refunded:
            yield from self.refunded
        elif self.sales_minor:
            yield Line(Item.ADJUSTED_SALES, None, PaymentMethod.WRISTBAND, self.sales_minor, vat_minor=0)
        if self.top_ups_minor:
            item = Item.ADJUSTED_TOP_UPS if self.top_ups_minor > 0 else Item.ADJUSTED_PAYOUTS
            yield Line(item, None, PaymentMethod.CASH, self.top_ups_minor, vat_minor=0)


@dataclass(frozen=True, slots=True)
class LostCredits:
    """A lost till's credits that only wristbands show, and the money that it took, once the treasurer has said so."""

    reconstructed_minor: int
    taken_minor: int | None
    rejected_minor: int = 0
    """Further credits, which a manager has rejected. They may be forged, so they are not withheld."""

    @property
    def total_minor(self) -> int:
        return self.reconstructed_minor + self.rejected_minor

    @property
    def awaits_takings(self) -> bool:
        return self.taken_minor is None

    @property
    def withheld_minor(self) -> int:
        return self.reconstructed_minor if self.awaits_takings else 0

    def apply_to(self, figures: Figures) -> Figures:
        """Move the credits from the adjusted top-ups to a line of their own, or replace them by what was taken."""
        lines = [line for line in figures.lines if line.item is not Item.ADJUSTED_TOP_UPS]
        top_ups_minor = sum(line.gross_minor for line in figures.lines if line.item is Item.ADJUSTED_TOP_UPS)
        top_ups_minor += (self.taken_minor or 0) - self.reconstructed_minor
        for item, amount_minor in (Item.ADJUSTED_TOP_UPS, top_ups_minor), (Item.WITHHELD, self.withheld_minor):
            if amount_minor:
                lines.append(Line(item, None, PaymentMethod.CASH, amount_minor, vat_minor=0))
        return Figures(sort_lines(lines), figures.owed_minor)


def compute_figures(entries: Iterable[Fields], adjustments: Sequence[AppliedAdjustment] = ()) -> Figures:
    """Post the entries and adjustments of one register in one night.

    No other night is needed, which may be another trader's: the wristband account always equals the posted taps.
    """
    journal = Journal(deduplicate=True)
    postings = tally(record for shift in post_shifts(entries, journal) for record in shift)
    return group_postings(postings + tally(journal.unposted()), adjustments)


def group_postings(postings: Tally, adjustments: Sequence[AppliedAdjustment] = ()) -> Figures:
    """Sum postings and adjustments into one line for each item, VAT rate and payment method."""
    totals = defaultdict[tuple[Item, int | None, PaymentMethod], SalesTotal](SalesTotal)
    takings = Takings()
    for posting, times in postings.items():
        takings.add(posting, times)
        if posting.method is PaymentMethod.TICKET:
            continue  # The ticket shop took the money for a ticket's credit, so the trader does not owe it.
        item = _ITEMS.get(posting.account)
        if item is not None:
            totals[item, posting.rate, posting.method].credit(posting, times)
    for adjustment in adjustments:
        for line in adjustment.takings():
            totals[line.item, line.rate, line.method].add(0, line.gross_minor, line.gross_minor - line.vat_minor)
    owed_minor = takings.owed_minor + sum(adjustment.sales_minor for adjustment in adjustments)
    lines = (
        Line(item=item, rate=rate, method=method, gross_minor=total.gross_minor, vat_minor=total.vat_minor)
        for (item, rate, method), total in totals.items()
    )
    return Figures(sort_lines(line for line in lines if line.gross_minor or line.vat_minor), owed_minor)


def without_adjustments(figures: Figures) -> Figures:
    adjusted = {*_ADJUSTED_SALES_ITEMS, Item.ADJUSTED_TOP_UPS, Item.ADJUSTED_PAYOUTS}
    sales_minor = sum(line.gross_minor for line in figures.lines if line.item in _ADJUSTED_SALES_ITEMS)
    return Figures(tuple(line for line in figures.lines if line.item not in adjusted), figures.owed_minor - sales_minor)


def sort_lines(lines: Iterable[Line]) -> tuple[Line, ...]:
    """Sort by item, then by falling VAT rate, then by payment method."""
    items, methods = list(Item), list(PAYMENT_METHODS)
    return tuple(
        sorted(
            lines,
            key=lambda one: (items.index(one.item), one.rate is None, -(one.rate or 0), methods.index(one.method)),
        )
    )


def night_amounts(bars: Sequence[Figures], commission: Commission) -> Amounts:
    """Return a trader's totals for one night, before payments. Rounding is per night, so nights sum to the event.

    Sales of 119.00 include 19.00 of VAT. A commission of 10 % on net sales is 10.00, plus 1.90 of VAT at 19 %:

    >>> sales = Line(Item.SALES, 1900, PaymentMethod.WRISTBAND, gross_minor=11900, vat_minor=1900)
    >>> commission = Commission(rate=1000, vat_rate=1900, is_on_net=True)
    >>> amounts = night_amounts([Figures((sales,), owed_minor=11900)], commission)
    >>> amounts.commission, amounts.commission_vat, amount_due(amounts)
    (1000, 190, 10710)
    """
    lines = [line for bar in bars for line in bar.lines]

    def gross(*items: Item) -> int:
        return sum(line.gross_minor for line in lines if line.item in items)

    sales = gross(*SALES_ITEMS)
    sales_vat = sum(line.vat_minor for line in lines if line.item in SALES_ITEMS)
    commission_base = sales - sales_vat if commission.is_on_net else sales
    fee = percentage(commission_base, commission.rate)
    return Amounts(
        sales=sales,
        sales_vat=sales_vat,
        tips=gross(Item.TIPS),
        deposits_charged=gross(Item.DEPOSITS_CHARGED),
        deposits_returned=-gross(Item.DEPOSITS_RETURNED),
        owed=sum(bar.owed_minor for bar in bars),
        top_ups=gross(Item.TOP_UPS, Item.ADJUSTED_TOP_UPS, Item.WITHHELD),
        payouts=-gross(Item.PAYOUTS, Item.ADJUSTED_PAYOUTS),
        commission=fee,
        commission_vat=percentage(fee, commission.vat_rate),
    )


def percentage(amount_minor: int, rate: int) -> int:
    """Apply a rate in hundredths of a percent, rounding half away from zero.

    >>> percentage(1005, 1000), percentage(-1005, 1000)
    (101, -101)
    """
    rounded = (2 * abs(amount_minor) * rate + VAT_RATE_SCALE) // (2 * VAT_RATE_SCALE)
    return rounded if amount_minor >= 0 else -rounded


def sum_amounts(parts: Iterable[Amounts]) -> Amounts:
    return Amounts(*map(sum, zip(*parts, strict=True)))


def settlement(amounts: Amounts, withheld_minor: int = 0) -> dict[str, int]:
    """Return the signed terms of the amount due. The keys appear in CSV and JSON.

    Deposits and top-ups belong to the organiser however the guest paid, and the organiser bears returned deposits and
    payouts however the guest received them. The trader has the cash and card payments of its registers.
    `withheld_minor` is the part of the top-ups to show on a line of its own.

    A bar sold goods for 100.00 and charged deposits of 10.00. Wristbands paid 80.00, so the trader already has 30.00:

    >>> amounts = Amounts(sales=10000, deposits_charged=1000, owed=8000)
    >>> {term: minor for term, minor in settlement(amounts).items() if minor}
    {'sales': 10000, 'deposits_less_returns': 1000, 'cash_and_card': -3000, 'deposits_charged': -1000}
    >>> amount_due(amounts)
    7000
    """
    takings = amounts.sales + amounts.tips + amounts.deposits_charged - amounts.deposits_returned
    collected_by_trader = takings - amounts.owed
    return {
        "sales": amounts.sales,
        "tips": amounts.tips,
        "deposits_less_returns": amounts.deposits_charged - amounts.deposits_returned,
        "cash_and_card": -collected_by_trader,
        "deposits_charged": -amounts.deposits_charged,
        "deposits_returned": amounts.deposits_returned,
        "top_ups": withheld_minor - amounts.top_ups,
        "withheld_credits": -withheld_minor,
        "payouts": amounts.payouts,
        "commission": -amounts.commission,
        "commission_vat": -amounts.commission_vat,
        "corrections": amounts.corrections,
        "payments": -amounts.paid,
    }


def amount_due(amounts: Amounts) -> int:
    """Return what the organiser still has to pay. It is negative if the trader has to pay."""
    return sum(settlement(amounts).values())


def apply_payments(payments: Sequence[int], due: Mapping[int, int]) -> list[dict[int, int]]:
    """Return the share of each payment by night. A payment settles the oldest nights first, and the last has the rest.

    >>> apply_payments([70, 50], {1: 100, 2: -5, 3: 10})
    [{1: 70}, {1: 30, 3: 20}]
    """
    remaining = dict(due)
    nights = sorted(due)
    shares = []
    for payment_minor in payments:
        unapplied_minor = payment_minor
        by_night = {}
        for night in nights:
            if night == nights[-1]:
                share_minor = unapplied_minor
            else:
                share_minor = _settled_minor(unapplied_minor, remaining[night])
            if share_minor:
                by_night[night] = share_minor
                remaining[night] -= share_minor
                unapplied_minor -= share_minor
        shares.append(by_night)
    return shares


def _settled_minor(payment_minor: int, due_minor: int) -> int:
    """Return the part of a debt that a payment settles. A payment in the other direction settles none of it."""
    if payment_minor > 0 and due_minor > 0:  # The organiser pays the trader.
        return min(payment_minor, due_minor)
    if payment_minor < 0 and due_minor < 0:  # The trader pays the organiser.
        return max(payment_minor, due_minor)
    return 0
