"""Render an X (interim) or Z (end-of-day) report, as rows, as 48-column text or as JSON fields."""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from msgspec import Struct

from mesh.core.text import printable
from mesh.messages import Number, _
from mesh.payments.entries.adjustment import CreditReason
from mesh.payments.entries.definition import DisplayValue
from mesh.payments.entries.payment_methods import PAYMENT_LABELS, PaymentMethod
from mesh.payments.entries.sale import DiscountReason
from mesh.payments.formats.currency import Currency
from mesh.payments.views.register.day import BusinessDay, CashierTotal, VatTotal
from mesh.payments.views.register.predecessors import PerpetualTotals
from mesh.payments.views.register.sales import amount_cells
from mesh.payments.views.sales.totals import SalesTotal
from mesh.values import replace

WIDTH: Final = 48
LABEL_WIDTH: Final = 20
"""A longer label, such as a translation, extends into the first column if that has room, or gets its own line."""
DISCOUNT_LABELS: Final[Mapping[DiscountReason, str]] = {
    DiscountReason.STAFF: _("Staff"),
    DiscountReason.GIFT: _("On the house"),
    DiscountReason.ARTIST: _("Artists"),
    DiscountReason.SPILLED: _("Spilled"),
}
CREDIT_LABELS: Final[Mapping[CreditReason, str]] = {
    CreditReason.OVERCHARGED: _("Overcharged"),
    CreditReason.UNDELIVERED: _("Order not received"),
    CreditReason.GOODWILL: _("Goodwill"),
    CreditReason.CREW: _("Crew allowance"),
    CreditReason.OTHER: _("Other reason"),
    CreditReason.UNSTATED: _("No reason given"),
}


class ReportHeading(Struct, frozen=True):
    """The register's name and history, and formatters for times and cashiers."""

    register: str
    clock: Callable[[int], str]
    """Formats Unix time in milliseconds as a local date and time."""
    name_of: Callable[[int], str]
    """Returns the name for a cashier number, or ""."""
    receipt_id: Callable[[int], str] = str
    """Returns the printed identifier of a receipt number."""
    carried: PerpetualTotals | None = None
    """The totals of earlier registers with this name, which the perpetual totals include; None for the first."""


class ReportRow(Struct, frozen=True):
    """A translated row before layout. `label` includes its indentation, and `remark` follows the cells."""

    label: str
    cells: tuple[str, ...] = ()
    remark: str = ""


def z_report_lines(
    day: BusinessDay, heading: ReportHeading, currency: Currency, say: Callable[[str], str] = str
) -> Iterator[str]:
    """Yield the report's lines, translated by `say`. The expected cash is hidden until the drawer has been counted."""
    yield _justify(say(z_report_title(day)), heading.register)
    period, *sections = z_report_sections(day, heading, currency, say)
    yield from map(_format_row, period)
    for section in sections:
        yield from ("", *map(_format_row, section))


def z_report_title(day: BusinessDay) -> str:
    return f"Z {day.z}" if day.is_closed else _("X report (interim)")


def z_report_sections(
    day: BusinessDay, heading: ReportHeading, currency: Currency, translate: Callable[[str], str] = str
) -> list[list[ReportRow]]:
    """Return the sections that have something to show, for callers with a layout of their own."""
    builder = _Sections(day, heading, currency, translate)
    sections = (
        builder.period(),
        builder.turnover(),
        builder.payments(),
        builder.discounts(),
        builder.without_receipts(),
        builder.voids(),
        builder.cashiers(),
        builder.drawer(),
        builder.opening(),
        builder.running_totals(),
    )
    return list(filter(None, map(list, sections)))


