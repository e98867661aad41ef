"""Order the stops for one phone (docs/spec/updates.md). No I/O: the server and the simulator share this code.

Urgent updates go first, then the phone's sales, then lists, and then the place that has waited longest. A place's wait
starts again when this phone visits or skips it, and when another phone is sent there. So no place starves the others,
even if it is dead or its clock is wrong.

A gateway that may be off does not keep a courier from the zones: without a ledger, only phones expose copies there.
"""

import hashlib
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Lane
from mesh.core.zone import plain_zone
from mesh.courier.exchange import VisitPlan
from mesh.courier.messages import Outcome, Visit
from mesh.courier.parcels import ChunkName
from mesh.courier.snapshot import Snapshot
from mesh.limits import CARRYING_PHONES_MAX
from mesh.payments.device.clock_readings import put_newest
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.urgent_updates import UrgentUpdate
from mesh.payments.views.night.liveness import GRACE_MS, Liveness
from mesh.payments.views.night.metered_site import Viewpoint, find_unknown_devices
from mesh.payments.views.night.network import Network, Observer, survey_network
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.night.stops import Reason, Stop, choose_reason, find_stops
from mesh.payments.views.night.undelivered import (
    UndeliveredUpdate,
    find_undelivered,
    find_undelivered_lists,
    locate_devices,
)
from mesh.values import replace

ROUND_MS: Final = 5 * 60_000
"""A place without a courier interval is worth a visit after this time. Others are after half of their interval."""
SKIP_MS: Final = 15 * 60_000
"""A phone is not sent to a place for this long after its courier has skipped it."""
HEAD_START_MS: Final = 2 * 60_000
"""A delivery has no priority for this long after another phone was given the same one."""
_PRIORITIES: Final = (Reason.URGENT, Reason.SALES, Reason.LISTS)


@dataclass(frozen=True, slots=True)
class Survey:
    """What a device knows about the venue, including what one phone has told it."""

    network: Network
    stops: Sequence[Stop]
    undelivered: Sequence[UndeliveredUpdate]
    access_points: Sequence[DeviceCertificate]
    visits: Sequence[Visit]
    bar_zones: Collection[str]
    """The zones with a bar. Any other may be a rented server, where nobody can walk."""
    last_relayed: Sequence[DeviceCertificate]
    """The access points elsewhere that had a relaying phone when they were last heard, however long ago."""
    is_gateway_lost: bool
    """True if the devices that should reach the ledger were last heard by a peer that has since lost its link."""
    silence_ms: Mapping[int, int]
    """How long each device has not been heard, if it has had a peer. Otherwise its clock may just be slow."""

    @property
    def delivery_points(self) -> list[DeviceCertificate]:
        """The devices that serve phones and reach the ledger."""
        return [device for device in self.access_points if device.serial in self.network.connected]

    def outcome(self, unsettled: Collection[int]) -> Outcome:
        """Return the outcome of this visit for a phone with unsettled sales of these serials."""
        waiting = self.network.local - self.network.connected
        return Outcome.SYNCED if waiting.isdisjoint(unsettled) else Outcome.COLLECTED


@dataclass(frozen=True, slots=True)
class Direction:
    """One reason for a phone to go to a place. The phone crosses off each reason separately."""

    zone: str | None
    """None if the way to the ledger is not known."""
    bar: str | None
    reason: Reason
    access_points: tuple[str, ...]
    heard_ms: int | None
    ready_ms: int = 0
    """The time from which the walk is worthwhile."""
    skipped_ms: int | None = None
    """When the courier skipped it, unless it has been heard since."""
    updates: tuple[UrgentUpdate, ...] = ()
    sales: frozenset[int] = frozenset()
    """The serials of the bars whose sales it delivers."""

    @property
    def place(self) -> tuple[str | None, str | None]:
        return self.zone, self.bar

    def covers(self, other: Direction) -> bool:
        """Return True if a phone that follows this direction also does the job of `other`."""
        is_alike = (self.place, self.reason, self.updates) == (other.place, other.reason, other.updates)
        return is_alike and self.sales >= other.sales


