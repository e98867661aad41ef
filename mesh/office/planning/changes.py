"""Sensitivity analysis: finds the main cause of propagation delay and the most effective change to a plan.

Every variant is simulated with the same seeds (common random numbers), so few samples suffice to compare them.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import count
from math import ceil
from statistics import fmean
from typing import Final

from mesh.limits import PLAN_COURIERS_MAX, PLAN_HORIZON_S
from mesh.office.planning.clone import CloneSample
from mesh.office.planning.figures import SLOWEST_FRACTION, Quantiles, draw_samples
from mesh.office.planning.plan import (
    ANYWHERE,
    CYCLE_S_MIN,
    BadPlan,
    CourierRoute,
    OutagePattern,
    PlannedZone,
    VenuePlan,
    format_length,
)
from mesh.values import replace

SAMPLES_TO_COMPARE: Final = 4_000
SAMPLE_BUDGET: Final = 52_000
"""Total for all variants, which bounds the run time for venues with many zones."""
SAMPLES_MIN: Final = 500
ZONES_TO_CHANGE: Final = 4
"""Variants cover only this many zones: those most involved in the slowest detections."""
ROUNDS_TO_CHANGE: Final = 4
FASTER_ROUND_FACTOR: Final = 0.75
IMPROVEMENT_THRESHOLD: Final = 0.99
"""A variant helps if its mean delay is below this fraction of the original's."""


@dataclass(frozen=True, slots=True)
class PlanVariant:
    """A plan with one modification. `text` names the change made or the cause of delay removed."""

    text: str
    plan: VenuePlan


@dataclass(frozen=True, slots=True)
class VariantResult:
    """Statistics of a variant. The means cap infinite delays at `PLAN_HORIZON_S`."""

    text: str
    every_reader_s: Quantiles
    spent_minor: Quantiles
    to_gateway_s: Quantiles
    every_reader_mean_s: float
    to_gateway_mean_s: float


@dataclass(frozen=True, slots=True)
class VariantComparison:
    """Results for the original plan, each removed cause and each change, sorted best first."""

    as_planned: VariantResult
    causes: tuple[VariantResult, ...]
    changes: tuple[VariantResult, ...]
    clones: int
    """Number of samples per variant."""

    def helps_clones(self, result: VariantResult) -> bool:
        return result.every_reader_mean_s < self.as_planned.every_reader_mean_s * IMPROVEMENT_THRESHOLD

    def helps_money(self, result: VariantResult) -> bool:
        return result.to_gateway_mean_s < self.as_planned.to_gateway_mean_s * IMPROVEMENT_THRESHOLD

    @property
    def main_cause(self) -> VariantResult | None:
        return next(filter(self.helps_clones, self.causes), None)

    @property
    def best_change(self) -> VariantResult | None:
        return next(filter(self.helps_clones, self.changes), None)

    @property
    def best_for_money(self) -> VariantResult | None:
        best = min(self.changes, key=lambda result: (result.to_gateway_s.p99, result.to_gateway_mean_s), default=None)
        return best if best is not None and self.helps_money(best) else None


def compare(
    plan: VenuePlan,
    seed: int,
    samples: Sequence[CloneSample],
    progress: Callable[[float], None] = lambda fraction: None,
) -> VariantComparison:
    """Simulate each variant with the seeds of the first `samples`. `progress` receives the completed fraction."""
    zones = _slowest_zones(plan, samples)
    variants = causes(plan, zones), changes(plan, zones)
    total, done = sum(map(len, variants)), count(1)
    baseline = samples[: clones_to_compare(total)]

    def evaluate(variant: PlanVariant) -> VariantResult:
        result = _summarise(variant.text, list(draw_samples(variant.plan, seed, len(baseline))))
        progress(next(done) / total)
        return result

    return VariantComparison(
        as_planned=_summarise("as planned", baseline),
        causes=tuple(sorted(map(evaluate, variants[0]), key=_rank)),
        changes=tuple(sorted(map(evaluate, variants[1]), key=_rank)),
        clones=len(baseline),
    )


