"""The night report's section on devices, links and couriers: what is running, and what reaches what."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import permutations
from typing import Any, Final

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Role
from mesh.core.zone import plain_zone
from mesh.limits import CARRYING_PHONES_MAX
from mesh.payments.entries.heartbeat import ContactType
from mesh.payments.entries.latency_body import Distribution
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.liveness import DeviceLiveness, Liveness
from mesh.payments.views.night.metered_site import Viewpoint, find_unknown_devices
from mesh.payments.views.night.network import Network, Observer, survey_network
from mesh.payments.views.night.power_cuts import find_dark_devices
from mesh.payments.views.night.report import Contact, Courier, Gateway, Link, Presence, TapLatency
from mesh.payments.views.night.undelivered import listed_zones, locate_devices
from mesh.values import replace

type LiveStatus = Mapping[str, Any]
"""The status document of a running program (docs/spec/status.md)."""
CLOCK_SKEW_MS_MAX: Final = 5 * 60_000
_VISIT_MS: Final = 60_000
"""A peer's report from this soon after a phone's visit probably came with that phone, which is the real contact."""


class PresenceSection(Struct, frozen=True):
    devices: Mapping[int, Presence]
    """Every known device, by serial."""
    gateways: tuple[Gateway, ...]
    links: tuple[Link, ...]
    couriers: tuple[Courier, ...]
    latency: TapLatency | None
    newest_ms: int | None
    """The last time that another device was heard."""
    wrong_clocks: tuple[str, ...]
    """The names of the devices whose clocks disagree with the others."""
    in_use: tuple[DeviceCertificate, ...]
    """The devices that are not revoked, not switched off for good, and not unknown."""
    clock_offsets_ms: Mapping[int, int]
    """How far each device's clock is ahead of the observer's, by serial."""
    network: Network
    unknown: frozenset[int]
    """The serials of the devices that the observer cannot judge, because its site is metered."""


class _Visit(Struct, frozen=True, order=True):
    time_ms: int
    phone: bytes
    serial: int


def presence_section(
    holdings: Holdings, now_ms: int, live: LiveStatus | None, *, is_metered: bool = False
) -> PresenceSection:
    """`is_metered` is the observer's setting, for when neither `live` nor its heartbeats state it."""
    views, own = holdings.views, holdings.certificate.serial
    stamps = [(holdings.geneses[log_id].certificate.serial, ms) for log_id, ms in holdings.last_ms.items()]
    linked = None if live is None else {int(peer["serial"]) for peer in live["peers"]}
    contacts = () if live is None else live.get("settlement", {}).get("contacts", ())
    liveness = Liveness(views, own, now_ms, linked, stamps, [(int(one["serial"]), one["unix_ms"]) for one in contacts])
    visits = sorted(_phone_visits(views, liveness))
    zones, last_visits = listed_zones(views) | _zones(liveness, live), {visit.serial: visit for visit in visits}
    if Role.MANAGER in holdings.certificate.roles:
        zones.pop(own, None)  # An office announces an arbitrary zone, which may be one that couriers serve.
    evidence = {device.serial: liveness.of(device.serial) for device in (holdings.certificate, *views.devices.all())}
    devices = {serial: _presence(one, zones.get(serial), last_visits.get(serial)) for serial, one in evidence.items()}
    awaited = _await_couriers(holdings, devices, evidence, now_ms)
    dark = find_dark_devices(views, liveness, {serial: plain_zone(zones[serial]) for serial in awaited})
    devices |= awaited | {serial: replace(devices[serial], is_active=False) for serial in dark}
    observer = Observer(own, now_ms, linked or (), _reaches_ledger(holdings.certificate, live))
    network = survey_network(views, liveness, observer, locate_devices(views, zones))
    # An observer that has stopped has no links, so it reports what was last known to reach the ledger.
    for serial in network.connected if live is None else network.local:
        devices[serial] = replace(devices[serial], is_connected=devices[serial].is_active)
    is_metered = is_metered or (live is not None and reports_metered(live))
    viewpoint = Viewpoint(holdings.certificate, is_metered, linked or (), zones, holdings.settled_seq)
    unknown = find_unknown_devices(views, liveness, viewpoint)
    devices |= {serial: _as_unknown(devices[serial]) for serial in unknown}
    in_service = _devices_in_use(views, devices)
    in_use = [device for device in in_service if device.serial not in unknown]
    heard = (presence.heard_ms for serial, presence in devices.items() if serial != own)
    links = _links(devices, liveness, live, now_ms)
    gateways = [_update_own(gateway, live) for gateway in _gateways(in_service, devices, liveness)]
    return PresenceSection(
        devices=devices,
        gateways=tuple(_mark_standby_bars(gateways, in_use, network)),
        links=links,
        couriers=(*_phones(holdings, visits, zones), *_courier_devices(in_use, devices, links)),
        latency=_tap_latency(views),
        newest_ms=max((ms for ms in heard if ms is not None and ms <= now_ms), default=None),
        wrong_clocks=tuple(
            device.name
            for device in in_use
            if evidence[device.serial].has_wrong_clock
            or (evidence[device.serial].is_active and abs(liveness.clock_error_ms(device.serial)) > CLOCK_SKEW_MS_MAX)
        ),
        in_use=tuple(in_use),
        clock_offsets_ms={serial: liveness.offset_ms(serial) for serial in devices},
        network=network,
        unknown=unknown,
    )


