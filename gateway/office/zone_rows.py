"""The zones on the Overview: how each reaches the ledger, and the sums over its registers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum

from mesh.core.text import format_count, format_list
from mesh.dashboard.zones import UNKNOWN_ZONE, Zone, count_states, group_by_zone
from mesh.payments.views.night.presence_problems import GATEWAY_CODES
from mesh.payments.views.night.report import DeviceState, NightReport, SellingDevice
from mesh.payments.views.night.stops import Reason


class Route(Enum):
    """The way of a zone's sales to the ledger, by its label."""

    MOBILE = "Mobile data"
    NETWORK = "Network"
    COURIER = "Courier"
    CUT_OFF = "Cut off"
    CLOSED = "Closed"
    NOT_OPENED = "Not opened"
    UNKNOWN = "Unknown"
    """The office itself has no current updates, so a zone's silence proves nothing."""

    @property
    def reaches_ledger(self) -> bool:
        return self in {Route.MOBILE, Route.NETWORK, Route.COURIER}


@dataclass(frozen=True, slots=True)
class ZoneRow:
    zone: Zone
    route: Route
    sales_minor: int | None
    """Tonight's sales that have arrived; None while they are being read."""

    @property
    def name(self) -> str:
        return self.zone.name

    @property
    def is_named(self) -> bool:
        """False for the row of the registers whose zone nobody has stated yet."""
        return self.name != UNKNOWN_ZONE

    @property
    def summary(self) -> str:
        """Count the registers, as in "2 registers, silent" or "9 registers, 1 silent"."""
        devices = self.zone.devices
        registers = format_count(len(devices), "register")
        if all(device.shown_state == DeviceState.SILENT for device in devices):
            return f"{registers}, silent"
        notable = [device for device in devices if device.shown_state in {DeviceState.SILENT, DeviceState.CLOSED}]
        return f"{registers}, {count_states(notable)}" if notable and self.route is not Route.CLOSED else registers

    @property
    def heard_ms(self) -> int | None:
        return max((one.heard_ms for one in self.zone.presences if one.heard_ms is not None), default=None)

    @property
    def courier_due_ms(self) -> int | None:
        times_ms = (device.presence.courier_due_ms for device in _out_of_sight(self.zone))
        return max((time_ms for time_ms in times_ms if time_ms is not None), default=None)

    @property
    def needs_courier(self) -> bool:
        """True if the zone should not wait for a courier's regular visit, or has none."""
        if self.route is Route.COURIER:
            return any(stop.reason in {Reason.URGENT, Reason.OVERDUE} for stop in self.zone.stops.values())
        return self.route is Route.CUT_OFF and self.is_named

    @property
    def unsettled_minor(self) -> int:
        return sum(device.money.unsettled_minor for device in self.zone.devices)

    @property
    def has_unknown_payments(self) -> bool:
        return bool(_out_of_sight(self.zone))

    @property
    def is_overdue(self) -> bool:
        """True if payments are unknown for another reason than a courier who is on time, or a bar that opens late."""
        return any(
            not device.presence.awaits_courier and device.state is not DeviceState.NOT_OPENED
            for device in _out_of_sight(self.zone)
        )


def zone_rows(report: NightReport, sales_minor: Mapping[str, int] | None = None) -> list[ZoneRow]:
    """Return the zones that have registers, by name. `sales_minor` has tonight's sales by serial."""

    def sum_sales(zone: Zone) -> int | None:
        return None if sales_minor is None else sum(sales_minor.get(device.serial, 0) for device in zone.devices)

    zones = (zone for zone in group_by_zone(report) if zone.devices)
    return [ZoneRow(zone, _find_route(report, zone), sum_sales(zone)) for zone in zones]


def _find_route(report: NightReport, zone: Zone) -> Route:
    if any(gateway.is_relayed and gateway.is_forwarding for gateway in zone.gateways):
        return Route.MOBILE
    if any(presence.is_connected for presence in zone.presences):
        return Route.NETWORK
    awaited = _out_of_sight(zone)
    if not awaited:
        return Route.CLOSED
    if any(device.presence.awaits_courier for device in awaited):
        return Route.COURIER
    # A courier zone may have opened unseen, so its overdue courier matters even then.
    if all(device.state is DeviceState.NOT_OPENED and device.presence.courier_due_ms is None for device in awaited):
        return Route.NOT_OPENED
    return Route.UNKNOWN if report.observer.is_stale else Route.CUT_OFF


def _out_of_sight(zone: Zone) -> list[SellingDevice]:
    return [device for device in zone.devices if device.has_unknown_payments]


def is_ledger_reached(report: NightReport) -> bool:
    """A connected zone is only known to reach the office. The rest of the way needs a gateway's word."""
    if report.observer.is_stale or any(problem.code in GATEWAY_CODES for problem in report.problems):
        return False
    return any(gateway.is_forwarding for gateway in report.gateways)


def describe_reach(report: NightReport, rows: Sequence[ZoneRow]) -> str:
    """Say how many of the open zones reach the ledger, if that is known."""
    routes = [row.route for row in rows if row.route not in {Route.CLOSED, Route.NOT_OPENED}]
    if not routes:
        return ""
    if not is_ledger_reached(report):
        return "Contact with the ledger is not confirmed"
    reaching = sum(route.reaches_ledger for route in routes)
    return f"{reaching} of {len(routes)} {'reaches' if reaching == 1 else 'reach'} the ledger"


def name_unheard(rows: Sequence[ZoneRow]) -> str:
    """Name the zones whose payments a total may lack, the overdue ones first. The result is empty if there are none."""
    lacking = sorted((row for row in rows if row.has_unknown_payments), key=lambda row: not row.is_overdue)
    if not all(row.is_named for row in lacking):
        return format_count(sum(len(_out_of_sight(row.zone)) for row in lacking), "register")
    return format_list([row.name for row in lacking], 2)
