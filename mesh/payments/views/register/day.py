"""A register's totals for each business day, as shown in its X (interim) and Z (end-of-day) reports.

A business day groups the postings of one shift (:mod:`.views.sales`), so the register and any replica agree.

* Turnover plus the deposits and tips that it does not contain is the sum of the receipts, and of their payments.
* The expected cash is the opening float plus all cash movements since.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields
from itertools import groupby
from operator import attrgetter
from typing import Final, NamedTuple

from msgspec import Struct

from mesh.core.chain import Fields
from mesh.core.entry import Entry
from mesh.core.kinds import Kind
from mesh.payments.entries.adjustment import CreditReason
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import DiscountReason, LineKind, decode_sale
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.till import NO_FLOAT, NOT_COUNTED, ClosingTotals, TillAction, TillBody
from mesh.payments.views.sales.journal import Journal, JournalRecord, fields_of, post_shifts
from mesh.payments.views.sales.postings import LINE_KINDS, Posting, SalesAccount
from mesh.payments.views.sales.totals import SalesTotal, Tally, sum_lines, tally
from mesh.values import replace

_VALIDATORS: Final[Mapping[int, Callable[[bytes], object]]] = {Kind.SALE: decode_sale, Kind.TAP: decode_tap}
# Looking up an enum member is slow, and reports would do so for every posting of an event.
_DEPOSITS_CHARGED, _DEPOSITS_RETURNED = SalesAccount.DEPOSITS_CHARGED, SalesAccount.DEPOSITS_RETURNED
_TIPS = SalesAccount.TIPS


class VatTotal(Struct):
    """The turnover at one VAT rate. `net_minor` is None if the venue does not state VAT."""

    gross_minor: int = 0
    net_minor: int | None = None


class PaymentTotal(Struct):
    """The amounts received and refunded with one payment method, both positive."""

    in_minor: int = 0
    back_minor: int = 0


class DiscountTotal(Struct):
    """The number of items discounted for one reason, and the sum of the discounts."""

    quantity: int = 0
    minor: int = 0


class AdjustmentGroup(NamedTuple):
    """A cashier's credits without a receipt for one reason or, if `reason` is None, voids of top-ups."""

    cashier: int
    reason: CreditReason | None = None


@dataclass(slots=True)
class CashierTotal:
    """A cashier's receipts and their sum, then other amounts that the cashier handled, all positive."""

    receipts: int = 0
    minor: int = 0
    refunds_minor: int = 0
    """Refund receipts, which `minor` contains."""
    credits_minor: int = 0
    """Refunds to wristbands without a receipt."""
    top_ups_minor: int = 0
    paid_out_minor: int = 0
    cups_sold: int = 0
    cups_returned: int = 0
    """The numbers of deposit items, less those on refund receipts."""
    allowances_minor: int = 0
    """Crew allowances, which `credits_minor` contains."""
    tips_minor: int = 0
    """Tips less their refunds, which `minor` contains."""

    def __add__(self, other: CashierTotal) -> CashierTotal:
        return CashierTotal(*(getattr(self, one.name) + getattr(other, one.name) for one in fields(self)))

    def to_json(self) -> dict[str, int]:
        return {
            "receipts": self.receipts,
            "minor": self.minor,
            "refunds_minor": self.refunds_minor,
            "credits_minor": self.credits_minor,
            "top_ups_minor": self.top_ups_minor,
            "paid_out_minor": self.paid_out_minor,
            "cups_sold": self.cups_sold,
            "cups_returned": self.cups_returned,
        }


