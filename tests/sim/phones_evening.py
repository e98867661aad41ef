"""How soon phones bring news in simulated evenings, beside what `tapmesh plan` says of the same venue.

::

    python -m tests.sim.phones_evening 1 4        # seeds 1 to 4 of phones-only, on every core
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Sequence
from dataclasses import astuple, dataclass, field
from functools import partial
from math import inf
from typing import Final

import click

from mesh.core.chain import EntryBatch
from mesh.core.kinds import Kind, Role
from mesh.planning import contacts
from mesh.planning.clone import CloneSample
from mesh.planning.figures import Quantiles, draw_samples
from mesh.planning.plan import CourierRoute, PlannedZone, SpendingModel, ThiefModel, VenuePlan, format_length
from mesh.testing.command.packaged import find_scenario
from mesh.testing.run import SimulationResult, play
from mesh.testing.scenario import Scenario
from mesh.testing.sweep import available_cores, worker_pool
from mesh.testing.venue_sim.ground_truth import ObservedPayment
from mesh.testing.venue_sim.phones import ZoneStay
from mesh.testing.venue_sim.world import World

SAMPLES: Final = 4_000


@dataclass(slots=True)
class Delays:
    """In seconds."""

    to_gateway: list[float] = field(default_factory=list)
    """From each tap until a gateway has it."""
    refused: list[float] = field(default_factory=list)
    """Of each clone that two bars sold to: from the second of these taps until every reader refuses the wristband."""

    @property
    def figures(self) -> tuple[Quantiles, Quantiles]:
        """Of `to_gateway` and of `refused`."""
        return Quantiles.of(self.to_gateway), Quantiles.of(self.refused)


def venue_of(scenario: Scenario) -> VenuePlan:
    """The scenario's venue as somebody would describe it to the plan: phones are couriers who wander."""
    phones = scenario.phones
    return VenuePlan(
        zones=tuple(
            PlannedZone(zone.name, zone.readers + zone.tills, gateway=zone.gateways > 0) for zone in scenario.zones
        ),
        networks=(),
        couriers=(CourierRoute((), phones.dwell_s + phones.walk_s, phones.dwell_s),) * phones.count,
        money=SpendingModel(balance_minor=5000, sale_minor=800, sales_per_reader_minute=1.5),
        thief=ThiefModel(pace_s=60.0, travel_s=300.0),
    )


def planned(scenario: Scenario) -> Delays:
    """What the plan draws for the same venue. Clones that their first bar refuses are none that two bars sold to."""
    samples: Sequence[CloneSample] = list(draw_samples(venue_of(scenario), 1, SAMPLES))
    return Delays(
        [sample.settled_s for sample in samples],
        [sample.every_reader_s for sample in samples if not sample.refused_at_once],
    )


@dataclass(frozen=True, slots=True)
class Evening:
    """One evening to its end, with every check of the simulator."""

    outcome: SimulationResult
    simulated: Delays
    foreseen: Delays
    """What the plan's model says of the same taps when phones walk as they did: the same luck, and no program."""

    @property
    def later(self) -> list[float]:
        """By how much each tap came later to a gateway than foreseen; below nothing: sooner."""
        pairs = zip(self.simulated.to_gateway, self.foreseen.to_gateway, strict=True)
        return [simulated - foreseen for simulated, foreseen in pairs]


def evening(scenario: Scenario, seed: int) -> Evening:
    """Play one evening."""
    taps: list[Tap] = []
    simulated, foreseen = Delays(), Delays()

    def look_back(world: World) -> None:
        model = model_of(world)
        gate = next(at for at, zone in enumerate(scenario.zones) if zone.gateways)
        for tap in taps:
            simulated.to_gateway.append(tap.settled_s - tap.at_s)
            foreseen.to_gateway.append(model.earliest_arrivals(tap.zone, tap.at_s)[gate] - tap.at_s)
        for card, (first, second) in _sold_twice(world).items():
            readers = [device for device in world.honest if device.sells]
            simulated.refused.append(
                max(world.truth.proven_conflicts[reader.name][card] for reader in readers) - second.at_s
            )
            known = [model.earliest_arrivals(world.devices[paid.device].zone, paid.at_s) for paid in (first, second)]
            last = max(max(one[at] for one in known) for at in range(len(scenario.zones)))
            foreseen.refused.append(last - second.at_s)

    outcome = play(scenario, seed, before=partial(_watch, taps), after=look_back)
    return Evening(outcome, simulated, foreseen)


