"""Release money that is reserved for unfinished orders."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

import trio

from gateway.office.handlers import Done, Routes, Submission
from mesh.core.text import format_count, format_list
from mesh.errors import LocalError
from mesh.office.approvals import OpenApproval, find_open_approvals, may_be_paid_out, release_approvals
from mesh.office.manager import manager_holdings
from mesh.office.venue import read_config
from mesh.payments.remedies import Caution, SettleDoubts, advise
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.number import wristband_number

_ROWS_SHOWN_MAX: Final = 200
_NUMBERS_SHOWN_MAX: Final = 5
_ASK_STAFF: Final = Caution(
    "First ask the register's staff. If they completed the order while offline, leave the money reserved, or a copy of "
    "the wristband could spend it again."
)
_LOST_TILL: Final = advise(
    Caution("A lost till may have paid this out in cash, and the guest could then claim it again."),
    SettleDoubts().offer(" Leave it for the closing, which asks whether it did."),
)

routes = Routes()


def describe_reservations(views: DeviceViews) -> dict[str, object]:
    """Return what `reservations.html` shows."""
    found = find_open_approvals(views)
    keys = {reserved.approval.device for reserved in found}
    registers = {key: device for key in sorted(keys) for device in views.devices.sealing(key)}
    rows = []
    for reserved in found[:_ROWS_SHOWN_MAX]:
        register = registers.get(reserved.approval.device)
        rows.append((wristband_number(reserved.approval.card), reserved, register.fingerprint if register else ""))
    names = {device.fingerprint: device.name for device in registers.values()}
    return {"count": len(found), "rows": rows, "registers": names}


@routes.action("/wristbands/release", "Releasing reserved money")
def release(form: Submission) -> Done:
    number, device = form.text("number") or None, form.text("device") or None
    if number is None and device is None:
        raise LocalError("choose a wristband or a register. Nothing was released")
    money = read_config(form.venue).currency.format

    def total(found: Sequence[OpenApproval]) -> str:
        return money(sum(reserved.approval.amount_minor for reserved in found))

    def review(found: Sequence[OpenApproval]) -> None:
        lines = [f"This ends {format_count(len(found), 'reservation')}, so that the money can be spent or paid out."]
        may_be_paid = _may_any_be_paid_out(form.venue, found)
        lines += [_LOST_TILL, _ASK_STAFF] if may_be_paid else [_ASK_STAFF]
        button = "Release anyway" if may_be_paid else "Release"
        rows = (
            (wristband_number(reserved.approval.card), reserved.device_name, money(reserved.approval.amount_minor))
            for reserved in found[:_ROWS_SHOWN_MAX]
        )
        table = [("Wristband", "Register", "Reserved"), *rows]
        form.confirm("text_preview.html", button=button, title=f"Release {total(found)}?", lines=lines, table=table)

    released = trio.run(partial(release_approvals, form.venue, number, device, review=review))
    if not released:
        return Done("That money is no longer reserved. Nothing was changed.")
    numbers = list(dict.fromkeys(wristband_number(reserved.approval.card) for reserved in released))
    summary = f"Released {total(released)} that was reserved on {format_list(numbers, _NUMBERS_SHOWN_MAX)}."
    return Done(summary, "This applies once it has reached the ledger.")


def _may_any_be_paid_out(venue: Path, found: Sequence[OpenApproval]) -> bool:
    if not any(reserved.lost_till for reserved in found):
        return False  # Loading the holdings is slow.
    with manager_holdings(venue) as holdings:
        return any(may_be_paid_out(holdings, reserved) for reserved in found)