@dataclass(slots=True)
class DrawerTotals:
    """Cash movements other than sales. They are positive unless stated otherwise."""

    float_minor: int = 0
    top_ups_minor: int = 0
    """Cash that guests put on wristbands here."""
    paid_out_minor: int = 0
    """Wristband balances paid out in cash."""
    put_in_minor: int = 0
    taken_out: list[tuple[int, str]] = field(default_factory=list)
    """Withdrawals as (amount, note)."""
    counted_minor: int | None = None
    rounding_minor: int = 0
    """Cash gained by rounding; negative if lost."""
    carried_minor: int = 0
    """The previous day's count."""
    before_float_minor: int = 0
    """The net cash that moved before the float was counted, and that the float therefore contains."""
    sales_before_float_minor: int = 0
    """The part of that which is neither top-ups nor payouts."""
    is_unused: bool = False
    """True if the day ended without a count, because no cash had moved."""
    has_float: bool = False
    """False while `float_minor` is only the previous count."""
    is_comparable: bool = True
    """False if the count has the note `NO_FLOAT`."""

    @property
    def opening_difference_minor(self) -> int | None:
        """The float less the cash that it should have contained. None unless cash moved before the float."""
        return self.float_minor - self.carried_minor - self.before_float_minor if self.before_float_minor else None


