"""Test case reduction: shrink a failing scenario while it keeps failing with the same seed.

The search is greedy, in the style of delta debugging. Each *reduction* removes something, such as a set of faults, a
zone or half of the guests, and is repeated for as long as the failure persists. The search ends when no reduction helps
or the run budget is spent. The result is only a local minimum, because every change also alters later random draws.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from itertools import batched
from typing import Any, Final

from mesh.testing.scenario import BadScenario, CourierConfig, Scenario, ZoneConfig, validate_scenario
from mesh.values import replace

DEFAULT_TRIES: Final = 150
DURATION_S_MIN: Final = 10.0

type Transform = Callable[[Scenario], Scenario]


@dataclass(frozen=True, slots=True)
class Reduction:
    """A way to shrink a scenario. `change` returns an equal scenario if it does not apply."""

    description: str
    change: Transform


@dataclass(frozen=True, slots=True)
class ShrinkResult:
    """The smallest scenario found."""

    scenario: Scenario
    tried: int
    """The number of runs used."""
    applied: tuple[str, ...]
    """Descriptions of the successful reductions, in order."""
    out_of_tries: bool
    """True if the run budget ended the search, so a smaller scenario may exist."""


def shrink(
    scenario: Scenario,
    still_breaks: Callable[[Scenario], bool],
    *,
    tries: int = DEFAULT_TRIES,
    on_attempt: Callable[[int, str], None] = lambda tried, description: None,
) -> ShrinkResult:
    """Minimise a scenario subject to `still_breaks`. `on_attempt` receives each run's number and reduction."""
    applied: list[str] = []
    failed: list[Scenario] = []
    tried, progressed = 0, True
    while progressed:
        progressed = False
        for reduction in reductions(scenario):
            while (smaller := _apply(reduction, scenario)) is not None and smaller not in failed:
                if tried >= tries:
                    return ShrinkResult(scenario, tried, tuple(applied), out_of_tries=True)
                tried += 1
                on_attempt(tried, reduction.description)
                if not still_breaks(smaller):
                    failed.append(smaller)
                    break
                scenario, progressed = smaller, True
                applied.append(reduction.description)
    return ShrinkResult(scenario, tried, tuple(applied), out_of_tries=False)


def _apply(reduction: Reduction, scenario: Scenario) -> Scenario | None:
    """Return the reduced scenario, or None if it is unchanged or invalid."""
    smaller = reduction.change(scenario)
    if smaller == scenario:
        return None
    try:
        validate_scenario(smaller)
    except BadScenario:
        return None
    return smaller


# -- Reductions --------------------------------------------------------------------------------------------------------


def reductions(scenario: Scenario) -> Iterator[Reduction]:
    """Yield the candidate reductions, the most aggressive first."""
    faults, adversaries = list(scenario.faults), list(scenario.adversaries)
    if adversaries:
        yield Reduction("no adversaries", lambda current: replace(current, adversaries={}))
    for kinds in _bisections(faults):
        yield Reduction(f"no {', '.join(kinds)}", partial(_without_faults, kinds=kinds))
    for kinds in _bisections(list(scenario.actions)):
        yield Reduction(f"no {', '.join(kinds)}", partial(_without_actions, kinds=kinds))
    for name in adversaries:
        yield Reduction(f"no {name}", partial(_without_adversary, name=name))
    for courier in scenario.couriers:
        yield Reduction(f"no courier {' - '.join(courier.route)}", partial(_without_courier, courier=courier))
    if scenario.phones.count:
        yield Reduction("no phones", partial(_limit_phones, count=0))
        yield Reduction("one phone", partial(_limit_phones, count=1))
    for zone in scenario.zones:
        yield Reduction(f"no zone {zone.name}", partial(_without_zone, name=zone.name))
    yield Reduction("half the duration", _shorten)
    yield Reduction("half as many guests", _halve_people)
    yield from _noise_reductions()
    for zone in scenario.zones:
        for kind in ("readers", "tills", "gateways"):
            yield Reduction(f"fewer {kind} in {zone.name}", partial(_remove_device, name=zone.name, kind=kind))
    for name in faults:
        yield Reduction(f"{name} half as often", partial(_halve_fault, name=name))
    yield Reduction("10% shorter", partial(_shorten, factor=0.9))


