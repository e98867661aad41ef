"""Assemble the night report from its sections."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from mesh.core.currency import Currency
from mesh.errors import LocalError
from mesh.views.night.backlogs import backlogs_section
from mesh.views.night.bars import describe_bar, unsettled_problems
from mesh.views.night.cases import cases_section
from mesh.views.night.completeness import NightProgress, measure_nights
from mesh.views.night.faults import LocalState, fault_problems
from mesh.views.night.holdings import Holdings
from mesh.views.night.money import money_section
from mesh.views.night.nights import current_night, find_nights
from mesh.views.night.presence import presence_section
from mesh.views.night.presence_problems import STALE_CODES, presence_problems
from mesh.views.night.report import (
    DeviceState,
    EarlierNight,
    NightReport,
    Observer,
    Problem,
    SellingDevice,
    Severity,
)
from mesh.views.night.wording import Wording

_NO_CURRENCY: Final = Currency("XXX", 2)


class NoSuchNight(LocalError):
    """The requested night has not begun."""


def night_report(
    holdings: Holdings,
    now_ms: int,
    live: Mapping[str, Any] | None = None,
    night: int | None = None,
    *,
    local: LocalState | None = None,
) -> NightReport:
    """Report on a night, by default the current one. `live` is the status of the holder's running program."""
    config = holdings.views.venue.document()
    wording = Wording(_NO_CURRENCY if config is None else config.currency, now_ms)
    presence = presence_section(holdings, now_ms, live)
    active = {serial for serial, evidence in presence.devices.items() if evidence.is_active}
    nights = find_nights(holdings.views, active)
    number = current_night(nights, active).number if night is None else night
    if not 1 <= number <= len(nights):
        raise NoSuchNight(f"night {number} has not begun: this device knows of nights 1 to {len(nights)}")
    *earlier, progress = measure_nights(holdings, nights[:number], active)
    cases, case_problems = cases_section(holdings, wording)
    money = money_section(holdings, nights, number, cases, wording)
    described = [
        describe_bar(device, presence.devices[serial := device.part.device.serial], money.devices[serial], wording)
        for device in progress.devices
    ]
    bars = tuple(bar for bar, _ in described)
    backlogs, backlog_problems = backlogs_section(holdings, presence.devices)
    is_complete = progress.is_complete and all(one.is_complete for one in earlier)
    problems = [
        *case_problems,
        *presence_problems(holdings, presence, live, wording, is_complete=is_complete),
        *fault_problems(holdings, presence, live, local or LocalState(), wording),
        *(problem for _, problem in described if problem is not None),
        *unsettled_problems(bars),
        *money.problems,
        *backlog_problems,
        *_night_problems(earlier, bars, number),
    ]
    return NightReport(
        venue="" if config is None else config.name,
        currency=wording.currency.code,
        exponent=wording.currency.exponent,
        night=number,
        is_complete=is_complete,
        verdict=_verdict(progress, earlier),
        unix_ms=now_ms,
        observer=Observer(
            holdings.certificate.name,
            str(holdings.certificate.serial),
            live is not None,
            presence.newest_ms,
            is_stale=any(problem.code in STALE_CODES for problem in problems),
        ),
        earlier_nights=tuple(EarlierNight(one.night.number, one.is_complete) for one in earlier),
        problems=tuple(sorted(problems, key=_worst_first)),
        devices=bars,
        gateways=presence.gateways,
        links=presence.links,
        couriers=presence.couriers,
        money=money.places,
        drawers=money.drawers,
        losses=money.losses,
        cases=cases,
        latency=presence.latency,
        backlogs=backlogs,
        totals=money.totals,
    )


def _verdict(progress: NightProgress, earlier: Sequence[NightProgress]) -> str:
    total, complete = len(progress.devices), sum(device.is_complete for device in progress.devices)
    if not total:
        return "No bar is known here"
    if complete < total:
        states = Counter(device.state for device in progress.devices)
        if states[DeviceState.CLOSED] or not states[DeviceState.ACTIVE]:
            number, predicate = complete, "in"
        elif states[DeviceState.SILENT]:
            number, predicate = states[DeviceState.SILENT], "silent"
        else:
            number, predicate = states[DeviceState.ACTIVE], "open"
        noun, verb = "bar" if total == 1 else "bars", "is" if 1 in {number, total} else "are"
        return f"{number} of {total} {noun} {verb} {predicate}"
    if not all(one.is_complete for one in earlier):
        return "An earlier night is incomplete"
    return f"Night {progress.night.number} is complete"


def _night_problems(earlier: Sequence[NightProgress], bars: Sequence[SellingDevice], number: int) -> Iterator[Problem]:
    if not bars:
        text = "This device knows of no reader or till."
        yield Problem("no_bars", Severity.BLOCKING, "", text, "Enrol them, and run 'tapmesh venue publish'.")
    for night in (one.night.number for one in earlier if not one.is_complete):
        text, remedy = f"Night {night} is still incomplete.", f"See 'tapmesh night --night {night}'."
        yield Problem("earlier_night", Severity.BLOCKING, f"night {night}", text, remedy)
    if later := [bar.name for bar in bars if bar.has_later_sales]:
        subject = later[0] if len(later) == 1 else f"{len(later)} bars"
        text = f"{subject} sold after closing. Those sales belong to night {number + 1}."
        yield Problem("later_sales", Severity.WARNING, subject, text, f"See 'tapmesh night --night {number + 1}'.")


def _worst_first(problem: Problem) -> tuple[bool, int, str]:
    return problem.severity is not Severity.BLOCKING, -abs(problem.amount_minor or 0), problem.subject
