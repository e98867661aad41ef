"""The sections of `tapmesh settlement show` about cash drawers. No I/O."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from gateway.settlement.accounting.drawers import register_drawers
from gateway.settlement.accounting.results import TillCash
from gateway.settlement.accounting.takings import ShiftTotals, TakingsReport
from gateway.settlement.reports.amount_table import MoneyFormat, format_amounts
from mesh.payments.formatting.table import format_section, format_table, join_sections
from mesh.payments.views.reports.labels import register_labels

_OPTIONAL_COLUMNS: Final = ("Rounding", "Cash in", "Cash out")


def drawer_lines(report: TakingsReport, money: MoneyFormat) -> Iterator[str]:
    """Yield the cash that moved through each drawer, the count of each shift, and the other top-ups."""
    labels, drawers = register_labels(report.devices.values()), list(register_drawers(report))
    cash = [(labels[till.serial], _cash_figures(till)) for till, _ in drawers]
    shifts = [(labels[till.serial], shift) for till, of_till in drawers for shift in of_till]
    by_card = [
        (labels[till.serial], {"Top-ups": till.card_top_ups_minor}) for till, _ in drawers if till.card_top_ups_minor
    ]
    by_ticket = [
        (labels[till.serial], {"Top-ups": minor}) for till, _ in drawers if (minor := till.ticket_top_ups_minor)
    ]
    return join_sections(
        format_section(
            "Expected cash per drawer, excluding the float",
            format_amounts("Drawer", cash, money, optional=_OPTIONAL_COLUMNS),
        ),
        format_section("Drawer counts, including the float", _count_lines(shifts, money)),
        format_section("Top-ups paid by card", format_amounts("Till", by_card, money)),
        format_section("Ticket credit loaded", format_amounts("Till", by_ticket, money)),
    )


def _cash_figures(till: TillCash) -> dict[str, int]:
    return {
        "Cash top-ups": till.taken_minor,
        "Cash sales": till.sales_minor,
        "Rounding": till.rounding_minor,
        "Cash in": till.put_in_minor,
        "Payouts": till.paid_out_minor,
        "Cash out": till.taken_out_minor,
        "Expected": till.box_minor,
    }


def _count_lines(shifts: Sequence[tuple[str, ShiftTotals]], money: MoneyFormat) -> Iterator[str]:
    if shifts:
        rows = [(label, *_count_cells(shift, money)) for label, shift in shifts]
        yield from format_table([("Drawer", "Shift", "Float", "Expected", "Counted", "Difference"), *rows], "<<>")
    for label, shift in shifts:
        name = "open shift" if shift.signed is None else f"Z {shift.signed.z}"
        yield from (f"{label}, {name}: {note}" for note in _shift_notes(shift, money))


def _count_cells(shift: ShiftTotals, money: MoneyFormat) -> tuple[str, ...]:
    day, drawer = shift.day, shift.day.drawer
    expected = money(drawer.float_minor), money(day.expected_minor)
    if shift.signed is None:
        return "Open", *expected, "not yet"
    if day.difference_minor is None:
        return f"Z {shift.signed.z}", "none", "unknown", money(drawer.counted_minor or 0)
    return f"Z {shift.signed.z}", *expected, money(drawer.counted_minor or 0), money(day.difference_minor)


def _shift_notes(shift: ShiftTotals, money: MoneyFormat) -> Iterator[str]:
    day, signed, drawer = shift.day, shift.signed, shift.day.drawer
    if signed is not None and day.signed_after_restore:
        yield "the Z report was made after a restore and lacks some earlier transactions. These figures include them."
    if signed is not None and not day.ties_out(signed):
        yield (
            f"these figures differ from the Z report, which expected {money(signed.expected_minor)}. Some transactions "
            "may not have synced yet."
        )
    if drawer.opening_difference_minor is not None:
        yield (
            f"opening difference {money(drawer.opening_difference_minor)} (float {money(drawer.float_minor)}, "
            f"previous count {money(drawer.carried_minor)}, net cash taken in between "
            f"{money(drawer.before_float_minor)})."
        )
