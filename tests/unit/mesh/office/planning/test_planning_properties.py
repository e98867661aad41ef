"""Monotonicity and determinism of the planning model."""

import hashlib
import json
import os
import subprocess
import sys
from collections.abc import Sequence
from copy import replace
from itertools import permutations, takewhile
from math import inf
from pathlib import Path
from typing import Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.office.planning.clone import CloneSample, simulate_clone
from mesh.office.planning.contacts import ContactGraph, UpTimes
from mesh.office.planning.plan import (
    CONTACT_SETUP_S,
    GOSSIP_S,
    CourierRoute,
    OutagePattern,
    PlannedZone,
    SpendingModel,
    ThiefModel,
    VenuePlan,
)
from tests.support.tiers import examples

TREE: Final = Path(__file__).resolve().parents[5]
NAMES: Final = ("north", "south", "forest", "gate")
END_S: Final = 20_000.0
"""Time horizon of the brute-force oracle."""
SEEDS: Final = st.integers(0, 2**31)

_outages = st.builds(
    lambda every_s, part: OutagePattern(round(every_s * part), every_s), st.integers(120, 3600), st.floats(0.05, 0.9)
)
_rounds = st.builds(
    lambda stops, round_s: CourierRoute(tuple(stops), round_s, 30.0),
    st.lists(st.sampled_from(NAMES), min_size=2, max_size=5).filter(lambda stops: len(set(stops)) > 1),
    st.integers(300, 3600),
)
_couriers = _rounds | st.builds(lambda every_s: CourierRoute((), every_s, 30.0), st.integers(60, 900))


@st.composite
def _plans(draw: st.DrawFn) -> VenuePlan:
    zones = [
        PlannedZone(
            name,
            draw(st.integers(1, 4)),
            draw(st.none() | _outages),
            draw(st.none() | _outages),
            gateway=draw(st.booleans()),
        )
        for name in NAMES
    ]
    networks = draw(st.lists(st.lists(st.sampled_from(NAMES), min_size=2, unique=True).map(tuple), max_size=2))
    return VenuePlan(
        zones=tuple(zones),
        networks=tuple(networks),
        couriers=tuple(draw(st.lists(_couriers, max_size=2))),
        money=SpendingModel(5000, 800, 1.5, draw(st.none() | st.integers(100, 5000))),
        thief=ThiefModel(draw(st.integers(1, 300)), draw(st.integers(0, 900))),
    )


def _times(sample: CloneSample) -> tuple[float, ...]:
    return sample.first_bar_s, sample.both_bars_s, sample.every_reader_s, sample.settled_s, sample.unreplicated_s


def _none_later(better: CloneSample, worse: CloneSample) -> bool:
    return all(sooner <= later + 1e-6 for sooner, later in zip(_times(better), _times(worse), strict=True))


@given(_plans(), _couriers, SEEDS)
def test_another_courier_makes_nothing_later(plan: VenuePlan, courier: CourierRoute, seed: int) -> None:
    more = replace(plan, couriers=(*plan.couriers, courier))
    assert _none_later(simulate_clone(more, seed), simulate_clone(plan, seed))


@given(_plans(), st.lists(st.sampled_from(NAMES), min_size=2, unique=True).map(tuple), SEEDS)
def test_another_network_makes_nothing_later(plan: VenuePlan, network: tuple[str, ...], seed: int) -> None:
    more = replace(plan, networks=(*plan.networks, network))
    assert _none_later(simulate_clone(more, seed), simulate_clone(plan, seed))


@given(_plans(), st.sampled_from(NAMES), _outages, st.floats(0.0, 1.0), st.booleans(), SEEDS)
def test_longer_outages_make_nothing_earlier(
    plan: VenuePlan, name: str, outage: OutagePattern, part: float, is_blackout: bool, seed: int
) -> None:
    shorter = replace(outage, down_s=max(1.0, outage.down_s * part))

    def sample_with(found: OutagePattern | None) -> CloneSample:
        zones = [
            zone if zone.name != name else replace(zone, blackout=found) if is_blackout else replace(zone, outage=found)
            for zone in plan.zones
        ]
        return simulate_clone(replace(plan, zones=tuple(zones)), seed)

    assert _none_later(sample_with(shorter), sample_with(outage))
    assert _none_later(sample_with(None), sample_with(shorter))


