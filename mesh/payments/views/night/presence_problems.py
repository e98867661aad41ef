"""The problems of gateways, clocks, cloned devices and the observer itself.

None of them makes a night incomplete by itself: that depends only on which entries have arrived.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Role
from mesh.core.text import format_list
from mesh.payments.remedies import advise, option
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.metered_site import find_unknown_registers
from mesh.payments.views.night.presence import LiveStatus, PresenceSection, has_working_uplink
from mesh.payments.views.night.remedies import about_observer
from mesh.payments.views.night.report import Gateway, Presence, Problem, Severity
from mesh.payments.views.night.wording import Wording

RECENT_MS: Final = 15 * 60_000
"""Bars are switched off after they close, so a complete night is stale only after this time without contact."""
STALE_CODES: Final = frozenset(
    {"observer_stopped", "observer_cut_off", "observer_behind", "observer_metered", "no_recent_contact"}
)
"""The problems that mean that the report may be out of date."""
GATEWAY_CODES: Final = frozenset({"gateway_silent", "uplink_down"})
_NAMES_MAX: Final = 3


def presence_problems(
    holdings: Holdings, section: PresenceSection, live: LiveStatus | None, wording: Wording, *, is_complete: bool
) -> list[Problem]:
    """Return the problems of a night. Once it `is_complete`, they are all warnings."""
    staleness = _observer_problem(holdings, section, live, wording, is_complete=is_complete)
    if staleness is None and is_complete:
        staleness = _no_recent_contact(holdings, section, wording)
    gateways = [gateway for gateway in section.gateways if not gateway.presence.is_unknown]
    return [
        *_clones(holdings),
        *_metered_problems(holdings, section),
        *([] if staleness is None else [staleness]),
        *_gateway_problems(holdings, gateways, wording, is_complete=is_complete),
        *(() if is_complete else _clock_problems(section.wrong_clocks)),
    ]


def _gateway_problems(
    holdings: Holdings, gateways: Sequence[Gateway], wording: Wording, *, is_complete: bool
) -> Iterator[Problem]:
    """A gateway's failure blocks an incomplete night unless another device may still be forwarding."""
    has_uplink = any(gateway.presence.is_running and gateway.uplink_up is not False for gateway in gateways)
    severity = Severity.WARNING if has_uplink or is_complete else Severity.BLOCKING
    bars = {device.serial for device in holdings.views.devices.all() if device.roles & SELLING}
    reported_elsewhere = {holdings.certificate.serial, *bars}
    is_packed_up = is_complete and holdings.views.closes.last_night() is not None
    failing = [gateway for gateway in gateways if gateway.presence.is_running and gateway.uplink_up is False]
    # In an outage every bar tries. The first of each zone stands for the others.
    first = {gateway.presence.zone: gateway for gateway in reversed(failing)}
    for gateway in gateways:
        name, heard_ms, since_ms = gateway.name, gateway.presence.heard_ms, gateway.uplink_down_since_ms
        if gateway in failing and (int(gateway.serial) not in bars or gateway is first[gateway.presence.zone]):
            since = "" if since_ms is None else f" since {wording.clock(since_ms)}"
            text = f"{name} has been unable to upload to the settlement service{since}. Sales stay queued."
            remedy = f"Check the internet connection of {name}, and that the settlement service is running."
            yield Problem("uplink_down", severity, name, text, remedy, occurrence=_minute(since_ms))
        elif not (gateway.presence.is_running or is_packed_up) and int(gateway.serial) not in reported_elsewhere:
            state = (
                "has made no contact yet" if heard_ms is None else f"has been silent since {wording.clock(heard_ms)}"
            )
            remedy = f"Check the power and the network of {name}, and that its program is running."
            text = f"The gateway {name} {state}."
            yield Problem("gateway_silent", severity, name, text, remedy, occurrence=_minute(heard_ms))