def survey_venue(
    views: DeviceViews,
    observer: Observer,
    visits: Sequence[Visit],
    *,
    peer_zones: Mapping[int, str],
    updates: Sequence[UrgentUpdate],
    holders: Collection[int],
    is_metered: bool = False,
) -> Survey:
    """Find the stops. `peer_zones` includes the observer's own, and the serials in `holders` have all `updates`."""
    devices = views.devices.all()
    by_name = {visit.bar: visit for visit in visits if visit.outcome is not Outcome.SKIPPED}
    visited = {device.serial: by_name[device.name] for device in devices if device.name in by_name}
    zones = locate_devices(views, {serial: visit.zone for serial, visit in visited.items()} | dict(peer_zones))
    liveness = Liveness(views, observer.serial, observer.now_ms, observer.linked, views.open_bars.stamps())
    network = survey_network(views, liveness, observer, zones, visited)
    unknown: frozenset[int] = frozenset()
    # No heartbeat or confirmation comes from other sites, so a phone would always be sent there. That is of use only
    # while the ledger does not pass this site's entries on.
    if observer.reaches_ledger and (own := views.devices.by_serial(observer.serial)) is not None:
        viewpoint = Viewpoint(own, is_metered, observer.linked, peer_zones, views.receipts.safe_seq)
        unknown = find_unknown_devices(views, liveness, viewpoint)
    holders = {*holders, *unknown}
    night = current_night(find_nights(views))
    undelivered = find_undelivered(views, updates, zones, holders, night=night)
    undelivered += find_undelivered_lists(views, zones, holders, night=night)
    awaiting = {serial for serial, visit in visited.items() if visit.outcome is Outcome.COLLECTED}
    stops = find_stops(views, network, undelivered, awaiting, night=night)
    stops = [stop for stop in stops if not (unknown and stop.serials <= unknown)]
    located = network.access_points.intersection(network.zones)
    access_points = [device for device in devices if device.serial in located]
    bar_zones = {zones[device.serial] for device in devices if device.roles & SELLING and device.serial in zones}
    relayed = {serial for serial, log in liveness.newest.items() if log.newest.is_relayed} - network.local
    last_relayed = [device for device in access_points if device.serial in relayed]
    is_lost = _is_gateway_lost(network, liveness)
    witnessed = (serial for serial in network.heard_ms if liveness.of(serial).last_peer is not None)
    silence_ms = {serial: observer.now_ms - network.heard_ms[serial] for serial in witnessed}
    return Survey(network, stops, undelivered, access_points, visits, bar_zones, last_relayed, is_lost, silence_ms)


def _is_gateway_lost(network: Network, liveness: Liveness) -> bool:
    """Silence alone proves nothing: a zone that depends on couriers never hears the gateway in time."""
    evidence = [liveness.of(serial) for serial in network.connected]
    if any(device.is_active for device in evidence):
        return False
    heard_ms = network.last_contact_ms(network.connected) or 0
    last_links = (device.last_peer for device in evidence if device.last_peer is not None)
    return any(peer.serial not in network.connected and heard_ms <= time_ms + GRACE_MS for peer, time_ms in last_links)


def unsettled_authors(logs: Snapshot, carried: Iterable[ChunkName], plan: VisitPlan) -> set[int]:
    """Return the serials of the devices whose unsettled money a phone has once it has followed `plan`."""
    names = {*carried, *(offer.chunk.name for offer in plan.take if offer.is_open)}.difference(plan.settled)
    geneses = (logs[name.log_id].state.genesis for name in names if name.log_id in logs)
    return {genesis.certificate.serial for genesis in geneses if genesis.lane is Lane.MONEY}


class _Assignment(NamedTuple):
    direction: Direction
    time_ms: int