def _noise_reductions() -> Iterator[Reduction]:
    """Yield the reductions that make people, disks and the network well behaved."""
    yield Reduction("no slow links", lambda current: replace(current, slow_links=0))
    default = Scenario("usual", ())
    yield Reduction(
        "default network", lambda current: replace(current, network=default.network, backbone=default.backbone)
    )
    yield Reduction("default disks", lambda current: replace(current, disk=default.disk))
    yield Reduction("simulated signatures", lambda current: replace(current, real_signatures=0.0))
    for name in ("moves", "walks_away", "cancels", "returns_cups"):
        yield Reduction(f"nobody {name.replace('_', ' ')}", partial(_disable_behaviour, name=name))
    yield Reduction(
        "guests always tap again", lambda current: replace(current, people=replace(current.people, holds_again=1.0))
    )


def _bisections(names: list[str]) -> Iterator[tuple[str, ...]]:
    """Yield all names, then halves, quarters and so on, down to single names."""
    size = len(names)
    while size:
        yield from batched(names, size)
        size //= 2


def _without_faults(scenario: Scenario, kinds: Iterable[str]) -> Scenario:
    return replace(scenario, faults=_without(scenario.faults, set(kinds)))


def _without_actions(scenario: Scenario, kinds: Iterable[str]) -> Scenario:
    return replace(scenario, actions=_without(scenario.actions, set(kinds)))


def _without_adversary(scenario: Scenario, name: str) -> Scenario:
    return replace(scenario, adversaries=_without(scenario.adversaries, {name}))


def _without(counts: Mapping[str, int], names: set[str]) -> dict[str, int]:
    return {name: count for name, count in counts.items() if name not in names}


def _halve_fault(scenario: Scenario, name: str) -> Scenario:
    count = scenario.faults.get(name, 0)
    if count < 2:
        return scenario
    return replace(scenario, faults={**scenario.faults, name: count // 2})


def _without_courier(scenario: Scenario, courier: CourierConfig) -> Scenario:
    return replace(scenario, couriers=tuple(other for other in scenario.couriers if other != courier))


def _limit_phones(scenario: Scenario, count: int) -> Scenario:
    return replace(scenario, phones=replace(scenario.phones, count=min(count, scenario.phones.count)))


def _without_zone(scenario: Scenario, name: str) -> Scenario:
    """Remove a zone from the venue and all routes, dropping couriers left with a single stop."""
    walks = [
        replace(courier, route=tuple(stop for stop in courier.route if stop != name)) for courier in scenario.couriers
    ]
    return replace(
        scenario,
        zones=tuple(zone for zone in scenario.zones if zone.name != name),
        couriers=tuple(walk for walk in walks if len(set(walk.route)) > 1),
    )


def _shorten(scenario: Scenario, factor: float = 0.5) -> Scenario:
    """Shorten the safety phase only. A shorter `settle_s` would cause convergence failures of its own."""
    duration_s = round(scenario.duration_s * factor, 1)
    return scenario if duration_s < DURATION_S_MIN else replace(scenario, duration_s=duration_s)


def _halve_people(scenario: Scenario) -> Scenario:
    count = scenario.people.count
    return scenario if count < 2 else replace(scenario, people=replace(scenario.people, count=count // 2))


def _disable_behaviour(scenario: Scenario, name: str) -> Scenario:
    changes: dict[str, Any] = {name: 0.0}
    return replace(scenario, people=replace(scenario.people, **changes))


def _remove_device(scenario: Scenario, name: str, kind: str) -> Scenario:
    def smaller(zone: ZoneConfig) -> ZoneConfig:
        fewer: dict[str, Any] = {kind: max(0, getattr(zone, kind) - 1)}
        return replace(zone, **fewer) if zone.name == name else zone

    return replace(scenario, zones=tuple(map(smaller, scenario.zones)))
