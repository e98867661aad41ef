"""Who can hear whom when, and how news travels over it: a time-varying contact graph and its earliest arrivals. PURE.

A venue of one seed is a :class:`ContactGraph`. Its nodes are zones (what is heard on a zone's network) and couriers.
Two nodes
exchange what they have while they are in contact:

* a courier and a zone, while the courier stays there and the zone's access point works;
* a zone and the zone of a gateway on the same network, while neither is cut off and both access points work.

Everything is drawn for all time before and after second 0, so that second 0 is as good as any other, and each zone and
each courier draws from a stream of its own: what one is like changes nothing about the others. That makes plans
comparable seed by seed: one more courier, or one outage less, can only bring news earlier.
"""

from __future__ import annotations

from bisect import bisect_right
from dataclasses import dataclass
from heapq import heappop, heappush
from math import floor, inf, log
from random import Random
from typing import Final, Protocol

from mesh.limits import PLAN_HORIZON_S
from mesh.planning.plan import CONTACT_SETUP_S, GOSSIP_S, CourierRoute, OutagePattern, VenuePlan


class UpTimes(Protocol):
    """Half-open intervals of time, in order and apart."""

    def interval(self, at_s: float) -> tuple[float, float]:
        """The interval that `at_s` (0 or later) is in, else the next one; `(inf, inf)` where there is none."""
        ...


class AlwaysDown:
    """Always down."""

    def interval(self, at_s: float) -> tuple[float, float]:
        return inf, inf


class BetweenOutages:
    """Up except during outages.

    The starts of outages are a Poisson process of mean distance `every_s`, and an outage takes the part
    `down_s/every_s` of the time to the next start: exponential, with mean `down_s`. Of two outages from the same stream
    the longer one is down whenever the shorter one is.
    """

    def __init__(self, outage: OutagePattern, stream: Random) -> None:
        self._part = outage.down_s / outage.every_s
        self._every_s = outage.every_s
        self._stream = stream
        # The outage before second 0 is as long ago as the next one is ahead: a Poisson process has no beginning.
        self._starts = [-self._distance(), self._distance()]

    def interval(self, at_s: float) -> tuple[float, float]:
        starts = self._starts
        while starts[-1] <= at_s:
            starts.append(starts[-1] + self._distance())
        after = bisect_right(starts, at_s)
        start, end = starts[after - 1], starts[after]
        return start + self._part * (end - start), end

    def _distance(self) -> float:
        return -log(1.0 - self._stream.random()) * self._every_s


class PeriodicVisits:
    """When a courier is at one stop: from `first_s` on, and a round earlier and later, for `stay_s`."""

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
    """Where somebody is who wanders: every `step_s` in another zone, each of the others as likely."""

    def __init__(self, zones: int, courier: CourierRoute, stream: Random) -> None:
        self._step_s, self._stay_s = courier.round_s, courier.stay_s
        self._stream = stream
        self._next_s = -stream.random() * courier.round_s
        self._zone = int(stream.random() * zones)
        self._starts: list[list[float]] = [[] for _ in range(zones)]
        self._ends: list[list[float]] = [[] for _ in range(zones)]

    def interval(self, zone: int, at_s: float) -> tuple[float, float]:
        """The stay in a zone that `at_s` is in, else the next one there."""
        ends = self._ends[zone]
        while not ends or ends[-1] <= at_s:
            if self._next_s > PLAN_HORIZON_S:
                return inf, inf
            self._advance()
        found = bisect_right(ends, at_s)
        return self._starts[zone][found], ends[found]

    def _advance(self) -> None:
        self._starts[self._zone].append(self._next_s)
        self._ends[self._zone].append(self._next_s + self._stay_s)
        self._next_s += self._step_s
        others = len(self._ends) - 1
        self._zone = (self._zone + 1 + int(self._stream.random() * others)) % (others + 1)


@dataclass(frozen=True, slots=True)
class RandomVisits:
    """When somebody who wanders is in one zone."""

    walk: RandomWalk
    zone: int

    def interval(self, at_s: float) -> tuple[float, float]:
        return self.walk.interval(self.zone, at_s)