@dataclass(slots=True)
class BusinessDay:
    """The totals between two counts of the cash drawer. `z` is the number of the day's Z report."""

    z: int = 1
    opened_ms: int = 0
    opened_by: int = 0
    closed_ms: int = 0
    closed_by: int = 0
    receipts: int = 0
    first_receipt: int = 0
    last_receipt: int = 0
    rates: defaultdict[int | None, VatTotal] = field(default_factory=lambda: defaultdict(VatTotal))
    deposits_minor: int = 0
    out: int = 0
    back: int = 0
    """The numbers of deposit items handed `out` and taken `back`."""
    tips_minor: int = 0
    tenders: defaultdict[PaymentMethod, PaymentTotal] = field(default_factory=lambda: defaultdict(PaymentTotal))
    reduced: defaultdict[DiscountReason, DiscountTotal] = field(default_factory=lambda: defaultdict(DiscountTotal))
    cashiers: defaultdict[int, CashierTotal] = field(default_factory=lambda: defaultdict(CashierTotal))
    drawer: DrawerTotals = field(default_factory=DrawerTotals)
    total_before_minor: int = 0
    absolute_before_minor: int = 0
    absolute_minor: int = 0
    taxed_extras_minor: int = 0
    """The deposits and tips that have a VAT rate, and are therefore also in `rates`."""
    unitemised_minor: int = 0
    """Wristband sales without a receipt, less their voids."""
    credits_minor: int = 0
    """Refunds to wristbands without a receipt."""
    card_top_ups_minor: int = 0
    adjustments: defaultdict[AdjustmentGroup, SalesTotal] = field(default_factory=lambda: defaultdict(SalesTotal))
    """Their numbers and positive amounts. All amounts of top-ups are net of these voids."""
    places: set[tuple[int, str]] = field(default_factory=set, compare=False)
    """The nights and bars of its records."""
    card_refunds_due_minor: int = 0
    """The voids of top-ups by card, less the refunds that followed. Negative if those were for an earlier day."""
    signed_after_restore: bool = False
    """True if the Z report differs only because the register had lost entries (:mod:`.views.register.replay`)."""
    ticket_top_ups_minor: int = 0
    journal: Journal = field(default_factory=Journal, init=False, repr=False, compare=False)
    """The state of :func:`add_entry`."""

    @property
    def is_closed(self) -> bool:
        """True once it has a Z report."""
        return self.drawer.counted_minor is not None

    @property
    def sold_minor(self) -> int:
        """The sum of all receipts."""
        return sum(total.in_minor - total.back_minor for total in self.tenders.values())

    @property
    def turnover(self) -> SalesTotal:
        """The sum of all VAT rates."""
        total = SalesTotal()
        for rate in self.rates.values():
            total.add(0, rate.gross_minor, rate.net_minor)
        return total

    @property
    def refunds_minor(self) -> int:
        """The sum of the refund receipts, which `sold_minor` contains."""
        return sum(cashier.refunds_minor for cashier in self.cashiers.values())

    def adjusted_minor(self, reason: CreditReason | None) -> int:
        """Return the sum of all cashiers' adjustments with this :attr:`AdjustmentGroup.reason`."""
        return sum(total.gross_minor for group, total in self.adjustments.items() if group.reason is reason)

    @property
    def cash_moved_minor(self) -> int:
        """The net cash that went into the drawer."""
        drawer, cash = self.drawer, self.tenders[PaymentMethod.CASH]
        given_out = cash.back_minor + drawer.paid_out_minor + sum(amount for amount, _ in drawer.taken_out)
        return cash.in_minor + drawer.top_ups_minor + drawer.put_in_minor + drawer.rounding_minor - given_out

    @property
    def has_moved_cash(self) -> bool:
        drawer, cash = self.drawer, self.tenders[PaymentMethod.CASH]
        moved = (drawer.top_ups_minor, drawer.paid_out_minor, drawer.put_in_minor, drawer.taken_out)
        return any((*moved, cash.in_minor, cash.back_minor))

    @property
    def expected_minor(self) -> int:
        """The cash that should be in the drawer."""
        return self.drawer.float_minor + self.cash_moved_minor - self.drawer.before_float_minor

    @property
    def difference_minor(self) -> int | None:
        """The counted less the expected cash. None before the count, or without a float to compare it with."""
        if self.drawer.counted_minor is None or not self.drawer.is_comparable:
            return None
        return self.drawer.counted_minor - self.expected_minor

    @property
    def closing(self) -> ClosingTotals:
        """The totals to sign when the day is closed."""
        total, absolute = self.total_before_minor + self.sold_minor, self.absolute_before_minor + self.absolute_minor
        return ClosingTotals(self.z, self.first_receipt, self.last_receipt, self.expected_minor, total, absolute)

    @property
    def is_empty(self) -> bool:
        """True if there are no receipts and no money to report."""
        drawer = self.drawer
        cash = (drawer.float_minor, drawer.top_ups_minor, drawer.paid_out_minor, drawer.put_in_minor)
        top_ups = (self.card_top_ups_minor, self.ticket_top_ups_minor)
        other = (self.unitemised_minor, self.credits_minor, *top_ups, self.card_refunds_due_minor)
        return not (self.receipts or any(cash) or any(other) or drawer.taken_out or self.adjustments)

    def closing_entry(self, counted_minor: int | None, cashier: int) -> TillBody:
        """Return the entry that ends the day. It states no difference that a missing or late float may have caused."""
        if counted_minor is None:
            return TillBody(TillAction.CLOSE, cashier, self.expected_minor, NOT_COUNTED, self.closing)
        difference_minor = counted_minor - self.expected_minor
        # Staff who enter the float late may state what they were handed, without the cash that has moved since.
        is_explained = not self.drawer.has_float or difference_minor == self.drawer.before_float_minor
        note = NO_FLOAT if difference_minor and is_explained else ""
        return TillBody(TillAction.CLOSE, cashier, counted_minor, note, self.closing)

    def ties_out(self, signed: ClosingTotals | None) -> bool:
        """True unless the register signed other totals. Earlier releases expected sales before the float twice."""
        earlier = replace(self.closing, expected_minor=self.expected_minor + self.drawer.sales_before_float_minor)
        return self.signed_after_restore or signed in {None, self.closing, earlier}


def days_of_shifts(
    shifts: Iterable[Sequence[JournalRecord]],
) -> Iterator[tuple[BusinessDay, ClosingTotals | None, Sequence[JournalRecord]]]:
    """Yield the totals, the signed totals and the records of each of a register's shifts.

    Running totals continue from the signed ones, which cover entries that are missing here. They continue from the
    computed ones if those cover more, because the register had lost entries. Z numbers never go back.
    """
    day, last_z = BusinessDay(), 0
    for records in shifts:
        closing = add_records(day, records)
        yield day, closing, records
        if closing is not None:
            last_z = max(last_z, closing.z)
            totals = max(closing, day.closing, key=attrgetter("absolute_minor"))
            day = day_after(replace(totals, z=last_z), day.drawer.counted_minor or 0)