class Dispatcher:
    """Remembers where one device has sent phones, so that they spread out."""

    def __init__(self) -> None:
        self._assignments: dict[bytes, _Assignment] = {}
        """By phone, oldest first."""

    def direct(self, phone: bytes, survey: Survey, unsettled: Collection[int]) -> list[Direction]:
        """Return the directions of a phone that carries unsettled sales of the serials in `unsettled`."""
        now_ms = survey.network.observer.now_ms
        directions = [direction for stop in survey.stops for direction in _to_stop(survey, stop, unsettled)]
        ways = _to_ledger(survey, frozenset(unsettled) - survey.network.connected)
        postponed = [way for way in ways if _must_wait(way, survey, directions)]
        directions += ways
        self._forget_finished(directions, now_ms)
        rivals = list(self._find_rivals(phone))
        # Phones that start at different devices break ties differently.
        directions.sort(key=lambda direction: hashlib.sha256(phone + repr(direction.place).encode()).digest())
        directions.sort(key=lambda direction: _rank(direction, rivals, now_ms))
        # After even the stops that are not ready, because the page keeps this order when it is out of range.
        directions.sort(key=lambda direction: direction in postponed)
        own = self._assignments.get(phone)
        shown = next((direction for direction in directions if direction.ready_ms <= now_ms), None)
        if shown is None:
            self._assignments.pop(phone, None)
        elif own is None or not own.direction.covers(shown):
            put_newest(self._assignments, phone, _Assignment(shown, now_ms), CARRYING_PHONES_MAX)
        return directions

    def _forget_finished(self, directions: Iterable[Direction], now_ms: int) -> None:
        """Forget the assignments whose place has been heard since, or that predate a step back of the clock."""
        heard_ms = {direction.place: direction.heard_ms or 0 for direction in directions}
        for phone, (direction, time_ms) in list(self._assignments.items()):
            if not heard_ms.get(direction.place, 0) <= time_ms <= now_ms:
                del self._assignments[phone]

    def _find_rivals(self, phone: bytes) -> Iterator[_Assignment]:
        """Yield the other phones' assignments. Of those with the same place, the first phone keeps it."""
        own_place = None
        for other, assignment in self._assignments.items():
            if other == phone:
                own_place = assignment.direction.place
            elif assignment.direction.place != own_place:
                yield assignment


def _rank(direction: Direction, rivals: Sequence[_Assignment], now_ms: int) -> tuple[int, int, int]:
    sent = [rival for rival in rivals if rival.direction.place == direction.place]
    is_taken = any(rival.direction.covers(direction) and now_ms - rival.time_ms < HEAD_START_MS for rival in sent)
    priority = len(_PRIORITIES)
    if direction.reason in _PRIORITIES and direction.skipped_ms is None and not is_taken:
        priority = _PRIORITIES.index(direction.reason)
    since_ms = max(direction.heard_ms or 0, direction.skipped_ms or 0, *(rival.time_ms for rival in sent))
    return max(direction.ready_ms, now_ms), priority, since_ms


def _to_stop(survey: Survey, stop: Stop, unsettled: Collection[int]) -> Iterator[Direction]:
    """Yield a direction for each reason to visit a stop."""
    names = tuple(device.name for device in survey.access_points if device.serial in stop.serials)
    visits = _visits_to(survey, stop.zone, names if stop.bar else None)
    now_ms = survey.network.observer.now_ms
    direction = _after_visits(Direction(stop.zone, stop.bar, stop.reason, names, stop.heard_ms), visits, now_ms)
    if urgent := tuple(update for update in stop.updates if update.is_urgent):
        yield replace(direction, reason=Reason.URGENT, updates=urgent)
    if lists := tuple(update for update in stop.updates if not update.is_urgent):
        yield replace(direction, reason=Reason.LISTS, updates=lists)
    if not stop.is_cut_off:
        return
    if visits and _owes_acknowledgements(visits[0], stop, now_ms) and stop.serials.isdisjoint(unsettled):
        yield replace(direction, reason=Reason.ACKNOWLEDGEMENTS)
    elif stop.due_ms is None or stop.heard_ms is None:
        yield _as_round(direction, None, now_ms)
    else:
        yield _as_round(direction, stop.due_ms - stop.heard_ms, now_ms)


