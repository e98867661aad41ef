"""The night report as text for a terminal."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import starmap
from typing import Final

from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.partial_amounts import PartialAmounts
from mesh.payments.formatting.sales_table import format_giveaways
from mesh.payments.formatting.stops import STOP_HEADINGS, STOPS_TITLE, stop_cells
from mesh.payments.formatting.table import format_section, format_table, join_sections
from mesh.payments.views.night.backend_status import BACKEND_HEADINGS, BackendStatus
from mesh.payments.views.night.report import (
    BY_COURIER,
    Drawer,
    Gateway,
    NightFigures,
    NightReport,
    Presence,
    SellingDevice,
    Severity,
)
from mesh.payments.views.night.terms import DeviceState, ScopeKind
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.reports.labels import CREDITS_TITLE, loss_label

_ROUTINE_LINES_MAX: Final = 20
_MARKS: Final = {Severity.BLOCKING: "!!", Severity.WARNING: " !"}
PLACE_LABELS: Final = {
    "on wristbands": "owed to guests (on wristbands)",
    "at bars only": "sales not settled: at bars",
    "on phones": "sales not settled: on courier phones",
    "at the gateway": "sales not settled: at the gateway",
    "in the ledger": "sales settled",
    "unspent allowances": "unspent crew allowances",
    "bank payouts": "signed bank payouts",
    "donations": "donated",
    "paid by hand": "paid to guests by hand",
    "expired": "expired balances",
    "corrections for traders": "corrections for traders",
}
STATE_LABELS: Final = {BY_COURIER: "awaiting a courier"} | {state: state.replace("_", " ") for state in DeviceState}


def night_title(number: int, *, is_corrections: bool) -> str:
    """The corrections after the event have the next night's number, which means nothing to a reader."""
    return "the corrections" if is_corrections else f"night {number}"


def night_lines(report: NightReport) -> Iterator[str]:
    """Yield the verdict and the problems, followed by the details."""
    wording = Wording(Currency(report.currency, report.exponent), report.unix_ms)
    states = Counter(STATE_LABELS[bar.shown_state] for bar in report.devices)
    amounts = PartialAmounts(report, wording.money)
    money_sections = _event_money if report.scope is ScopeKind.EVENT and not report.lacks_other_sites else _takings
    sections = {
        "Problems, worst first": _problem_lines(report),
        STOPS_TITLE: _stop_table(report, wording),
        **money_sections(report, amounts, wording),
        "Posted by managers, included above": _amount_lines(report.adjusted_takings(), wording),
        "Nights": _nights_table(report.nights, amounts.caveat(), wording),
        f"Bars: {', '.join(f'{number} {state}' for state, number in sorted(states.items()))}": _abridged_table(
            ("Bar", "Status", "Next step"),
            [(_bar_cells(bar, wording), bar.is_complete) for bar in report.devices],
            "bars need no further action",
        ),
        "Gateways": _gateway_table(report.gateways, wording),
        "Backends": _backend_lines(report.backends, wording),
        "Cash drawers": _abridged_table(
            ("Drawer", "Shift", "Expected", "Counted", "Difference"),
            [(_drawer_cells(drawer, amounts, wording), drawer.difference_minor == 0) for drawer in report.drawers],
            "counts show no difference",
            "<<>",
        ),
        f"Giveaways and cash out, night {report.night}": _giveaway_lines(report, wording),
        "Losses and amounts in suspense, whole event": format_table(
            (
                (loss_label(loss.account, loss.reason), wording.money(loss.amount_minor), loss.text)
                for loss in report.losses
            ),
            "<><",
        ),
    }
    return join_sections(_heading_lines(report, wording), *starmap(format_section, sections.items()))


def _abridged_table(
    headings: Sequence[str], rows: Sequence[tuple[Sequence[str], bool]], routine: str, align: str = "<"
) -> Iterator[str]:
    """Yield the rows that need attention, then the routine ones, which are marked True, or only their number."""
    shown = [cells for cells, is_routine in rows if not is_routine]
    others = [cells for cells, is_routine in rows if is_routine]
    is_abridged = len(others) > _ROUTINE_LINES_MAX
    if listed := shown if is_abridged else shown + others:
        yield from format_table([headings, *listed], align)
    if is_abridged:
        yield f"{len(others)} {routine}; --json lists them."


