"""The changes to the traders' book that the commands and the office's pages share. Each raises `LocalError`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from datetime import date
from typing import Any, Final

from mesh.entries.trader import Assignment, Payment
from mesh.office.traders import drafts, text
from mesh.office.traders.book import Trader
from mesh.office.traders.office import TraderOffice
from mesh.views.reports.labels import register_labels

_PAYMENT_MINOR_MAX: Final = 10**12


async def assign(
    office: TraderOffice,
    name: str,
    bars: Sequence[str],
    nights: range | None,
    *,
    rate: int | None,
    vat_rate: int | None,
    is_on_net: bool | None,
) -> list[str]:
    """Assign bars to a trader, and describe the result. The terms of the commission that are None stay as they are."""
    stated: dict[str, Any] = {"rate": rate, "vat_rate": vat_rate, "is_on_net": is_on_net}
    trader = drafts.name_trader(office.book, name) if bars else office.book.find(name)
    commission = replace(trader.commission, **{key: value for key, value in stated.items() if value is not None})
    if nights not in {None, drafts.ALL_NIGHTS} and commission != trader.commission and office.book.get(name):
        raise drafts.Refused(
            f"a commission applies to all of a trader's nights, and that of {trader.name} is "
            f"{text.commission_text(trader.commission)}; nothing was changed. To change it for the whole event, leave "
            "out the night. For other terms from this night on, assign the bars to a new trader name"
        )
    registers = drafts.find_registers(office.registers, bars)
    assignment = drafts.draft_assignment(office.book, replace(trader, commission=commission), registers, nights)
    await office.sign(filter(None, [assignment]))
    lines = [f"Added the trader {trader.name}."] if office.book.get(name) is None else []
    if labels := ", ".join(register_labels(registers).values()):
        lines.append(f"Assigned to {trader.name}, {text.nights_text(nights or drafts.ALL_NIGHTS)}: {labels}.")
    lines.append(f"Commission for {trader.name}, whole event: {text.commission_text(commission)}.")
    if assignment is not None and _has_predecessor(office, trader, assignment):
        lines.append(
            "Note: Z reports and the evidence file show a register's grand total, which includes its earlier nights. "
            "To keep that private, give this trader a device that is enrolled under a new name."
        )
    if assignment is None:
        lines.append("This was already recorded. Nothing was changed.")
    return lines


def _has_predecessor(office: TraderOffice, trader: Trader, assignment: Assignment) -> bool:
    """Return True if another trader had one of the registers in an earlier night."""
    earlier = range(1, assignment.nights.start)
    holders = (holder for serial in assignment.serials for _, holder in office.book.periods(serial, earlier))
    return bool(earlier) and any(holder and holder != trader.name for holder in holders)


async def unassign(office: TraderOffice, bars: Sequence[str], nights: range | None) -> str:
    """Make bars the organiser's own, and describe the result."""
    registers = drafts.find_registers(office.registers, bars)
    await office.sign(filter(None, [drafts.draft_assignment(office.book, None, registers, nights)]))
    labels = ", ".join(register_labels(registers).values())
    return f"The organiser's own, {text.nights_text(nights or drafts.ALL_NIGHTS)}: {labels}."


async def pay(
    office: TraderOffice, name: str, amount: str, day: date | None, today: date, *, received: bool, again: bool
) -> tuple[Payment, bool]:
    """Record a payment, and return it with True. Without `again`, an equal earlier one is returned with False."""
    trader = office.book.find(name)
    amount_minor = office.config.currency.parse(amount, maximum_minor=_PAYMENT_MINOR_MAX) * (-1 if received else 1)
    if not again and (equal := drafts.find_equal_payment(office.book, trader, amount_minor, day)):
        return equal, False
    payment = drafts.draft_payment(office.book, trader, amount_minor, day or today)
    await office.sign([payment])
    return payment, True


async def cancel_payment(office: TraderOffice, identifier: str) -> str:
    """Cancel a payment, and describe the result."""
    cancellation, is_new = drafts.draft_cancellation(office.book, identifier)
    await office.sign([cancellation] if is_new else [])
    verb = "Cancelled" if is_new else "Already cancelled:"
    return f"{verb} {text.payment_text(cancellation, office.config.currency)}."