@given(_plans(), SEEDS)
def test_detection_times_are_ordered_and_spending_is_bounded(plan: VenuePlan, seed: int) -> None:
    sample = simulate_clone(plan, seed)
    assert 0 <= sample.first_bar_s <= sample.both_bars_s <= sample.every_reader_s
    assert 0 <= sample.spent_minor <= plan.money.balance_minor
    assert sample.spent_minor == min(sample.taps * plan.money.most_per_tap_minor, plan.money.balance_minor)
    assert (sample.taps == 0) <= sample.refused_at_once
    assert sample.unreplicated_s <= sample.settled_s or plan.zone(sample.first_zone).gateway


@pytest.mark.full
@settings(max_examples=examples(40))
@given(_plans(), st.sampled_from(NAMES), st.floats(0.0, 3600.0), SEEDS)
def test_earliest_arrivals_match_bellman_ford(plan: VenuePlan, zone: str, at_s: float, seed: int) -> None:
    world = ContactGraph(plan, seed)
    origin = world.zones.index(zone)
    known = [inf] * len(world._edges)
    known[origin] = _delivery_time(_intersect(world._local[origin]), at_s) + GOSSIP_S
    edges = [(node, *edge) for node, edges in enumerate(world._edges) for edge in edges]
    pairs = (pair for network in plan.networks for pair in permutations(map(NAMES.index, network), 2))
    edges += [(one, other, world._outward[one] + world._outward[other], GOSSIP_S) for one, other in pairs]
    contacts = [(node, other, _intersect(needed), delay_s) for node, other, needed, delay_s in edges]
    changed = True
    while changed:
        changed = False
        for node, other, joint, delay_s in contacts:
            there = _delivery_time(joint, known[node]) + delay_s
            if there < known[other]:
                known[other], changed = there, True
    found = world.earliest_arrivals(zone, at_s)
    near = [(slow, fast) for slow, fast in zip(known[:-1], found, strict=True) if min(slow, fast) < END_S - 1000]
    assert all(slow == pytest.approx(fast) for slow, fast in near)


def _intersect(needed: Sequence[UpTimes]) -> list[tuple[float, float]]:
    """Return the intervals in which all required links are up."""
    joint = [(-inf, inf)]
    for times in needed:
        overlaps = [(max(start, low), min(end, high)) for low, high in _intervals(times) for start, end in joint]
        joint = sorted((start, end) for start, end in overlaps if start < end)
    return joint


def _intervals(times: UpTimes) -> list[tuple[float, float]]:
    found = [times.interval(0.0)]
    while found[-1][1] < END_S:
        found.append(times.interval(found[-1][1]))
    return list(takewhile(lambda interval: interval[0] < inf, found))


def _delivery_time(joint: Sequence[tuple[float, float]], at_s: float) -> float:
    ready = (max(at_s, start + CONTACT_SETUP_S) for start, end in joint if max(at_s, start + CONTACT_SETUP_S) < end)
    return min(ready, default=inf)


# -- Determinism -------------------------------------------------------------------------------------------------------

_PROGRAM: Final = """
import json
from mesh.office.planning.analysis import analyse_plan, as_json
from mesh.office.planning.plan_file import EXAMPLE, read_plan
plan = read_plan("example", EXAMPLE.encode()).draft.plan()
print(json.dumps(as_json(analyse_plan(plan, 7, 200))))
"""
_DIGEST: Final = "5ad3ab93261a3f51221b0176ef508817d3a02dc2f96ed4937c13927b7e1eb65d"
"""SHA-256 of the figures of the example's seed 7."""


@pytest.mark.parametrize("hash_seed", ["0", "4242"])
@pytest.mark.full
def test_same_seed_gives_the_same_figures_in_every_process(hash_seed: str) -> None:
    environment = {**os.environ, "PYTHONHASHSEED": hash_seed, "PYTHONPATH": str(TREE)}
    result = subprocess.run(
        [sys.executable, "-c", _PROGRAM], capture_output=True, text=True, check=True, env=environment, cwd=TREE
    )
    figures = json.loads(result.stdout)
    assert figures["samples"] == 200
    assert hashlib.sha256(result.stdout.encode()).hexdigest() == _DIGEST


def test_another_seed_gives_other_figures() -> None:
    courier = CourierRoute(("north", "south"), 1200.0, 60.0)
    plan = VenuePlan(
        (PlannedZone("north", 2), PlannedZone("south", 2)),
        (),
        (courier,),
        SpendingModel(5000, 800, 1.5),
        ThiefModel(60.0, 0.0),
    )
    assert simulate_clone(plan, 1) == simulate_clone(plan, 1)
    assert simulate_clone(plan, 1) != simulate_clone(plan, 2)
