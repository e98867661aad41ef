"""Assemble the night report from its sections."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from mesh.core.currency import Currency
from mesh.entries.night_mark import SignOffType
from mesh.views.night.backlogs import backlogs_section
from mesh.views.night.bars import BarDescription, unsettled_problems
from mesh.views.night.card_refunds import card_refund_problems
from mesh.views.night.cases import cases_section
from mesh.views.night.completeness import measure_nights
from mesh.views.night.faults import LocalState, fault_problems
from mesh.views.night.holdings import Holdings
from mesh.views.night.inferred import inferred_nights
from mesh.views.night.money import money_section
from mesh.views.night.nights import current_night, find_nights
from mesh.views.night.presence import presence_section
from mesh.views.night.presence_problems import STALE_CODES, presence_problems
from mesh.views.night.reissue_overrides import reissue_override_problems
from mesh.views.night.remedies import Remedies
from mesh.views.night.report import (
    DeviceState,
    EarlierNight,
    NightReport,
    Observer,
    Problem,
    ScopeKind,
    Severity,
)
from mesh.views.night.scope import NightChoice, scope_kind, select_night
from mesh.views.night.verdict import Verdict
from mesh.views.night.wording import Wording

_NO_CURRENCY: Final = Currency("XXX", 2)


def night_report(
    holdings: Holdings,
    now_ms: int,
    live: Mapping[str, Any] | None = None,
    night: NightChoice | None = None,
    *,
    local: LocalState | None = None,
    night_only: bool = False,
) -> NightReport:
    """Report on a night, by default the current one. `live` is the status of the holder's running program.

    The sales and top-ups are those of the whole event, unless `night_only` is set.
    """
    views = holdings.views
    config = views.venue.document()
    wording = Wording(_NO_CURRENCY if config is None else config.currency, now_ms)
    presence = presence_section(holdings, now_ms, live)
    active = {serial for serial, evidence in presence.devices.items() if evidence.is_active}
    nights = inferred_nights(views, active) if views.closes.is_inferred else find_nights(views)
    number = (current_night(nights) if night is None else select_night(nights, night)).number
    remedies = _remedies(holdings, local)
    cases, case_problems = cases_section(holdings, wording, remedies)
    money = money_section(holdings, nights, number, cases, wording, night_only=night_only)
    measured = measure_nights(holdings, nights, active, money.doubted)
    verdict = Verdict(measured[number - 1], measured[: number - 1], measured[number:] if night is None else ())
    described = [
        BarDescription(number, one, presence.devices[serial], money.devices[serial], wording, remedies)
        for one in verdict.progress.devices
        for serial in [one.part.device.serial]
    ]
    bars = tuple(bar.row() for bar in described)
    backlogs, backlog_problems = backlogs_section(holdings, presence.devices)
    is_complete, by_courier = verdict.is_complete, sum(bar.awaits_courier for bar in described)
    # Guests walk faster than couriers, so wristbands routinely show taps whose entries have not arrived.
    is_routine_gap = 0 < by_courier == sum(bar.state is DeviceState.SILENT for bar in bars)
    problems = [
        *case_problems,
        *presence_problems(holdings, presence, live, wording, is_complete=is_complete),
        *fault_problems(holdings, presence, live, local or LocalState(), wording),
        *filter(None, (bar.problem() for bar in described)),
        *unsettled_problems(bars),
        *(problem for problem in money.problems if not (is_routine_gap and problem.code == "missing_taps")),
        *card_refund_problems(views, wording),
        *reissue_override_problems(holdings, nights, number, wording),
        *backlog_problems,
        *verdict.problems(wording, remedies),
    ]
    return NightReport(
        venue="" if config is None else config.name,
        currency=wording.currency.code,
        exponent=wording.currency.exponent,
        night=number,
        is_complete=is_complete,
        verdict=verdict.headline(by_courier),
        unix_ms=now_ms,
        observer=Observer(
            holdings.certificate.name,
            str(holdings.certificate.serial),
            live is not None,
            presence.newest_ms,
            is_stale=any(problem.code in STALE_CODES for problem in problems),
        ),
        earlier_nights=tuple(EarlierNight(one.night.number, one.is_complete) for one in verdict.earlier),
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
        scope=scope_kind(nights[number - 1]) if night_only else ScopeKind.EVENT,
        nights=money.nights,
    )


def _remedies(holdings: Holdings, local: LocalState | None) -> Remedies:
    views = holdings.views
    retired = (entry.body.serial for entry in views.closes.sign_offs() if entry.body.type is SignOffType.RETIRED)
    former = {*retired, *views.trust.revocations.serials()}
    return Remedies(views.devices.all(), former, holdings.certificate.name, "" if local is None else local.directory)


def _worst_first(problem: Problem) -> tuple[bool, int, str]:
    return problem.severity is not Severity.BLOCKING, -abs(problem.amount_minor or 0), problem.subject
