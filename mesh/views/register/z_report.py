"""Render an X (interim) or Z (end-of-day) report, as 48-column text or as JSON fields."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from mesh.core.currency import Currency
from mesh.entries.definition import DisplayValue
from mesh.entries.payment_methods import PAYMENT_LABELS, PaymentMethod
from mesh.entries.sale import DiscountReason
from mesh.messages import _
from mesh.views.register.day import BusinessDay, VatTotal

WIDTH: Final = 48
LABEL_WIDTH: Final = 20
"""A longer label, such as a translation, extends into the first column if that has room, or gets its own line."""
DISCOUNT_LABELS: Final[Mapping[DiscountReason, str]] = {
    DiscountReason.STAFF: _("Staff"),
    DiscountReason.GIFT: _("Gifts"),
    DiscountReason.ARTIST: _("Artists"),
    DiscountReason.SPILLED: _("Spilled"),
}


@dataclass(frozen=True, slots=True)
class ReportHeading:
    """The register's name, and formatters for times and cashiers."""

    register: str
    clock: Callable[[int], str]
    """Formats Unix time in milliseconds as a local date and time."""
    name_of: Callable[[int], str]
    """Returns the name for a cashier number, or ""."""


def z_report_lines(
    day: BusinessDay, heading: ReportHeading, currency: Currency, say: Callable[[str], str] = str
) -> Iterator[str]:
    """Yield the report's lines, translated by `say`. The expected cash is hidden until the drawer has been counted."""

    def money(minor: int) -> str:
        return currency.format(minor).removeprefix(f"{currency.code} ")

    def row(name: str, *columns: str) -> str:
        cells = "".join(f"{column:>{width}}" for column, width in zip(columns, (10, 9, 9), strict=False))
        overflow = max(0, len(name) - LABEL_WIDTH)
        has_room = len(name) < LABEL_WIDTH or not cells[: overflow + 1].strip()
        return f"{name:<20}{cells[overflow:]}" if has_room else f"{name}\n{'':<20}{cells}"

    is_closed = day.drawer.counted_minor is not None
    yield _justify(f"Z {day.z}" if is_closed else say(_("X: the day goes on")), heading.register)
    yield say(_("Opened {when}").format(when=_time_and_cashier(day.opened_ms, day.opened_by, heading)))
    if is_closed:
        yield say(_("Closed {when}").format(when=_time_and_cashier(day.closed_ms, day.closed_by, heading)))
    receipts = _("Receipts {first} - {last}").format(first=day.first_receipt, last=day.last_receipt)
    yield say(receipts if day.receipts else _("No receipts"))
    yield ""
    yield row(*map(say, (_("TURNOVER"), _("incl. VAT"), _("net"), _("VAT"))))
    for rate, amount in _rates_descending(day):
        yield row(_rate_label(rate, say), money(amount.gross_minor), *_vat_columns(amount, money))
    yield row(" " + say(_("Sum")), money(_turnover(day).gross_minor), *_vat_columns(_turnover(day), money))
    if day.out or day.back or day.deposits_minor:
        cups = _("{out} out, {back} back").format(out=day.out, back=day.back)
        yield row(say(_("Deposits")), money(day.deposits_minor), "", say(cups).rjust(9))
    if day.tips_minor:
        yield row(say(_("Tips")), money(day.tips_minor))
    yield row(say(_("RECEIPTS")), money(day.sold_minor), str(day.receipts))
    yield ""
    yield say(_("PAID BY"))
    for method, name in PAYMENT_LABELS.items():
        total = day.tenders.get(method)
        if total is not None and (total.in_minor or total.back_minor):
            both = _("{received} in, {refunded} back").format(
                received=money(total.in_minor), refunded=money(total.back_minor)
            )
            parts = f"  {say(both)}" if total.back_minor else ""
            yield row(f" {say(name)}", money(total.in_minor - total.back_minor)) + parts
    yield row(" " + say(_("Sum")), money(day.sold_minor))
    if any(total.quantity for total in day.reduced.values()):
        yield ""
        yield say(_("NOT PAID IN FULL"))
        for reason, discounts in sorted(item for item in day.reduced.items() if item[1].quantity):
            yield row(
                f" {say(DISCOUNT_LABELS.get(reason, reason.name))}", money(discounts.minor), str(discounts.quantity)
            )
    if {*day.cashiers} - {0}:
        yield ""
        yield say(_("SOLD BY"))
        for number, cashier in sorted(day.cashiers.items()):
            yield row(
                " " + (heading.name_of(number) or say(_("Nobody")))[:18], money(cashier.minor), str(cashier.receipts)
            )
    yield from _drawer_lines(day, row, money, say)
    if is_closed:
        yield ""
        yield row(say(_("TOTAL SINCE THE FIRST")), "", say(_("absolute")))
        closing = day.closing
        yield row(" " + say(_("before")), money(day.total_before_minor), money(day.absolute_before_minor))
        yield row(" " + say(_("after")), money(closing.total_minor), money(closing.absolute_minor))