class _Sections(Struct, frozen=True):
    """The sections of a report. One that has nothing to show yields no rows."""

    day: BusinessDay
    heading: ReportHeading
    currency: Currency
    translate: Callable[[str], str]

    def period(self) -> Iterator[ReportRow]:
        day, heading = self.day, self.heading
        for night, bar in sorted(place for place in day.places if place[0]):
            yield ReportRow(", ".join(filter(None, (self.translate(_("Night {number}").format(number=night)), bar))))
        yield self._text(_("Opened {when}").format(when=_time_and_cashier(day.opened_ms, day.opened_by, heading)))
        if day.is_closed:
            yield self._text(_("Closed {when}").format(when=_time_and_cashier(day.closed_ms, day.closed_by, heading)))
        first, last = map(heading.receipt_id, (day.first_receipt, day.last_receipt))
        receipts = _("Receipts {first} - {last}").format(first=first, last=last)
        yield self._text(receipts if day.receipts else _("No receipts"))

    def turnover(self) -> Iterator[ReportRow]:
        day, translate = self.day, self.translate
        yield _row(*map(translate, (_("SALES"), _("incl. VAT"), _("net"), _("VAT"))))
        for rate, amount in _rates_descending(day):
            cells = self._cells(SalesTotal(0, amount.gross_minor, amount.net_minor))
            yield _row(_rate_label(rate, translate), *cells)
        yield _row(" " + translate(_("Total")), *self._cells(day.turnover))
        if day.out or day.back or day.deposits_minor:
            cups = _("{out} sold, {back} returned").format(out=day.out, back=day.back)
            yield ReportRow(translate(_("Deposits")), (self._money(day.deposits_minor),), translate(cups))
        yield from self._amounts((_("Included in sales"), -day.taxed_extras_minor))  # Registers put no VAT on tips.
        yield from self._amounts((_("Tips"), day.tips_minor), indent="")
        yield _row(translate(_("RECEIPTS")), self._money(day.sold_minor), str(day.receipts))
        yield from self._amounts((_("Of which refunds"), -day.refunds_minor))

    def payments(self) -> Iterator[ReportRow]:
        yield self._text(_("PAYMENTS"))
        for method, name in PAYMENT_LABELS.items():
            total = self.day.tenders.get(method)
            if total is not None and (total.in_minor or total.back_minor):
                both = _("{received} in, {refunded} out").format(
                    received=self._money(total.in_minor), refunded=self._money(total.back_minor)
                )
                remark = f" {self.translate(both)}" if total.back_minor else ""
                yield replace(self._amount(name, total.in_minor - total.back_minor), remark=remark)
        yield self._amount(_("Total"), self.day.sold_minor)

    def discounts(self) -> Iterator[ReportRow]:
        discounts = sorted(item for item in self.day.reduced.items() if item[1].quantity)
        if discounts:
            yield self._text(_("DISCOUNTS"))
        for reason, total in discounts:
            label = self.translate(DISCOUNT_LABELS.get(reason, reason.name))
            yield _row(f" {label}", self._money(total.minor), str(total.quantity))

    def without_receipts(self) -> Iterator[ReportRow]:
        day = self.day
        rows = [
            *self._amounts((_("Wristband sales"), day.unitemised_minor), (_("Wristband credits"), -day.credits_minor)),
            *self._amounts(*((label, -day.adjusted_minor(why)) for why, label in CREDIT_LABELS.items()), indent="  "),
            *self._amounts((_("Top-ups by card"), day.card_top_ups_minor)),
            *self._amounts((_("Ticket credit"), day.ticket_top_ups_minor)),
        ]
        if rows:
            yield from (self._text(_("WITHOUT A RECEIPT")), *rows)

    def voids(self) -> Iterator[ReportRow]:
        due_minor = self.day.card_refunds_due_minor
        refunds = _("Card refunds still due") if due_minor > 0 else _("Earlier card refunds made")
        if rows := self._amounts((_("Already deducted"), -self.day.adjusted_minor(None)), (refunds, abs(due_minor))):
            yield from (self._text(_("VOIDED TOP-UPS")), *rows)

    def cashiers(self) -> Iterator[ReportRow]:
        cashiers = _active_cashiers(self.day)
        if not {*cashiers} - {0}:
            return
        yield self._text(_("CASHIERS"))
        for number, total in cashiers.items():
            name = self.heading.name_of(number) or self.translate(_("Not signed in"))
            yield _row(f" {name[:18]}", self._money(total.minor), str(total.receipts))
            yield from self._amounts(
                (_("Of which refunds"), -total.refunds_minor),
                (_("Wristband credits"), -total.credits_minor),
                (_("Top-ups"), total.top_ups_minor),
                (_("Payouts"), -total.paid_out_minor),
                indent="  ",
            )

    def drawer(self) -> Iterator[ReportRow]:
        drawer, cash = self.day.drawer, self.day.tenders[PaymentMethod.CASH]
        if drawer.is_unused:
            return
        yield self._text(_("CASH DRAWER"))
        if drawer.has_float or drawer.is_comparable:
            yield self._amount(_("Float"), drawer.float_minor)
        yield from self._amounts(
            (_("Cash sales"), cash.in_minor),
            (_("Cash refunds"), -cash.back_minor),
            (_("Top-ups"), drawer.top_ups_minor),
            (_("Payouts"), -drawer.paid_out_minor),
            (_("Rounding"), drawer.rounding_minor),
            (_("Before the float"), -drawer.before_float_minor),
            (_("Cash in"), drawer.put_in_minor),
        )
        for amount, note in drawer.taken_out:
            yield _row(" " + (printable(note) or self.translate(_("Cash out")))[:18], self._money(-amount))
        if drawer.counted_minor is None:
            return
        if self.day.difference_minor is None:
            yield self._amount(_("Counted"), drawer.counted_minor)
            reason = _("Not compared: float entered late") if drawer.has_float else _("Not compared: no opening float")
            yield self._text(reason)
        else:
            yield self._amount(_("Expected"), self.day.expected_minor)
            yield self._amount(_("Counted"), drawer.counted_minor)
            yield self._amount(_("DIFFERENCE"), self.day.difference_minor)

    def opening(self) -> Iterator[ReportRow]:
        drawer = self.day.drawer
        if drawer.opening_difference_minor is not None:
            yield self._text(_("CASH MOVED BEFORE THE FLOAT"))
            yield self._amount(_("Previous count"), drawer.carried_minor)
            yield self._amount(_("Movements since"), drawer.before_float_minor)
            yield self._amount(_("Float"), drawer.float_minor)

    def running_totals(self) -> Iterator[ReportRow]:
        if not self.day.is_closed:
            return
        yield _row(self.translate(_("GRAND TOTAL")), "", self.translate(_("absolute")))
        rows = zip((_("Opening"), _("Closing")), _perpetual_totals(self.day, self.heading), strict=True)
        for label, totals in (*rows, (_("Of which earlier registers (synced)"), self.heading.carried)):
            if totals is not None:
                amounts = totals.total_minor, totals.absolute_minor
                yield _row(" " + self.translate(label), *map(self._money, amounts))

    def _text(self, text: str) -> ReportRow:
        return ReportRow(self.translate(text))

    def _money(self, amount_minor: int) -> str:
        return self.translate(self.currency.format_plain(amount_minor))

    def _cells(self, total: SalesTotal) -> list[str]:
        return [self.translate(Number(cell)) for cell in amount_cells(total, self.currency) if cell]

    def _amount(self, label: str, amount_minor: int, indent: str = " ") -> ReportRow:
        return _row(indent + self.translate(label), self._money(amount_minor))

    def _amounts(self, *rows: tuple[str, int], indent: str = " ") -> list[ReportRow]:
        """Format the rows whose amount is not zero."""
        return [self._amount(label, amount_minor, indent) for label, amount_minor in rows if amount_minor]


