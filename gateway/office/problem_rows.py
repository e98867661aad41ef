"""The problems on the Overview, each with one button. The silent registers of a zone that is cut off share a row."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final
from urllib.parse import urlencode

from gateway.office.buttons import Link, first_link, page_text
from gateway.office.roles import User
from gateway.office.zone_rows import Route, ZoneRow
from mesh.dashboard.page import emphasise, group_problems
from mesh.dashboard.text import clock, name_list, natural_order
from mesh.payments.remedies import remedies_in
from mesh.payments.views.night.presence_problems import GATEWAY_CODES
from mesh.payments.views.night.report import NightReport, Problem, Severity
from mesh.values import replace
from mesh.web.markup import Markup, render, tag

BACKUP: Final = "backup"
_ZONE: Final = "zone_needs_courier"
_OPEN_CASE: Final = "open_case"
_UNFOLDED_ROWS: Final = 3


@dataclass(frozen=True, slots=True)
class ProblemRow:
    problem: Problem
    title: Markup
    advice: str
    link: Link | None
    needs_organiser: bool
    """True if the remedy has a button that this user's role lacks."""
    folded: Sequence[ProblemRow] = ()
    """A zone's silent registers, or more problems of the same kind."""

    @property
    def count(self) -> int:
        """The number of problems that it stands for. A zone is one."""
        return 1 if self.is_zone else 1 + len(self.folded)

    @property
    def folded_subjects(self) -> str:
        return name_list(sorted((row.problem.subject for row in self.folded), key=natural_order))

    @property
    def is_blocking(self) -> bool:
        return self.problem.severity is Severity.BLOCKING

    @property
    def is_zone(self) -> bool:
        return self.problem.code == _ZONE

    @property
    def is_case(self) -> bool:
        return self.problem.code == _OPEN_CASE


def count_unfolded(rows: Sequence[ProblemRow]) -> int:
    """Return how many rows the page shows at first. Further warnings would push the zones out of sight."""
    if len(rows) <= _UNFOLDED_ROWS + 1:
        return len(rows)
    kept = (position for position, row in enumerate(rows, 1) if row.is_blocking or row.problem.code == BACKUP)
    return max([_UNFOLDED_ROWS, *kept])


class ProblemRows:
    """Presents the problems of one report to one user."""

    def __init__(self, report: NightReport, zones: Sequence[ZoneRow], user: User) -> None:
        self._report, self._zones, self._user = report, zones, user
        self._device_names = {device.name for device in report.devices} | {gateway.name for gateway in report.gateways}

    def arrange(self, problems: Sequence[Problem]) -> list[ProblemRow]:
        """Return the rows in the order of `problems`. If there are many, those of one kind share a row."""
        by_zone = self._group_by_zone(problems)
        zone_of = {problem: summary for summary, silent in by_zone.items() for problem in silent}
        merged = list(dict.fromkeys(zone_of.get(problem, problem) for problem in problems))
        blocking = [position for position, one in enumerate(merged, 1) if one.severity is Severity.BLOCKING]
        first_warning = max(blocking, default=0)
        merged[first_warning:first_warning] = [summary for summary, silent in by_zone.items() if not silent]

        def describe(problem: Problem) -> ProblemRow:
            return replace(self.describe(problem), folded=list(map(self.describe, by_zone.get(problem, ()))))

        rows: list[ProblemRow] = []
        for first, *rest in group_problems(merged):
            if first in by_zone:  # A zone's fold has its registers, so zones are never folded under one another.
                rows += map(describe, (first, *rest))
            else:
                rows.append(replace(self.describe(first), folded=list(map(self.describe, rest))))
        return rows

    def describe(self, problem: Problem) -> ProblemRow:
        text, advice = page_text(problem.text, self._user), page_text(problem.remedy, self._user)
        if problem.code == _OPEN_CASE:
            title, advice = tag("b", "A case needs a decision"), text
        elif problem.code in GATEWAY_CODES:
            title, advice = self._describe_gateway(problem, advice)
        elif problem.code in {_ZONE, BACKUP}:
            title = tag("b", text)
        else:
            title = Markup(render(emphasise(problem.subject, text)))
        if not remedies_in(problem.remedy):
            return ProblemRow(problem, title, advice, self._link_to_subject(problem), needs_organiser=False)
        link = first_link(problem.remedy, self._user)
        return ProblemRow(problem, title, advice, link, needs_organiser=link is None)

    def _describe_gateway(self, problem: Problem, advice: str) -> tuple[Markup, str]:
        """Return a headline, and the advice with the time at which the failure began."""
        gateways = [gateway for gateway in self._report.gateways if gateway.name == problem.subject]
        if problem.code == "uplink_down":
            state, times_ms = "cannot upload to the ledger", [gateway.uplink_down_since_ms for gateway in gateways]
            advice = f"Sales stay queued. {advice}"
        else:
            times_ms = [gateway.presence.heard_ms for gateway in gateways]
            state = "is silent" if any(times_ms) else "has made no contact yet"
        if since_ms := max(filter(None, times_ms), default=None):
            advice = f"Since {clock(self._report, since_ms)}. {advice}"
        return tag("b", f"{problem.subject} {state}"), advice

    def _link_to_subject(self, problem: Problem) -> Link | None:
        """A remedy that someone carries out on the site has no form, so lead to the place that it concerns."""
        is_zone = any(zone.name == problem.subject for zone in self._zones)
        if problem.subject in self._device_names and problem.code != _ZONE:
            return Link("Show device", f"/devices?{urlencode({'search': problem.subject})}")
        return Link("Show zone", f"/devices?{urlencode({'zone': problem.subject})}") if is_zone else None

    def _group_by_zone(self, problems: Sequence[Problem]) -> Mapping[Problem, list[Problem]]:
        """Return a summary for each zone that needs a courier, with its silent registers' problems.

        A problem that offers a write-off keeps its own row. A zone whose need such rows explain gets no summary.
        """
        silent = {one.serial: one for one in problems if one.code == "silent" and not remedies_in(one.remedy)}
        groups = {}
        for row in self._zones:
            serials = [device.serial for device in row.zone.devices] if row.route is Route.CUT_OFF else []
            own = [silent[serial] for serial in serials if serial in silent]
            if row.needs_courier and (own or not self._is_explained(row)):
                groups[self._summarise(row)] = own
        return groups

    def _is_explained(self, row: ZoneRow) -> bool:
        problems = self._report.problems
        if row.route is Route.COURIER:
            return any((one.code, one.subject) == ("undelivered", row.name) for one in problems)
        serials = {device.serial for device in row.zone.devices}
        return any(one.serial in serials and one.severity is Severity.BLOCKING for one in problems)

    def _summarise(self, row: ZoneRow) -> Problem:
        if row.route is Route.COURIER:
            advice = "It lacks an urgent update. Send a courier there and back."
            return Problem(_ZONE, Severity.WARNING, row.name, f"{row.name} needs a courier", advice)
        if row.heard_ms is None:
            effect = "It has made no contact yet."
        else:
            effect = f"Its payments since {clock(self._report, row.heard_ms)} are unknown."
        step = "Check its power, or send a courier."
        if row.courier_due_ms is not None:
            step = f"Send a courier: one was due by {clock(self._report, row.courier_due_ms)}."
        return Problem(_ZONE, Severity.BLOCKING, row.name, f"{row.name} is cut off", f"{effect} {step}")
