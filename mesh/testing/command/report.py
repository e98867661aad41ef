"""Text and JSON output of `tapmesh sim`."""

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass, fields
from typing import Any, Final

from mesh.testing.command.scenario_text import as_toml
from mesh.testing.command.shrink import ShrinkResult
from mesh.testing.run import SimulationResult
from mesh.testing.scenario import Scenario
from mesh.testing.sweep import SeedResult, replay_command
from mesh.values import replace

FORMAT: Final = "tapmesh-sim/1"
_DECLINE_NAMES: Final = {"held": "blocked"}


@dataclass(frozen=True, slots=True)
class SimReport:
    source: str
    """The SCENARIO argument: a packaged name or a path."""
    scenario: Scenario
    results: list[SeedResult]
    real_s: float
    shrunk: ShrinkResult | None = None

    @property
    def failed(self) -> list[SeedResult]:
        return [result for result in self.results if not result.holds]


# -- JSON --------------------------------------------------------------------------------------------------------------


def as_json(report: SimReport) -> dict[str, Any]:
    """Build the `--json` output. Keys may be added but never removed."""
    results = report.results
    return {
        "format": FORMAT,
        "scenario": report.scenario.name,
        "rules": report.scenario.rules,
        "holds": not report.failed,
        "seeds": {"first": results[0].seed, "last": results[-1].seed, "count": len(results)},
        "failed_seeds": [result.seed for result in report.failed],
        "simulated_s": round(_simulated_s(results), 3),
        "real_s": round(report.real_s, 3),
        "runs": [_run_as_json(report.source, result) for result in results],
        "shrunk": None if report.shrunk is None else _shrunk_as_json(report.shrunk, report.failed[0].seed),
    }


def _run_as_json(source: str, result: SeedResult) -> dict[str, Any]:
    figures: dict[str, Any] = {item.name: None for item in fields(SimulationResult)}
    if result.outcome is not None:
        figures = asdict(result.outcome)
    violations = () if result.outcome is None else result.outcome.violations
    return {
        **figures,
        "seed": result.seed,
        "holds": result.holds,
        "violations": [{"check": item.check.value, "sentence": item.sentence} for item in violations],
        "program_error": result.program_error or None,
        "replay": replay_command(source, result.seed),
    }


def _shrunk_as_json(shrunk: ShrinkResult, seed: int) -> dict[str, Any]:
    return {
        "tried": shrunk.tried,
        "kept": list(shrunk.applied),
        "given_up": shrunk.out_of_tries,
        "toml": _toml(shrunk, seed),
    }


def _simulated_s(results: list[SeedResult]) -> float:
    return sum(result.outcome.simulated_s for result in results if result.outcome is not None)


# -- Text --------------------------------------------------------------------------------------------------------------


def format_report(report: SimReport) -> Iterator[str]:
    for result in report.failed:
        yield f"{report.source}, seed {result.seed}: checks failed"
        yield from (f"  {message}" for message in result.sentences())
        yield f"  Replay it: {replay_command(report.source, result.seed)}"
        yield "  add --trace FILE to log all events, or --shrink to search for a smaller scenario that fails"
    [first, *others] = report.results
    if others:
        yield from _format_sweep(report)
    elif first.outcome is not None:
        if first.holds:
            yield f"{report.source}, seed {first.seed}: all checks passed"
        yield from _format_run(first.outcome, report.real_s)


def _format_run(outcome: SimulationResult, real_s: float) -> Iterator[str]:
    after_s = outcome.together_after_s
    status = "never converged" if after_s is None else f"converged {after_s:g} s after the faults ended"
    yield f"  time        {outcome.simulated_s:g} s simulated in {real_s:.1f} s, {status}"
    upgrade = "" if outcome.initial_rules == outcome.rules else f", raised from {outcome.initial_rules} during the run"
    yield f"  rules       version {outcome.rules}{upgrade}"
    yield f"  entries     {outcome.entries}, each sent {outcome.copies:g} times per receiving device"
    declined = _format_counts({_DECLINE_NAMES.get(code, code): n for code, n in outcome.declined.items()})
    yield f"  orders      {outcome.paid} paid; declined: {declined}; unfinished: {outcome.open_taps}"
    yield f"  guests      {_format_declines(Counter(outcome.honest_sales))}"
    yield f"  wristbands  {outcome.cards_copied} cloned, rolled back or lost, {outcome.conflicts} with a double spend"
    yield f"  updates     {_format_counts(outcome.updates)}"
    yield f"  faults      {_format_counts(outcome.fired)}"
    yield f"  trace       {outcome.trace_hash}, {outcome.events} events"


def _format_sweep(report: SimReport) -> Iterator[str]:
    results, failed = report.results, report.failed
    simulated_s = _simulated_s(results)
    outcomes = [result.outcome for result in results if result.outcome is not None]
    verdict = "all checks passed" if not failed else f"{len(failed)} failed"
    yield f"{report.source}, seeds {results[0].seed} to {results[-1].seed}: {verdict}"
    speed = simulated_s / max(report.real_s, 0.001)
    yield f"  {simulated_s:,.0f} s simulated in {report.real_s:.1f} s, {speed:,.0f} times real time"
    paid, entries = sum(result.paid for result in outcomes), sum(result.entries for result in outcomes)
    conflicts = sum(result.conflicts for result in outcomes)
    yield f"  {paid:,} orders paid, {entries:,} entries, {conflicts:,} wristbands with a double spend"
    yield f"  {_format_declines(sum((Counter(result.honest_sales) for result in outcomes), Counter[str]()))}"
    updates = sum((Counter(result.updates) for result in outcomes), Counter[str]())
    yield f"  standing updates: {_format_counts(dict(sorted(updates.items())))}"
    upgraded = sum(result.initial_rules != result.rules for result in outcomes)
    upgrades = f", raised from an earlier one in {upgraded} of {len(results)} runs" if upgraded else ""
    yield f"  rules version {report.scenario.rules}{upgrades}"
    if failed:
        yield f"  failed: {', '.join(str(result.seed) for result in failed)}"


def _format_declines(sales: Counter[str]) -> str:
    total = sales.total()
    if not total:
        return "no honest sales"
    declines = ((reason, count) for reason, count in sales.most_common() if reason != "paid")
    shares = ", ".join(f"{_DECLINE_NAMES.get(reason, reason)} {count / total:.1%}" for reason, count in declines)
    return f"{1 - sales['paid'] / total:.1%} of {total:,} honest sales declined{shares and f': {shares}'}"


def _format_counts(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{name} {count}" for name, count in counts.items()) or "none"


def format_shrunk(shrunk: ShrinkResult, failed: SeedResult) -> str:
    """Format a shrunk scenario as TOML, with comments that name the failure and the replay command."""
    end = (
        "the run limit was reached; --tries allows more"
        if shrunk.out_of_tries
        else "every smaller scenario tried passes"
    )
    lines = [
        f"Violates {', '.join(sorted(failed.broken))} with seed {failed.seed}. Save this as smaller.toml and run",
        f"    {replay_command('smaller.toml', failed.seed)}",
        f"Found in {shrunk.tried} runs ({end}). Reductions: {'; '.join(shrunk.applied) or 'none'}.",
    ]
    return "\n".join([*(f"# {line}" for line in lines), "", _toml(shrunk, failed.seed)])


def _toml(shrunk: ShrinkResult, seed: int) -> str:
    # Keep the scenario's name, because it seeds the random generators.
    return as_toml(replace(shrunk.scenario, seed=seed))
