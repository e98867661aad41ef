"""The sections below the problems: double spends, courier stops, devices, couriers, drawers and more."""

from collections.abc import Callable, Iterable, Sequence, Sized
from dataclasses import dataclass
from typing import Final, NamedTuple

from mesh.core.text import format_count
from mesh.dashboard.text import amount, clock, name_list, natural_order, wording_of
from mesh.dashboard.zones import Zone, count_states, lag_by_serial, lamp
from mesh.payments.formatting.partial_amounts import PartialAmounts
from mesh.payments.formatting.stops import STOP_HEADINGS, STOPS_TITLE, stop_cells
from mesh.payments.views.monitoring.urgent_updates import UpdateType
from mesh.payments.views.night.report import (
    BY_COURIER,
    Case,
    CaseTap,
    Courier,
    CourierStop,
    Drawer,
    Gateway,
    Loss,
    NightReport,
    Presence,
    SellingDevice,
)
from mesh.payments.views.night.stops import Reason
from mesh.payments.views.night.terms import DeviceState
from mesh.payments.views.reports.labels import loss_label
from mesh.web.markup import Content, Markup, render, tag

ROWS_MAX: Final = 300
"""The length of any one list. `tapmesh night --json` has no limit."""
_UNFOLDED_ROWS: Final = 4
_UNFOLDED_DEVICES_MAX: Final = 12


@dataclass(frozen=True, slots=True)
class Section(Markup):
    """A section that also has its parts, so that the office can fold it under its title."""

    identifier: str
    title: str
    body: Markup


def section(identifier: str, title: str, *content: Content) -> Section:
    body = Markup(render(content))
    return Section(tag("section", tag("h2", title), body, id=identifier).source, identifier, title, body)


def note(text: str) -> Markup:
    return tag("p.note", text)


def omitted(items: Sized) -> Markup | None:
    if len(items) <= ROWS_MAX:
        return None
    return note(f"{len(items) - ROWS_MAX:,} more are not shown.")


def _fold[Item](identifier: str, items: Sequence[Item], show: Callable[[Sequence[Item]], Content]) -> Content:
    """Show the first items, and the others on request."""
    if len(items) <= _UNFOLDED_ROWS + 1:
        return show(items)
    summary = tag("summary", f"{len(items) - _UNFOLDED_ROWS:,} more")
    rest = tag("details", summary, show(items[_UNFOLDED_ROWS:ROWS_MAX]), omitted(items), id=f"more-{identifier}")
    return show(items[:_UNFOLDED_ROWS]), rest


def _table(headings: Sequence[str], rows: Iterable[Sequence[Content]]) -> Markup:
    head = tag("thead", tag("tr", (tag("th", heading) for heading in headings)))
    return tag("table", head, tag("tbody", (tag("tr", (tag("td", cell) for cell in row)) for row in rows)))


def _folded_table[Item](
    identifier: str, headings: Sequence[str], items: Sequence[Item], row: Callable[[Item], Sequence[Content]]
) -> Content:
    return _fold(identifier, items, lambda some: _table(headings, map(row, some)))


def _operation(tap: CaseTap) -> str:
    if tap.operation == "reissue":
        return "balance transfer"
    return "top-up void" if tap.is_top_up_void else tap.operation.replace("_", "-")


def cases(report: NightReport) -> Section:
    def card(case: Case) -> Markup:
        state = tag("mark", "open") if case.resolution is None else tag("span", case.resolution.replace("_", " "))
        at_risk = tag("data", case.risk.describe(lambda minor: f"{report.currency} {amount(report, minor)}"))
        taps = (
            tag(
                "li",
                tag("b", tap.device),
                tag("span", clock(report, tap.time_ms)),
                tag("span", f"{_operation(tap)} {amount(report, tap.amount_minor)}"),
            )
            for tap in case.taps
        )
        title = tag("p", tag("b", f"Wristband {case.wristband}"), tag("span", f"case {case.id}"), state, at_risk)
        return tag("article.case", title, tag("ul", taps), _block_status(report, case))

    ordered = sorted(report.cases, key=lambda case: (case.resolution is not None, -sum(case.risk)))
    content = _fold("cases", ordered, lambda some: map(card, some)) if ordered else note("None reported.")
    return section("cases", "Disputed purchases", content)


