"""The night report as text for a terminal."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from mesh.core.currency import Currency
from mesh.views.night.report import (
    DeviceState,
    Drawer,
    Gateway,
    NightFigures,
    NightReport,
    Presence,
    ScopeKind,
    SellingDevice,
    Severity,
)
from mesh.views.night.wording import Wording

_ROUTINE_LINES_MAX: Final = 20
_MARKS: Final = {Severity.BLOCKING: "!!", Severity.WARNING: " !"}


def night_lines(report: NightReport) -> Iterator[str]:
    """Yield the verdict and the problems, followed by the details."""
    wording = Wording(Currency(report.currency, report.exponent), report.unix_ms)
    yield f"COMPLETE: {report.verdict}" if report.is_complete else f"NOT COMPLETE: {report.verdict}"
    yield _source(report, wording)
    for night in report.earlier_nights:
        yield f"Night {night.night} is {'complete' if night.is_complete else 'incomplete'}."
    states = Counter(bar.shown_state.replace("_", " ") for bar in report.devices)
    sections = {
        "Problems, worst first": _problem_lines(report),
        **(_event_money(report, wording) if report.scope is ScopeKind.EVENT else _night_money(report, wording)),
        "Nights": _nights_table(report.nights, wording),
        f"Bars: {', '.join(f'{number} {state}' for state, number in sorted(states.items()))}": _abridged(
            [(_bar_line(bar, wording), bar.is_complete) for bar in report.devices], "that are in"
        ),
        "Gateways": (_gateway_line(gateway, wording) for gateway in report.gateways),
        "Drawers": _abridged(
            [(_drawer_line(one, wording), one.difference_minor == 0) for one in report.drawers], "without a difference"
        ),
        "Losses and suspense, whole event": (
            f"{loss.account.replace('_', ' ')} {wording.money(loss.amount_minor)}: {loss.text}"
            for loss in report.losses
        ),
    }
    for title, lines in sections.items():
        if body := [f"  {line}" for line in lines]:
            yield from ("", title, *body)


def _abridged(rows: Sequence[tuple[str, bool]], routine: str) -> Iterator[str]:
    """Yield the lines that need attention, then the routine ones, which are marked True, or only their number."""
    yield from (line for line, is_routine in rows if not is_routine)
    others = [line for line, is_routine in rows if is_routine]
    yield from others if len(others) <= _ROUTINE_LINES_MAX else [f"{len(others)} {routine}; --json lists them"]


def _source(report: NightReport, wording: Wording) -> str:
    observer = report.observer
    holder = observer.name if observer.is_running else f"{observer.name} (not running)"
    news = "nothing" if observer.newest_ms is None else f"entries up to {wording.clock(observer.newest_ms)}"
    return f"{report.venue}, night {report.night}, as {holder} knows it. From other devices it has {news}."


def _problem_lines(report: NightReport) -> Iterator[str]:
    for problem in report.problems:
        yield f"{_MARKS[problem.severity]} {problem.text}"
        yield f"   {problem.remedy}"


def _event_money(report: NightReport, wording: Wording) -> dict[str, Iterable[str]]:
    sources = {label: amount for label, amount in report.money_sources().items() if amount}
    source_lines = [*_summed_lines(sources, wording), *_unsettled_top_ups(report, wording)]
    if at_risk_minor := report.totals.at_risk_minor:
        source_lines.append(f"Open cases put another {wording.money(at_risk_minor)} at risk.")
    return {
        "Where the event's money is": _summed_lines(report.money_places(), wording),
        "Where it came from": source_lines,
    }


def _night_money(report: NightReport, wording: Wording) -> dict[str, Iterable[str]]:
    title = "after the end of the event" if report.scope is ScopeKind.CORRECTIONS else f"in night {report.night}"
    money, totals = report.money, report.totals
    top_ups = _amount_lines({"top-ups less payouts": money.top_ups_minor}, wording)
    unpaid = {"lost": totals.lost_minor, "in suspense": totals.suspense_minor, "at risk": totals.at_risk_minor}
    event = {"balances on wristbands": money.on_wristbands_minor} | {
        key: minor for key, minor in unpaid.items() if minor
    }
    return {
        f"Sales less refunds {title}": _summed_lines(report.sales_places(), wording),
        f"Top-ups {title}": [*top_ups, *_unsettled_top_ups(report, wording)],
        "Whole event so far (not divided by night)": _amount_lines(event, wording),
    }


def _amount_lines(amounts: Mapping[str, int], wording: Wording) -> Iterator[str]:
    return (f"{label:<29} {wording.money(amount):>18}" for label, amount in amounts.items())


def _summed_lines(amounts: Mapping[str, int], wording: Wording) -> Iterator[str]:
    return _amount_lines({**amounts, "total": sum(amounts.values())} if len(amounts) > 1 else amounts, wording)


def _unsettled_top_ups(report: NightReport, wording: Wording) -> Iterator[str]:
    if unsettled_minor := report.money.unsettled_top_ups_minor:
        yield f"Of the top-ups less payouts, {wording.money(unsettled_minor)} is not in the ledger yet."


def _nights_table(nights: Sequence[NightFigures], wording: Wording) -> Iterator[str]:
    """Yield nothing while the event has a single night."""
    if len(nights) < 2:
        return
    rows = [
        ("corrections" if one.is_corrections else f"night {one.night}", one.sales_minor, one.top_ups_minor)
        for one in nights
    ]
    rows.append(("whole event", sum(one.sales_minor for one in nights), sum(one.top_ups_minor for one in nights)))
    yield f"{'sales less refunds':>48} {'top-ups less payouts':>22}"
    for label, sales_minor, top_ups_minor in rows:
        yield f"{label:<29} {wording.money(sales_minor):>18} {wording.money(top_ups_minor):>22}"


def _bar_line(bar: SellingDevice, wording: Wording) -> str:
    if bar.state is DeviceState.CLOSED and bar.closed_ms is not None:
        state = f"closed at {wording.clock(bar.closed_ms)}"
    elif bar.state in {DeviceState.ACTIVE, DeviceState.SILENT}:
        state = _presence_text(bar.presence, wording)
    else:
        state = bar.state.replace("_", " ")
    later = ", has sold since" if bar.has_later_sales else ""
    return f"{bar.name}: {state}{later}. {bar.action or 'Everything is in.'}"


def _presence_text(presence: Presence, wording: Wording) -> str:
    if presence.is_active:
        return "active"
    if presence.awaits_courier and presence.courier_due_ms is not None:
        return f"a courier is due by {wording.clock(presence.courier_due_ms)}"
    return "never heard from" if presence.heard_ms is None else f"silent since {wording.clock(presence.heard_ms)}"


def _gateway_line(gateway: Gateway, wording: Wording) -> str:
    parts = [_presence_text(gateway.presence, wording)]
    if gateway.uplink_up is not None and gateway.presence.is_active:
        since = "" if gateway.uplink_down_since_ms is None else f" since {wording.clock(gateway.uplink_down_since_ms)}"
        parts.append("uplink up" if gateway.uplink_up else f"uplink down{since}")
    if gateway.unforwarded_entries:
        parts.append(f"{gateway.unforwarded_entries:,} to forward")
    return f"{gateway.name}: {', '.join(parts)}"


def _drawer_line(drawer: Drawer, wording: Wording) -> str:
    expected = f"expected {wording.money(drawer.expected_minor)}"
    if drawer.counted_minor is None or drawer.difference_minor is None:
        return f"{drawer.device}: not counted yet, {expected}"
    counted, difference = wording.money(drawer.counted_minor), wording.money(drawer.difference_minor)
    return f"{drawer.device}, Z {drawer.z}: {expected}, counted {counted}, difference {difference}"
