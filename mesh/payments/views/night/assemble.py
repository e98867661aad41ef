"""Assemble the night report from its sections."""

from collections.abc import Mapping
from functools import cache
from typing import Any, Final

from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.formats.currency import Currency
from mesh.payments.views.night.backend_problems import backend_problems
from mesh.payments.views.night.backends import BackendsSection
from mesh.payments.views.night.backlogs import backlogs_section, stops_section
from mesh.payments.views.night.bars import BarDescription, retired_ledger_problems, unsettled_problems
from mesh.payments.views.night.card_refunds import card_refund_problems
from mesh.payments.views.night.completeness import mark_unknown, measure_nights
from mesh.payments.views.night.exceeded_caps import (
    exceeded_cap_problems,
    excess_completion_problems,
    unsold_return_problems,
)
from mesh.payments.views.night.faults import LocalState, fault_problems
from mesh.payments.views.night.giveaways import giveaways_section
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.inferred import inferred_nights
from mesh.payments.views.night.list_conflicts import list_conflict_problems
from mesh.payments.views.night.metered_site import find_unknown_registers
from mesh.payments.views.night.money import EventMoney
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.night.overrides import override_problems
from mesh.payments.views.night.phase import NightTiming
from mesh.payments.views.night.presence import presence_section
from mesh.payments.views.night.presence_problems import STALE_CODES, presence_problems
from mesh.payments.views.night.releases import release_problems
from mesh.payments.views.night.remedies import Remedies
from mesh.payments.views.night.report import BY_COURIER, EarlierNight, NightReport, Observer, Problem, Severity
from mesh.payments.views.night.scope import NightChoice, scope_kind, select_night
from mesh.payments.views.night.terms import DeviceState, ScopeKind
from mesh.payments.views.night.undecided import find_undecided
from mesh.payments.views.night.verdict import Verdict
from mesh.payments.views.night.wording import Wording
from mesh.progress import show_step

_NO_CURRENCY: Final = Currency("XXX", 2)


def night_report(
    holdings: Holdings,
    now_ms: int,
    live: Mapping[str, Any] | None = None,
    night: NightChoice | None = None,
    *,
    local: LocalState | None = None,
    night_only: bool = False,
    closing: bool = False,
) -> NightReport:
    """Report on a night, by default the current one. `live` is the status of the holder's running program.

    The sales and top-ups are those of the whole event, unless `night_only` is set. `closing` says that the user
    wants to finish the night, and needs the remedies for that even if no bar has closed.
    """
    return NightReporter(holdings, now_ms, live, local).report(night, night_only=night_only, closing=closing)


