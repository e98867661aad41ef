"""How far a new event has got towards its first settled sale. No I/O."""

from collections.abc import Sequence
from typing import Final

from gateway.office.payout_steps import Status, Step
from mesh.core.text import format_count, format_list
from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.entries.staff import StaffList
from mesh.payments.views.night.report import NightReport
from mesh.payments.views.night.terms import DeviceState

_NAMES_MAX: Final = 3
_REMOVED: Final = frozenset({DeviceState.RETIRED, DeviceState.REVOKED})


def setup_steps(
    report: NightReport,
    prices: Catalogue | None,
    staff: StaffList | None,
    unjoined: Sequence[str],
    *,
    has_backup: bool,
    has_sold: bool,
    lacks_reader: bool,
) -> dict[str, Step]:
    """Return the steps by name, in their order.

    `unjoined` names the devices with an unused join code. `lacks_reader` is true until the office's own register has
    had an NFC reader.
    """
    steps = {
        "prices": _prices_step(prices),
        "staff": _staff_step(staff),
        "devices": _devices_step(report, unjoined),
        "backup": _backup_step(has_backup=has_backup),
        "sale": _sale_step(report, has_sold=has_sold, lacks_reader=lacks_reader),
    }
    for name, step in steps.items():
        if step.status is Status.TO_DO:
            return steps | {name: step._replace(status=Status.NEXT)}
    return steps


def _prices_step(prices: Catalogue | None) -> Step:
    if prices is None:
        return Step(Status.TO_DO, "Enter what you sell, or upload a spreadsheet.")
    return Step(Status.DONE, f"The price list has {format_count(len(prices.products), 'product')}.")


def _staff_step(staff: StaffList | None) -> Step:
    if staff is None or not staff.cashiers:
        return Step(Status.OPTIONAL, "Without a staff list, anyone at a register can use it.")
    return Step(Status.DONE, f"{format_count(len(staff.cashiers), 'cashier')} can sign in with a PIN.")


def _devices_step(report: NightReport, unjoined: Sequence[str]) -> Step:
    if unjoined:
        return Step(Status.CHECK, f"Waiting to join: {format_list(unjoined, _NAMES_MAX)}.")
    registers = [device for device in report.devices if device.state not in _REMOVED]
    if not registers:
        return Step(Status.TO_DO, "No register has joined yet. Each bar and top-up desk needs one.")
    if unheard := [register.name for register in registers if register.presence.heard_ms is None]:
        return Step(Status.CHECK, f"Not heard from yet: {format_list(unheard, _NAMES_MAX)}.")
    return Step(Status.DONE, f"The office has heard from {format_count(len(registers), 'register')}.")


def _backup_step(*, has_backup: bool) -> Step:
    if has_backup:
        return Step(Status.DONE, "Make another after each night.")
    return Step(Status.TO_DO, "Without an up-to-date one, losing this computer loses the event's keys and records.")


def _sale_step(report: NightReport, *, has_sold: bool, lacks_reader: bool) -> Step:
    if not report.devices:
        return Step(Status.WAITING, "Add a register first.")
    if not has_sold and lacks_reader:
        return Step(Status.TO_DO, "Without an NFC reader, sell for cash. This is a real sale, which you can void.")
    if not has_sold:
        return Step(Status.TO_DO, "Top up a wristband, and buy something. This is a real sale, which you can void.")
    # A sale that was voided leaves no amount in the ledger.
    is_all_settled = not any(register.money.unsettled_minor for register in report.devices)
    if report.sales_places()["in the ledger"] > 0 or is_all_settled:
        return Step(Status.DONE, "A sale has reached the ledger.")
    return Step(Status.CHECK, "The sale has not reached the ledger yet. If this lasts, check that a server is running.")
