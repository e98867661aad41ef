"""The warning about a reader that has returned more deposits than it may, which holds back payouts."""

from __future__ import annotations

from collections.abc import Iterator

from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.remedies import at_office
from mesh.payments.views.night.report import Problem, Severity
from mesh.payments.views.wristbands.caps import TillCap
from mesh.remedies import ChangeLimits, Revoke, advise


def exceeded_cap_problems(views: DeviceViews) -> Iterator[Problem]:
    if (config := views.venue.document()) is None:
        return
    for one in views.cash.beyond(config.caps, config.limits.period):
        if one.cap is TillCap.BAR_RETURNS and one.device.serial not in views.trust.revocations:
            text = f"{one.describe(config.currency)} The wristbands that it credited are not paid out."
            accept, revoke = ChangeLimits(), at_office(Revoke(one.device.fingerprint))
            remedy = advise("Count its cups. If they are there, ", accept, ". Otherwise ", revoke)
            yield Problem(
                "excess_returns", Severity.WARNING, one.device.name, text, remedy, serial=str(one.device.serial)
            )
