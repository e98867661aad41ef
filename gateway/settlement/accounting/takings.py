"""Groups the postings of all registers by bar, hour, cashier, product and drawer. No I/O.

Hours come from each device's own clock and are informational only.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from operator import attrgetter
from typing import Final, NamedTuple

from gateway.settlement.accounting.results import DeviceSales
from mesh.core.certificate import DeviceCertificate
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.till import ClosingTotals
from mesh.payments.formatting.labels import format_time
from mesh.payments.views.config.bars import NO_BARS, Bars
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.adjustments import adjusted_sales, adjusts_credits
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.shifts import RegisterShift
from mesh.payments.views.register.day import AdjustmentGroup, BusinessDay, CashierTotal, sum_receipts
from mesh.payments.views.register.sales import OPEN_AMOUNT_LABEL, ProductNameLookup, product_label
from mesh.payments.views.reports.labels import CREDITS_LABEL, UNPOSTED_LABEL, register_labels
from mesh.payments.views.sales.journal import JournalRecord
from mesh.payments.views.sales.postings import LINE_KINDS, Posting, Postings, SalesAccount
from mesh.payments.views.sales.takings import Takings, sum_takings
from mesh.payments.views.sales.totals import SalesTotal, group_by_hour, merge_postings, sum_totals, tally
from mesh.payments.views.workplaces import adjusted_bar

_WITHOUT_LINES: Final = {
    SalesAccount.UNITEMISED: OPEN_AMOUNT_LABEL,
    SalesAccount.CREDITS: CREDITS_LABEL,
    SalesAccount.UNPOSTED: UNPOSTED_LABEL,
}
"""The product rows for wristband amounts that no receipt line explains."""
ADJUSTED_LABEL: Final = "Missing sales and corrections"
_REFUNDED_LABEL: Final = "Refunds by a manager"
_DATED_MS: Final = range(2**28, 2**44)
"""From 1970 to 2527, which every system can convert to local time."""


type BarHour = tuple[int | None, int | None, str]
"""(serial, start of the hour or None for adjustments, bar or "" for a register on its own)."""


class SalesDay(NamedTuple):
    """The part of a register's records that has one seller and one local date. See :class:`JournalRecord`."""

    night: int
    day: str
    bar: str
    is_detached: bool


class ShiftTotals(NamedTuple):
    """A register's shift, with the totals that it signed at the count; None while the shift is open."""

    register: DeviceCertificate
    day: BusinessDay
    signed: ClosingTotals | None


class PlacedAdjustment(NamedTuple):
    body: ManagerAdjustment
    device: DeviceCertificate | None
    night: int
    bar: str
    is_credit: bool
    """True if its `sales_minor` is for a credit without receipt, such as an allowance."""

    def postings(self) -> Postings:
        return adjusted_sales(self.body, is_credit=self.is_credit)


def place_adjustments(adjustments: Iterable[ManagerAdjustment], views: DeviceViews) -> list[PlacedAdjustment]:
    """Look up the device and night of those with sales or top-ups. A night that has not begun means the latest."""
    devices: dict[int | None, DeviceCertificate] = {device.serial: device for device in views.devices.all()}
    latest = find_nights(views)[-1].number
    placed = []
    for adjustment in adjustments:
        if adjustment.sales_minor or adjustment.top_ups_minor:
            device = devices.get(adjustment.serial)
            bar = adjusted_bar(views, device, adjustment) if device else ""
            is_credit = adjusts_credits(views, adjustment)
            placed.append(PlacedAdjustment(adjustment, device, min(adjustment.night, latest), bar, is_credit))
    return placed


def _adjustment_takings(adjustment: ManagerAdjustment, *, is_credit: bool) -> Takings:
    """Divide an adjustment's two signed amounts into sales, refunds, top-ups and payouts."""
    if is_credit:
        return Takings(refunded_minor=-adjustment.sales_minor, credits_minor=-adjustment.sales_minor)
    takings = Takings()
    takings.sold_minor = max(0, adjustment.sales_minor)
    takings.refunded_minor = max(0, -adjustment.sales_minor)
    # Negative top-ups of these two reasons reverse a top-up. Any others are payouts.
    corrects_top_ups = adjustment.reason in {Reason.CORRECTION, Reason.DUPLICATE_CREDIT}
    if adjustment.top_ups_minor > 0 or corrects_top_ups:
        takings.topped_up_minor = adjustment.top_ups_minor
    else:
        takings.paid_out_minor = -adjustment.top_ups_minor
    if adjustment.reason is Reason.DUPLICATE_CREDIT:  # It reverses a load (spec/money.md, "Ticket credit").
        takings.ticket_top_ups_minor = adjustment.top_ups_minor
    return takings


