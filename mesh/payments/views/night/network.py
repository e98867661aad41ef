"""Which devices reach each other, the ledger and phones, as far as one observer knows (docs/spec/updates.md)."""

from collections.abc import Collection, Iterable, Iterator, Mapping

from msgspec import Struct

from mesh.core.kinds import Role
from mesh.payments.entries.confirmation import access_point_id
from mesh.payments.entries.heartbeat import ContactType
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.heartbeats import LogHeartbeats
from mesh.payments.views.night.liveness import Liveness
from mesh.payments.views.night.undelivered import find_gateways, is_in_service


class Observer(Struct, frozen=True):
    """A device's first-hand knowledge, which overrides heartbeats."""

    serial: int
    now_ms: int
    linked: Collection[int]
    reaches_ledger: bool


class Network(Struct, frozen=True):
    """The devices in service, by serial. Times are on the observer's clock."""

    observer: Observer
    zones: Mapping[int, str]
    islands: Mapping[int, frozenset[int]]
    """The devices that each one reaches without a courier, including itself."""
    connected: frozenset[int]
    """The island of the ledger. If nothing reaches a ledger, those of the gateways, where sales wait for one."""
    access_points: frozenset[int]
    """The devices that are known to serve phones."""
    heard_ms: Mapping[int, int]

    @property
    def local(self) -> frozenset[int]:
        """The observer's own island."""
        return self.islands[self.observer.serial]

    def last_contact_ms(self, serials: Iterable[int]) -> int | None:
        """Return when any of these devices was last heard, or None if no plausible time is known."""
        return max((self.heard_ms[serial] for serial in serials if serial in self.heard_ms), default=None)


def survey_network(
    views: DeviceViews, liveness: Liveness, observer: Observer, zones: Mapping[int, str], visited: Collection[int] = ()
) -> Network:
    """Return the network. `zones` is the result of `locate_devices`, and a phone has `visited` those serials."""
    serials = {observer.serial, *(device.serial for device in views.devices.all() if is_in_service(views, device))}
    evidence = {serial: liveness.of(serial) for serial in serials}
    active = {serial for serial in serials if evidence[serial].is_active}
    logs = {serial: log for serial, log in liveness.newest.items() if serial in serials}
    # A courier device may have left its links behind.
    staying = serials - {serial for serial, log in logs.items() if Role.COURIER in log.device.roles}
    links = [link for link in _find_links(liveness, observer, active) if link <= staying]
    links.append({observer.serial, *serials.intersection(observer.linked)})
    # A relaying phone may leave at any time, so only a recent report of one counts.
    carriers = {serial for serial, log in logs.items() if log.is_carrier or (log.has_uplink and serial in active)}
    carriers.discard(observer.serial)
    if observer.reaches_ledger:
        carriers.add(observer.serial)
    # Silence proves nothing to an observer that is cut off itself.
    if carriers & active & _merge(serials, links)[observer.serial]:
        carriers &= active
    hubs = carriers or {gateway.serial for gateway in find_gateways(views)}
    islands = _merge(serials, [*links, carriers])
    heard = {serial: device.heard_ms for serial, device in evidence.items() if not device.has_wrong_clock}
    return Network(
        observer=observer,
        zones={serial: zone for serial, zone in zones.items() if serial in serials},
        islands=islands,
        connected=frozenset(serial for hub in hubs for serial in islands[hub]),
        access_points=frozenset(visited) | {serial for serial, log in logs.items() if _serves_phones(views, log)},
        heard_ms={serial: time_ms for serial, time_ms in heard.items() if time_ms is not None},
    )


def _find_links(liveness: Liveness, observer: Observer, active: Collection[int]) -> Iterator[set[int]]:
    """Yield the ends of each link between other devices that the end which reported last still lists."""
    reported_ms = {serial: liveness.local_ms(serial, log.signed_ms) or 0 for serial, log in liveness.newest.items()}
    for serial, log in liveness.newest.items():
        for link in log.newest.links:
            peer = liveness.serial_of(link.peer)
            if peer is None or observer.serial in {serial, peer}:
                continue
            # An office writes no heartbeats, so it never reports the end of a link.
            is_current = reported_ms[peer] <= reported_ms[serial] if peer in reported_ms else serial in active
            if is_current:
                yield {serial, peer}


def _merge(serials: Iterable[int], groups: Iterable[set[int]]) -> dict[int, frozenset[int]]:
    """Return the connected component of each serial, given groups whose members reach each other."""
    islands = {serial: frozenset({serial}) for serial in serials}
    for group in groups:
        parts = {islands[serial] for serial in group}
        if len(parts) > 1:
            merged = frozenset[int]().union(*parts)
            islands.update(dict.fromkeys(merged, merged))
    return islands


def _serves_phones(views: DeviceViews, log: LogHeartbeats) -> bool:
    """A phone's visit shows an access point too, also before its announcement has arrived."""
    if views.confirmations.has_confirmed(log.device, access_point_id(log.log_id)):
        return True
    return any(contact.type is ContactType.PHONE for contact in log.contacts)