class NightReporter:
    """Does the slow work that all nights share once, so that the report of each is quick. See :func:`night_report`."""

    @show_step("Preparing the report")
    def __init__(
        self, holdings: Holdings, now_ms: int, live: Mapping[str, Any] | None, local: LocalState | None
    ) -> None:
        self._holdings, self._live, self._local = holdings, live, local or LocalState()
        views = holdings.views
        config = views.venue.document()
        self._venue = "" if config is None else config.name
        self._wording = Wording(_NO_CURRENCY if config is None else config.currency, now_ms)
        self._presence = presence_section(holdings, now_ms, live, is_metered=self._local.is_metered)
        unknown = self._presence.unknown
        self._active = {serial for serial, evidence in self._presence.devices.items() if evidence.is_active}
        is_numbered = views.archive_format.has_numbered_nights
        self._nights = find_nights(views) if is_numbered else inferred_nights(views, self._active)
        self._remedies = _remedies(holdings, local)
        self.undecided, self._cases = find_undecided(holdings, self._wording, self._remedies)
        unknown_registers = {device.serial for device in find_unknown_registers(views, unknown)}
        self.money = EventMoney(holdings, self._nights, self._cases, self._wording, unknown_registers)
        self._backends = BackendsSection(holdings, self._presence, now_ms)
        nights = self._nights
        self._giveaways_of = cache(lambda number: giveaways_section(holdings, nights[number - 1]))
        self._backlogs, self._backlog_problems = backlogs_section(holdings, self._presence.devices)
        self._stops = tuple(stops_section(views, self._presence.network, unknown))

    @property
    def clock_offsets_ms(self) -> Mapping[int, int]:
        """How far each device's clock is ahead of the observer's, by serial."""
        return self._presence.clock_offsets_ms

    def report(
        self, night: NightChoice | None = None, *, night_only: bool = False, closing: bool = False
    ) -> NightReport:
        holdings, nights, presence, wording = self._holdings, self._nights, self._presence, self._wording
        number = (current_night(nights) if night is None else select_night(nights, night)).number
        giveaways, large_giveaways = self._giveaways_of(number)
        money = self.money.section(number, night_only=night_only)
        measured = measure_nights(holdings, nights, self._active, money.doubted)
        measured = [mark_unknown(progress, presence.unknown) for progress in measured]
        progress = measured[number - 1]
        is_over = number < len(nights) or progress.night.is_ended or holdings.views.closes.last_night() is not None
        timing = NightTiming(holdings, progress, presence, wording.now_ms, closing=closing or is_over)
        verdict = Verdict(progress, timing, measured[: number - 1], measured[number:] if night is None else ())
        described = [
            BarDescription(number, one, timing, money.devices[one.part.device.serial], wording, self._remedies)
            for one in progress.devices
        ]
        bars = tuple(bar.row() for bar in described)
        is_complete, states = verdict.is_complete, {bar.shown_state for bar in bars}
        # Guests walk faster than couriers, so wristbands routinely show taps whose entries have not arrived.
        is_routine_gap = BY_COURIER in states and DeviceState.SILENT not in states
        lacks_other_sites = DeviceState.UNKNOWN in states  # They may have sold the cups that come back here.
        unsynced = [
            bar.name for bar in bars if not bar.is_complete and (bar.has_unknown_payments or bar.missing_entries)
        ]
        problems = [
            *self.undecided,
            *presence_problems(holdings, presence, self._live, wording, is_complete=is_complete),
            *fault_problems(holdings, presence, self._live, self._local, wording),
            *filter(None, (bar.problem() for bar in described)),
            *unsettled_problems(bar.row() for bar in described if not timing.is_settling(bar.progress)),
            *retired_ledger_problems(holdings.views, self._remedies),
            *(problem for problem in money.problems if not (is_routine_gap and problem.code == "missing_taps")),
            *card_refund_problems(holdings.views, wording),
            *override_problems(holdings, nights, number, wording),
            *backend_problems(self._backends.rows(()), wording, is_complete=is_complete),
            *release_problems(holdings, presence),
            *large_giveaways,
            *exceeded_cap_problems(holdings.views),
            *excess_completion_problems(holdings.views),
            *(() if lacks_other_sites else unsold_return_problems(holdings.views, number, wording, unsynced)),
            *list_conflict_problems(holdings.views),
            *self._backlog_problems,
            *verdict.problems(wording, self._remedies),
        ]
        return NightReport(
            venue=self._venue,
            currency=wording.currency.code,
            exponent=wording.currency.exponent,
            night=number,
            is_complete=is_complete,
            verdict=verdict.headline(),
            unix_ms=wording.now_ms,
            observer=Observer(
                holdings.certificate.name,
                str(holdings.certificate.serial),
                self._live is not None,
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
            cases=self._cases,
            latency=presence.latency,
            backlogs=self._backlogs,
            totals=money.totals,
            scope=scope_kind(nights[number - 1]) if night_only else ScopeKind.EVENT,
            nights=money.nights,
            adjusted=money.adjusted,
            giveaways=giveaways,
            stops=self._stops,
            backends=self._backends.rows(problems),
        )


def _remedies(holdings: Holdings, local: LocalState | None) -> Remedies:
    views = holdings.views
    retired = (entry.body.serial for entry in views.closes.sign_offs() if entry.body.type is SignOffType.RETIRED)
    former = {*retired, *views.trust.revocations.serials()}
    directory = "" if local is None else local.directory
    return Remedies(views.devices.all(), former, holdings.certificate.name, directory, views.closes.last_night())


def _worst_first(problem: Problem) -> tuple[bool, bool, int, str]:
    """A metered site leads, because it limits what the rest of the report covers."""
    is_metered = problem.code == "observer_metered"
    return not is_metered, problem.severity is not Severity.BLOCKING, -abs(problem.amount_minor or 0), problem.subject
