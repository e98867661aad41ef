"""A report's devices, couriers and links, grouped by zone."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from mesh.dashboard.text import natural_order
from mesh.payments.views.night.report import (
    BY_COURIER,
    Courier,
    CourierStop,
    Gateway,
    NightReport,
    Presence,
    SellingDevice,
)
from mesh.payments.views.night.terms import DeviceState

UNKNOWN_ZONE: Final = "Unknown zone"
_STATE_NAMES: Final = {BY_COURIER: "awaiting a courier"}


@dataclass(slots=True)
class Zone:
    name: str
    devices: list[SellingDevice] = field(default_factory=list)
    gateways: list[Gateway] = field(default_factory=list)
    """A reader that also forwards is in both lists."""
    couriers: list[Courier] = field(default_factory=list)
    stops: dict[int, CourierStop] = field(default_factory=dict)
    """By their position in the report's list, from 1."""

    @property
    def presences(self) -> list[Presence]:
        return [device.presence for device in self.devices] + [gateway.presence for gateway in self.gateways]

    @property
    def is_unknown(self) -> bool:
        """True if all its devices are outside the observer's metered site."""
        return bool(self.presences) and all(presence.is_unknown for presence in self.presences)

    @property
    def is_cut_off(self) -> bool:
        return not self.is_unknown and not any(presence.is_connected for presence in self.presences)


def group_by_zone(report: NightReport) -> list[Zone]:
    """Return the zones and their devices by name, so that nothing moves when a state changes."""
    zones: dict[str, Zone] = {}

    def zone(name: str | None) -> Zone:
        return zones.setdefault(name or "", Zone(name or UNKNOWN_ZONE))

    for device in sorted(report.devices, key=lambda device: natural_order(device.name)):
        zone(device.presence.zone).devices.append(device)
    for gateway in report.gateways:
        zone(gateway.presence.zone).gateways.append(gateway)
    for courier in sorted(report.couriers, key=lambda courier: -courier.seen_ms):
        zone(courier.zone).couriers.append(courier)
    for position, stop in enumerate(report.stops, 1):
        zone(stop.zone).stops[position] = stop
    return [zones[name] for name in sorted(zones, key=lambda name: (not name, natural_order(name)))]


def lamp(device: SellingDevice) -> str:
    """Return the CSS class that shows a device's state."""
    if device.state is DeviceState.CLOSED and not device.is_complete:
        return "closing"
    return device.shown_state


def presence_lamp(presence: Presence) -> str:
    if presence.is_unknown:
        return DeviceState.UNKNOWN
    return "active" if presence.is_active else BY_COURIER if presence.awaits_courier else "silent"


def lag_by_serial(report: NightReport) -> dict[str, int]:
    """Return the largest replication lag on each device's links."""
    lags: dict[str, int] = defaultdict(int)
    for link in report.links:
        for serial in (link.first, link.second):
            lags[serial] = max(lags[serial], link.lag_entries)
    return dict(lags)


def count_states(devices: Sequence[SellingDevice]) -> str:
    """Summarise states, such as "2 silent, 15 active"."""
    order = dict.fromkeys((DeviceState.SILENT, DeviceState.ACTIVE, BY_COURIER, *DeviceState))
    states = [device.shown_state for device in devices]
    names = {state: _STATE_NAMES.get(state, state.replace("_", " ")) for state in order if state in states}
    return ", ".join(f"{states.count(state)} {name}" for state, name in names.items())
