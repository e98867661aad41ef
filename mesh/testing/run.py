"""One run of one scenario and seed: the safety phase, the liveness phase, the checks, and what came of it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from mesh.testing.adversaries import let_in
from mesh.testing.invariants.checks import Violation, examine, unfinished
from mesh.testing.invariants.liveness import LivenessProbe
from mesh.testing.scenario import Scenario
from mesh.testing.venue_sim.faults import Faults
from mesh.testing.venue_sim.operator_actions import Operator
from mesh.testing.venue_sim.people import Crowd
from mesh.testing.venue_sim.world import World
from reader.tap.events import Notice

LOOKS_EVERY_S: Final = 1.0
"""How often the liveness phase looks whether all have come together."""
CHARGED_UNHEARD: Final = "card_charged_unheard"
"""Cards that were charged after all, which a register without power could not hear."""
DOORS_S: Final = 5.0
"""From switching on to the first order."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """What one run came to. Equal runs have equal outcomes."""

    scenario: str
    seed: int
    trace_hash: str
    violations: tuple[Violation, ...]
    simulated_s: float
    together_after_s: float | None
    """From healing until everybody held the same."""
    events: int
    entries: int
    paid: int
    declined: dict[str, int]
    checked: int
    """How often a wristband was past a limit, and the settlement service was asked."""
    conflicts: int
    cards_copied: int
    fired: dict[str, int]
    open_taps: int
    copies: float
    """How often an entry was sent to a device, on average, for each time it was new there."""

    @property
    def holds(self) -> bool:
        """Whether nothing was violated."""
        return not self.violations


def play(
    scenario: Scenario,
    seed: int,
    *,
    tell: Callable[[str], None] | None = None,
    progress: Callable[[float, World], None] | None = None,
    before: Callable[[World], None] = lambda world: None,
    after: Callable[[World], None] = lambda world: None,
) -> Outcome:
    """Run a scenario from a seed to its end, and examine it.

    `tell` gets every line of the trace, `progress` the share of the simulated time that is over, now and then; `before`
    may change the world before it is switched on, `after` when all is over and only the examination is left.
    """
    with World(scenario, seed, tell=tell) as world:
        crowd = Crowd(world, scenario.people)
        world.people = crowd
        let_in(world, crowd)
        before(world)
        world.switch_on()
        world.clock.at(DOORS_S, crowd.open_doors)
        Faults(world, crowd).schedule()
        operator = Operator(world, crowd)
        operator.schedule()
        _advance(world, scenario.duration_s, progress)
        _advance_until(world, lambda: not operator.pending, scenario.settle_s, progress)
        crowd.close_doors()
        world.heal()
        world.clock.after(LOOKS_EVERY_S, crowd.last_round)
        world.together_at = _come_together(world, progress)
        if scenario.liveness_s:
            _probe_liveness(world, crowd, progress)
        after(world)
        return outcome_of(world)


def _advance(world: World, until_s: float, progress: Callable[[float, World], None] | None) -> None:
    whole = world.scenario.duration_s + world.scenario.settle_s
    while world.clock.now < until_s:
        world.clock.run_until(min(until_s, world.clock.now + max(1.0, whole / 200)))
        if progress is not None:
            progress(min(1.0, world.clock.now / whole), world)


def _advance_until(
    world: World, is_done: Callable[[], bool], bound_s: float, progress: Callable[[float, World], None] | None
) -> None:
    latest = world.clock.now + bound_s
    while world.clock.now < latest and not is_done():
        _advance(world, min(latest, world.clock.now + LOOKS_EVERY_S), progress)


def _probe_liveness(world: World, crowd: Crowd, progress: Callable[[float, World], None] | None) -> None:
    """Sell again at every bar, then let the venue converge again so that the other checks cover those sales too."""
    probe = LivenessProbe(world, crowd)
    probe.start()
    _advance_until(world, lambda: not any(probe.problems()), world.scenario.liveness_s, progress)
    world.truth.stalled = list(probe.problems())
    probe.stop()
    if _come_together(world, progress) is None:
        world.together_at = None


def _come_together(world: World, progress: Callable[[float, World], None] | None) -> float | None:
    """Run until the venue has converged in two consecutive polls; return that time, or None after `settle_s`."""
    latest = world.clock.now + world.scenario.settle_s
    together = False
    while world.clock.now < latest:
        _advance(world, world.clock.now + LOOKS_EVERY_S, progress)
        if world.is_together():
            if together:
                return world.clock.now
            together = True
        else:
            together = False
    return None


def outcome_of(world: World) -> Outcome:
    """Examine a world that was run to its end."""
    violations = tuple(examine(world))
    accepted = sum(device.accepted for device in world.devices.values())
    unheard = sum(len(device.cards.denied) for device in world.devices.values())
    conflicts = {card for cards in world.truth.surfaced.values() for card in cards}
    return Outcome(
        scenario=world.scenario.name,
        seed=world.seed,
        trace_hash=world.trace.hash,
        violations=violations,
        simulated_s=round(world.clock.now, 6),
        together_after_s=None if world.together_at is None else round(world.together_at - world.healed_at, 6),
        events=world.clock.happened,
        entries=sum(sum(map(len, d.storage.own.entry_ids().values())) for d in world.devices.values()),
        paid=len(world.truth.paid),
        declined=dict(sorted(world.truth.declined.items())),
        checked=world.truth.notices[Notice.CHECK_NEEDED.value],
        conflicts=len(conflicts),
        cards_copied=len(world.truth.copied_cards),
        fired=dict(sorted((world.fired | {CHARGED_UNHEARD: unheard} if unheard else world.fired).items())),
        open_taps=sum(unfinished(world).values()),
        copies=round(sum(world.truth.sent.values()) / accepted, 3) if accepted else 0.0,
    )
