"""Simulation of one cloned wristband: when readers detect it, and how much a thief spends until then.

The genuine wristband is tapped at time 0. The clone, which still has the previous record, is presented at another
reader after `pace` (same zone) or `travel` (different zone). Both readers are drawn uniformly.

As in `mesh.payments.views.wristbands.view`, a reader declines:

* the clone's first tap if it knows the genuine tap, which consumed the same record;
* the second tap on the same condition, because the genuine tap consumed the record's parent;
* later taps only if it knows both conflicting taps.
"""

from bisect import bisect_right
from dataclasses import dataclass
from itertools import accumulate
from math import ceil, inf
from typing import Final

from mesh.office.planning.contacts import ContactGraph, named_rng
from mesh.office.planning.plan import VenuePlan

SEED_STRIDE: Final = 2**32
"""Far exceeds the sample count, so runs with different seeds share no samples."""


@dataclass(frozen=True, slots=True)
class CloneSample:
    """The result of one simulation. Times are in seconds, with `inf` for never.

    The three detection times start when the clone is first presented.
    """

    first_zone: str
    second_zone: str
    refused_at_once: bool
    """True if the clone's first reader already knew the genuine tap, so nothing was spent there."""
    first_bar_s: float
    """Time until either of the two readers can prove the double spend, or 0 if `refused_at_once`."""
    both_bars_s: float
    every_reader_s: float
    """Time until every reader declines the clone."""
    last_zone: str
    """The last zone to detect the clone."""
    taps: int
    """Number of approved taps by the clone."""
    spent_minor: int
    settled_s: float
    """Time for the genuine tap to reach a gateway."""
    unreplicated_s: float
    """Time for the genuine tap to reach any second device."""


def sample_seed(seed: int, number: int) -> int:
    return seed * SEED_STRIDE + number


def simulate_clone(plan: VenuePlan, seed: int) -> CloneSample:
    """Simulate one clone. The result depends only on `plan` and `seed`."""
    graph = ContactGraph(plan, seed)
    first, second = _draw_reader_zones(plan, seed)
    presented_s = plan.thief.pace_s if first == second else plan.thief.travel_s
    original = graph.earliest_arrivals(first, 0.0)
    attack = _CloneAttack(plan, graph, original)
    refused = attack.refuses_first(second, presented_s)
    if refused:
        bars = (0.0, 0.0)
        waits = attack.waits_for_original()
    else:
        conflicting = graph.earliest_arrivals(second, presented_s)
        at_first, at_second = conflicting[graph.zones.index(first)], original[graph.zones.index(second)]
        bars = (min(at_first, at_second) - presented_s, max(at_first, at_second) - presented_s)
        waits = attack.waits_for_both(conflicting)
    last_zone = max(waits, key=lambda zone: waits[zone])
    taps = attack.taps(second, presented_s)
    per_tap_minor = plan.money.most_per_tap_minor
    return CloneSample(
        first_zone=first,
        second_zone=second,
        refused_at_once=refused,
        first_bar_s=bars[0],
        both_bars_s=bars[1],
        every_reader_s=max(0.0, waits[last_zone] - presented_s),
        last_zone=last_zone,
        taps=taps,
        spent_minor=min(taps * per_tap_minor, plan.money.balance_minor),
        settled_s=min((original[index] for index, zone in enumerate(plan.zones) if zone.gateway), default=inf),
        unreplicated_s=_first_replica_s(plan, first, original),
    )


def _draw_reader_zones(plan: VenuePlan, seed: int) -> tuple[str, str]:
    """Draw two distinct readers uniformly and return their zones."""
    rng = named_rng(seed, "thief")
    first, second = rng.random(), rng.random()
    at_first = min(int(first * plan.readers), plan.readers - 1)
    at_second = min(int(second * (plan.readers - 1)), plan.readers - 2)
    at_second += at_second >= at_first
    ends = list(accumulate(zone.readers for zone in plan.zones))
    return plan.zones[bisect_right(ends, at_first)].name, plan.zones[bisect_right(ends, at_second)].name