def _drawer_lines(
    day: BusinessDay, row: Callable[..., str], money: Callable[[int], str], translate: Callable[[str], str]
) -> Iterator[str]:
    drawer, cash = day.drawer, day.tenders[PaymentMethod.CASH]
    yield ""
    yield translate(_("DRAWER"))
    yield row(" " + translate(_("Float")), money(drawer.float_minor))
    for name, amount in (
        (_("Cash sales"), cash.in_minor),
        (_("Cash back"), -cash.back_minor),
        (_("Top-ups"), drawer.top_ups_minor),
        (_("Paid out"), -drawer.paid_out_minor),
        (_("Put in"), drawer.put_in_minor),
    ):
        if amount:
            yield row(f" {translate(name)}", money(amount))
    for amount, note in drawer.taken_out:
        yield row(" " + (note or translate(_("Taken out")))[:18], money(-amount))
    if drawer.counted_minor is not None:
        yield row(" " + translate(_("Expected")), money(day.expected_minor))
        yield row(" " + translate(_("Counted")), money(drawer.counted_minor))
        yield row(" " + translate(_("DIFFERENCE")), money(drawer.counted_minor - day.expected_minor))


def _justify(left: str, right: str) -> str:
    """Align two texts to the ends of a line, or use two lines if they do not fit."""
    return f"{left}{right:>{WIDTH - len(left)}}" if len(left) + len(right) < WIDTH else f"{left}\n{right}"


def _time_and_cashier(time_ms: int, cashier: int, heading: ReportHeading) -> str:
    name = heading.name_of(cashier)
    return f"{heading.clock(time_ms) if time_ms else '-'}{f' {name}' if name else ''}"


def _rates_descending(day: BusinessDay) -> list[tuple[int | None, VatTotal]]:
    return sorted(day.rates.items(), key=lambda item: -1 if item[0] is None else item[0], reverse=True)


def _rate_label(rate: int | None, translate: Callable[[str], str]) -> str:
    return " " + translate(_("no VAT stated")) if rate is None else f" {rate / 100:g} %"


def _turnover(day: BusinessDay) -> VatTotal:
    nets = [total.net_minor for total in day.rates.values()]
    net_minor = None if None in nets or not nets else sum(net for net in nets if net is not None)
    return VatTotal(sum(total.gross_minor for total in day.rates.values()), net_minor)


def _vat_columns(amount: VatTotal, money: Callable[[int], str]) -> tuple[str, ...]:
    net = amount.net_minor
    return () if net is None else (money(net), money(amount.gross_minor - net))


def z_report_fields(day: BusinessDay, heading: ReportHeading) -> dict[str, DisplayValue]:
    """Return the report as JSON fields, with amounts in minor units."""
    drawer = day.drawer
    is_closed = drawer.counted_minor is not None
    rates: list[DisplayValue] = [
        {"rate": rate, "gross_minor": total.gross_minor, "net_minor": total.net_minor}
        for rate, total in _rates_descending(day)
    ]
    taken_out: list[DisplayValue] = [{"amount_minor": amount, "note": note} for amount, note in drawer.taken_out]
    return {
        "z": day.z if is_closed else None,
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
        "tenders": {
            method.name.lower(): {"in_minor": total.in_minor, "back_minor": total.back_minor}
            for method, total in sorted(day.tenders.items())
        },
        "not_paid": {
            reason.name.lower(): {"quantity": total.quantity, "minor": total.minor}
            for reason, total in sorted(day.reduced.items())
        },
        "cashiers": {
            heading.name_of(number) or "nobody": {"receipts": total.receipts, "minor": total.minor}
            for number, total in sorted(day.cashiers.items())
        },
        "drawer": {
            "float_minor": drawer.float_minor,
            "top_ups_minor": drawer.top_ups_minor,
            "paid_out_minor": drawer.paid_out_minor,
            "put_in_minor": drawer.put_in_minor,
            "taken_out": taken_out,
            "expected_minor": day.expected_minor if is_closed else None,
            "counted_minor": drawer.counted_minor,
        },
        "total_minor": day.closing.total_minor,
        "absolute_minor": day.closing.absolute_minor,
    }