def _block_status(report: NightReport, case: Case) -> Markup | None:
    places = [
        backlog.zone if backlog.zone and update.is_whole_zone else name_list(backlog.bars)
        for backlog in report.backlogs
        for update in backlog.updates
        if (update.type, update.wristband) == (UpdateType.BLOCK, case.wristband)
    ]
    if not places:
        return None
    return tag("p.block", tag("mark", "Block not confirmed at"), " ", name_list(list(dict.fromkeys(places))))


def stops(report: NightReport) -> Section | None:
    def row(stop: CourierStop) -> Sequence[Content]:
        place, *details = stop_cells(stop, wording_of(report))
        return tag("span" if stop.reason == Reason.WAITING else "mark", place), *details

    table = _folded_table("stops", STOP_HEADINGS, report.stops, row)
    return section("stops", STOPS_TITLE, table) if report.stops else None


def devices(
    report: NightReport, amounts: PartialAmounts, zones: Sequence[Zone], remedy: Callable[[str], Content] = str
) -> Section:
    """`remedy` renders a register's next step. The office adds its buttons there."""
    lags = lag_by_serial(report)
    is_open = "" if len(report.devices) <= _UNFOLDED_DEVICES_MAX else None

    def row(device: SellingDevice) -> Sequence[Content]:
        element = "p.note" if device.presence.is_active or device.presence.awaits_courier else "p.remedy"
        action = None if device.action is None else tag(element, remedy(device.action))
        return (
            tag(f"span.lamp.{lamp(device)}", device.label or device.name),
            (device_state(report, device, lags.get(device.serial, 0)).describe(), action),
            amounts.of_bar(device.serial, device.money.unsettled_minor),
        )

    def zone_table(zone: Zone) -> Markup:
        summary = tag("summary", tag("b", zone.name), " ", count_states(zone.devices))
        table = _table(("Register", "State", "Not yet settled"), map(row, zone.devices[:ROWS_MAX]))
        return tag("details", summary, table, omitted(zone.devices), id=f"zone-{zone.name}", open=is_open)

    tables = [zone_table(zone) for zone in zones if zone.devices]
    return section("devices", f"Registers, {report.currency}", tables or note("No registers yet."))


class StateText(NamedTuple):
    """A register's state in words, such as "Silent", "since 21:14" and "3 entries not synced"."""

    label: str
    when: str
    notes: Sequence[str]

    def describe(self, shown_label: str = "") -> str:
        """Join the parts, without the label if a badge shows it already."""
        words = [self.when] if self.label == shown_label else [self.label, self.when]
        return "; ".join(filter(None, [" ".join(filter(None, words)), *self.notes]))


def device_state(report: NightReport, device: SellingDevice, lag_entries: int = 0) -> StateText:
    presence, parts = device.presence, []
    label, when = device.state.replace("_", " ").capitalize(), ""
    if device.closed_ms is not None and device.state is DeviceState.CLOSED:
        when = f"at {clock(report, device.closed_ms)}"
    elif device.shown_state == BY_COURIER:
        label = _courier_state(report, presence)
    elif device.state is DeviceState.SILENT:
        if presence.heard_ms is None:
            label = "No contact yet"
        else:
            when = f"since {clock(report, presence.heard_ms)}"
    if device.money.missing_minor:
        parts.append(f"at least {amount(report, device.money.missing_minor)} not synced")
    elif device.missing_entries:
        parts.append(f"{format_count(device.missing_entries, 'entry', 'entries')} not synced")
    elif lag_entries:
        parts.append(f"{format_count(lag_entries, 'entry', 'entries')} to sync")
    if presence.reached_by is not None and not presence.is_active and not device.is_complete:
        parts.append(f"last contact with {presence.reached_by.name} at {clock(report, presence.reached_by.time_ms)}")
    if device.has_later_sales:
        parts.append("has sales after its close")
    return StateText(label, when, parts)


def _courier_state(report: NightReport, presence: Presence) -> str:
    last = "No update yet" if presence.heard_ms is None else f"Last update {clock(report, presence.heard_ms)}"
    due_ms = presence.courier_due_ms
    return f"{last}; awaiting a courier" if due_ms is None else f"{last}; a courier is due by {clock(report, due_ms)}"


