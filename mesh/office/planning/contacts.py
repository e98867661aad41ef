"""A time-varying contact graph of the venue, and earliest-arrival times over it.

Nodes are zones, couriers and the ledger. Two nodes exchange their entries while they are in contact:

* a courier and a zone, while the courier is there and the zone's access point works;
* two zones on one network, while neither has an outage and both access points work;
* a gateway's zone and the ledger, on the same condition. A metered uplink downloads no sales.

All processes are stationary, so time 0 is not special. Each zone and courier has its own random stream, which makes
plans comparable seed by seed: adding a courier or removing an outage can only make arrivals earlier.
"""

from bisect import bisect_right
from dataclasses import dataclass
from heapq import heappop, heappush
from math import floor, inf, log
from random import Random
from typing import Final, Protocol

from mesh.limits import PLAN_HORIZON_S
from mesh.office.planning.plan import CONTACT_SETUP_S, GOSSIP_S, UPLINK_S, CourierRoute, OutagePattern, VenuePlan


class UpTimes(Protocol):
    """Sorted, disjoint, half-open intervals during which a link is available."""

    def interval(self, at_s: float) -> tuple[float, float]:
        """Return the interval that contains `at_s` (>= 0), else the next one, else `(inf, inf)`."""
        ...


class AlwaysDown:
    def interval(self, at_s: float) -> tuple[float, float]:
        return inf, inf


class BetweenOutages:
    """A link that is available except during random outages.

    Outages start as a Poisson process with mean interval `every_s`. Each lasts for the fraction `down_s / every_s` of
    its interval, so durations are exponential with mean `down_s`. With the same rng, longer outages contain shorter
    ones.
    """

    def __init__(self, outage: OutagePattern, rng: Random) -> None:
        self._down_fraction = outage.down_s / outage.every_s
        self._every_s = outage.every_s
        self._rng = rng
        # The process is memoryless, so the gaps before and after time 0 have the same distribution.
        self._starts = [-self._draw_gap(), self._draw_gap()]

    def interval(self, at_s: float) -> tuple[float, float]:
        starts = self._starts
        while starts[-1] <= at_s:
            starts.append(starts[-1] + self._draw_gap())
        after = bisect_right(starts, at_s)
        start, end = starts[after - 1], starts[after]
        return start + self._down_fraction * (end - start), end

    def _draw_gap(self) -> float:
        return -log(1.0 - self._rng.random()) * self._every_s


class PeriodicVisits:
    """A courier's visits to one stop: `stay_s` long, starting at `first_s` plus any multiple of `round_s`."""

    def __init__(self, first_s: float, round_s: float, stay_s: float) -> None:
        self._first_s = first_s
        self._round_s = round_s
        self._stay_s = stay_s

    def interval(self, at_s: float) -> tuple[float, float]:
        rounds = floor((at_s - self._first_s) / self._round_s)
        start = self._first_s + rounds * self._round_s
        if at_s >= start + self._stay_s:
            start = self._first_s + (rounds + 1) * self._round_s
        return start, start + self._stay_s


class RandomWalk:
    """A courier who moves to a uniformly chosen other zone every `courier.round_s` seconds."""

    def __init__(self, zones: int, courier: CourierRoute, rng: Random) -> None:
        self._step_s, self._stay_s = courier.round_s, courier.stay_s
        self._rng = rng
        self._next_s = -rng.random() * courier.round_s
        self._zone = int(rng.random() * zones)
        self._starts: list[list[float]] = [[] for _ in range(zones)]
        self._ends: list[list[float]] = [[] for _ in range(zones)]

    def interval(self, zone: int, at_s: float) -> tuple[float, float]:
        """Return the visit to `zone` that contains `at_s`, or else the next one."""
        ends = self._ends[zone]
        while not ends or ends[-1] <= at_s:
            if self._next_s > PLAN_HORIZON_S:
                return inf, inf
            self._advance()
        index = bisect_right(ends, at_s)
        return self._starts[zone][index], ends[index]

    def _advance(self) -> None:
        self._starts[self._zone].append(self._next_s)
        self._ends[self._zone].append(self._next_s + self._stay_s)
        self._next_s += self._step_s
        others = len(self._ends) - 1
        self._zone = (self._zone + 1 + int(self._rng.random() * others)) % (others + 1)


@dataclass(frozen=True, slots=True)
class RandomVisits:
    """The visits of a random walk to one zone."""

    walk: RandomWalk
    zone: int

    def interval(self, at_s: float) -> tuple[float, float]:
        return self.walk.interval(self.zone, at_s)