def reports_metered(live: LiveStatus) -> bool:
    """Return True if a program omits other sites' sales. The uplink of a mere courier does so without the setting."""
    return bool(live.get("metered")) or any(upstream.get("omitted") for upstream in live.get("upstreams") or ())


def _as_unknown(presence: Presence) -> Presence:
    return Presence(heard_ms=presence.heard_ms, zone=presence.zone, is_unknown=True)


def _reaches_ledger(own: DeviceCertificate, live: LiveStatus | None) -> bool:
    return Role.SETTLEMENT in own.roles or has_working_uplink(live)


def has_working_uplink(live: LiveStatus | None) -> bool:
    return any(ledger["reached"] and not ledger["trouble"] for ledger in _ledger_upstreams(live))


def _ledger_upstreams(live: LiveStatus | None) -> list[Mapping[str, Any]]:
    upstreams = None if live is None else live.get("upstreams")
    return [upstream for upstream in upstreams or () if upstream["upstream"].startswith("https:")]


def _devices_in_use(views: DeviceViews, presence: Mapping[int, Presence]) -> list[DeviceCertificate]:
    sign_offs = (entry.body for entry in views.closes.sign_offs())
    given_up = {one.serial for one in sign_offs if one.type in {SignOffType.RETIRED, SignOffType.LOST}}
    gone = {serial for serial, device in presence.items() if serial in given_up and not device.is_active}
    return [one for one in views.devices.all() if one.serial not in gone and one.serial not in views.trust.revocations]


def _presence(evidence: DeviceLiveness, zone: str | None, visit: _Visit | None) -> Presence:
    reached_by = (
        None if evidence.last_peer is None else Contact(evidence.last_peer[0].name, False, evidence.last_peer[1])
    )
    if visit is not None and (reached_by is None or reached_by.time_ms < visit.time_ms + _VISIT_MS):
        reached_by = Contact(_phone_name(visit.phone), True, visit.time_ms)
    return Presence(evidence.is_active, evidence.heard_ms, zone, reached_by)


