"""The night report's sections on places that are cut off or lack updates (docs/spec/updates.md)."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final

from mesh.core.kinds import Role
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.urgent_updates import UpdateType
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.network import Network
from mesh.payments.views.night.report import CourierStop, PendingUpdate, Presence, Problem, Severity, ZoneBacklog
from mesh.payments.views.night.stops import Stop, find_stops
from mesh.payments.views.night.undelivered import find_undelivered, find_undelivered_lists, locate_devices
from mesh.payments.views.wristbands.number import wristband_number

_NOUNS: Final[Mapping[str, str]] = {
    UpdateType.BLOCK: "wristband block",
    UpdateType.REVOCATION: "revocation",
    UpdateType.FORK: "device fork alert",
    UpdateType.DECISION: "case decision",
    UpdateType.REISSUE: "wristband replacement",
    UpdateType.TICKET: "duplicate ticket alert",
    UpdateType.LOST: "lost wristband update",
    UpdateType.PRICES: "price list",
    UpdateType.STAFF: "staff list",
    UpdateType.STOCK: "stock list",
    UpdateType.SETTINGS: "settings change",
}


def stops_section(views: DeviceViews, network: Network, unknown: Collection[int] = ()) -> Iterator[CourierStop]:
    """Yield the couriers' stops, each with its exposure to a clone. Nothing is claimed about `unknown` serials."""
    config = views.venue.document()
    holders = {network.observer.serial, *unknown}
    urgent = find_undelivered(views, views.urgent_updates.all(), network.zones, holders)
    lists = find_undelivered_lists(views, network.zones, holders)
    for stop in find_stops(views, network, [*urgent, *lists]):
        if unknown and stop.serials.issubset(unknown):
            continue
        updates = tuple(update.type.value for update in stop.updates)
        limit_minor = _clone_limit_minor(stop, network, config) if stop.is_cut_off and config is not None else None
        yield CourierStop(stop.zone, stop.bar, stop.reason, updates, stop.heard_ms, stop.due_ms, limit_minor)


def _clone_limit_minor(stop: Stop, network: Network, config: VenueConfig) -> int:
    """Each partition accepts a clone up to the offline limits. Bars that were never heard count as one partition."""
    has_till: defaultdict[frozenset[int] | None, bool] = defaultdict(bool)
    for bar in stop.bars:
        partition = network.islands[bar.serial] if bar.serial in network.heard_ms else None
        has_till[partition] |= Role.TILL in bar.roles
    tills = has_till.values() if stop.bars else [True]  # A zone without known bars may have a till.
    return sum(config.limits.spendable_minor(config.per_tap_cap_minor, has_till=till) for till in tills)


def backlogs_section(
    holdings: Holdings, presence: Mapping[int, Presence]
) -> tuple[tuple[ZoneBacklog, ...], list[Problem]]:
    """Return the backlog of each zone, and a problem for each zone that lacks an update."""
    observed = {serial: device.zone for serial, device in presence.items() if device.zone}
    views, observer = holdings.views, holdings.certificate.serial
    zones = locate_devices(views, observed)
    bars: defaultdict[str | None, set[str]] = defaultdict(set)
    updates: defaultdict[str | None, list[PendingUpdate]] = defaultdict(list)
    unknown = {serial for serial, device in presence.items() if device.is_unknown}  # Their confirmations never arrive.
    for item in find_undelivered(views, views.urgent_updates.all(), zones, {observer, *unknown}):
        for bar in item.bars:
            bars[zones.get(bar.serial)].add(bar.name)
        wristband = None if item.update.card is None else wristband_number(item.update.card)
        for zone in {*item.zones, *(zones.get(bar.serial) for bar in item.bars)}:
            updates[zone].append(PendingUpdate(item.update.type.value, wristband, zone in item.zones))
    ordered = sorted(updates, key=lambda zone: (zone is None, zone))
    backlogs = tuple(ZoneBacklog(zone, tuple(sorted(bars[zone])), tuple(updates[zone])) for zone in ordered)
    return backlogs, list(filter(None, map(_problem, backlogs)))


def _problem(backlog: ZoneBacklog) -> Problem | None:
    """A single bar that lags behind its zone is silent, and has its own problem."""
    updates = [update for update in backlog.updates if update.is_whole_zone]
    if backlog.zone is None or not updates:
        return None
    text = f"Zone {backlog.zone} has not confirmed receiving {describe_updates(update.type for update in updates)}."
    if any(update.wristband is not None for update in updates):
        text += " A blocked wristband may still pay there."
    remedy = f"Check the network or uplink of {backlog.zone}. If it has neither, send a courier there and back."
    occurrence = " ".join(sorted(update.wristband or update.type for update in updates))
    return Problem("undelivered", Severity.WARNING, backlog.zone, text, remedy, occurrence=occurrence)


def describe_updates(types: Iterable[str]) -> str:
    """Count updates by type, as in "2 wristband blocks and 1 revocation"."""
    counts = Counter(_NOUNS.get(type_, type_) for type_ in types)
    *others, last = (f"{count:,} {noun}{'' if count == 1 else 's'}" for noun, count in counts.items())
    return f"{', '.join(others)} and {last}" if others else last