def next_exchange_s(needed: tuple[UpTimes, ...], at_s: float) -> float:
    """Return the first time from `at_s` at which all of `needed` have been up for `CONTACT_SETUP_S`, or `inf`."""
    while at_s < PLAN_HORIZON_S:
        start, end = -inf, inf
        for times in needed:
            up_start, up_end = times.interval(at_s)
            start, end = max(start, up_start), min(end, up_end)
        ready = max(at_s, start + CONTACT_SETUP_S)
        if ready < end:
            return ready
        at_s = max(start, end)
    return inf


_Edge = tuple[int, tuple[UpTimes, ...], float]
"""The target node, what must be up to reach it, and the delay."""
_NEVER: Final = AlwaysDown()


class ContactGraph:
    """A random realisation of a plan's outages and courier movements."""

    def __init__(self, plan: VenuePlan, seed: int) -> None:
        self.zones = [zone.name for zone in plan.zones]
        self._local = [_up_times(zone.blackout, seed, f"blackout {zone.name}") for zone in plan.zones]
        self._outward = [
            local + _up_times(zone.outage, seed, f"outage {zone.name}")
            for zone, local in zip(plan.zones, self._local, strict=True)
        ]
        self._networks = [set(map(self.zones.index, network)) for network in plan.networks]
        ledger = len(plan.zones) + len(plan.couriers)
        self._edges: list[list[_Edge]] = [[] for _ in range(ledger + 1)]
        for index, zone in enumerate(plan.zones):
            if zone.gateway:
                self._edges[index].append((ledger, self._outward[index], UPLINK_S))
            if zone.gateway and not zone.metered:
                self._edges[ledger].append((index, self._outward[index], UPLINK_S))
        for number, courier in enumerate(plan.couriers):
            rng = named_rng(seed, f"courier {number}")
            if courier.wanders:
                self._join_wanderer(len(plan.zones) + number, RandomWalk(len(plan.zones), courier, rng))
            else:
                self._join_courier(len(plan.zones) + number, courier, rng.random())

    def earliest_arrivals(self, zone: str, at_s: float) -> list[float]:
        """Return when each node receives an entry written in `zone` at `at_s` (time-dependent Dijkstra).

        The result lists zones in plan order, then couriers, with `inf` for nodes not reached within the horizon. A
        zone, including the origin, counts as reached when all its readers have the entry.
        """
        origin = self.zones.index(zone)
        arrivals = [inf] * len(self._edges)
        unreached = set(range(len(self.zones)))
        queue: list[tuple[float, int]] = []
        heappush(queue, (next_exchange_s(self._local[origin], at_s) + GOSSIP_S, origin))
        while queue:
            reached, node = heappop(queue)
            if reached >= arrivals[node]:
                continue
            arrivals[node] = reached
            unreached.discard(node)
            neighbours = {other for network in self._networks if node in network for other in network & unreached}
            links = [(other, self._outward[node] + self._outward[other], GOSSIP_S) for other in neighbours]
            for other, needed, delay_s in self._edges[node] + links:
                if arrivals[other] == inf and (arrival := next_exchange_s(needed, reached) + delay_s) < inf:
                    heappush(queue, (arrival, other))
                    if arrival == reached + GOSSIP_S:  # No path is faster, so other neighbours need not try.
                        unreached.discard(other)
        return arrivals[:-1]

    def _join_courier(self, node: int, courier: CourierRoute, phase: float) -> None:
        step_s = courier.round_s / len(courier.stops)
        for number, name in enumerate(courier.stops):
            zone = self.zones.index(name)
            visits = PeriodicVisits(step_s * number - phase * courier.round_s, courier.round_s, courier.stay_s)
            self._add_contact(node, zone, visits)

    def _join_wanderer(self, node: int, walk: RandomWalk) -> None:
        for zone in range(len(self.zones)):
            self._add_contact(node, zone, RandomVisits(walk, zone))

    def _add_contact(self, node: int, zone: int, visits: UpTimes) -> None:
        needed = (visits, *self._local[zone])
        self._edges[zone].append((node, needed, GOSSIP_S))
        self._edges[node].append((zone, needed, GOSSIP_S))


def named_rng(seed: int, name: str) -> Random:
    """Return an independent random stream. String seeds are stable across processes and Python versions since 3.2."""
    return Random(f"{seed} {name}")


def _up_times(outage: OutagePattern | None, seed: int, name: str) -> tuple[UpTimes, ...]:
    if outage is None:
        return ()
    if outage.down_s >= outage.every_s:
        return (_NEVER,)
    return (BetweenOutages(outage, named_rng(seed, name)),)
