"""The night report's warnings about deposit returns."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Operation
from mesh.core.text import format_list
from mesh.payments.entries.completed_top_up import BY_TILL
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.remedies import AcceptReturns, ChangeLimits, Revoke, advise
from mesh.payments.views.config.bars import bar_serial
from mesh.payments.views.deposit_returns import excess_by_bar, receipts_above_cap, unsold_returns_minor
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.remedies import at_office
from mesh.payments.views.night.report import Problem, Severity
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.wristbands.caps import TillCap, TillTotals, tap_totals

_BARS_NAMED_MAX: Final = 8


def exceeded_cap_problems(views: DeviceViews) -> Iterator[Problem]:
    """Warn about a device that has returned more deposits than it may. Only its taps hold back payouts."""
    if (config := views.venue.document()) is None:
        return
    held = set[int]()
    for excess in views.cash.beyond(config.caps, config.limits.period):
        if excess.cap is TillCap.BAR_RETURNS and excess.device.serial not in views.trust.revocations:
            held.add(excess.device.serial)
            text = f"{excess.describe(config.currency)} The deposits that it credited are not paid out."
            yield _cap_problem(excess.device, text)
    for excess in receipts_above_cap(views):
        if excess.device.serial not in held and excess.device.serial not in views.trust.revocations:
            yield _cap_problem(excess.device, excess.describe(config.currency))


def excess_completion_problems(views: DeviceViews) -> Iterator[Problem]:
    """Warn about kept top-ups beyond a till's caps. Completing them writes no tap that the other alarms would count."""
    if (config := views.venue.document()) is None:
        return
    totals = defaultdict[tuple[int | None, int], TillTotals](TillTotals)
    for body, *_position in views.cards.adjustments(Reason.MISSING_TAPS):
        if body.number == BY_TILL:
            totals[body.serial, body.night] += tap_totals(Operation.TOP_UP, body.top_ups_minor)
    excessive = {serial for (serial, _night), signed in totals.items() if signed.over(config.caps)}
    for till in views.devices.all():
        if till.serial in excessive and till.serial not in views.trust.revocations:
            text = f"{till.name} has kept interrupted top-ups beyond its caps, and they were credited."
            remedy = advise("Count its cash drawer. If it is missing, ", at_office(Revoke(till.fingerprint)))
            yield Problem("excess_kept_top_ups", Severity.WARNING, till.name, text, remedy, serial=str(till.serial))


def _cap_problem(device: DeviceCertificate, text: str) -> Problem:
    revoke = at_office(Revoke(device.fingerprint))
    remedy = advise("Count its cups. If they are there, ", ChangeLimits(), ". Otherwise ", revoke)
    return Problem("excess_returns", Severity.WARNING, device.name, text, remedy, serial=str(device.serial))


def unsold_return_problems(
    views: DeviceViews, night: int, wording: Wording, unsynced: Sequence[str]
) -> Iterator[Problem]:
    """Warn if more cups had come back by this night than the event had sold. `unsynced` may have further sales."""
    config = views.venue.document()
    unsold_minor = unsold_returns_minor(views, night)
    # A small excess is routine while cups travel faster than their receipts.
    if config is None or unsold_minor <= len(unsynced) * config.per_tap_cap_minor:
        return
    text = f"More cups came back than the receipts show as sold: {wording.money(unsold_minor)} in deposits. "
    remedy = "Check again once every register has synced."
    if unsynced:
        text += f"Sales may be missing from {format_list(unsynced, _BARS_NAMED_MAX)}."
    else:
        text += f"Returns exceed sales at {_list_excesses(views, night, wording)}. Expect that only at a return desk."
        remedy = advise(
            "Count their cups. Charge a trader for missing ones with a correction to the deposits. "
            "If an excess remains, ",
            AcceptReturns(),
        )
    yield Problem("unsold_returns", Severity.WARNING, "Deposit returns", text, remedy, unsold_minor)


def _list_excesses(views: DeviceViews, night: int, wording: Wording) -> str:
    """Only a count shows whose cups are missing. Traders are paid for returns, so their bars come first."""
    serials = {serial for record in views.assignments.trusted() if record.trader for serial in record.serials}
    registers = {device.name for device in views.devices.all() if device.serial in serials}
    excess = +excess_by_bar(views, night)
    of_traders = {bar for bar in excess if bar in registers or bar_serial(bar) in serials}
    bars = sorted(excess, key=lambda bar: (bar not in of_traders, -excess[bar], bar))
    return format_list([f"{bar} ({wording.money(excess[bar])})" for bar in bars], _BARS_NAMED_MAX)
