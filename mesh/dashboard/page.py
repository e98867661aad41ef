"""The dashboard's content: the verdict, tonight's sales and the problems, followed by the other sections.

Elements that a viewer can open have an `id`, by which the browser keeps them open across updates. The office's
Overview has its own layout, and shares the public functions.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from typing import Final

from mesh.core.text import format_count
from mesh.dashboard import sections
from mesh.dashboard.backends import render_backends
from mesh.dashboard.text import amount, clock, name_list, partial_amounts
from mesh.dashboard.zone_map import render_map
from mesh.dashboard.zones import Zone, count_states, group_by_zone
from mesh.payments.formatting.partial_amounts import PartialAmounts
from mesh.payments.views.night.backend_problems import BACKEND_CODES, without_repeated_faults
from mesh.payments.views.night.faults import FAULT_CODES
from mesh.payments.views.night.presence_problems import GATEWAY_CODES, STALE_CODES
from mesh.payments.views.night.releases import NEEDS_UPDATE
from mesh.payments.views.night.report import NightReport, Problem, Severity
from mesh.payments.views.night.terms import DeviceState
from mesh.web.markup import Content, Markup, render, tag

PROBLEM_ROWS_MAX: Final = 8
"""About one screen. Beyond that, problems of one kind are folded under the worst of them."""
GREEN_MS_MAX: Final = 12 * 3600 * 1000
"""This long after its last close, a complete night is no longer tonight."""
_NEVER_GREEN: Final = STALE_CODES | GATEWAY_CODES | FAULT_CODES | BACKEND_CODES | {NEEDS_UPDATE}
_BARS_OFF: Final = "no_recent_contact"
"""Bars are switched off between nights, so the banner states this as a fact."""
_SIGNS: Final = {
    "green": ("M50 2a48 48 0 1 0 .01 0z", "M28 52 44 68 73 35"),
    "amber": ("M50 4 99 94H1z", "M50 38v25M50 78v1"),
    "plain": ("M50 2a48 48 0 1 0 .01 0z", "M50 25v27l17 11"),
}


def render_page(report: NightReport) -> str:
    report = without_repeated_faults(report)
    zones, amounts = group_by_zone(report), partial_amounts(report)
    pending = pending_problems(report)
    urgent = _tonight(report, amounts), _problems(report, pending), sections.cases(report), sections.stops(report)
    first = urgent, sections.devices(report, amounts, zones), sections.losses(report), sections.drawers(report, amounts)
    # Folded away, because whatever needs action is among the problems.
    folded = tag("details", tag("summary", "Diagnostics"), diagnostics(report, zones), id="diagnostics")
    second = money(report, amounts), render_backends(report), folded
    return render([_verdict(report, pending), tag("main", tag("div.column", first), tag("div.column", second))])


def pending_problems(report: NightReport) -> list[Problem]:
    """Return the problems to list. :func:`summarise` states the other one."""
    return [problem for problem in report.problems if problem.code != _BARS_OFF]


def diagnostics(report: NightReport, zones: Sequence[Zone]) -> Content:
    network = render_map(report, zones), sections.latency(report), sections.gateways(report), sections.couriers(report)
    source = f"These figures are from the device “{report.observer.name}”."
    return network, sections.section("reconciliation", "Reconciliation", map(sections.note, (_sources(report), source)))


def headline(report: NightReport) -> str:
    is_outdated = report.observer.is_stale and not _is_only_metered(report)
    return f"Last known: {report.verdict}" if is_outdated else report.verdict


def _is_only_metered(report: NightReport) -> bool:
    """Return True if the report is current for the observer's own site."""
    return STALE_CODES.intersection(problem.code for problem in report.problems) == {"observer_metered"}


def choose_light(report: NightReport, pending: Sequence[Problem]) -> str:
    """Green means that tonight is complete, and that the devices may be switched off."""
    if any(problem.severity is Severity.BLOCKING or problem.code in _NEVER_GREEN for problem in pending):
        return "amber"
    if not report.is_complete or any(problem.code in _NEVER_GREEN for problem in report.problems):
        return "plain"
    closed_ms = _last_close_ms(report)
    return "plain" if closed_ms is not None and report.unix_ms - closed_ms > GREEN_MS_MAX else "green"


def _last_close_ms(report: NightReport) -> int | None:
    return max((device.closed_ms for device in report.devices if device.closed_ms is not None), default=None)


def _verdict(report: NightReport, pending: Sequence[Problem]) -> Markup:
    """An amber banner is never headed by good news, such as that all bars are open."""
    light, title, facts = choose_light(report, pending), headline(report), list(summarise(report))
    has_silent_bars = any(device.shown_state == DeviceState.SILENT for device in report.devices)
    if light == "amber" and report.devices and not (has_silent_bars or report.observer.is_stale):
        title, facts = f"{format_count(len(pending), 'problem needs', 'problems need')} action", [f"{title}.", *facts]
    shape, mark = _SIGNS[light]
    sign = tag("svg.sign", tag("path", stroke="none", d=shape), tag("path", fill="none", d=mark), viewBox="0 0 100 100")
    state = "complete" if report.is_complete else "provisional"
    place = f"{report.venue}, night {report.night}: {state}."
    if not report.observer.is_running:
        place += f" Source: {report.observer.name}, which is not running."
    summary = tag("p", tag("b", " ".join(facts)), " ", tag("span", place))
    return tag("header.band", sign, tag("h1", title), summary, id="verdict", data_light=light)