@dataclass(frozen=True, slots=True)
class ProductTotals:
    """Totals by product name, and by VAT rate in hundredths of a percent (None if unspecified).

    As in the released exports, both deduct the credits without a receipt. Tables for people show the sales alone.
    """

    by_name: defaultdict[str, SalesTotal] = field(default_factory=lambda: defaultdict(SalesTotal))
    by_rate: defaultdict[int | None, SalesTotal] = field(default_factory=lambda: defaultdict(SalesTotal))

    @property
    def credits_minor(self) -> int:
        return -self.by_name.get(CREDITS_LABEL, SalesTotal()).gross_minor

    def sales_by_name(self) -> dict[str, SalesTotal]:
        return {name: total for name, total in self.by_name.items() if name != CREDITS_LABEL}

    def sales_by_rate(self) -> dict[int | None, SalesTotal]:
        totals = dict(self.by_rate)
        if self.credits_minor:  # They have no VAT rate.
            untaxed = sum_totals([totals.pop(None), SalesTotal(gross_minor=self.credits_minor)])
            if untaxed.gross_minor:
                totals[None] = untaxed
        return totals

    def add(self, posting: Posting, times: int, name_of: ProductNameLookup) -> None:
        if posting.account in LINE_KINDS:
            name = product_label(posting, name_of)
        elif posting.account in _WITHOUT_LINES:
            name = _WITHOUT_LINES[posting.account]
            posting = posting._replace(quantity=0)
        else:
            return
        self.by_name[name].credit(posting, times)
        self.by_rate[posting.rate].credit(posting, times)


@dataclass(frozen=True, slots=True)
class TakingsReport:
    """The venue's takings. `hours` is keyed by (device serial, start of the hour in Unix milliseconds)."""

    devices: dict[int, DeviceCertificate] = field(default_factory=dict)
    hours: defaultdict[tuple[int, int], Takings] = field(default_factory=lambda: defaultdict(Takings))
    products: ProductTotals = field(default_factory=ProductTotals)
    shifts: list[ShiftTotals] = field(default_factory=list)
    """By register name, then oldest first."""
    adjusted: defaultdict[int | None, Takings] = field(default_factory=lambda: defaultdict(Takings))
    """The managers' adjustments by serial, or under None if they name no known device. They are in no hour or shift."""
    bars: Bars = NO_BARS
    bar_hours: defaultdict[BarHour, Takings] = field(default_factory=lambda: defaultdict(Takings))
    """`hours` and `adjusted`, divided by bar."""
    bar_receipts: defaultdict[tuple[int, str], CashierTotal] = field(default_factory=lambda: defaultdict(CashierTotal))
    """The totals of `shifts`, by serial and bar."""
    days: defaultdict[int, dict[SalesDay, Postings]] = field(default_factory=lambda: defaultdict(dict))
    """The merged postings of each register, by serial."""
    placed: list[PlacedAdjustment] = field(default_factory=list)
    """The adjustments in `adjusted`."""

    def add_hour(self, register: DeviceCertificate, start_ms: int, bar: str, takings: Takings) -> None:
        """Add a register's takings, which must not be modified afterwards."""
        self.devices[register.serial] = register
        hour = register.serial, start_ms
        key = register.serial, start_ms, bar
        self.hours[hour] = sum_takings([self.hours[hour], takings]) if hour in self.hours else takings
        self.bar_hours[key] = sum_takings([self.bar_hours[key], takings]) if key in self.bar_hours else takings

    def add_adjustments(self, adjustments: Iterable[PlacedAdjustment], night: int | None) -> None:
        """Add the sales and top-ups of a night's adjustments, or of all. They have no products."""
        selected = [placed for placed in adjustments if night is None or placed.night == night]
        self.placed.extend(selected)
        for adjustment, device, _, bar, is_credit in selected:
            serial = None
            if device is not None:
                serial = device.serial
                self.devices[serial] = device
            takings = _adjustment_takings(adjustment, is_credit=is_credit)
            key = serial, None, bar
            self.adjusted[serial] = sum_takings([self.adjusted[serial], takings])
            self.bar_hours[key] = sum_takings([self.bar_hours[key], takings])
            if adjustment.sales_minor:
                label = CREDITS_LABEL if is_credit else ADJUSTED_LABEL
                for posting in adjusted_sales(adjustment, is_credit=is_credit):
                    self.products.by_name[_REFUNDED_LABEL if adjustment.purchase else label].credit(posting)
                    self.products.by_rate[posting.rate].credit(posting)

    def total(self) -> Takings:
        return sum_takings([*self.hours.values(), *self.adjusted.values()])

    def by_device(self) -> Iterator[tuple[DeviceCertificate, Takings]]:
        """Yield each device's total takings, sorted by name."""
        hours: defaultdict[int, list[Takings]] = defaultdict(list)
        for (serial, _), takings in self.hours.items():
            hours[serial].append(takings)
        for serial, device in sorted(self.devices.items(), key=lambda item: (item[1].name, item[0])):
            yield device, sum_takings([*hours[serial], self.adjusted.get(serial, Takings())])

    def by_bar(self) -> list[tuple[str, Takings]]:
        """Return the takings of each bar, and of each register while it was on its own, sorted by label."""
        labels = register_labels(self.devices.values())
        rows = defaultdict[tuple[str, int, str], list[Takings]](list)
        for (serial, _, bar), takings in self.bar_hours.items():
            if serial is None:
                continue
            if bar:
                rows[bar, 0, bar].append(takings)
            else:
                rows[self.devices[serial].name, serial, labels[serial]].append(takings)
        return [(key[2], sum_takings(rows[key])) for key in sorted(rows)]

    def sold_by_device(self) -> list[DeviceSales]:
        """Return the amounts of each device that sold or refunded something, sorted by name."""
        return [
            DeviceSales(
                name=device.name,
                serial=device.serial,
                sold_minor=takings.sold_minor,
                back_minor=takings.refunded_minor,
                vouchers_minor=takings.by_method[PaymentMethod.VOUCHER],
                deposits_charged_minor=takings.deposits_charged_minor,
                deposits_returned_minor=takings.deposits_returned_minor,
                tips_minor=takings.tips_minor,
            )
            for device, takings in self.by_device()
            if takings.sold_minor or takings.refunded_minor or takings.by_method or takings.deposits_charged_minor
        ]

    def by_hour(self) -> Iterator[tuple[int, Takings]]:
        """Yield the whole venue's takings in each hour, in order."""
        devices: defaultdict[int, list[Takings]] = defaultdict(list)
        for (_, start_ms), takings in self.hours.items():
            devices[start_ms].append(takings)
        return ((start_ms, sum_takings(devices[start_ms])) for start_ms in sorted(devices))

    def by_cashier(self) -> dict[tuple[int, int], CashierTotal]:
        """Return the totals by device serial and cashier number."""
        totals: defaultdict[tuple[int, int], CashierTotal] = defaultdict(CashierTotal)
        for register, day, _ in self.shifts:
            for number, total in day.cashiers.items():
                totals[register.serial, number] += total
        return dict(totals)

    def card_refunds_due(self) -> dict[int, int]:
        """Return the amounts that tills still have to refund to bank cards for voided top-ups, by serial."""
        due = Counter[int]()
        for register, day, _ in self.shifts:
            due[register.serial] += day.card_refunds_due_minor
        return {serial: due_minor for serial, due_minor in due.items() if due_minor > 0}

    def adjustments(self) -> list[tuple[DeviceCertificate, AdjustmentGroup, SalesTotal]]:
        """Return the voids of top-ups and the credits without a receipt, by device, cashier and reason."""
        totals: defaultdict[tuple[int, AdjustmentGroup], SalesTotal] = defaultdict(SalesTotal)
        for register, day, _ in self.shifts:
            for group, total in day.adjustments.items():
                totals[register.serial, group].add(total.quantity, total.gross_minor, None)
        rows = [(self.devices[serial], group, total) for (serial, group), total in totals.items()]
        return sorted(rows, key=lambda row: (row[0].name, row[0].serial, row[1].cashier, -row[2].gross_minor))