def business_days(
    entries: Iterable[Entry], journal: Journal | None = None
) -> Iterator[tuple[BusinessDay, ClosingTotals | None]]:
    """Yield each day with its signed totals, from a register's money entries. The last day is open (None).

    The entries may start anywhere. Each day after the first count among them is complete.
    """
    for day, closing, _ in days_of_shifts(post_shifts(map(_validated_fields, entries), journal)):
        yield day, closing


def day_after(closing: ClosingTotals, counted_minor: int) -> BusinessDay:
    """Start the day that follows a close, with the counted cash as its float."""
    drawer = DrawerTotals(counted_minor, carried_minor=counted_minor)
    return BusinessDay(
        closing.z + 1,
        drawer=drawer,
        total_before_minor=closing.total_minor,
        absolute_before_minor=closing.absolute_minor,
    )


def add_entry(day: BusinessDay, entry: Entry) -> ClosingTotals | None:
    """Add the next entry to `day`. Return the signed totals if the entry closes the day."""
    posted = day.journal.post(_validated_fields(entry))
    return add_records(day, [*posted, *day.journal.flush()])


def _validated_fields(entry: Entry) -> Fields:
    if entry.kind in _VALIDATORS:
        _VALIDATORS[entry.kind](entry.body)
    return fields_of(entry)


def add_records(day: BusinessDay, records: Sequence[JournalRecord]) -> ClosingTotals | None:
    """Add records of one shift to `day`. Return the signed totals if they end with its count."""
    closing = None
    day.places |= {(one.night, one.bar) for one in [one for one in records if one.postings] or records}
    for till, group in groupby(records, attrgetter("till")):
        batch = list(group)
        day.opened_ms = day.opened_ms or batch[0].time_ms
        if till is None:
            _add_receipts_and_cashiers(day, batch)
            _add_postings(day, tally(batch))
        else:
            for record in batch:
                add_till(day, till, record.time_ms)
            closing = till.closing
    return closing


def sum_receipts(records: Iterable[JournalRecord]) -> BusinessDay:
    """Return a day with only the receipt counts and the cashiers' totals. The records may span shifts."""
    _add_receipts_and_cashiers(day := BusinessDay(), records)
    return day


def _add_receipts_and_cashiers(day: BusinessDay, records: Iterable[JournalRecord]) -> None:
    for _, cashier, _, postings, receipt, total_minor, is_refund, _, _, _, _ in records:
        if receipt:
            day.receipts += 1
            day.first_receipt = day.first_receipt or receipt
            day.last_receipt = receipt
            day.absolute_minor += abs(total_minor)
            total = day.cashiers[cashier]
            total.receipts += 1
            total.minor += total_minor
            if is_refund:
                total.refunds_minor -= total_minor
            for posting in postings:
                if posting.account is _DEPOSITS_CHARGED:
                    total.cups_sold += posting.quantity
                elif posting.account is _DEPOSITS_RETURNED:
                    total.cups_returned -= posting.quantity
                elif posting.account is _TIPS:
                    total.tips_minor -= posting.amount_minor
            continue
        for posting in postings:
            if posting.account is SalesAccount.TOP_UPS:
                day.cashiers[cashier].top_ups_minor -= posting.amount_minor
                if posting.quantity < 0:
                    day.adjustments[AdjustmentGroup(cashier)].add(-posting.quantity, posting.amount_minor, None)
            elif posting.account is SalesAccount.PAYOUTS:
                day.cashiers[cashier].paid_out_minor += posting.amount_minor
            elif posting.account is SalesAccount.CREDITS:
                day.cashiers[cashier].credits_minor += posting.amount_minor
                if posting.reason == CreditReason.CREW:
                    day.cashiers[cashier].allowances_minor += posting.amount_minor
                group = AdjustmentGroup(cashier, CreditReason(posting.reason))
                day.adjustments[group].add(posting.quantity, posting.amount_minor, None)


