"""The zones and bars that are not known to have an urgent update. Phones and the night report share these rules.

* Only *open* bars count: those that may still sell in the newest night.
* A bar needs no taps of a replaced or copied wristband if a standing update already makes it decline that. A metered
  zone never gets those taps.
* A zone lacks an update while none of its open bars is known to have it. After that, its network does the rest.
* A bar whose zone is unknown may be in any configured zone of which no bar is known.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Role
from mesh.core.zone import plain_zone
from mesh.payments.entries.heartbeat import Heartbeat
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.urgent_updates import UrgentUpdate
from mesh.payments.views.night.division import Night
from mesh.payments.views.night.nights import current_night, find_nights


class UndeliveredUpdate(Struct, frozen=True):
    update: UrgentUpdate
    bars: tuple[DeviceCertificate, ...]
    """The open bars that are not known to have it, by name."""
    zones: tuple[str, ...]
    """The zones in which no open bar is known to have it."""


def listed_zones(views: DeviceViews) -> dict[int, str]:
    """Return the zones that the device list gives bars and gateways, by serial. A device's own setting may differ."""
    config = views.venue.document()
    listed = {} if config is None else dict(config.device_zones)
    stationary = (device for device in views.devices.all() if device.roles & {*SELLING, Role.GATEWAY})
    return {device.serial: listed[device.name] for device in stationary if device.name in listed}


def locate_devices(views: DeviceViews, observed: Mapping[int, str]) -> dict[int, str]:
    """Return the zones of bars and gateways by serial, as configured. `observed` overrides their heartbeats."""
    config, heartbeats = views.venue.document(), _last_heartbeats(views)
    zones = listed_zones(views) | {device.serial: last.zone for device, last in heartbeats.items()}
    zones |= {serial: zone for serial, zone in observed.items() if zone}  # An archive omits its peers' zones.
    spelling = {plain_zone(zone): zone for zone in (*zones.values(), *(() if config is None else config.zones))}
    stationary = (device.serial for device in views.devices.all() if device.roles & {*SELLING, Role.GATEWAY})
    return {serial: spelling[plain_zone(zones[serial])] for serial in stationary if zones.get(serial)}


def is_in_service(views: DeviceViews, device: DeviceCertificate) -> bool:
    return not (device.serial in views.trust.revocations or views.closes.is_retired(device.serial))


def find_gateways(views: DeviceViews) -> list[DeviceCertificate]:
    """Return the gateways in service, by name. One that was never heard is a spare, unless there is no other."""
    gateways = [one for one in views.devices.all() if Role.GATEWAY in one.roles and is_in_service(views, one)]
    heard = _last_heartbeats(views)
    return [gateway for gateway in gateways if gateway in heard] or gateways


def find_carriers(views: DeviceViews) -> Iterator[DeviceCertificate]:
    """Yield the devices in service whose last heartbeat reports a working uplink of their own."""
    for device, heartbeat in _last_heartbeats(views).items():
        is_working = heartbeat.uplink is not None and heartbeat.uplink.down_s is None
        if is_working and not heartbeat.is_relayed and is_in_service(views, device):
            yield device


def _last_heartbeats(views: DeviceViews) -> dict[DeviceCertificate, Heartbeat]:
    return {
        log.device: log.newest for log in sorted(views.heartbeats.logs(), key=lambda log: (log.time_ms, log.log_id))
    }


def uplink_zones(views: DeviceViews, zones: Mapping[int, str]) -> set[str]:
    """Return the zones with a gateway, or with a bar whose last heartbeat reports a working uplink."""
    uplinks = {device.serial: heartbeat.uplink for device, heartbeat in _last_heartbeats(views).items()}
    serials = {serial for serial, uplink in uplinks.items() if uplink is not None and uplink.down_s is None}
    serials |= {device.serial for device in views.devices.all() if Role.GATEWAY in device.roles}
    return {zones[serial] for serial in serials & zones.keys() if serial not in views.trust.revocations}


def find_undelivered(
    views: DeviceViews,
    updates: Sequence[UrgentUpdate],
    zones: Mapping[int, str],
    holders: Collection[int] = (),
    *,
    night: Night | None = None,
) -> list[UndeliveredUpdate]:
    """Return the updates that an open bar may lack, most important type first.

    Args:
        zones: The result of :func:`locate_devices`.
        holders: The serials of devices that have all the updates, confirmed or not.
    """
    return _find_among(open_bars(views, night=night), views, updates, zones, holders) if updates else []


def find_undelivered_lists(
    views: DeviceViews, zones: Mapping[int, str], holders: Collection[int], *, night: Night | None = None
) -> Iterator[UndeliveredUpdate]:
    """Yield the lists that a bar may lack, unless it was enrolled after their last change.

    A closed bar needs them for the next night. In a zone with an uplink, it gets them when it starts.
    """
    is_over = views.closes.last_night() is not None
    remote = set() if is_over else set(zones.values()) - uplink_zones(views, zones)
    in_service = open_bars(views, {serial for serial, zone in zones.items() if zone in remote}, night=night)
    for update in views.list_updates.current():
        bars = [bar for bar in in_service if views.list_updates.has_changed_since_enrolment(update.type, bar)]
        yield from _find_among(bars, views, [update], zones, holders)


def _find_among(
    bars: Sequence[DeviceCertificate],
    views: DeviceViews,
    updates: Sequence[UrgentUpdate],
    zones: Mapping[int, str],
    holders: Collection[int],
) -> list[UndeliveredUpdate]:
    asked = {key_id(bar.log_key): bar for bar in bars if bar.serial not in holders}
    lacking: defaultdict[int, list[DeviceCertificate]] = defaultdict(list)
    standing_ids = {update.id: update.standing_id for update in updates}
    for bar, update_ids in views.confirmations.unconfirmed(standing_ids.keys(), asked).items():
        for update_id in update_ids:
            standing_id = standing_ids[update_id]
            if standing_id is None or not views.confirmations.has_confirmed(asked[bar], standing_id):
                lacking[update_id].append(asked[bar])

    config, members = views.venue.document(), _count_by_zone(bars, zones)
    unexplored = set(() if config is None else config.zones) - set(zones.values())

    def describe(update: UrgentUpdate) -> UndeliveredUpdate:
        groups = _count_by_zone(lacking[update.id], zones)
        names = {zone for zone, count in groups.items() if zone is not None and count == members[zone]}
        names |= unexplored if None in groups else set()
        return UndeliveredUpdate(update, tuple(lacking[update.id]), tuple(sorted(names)))

    return [describe(update) for update in sorted(updates, key=UrgentUpdate.rank) if update.id in lacking]


def open_bars(
    views: DeviceViews, reopening: Collection[int] = (), *, night: Night | None = None
) -> list[DeviceCertificate]:
    """Return the bars in service that have not closed the newest night, or whose serial is in `reopening`, by name.

    Finding that `night` is the costly part, so a caller with several queries passes it in.
    """
    night = night or current_night(find_nights(views))
    parts = (part for part in night.devices if not part.write_off)
    bars = (part.device for part in parts if not part.close or part.device.serial in reopening)
    return [bar for bar in bars if is_in_service(views, bar)]


def _count_by_zone(bars: Iterable[DeviceCertificate], zones: Mapping[int, str]) -> Counter[str | None]:
    return Counter(zones.get(bar.serial) for bar in bars)
