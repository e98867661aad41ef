"""The `tapmesh sim` command: single runs, sweeps, traces, JSON, shrinking and error messages."""

import json
import re
import subprocess
import sys
from copy import replace
from pathlib import Path
from typing import Any, Final

import pytest
from click.testing import CliRunner, Result

from mesh.cli import main
from mesh.payments.entries.rules import RULES_LATEST
from mesh.testing.command.packaged import list_packaged, read_packaged
from mesh.testing.command.report import SimReport, as_json, format_report, format_shrunk
from mesh.testing.command.shrink import ShrinkResult
from mesh.testing.invariants.checks import Invariant, Violation
from mesh.testing.run import SimulationResult, play
from mesh.testing.scenario import Scenario, parse_scenario
from mesh.testing.sweep import SeedResult, wait_for_result, worker_pool

TREE: Final = Path(__file__).resolve().parents[2]
QUICK: Final = """
name = "quick"
seed = 4
duration_s = 20
settle_s = 40
[[zones]]
name = "bar"
gateways = 1
[people]
count = 6
"""
NEVER: Final = QUICK.replace("gateways = 1", "gateways = 0") + "[faults]\nuplink_down = 1\nlink_reset = 1\n"
"""A failing scenario: without a gateway, `uplink_down` cannot fire."""


@pytest.fixture
def quick(tmp_path: Path) -> str:
    path = tmp_path / "quick.toml"
    path.write_text(QUICK, encoding="utf-8")
    return str(path)


@pytest.fixture
def never(tmp_path: Path) -> str:
    path = tmp_path / "never.toml"
    path.write_text(NEVER, encoding="utf-8")
    return str(path)


def run(*arguments: str) -> Result:
    return CliRunner().invoke(main, ["sim", *arguments])


def figures(*arguments: str) -> dict[str, Any]:
    found: dict[str, Any] = json.loads(run(*arguments, "--json").stdout)
    return found


@pytest.fixture(scope="module")
def outcome() -> SimulationResult:
    return play(parse_scenario(QUICK), 4)


def test_passing_run_prints_its_statistics(quick: str, outcome: SimulationResult) -> None:
    done = run(quick)
    assert (done.exit_code, done.stderr) == (0, "")
    assert done.stdout.startswith(f"{quick}, seed 4: all checks passed\n")
    assert f"{outcome.paid} paid" in done.stdout
    assert outcome.trace_hash in done.stdout
    assert f"rules       version {RULES_LATEST}\n" in done.stdout


def test_report_names_the_rules_before_and_after_an_upgrade(tmp_path):
    path = tmp_path / "upgrade.toml"
    path.write_text(f"rules = 8\n{QUICK}\n[actions]\nupgrade_rules = 1\n", encoding="utf-8")
    done = run(str(path))
    assert done.exit_code == 0
    assert "rules       version 8, raised from 7 during the run" in done.stdout


def test_seed_option_overrides_the_file(quick: str, outcome: SimulationResult) -> None:
    assert figures(quick)["runs"][0]["trace_hash"] == outcome.trace_hash
    assert figures(quick, "--seed", "4")["runs"][0]["trace_hash"] == outcome.trace_hash
    assert figures(quick, "--seed", "5")["runs"][0]["trace_hash"] != outcome.trace_hash


@pytest.mark.full
def test_json_has_the_same_keys_for_one_seed_and_for_many(quick: str) -> None:
    one, many = figures(quick), figures(quick, "--seeds", "3-5", "--jobs", "1")
    assert one.keys() == many.keys()
    assert one["runs"][0].keys() == many["runs"][1].keys() == {
        *("scenario seed trace_hash violations simulated_s together_after_s events entries paid declined".split()),
        *("checked conflicts cards_copied fired open_taps copies holds program_error replay".split()),
        *("rules", "initial_rules", "updates", "honest_sales"),
    }  # fmt: skip
    assert one["format"] == "tapmesh-sim/1"
    assert many["seeds"] == {"first": 3, "last": 5, "count": 3}
    assert [each["seed"] for each in many["runs"]] == [3, 4, 5]
    assert many["runs"][1] == one["runs"][0]
    assert many["rules"] == many["runs"][0]["rules"] == RULES_LATEST
    assert many["holds"] is True
    assert many["simulated_s"] == pytest.approx(sum(each["simulated_s"] for each in many["runs"]))


def test_failure_prints_the_violation_and_a_replay_command(never: str) -> None:
    done = run(never, "--seed", "9")
    assert done.exit_code == 1
    assert "faults-fired: uplink_down was scheduled 1 times but never fired" in done.stdout
    (replay,) = re.findall(r"Replay it: (.*)", done.stdout)
    assert replay == f"tapmesh sim {never} --seed 9"
    assert "--shrink" in done.stdout
    again = run(*replay.split()[2:])
    assert "faults-fired: uplink_down" in again.stdout


@pytest.mark.full
def test_failed_seeds_of_many_are_listed(never: str) -> None:
    done = run(never, "--seeds", "1-2", "--jobs", "1")
    assert done.exit_code == 1
    assert "seeds 1 to 2: 2 failed" in done.stdout
    assert "failed: 1, 2" in done.stdout


