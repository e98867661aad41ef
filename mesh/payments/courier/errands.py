"""Where a phone still has to take the updates (docs/spec/updates.md). No I/O.

A phone is sent to each zone that lacks an update. It is sent to a single bar only if that bar may depend on phones.
Any other bar is probably switched off, and a courier could do nothing for it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from mesh.courier.snapshot import Snapshot, Tier
from mesh.payments.views.monitoring.urgent_updates import UrgentUpdate
from mesh.payments.views.night.undelivered import UndeliveredUpdate
from mesh.shell.system.output import Json

ERRANDS_MAX: Final = 256
"""Further updates are listed once these have been delivered."""


class Stop(NamedTuple):
    """A whole zone, or one `bar` in it."""

    zone: str
    bar: str | None = None
    gate: bool = False
    """True for a whole zone with an uplink. The phone's sales have to go there, and the ledger passes updates on."""


@dataclass(frozen=True, slots=True)
class Errand:
    update: UrgentUpdate
    stops: tuple[Stop, ...]


def plan_errands(
    undelivered: Iterable[UndeliveredUpdate], zones: Mapping[int, str], served: Collection[str], gates: Collection[str]
) -> list[Errand]:
    """Return a phone's errands. `served` names the bars that may depend on it.

    `zones` has the zone of each device by serial, and `gates` the zones with an uplink.
    """
    errands = []
    for item in undelivered:
        on_route = (
            Stop(zones[bar.serial], bar.name) for bar in item.bars if bar.name in served and bar.serial in zones
        )
        whole_zones = (Stop(zone, gate=zone in gates) for zone in item.zones)
        stops = (*whole_zones, *(stop for stop in on_route if stop.zone not in item.zones))
        if stops and item.update.entries:
            errands.append(Errand(item.update, stops))
    return errands[:ERRANDS_MAX]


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


def describe_errands(
    errands: Sequence[Errand], undelivered: Iterable[UndeliveredUpdate], zones: Mapping[int, str]
) -> dict[str, Json]:
    bars = {bar.name: zones.get(bar.serial) for item in undelivered for bar in item.bars}
    return {
        "errands": [_describe_errand(errand) for errand in errands],
        "unconfirmed": [{"bar": name, "zone": bars[name]} for name in sorted(bars)],
    }


def _describe_errand(errand: Errand) -> dict[str, Json]:
    return {
        "id": f"{errand.update.id:016x}",
        "type": errand.update.type.value,
        "entries": [{"log": log_id.hex(), "seq": seq} for log_id, seq in errand.update.entries],
        "stops": [{"zone": stop.zone, "bar": stop.bar, "gate": stop.gate} for stop in errand.stops],
    }
