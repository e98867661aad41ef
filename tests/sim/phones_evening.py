"""Compare the delivery delays of simulated phones with the predictions of `tapmesh plan`.

::

    python -m tests.sim.phones_evening 1 4        # seeds 1 to 4 of phones-only, in parallel
"""

import sys
from collections.abc import Iterable, Sequence
from dataclasses import astuple, dataclass, field
from functools import partial
from math import inf
from typing import Final

import click

from mesh.core.chain import EntryBatch
from mesh.core.kinds import Kind, Role
from mesh.office.planning import contacts
from mesh.office.planning.clone import CloneSample
from mesh.office.planning.figures import Quantiles, draw_samples
from mesh.office.planning.plan import CourierRoute, PlannedZone, SpendingModel, ThiefModel, VenuePlan, format_length
from mesh.payments.entries.tap_body import decode_tap
from mesh.shell.system.process import available_cores
from mesh.testing.command.packaged import find_scenario
from mesh.testing.run import SimulationResult, play
from mesh.testing.scenario import Scenario
from mesh.testing.sweep import worker_pool
from mesh.testing.venue_sim.ground_truth import ObservedPayment
from mesh.testing.venue_sim.phones import ZoneStay
from mesh.testing.venue_sim.world import World

SAMPLES: Final = 4_000


@dataclass(slots=True)
class Delays:
    """Delay samples in seconds."""

    to_gateway: list[float] = field(default_factory=list)
    """From each tap until a gateway has it."""
    refused: list[float] = field(default_factory=list)
    """From the second tap of each double spend until every reader declines the wristband."""

    @property
    def figures(self) -> tuple[Quantiles, Quantiles]:
        return Quantiles.of(self.to_gateway), Quantiles.of(self.refused)


def venue_of(scenario: Scenario) -> VenuePlan:
    """Describe the scenario to the planner, with phones as couriers on random routes."""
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
    """Sample the planner's delays, excluding clones that are declined before they double-spend."""
    samples: Sequence[CloneSample] = list(draw_samples(venue_of(scenario), 1, SAMPLES))
    return Delays(
        [sample.settled_s for sample in samples],
        [sample.every_reader_s for sample in samples if not sample.refused_at_once],
    )


@dataclass(frozen=True, slots=True)
class Evening:
    """The result and delays of one simulation."""

    outcome: SimulationResult
    simulated: Delays
    predicted: Delays
    """The planner's prediction for the same taps and the same phone routes."""

    @property
    def later(self) -> list[float]:
        """The simulated minus the predicted delay of each tap."""
        pairs = zip(self.simulated.to_gateway, self.predicted.to_gateway, strict=True)
        return [simulated - predicted for simulated, predicted in pairs]


def evening(scenario: Scenario, seed: int) -> Evening:
    taps: list[Tap] = []
    simulated, predicted = Delays(), Delays()

    def look_back(world: World) -> None:
        model = model_of(world)
        gate = next(index for index, zone in enumerate(scenario.zones) if zone.gateways)
        for tap in taps:
            simulated.to_gateway.append(tap.settled_s - tap.at_s)
            predicted.to_gateway.append(model.earliest_arrivals(tap.zone, tap.at_s)[gate] - tap.at_s)
        for card, (first, second) in _sold_twice(world).items():
            readers = [device for device in world.honest if device.sells]
            simulated.refused.append(
                max(world.truth.proven_conflicts[reader.name][card] for reader in readers) - second.at_s
            )
            known = [model.earliest_arrivals(world.devices[paid.device].zone, paid.at_s) for paid in (first, second)]
            last = max(max(item[index] for item in known) for index in range(len(scenario.zones)))
            predicted.refused.append(last - second.at_s)

    outcome = play(scenario, seed, before=partial(_watch, taps), after=look_back)
    return Evening(outcome, simulated, predicted)


def evenings(scenario: Scenario, seeds: Iterable[int]) -> list[Evening]:
    with worker_pool(available_cores()) as pool:
        return list(pool.map(partial(evening, scenario), seeds))


