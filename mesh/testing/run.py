"""Entry point of the venue simulator.

A run injects faults while guests buy (the safety phase), heals the faults and waits for the devices to converge (the
liveness phase), and then checks the invariants.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from mesh.payments.entries.rules import RULES_LATEST
from mesh.testing.adversaries import add_adversaries
from mesh.testing.invariants.checks import Violation, check_invariants, count_open_taps
from mesh.testing.invariants.claims import ClaimsProbe
from mesh.testing.invariants.grants import GrantsProbe
from mesh.testing.invariants.liveness import LivenessProbe
from mesh.testing.invariants.nights import NightProbe
from mesh.testing.invariants.reachability import ReachabilityProbe, write_markers
from mesh.testing.scenario import Scenario
from mesh.testing.venue_sim.faults import FaultInjector
from mesh.testing.venue_sim.layouts import Layouts
from mesh.testing.venue_sim.operator_actions import SimOperator
from mesh.testing.venue_sim.outage import LedgerOutage
from mesh.testing.venue_sim.people import Crowd
from mesh.testing.venue_sim.world import World
from reader.tap.events import TapNotice

CONVERGENCE_POLL_S: Final = 1.0
ACKNOWLEDGEMENT_WAIT_S: Final = 20.0
LAYOUT_S_MIN: Final = 8.0
UNREPORTED_CHARGES_KEY: Final = "card_charged_unheard"
"""Counter of late bank card charges that a register missed because it lost power."""
OPENING_DELAY_S: Final = 5.0
"""The time from power-on to the first order."""


@dataclass(frozen=True, slots=True)
class SimulationResult:
    """Invariant violations and statistics of one run. The same scenario and seed give an equal result."""

    scenario: str
    seed: int
    trace_hash: str
    violations: tuple[Violation, ...]
    simulated_s: float
    together_after_s: float | None
    """Seconds from healing to convergence; None if the venue did not converge."""
    events: int
    entries: int
    paid: int
    declined: dict[str, int]
    checked: int
    """The number of online checks requested because a wristband reached an offline limit."""
    conflicts: int
    cards_copied: int
    fired: dict[str, int]
    open_taps: int
    copies: float
    """Gossip redundancy: entries sent, divided by entries that were new to their receiver."""
    rules: int = RULES_LATEST
    """The version of the accounting rules at the end."""
    initial_rules: int = RULES_LATEST
    """The version at the start, which is lower if a manager raised it."""
    updates: dict[str, int] = field(default_factory=dict)
    """Counts about standing updates (docs/design/checks.md, "updates-agree")."""
    honest_sales: dict[str, int] = field(default_factory=dict)
    """The single-tap sales to guests who are no thieves: "paid", or the reason for the decline."""

    @property
    def holds(self) -> bool:
        """True if no invariant was violated."""
        return not self.violations


def play(
    scenario: Scenario,
    seed: int,
    *,
    tell: Callable[[str], None] | None = None,
    progress: Callable[[float, World], None] | None = None,
    before: Callable[[World], None] = lambda world: None,
    after: Callable[[World], None] = lambda world: None,
) -> SimulationResult:
    """Simulate a scenario with a seed and check the invariants. Violations are returned, not raised.

    Args:
        tell: Receives each line of the trace.
        progress: Called periodically with the elapsed fraction of simulated time, from 0 to 1.
        before: May modify the world before the devices boot.
        after: May modify the world just before the invariants are checked.
    """
    with World(scenario, seed, tell=tell) as world:
        crowd = Crowd(world, scenario.people)
        world.people = crowd
        add_adversaries(world, crowd)
        before(world)
        world.switch_on()
        world.clock.at(OPENING_DELAY_S, crowd.start_orders)
        faults = FaultInjector(world, crowd)
        faults.schedule()
        operator = SimOperator(world, crowd)
        operator.schedule()
        nights = NightProbe(world) if scenario.nights else None
        if scenario.outage is not None:
            LedgerOutage(world, scenario.outage)
            ClaimsProbe(world)
            GrantsProbe(world)
        _advance(world, scenario.duration_s, progress)
        _advance_until(world, lambda: not operator.pending and not faults.credits.pending, scenario.settle_s, progress)
        if scenario.layouts:
            world.heal()
            for layout in Layouts(world).steps():
                _probe_reachability(world, layout, progress)
        crowd.stop_orders()
        world.heal()
        world.clock.after(CONVERGENCE_POLL_S, crowd.start_last_round)
        world.converged_at = _wait_for_convergence(world, progress)
        if scenario.liveness_s:
            _probe_liveness(world, crowd, progress)
        if nights is not None:
            _close_last_night(world, nights, progress)
        after(world)
        return collect_result(world)


def _advance(world: World, until_s: float, progress: Callable[[float, World], None] | None) -> None:
    total_s = world.scenario.duration_s + world.scenario.settle_s
    while world.clock.now < until_s:
        world.clock.run_until(min(until_s, world.clock.now + max(1.0, total_s / 200)))
        if progress is not None:
            progress(min(1.0, world.clock.now / total_s), world)


def _advance_until(
    world: World, is_done: Callable[[], bool], bound_s: float, progress: Callable[[float, World], None] | None
) -> None:
    deadline = world.clock.now + bound_s
    while world.clock.now < deadline and not is_done():
        _advance(world, min(deadline, world.clock.now + CONVERGENCE_POLL_S), progress)


def _probe_reachability(world: World, layout: str, progress: Callable[[float, World], None] | None) -> None:
    """Keep a layout until the devices within reach of each other have converged, or for at most `settle_s`."""
    world.trace.note(world.clock.now_us, "world", layout)
    world.network_changed()
    write_markers(world)
    _advance(world, world.clock.now + LAYOUT_S_MIN, progress)
    probe = ReachabilityProbe(world)
    _advance_until(world, lambda: not any(probe.problems()), world.scenario.settle_s, progress)
    if (problem := next(probe.problems(), None)) is not None:
        world.truth.unreached.append(f"{problem} ({layout})")


def _probe_liveness(world: World, crowd: Crowd, progress: Callable[[float, World], None] | None) -> None:
    """Sell again at every bar, then let the venue converge again so that the other checks cover those sales too."""
    probe = LivenessProbe(world, crowd)
    probe.start()
    _advance_until(world, lambda: not any(probe.problems()), world.scenario.liveness_s, progress)
    world.truth.stalled = list(probe.problems())
    probe.stop()
    if _wait_for_convergence(world, progress) is None:
        world.converged_at = None


def _close_last_night(world: World, probe: NightProbe, progress: Callable[[float, World], None] | None) -> None:
    """Close the bars until every device reports all nights as complete. A bar that missed a night closes twice."""
    for _ in range(2 * world.scenario.nights):
        probe.close_everything()
        if _wait_for_convergence(world, progress) is None:
            world.converged_at = None
        _advance_until(world, lambda: not any(probe.problems()), ACKNOWLEDGEMENT_WAIT_S, progress)
        if not any(probe.problems()):
            return
    world.truth.false_verdicts.update(probe.problems())


def _wait_for_convergence(world: World, progress: Callable[[float, World], None] | None) -> float | None:
    """Run until the venue has converged in two consecutive polls; return that time, or None after `settle_s`."""
    deadline = world.clock.now + world.scenario.settle_s
    was_converged = False
    while world.clock.now < deadline:
        _advance(world, world.clock.now + CONVERGENCE_POLL_S, progress)
        if world.has_converged():
            if was_converged:
                return world.clock.now
            was_converged = True
        else:
            was_converged = False
    return None


def collect_result(world: World) -> SimulationResult:
    """Check the invariants of a finished simulation and gather its statistics."""
    violations = tuple(check_invariants(world))
    accepted = sum(device.accepted for device in world.devices.values())
    unreported = sum(len(device.card_terminal.unreported) for device in world.devices.values())
    conflicts = {band_id for cards in world.truth.proven_conflicts.values() for band_id in cards}
    return SimulationResult(
        scenario=world.scenario.name,
        seed=world.seed,
        trace_hash=world.trace.hash,
        violations=violations,
        simulated_s=round(world.clock.now, 6),
        together_after_s=None if world.converged_at is None else round(world.converged_at - world.healed_at, 6),
        events=world.clock.events_run,
        entries=sum(sum(map(len, d.storage.own.entry_ids().values())) for d in world.devices.values()),
        paid=len(world.truth.paid),
        declined=dict(sorted(world.truth.declined.items())),
        checked=world.truth.notices[TapNotice.CHECK_NEEDED.value],
        conflicts=len(conflicts),
        cards_copied=len(world.truth.cloned_wristbands),
        fired=dict(sorted((world.fired | {UNREPORTED_CHARGES_KEY: unreported} if unreported else world.fired).items())),
        open_taps=sum(count_open_taps(world).values()),
        copies=round(sum(world.truth.sent.values()) / accepted, 3) if accepted else 0.0,
        rules=world.truth.rules,
        initial_rules=world.initial_rules,
        updates=dict(sorted(world.standings_oracle.counts.items())),
        honest_sales=dict(sorted(world.truth.honest_sales.items())),
    )
