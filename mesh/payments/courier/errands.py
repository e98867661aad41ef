"""The stops as `POST /carry` reports them (docs/spec/updates.md). No I/O.

An *errand* is the same list seen from one update: its entries, and the stops that lack it. With those, a phone can
check a delivery itself.
"""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.courier.snapshot import Snapshot, Tier
from mesh.payments.courier.directions import Direction, Survey
from mesh.payments.views.monitoring.urgent_updates import UrgentUpdate
from mesh.payments.views.night.stops import Stop
from mesh.shell.system.output import Json
from mesh.values import replace

ERRANDS_MAX: Final = 256
"""Further updates are listed once these have been delivered."""
_ACCESS_POINTS_MAX: Final = 3


@dataclass(frozen=True, slots=True)
class Errand:
    update: UrgentUpdate
    stops: tuple[Stop, ...]


def list_errands(survey: Survey, *, urgent: bool) -> list[Errand]:
    """Return the errands for the urgent updates, or else for the lists."""
    stops: defaultdict[int, list[Stop]] = defaultdict(list)
    for stop in survey.stops:
        for update in stop.updates:
            stops[update.id].append(stop)
    updates = (item.update for item in survey.undelivered if item.update.is_urgent == urgent and item.update.entries)
    return [Errand(update, tuple(stops[update.id])) for update in updates if update.id in stops][:ERRANDS_MAX]


def prioritise(logs: Snapshot, errands: Sequence[Errand]) -> Snapshot:
    """Return the snapshot with the errands' taps marked as urgent. The policy marks their control entries."""
    seqs: defaultdict[bytes, set[int]] = defaultdict(set)
    for log_id, seq in (entry for errand in errands for entry in errand.update.entries):
        seqs[log_id].add(seq)
    marked = {
        log_id: replace(logs[log_id], urgent_seqs=frozenset(seqs[log_id]))
        for log_id in seqs.keys() & logs.keys()
        if logs[log_id].tier is Tier.TAPS
    }
    return {**logs, **marked}


def describe_stops(
    survey: Survey, directions: Sequence[Direction], gateways: Sequence[DeviceCertificate]
) -> dict[str, Json]:
    """Return a phone's directions and errands. Of the `gateways`, those never heard may yet serve phones."""
    network = survey.network
    places = survey.delivery_points or [gateway for gateway in gateways if gateway.serial not in network.heard_ms]
    return _describe_errands(survey, urgent=True) | {
        "lists": _describe_errands(survey, urgent=False),
        "gateways": [{"name": device.name, "zone": network.zones.get(device.serial)} for device in places],
        "stops": [_describe_direction(direction, network.observer.now_ms) for direction in directions],
    }


def _describe_direction(direction: Direction, now_ms: int) -> dict[str, Json]:
    return {
        "zone": direction.zone,
        "bar": direction.bar,
        "reason": direction.reason.value,
        "access_points": list(direction.access_points[:_ACCESS_POINTS_MAX]),
        "age_ms": None if direction.heard_ms is None else now_ms - direction.heard_ms,
        "wait_ms": max(0, direction.ready_ms - now_ms),
    }


def _describe_errands(survey: Survey, *, urgent: bool) -> dict[str, Json]:
    undelivered = (item for item in survey.undelivered if item.update.is_urgent == urgent)
    bars = {bar.name: survey.network.zones.get(bar.serial) for item in undelivered for bar in item.bars}
    return {
        "errands": [_describe_errand(errand) for errand in list_errands(survey, urgent=urgent)],
        "unconfirmed": [{"bar": name, "zone": bars[name]} for name in sorted(bars)],
    }


def _describe_errand(errand: Errand) -> dict[str, Json]:
    return {
        "id": f"{errand.update.id:016x}",
        "type": errand.update.type.value,
        "entries": [{"log": log_id.hex(), "seq": seq} for log_id, seq in errand.update.entries],
        "stops": [{"zone": stop.zone, "bar": stop.bar} for stop in errand.stops],
    }
