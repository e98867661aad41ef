"""The cash drawers of all registers, and their JSON fields. No I/O."""

from collections.abc import Iterator, Sequence
from itertools import groupby

from gateway.settlement.accounting.results import TillCash
from gateway.settlement.accounting.takings import ShiftTotals, TakingsReport
from mesh.payments.entries.payment_methods import PaymentMethod


def register_drawers(report: TakingsReport) -> Iterator[tuple[TillCash, Sequence[ShiftTotals]]]:
    """Yield the cash movements and the shifts of each register that handled cash or top-ups, sorted by name."""
    for register, group in groupby(report.shifts, lambda shift: shift.register):
        if shifts := [shift for shift in group if _has_drawer(shift)]:
            days = [shift.day for shift in shifts]
            cash = [day.tenders[PaymentMethod.CASH] for day in days]
            totals = TillCash(
                register.name,
                register.serial,
                taken_minor=sum(day.drawer.top_ups_minor for day in days),
                paid_out_minor=sum(day.drawer.paid_out_minor for day in days),
                sales_minor=sum(paid.in_minor - paid.back_minor for paid in cash),
                rounding_minor=sum(day.drawer.rounding_minor for day in days),
                put_in_minor=sum(day.drawer.put_in_minor for day in days),
                taken_out_minor=sum(amount for day in days for amount, _ in day.drawer.taken_out),
                card_top_ups_minor=sum(day.card_top_ups_minor for day in days),
                ticket_top_ups_minor=sum(day.ticket_top_ups_minor for day in days),
            )
            yield totals, shifts


def _has_drawer(shift: ShiftTotals) -> bool:
    day = shift.day
    has_cash = shift.signed is not None or bool(day.drawer.float_minor) or day.has_moved_cash
    return (has_cash and not day.drawer.is_unused) or any((day.card_top_ups_minor, day.ticket_top_ups_minor))


def drawer_fields(report: TakingsReport) -> list[dict[str, object]]:
    """Return the `cash` list of the JSON report."""
    return [
        {
            "device": till.name,
            "serial": str(till.serial),
            "taken_minor": till.taken_minor,
            "paid_out_minor": till.paid_out_minor,
            "sales_minor": till.sales_minor,
            "rounding_minor": till.rounding_minor,
            "put_in_minor": till.put_in_minor,
            "taken_out_minor": till.taken_out_minor,
            "box_minor": till.box_minor,
            "card_top_ups_minor": till.card_top_ups_minor,
            "ticket_top_ups_minor": till.ticket_top_ups_minor,
            "shifts": [_shift_fields(shift) for shift in shifts],
        }
        for till, shifts in register_drawers(report)
    ]


def _shift_fields(shift: ShiftTotals) -> dict[str, object]:
    day = shift.day
    return {
        "z": None if shift.signed is None else shift.signed.z,
        "opened_ms": day.opened_ms,
        "closed_ms": day.closed_ms or None,
        "float_minor": day.drawer.float_minor,
        "opening_difference_minor": day.drawer.opening_difference_minor,
        "expected_minor": day.expected_minor,
        "counted_minor": day.drawer.counted_minor,
        "difference_minor": day.difference_minor,
        "ties_out": day.ties_out(shift.signed),
    }
