"""The dashboard's content: the verdict, the money and the problems, followed by the other sections.

Elements that a viewer can open have an `id`, by which the browser keeps them open across updates.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from typing import Final, TypeAlias

from mesh.core.text import format_count
from mesh.dashboard import sections
from mesh.dashboard.text import amount, clock, name_list
from mesh.dashboard.zone_map import render_map
from mesh.dashboard.zones import count_states, group_by_zone
from mesh.views.night.faults import FAULT_CODES
from mesh.views.night.presence_problems import GATEWAY_CODES, STALE_CODES
from mesh.views.night.report import NightReport, Problem, Severity
from mesh.web.markup import Content, Markup, render, tag

Remedy: TypeAlias = Callable[[str], Content]

PROBLEM_ROWS_MAX: Final = 8
"""About one screen. Beyond that, problems of one kind are folded under the worst of them."""
GREEN_MS_MAX: Final = 12 * 3600 * 1000
"""This long after its last close, a complete night is no longer tonight."""
_NEVER_GREEN: Final = STALE_CODES | GATEWAY_CODES | FAULT_CODES
_SIGNS: Final = {
    "green": ("M50 2a48 48 0 1 0 .01 0z", "M28 52 44 68 73 35"),
    "amber": ("M50 4 99 94H1z", "M50 38v25M50 78v1"),
    "plain": ("M50 2a48 48 0 1 0 .01 0z", "M50 25v27l17 11"),
}


def render_page(report: NightReport, remedy: Remedy = str) -> str:
    """`remedy` renders the text of a remedy; the office adds its buttons there."""
    zones = group_by_zone(report)
    urgent = _problems(report, remedy), sections.cases(report), sections.backlogs(report)
    first = *urgent, sections.devices(report, zones, remedy), sections.losses(report)
    second = render_map(report, zones), sections.latency(report), sections.gateways(report), sections.couriers(report)
    main = tag("main", _money(report), tag("div.column", first, sections.drawers(report)), tag("div.column", second))
    return render([_verdict(report), main])


def headline(report: NightReport) -> str:
    return f"Last known: {report.verdict}" if report.observer.is_stale else report.verdict


def _light(report: NightReport) -> str:
    """Green means that tonight is complete, and that the devices may be switched off."""
    if not report.is_complete:
        return "amber" if report.problems else "plain"
    if any(problem.code in _NEVER_GREEN for problem in report.problems):
        return "amber"
    closed_ms = _last_close_ms(report)
    return "plain" if closed_ms is not None and report.unix_ms - closed_ms > GREEN_MS_MAX else "green"


def _last_close_ms(report: NightReport) -> int | None:
    return max((device.closed_ms for device in report.devices if device.closed_ms is not None), default=None)


def _verdict(report: NightReport) -> Markup:
    light = _light(report)
    shape, mark = _SIGNS[light]
    sign = tag("svg.sign", tag("path", stroke="none", d=shape), tag("path", fill="none", d=mark), viewBox="0 0 100 100")
    state = "complete" if report.is_complete else "provisional"
    observer = report.observer.name + ("" if report.observer.is_running else ", which is not running")
    place = f"{report.venue}, night {report.night}: {state}. Source: {observer}."
    summary = tag("p", tag("b", " ".join(_summary(report))), " ", tag("span", place))
    return tag("header.band", sign, tag("h1", headline(report)), summary, id="verdict", data_light=light)


def _summary(report: NightReport) -> Iterator[str]:
    if report.devices:
        yield f"{count_states(report.devices)}."
    if report.is_complete and (closed_ms := _last_close_ms(report)) is not None:
        yield f"Last close: {clock(report, closed_ms)}."
    if missing_minor := sum(device.money.missing_minor for device in report.devices):
        yield f"At least {report.currency} {amount(report, missing_minor)} is not synced."


def _money(report: NightReport) -> Markup:
    money = report.money
    pending = {
        "at bars only": money.at_bars_minor,
        "on phones": money.on_phones_minor,
        "at the gateway": money.at_gateway_minor,
    }
    is_blocked = any(problem.severity is Severity.BLOCKING for problem in report.problems)
    steps = (
        tag("li.pending" if is_blocked and pending.get(place) else "li", tag("b", amount(report, minor)), " ", place)
        for place, minor in report.money_places().items()
    )
    settled_minor, pending_minor = abs(money.in_ledger_minor), sum(map(abs, pending.values()))
    bar = tag("progress", max=settled_minor + pending_minor, value=settled_minor, aria_label="Settled share of sales")
    content = tag("ol.way", steps), bar if settled_minor or pending_minor else None, sections.note(_sources(report))
    return sections.section("money", f"Where the money is, {report.currency}", content)


def _sources(report: NightReport) -> str:
    """Give the total of the places, and the amounts that it came from."""
    (label, top_ups_minor), *others = report.money_sources().items()
    total_minor = sum(report.money_places().values())
    text = f"Total {amount(report, total_minor)} = {amount(report, top_ups_minor)} {label}"
    if report.money.unsettled_top_ups_minor:
        text += f" ({amount(report, report.money.unsettled_top_ups_minor)} not settled yet)"
    text = " + ".join((text, *(f"{amount(report, minor)} {label}" for label, minor in others if minor)))
    adjusted = " and ".join(f"{amount(report, minor)} {label}" for label, minor in report.adjusted_takings().items())
    return f"{text}. Managers posted {adjusted}." if adjusted else text


def _problems(report: NightReport, remedy: Remedy) -> Markup:
    groups = _group_problems(report.problems)
    items = [
        tag(f"li.{group[0].severity}", _problem(report, group[0], remedy), _folded(report, group[1:], remedy))
        for group in groups
    ]
    if not items:
        return sections.section("problems", "Problems", sections.note("None reported."))
    return sections.section(
        "problems", f"{format_count(len(report.problems), 'problem')}, most urgent first", tag("ol", items)
    )


def _group_problems(problems: Sequence[Problem]) -> list[list[Problem]]:
    """Return one list for each row, folding the most frequent kinds until the rows fit."""
    rows, folded = len(problems), set()
    for kind, number in Counter((problem.severity, problem.code) for problem in problems).most_common():
        if rows > PROBLEM_ROWS_MAX:
            rows -= number - 1
            folded.add(kind)
    groups: dict[object, list[Problem]] = {}
    for index, problem in enumerate(problems):
        kind = problem.severity, problem.code
        groups.setdefault(kind if kind in folded else index, []).append(problem)
    return list(groups.values())


def _problem(report: NightReport, problem: Problem, remedy: Remedy) -> Content:
    value = tag("data", amount(report, problem.amount_minor)) if problem.amount_minor else None
    return tag("p.cause", _emphasise(problem.subject, problem.text)), tag("p.remedy", remedy(problem.remedy)), value


def _emphasise(subject: str, text: str) -> Content:
    found = re.search(rf"(?<!\w){re.escape(subject)}(?!\w)", text, re.IGNORECASE)
    return text if found is None else (text[: found.start()], tag("b", found[0]), text[found.end() :])


def _folded(report: NightReport, problems: Sequence[Problem], remedy: Remedy) -> Markup | None:
    if not problems:
        return None
    summary = f"{len(problems):,} more like this: {name_list([problem.subject for problem in problems])}"
    items = (tag("li", _problem(report, problem, remedy)) for problem in problems[: sections.ROWS_MAX])
    identifier = f"more-{problems[0].severity}-{problems[0].code}"
    return tag("details", tag("summary", summary), tag("ol", items), sections.omitted(problems), id=identifier)
