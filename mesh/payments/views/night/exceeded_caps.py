"""The night report's warnings about exceeded caps."""

from __future__ import annotations

from collections.abc import Iterator

from mesh.payments.remedies import ChangeLimits, Revoke, advise
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.remedies import at_office
from mesh.payments.views.night.report import Problem, Severity
from mesh.payments.views.wristbands.caps import TillCap


def exceeded_cap_problems(views: DeviceViews) -> Iterator[Problem]:
    """Warn about a reader that has returned more deposits than it may, which holds back payouts."""
    if (config := views.venue.document()) is None:
        return
    for excess in views.cash.beyond(config.caps, config.limits.period):
        if excess.cap is TillCap.BAR_RETURNS and excess.device.serial not in views.trust.revocations:
            text = f"{excess.describe(config.currency)} The wristbands that it credited are not paid out."
            accept, revoke = ChangeLimits(), at_office(Revoke(excess.device.fingerprint))
            remedy = advise("Count its cups. If they are there, ", accept, ". Otherwise ", revoke)
            yield Problem(
                "excess_returns", Severity.WARNING, excess.device.name, text, remedy, serial=str(excess.device.serial)
            )