def evenings(scenario: Scenario, seeds: Iterable[int]) -> list[Evening]:
    """The same for several seeds, on every core."""
    with worker_pool(available_cores()) as pool:
        return list(pool.map(partial(evening, scenario), seeds))


def together(found: Iterable[Delays]) -> Delays:
    """Those of several evenings as if they were one."""
    every = list(found)
    return Delays([s for one in every for s in one.to_gateway], [s for one in every for s in one.refused])


# -- Measurement -------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Tap:
    """Money on its way to the first gateway."""

    zone: str
    at_s: float
    settled_s: float


def _watch(taps: list[Tap], world: World) -> None:
    sold: dict[tuple[bytes, int], tuple[str, float]] = {}

    def took_in(device: str, run: EntryBatch, is_own: bool) -> None:
        found = [(run.log_id, fields[2]) for fields in run.fields if fields[5] == Kind.TAP]
        if is_own:
            sold.update(dict.fromkeys(found, (world.devices[device].zone, world.clock.now)))
        elif Role.GATEWAY in world.devices[device].certificate.roles:
            taps.extend(Tap(*sold.pop(tap), world.clock.now) for tap in found if tap in sold)

    world.observers.append(took_in)


def _sold_twice(world: World) -> dict[bytes, tuple[ObservedPayment, ObservedPayment]]:
    """By wristband: the first two taps that were paid with one state of it."""
    found: dict[bytes, tuple[ObservedPayment, ObservedPayment]] = {}
    for (later, first), card in world.truth.double_spent.items():
        pair = world.truth.paid[first], world.truth.paid[later]
        if card not in found or pair[1].at_s < found[card][1].at_s:
            found[card] = pair
    return found


class Stays:
    """When one phone was in one zone, for the plan's model."""

    def __init__(self, stays: Iterable[ZoneStay]) -> None:
        self._stays = list(stays)

    def interval(self, at_s: float) -> tuple[float, float]:
        return next(((stay.start_s, stay.end_s) for stay in self._stays if stay.end_s > at_s), (inf, inf))


def model_of(world: World) -> contacts.ContactGraph:
    """The plan's model of the venue, with phones that walk as they did in this world."""
    model = contacts.ContactGraph(venue_of(world.scenario), 1)
    model._edges = [[] for _ in model._edges]
    for node, phone in enumerate(world.phones, len(model.zones)):
        for at, zone in enumerate(model.zones):
            model._meet(node, at, Stays(stay for stay in phone.stays if stay.zone == zone))
    return model


def main(first: int, last: int) -> None:
    scenario = find_scenario("phones-only")
    found = evenings(scenario, range(first, last + 1))
    lines = {f"seed {one.outcome.seed}": one.simulated for one in found}
    lines["all of them"] = together(one.simulated for one in found)
    lines["foreseen"] = together(one.foreseen for one in found)
    lines["planned"] = planned(scenario)
    for what, of in (("Until money is at a gateway", "to_gateway"), ("Until every reader refuses a clone", "refused")):
        click.echo(f"{what:<36}     p50      p99    worst")
        for name, delays in lines.items():
            values: list[float] = getattr(delays, of)
            figures = Quantiles.of(values)
            times = "".join(f"{format_length(value):>9}" for value in (figures.p50, figures.p99, figures.worst))
            click.echo(f"  {name:<12} {len(values):>12,} drawn{times}")
    later = [s for one in found for s in one.later]
    apart = "".join(f"{format_length(max(0.0, value)):>9}" for value in astuple(Quantiles.of(later)))
    click.echo(f"{'Later than foreseen, tap by tap':<36}{apart}")
    for one in found:
        said = "; ".join(map(str, one.outcome.violations)) or "every check holds"
        click.echo(f"seed {one.outcome.seed}: {said}")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:3]))
