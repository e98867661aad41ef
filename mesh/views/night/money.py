"""Every amount in the night report (docs/spec/sales.md). Only the drawers are those of one night."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from mesh.core.kinds import SELLING, Role
from mesh.views.night.division import Night
from mesh.views.night.drawers import drawer_problems, drawer_shifts, drawers_of_night
from mesh.views.night.holdings import Holdings
from mesh.views.night.losses import list_losses, loss_problems, shorten_losses
from mesh.views.night.missing_money import MissingMoney, find_missing_money
from mesh.views.night.registers import MoneyLog, read_registers
from mesh.views.night.report import Case, DeviceMoney, Drawer, EventTotals, Loss, MoneyPlaces, Problem, Severity
from mesh.views.night.wording import Wording
from mesh.views.night.wristbands import TapReader, examine_wristbands
from mesh.views.sales.running_totals import add_up
from mesh.views.wristbands.losses import LossAccount, LossReason
from mesh.views.wristbands.risk import assess_event


@dataclass(frozen=True, slots=True)
class MoneySection:
    devices: Mapping[int, DeviceMoney]
    """By serial, for every selling device."""
    places: MoneyPlaces
    totals: EventTotals
    drawers: tuple[Drawer, ...]
    losses: tuple[Loss, ...]
    problems: tuple[Problem, ...]
    doubted: frozenset[int]
    """The serials of the devices with any evidence of missing entries, in the whole event."""


def money_section(
    holdings: Holdings, nights: Sequence[Night], number: int, cases: Sequence[Case], wording: Wording
) -> MoneySection:
    """Compute the amounts for night `number` of `nights`. All stored money entries must have been folded."""
    reader = TapReader(holdings)
    wristbands = examine_wristbands(holdings, reader)
    registers = read_registers(holdings, wristbands.unposted)
    logs = {log.log_id: log for of_register in registers.values() for log in of_register}
    missing = find_missing_money(holdings, reader, wristbands.with_gaps, logs)
    shifts = (shift for of_register in registers.values() for shift in drawer_shifts(holdings, of_register))
    drawers = drawers_of_night(shifts, _logs_of(nights[: number - 1]), _logs_of(nights[number:]))
    closed = {str(part.device.serial) for part in nights[number - 1].devices if part.close is not None}
    losses = list_losses(holdings, wristbands.losses)
    places = _places(holdings, logs.values(), missing, wristbands.balance_minor)
    return MoneySection(
        devices={
            device.serial: _device_money(registers.get(device.serial, ()), missing[device.serial])
            for device in holdings.views.devices.all()
            if device.roles & SELLING
        },
        places=places,
        totals=_totals(logs.values(), places, losses, cases),
        drawers=tuple(drawers),
        losses=tuple(shorten_losses(losses)),
        problems=(
            *drawer_problems(drawers, closed, wording),
            *loss_problems(losses, cases, wording),
            *_unattributed_problems(holdings, missing, wording),
        ),
        doubted=frozenset(serial for serial, found in missing.items() if serial is not None and found.has_any),
    )


def _logs_of(nights: Iterable[Night]) -> set[bytes]:
    return {log_id for night in nights for part in night.devices for log_id in part.spans}


def _device_money(logs: Sequence[MoneyLog], missing: MissingMoney) -> DeviceMoney:
    held = add_up(part for log in logs for part in (log.settled, log.unsettled))
    return DeviceMoney(
        held_minor=held.recorded_minor,
        unsettled_minor=sum(log.unsettled.recorded_minor for log in logs),
        missing_minor=missing.at_least_minor,
        sales_minor=held.sales_minor,
        top_ups_minor=held.top_ups_minor,
    )


def _places(
    holdings: Holdings, logs: Collection[MoneyLog], missing: Mapping[int | None, MissingMoney], on_wristbands_minor: int
) -> MoneyPlaces:
    """Only a gateway knows what it has. Elsewhere, those sales count as being at bars or on phones."""
    settled, unsettled = add_up(log.settled for log in logs), add_up(log.unsettled for log in logs)
    if Role.GATEWAY in holdings.certificate.roles:
        on_phones_minor, at_gateway_minor = 0, unsettled.sales_minor
    else:
        on_phones_minor, at_gateway_minor = sum(log.carried.sales_minor for log in logs), 0
    at_bars_minor = unsettled.sales_minor - on_phones_minor - at_gateway_minor
    return MoneyPlaces(
        on_wristbands_minor=on_wristbands_minor,
        at_bars_minor=at_bars_minor + _unsettled_missing_sales(holdings, missing),
        on_phones_minor=on_phones_minor,
        at_gateway_minor=at_gateway_minor,
        in_ledger_minor=settled.sales_minor + sum(found.settled_minor for found in missing.values()),
        top_ups_minor=settled.top_ups_minor + unsettled.top_ups_minor,
        unsettled_top_ups_minor=unsettled.top_ups_minor,
    )


def _totals(
    logs: Iterable[MoneyLog], places: MoneyPlaces, losses: Sequence[Loss], cases: Iterable[Case]
) -> EventTotals:
    stored = add_up(part for log in logs for part in (log.settled, log.unsettled))
    sales_minor = places.at_bars_minor + places.on_phones_minor + places.at_gateway_minor + places.in_ledger_minor
    balances_minor = Counter[str]()
    for loss in losses:
        balances_minor[loss.account] += loss.amount_minor
    credited_minor = sum(loss.amount_minor for loss in losses if loss.reason == LossReason.MISSING_TOP_UP)
    return EventTotals(
        *assess_event((case.at_risk_minor for case in cases), balances_minor, credited_minor),
        credited_top_ups_minor=credited_minor,
        suspense_minor=balances_minor[LossAccount.SUSPENSE],
        other_sales_minor=stored.other_sales_minor,
        missing_sales_minor=sales_minor - stored.sales_minor,
    )


def _unsettled_missing_sales(holdings: Holdings, missing: Mapping[int | None, MissingMoney]) -> int:
    """Return the spending that wristbands show, less any that the ledger may have. A till's debits are payouts."""
    readers = {device.serial for device in holdings.views.devices.all() if Role.READER in device.roles}
    spent_minor = sum(
        max(0, found.debits_minor + found.shared_debits_minor - found.settled_minor)
        for serial, found in missing.items()
        if serial in readers
    )
    return max(0, spent_minor - missing.get(None, MissingMoney()).settled_minor)


def _unattributed_problems(
    holdings: Holdings, missing: Mapping[int | None, MissingMoney], wording: Wording
) -> Iterator[Problem]:
    """Yield one problem for the taps that no device's `missing_minor` includes, unless the ledger may have them."""
    amounts = Counter[str]()
    for device in holdings.views.devices.all():
        if (found := missing.get(device.serial)) is not None and not found.settled_minor:
            amounts[device.name] += found.shared_debits_minor + found.shared_credits_minor
    if names := [name for name, amount in amounts.most_common() if amount]:
        subject = names[0] if len(names) == 1 else f"{names[0]} and {len(names) - 1} more"
        text = (
            f"Wristbands show at least {wording.money(amounts.total())} in series of taps whose entries have not "
            f"arrived. The last tap of each was at {subject}."
        )
        remedy = "Bring in the bars that are missing. This clears when their entries arrive."
        yield Problem("missing_taps", Severity.WARNING, subject, text, remedy, amounts.total())
