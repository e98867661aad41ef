"""The places that are behind, since when, and why it matters. Phones and the night report share this list.

A place is a zone. Where a zone has several networks that phones can join, each is a place of its own. A bar that is
cut off without an access point is none, because a courier could do nothing for it.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from enum import StrEnum

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.urgent_updates import UrgentUpdate
from mesh.payments.views.night.division import Night
from mesh.payments.views.night.network import Network
from mesh.payments.views.night.undelivered import UndeliveredUpdate, open_bars


class Reason(StrEnum):
    """Why a place needs a visit, most pressing first. `SALES` and `ACKNOWLEDGEMENTS` depend on a phone's load."""

    URGENT = "urgent"
    SALES = "sales"
    LISTS = "lists"
    NO_CONTACT = "no_contact"
    OVERDUE = "overdue"
    ACKNOWLEDGEMENTS = "acknowledgements"
    WAITING = "waiting"


class Stop(Struct, frozen=True):
    """A place that is cut off or lacks an update. Times are on the observer's clock."""

    zone: str
    bar: str | None
    """The device whose access point leads to it; None for a whole zone."""
    bars: tuple[DeviceCertificate, ...]
    """Its open bars, by name."""
    updates: tuple[UrgentUpdate, ...]
    """The urgent updates and lists that it lacks."""
    is_cut_off: bool
    """True if it may be selling, and reaches neither the ledger nor the observer."""
    heard_ms: int | None
    """None if it was never heard, or only with an implausible time."""
    due_ms: int | None
    """The end of its courier interval, if it has one."""
    reason: Reason
    serials: frozenset[int] = frozenset()
    """All its bars and gateways."""


def find_stops(
    views: DeviceViews,
    network: Network,
    undelivered: Sequence[UndeliveredUpdate],
    awaiting: Collection[int] = (),
    *,
    night: Night | None = None,
) -> list[Stop]:
    """Return the stops by reason, and then the one that has waited longest first.

    The bars whose serials are in `awaiting` count as open, because a phone owes them acknowledgements.
    """
    config = views.venue.document()
    intervals_min = {} if config is None else dict(config.courier_zones)
    selling = open_bars(views, awaiting, night=night)
    has_unlocated_bar = any(bar.serial not in network.zones for bar in selling)
    in_contact = network.local if network.observer.serial in network.connected else network.local | network.connected
    lacking = [(item, {bar.serial for bar in item.bars}) for item in undelivered]
    stops = []
    for zone, access_point, members in _find_places(views, network):
        bars = tuple(bar for bar in selling if bar.serial in members)
        may_sell = bool(bars) if members else has_unlocated_bar
        is_cut_off = may_sell and members.isdisjoint(in_contact)
        serial = None if access_point is None else access_point.serial
        updates = tuple(item.update for item, serials in lacking if zone in item.zones or serial in serials)
        if not (is_cut_off or updates):
            continue
        heard_ms = network.last_contact_ms(members)
        due_ms = None
        if heard_ms is not None and zone in intervals_min:
            due_ms = heard_ms + 60_000 * intervals_min[zone]
        reason = choose_reason(updates, heard_ms, due_ms, network.observer.now_ms)
        name = None if access_point is None else access_point.name
        stops.append(Stop(zone, name, bars, updates, is_cut_off, heard_ms, due_ms, reason, frozenset(members)))
    return sorted(stops, key=lambda stop: (list(Reason).index(stop.reason), stop.heard_ms or 0, stop.zone))


def choose_reason(updates: Sequence[UrgentUpdate], heard_ms: int | None, due_ms: int | None, now_ms: int) -> Reason:
    if any(update.is_urgent for update in updates):
        return Reason.URGENT
    if updates:
        return Reason.LISTS
    if heard_ms is None:
        return Reason.NO_CONTACT
    if due_ms is not None and due_ms < now_ms:
        return Reason.OVERDUE
    return Reason.WAITING


def _find_places(views: DeviceViews, network: Network) -> Iterator[tuple[str, DeviceCertificate | None, set[int]]]:
    """Yield each place's zone, its access point unless it is the whole zone, and the serials of its devices."""
    config = views.venue.document()
    by_zone = defaultdict[str, set[int]](set, {zone: set() for zone in (() if config is None else config.zones)})
    for serial, zone in network.zones.items():
        by_zone[zone].add(serial)
    access_points = [device for device in views.devices.all() if device.serial in network.access_points]
    for zone, members in by_zone.items():
        entrances: dict[frozenset[int], DeviceCertificate | None] = {}
        for device in access_points:
            if device.serial in members:
                entrances.setdefault(network.islands[device.serial], device)
        if connected := members & network.connected:
            entrances.setdefault(network.islands[min(connected)], None)
        if len(entrances) > 1:
            yield from ((zone, device, members & island) for island, device in entrances.items())
        else:
            yield zone, None, members
