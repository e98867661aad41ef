"""The zones on the Overview: how each reaches the ledger, and the sums over its registers."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum

from gateway.office.unheard import Unheard
from mesh.core.text import format_count
from mesh.dashboard.zones import UNKNOWN_ZONE, Zone, count_states, group_by_zone
from mesh.payments.views.night.presence_problems import GATEWAY_CODES
from mesh.payments.views.night.report import NightReport, SellingDevice
from mesh.payments.views.night.stops import Reason
from mesh.payments.views.night.terms import DeviceState


class Route(Enum):
    """The way of a zone's sales to the ledger, by its label."""

    MOBILE = "Mobile data"
    NETWORK = "Network"
    COURIER = "Courier"
    CUT_OFF = "Cut off"
    CLOSED = "Closed"
    NO_CONTACT = "No contact"
    """It had not opened when it was last seen. It may open late, or be selling unseen."""
    UNKNOWN = "Unknown"
    """The office itself has no current updates, or the zone's link has only just ended."""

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
            return any(stop.reason == Reason.URGENT for stop in self.zone.stops.values())
        return self.route is Route.CUT_OFF and self.is_named

    @property
    def unsettled_minor(self) -> int:
        return sum(device.money.unsettled_minor for device in self.zone.devices)

    @property
    def unheard(self) -> Unheard:
        return Unheard(_out_of_sight(self.zone))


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
        return Route.NO_CONTACT
    if report.observer.is_stale:
        return Route.UNKNOWN
    if recent := [device for device in awaited if device.presence.is_active]:
        return Route.UNKNOWN if all(_was_last_linked(report, zone, device) for device in recent) else Route.COURIER
    return Route.CUT_OFF


def _was_last_linked(report: NightReport, zone: Zone, device: SellingDevice) -> bool:
    """Return True if its last sign of life is a link out of its zone. Any later one must have come by courier."""
    contact = device.presence.reached_by
    if contact is None or contact.is_phone or contact.time_ms < (device.presence.heard_ms or 0):
        return False
    visitors = [one.name for one in report.couriers]
    return contact.name not in {*visitors, *(one.name for one in zone.devices), *(one.name for one in zone.gateways)}


def _out_of_sight(zone: Zone) -> list[SellingDevice]:
    return [device for device in zone.devices if device.has_unknown_payments]


def is_ledger_reached(report: NightReport) -> bool:
    """A connected zone is only known to reach the office. The rest of the way needs a gateway's word."""
    if report.observer.is_stale or any(problem.code in GATEWAY_CODES for problem in report.problems):
        return False
    return any(gateway.is_forwarding for gateway in report.gateways)


def describe_reach(report: NightReport, rows: Sequence[ZoneRow]) -> str:
    """Say how many zones reach the ledger, if that is known. Those that have closed no longer need to."""
    routes = [row.route for row in rows if row.route is not Route.CLOSED]
    if not routes:
        return ""
    if not is_ledger_reached(report):
        return "Contact with the ledger is not confirmed"
    reaching = sum(route.reaches_ledger for route in routes)
    text = f"{reaching} of {len(routes)} {'reaches' if reaching == 1 else 'reach'} the ledger"
    return f"{text}, {closed} closed" if (closed := len(rows) - len(routes)) else text