def clones_to_compare(variants: int) -> int:
    return max(SAMPLES_MIN, min(SAMPLE_BUDGET // max(1, variants), SAMPLES_TO_COMPARE))


def causes(plan: VenuePlan, zones: Sequence[PlannedZone]) -> list[PlanVariant]:
    """Return variants that each remove one cause of delay."""
    hub = _hub(plan)
    variants = []
    for zone in zones:
        if zone.outage is not None and _has_links(plan, zone):
            variants.append(PlanVariant(f"the outages of {zone.name}", _with_zone(plan, replace(zone, outage=None))))
        if zone.blackout is not None:
            variants.append(
                PlanVariant(f"the blackouts of {zone.name}", _with_zone(plan, replace(zone, blackout=None)))
            )
        if not plan.is_online(zone.name) and hub is not None:
            text = f"the lack of a network in {zone.name}"
            variants.append(PlanVariant(text, replace(plan, networks=(*plan.networks, (zone.name, hub)))))
    return variants


def changes(plan: VenuePlan, zones: Sequence[PlannedZone]) -> list[PlanVariant]:
    """Return variants that each make one change available to the operator."""
    variants = [*_extra_couriers(plan, zones), *_faster_rounds(plan)]
    hub = _hub(plan)
    for zone in zones:
        if not plan.is_online(zone.name) and hub is not None:
            text = f"a network from {zone.name} to the gateway in {hub}"
            variants.append(PlanVariant(text, replace(plan, networks=(*plan.networks, (zone.name, hub)))))
        if zone.outage is not None and _has_links(plan, zone):
            shorter = replace(zone, outage=_halve(zone.outage))
            variants.append(PlanVariant(f"halving the outages of {zone.name}", _with_zone(plan, shorter)))
        if zone.blackout is not None:
            shorter = replace(zone, blackout=_halve(zone.blackout))
            variants.append(PlanVariant(f"halving the blackouts of {zone.name}", _with_zone(plan, shorter)))
        if not zone.gateway:
            text = f"a gateway in {zone.name}, with its own mobile connection"
            variants.append(PlanVariant(text, _with_zone(plan, replace(zone, gateway=True))))
    return variants


def _extra_couriers(plan: VenuePlan, zones: Sequence[PlannedZone]) -> Iterator[PlanVariant]:
    if len(plan.couriers) == PLAN_COURIERS_MAX:
        return
    for courier in list(dict.fromkeys(plan.couriers))[:ROUNDS_TO_CHANGE]:
        text = f"one more courier on the round {describe_round(courier)}"
        yield PlanVariant(text, replace(plan, couriers=(*plan.couriers, courier)))
    visited = {stop for courier in plan.couriers for stop in plan.stops(courier)}
    unvisited = [zone.name for zone in zones if not plan.is_online(zone.name) and zone.name not in visited]
    if not unvisited and not plan.couriers:
        unvisited = [zone.name for zone in zones if not zone.gateway]
    home = _hub(plan) or next((zone.name for zone in plan.zones if zone.name not in unvisited), None)
    stops = [*dict.fromkeys([*unvisited, *([home] if home is not None else [])])]
    if unvisited and len(stops) >= 2:
        stay_s = 60.0
        round_s = max(CYCLE_S_MIN, len(stops) * (plan.thief.travel_s + stay_s))
        courier = CourierRoute(tuple(stops), round_s, stay_s)
        yield PlanVariant(
            f"a courier who walks {describe_round(courier)}", replace(plan, couriers=(*plan.couriers, courier))
        )


def _faster_rounds(plan: VenuePlan) -> Iterator[PlanVariant]:
    for courier in list(dict.fromkeys(plan.couriers))[:ROUNDS_TO_CHANGE]:
        faster = replace(courier, round_s=round(courier.round_s * FASTER_ROUND_FACTOR))
        couriers = tuple(faster if route == courier else route for route in plan.couriers)
        try:
            changed = replace(plan, couriers=couriers)
        except BadPlan:
            # The stops alone would exceed the shorter round.
            continue
        original = format_length(courier.round_s)
        yield PlanVariant(f"the round {describe_round(faster)} instead of {original}", changed)


def describe_round(courier: CourierRoute) -> str:
    """Format a courier's route in command-line syntax.

    >>> describe_round(CourierRoute(("main", "gate"), 1200.0, 60.0))
    'main,gate:20m'
    """
    return f"{','.join(courier.stops) or ANYWHERE}:{format_length(courier.round_s)}"


def _slowest_zones(plan: VenuePlan, samples: Sequence[CloneSample]) -> list[PlannedZone]:
    """Return the zones most involved in the slowest detections, plus a gateway zone that has outages."""
    slowest = sorted(samples, key=lambda sample: -sample.every_reader_s)[: ceil(len(samples) * SLOWEST_FRACTION)]
    counted = Counter(zone for one in slowest for zone in {one.first_zone, one.second_zone, one.last_zone})
    ranked = sorted(plan.zones, key=lambda zone: -counted[zone.name])
    hubs = [zone for zone in ranked if zone.gateway and (zone.outage is not None or zone.blackout is not None)]
    return list(dict.fromkeys([*ranked[:ZONES_TO_CHANGE], *hubs[:1]]))


def _has_links(plan: VenuePlan, zone: PlannedZone) -> bool:
    return zone.gateway or any(zone.name in network for network in plan.networks)


def _hub(plan: VenuePlan) -> str | None:
    return next((zone.name for zone in plan.zones if zone.gateway), None)


def _halve(outage: OutagePattern) -> OutagePattern:
    return replace(outage, down_s=outage.down_s / 2)


def _with_zone(plan: VenuePlan, changed: PlannedZone) -> VenuePlan:
    return replace(plan, zones=tuple(changed if zone.name == changed.name else zone for zone in plan.zones))


def _summarise(text: str, samples: Sequence[CloneSample]) -> VariantResult:
    return VariantResult(
        text=text,
        every_reader_s=Quantiles.of(sample.every_reader_s for sample in samples),
        spent_minor=Quantiles.of(sample.spent_minor for sample in samples),
        to_gateway_s=Quantiles.of(sample.settled_s for sample in samples),
        every_reader_mean_s=fmean(min(sample.every_reader_s, PLAN_HORIZON_S) for sample in samples),
        to_gateway_mean_s=fmean(min(sample.settled_s, PLAN_HORIZON_S) for sample in samples),
    )


def _rank(result: VariantResult) -> tuple[float, float]:
    """Equally good variants keep their order, so a network precedes a further uplink."""
    return result.every_reader_s.p99, result.every_reader_mean_s
