"""The problems of gateways, clocks, cloned devices and the observer itself.

None of them makes a night incomplete by itself: that depends only on which entries have arrived.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from mesh.core.kinds import SELLING, Role
from mesh.views.night.holdings import Holdings
from mesh.views.night.presence import LiveStatus, PresenceSection
from mesh.views.night.report import Gateway, Problem, Severity
from mesh.views.night.wording import Wording

_NAMES_MAX: Final = 3


def presence_problems(
    holdings: Holdings, section: PresenceSection, live: LiveStatus | None, wording: Wording, *, is_complete: bool
) -> list[Problem]:
    """Return the problems of a night. Once it `is_complete`, devices may be switched off."""
    problems = list(_clones(holdings))
    if not is_complete:
        observer = _observer_problem(holdings, section, live, wording)
        problems += [*filter(None, [observer]), *_gateway_problems(holdings, section.gateways, wording)]
        problems += _clock_problems(section.wrong_clocks)
    return problems


def _gateway_problems(holdings: Holdings, gateways: Sequence[Gateway], wording: Wording) -> Iterator[Problem]:
    """A gateway's failure blocks the night unless another device may still be forwarding."""
    has_uplink = any(gateway.presence.is_active and gateway.uplink_up is not False for gateway in gateways)
    severity = Severity.WARNING if has_uplink else Severity.BLOCKING
    bars = (device.serial for device in holdings.views.devices.all() if device.roles & SELLING)
    reported_elsewhere = {holdings.certificate.serial, *bars}
    for gateway in gateways:
        name, heard_ms, since_ms = gateway.name, gateway.presence.heard_ms, gateway.uplink_down_since_ms
        if gateway.presence.is_active and gateway.uplink_up is False:
            since = "" if since_ms is None else f" since {wording.clock(since_ms)}"
            text = f"{name} has not reached the settlement service{since}. Sales are kept until it does."
            remedy = f"Check the internet connection of {name}, and that the settlement service is running."
            yield Problem("uplink_down", severity, name, text, remedy)
        elif not gateway.presence.is_active and int(gateway.serial) not in reported_elsewhere:
            state = "has never been heard" if heard_ms is None else f"is silent since {wording.clock(heard_ms)}"
            remedy = f"Check the power and the network of {name}, and that its program is running."
            yield Problem("gateway_silent", severity, name, f"The gateway {name} {state}.", remedy)


def _observer_problem(
    holdings: Holdings, section: PresenceSection, live: LiveStatus | None, wording: Wording
) -> Problem | None:
    own = holdings.certificate
    on_site = (device for device in holdings.views.devices.all() if device.roles - {Role.MANAGER, Role.SETTLEMENT})
    if Role.SETTLEMENT in own.roles or all(device.serial == own.serial for device in on_site):
        return None
    news = "no news of the others"
    if section.newest_ms is not None:
        news += f" since {wording.clock(section.newest_ms)}"
    if live is None:
        code, text = "observer_stopped", f"{own.name} is not running, so this report has {news}."
        remedy = "Start its program, or ask on a gateway."
    elif not live["peers"]:
        code, text = "observer_cut_off", f"{own.name} is linked to no device, so this report has {news}."
        remedy = "Check its network, or ask on a gateway. The others may be working."
    elif catch_up := live.get("catch_up"):
        code, text = "observer_behind", f"{own.name} is catching up ({catch_up['percent']}%), so this report is old."
        remedy = "Wait until it has caught up."
    else:
        return None
    return Problem(code, Severity.WARNING, own.name, text, remedy)


def _clones(holdings: Holdings) -> Iterator[Problem]:
    views = holdings.views
    for bar in views.open_bars.open_bars(views.devices.all(), set(views.trust.revocations.serials())):
        if bar.runs_twice:
            text = f"Two machines have run as {bar.device.name} at the same time."
            remedy = "Stop the copy, keep both directories, and let both sync and close."
            yield Problem("runs_twice", Severity.WARNING, bar.device.name, text, remedy)


def _clock_problems(names: Sequence[str]) -> Iterator[Problem]:
    if names:
        listed = ", ".join(names[:_NAMES_MAX]) + (f" and {len(names) - _NAMES_MAX} more" if names[_NAMES_MAX:] else "")
        text = f"The time on {listed} differs from that of the other devices. No money is affected."
        subject = names[0] if len(names) == 1 else f"{len(names)} devices"
        yield Problem(
            "wrong_clock", Severity.WARNING, subject, text, "Compare the clocks, and set those that are wrong."
        )