def _minute(time_ms: int | None) -> str:
    """Identify an outage by its start, whose estimate varies slightly between reports."""
    return "" if time_ms is None else str(time_ms // 60_000)


def _metered_problems(holdings: Holdings, section: PresenceSection) -> Iterator[Problem]:
    if registers := find_unknown_registers(holdings.views, section.unknown):
        name, listed = holdings.certificate.name, format_list([device.name for device in registers], _NAMES_MAX)
        text = f"{name} is at a metered site, so the state and the sales of {listed} are unknown here."
        remedy = "For other sites and for the whole night, get this report from the ledger or the office."
        yield Problem("observer_metered", Severity.WARNING, name, text, remedy)


def _observer_problem(
    holdings: Holdings, section: PresenceSection, live: LiveStatus | None, wording: Wording, *, is_complete: bool
) -> Problem | None:
    own = holdings.certificate
    on_site = (device for device in section.in_use if device.roles - {Role.MANAGER, Role.SETTLEMENT})
    others = [section.devices[device.serial] for device in on_site if device.serial != own.serial]
    if not others and not (live is None and section.unknown):
        return None
    last_ms = _last_contact_ms(others, wording)
    effect = "so this report may be out of date."
    if last_ms is not None:
        effect += f" Last contact with another device: {wording.clock(last_ms)}."
    if live is None:
        # An office that serves pages is running, but closes its manager for each change.
        code, text = "observer_stopped", advise(option(f"{own.name} is not running", "Sync is paused"), ", ", effect)
        program = "the office" if own.roles == {Role.MANAGER} else "it"
        remedy = option(f"Start {program}, or get this report from a running gateway.", "It resumes by itself.")
    elif _is_cut_off(own, live, others) and not (is_complete and _was_just_connected(live, last_ms, wording)):
        code, text = "observer_cut_off", about_observer(own, f"{own.name} is not connected to any device, {effect}")
        remedy = "Check its network, or get this report from another device. The bars may still be selling."
    elif catch_up := live.get("catch_up"):
        code = "observer_behind"
        text = about_observer(own, f"{own.name} is syncing ({catch_up['percent']}%), so this report is not current.")
        remedy = "Wait until it is up to date."
    else:
        return None
    return Problem(code, Severity.WARNING, own.name, text, remedy)


def _is_cut_off(own: DeviceCertificate, live: LiveStatus, others: Sequence[Presence]) -> bool:
    hears_others = any(other.is_active for other in others)
    if Role.SETTLEMENT in own.roles:
        return not hears_others
    if hears_others and has_working_uplink(live):
        return False
    is_served = live.get("has_had_contact", True) and any(other.awaits_courier for other in others)
    return not live["peers"] and (Role.MANAGER in own.roles or not is_served)  # No courier visits an office.


def _was_just_connected(live: LiveStatus, last_ms: int | None, wording: Wording) -> bool:
    """A board without a battery resumes at the time at which it was switched off, so its clock alone cannot tell."""
    return live.get("has_had_contact", True) and last_ms is not None and wording.now_ms - last_ms <= RECENT_MS


def _no_recent_contact(holdings: Holdings, section: PresenceSection, wording: Wording) -> Problem | None:
    """The observer may be connected to a gateway or the ledger, and still be cut off from every bar."""
    own = holdings.certificate
    bars = [section.devices[one.serial] for one in section.in_use if one.roles & SELLING and one.serial != own.serial]
    last_ms = _last_contact_ms(bars, wording)
    if last_ms is None or wording.now_ms - last_ms <= RECENT_MS or any(bar.is_running for bar in bars):
        return None
    text = f"No update from any bar since {wording.clock(last_ms)}. Any later sales are not shown."
    remedy = "If the bars are open again, check their network. Otherwise there is nothing to do."
    return Problem("no_recent_contact", Severity.WARNING, own.name, text, remedy)


def _last_contact_ms(devices: Iterable[Presence], wording: Wording) -> int | None:
    times = (device.heard_ms for device in devices)
    return max((time_ms for time_ms in times if time_ms is not None and time_ms <= wording.now_ms), default=None)


def _clones(holdings: Holdings) -> Iterator[Problem]:
    views = holdings.views
    for bar in views.open_bars.open_bars(views.devices.all(), set(views.trust.revocations.serials())):
        if bar.runs_twice:
            text = f"Two machines have run as {bar.device.name} at the same time."
            remedy = "Stop the copy, keep both directories, and let both sync and close."
            yield Problem("runs_twice", Severity.WARNING, bar.device.name, text, remedy, serial=str(bar.device.serial))


def _clock_problems(names: Sequence[str]) -> Iterator[Problem]:
    if names:
        listed = format_list(names, _NAMES_MAX)
        text = f"The clock on {listed} differs from those of the other devices. No money is affected."
        subject = names[0] if len(names) == 1 else f"{len(names)} devices"
        remedy = "Compare the clocks, and set those that are wrong."
        yield Problem("wrong_clock", Severity.WARNING, subject, text, remedy, occurrence=" ".join(sorted(names)))
