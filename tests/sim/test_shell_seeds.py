"""Seeds of the shell simulator violate no invariant and are reproducible across processes.

`python -m tests.simulators.shell SEED [RULES]` replays a seed with its trace.
"""

from typing import Final

import pytest

from mesh.payments.entries.rules import RULES_INITIAL
from reader.wristbands.authorisation import TapRefusal
from tests.simulators.shell.invariants import DURABLE_BEFORE_VISIBLE
from tests.simulators.shell.run import InvariantError, run_shell
from tests.support.processes.hash_seed import run_with_another_hash_seed
from tests.support.tiers import seed_sweep
from tools.simulated_mutants import recorded_seeds

SEEDS: Final = range(1, 16)
SOAK_SEEDS: Final = range(100, 1_100)
SOAK_AT_ONCE: Final = 50
RESET_DURING_GOODBYE: Final = 27
TORN_AT_TWO_BARS: Final = 811
FOUND_BUGS: Final = (97, 857)
"""Other seeds that found those two bugs. All four ran the initial rules, and take another course under others."""


@pytest.mark.proves("M4", "S1.17", "S1.18")
@pytest.mark.parametrize("seed", seed_sweep(SEEDS, keep=recorded_seeds("shell")))
def test_shell_seed_violates_no_invariant(seed: int) -> None:
    outcome = run_shell(seed)
    assert outcome.approvals > 0 and outcome.durability_checks > 0


@pytest.mark.full
@pytest.mark.parametrize("seed", FOUND_BUGS)
def test_seed_that_found_a_bug_violates_no_invariant(seed):
    outcome = run_shell(seed, rules=RULES_INITIAL)
    assert outcome.approvals > 0 and outcome.durability_checks > 0


@pytest.mark.parametrize("seed", seed_sweep([8, 1, 3], quick=0, in_ci=1))
def test_seed_gives_the_same_trace_in_another_process(seed):
    """Even seeds use both kinds of chip."""
    trace = []
    outcome = run_shell(seed, tell=trace.append)
    replayed = run_with_another_hash_seed("-m", "tests.simulators.shell", str(seed))
    assert replayed.splitlines() == [*trace, str(outcome)]


@pytest.mark.full
def test_rewording_a_decline_keeps_the_trace_hash(monkeypatch):
    original = run_shell(1)
    reworded = []
    monkeypatch.setattr(TapRefusal, "staff", property(lambda decline: reworded.append(decline) or "Reworded."))
    assert run_shell(1).trace_hash == original.trace_hash
    assert reworded


def test_disk_that_ignores_syncs_violates_durability() -> None:
    """Negative control for the durability monitor."""
    with pytest.raises(InvariantError) as broken:
        run_shell(1, lies_about_sync=True)
    assert broken.value.rule == DURABLE_BEFORE_VISIBLE


@pytest.mark.soak
@pytest.mark.parametrize("first", SOAK_SEEDS[::SOAK_AT_ONCE])
def test_no_seed_of_many_breaks_a_rule(first: int) -> None:
    outcomes = [run_shell(seed) for seed in range(first, first + SOAK_AT_ONCE)]
    assert len({outcome.trace_hash for outcome in outcomes}) == SOAK_AT_ONCE
    for kind in outcomes[0].random_faults:
        missed = [outcome.seed for outcome in outcomes if not outcome.random_faults[kind]]
        assert len(missed) <= SOAK_AT_ONCE // 10, f"too many seeds drew no {kind}"


@pytest.mark.full
def test_link_that_was_reset_during_its_goodbye_ends_no_program() -> None:
    """Regression: sending a queued frame on a stream that had just broken crashed the whole bar."""
    run_shell(RESET_DURING_GOODBYE, rules=RULES_INITIAL)


@pytest.mark.full
def test_wristband_torn_at_two_bars_over_one_record_is_served_again() -> None:
    """Regression: two torn writes mixed two key ids, and every bar declined the record's unknown writer."""
    run_shell(TORN_AT_TWO_BARS, rules=RULES_INITIAL)