def _owes_acknowledgements(visit: Visit, stop: Stop, now_ms: int) -> bool:
    """A later contact means that another phone has either brought them, or collected the same sales."""
    left_ms = now_ms - visit.age_ms
    return visit.outcome is Outcome.COLLECTED and (stop.heard_ms or 0) <= left_ms + GRACE_MS


def _to_ledger(survey: Survey, sales: frozenset[int]) -> list[Direction]:
    """Return at most one direction. Even without sales, a phone fetches updates there and reports on its round."""
    network = survey.network
    now_ms = network.observer.now_ms
    if not network.connected or network.observer.serial in network.connected:
        return []
    by_zone: defaultdict[str, list[DeviceCertificate]] = defaultdict(list)
    for device in survey.delivery_points or survey.last_relayed:
        by_zone[network.zones[device.serial]].append(device)
    ways = []
    for zone, points in by_zone.items():
        names = tuple(device.name for device in points)
        heard_ms = network.last_contact_ms(device.serial for device in points)
        way = Direction(zone, names[0], Reason.SALES, names, heard_ms)
        ways.append(_after_visits(way, _visits_to(survey, zone, names), now_ms))
    if not ways:
        return [replace(_guess_way(survey), sales=sales)] if sales else []
    # The most recent report of an uplink is the most likely to still be true.
    best = min(ways, key=lambda way: (way.skipped_ms or 0, -(way.heard_ms or 0)))
    return [replace(best, sales=sales) if sales else _as_round(best, None, now_ms)]


def _must_wait(way: Direction, survey: Survey, others: Iterable[Direction]) -> bool:
    """Return True if the way to the ledger goes after all other stops.

    A gateway that was lost may only be on another network, and one without a known place may be unheard. So either is
    still tried while no zone is overdue. If it is both, the courier would have nowhere to look.
    """
    is_unlocated = way.zone is None
    if survey.is_gateway_lost and is_unlocated:
        return True
    is_zone_overdue = any(other.reason is Reason.OVERDUE and other.skipped_ms is None for other in others)
    return is_zone_overdue and (survey.is_gateway_lost or is_unlocated)


def _guess_way(survey: Survey) -> Direction:
    """Return the way to the ledger while no access point is known there: another zone that reaches it, if any."""
    network = survey.network
    zones = {zone for serial, zone in network.zones.items() if serial in network.connected and zone in survey.bar_zones}
    zone = min(zones - {network.zones.get(network.observer.serial, "")}, default=None)
    way = Direction(zone, None, Reason.SALES, (), network.last_contact_ms(network.connected))
    return _after_visits(way, _visits_to(survey, zone or "", [None]), network.observer.now_ms)


def _visits_to(survey: Survey, zone: str, bars: Collection[str | None] | None) -> list[Visit]:
    """Return the phone's visits to a zone, or only to `bars` in it, newest first."""
    visits = (visit for visit in survey.visits if plain_zone(visit.zone) == plain_zone(zone))
    matching = (visit for visit in visits if bars is None or visit.bar in bars)
    return sorted(matching, key=lambda visit: visit.age_ms)


def _after_visits(direction: Direction, visits: Sequence[Visit], now_ms: int) -> Direction:
    """Apply the phone's last visit, unless the place has been heard since."""
    if not visits:
        return direction
    time_ms = now_ms - visits[0].age_ms
    if direction.heard_ms is not None and direction.heard_ms > time_ms:
        return direction
    if visits[0].outcome is Outcome.SKIPPED:
        return replace(direction, skipped_ms=time_ms, ready_ms=time_ms + SKIP_MS)
    return replace(direction, heard_ms=time_ms)


def _as_round(direction: Direction, interval_ms: int | None, now_ms: int) -> Direction:
    """Return the direction for a visit that has nothing to deliver."""
    if direction.heard_ms is None:
        return replace(direction, reason=Reason.NO_CONTACT)
    due_ms = None if interval_ms is None else direction.heard_ms + interval_ms
    ready_ms = direction.heard_ms + (ROUND_MS if interval_ms is None else interval_ms // 2)
    reason = choose_reason((), direction.heard_ms, due_ms, now_ms)
    return replace(direction, reason=reason, ready_ms=max(direction.ready_ms, ready_ms))