def _await_couriers(
    holdings: Holdings, presence: Mapping[int, Presence], evidence: Mapping[int, DeviceLiveness], now_ms: int
) -> dict[int, Presence]:
    """Return the presence of the devices whose updates reach the observer only by courier."""
    config = holdings.views.venue.document()
    intervals = {} if config is None else {plain_zone(zone): minutes for zone, minutes in config.courier_zones}
    zones = {serial: plain_zone(one.zone) for serial, one in presence.items() if one.zone and intervals}
    own_zone, awaited = zones.get(holdings.certificate.serial, ""), {}
    for serial, zone in zones.items():
        device, witness = presence[serial], evidence[serial].last_peer
        minutes = 0 if zone == own_zone else max(intervals.get(zone, 0), intervals.get(own_zone, 0))
        has_failed = evidence[serial].is_lost and witness is not None and zones.get(witness[0].serial) == zone
        if minutes and not has_failed and device.heard_ms is not None:
            due_ms = device.heard_ms + 60_000 * minutes
            is_in_time = device.heard_ms <= now_ms <= due_ms
            awaited[serial] = replace(device, courier_due_ms=due_ms, awaits_courier=is_in_time)
    return awaited


def _zones(liveness: Liveness, live: LiveStatus | None) -> dict[int, str]:
    """A hello names the zone in ASCII, so a peer's own heartbeat is preferred."""
    zones = {} if live is None else {int(peer["serial"]): peer["zone"] for peer in live["peers"]}
    zones |= {serial: log.newest.zone for serial, log in liveness.newest.items()}
    if live is not None and live["zone"]:
        zones[int(live["serial"])] = live["zone"]
    return zones


def _gateways(
    devices: Iterable[DeviceCertificate], presence: Mapping[int, Presence], liveness: Liveness
) -> Iterator[Gateway]:
    has_carrier = any(log.has_uplink and liveness.of(serial).is_active for serial, log in liveness.newest.items())
    for device in devices:
        log = liveness.newest.get(device.serial)
        name, serial, evidence = device.name, str(device.serial), presence[device.serial]
        if log is not None and (uplink := log.newest.uplink) is not None and not evidence.is_unknown:
            since_ms = (
                None
                if uplink.down_s is None
                else liveness.local_ms(device.serial, log.signed_ms - 1000 * uplink.down_s)
            )
            yield Gateway(
                name,
                serial,
                evidence,
                uplink.down_s is None,
                since_ms,
                uplink.unforwarded_entries,
                is_relayed=log.newest.is_relayed,
            )
        elif Role.GATEWAY in device.roles:
            is_standby = has_carrier and log is not None and not evidence.is_unknown
            yield Gateway(name, serial, evidence, None, None, None, is_standby=is_standby)


def _update_own(gateway: Gateway, live: LiveStatus | None) -> Gateway:
    """The observer's program knows the state of its uplink before its next heartbeat says so."""
    if live is None or live["serial"] != gateway.serial or gateway.is_relayed:
        return gateway
    services = _ledger_upstreams(live)
    if gateway.uplink_up is not False and any(service["trouble"] for service in services):
        return replace(gateway, uplink_up=False, is_standby=False)
    if gateway.uplink_up is not True and services and all(service["reached"] for service in services):
        return Gateway(gateway.name, gateway.serial, gateway.presence, True, None, None)
    return gateway


def _mark_standby_bars(
    gateways: Sequence[Gateway], devices: Iterable[DeviceCertificate], network: Network
) -> Iterator[Gateway]:
    """A bar needs no uplink while its network has one. Where a phone relays, bars keep trying their own in vain."""
    uplinks = {int(gateway.serial) for gateway in gateways if gateway.uplink_up and gateway.presence.is_running}
    bars = {device.serial for device in devices if device.roles & SELLING}
    served = {serial for serial in bars if not uplinks.isdisjoint(network.islands.get(serial, ()))}
    for gateway in gateways:
        if gateway.is_relayed and not gateway.presence.is_active and int(gateway.serial) in bars:
            continue  # Its phone has moved on, which is no gateway's failure.
        if gateway.uplink_up is False and int(gateway.serial) in served:
            yield Gateway(gateway.name, gateway.serial, gateway.presence, None, None, None, is_standby=True)
        else:
            yield gateway


