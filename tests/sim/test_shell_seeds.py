"""Seeds of the shell simulator violate no invariant and are reproducible across processes.

`python -m tests.simulators.shell SEED` replays a seed with its trace. After an intended change in behaviour, record the
new hashes with `python -m tests.sim.golden`.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

import pytest

from reader.wristbands.authorisation import TapRefusal
from tests.simulators.shell.invariants import DURABLE_BEFORE_VISIBLE
from tests.simulators.shell.run import InvariantError, run_shell
from tests.support.tiers import SEEDS_IN_CI, seed_sweep
from tools.simulated_mutants import recorded_seeds

GOLDEN: Final[dict[str, str]] = json.loads(Path(__file__).with_name("shell_golden.json").read_text(encoding="utf-8"))
SEEDS: Final = range(1, 16)
SOAK_SEEDS: Final = range(100, 1_100)
SOAK_AT_ONCE: Final = 50
RESET_DURING_GOODBYE: Final = 27
TORN_AT_TWO_BARS: Final = 811
FOUND_BUGS: Final = (97, 857)
"""Other seeds that found those two bugs."""
KEPT_IN_CI: Final = (*map(int, GOLDEN), *FOUND_BUGS, *recorded_seeds("shell"))


@pytest.mark.proves("M4", "S1.17", "S1.18")
@pytest.mark.parametrize("seed", seed_sweep(SEEDS, keep=KEPT_IN_CI))
def test_shell_seed_violates_no_invariant(seed: int) -> None:
    outcome = run_shell(seed)
    assert outcome.approvals > 0 and outcome.durability_checks > 0
    assert outcome.trace_hash == GOLDEN.get(str(seed), outcome.trace_hash)


@pytest.mark.full
def test_rewording_a_decline_keeps_the_trace_hash(monkeypatch):
    reworded = []
    monkeypatch.setattr(TapRefusal, "staff", property(lambda decline: reworded.append(decline) or "Reworded."))
    assert run_shell(1).trace_hash == GOLDEN["1"]
    assert reworded


def test_disk_that_ignores_syncs_violates_durability() -> None:
    """Negative control for the durability monitor."""
    with pytest.raises(InvariantError) as broken:
        run_shell(1, lies_about_sync=True)
    assert broken.value.rule == DURABLE_BEFORE_VISIBLE


@pytest.mark.soak
@pytest.mark.parametrize("first", SOAK_SEEDS[::SOAK_AT_ONCE])
def test_no_seed_of_many_breaks_a_rule(first: int) -> None:
    for seed in range(first, first + SOAK_AT_ONCE):
        run_shell(seed)


@pytest.mark.full
def test_link_that_was_reset_during_its_goodbye_ends_no_program() -> None:
    """Regression: sending a queued frame on a stream that had just broken crashed the whole bar."""
    run_shell(RESET_DURING_GOODBYE)


@pytest.mark.full
def test_wristband_torn_at_two_bars_over_one_record_is_served_again() -> None:
    """Regression: two torn writes mixed two key ids, and every bar declined the record's unknown writer."""
    run_shell(TORN_AT_TWO_BARS)


def test_three_seeds_have_distinct_golden_traces() -> None:
    assert {int(seed) for seed in GOLDEN} < {*SEEDS[:SEEDS_IN_CI], *KEPT_IN_CI}
    assert len(set(GOLDEN.values())) == len(GOLDEN) == 3