def latency(report: NightReport) -> Markup:
    taps = report.latency
    if taps is None:
        return section("latency", "Tap latency", note("No reader has reported its tap times yet."))
    percentiles = {"50%": taps.p50_ms, "90%": taps.p90_ms, "99%": taps.p99_ms, "99.9%": taps.p999_ms}
    rows = (
        (
            tag("span", f"{name} within"),
            tag("progress", max=taps.p999_ms, value=ms),
            tag("data", f"{ms:,.{1 if ms < 10 else 0}f} ms"),
        )
        for name, ms in percentiles.items()
    )
    footnote = note(f"{format_count(taps.taps, 'tap')}. The slowest reader is {taps.slowest_device}.")
    return section("latency", "Tap latency", tag("div.percentiles", rows), footnote)


def gateways(report: NightReport) -> Markup:
    def row(gateway: Gateway) -> Sequence[Content]:
        entries = gateway.queued_entries
        no_count = "–" if gateway.presence.is_active else "Unknown"
        waiting = no_count if entries is None else format_count(entries, "entry", "entries")
        return gateway.name, _gateway_state(report, gateway), waiting

    ordered = sorted(report.gateways, key=lambda gateway: gateway.is_forwarding)
    table = _folded_table("gateways", ("Gateway", "State", "To upload"), ordered, row)
    return section("gateways", "Gateways", table if ordered else note("None reported."))


def _gateway_state(report: NightReport, gateway: Gateway) -> Content:
    heard_ms, down_ms = gateway.presence.heard_ms, gateway.uplink_down_since_ms
    if gateway.presence.is_unknown:
        return "Unknown"
    if not gateway.presence.is_active and gateway.presence.awaits_courier:
        return _courier_state(report, gateway.presence)
    if not gateway.presence.is_active:
        return tag("mark", "No contact yet" if heard_ms is None else f"Silent since {clock(report, heard_ms)}")
    if gateway.uplink_up is False:
        return tag("mark", "Cannot upload" + ("" if down_ms is None else f" since {clock(report, down_ms)}"))
    if gateway.is_relayed:
        return "Online through a phone"
    return "Online" if gateway.uplink_up else "Standby" if gateway.is_standby else "Running; no upload reported yet"


def couriers(report: NightReport) -> Markup | None:
    def row(courier: Courier) -> Sequence[Content]:
        seen = clock(report, courier.seen_ms) + (f" in {courier.zone}" if courier.zone else "")
        return courier.name, name_list(courier.carrying_from) or "–", seen

    ordered = sorted(report.couriers, key=lambda courier: (not courier.carrying_from, -courier.seen_ms))
    table = _folded_table("couriers", ("Courier", "Carrying sales from", "Last seen"), ordered, row)
    return section("couriers", "Couriers", table) if ordered else None


def drawers(report: NightReport, amounts: PartialAmounts) -> Section | None:
    labels = {device.serial: device.label for device in report.devices}

    def row(drawer: Drawer) -> Sequence[Content]:
        name = labels.get(drawer.serial) or drawer.device
        if drawer.counted_minor is None:
            expected = "Unknown" if drawer.lacks_float else amounts.of_bar(drawer.serial, drawer.expected_minor)
            return name, expected, "Not yet", "–"
        if drawer.difference_minor is None:
            return f"{name}, Z report {drawer.z}", "Unknown", amount(report, drawer.counted_minor), "–"
        return (
            f"{name}, Z report {drawer.z}",
            amount(report, drawer.expected_minor),
            amount(report, drawer.counted_minor),
            tag("mark" if drawer.difference_minor else "span", amount(report, drawer.difference_minor)),
        )

    by_name = sorted(report.drawers, key=lambda drawer: natural_order(drawer.device))
    ordered = sorted(by_name, key=lambda drawer: (-abs(drawer.difference_minor or 0), drawer.z is not None))
    table = _folded_table("drawers", ("Drawer", "Expected", "Counted", "Difference"), ordered, row)
    return section("drawers", f"Cash drawers, {report.currency}", table) if ordered else None


def losses(report: NightReport) -> Section | None:
    def row(loss: Loss) -> Sequence[Content]:
        return loss_label(loss.account, loss.reason), loss.text, amount(report, loss.amount_minor)

    ordered = sorted(report.losses, key=lambda loss: -abs(loss.amount_minor))
    table = _folded_table("losses", ("Type", "Reason", report.currency), ordered, row)
    return section("losses", "Losses and unresolved amounts", table) if ordered else None
