"""The night report's warnings about deposit returns."""

from __future__ import annotations

from collections.abc import Iterator

from mesh.core.certificate import DeviceCertificate
from mesh.payments.remedies import AcceptReturns, ChangeLimits, Revoke, advise
from mesh.payments.views.deposit_returns import excess_by_bar, receipts_above_cap, unsold_returns_minor
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.remedies import at_office
from mesh.payments.views.night.report import Problem, Severity
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.wristbands.caps import TillCap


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
        if excess.device.serial not in held:
            yield _cap_problem(excess.device, excess.describe(config.currency))


def _cap_problem(device: DeviceCertificate, text: str) -> Problem:
    revoke = at_office(Revoke(device.fingerprint))
    remedy = advise("Count its cups. If they are there, ", ChangeLimits(), ". Otherwise ", revoke)
    return Problem("excess_returns", Severity.WARNING, device.name, text, remedy, serial=str(device.serial))


def unsold_return_problems(views: DeviceViews, night: int, wording: Wording) -> Iterator[Problem]:
    """Warn if more cups had come back by this night than the event had sold."""
    if unsold_minor := unsold_returns_minor(views, night):
        money = wording.currency.format
        excess = excess_by_bar(views, night)
        bar = max(sorted(excess), key=excess.__getitem__)
        text = (
            f"More cups came back than the receipts show as sold: {money(unsold_minor)} in deposits. "
            f"{bar} has the largest excess, {money(excess[bar])}."
        )
        remedy = advise("Count the cups, and charge a trader for any that it invented. Then ", AcceptReturns())
        yield Problem("unsold_returns", Severity.WARNING, bar, text, remedy, unsold_minor)
