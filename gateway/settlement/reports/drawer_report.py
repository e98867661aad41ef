"""The sections of `tapmesh settlement show` about cash drawers. No I/O."""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final

from gateway.settlement.accounting.drawers import register_drawers
from gateway.settlement.accounting.results import TillCash
from gateway.settlement.accounting.takings import ShiftTotals, TakingsReport
from gateway.settlement.reports.amount_table import MoneyFormat, format_amounts
from mesh.payments.formatting.table import format_section, format_table, join_sections
from mesh.payments.views.night.report import Drawer
from mesh.payments.views.reports.drawers import Drawers, ShiftKey
from mesh.payments.views.reports.labels import register_labels
from mesh.values import replace

_OPTIONAL_COLUMNS: Final = ("Rounding", "Cash in", "Cash out", "Not rung up")


def drawer_lines(report: TakingsReport, drawers: Drawers, money: MoneyFormat) -> Iterator[str]:
    """Yield the cash that moved through each drawer, the count of each shift, and the other top-ups."""
    labels, tills = register_labels(report.devices.values()), list(register_drawers(report))
    added = Counter[int]()
    for key, drawer in drawers.by_key().items():
        labels.setdefault(key.serial, drawer.device)
        added[key.serial] += drawers.added_minor(key) + drawers.before_float_minor.get(key, 0)
    cash = [(labels[till.serial], _cash_figures(till, added[till.serial])) for till, _ in tills]
    shifts = {ShiftKey.of_day(till.serial, shift.day): shift for till, of_till in tills for shift in of_till}
    by_card = [
        (labels[till.serial], {"Top-ups": till.card_top_ups_minor}) for till, _ in tills if till.card_top_ups_minor
    ]
    by_ticket = [(labels[till.serial], {"Top-ups": minor}) for till, _ in tills if (minor := till.ticket_top_ups_minor)]
    return join_sections(
        format_section(
            "Expected cash per drawer, excluding the float",
            format_amounts("Drawer", cash, money, optional=_OPTIONAL_COLUMNS),
        ),
        format_section("Drawer counts, including the float", _count_lines(drawers, shifts, labels, money)),
        format_section("Top-ups paid by card", format_amounts("Till", by_card, money)),
        format_section("Ticket credit loaded", format_amounts("Till", by_ticket, money)),
    )


def _cash_figures(till: TillCash, added_minor: int) -> dict[str, int]:
    return {
        "Cash top-ups": till.taken_minor,
        "Cash sales": till.sales_minor,
        "Rounding": till.rounding_minor,
        "Cash in": till.put_in_minor,
        "Payouts": till.paid_out_minor,
        "Cash out": till.taken_out_minor,
        "Not rung up": added_minor,
        "Expected": till.box_minor + added_minor,
    }


def _count_lines(
    drawers: Drawers, shifts: Mapping[ShiftKey, ShiftTotals], labels: Mapping[int, str], money: MoneyFormat
) -> Iterator[str]:
    """The figures are those of the night report. The registers' own `shifts` supply only the floats and some notes."""
    counts = drawers.by_key()
    rows = [(labels[key.serial], *_count_cells(drawer, shifts.get(key), money)) for key, drawer in counts.items()]
    if rows:
        yield from format_table([("Drawer", "Shift", "Float", "Expected", "Counted", "Difference"), *rows], "<<>")
    for key in {**counts, **shifts}:
        name = "open shift" if key.z is None else f"Z {key.z}"
        kept_minor = drawers.before_float_minor.get(key, 0)
        notes = [*(_shift_notes(shifts[key], kept_minor, money) if key in shifts else ()), *drawers.explain(key, money)]
        yield from (f"{labels[key.serial]}, {name}: {note}" for note in notes)


def _count_cells(drawer: Drawer, shift: ShiftTotals | None, money: MoneyFormat) -> tuple[str, ...]:
    expected = "none" if shift is None else money(shift.day.drawer.float_minor), money(drawer.expected_minor)
    if drawer.counted_minor is None:
        return "Open", *expected, "not yet"
    if drawer.difference_minor is None:
        return f"Z {drawer.z}", "none", "unknown", money(drawer.counted_minor)
    return f"Z {drawer.z}", *expected, money(drawer.counted_minor), money(drawer.difference_minor)


def _shift_notes(shift: ShiftTotals, kept_before_float_minor: int, money: MoneyFormat) -> Iterator[str]:
    day, signed, drawer = shift.day, shift.signed, shift.day.drawer
    if signed is not None and day.signed_after_restore:
        yield "the Z report was made after a restore and lacks some earlier transactions. These figures include them."
    if signed is not None and not day.ties_out(signed):
        yield (
            f"these figures differ from the Z report, which expected {money(signed.expected_minor)}. Some transactions "
            "may not have synced yet."
        )
    drawer = replace(drawer, before_float_minor=drawer.before_float_minor + kept_before_float_minor)
    if day.drawer.before_float_minor and drawer.opening_difference_minor is not None:
        yield (
            f"opening difference {money(drawer.opening_difference_minor)} (float {money(drawer.float_minor)}, "
            f"previous count {money(drawer.carried_minor)}, net cash taken in between "
            f"{money(drawer.before_float_minor)})."
        )