def _perpetual_totals(day: BusinessDay, heading: ReportHeading) -> tuple[PerpetualTotals, PerpetualTotals]:
    """Return the totals before and after the day."""
    carried = heading.carried or PerpetualTotals()
    return (
        carried + PerpetualTotals(day.total_before_minor, day.absolute_before_minor),
        carried + PerpetualTotals(day.closing.total_minor, day.closing.absolute_minor),
    )


def _row(label: str, *cells: str) -> ReportRow:
    return ReportRow(label, cells)


def _format_row(row: ReportRow) -> str:
    """Lay out a label and up to three cells. Cells that fill their column are still separated by a space."""
    if not row.cells:
        return row.label
    name, (first, *others) = row.label, (*row.cells, row.remark) if row.remark else row.cells
    cells = f"{first:>10}" + "".join(f" {column:>8}" for column in others)
    overflow = max(0, len(name) - LABEL_WIDTH)
    has_room = len(name) < LABEL_WIDTH or not cells[: overflow + 1].strip()
    return f"{name:<20}{cells[overflow:]}" if has_room else f"{name}\n{'':<20}{cells}"


def _active_cashiers(day: BusinessDay) -> dict[int, CashierTotal]:
    return {number: total for number, total in sorted(day.cashiers.items()) if total != CashierTotal()}