def _giveaway_lines(report: NightReport, wording: Wording) -> list[str]:
    if len(report.giveaways) <= _ROUTINE_LINES_MAX:
        return format_giveaways(report.giveaways, wording.money)
    totals = Counter[str]()
    for one in report.giveaways:
        totals[one.label] += one.amount_minor
    return [*_amount_lines(totals, wording), "--json and 'tapmesh report' list them by cashier."]


def _heading_lines(report: NightReport, wording: Wording) -> Iterator[str]:
    observer = report.observer
    source = observer.name if observer.is_running else f"{observer.name} (not running)"
    update = "never" if observer.newest_ms is None else wording.clock(observer.newest_ms)
    yield f"COMPLETE: {report.verdict}" if report.is_complete else f"NOT COMPLETE: {report.verdict}"
    yield f"{report.venue}, night {report.night}. Source: {source}. Last update from other devices: {update}."
    for night in report.earlier_nights:
        incomplete = "not known to be complete" if report.lacks_other_sites else "incomplete"
        yield f"Night {night.night} is {'complete' if night.is_complete else incomplete}."


def _problem_lines(report: NightReport) -> Iterator[str]:
    for problem in report.problems:
        yield f"{_MARKS[problem.severity]} {problem.text}"
        yield f"   {problem.remedy}"


def _stop_table(report: NightReport, wording: Wording) -> list[str]:
    rows = [stop_cells(stop, wording) for stop in report.stops]
    return format_table([STOP_HEADINGS, *rows], "<<<>") if rows else []


def _event_money(report: NightReport, amounts: PartialAmounts, wording: Wording) -> dict[str, Iterable[str]]:
    sources = {label: amount for label, amount in report.money_sources().items() if amount}
    source_lines = [*_summed_lines(sources, wording), *_unsettled_top_ups(report, wording)]
    if at_risk_minor := report.totals.at_risk_minor:
        source_lines.append(f"Open cases put another {wording.money(at_risk_minor)} at risk.")
    return {
        "Where the money is, whole event": _place_lines(report.money_places(), amounts),
        "Where it came from": source_lines,
    }


def _takings(report: NightReport, amounts: PartialAmounts, wording: Wording) -> dict[str, Iterable[str]]:
    """Return the sections for one night, or for a metered site, which cannot reconcile the event's money."""
    title = "after the end of the event" if report.scope is ScopeKind.CORRECTIONS else f"in night {report.night}"
    if report.scope is ScopeKind.EVENT:
        title = "in the whole event"
    money, totals = report.money, report.totals
    top_ups = format_table([("Top-ups less payouts", amounts.total_of_tills(money.top_ups_minor))], "<>")
    suspense_minor = totals.suspense_minor + totals.untrusted_top_ups_minor
    unpaid = {"lost": totals.lost_minor, "in suspense": suspense_minor, "at risk": totals.at_risk_minor}
    event = {"owed to guests": report.owed_to_guests_minor} | {key: minor for key, minor in unpaid.items() if minor}
    return {
        f"Sales less refunds {title}": _place_lines(report.sales_places(), amounts),
        f"Credits {title}": _amount_lines(
            {CREDITS_TITLE: report.credits_minor} if report.credits_minor else {}, wording
        ),
        f"Top-ups {title}": [*top_ups, *_unsettled_top_ups(report, wording)],
        "Whole event so far": () if report.lacks_other_sites else _amount_lines(event, wording),
    }


def _place_lines(places: Mapping[str, int], amounts: PartialAmounts) -> Iterator[str]:
    rows = [(PLACE_LABELS[place].capitalize(), amounts.of_place(place, minor)) for place, minor in places.items()]
    yield from format_table([*rows, ("Total", amounts.total(sum(places.values())))], "<>")
    if amounts.bars:
        yield amounts.caveat()


def _amount_lines(amounts: Mapping[str, int], wording: Wording) -> list[str]:
    return format_table(((label.capitalize(), wording.money(amount)) for label, amount in amounts.items()), "<>")


def _summed_lines(amounts: Mapping[str, int], wording: Wording) -> list[str]:
    return _amount_lines({**amounts, "total": sum(amounts.values())} if len(amounts) > 1 else amounts, wording)