def next_exchange_s(needed: tuple[UpTimes, ...], at_s: float) -> float:
    """When, from `at_s` on, something can be handed over: all of `needed` are up, and have been for
    `CONTACT_SETUP_S`."""
    while at_s < PLAN_HORIZON_S:
        start, end = -inf, inf
        for times in needed:
            its_start, its_end = times.interval(at_s)
            start, end = max(start, its_start), min(end, its_end)
        ready = max(at_s, start + CONTACT_SETUP_S)
        if ready < end:
            return ready
        at_s = max(start, end)
    return inf


_Edge = tuple[int, tuple[UpTimes, ...]]
_NEVER: Final = AlwaysDown()


class ContactGraph:
    """One drawing of everything that happens to a plan's networks and couriers."""

    def __init__(self, plan: VenuePlan, seed: int) -> None:
        self.zones = [zone.name for zone in plan.zones]
        self._local = [_up_times(zone.blackout, seed, f"blackout {zone.name}") for zone in plan.zones]
        self._outward = [_up_times(zone.outage, seed, f"outage {zone.name}") for zone in plan.zones]
        self._edges: list[list[_Edge]] = [[] for _ in range(len(plan.zones) + len(plan.couriers))]
        for network in plan.networks:
            for gateway in (zone.name for zone in plan.zones if zone.gateway and zone.name in network):
                self._join_network(gateway, network)
        for number, courier in enumerate(plan.couriers):
            stream = named_rng(seed, f"courier {number}")
            if courier.wanders:
                self._join_wanderer(len(plan.zones) + number, RandomWalk(len(plan.zones), courier, stream))
            else:
                self._join_courier(len(plan.zones) + number, courier, stream.random())

    def earliest_arrivals(self, zone: str, at_s: float) -> list[float]:
        """When each node knows what one reader of `zone` knows at `at_s`: zones in the plan's order, then couriers.

        A zone knows when its readers have it, also the first one; `inf` where news does not get to before the horizon.
        """
        origin = self.zones.index(zone)
        known = [inf] * len(self._edges)
        ahead: list[tuple[float, int]] = []
        heappush(ahead, (next_exchange_s(self._local[origin], at_s) + GOSSIP_S, origin))
        while ahead:
            reached, node = heappop(ahead)
            if reached >= known[node]:
                continue
            known[node] = reached
            for other, needed in self._edges[node]:
                if known[other] == inf:
                    there = next_exchange_s(needed, reached) + GOSSIP_S
                    if there < inf:
                        heappush(ahead, (there, other))
        return known

    def _join_network(self, gateway: str, network: tuple[str, ...]) -> None:
        hub = self.zones.index(gateway)
        for name in dict.fromkeys(network):
            zone = self.zones.index(name)
            if zone != hub:
                needed = self._local[zone] + self._outward[zone] + self._local[hub] + self._outward[hub]
                self._edges[zone].append((hub, needed))
                self._edges[hub].append((zone, needed))

    def _join_courier(self, node: int, courier: CourierRoute, phase: float) -> None:
        step_s = courier.round_s / len(courier.stops)
        for number, name in enumerate(courier.stops):
            zone = self.zones.index(name)
            stays = PeriodicVisits(step_s * number - phase * courier.round_s, courier.round_s, courier.stay_s)
            self._meet(node, zone, stays)

    def _join_wanderer(self, node: int, walk: RandomWalk) -> None:
        for zone in range(len(self.zones)):
            self._meet(node, zone, RandomVisits(walk, zone))

    def _meet(self, node: int, zone: int, stays: UpTimes) -> None:
        needed = (stays, *self._local[zone])
        self._edges[zone].append((node, needed))
        self._edges[node].append((zone, needed))


def named_rng(seed: int, name: str) -> Random:
    """Randomness for one thing of one seed; a text seeds alike in every process and every Python since 3.2."""
    return Random(f"{seed} {name}")


def _up_times(outage: OutagePattern | None, seed: int, name: str) -> tuple[UpTimes, ...]:
    if outage is None:
        return ()
    if outage.down_s >= outage.every_s:
        return (_NEVER,)
    return (BetweenOutages(outage, named_rng(seed, name)),)