def _add_postings(day: BusinessDay, postings: Tally) -> None:
    for (kind, rate), lines in sum_lines(postings, lambda line: (LINE_KINDS[line.account], line.rate)).items():
        _add_lines(day, kind, rate, lines)
    for posting, times in postings.items():
        if posting.is_tender:
            payments = day.tenders[posting.method]
            payments.in_minor += max(0, posting.amount_minor) * times
            payments.back_minor += max(0, -posting.amount_minor) * times
        elif posting.account not in LINE_KINDS:
            _add_other(day, posting, times)


def _add_lines(day: BusinessDay, kind: LineKind, rate: int | None, lines: SalesTotal) -> None:
    if kind is LineKind.GOODS or rate is not None:
        total = SalesTotal(0, day.rates[rate].gross_minor, day.rates[rate].net_minor)
        total.add(0, lines.gross_minor, lines.net_minor)
        day.rates[rate] = VatTotal(total.gross_minor, total.net_minor)
        day.taxed_extras_minor += 0 if kind is LineKind.GOODS else lines.gross_minor
    if kind is LineKind.TIP:
        day.tips_minor += lines.gross_minor
    elif kind is LineKind.CUP_OUT:
        day.out += lines.quantity
        day.deposits_minor += lines.gross_minor
    elif kind is LineKind.CUP_BACK:
        day.back -= lines.quantity
        day.deposits_minor += lines.gross_minor


def _add_other(day: BusinessDay, posting: Posting, times: int) -> None:
    debit_minor = posting.amount_minor * times
    match posting.account:
        case SalesAccount.GIFTS if posting.reason in DiscountReason.__members__.values():
            discounts = day.reduced[DiscountReason(posting.reason)]
            discounts.quantity += posting.quantity * times
            discounts.minor += debit_minor
        case SalesAccount.TOP_UPS if posting.method is PaymentMethod.CASH:
            day.drawer.top_ups_minor -= debit_minor
        case SalesAccount.TOP_UPS if posting.method is PaymentMethod.TICKET:
            day.ticket_top_ups_minor -= debit_minor
        case SalesAccount.TOP_UPS:
            day.card_top_ups_minor -= debit_minor
        case SalesAccount.CARD_REFUNDS_DUE:
            day.card_refunds_due_minor -= debit_minor
        case SalesAccount.PAYOUTS:
            day.drawer.paid_out_minor += debit_minor
        case SalesAccount.ROUNDING:
            day.drawer.rounding_minor -= debit_minor
        case SalesAccount.UNITEMISED:
            day.unitemised_minor -= debit_minor
        case SalesAccount.CREDITS:
            day.credits_minor += debit_minor
        case _:
            pass


def add_till(day: BusinessDay, till: TillBody, time_ms: int) -> None:
    drawer = day.drawer
    day.opened_by = day.opened_by or till.cashier
    if till.what is TillAction.FLOAT:
        drawer.has_float = True
        drawer.float_minor, drawer.before_float_minor = till.amount_minor, day.cash_moved_minor
        drawer.sales_before_float_minor = drawer.before_float_minor - drawer.top_ups_minor + drawer.paid_out_minor
    elif till.what is TillAction.PUT_IN:
        drawer.put_in_minor += till.amount_minor
    elif till.what is TillAction.TAKE_OUT:
        drawer.taken_out.append((till.amount_minor, till.note))
    elif till.what is TillAction.CLOSE:
        drawer.counted_minor, drawer.is_unused = till.amount_minor, till.note == NOT_COUNTED
        drawer.is_comparable = till.note != NO_FLOAT
        day.closed_ms, day.closed_by = time_ms, till.cashier