@pytest.mark.full
def test_shrinking_prints_a_scenario_that_still_fails(never: str, tmp_path: Path) -> None:
    done = run(never, "--seed", "9", "--shrink", "--tries", "12")
    assert done.exit_code == 1
    smaller = tmp_path / "smaller.toml"
    smaller.write_text(done.stdout, encoding="utf-8")
    assert "#     tapmesh sim smaller.toml --seed 9" in done.stdout
    scenario = parse_scenario(done.stdout)
    assert scenario.faults == {"uplink_down": 1}
    assert scenario.duration_s < 20
    assert run(str(smaller)).stdout.count("faults-fired: uplink_down") == 1


@pytest.mark.full
def test_shrunk_scenario_is_in_the_json(never: str) -> None:
    found = figures(never, "--seed", "9", "--shrink", "--tries", "3")["shrunk"]
    assert (found["tried"], found["given_up"]) == (3, True)
    assert parse_scenario(found["toml"]).seed == 9


def test_trace_has_a_line_for_what_happens(quick: str, tmp_path: Path) -> None:
    trace = tmp_path / "trace.txt"
    assert run(quick, "--trace", str(trace)).exit_code == 0
    lines = trace.read_text(encoding="utf-8").splitlines()
    assert len(lines) > 200
    assert any("shows Green" in line for line in lines)
    moments = [float(line.split()[0]) for line in lines]
    assert moments == sorted(moments)


def test_list_names_every_packaged_scenario_with_what_it_is() -> None:
    lines = run("--list").stdout.splitlines()
    assert [line.split("  ")[0] for line in lines] == list(list_packaged())
    assert all(len(line.split()) > 6 for line in lines)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ((), "missing SCENARIO"),
        (("ful-chaos",), "did you mean 'full-chaos'?"),
        (("elsewhere/mine.toml",), "elsewhere/mine.toml cannot be read: No such file"),
        (("two-zones", "--seed", "1", "--seeds", "1-2"), "--seed and --seeds cannot be combined"),
        (("two-zones", "--seeds", "1-2", "--trace", "t"), "--trace records a single run"),
        (("two-zones", "--seeds", "7"), "'7' is not a range of seeds: write --seeds 1-200"),
        (("two-zones", "--seeds", "9-7"), "must be ascending"),
        (("two-zones", "--seeds", "0-4000000000"), "too many for one command"),
        (("two-zones", "--trace", "nowhere/trace"), "cannot write the trace to nowhere/trace"),
    ],
)
def test_invalid_options_are_explained(arguments: tuple[str, ...], message: str) -> None:
    done = run(*arguments)
    assert done.exit_code == 2
    assert done.stdout == ""
    assert message in " ".join(done.stderr.split())


@pytest.mark.full
def test_there_is_nothing_to_shrink_where_every_check_holds(quick: str) -> None:
    done = run(quick, "--shrink")
    assert done.exit_code == 2
    assert "all checks pass" in done.stderr


@pytest.mark.full
def test_command_is_installed_and_plays_a_packaged_scenario() -> None:
    done = subprocess.run(
        [Path(sys.executable).with_name("tapmesh"), "sim", "two-zones", "--seed", "2"],
        capture_output=True,
        text=True,
        check=True,
        cwd=TREE,
    )
    assert done.stdout.startswith("two-zones, seed 2: all checks passed")
    assert read_packaged("two-zones").startswith("# ")


# -- Exceptions and failure signatures ---------------------------------------------------------------------------------


def fails_in_the_middle(scenario: Scenario, seed: int) -> SimulationResult:
    """Simulate a run that raises an exception."""
    return play(scenario, seed, after=lambda world: world.devices["nobody"].boot())


@pytest.mark.full
def test_exception_is_reported_with_its_traceback() -> None:
    with worker_pool(1) as pool:
        played = wait_for_result(4, pool.submit(fails_in_the_middle, parse_scenario(QUICK), 4))
    assert not played.holds
    assert played.broken == {"KeyError in <lambda> (test_sim_command.py)"}
    (line, *_) = played.sentences()[0].splitlines()
    assert line == "the program ended with KeyError in <lambda> (test_sim_command.py)"
    shown = SimReport("quick", parse_scenario(QUICK), [played], 1.0)
    (one,) = as_json(shown)["runs"]
    assert "KeyError: 'nobody'" in one["program_error"]
    assert one["trace_hash"] is None
    assert any("Replay it: tapmesh sim quick --seed 4" in line for line in format_report(shown))


def test_failure_signatures_ignore_names_and_numbers(outcome: SimulationResult) -> None:
    def broken(sentence: str) -> frozenset[str]:
        violations = (Violation(Invariant.CONVERGENCE, sentence),)
        return SeedResult(1, replace(outcome, violations=violations)).broken

    assert broken("bar north 1 and office differ in logs") == broken("till south 12 and bar x 2 (copy) differ in logs")
    assert broken("card 0011223344556677 is held 3 times") == broken("card ffeeddccbbaa9988 is held 20 times")
    assert broken("bar north 1 and office differ in logs") != broken("bar north 1 and office differ in balances")


def test_shrunk_scenario_reports_whether_the_search_finished(outcome: SimulationResult) -> None:
    failed = SeedResult(4, replace(outcome, violations=(Violation(Invariant.IN_TIME, "never"),)))
    over = ShrinkResult(parse_scenario(QUICK), 30, ("no crash",), out_of_tries=False)
    assert "every smaller scenario tried passes" in format_shrunk(over, failed)
    assert "--tries allows more" in format_shrunk(replace(over, out_of_tries=True), failed)