def together(found: Iterable[Delays]) -> Delays:
    every = list(found)
    return Delays([s for item in every for s in item.to_gateway], [s for item in every for s in item.refused])


# -- Measurement -------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Tap:
    """A tap's origin, and the time at which it first reached a gateway."""

    zone: str
    at_s: float
    settled_s: float


def _watch(taps: list[Tap], world: World) -> None:
    sold: dict[bytes, tuple[str, float]] = {}
    arrived: set[bytes] = set()

    def on_batch_stored(device: str, batch: EntryBatch, is_own: bool) -> None:
        found = [decode_tap(fields[6]).tap_id for fields in batch.fields if fields[5] == Kind.TAP]
        if is_own:
            sold.update(dict.fromkeys(found, (world.devices[device].zone, world.clock.now)))
        elif Role.GATEWAY in world.devices[device].certificate.roles:
            for tap_id in (tap_id for tap_id in found if tap_id not in arrived):
                arrived.add(tap_id)
                if tap_id not in sold:  # The power failed after the commit, before the device could report it.
                    if (paid := world.truth.paid.get(tap_id)) is None:
                        continue
                    sold[tap_id] = world.devices[paid.device].zone, paid.at_s
                taps.append(Tap(*sold[tap_id], world.clock.now))

    world.observers.append(on_batch_stored)


def _sold_twice(world: World) -> dict[bytes, tuple[ObservedPayment, ObservedPayment]]:
    """Return the two taps of each wristband's first double spend."""
    found: dict[bytes, tuple[ObservedPayment, ObservedPayment]] = {}
    for (later, first), card in world.truth.double_spent.items():
        pair = world.truth.paid[first], world.truth.paid[later]
        if card not in found or pair[1].at_s < found[card][1].at_s:
            found[card] = pair
    return found


class Stays:
    """A phone's stays in one zone, as a contact schedule for the planner."""

    def __init__(self, stays: Iterable[ZoneStay]) -> None:
        self._stays = list(stays)

    def interval(self, at_s: float) -> tuple[float, float]:
        return next(((stay.start_s, stay.end_s) for stay in self._stays if stay.end_s > at_s), (inf, inf))


def model_of(world: World) -> contacts.ContactGraph:
    """Build the planner's contact graph from the routes that the simulated phones took."""
    model = contacts.ContactGraph(venue_of(world.scenario), 1)
    model._edges = [[] for _ in model._edges]
    for node, phone in enumerate(world.phones, len(model.zones)):
        for index, zone in enumerate(model.zones):
            model._add_contact(node, index, Stays(stay for stay in phone.stays if stay.zone == zone))
    return model


def main(first: int, last: int) -> None:
    scenario = find_scenario("phones-only")
    found = evenings(scenario, range(first, last + 1))
    lines = {f"seed {item.outcome.seed}": item.simulated for item in found}
    lines["all of them"] = together(item.simulated for item in found)
    lines["predicted"] = together(item.predicted for item in found)
    lines["planned"] = planned(scenario)
    for what, of in (("Until money is at a gateway", "to_gateway"), ("Until every reader refuses a clone", "refused")):
        click.echo(f"{what:<36}     p50      p99    worst")
        for name, delays in lines.items():
            values: list[float] = getattr(delays, of)
            figures = Quantiles.of(values)
            times = "".join(f"{format_length(value):>9}" for value in (figures.p50, figures.p99, figures.worst))
            click.echo(f"  {name:<12} {len(values):>12,} drawn{times}")
    later = [s for item in found for s in item.later]
    apart = "".join(f"{format_length(max(0.0, value)):>9}" for value in astuple(Quantiles.of(later)))
    click.echo(f"{'Later than predicted, tap by tap':<36}{apart}")
    for item in found:
        message = "; ".join(map(str, item.outcome.violations)) or "every check holds"
        click.echo(f"seed {item.outcome.seed}: {message}")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:3]))