def summarise(report: NightReport, omitted_states: Collection[str] = ()) -> Iterator[str]:
    if counted := [device for device in report.devices if device.shown_state not in omitted_states]:
        yield f"{count_states(counted)}."
    if report.is_complete and (closed_ms := _last_close_ms(report)) is not None:
        yield f"Last close: {clock(report, closed_ms)}."
    yield from (problem.text for problem in report.problems if problem.code == _BARS_OFF)
    if missing_minor := sum(device.money.missing_minor for device in report.devices):
        yield f"At least {report.currency} {amount(report, missing_minor)} is not synced."


def _tonight(report: NightReport, amounts: PartialAmounts) -> Markup | None:
    night = next((one for one in report.nights if one.night == report.night), None)
    if night is None:
        return None
    figures = {
        "sales, deposits and tips": amounts.total(night.turnover_minor),
        "top-ups less payouts": amounts.total_of_tills(night.top_ups_minor),
    }
    if night.credits_minor:
        figures["credits and allowances"] = amounts.total_of_tills(night.credits_minor)
    items = (tag("li", tag("b", text), " ", label) for label, text in figures.items())
    note = tag("li", amounts.caveat()) if amounts.bars else None
    return sections.section("tonight", f"Night {report.night}, {report.currency}", tag("ul", items, note))


def money(report: NightReport, amounts: PartialAmounts) -> sections.Section:
    pending = report.sales_places()
    in_ledger_minor = pending.pop("in the ledger")
    is_blocked = any(problem.severity is Severity.BLOCKING for problem in report.problems)

    def step(place: str, minor: int) -> Markup:
        element = "li.pending" if is_blocked and pending.get(place) else "li"
        return tag(element, tag("b", amounts.of_place(place, minor)), " ", place)

    steps = tag("ol.way", (step(place, minor) for place, minor in report.money_places().items()))
    settled_minor, pending_minor = abs(in_ledger_minor), sum(map(abs, pending.values()))
    bar = tag("progress", max=settled_minor + pending_minor, value=settled_minor, aria_label="Settled share of sales")
    is_share_known = bool(settled_minor or pending_minor) and not amounts.bars
    caveat = sections.note(amounts.caveat()) if amounts.bars else None
    unposted = None
    if report.totals.other_unposted_minor > 0:
        unposted = sections.note("Balances include top-ups or refunds that have not synced. The other amounts do not.")
    content = steps, bar if is_share_known else None, caveat, unposted
    return sections.section("money", f"Where the money is, whole event, {report.currency}", content)


def _sources(report: NightReport) -> str:
    """Give the total of the places, and the amounts that it came from."""
    if report.lacks_other_sites:
        return "A metered site cannot reconcile the event's money."
    (label, top_ups_minor), *others = report.money_sources().items()
    total_minor = sum(report.money_places().values())
    text = f"Total {amount(report, total_minor)} = {amount(report, top_ups_minor)} {label}"
    if report.money.unsettled_top_ups_minor:
        text += f" ({amount(report, report.money.unsettled_top_ups_minor)} not settled yet)"
    text = " + ".join((text, *(f"{amount(report, minor)} {label}" for label, minor in others if minor)))
    adjusted = " and ".join(f"{amount(report, minor)} {label}" for label, minor in report.adjusted_takings().items())
    return f"{text}. Managers posted {adjusted}." if adjusted else text


def _problems(report: NightReport, pending: Sequence[Problem]) -> Markup:
    if not pending:
        return sections.section("problems", "Problems", sections.note("Nothing needs action."))
    groups = group_problems(pending)
    items = (tag(f"li.{first.severity}", _problem(report, first), _folded(report, rest)) for first, *rest in groups)
    return sections.section("problems", f"{format_count(len(pending), 'problem')}, most urgent first", tag("ol", items))


def group_problems(problems: Sequence[Problem]) -> list[list[Problem]]:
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


def _problem(report: NightReport, problem: Problem) -> Content:
    value = tag("data", amount(report, problem.amount_minor)) if problem.amount_minor else None
    return tag("p.cause", emphasise(problem.subject, problem.text)), tag("p.remedy", problem.remedy), value


def emphasise(subject: str, text: str) -> Content:
    """Return a problem's text with its subject in bold."""
    found = re.search(rf"(?<!\w){re.escape(subject)}(?!\w)", text, re.IGNORECASE)
    return text if found is None else (text[: found.start()], tag("b", found[0]), text[found.end() :])


def _folded(report: NightReport, problems: Sequence[Problem]) -> Markup | None:
    if not problems:
        return None
    summary = tag("summary", f"{len(problems):,} more like this: {name_list([one.subject for one in problems])}")
    items = (tag("li", _problem(report, problem)) for problem in problems[: sections.ROWS_MAX])
    identifier = f"more-{problems[0].severity}-{problems[0].code}"
    return tag("details", summary, tag("ol", items), sections.omitted(problems), id=identifier)