def _links(
    presence: Mapping[int, Presence], liveness: Liveness, live: LiveStatus | None, now_ms: int
) -> tuple[Link, ...]:
    """Return the links between active devices, each as the end that reported last describes it."""
    reports: dict[int, tuple[int, dict[int, int]]] = {}
    for serial, log in liveness.newest.items():
        if (time_ms := liveness.local_ms(serial, log.signed_ms)) is not None:
            peers = ((liveness.serial_of(link.peer), link.lag_entries) for link in log.newest.links)
            reports[serial] = time_ms, {peer: lag for peer, lag in peers if peer is not None}
    if live is not None:
        lags = {int(one["serial"]): one["they_lack"]["entries"] + one["we_lack"]["entries"] for one in live["peers"]}
        reports[int(live["serial"])] = now_ms, lags
    active = {serial for serial, evidence in presence.items() if evidence.is_active}
    links = {
        frozenset((serial, peer)): Link(str(min(serial, peer)), str(max(serial, peer)), lag, time_ms)
        for serial, (time_ms, lags) in sorted(reports.items())
        for peer, lag in lags.items()
        if peer != serial and {serial, peer} <= active and (peer not in reports or reports[peer][0] <= time_ms)
    }
    return tuple(sorted(links.values(), key=lambda link: (link.first, link.second)))


def _phone_visits(views: DeviceViews, liveness: Liveness) -> Iterator[_Visit]:
    pickups = ((phone, serial, liveness.local_ms(serial, ms)) for phone, serial, ms in views.carried.visits())
    contacts = (
        (contact.party, log.device.serial, liveness.logged_ms(log, contact.time_ms))
        for log in liveness.logs
        for contact in log.contacts
        if contact.type is ContactType.PHONE
    )
    return (_Visit(time_ms, phone, serial) for phone, serial, time_ms in (*pickups, *contacts) if time_ms is not None)


def _phone_name(phone: bytes) -> str:
    """Return the name that the phone's own page shows."""
    return f"phone {phone.hex()[:4]}"


def _phones(holdings: Holdings, visits: Iterable[_Visit], zones: Mapping[int, str]) -> Iterator[Courier]:
    """Yield the phones, most recently seen first. `visits` is in ascending order of time."""
    loads = holdings.views.carried.carrying(holdings.settled_seq)
    logs = {load.phone: [log_id for log_id, _ in load.logs] for load in loads}
    for visit in sorted({visit.phone: visit for visit in visits}.values(), reverse=True)[:CARRYING_PHONES_MAX]:
        geneses = (holdings.geneses.get(log_id) for log_id in logs.get(visit.phone, ()))
        authors = sorted({genesis.certificate.name for genesis in geneses if genesis is not None})
        yield Courier(_phone_name(visit.phone), zones.get(visit.serial), visit.time_ms, tuple(authors))


def _courier_devices(
    devices: Iterable[DeviceCertificate], presence: Mapping[int, Presence], links: Iterable[Link]
) -> Iterator[Courier]:
    """Yield the couriers that have been heard. They do not report which entries they carry."""
    peers = {int(one): int(other) for link in links for one, other in permutations((link.first, link.second))}
    for device in devices:
        evidence = presence[device.serial]
        if Role.COURIER in device.roles and evidence.heard_ms is not None:
            zone = presence[peers.get(device.serial, device.serial)].zone  # Its own heartbeat may predate its arrival.
            yield Courier(device.name, zone or evidence.zone, evidence.heard_ms, (), device.serial in peers)


def _tap_latency(views: DeviceViews) -> TapLatency | None:
    venue: Counter[int] = Counter()
    p99s = []
    for serial, bins in views.tap_durations.bins_by_device().items():
        if (device := views.devices.by_serial(serial)) is not None:
            venue.update(bins)
            p99s.append((_distribution(bins).quantile_us(0.99), device.name))
    if not p99s:
        return None
    taps = _distribution(venue)
    p50, p90, p99, p999 = (round(taps.quantile_us(quantile) / 1000, 1) for quantile in (0.5, 0.9, 0.99, 0.999))
    return TapLatency(taps.count, p50, p90, p99, p999, slowest_device=max(p99s)[1])


def _distribution(bins: Mapping[int, int]) -> Distribution:
    distribution = Distribution()
    distribution.add_bins(bins)
    return distribution