def _first_replica_s(plan: VenuePlan, zone: str, arrivals: list[float]) -> float:
    """Return the time at which a tap made in `zone` first reaches another device."""
    own = next(index for index, candidate in enumerate(plan.zones) if candidate.name == zone)
    elsewhere = [reached for index, reached in enumerate(arrivals) if index != own and _has_devices(plan, index)]
    if plan.zones[own].readers + plan.zones[own].gateway >= 2:
        elsewhere.append(arrivals[own])
    return min(elsewhere, default=inf)


def _has_devices(plan: VenuePlan, node: int) -> bool:
    return node >= len(plan.zones) or plan.zones[node].readers > 0 or plan.zones[node].gateway


class _CloneAttack:
    """A thief moving through the venue. `original` is the genuine tap's arrival time at each node."""

    def __init__(self, plan: VenuePlan, graph: ContactGraph, original: list[float]) -> None:
        self._plan = plan
        self._graph = graph
        self._sellers = {zone.name: zone.readers for zone in plan.zones if zone.readers}
        self._original = dict(zip(graph.zones, original, strict=False))

    def refuses_first(self, zone: str, at_s: float) -> bool:
        """True if the genuine tap has reached `zone` by `at_s`."""
        return self._original[zone] <= at_s

    def waits_for_original(self) -> dict[str, float]:
        """Return each zone's detection time for a clone that has not been approved anywhere."""
        return {zone: self._original[zone] for zone in self._sellers}

    def waits_for_both(self, conflicting: list[float]) -> dict[str, float]:
        """Return the time at which each zone knows both conflicting taps."""
        arrivals = dict(zip(self._graph.zones, conflicting, strict=False))
        return {zone: max(self._original[zone], arrivals[zone]) for zone in self._sellers}

    def taps(self, second: str, presented_s: float) -> int:
        """Count the approved taps until the balance is spent or every reachable zone declines.

        The thief has perfect knowledge: before being declined, they move to the zone that will detect the clone last.
        """
        balance, per_tap_minor = self._plan.money.balance_minor, self._plan.money.most_per_tap_minor
        taps_max = ceil(balance / per_tap_minor)
        zone, at_s = second, presented_s
        if self.refuses_first(zone, at_s):
            next_tap = self._next_approved_tap(zone, at_s, self._original)
            if next_tap is None:
                return 0
            zone, at_s = next_tap
        both = self.waits_for_both(self._graph.earliest_arrivals(zone, at_s))
        taps = 1
        while taps < taps_max:
            # The genuine tap alone exposes the clone's second tap. Later ones need both conflicting taps.
            next_tap = self._next_approved_tap(zone, at_s, self._original if taps == 1 else both)
            if next_tap is None:
                return taps
            zone, at_s = next_tap
            more = min(self._consecutive_taps(at_s, both[zone]), taps_max - taps - 1)
            taps, at_s = taps + 1 + more, at_s + more * self._plan.thief.pace_s
        return taps

    def _consecutive_taps(self, at_s: float, refused_s: float) -> int:
        """Count the further taps that fit between `at_s` and `refused_s` in one zone."""
        if refused_s == inf:
            return self._plan.money.balance_minor
        return max(0, ceil((refused_s - at_s) / self._plan.thief.pace_s) - 1)

    def _next_approved_tap(self, zone: str, at_s: float, refused: dict[str, float]) -> tuple[str, float] | None:
        """Return the zone and time of the next approved tap, preferring the current zone, or None."""
        here = at_s + self._plan.thief.pace_s
        if here < refused[zone]:
            return zone, here
        # Travel time is zero for a waiting accomplice, but successive taps are still at least `pace_s` apart.
        there = at_s + max(self._plan.thief.travel_s, self._plan.thief.pace_s)
        others = [name for name in self._sellers if name != zone and there < refused[name]]
        if not others:
            return None
        return max(others, key=lambda name: refused[name]), there