def compute_takings(
    shifts: Iterable[RegisterShift],
    hour_of: Callable[[int], int] = lambda time_ms: 0,
    name_of: ProductNameLookup = lambda digest, number: "",
    bars: Bars = NO_BARS,
) -> TakingsReport:
    """Build the report in one pass. `hour_of` rounds Unix milliseconds down to the hour."""
    report = TakingsReport(bars=bars)
    all_postings = Counter[Posting]()
    for register, day, signed, records in shifts:
        report.devices[register.serial] = register
        report.shifts.append(ShiftTotals(register, day, signed))
        groups = group_by_bar(filter(attrgetter("postings"), records))
        for bar, of_bar in groups.items():
            part = sum_receipts(of_bar) if len(groups) > 1 else day
            report.bar_receipts[register.serial, bar] += sum(part.cashiers.values(), CashierTotal())
            for start_ms, of_hour in group_by_hour(of_bar, hour_of).items():
                takings = Takings()
                add_records(takings, of_hour)
                report.add_hour(register, start_ms, bar, takings)
            all_postings.update(add_days(report.days[register.serial], of_bar, bar))
    for posting, times in all_postings.items():
        report.products.add(posting, times, name_of)
    return report


def group_by_bar(records: Iterable[JournalRecord]) -> dict[str, list[JournalRecord]]:
    groups = defaultdict[str, list[JournalRecord]](list)
    for record in records:
        groups[record.bar].append(record)
    return groups


def add_days(days: dict[SalesDay, Postings], records: Iterable[JournalRecord], bar: str) -> Counter[Posting]:
    """Merge the records of one bar into a register's days, and return their tally."""
    total = Counter[Posting]()
    for day, of_day in group_by_hour(records, local_date).items():
        for (night, is_detached), part in groupby(of_day, attrgetter("night", "is_detached")):
            postings = tally(part)
            total.update(postings)
            key = SalesDay(night, day, bar, is_detached)
            postings.update(days.get(key, ()))
            days[key] = merge_postings(postings)
    return total


def local_date(time_ms: int) -> str:
    """Return an ISO date, also for a time that is out of range: accounting programs would reject anything else."""
    return format_time(min(max(time_ms, _DATED_MS.start), _DATED_MS.stop), "%Y-%m-%d", zone=None)


def add_records(takings: Takings, records: Sequence[JournalRecord]) -> None:
    takings.sales += len([record for record in records if record.total_minor > 0 and not record.is_refund])
    for posting, times in tally(records).items():
        takings.add(posting, times)
