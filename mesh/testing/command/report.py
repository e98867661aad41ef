"""Text and JSON output of `tapmesh sim`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass, fields, replace
from typing import Any, Final

from mesh.testing.command.scenario_text import as_toml
from mesh.testing.command.shrink import ShrinkResult
from mesh.testing.run import SimulationResult
from mesh.testing.scenario import Scenario
from mesh.testing.sweep import SeedResult, replay_command

FORMAT: Final = "tapmesh-sim/1"


@dataclass(frozen=True, slots=True)
class SimReport:
    """The results of one invocation."""

    source: str
    """The SCENARIO argument: a packaged name or a path."""
    scenario: Scenario
    results: list[SeedResult]
    real_s: float
    shrunk: ShrinkResult | None = None

    @property
    def failed(self) -> list[SeedResult]:
        return [one for one in self.results if not one.holds]


# -- For programs ------------------------------------------------------------------------------------------------------


def as_json(shown: SimReport) -> dict[str, Any]:
    """Build the `--json` output. Keys may be added but never removed."""
    played = shown.results
    return {
        "format": FORMAT,
        "scenario": shown.scenario.name,
        "holds": not shown.failed,
        "seeds": {"first": played[0].seed, "last": played[-1].seed, "count": len(played)},
        "failed_seeds": [one.seed for one in shown.failed],
        "simulated_s": round(_simulated_s(played), 3),
        "real_s": round(shown.real_s, 3),
        "runs": [_run_as_json(shown.source, one) for one in played],
        "shrunk": None if shown.shrunk is None else _shrunk_as_json(shown.shrunk, shown.failed[0].seed),
    }


def _run_as_json(named: str, played: SeedResult) -> dict[str, Any]:
    figures: dict[str, Any] = {one.name: None for one in fields(SimulationResult)}
    if played.outcome is not None:
        figures = asdict(played.outcome)
    violations = () if played.outcome is None else played.outcome.violations
    return {
        **figures,
        "seed": played.seed,
        "holds": played.holds,
        "violations": [{"check": one.check.value, "sentence": one.sentence} for one in violations],
        "program_error": played.program_error or None,
        "replay": replay_command(named, played.seed),
    }


def _shrunk_as_json(shrunk: ShrinkResult, seed: int) -> dict[str, Any]:
    return {
        "tried": shrunk.tried,
        "kept": list(shrunk.applied),
        "given_up": shrunk.out_of_tries,
        "toml": _toml(shrunk, seed),
    }


def _simulated_s(played: list[SeedResult]) -> float:
    return sum(one.outcome.simulated_s for one in played if one.outcome is not None)


# -- For people --------------------------------------------------------------------------------------------------------


def format_report(shown: SimReport) -> Iterator[str]:
    for one in shown.failed:
        yield f"{shown.source}, seed {one.seed}: not everything held"
        yield from (f"  {sentence}" for sentence in one.sentences())
        yield f"  Replay it: {replay_command(shown.source, one.seed)}"
        yield "  with --trace FILE to read all that happens, with --shrink to look for a smaller scenario that fails"
    [first, *others] = shown.results
    if others:
        yield from _format_sweep(shown)
    elif first.outcome is not None:
        if first.holds:
            yield f"{shown.source}, seed {first.seed}: every check holds"
        yield from _format_run(first.outcome, shown.real_s)


def _format_run(outcome: SimulationResult, real_s: float) -> Iterator[str]:
    together = outcome.together_after_s
    came = "never together after healing" if together is None else f"together {together:g} s after healing"
    yield f"  time        {outcome.simulated_s:g} s simulated in {real_s:.1f} s, {came}"
    yield f"  entries     {outcome.entries}, each sent {outcome.copies:g} times for each device where it was new"
    yield f"  orders      {outcome.paid} paid; declined: {_format_counts(outcome.declined)}; left open: {outcome.open_taps}"
    yield f"  wristbands  {outcome.cards_copied} copied or put back, {outcome.conflicts} in conflict"
    yield f"  went wrong  {_format_counts(outcome.fired)}"
    yield f"  trace       {outcome.trace_hash}, {outcome.events} events"


def _format_sweep(shown: SimReport) -> Iterator[str]:
    played, failed = shown.results, shown.failed
    simulated_s = _simulated_s(played)
    outcomes = [one.outcome for one in played if one.outcome is not None]
    held = "every check holds in all of them" if not failed else f"{len(failed)} did not hold"
    yield f"{shown.source}, seeds {played[0].seed} to {played[-1].seed}: {held}"
    a_second = simulated_s / max(shown.real_s, 0.001)
    yield f"  {simulated_s:,.0f} s simulated in {shown.real_s:.1f} s, {a_second:,.0f} a second"
    paid, entries = sum(one.paid for one in outcomes), sum(one.entries for one in outcomes)
    conflicts = sum(one.conflicts for one in outcomes)
    yield f"  {paid:,} orders paid, {entries:,} entries, {conflicts:,} wristbands in conflict"
    if failed:
        yield f"  failed: {', '.join(str(one.seed) for one in failed)}"


def _format_counts(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{name} {count}" for name, count in counts.items()) or "nothing"


def format_shrunk(shrunk: ShrinkResult, failed: SeedResult) -> str:
    """Format a shrunk scenario as TOML, with comments that name the failure and the replay command."""
    end = "the bound of runs ended the search; --tries allows more" if shrunk.out_of_tries else "nothing more could go"
    lines = [
        f"Breaks {', '.join(sorted(failed.broken))} with seed {failed.seed}. Saved as smaller.toml, it is played by",
        f"    {replay_command('smaller.toml', failed.seed)}",
        f"Found in {shrunk.tried} runs ({end}). Made smaller: {'; '.join(shrunk.applied) or 'nothing'}.",
    ]
    return "\n".join([*(f"# {line}" for line in lines), "", _toml(shrunk, failed.seed)])


def _toml(shrunk: ShrinkResult, seed: int) -> str:
    # Keep the scenario's name, because it seeds the random generators.
    return as_toml(replace(shrunk.scenario, seed=seed))