def _justify(left: str, right: str) -> str:
    """Align two texts to the ends of a line, or use two lines if they do not fit."""
    return f"{left}{right:>{WIDTH - len(left)}}" if len(left) + len(right) < WIDTH else f"{left}\n{right}"


def _time_and_cashier(time_ms: int, cashier: int, heading: ReportHeading) -> str:
    name = heading.name_of(cashier)
    return f"{heading.clock(time_ms) if time_ms else '-'}{f' {name}' if name else ''}"


def _rates_descending(day: BusinessDay) -> list[tuple[int | None, VatTotal]]:
    return sorted(day.rates.items(), key=lambda item: -1 if item[0] is None else item[0], reverse=True)


def _rate_label(rate: int | None, translate: Callable[[str], str]) -> str:
    return " " + translate(_("No VAT rate") if rate is None else Number(f"{rate / 100:g} %"))


def z_report_fields(day: BusinessDay, heading: ReportHeading) -> dict[str, DisplayValue]:
    """Return the report as JSON fields, with amounts in minor units."""
    rates: list[DisplayValue] = [
        {"rate": rate, "gross_minor": total.gross_minor, "net_minor": total.net_minor}
        for rate, total in _rates_descending(day)
    ]
    return {
        "z": day.z if day.is_closed else None,
        "register": heading.register,
        "opened_ms": day.opened_ms,
        "closed_ms": day.closed_ms or None,
        "receipts": day.receipts,
        "first_receipt": day.first_receipt,
        "last_receipt": day.last_receipt,
        "sold_minor": day.sold_minor,
        "rates": rates,
        "deposits_minor": day.deposits_minor,
        "out": day.out,
        "back": day.back,
        "tips_minor": day.tips_minor,
        "taxed_extras_minor": day.taxed_extras_minor,
        "refunds_minor": day.refunds_minor,
        "unitemised_minor": day.unitemised_minor,
        "credits_minor": day.credits_minor,
        "credits_by_reason": {why.name.lower(): minor for why in CreditReason if (minor := day.adjusted_minor(why))},
        "voided_top_ups_minor": day.adjusted_minor(None),
        "card_refunds_due_minor": day.card_refunds_due_minor,
        "card_top_ups_minor": day.card_top_ups_minor,
        "ticket_top_ups_minor": day.ticket_top_ups_minor,
        "tenders": {
            method.name.lower(): {"in_minor": total.in_minor, "back_minor": total.back_minor}
            for method, total in sorted(day.tenders.items())
        },
        "not_paid": {
            reason.name.lower(): {"quantity": total.quantity, "minor": total.minor}
            for reason, total in sorted(day.reduced.items())
        },
        "cashiers": _cashier_fields(day, heading),
        "drawer": _drawer_fields(day),
        **_perpetual_fields(_perpetual_totals(day, heading)[1]),
        "carried": None if heading.carried is None else _perpetual_fields(heading.carried),
    }


def _perpetual_fields(totals: PerpetualTotals) -> dict[str, DisplayValue]:
    return {"total_minor": totals.total_minor, "absolute_minor": totals.absolute_minor}


def _cashier_fields(day: BusinessDay, heading: ReportHeading) -> dict[str, DisplayValue]:
    """Return the totals by name. Cashiers who share a name, or have none, are added up."""
    totals: defaultdict[str, CashierTotal] = defaultdict(CashierTotal)
    for number, total in _active_cashiers(day).items():
        totals[heading.name_of(number) or "nobody"] += total
    return {name: total.to_json() for name, total in totals.items()}


def _drawer_fields(day: BusinessDay) -> dict[str, DisplayValue]:
    drawer = day.drawer
    return {
        "float_minor": drawer.float_minor,
        "top_ups_minor": drawer.top_ups_minor,
        "paid_out_minor": drawer.paid_out_minor,
        "put_in_minor": drawer.put_in_minor,
        "taken_out": [{"amount_minor": amount, "note": note} for amount, note in drawer.taken_out],
        "rounding_minor": drawer.rounding_minor,
        "before_float_minor": drawer.before_float_minor,
        "opening_difference_minor": drawer.opening_difference_minor,
        "expected_minor": None if drawer.counted_minor is None else day.expected_minor,
        "counted_minor": drawer.counted_minor,
        "difference_minor": day.difference_minor,
    }