def _unsettled_top_ups(report: NightReport, wording: Wording) -> Iterator[str]:
    if unsettled_minor := report.money.unsettled_top_ups_minor:
        yield f"Of the top-ups less payouts, {wording.money(unsettled_minor)} is not settled yet."


def _nights_table(nights: Sequence[NightFigures], caveat: str, wording: Wording) -> list[str]:
    """Return nothing while the event has a single night."""
    if len(nights) < 2:
        return []
    columns = {
        "Sales less refunds": [night.turnover_minor for night in nights],
        "Top-ups less payouts": [night.top_ups_minor for night in nights],
    }
    if any(night.credits_minor for night in nights):
        columns[CREDITS_TITLE] = [night.credits_minor for night in nights]
    labels = ["Corrections" if night.is_corrections else f"Night {night.night}" for night in nights]
    cells = (map(wording.money, [*amounts, sum(amounts)]) for amounts in columns.values())
    table = format_table([("Period", *columns), *zip([*labels, "Whole event"], *cells, strict=True)], "<>")
    return [*table, caveat] if caveat else table


def _bar_cells(bar: SellingDevice, wording: Wording) -> tuple[str, ...]:
    if bar.state is DeviceState.CLOSED and bar.closed_ms is not None:
        state = f"Closed at {wording.clock(bar.closed_ms)}"
    elif bar.shown_state in {DeviceState.ACTIVE, DeviceState.SILENT, BY_COURIER}:
        state = _presence_text(bar.presence, wording)
    else:
        state = STATE_LABELS[bar.state].capitalize()
    later = ", with later sales" if bar.has_later_sales else ""
    return bar.label or bar.name, state + later, bar.action or "None"


def _presence_text(presence: Presence, wording: Wording) -> str:
    if presence.is_unknown:
        return "Unknown"
    if presence.is_active:
        return "Active"
    if presence.awaits_courier:
        due_ms = presence.courier_due_ms
        return "Awaiting a courier" if due_ms is None else f"Courier due by {wording.clock(due_ms)}"
    return "No contact yet" if presence.heard_ms is None else f"Silent since {wording.clock(presence.heard_ms)}"


def _gateway_table(gateways: Sequence[Gateway], wording: Wording) -> list[str]:
    rows = [
        (
            gateway.name,
            _presence_text(gateway.presence, wording),
            _uplink_text(gateway, wording),
            "Unknown" if gateway.queued_entries is None else f"{gateway.queued_entries:,}",
        )
        for gateway in gateways
    ]
    return format_table([("Gateway", "Status", "Uplink", "Entries to send"), *rows], "<<<>") if rows else []


def _backend_lines(backends: Sequence[BackendStatus], wording: Wording) -> Iterator[str]:
    if backends:
        yield from format_table([BACKEND_HEADINGS, *(backend.cells(wording) for backend in backends)], "<")
    for backend in backends:
        for event in backend.rejected:
            facts = f"{wording.money(event.amount_minor)} at {event.bar}, {wording.clock(event.time_ms)}"
            yield f"{backend.name} rejected {event.type} {event.id}: {facts}"


def _uplink_text(gateway: Gateway, wording: Wording) -> str:
    if gateway.uplink_up is None or not gateway.presence.is_active:
        return "Standby" if gateway.is_standby and gateway.presence.is_active else "Unknown"
    if gateway.is_relayed:
        return "Through a phone"
    since = "" if gateway.uplink_down_since_ms is None else f" since {wording.clock(gateway.uplink_down_since_ms)}"
    return "Connected" if gateway.uplink_up else f"Cannot upload{since}"


def _drawer_cells(drawer: Drawer, amounts: PartialAmounts, wording: Wording) -> tuple[str, ...]:
    if drawer.counted_minor is None:
        return drawer.device, "Open", amounts.of_bar(drawer.serial, drawer.expected_minor), "not yet"
    if drawer.difference_minor is None:
        return drawer.device, f"Z {drawer.z}", "unknown", wording.money(drawer.counted_minor)
    counted, difference = wording.money(drawer.counted_minor), wording.money(drawer.difference_minor)
    return drawer.device, f"Z {drawer.z}", wording.money(drawer.expected_minor), counted, difference
