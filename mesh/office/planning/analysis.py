"""The complete analysis behind `tapmesh plan`, and its JSON form."""

from collections.abc import Callable
from dataclasses import dataclass
from math import inf, isinf
from typing import Any, Final

from mesh.office.planning import figures
from mesh.office.planning.changes import VariantComparison, VariantResult, compare
from mesh.office.planning.clone import CloneSample
from mesh.office.planning.plan import VenuePlan

FORMAT: Final = "tapmesh-plan/1"


@dataclass(frozen=True, slots=True)
class PlanAnalysis:
    """A plan with its samples, statistics and comparison of variants."""

    plan: VenuePlan
    seed: int
    samples: tuple[CloneSample, ...]
    groups: figures.CloneGroups
    money: figures.MoneyFigures
    last: tuple[figures.LastZone, ...]
    comparison: VariantComparison


def analyse_plan(
    plan: VenuePlan, seed: int, samples: int, progress: Callable[[float], None] = lambda fraction: None
) -> PlanAnalysis:
    """Simulate the plan and its variants. `progress` receives the completed fraction, from 0 to 1."""
    drawn: list[CloneSample] = []
    for sample in figures.draw_samples(plan, seed, samples):
        drawn.append(sample)
        if len(drawn) % 500 == 0:
            progress(len(drawn) / samples / 2)
    return PlanAnalysis(
        plan=plan,
        seed=seed,
        samples=tuple(drawn),
        groups=figures.group_clones(drawn),
        money=figures.money_figures(plan, drawn),
        last=figures.last_zones(drawn),
        comparison=compare(plan, seed, drawn, lambda fraction: progress(0.5 + fraction / 2)),
    )


def warnings(plan: VenuePlan) -> list[str]:
    """Describe likely mistakes in the plan, such as unreachable zones."""
    messages = []
    if not any(zone.gateway for zone in plan.zones):
        messages.append("No zone has a gateway, so no money settles in this plan: name one with --gateway ZONE.")
    reached = {name for network in plan.networks for name in network}
    reached |= {stop for courier in plan.couriers for stop in plan.stops(courier)}
    if sum(zone.gateway for zone in plan.zones) > 1:
        reached |= {zone.name for zone in plan.zones if zone.gateway and not zone.metered}
    unreachable = [zone.name for zone in plan.zones if zone.name not in reached]
    if unreachable and len(plan.zones) > 1:
        messages.append(f"No network or courier reaches {', '.join(unreachable)}.")
    return messages


def as_json(analysis: PlanAnalysis) -> dict[str, Any]:
    """Return the JSON report. An infinite time is `{"seconds": null, "never": true}`."""
    money, comparison = analysis.money, analysis.comparison
    best, best_money, main = comparison.best_change, comparison.best_for_money, comparison.main_cause
    return {
        "format": FORMAT,
        "seed": analysis.seed,
        "samples": len(analysis.samples),
        "currency": analysis.plan.currency.code,
        "clones": {
            "overall": _clones(analysis.groups.overall),
            "same_zone": _clones(analysis.groups.same_zone),
            "across_zones": _clones(analysis.groups.across_zones),
        },
        "money": {
            "to_gateway": _times(money.to_gateway_s),
            "never_at_gateway_part": round(money.never_at_gateway, 6),
            "second_copy": _times(money.second_copy_s),
            "hour_minor": money.hour_minor,
            "not_at_gateway_part": round(money.not_at_gateway, 6),
            "not_at_gateway_minor": money.not_at_gateway_minor,
            "on_one_device_part": round(money.on_one_device, 6),
            "on_one_device_minor": money.on_one_device_minor,
        },
        "last_to_know": [{"zone": last.zone, "part": round(last.fraction, 6)} for last in analysis.last],
        "compared": comparison.clones,
        "as_planned": _effect(comparison.as_planned),
        "causes": [_effect(result) for result in comparison.causes],
        "changes": [_effect(result) for result in comparison.changes],
        "main_cause": None if main is None else main.text,
        "best_change": None if best is None else best.text,
        "best_change_for_money": None if best_money is None else best_money.text,
        "warnings": warnings(analysis.plan),
    }


def _clones(group: figures.CloneFigures | None) -> dict[str, Any] | None:
    if group is None:
        return None
    return {
        "clones": group.clones,
        "refused_at_once_part": round(group.refused_at_once, 6),
        "never_everywhere_part": round(group.never_everywhere, 6),
        "first_bar": _times(group.first_bar_s),
        "both_bars": _times(group.both_bars_s),
        "every_reader": _times(group.every_reader_s),
        "taps": _numbers(group.taps),
        "spent_minor": _numbers(group.spent_minor),
    }


def _effect(result: VariantResult) -> dict[str, Any]:
    return {
        "what": result.text,
        "every_reader": _times(result.every_reader_s),
        "to_gateway": _times(result.to_gateway_s),
        "spent_minor": _numbers(result.spent_minor),
        "every_reader_mean_s": round(result.every_reader_mean_s, 3),
        "to_gateway_mean_s": round(result.to_gateway_mean_s, 3),
    }


def _quantile_fields(quantiles: figures.Quantiles) -> dict[str, float]:
    return {"p50": quantiles.p50, "p99": quantiles.p99, "worst": quantiles.worst}


def _times(quantiles: figures.Quantiles) -> dict[str, dict[str, float | bool | None]]:
    return {
        name: {"seconds": None if isinf(value) else round(value, 3), "never": value == inf}
        for name, value in _quantile_fields(quantiles).items()
    }


def _numbers(quantiles: figures.Quantiles) -> dict[str, int]:
    return {name: round(value) for name, value in _quantile_fields(quantiles).items()}
