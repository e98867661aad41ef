"""Venues of real shells under a mock clock: no seed breaks a rule, and each is the same run wherever it is played.

A seed that fails is played again, line by line, with `python -m mesh.testing.shell SEED`. One that once failed stays
here by name. The hashes in shell_golden.json come from other processes, in which strings had other hashes. Where a
change of the product moves them on purpose, each failing test prints its new one.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

import pytest

from mesh.testing.shell.invariants import DURABLE_BEFORE_VISIBLE
from mesh.testing.shell.run import InvariantError, run_shell
from tests.tiers import first_is_quick

GOLDEN: Final[dict[str, str]] = json.loads(Path(__file__).with_name("shell_golden.json").read_text(encoding="utf-8"))
"""By seed, the hash of its trace."""
SEEDS: Final = range(1, 16)
SOAK_SEEDS: Final = range(100, 1_100)
SOAK_AT_ONCE: Final = 50
RESET_DURING_GOODBYE: Final = 27
TORN_AT_TWO_BARS: Final = 811


@pytest.mark.proves("M4", "S1.17", "S1.18")
@pytest.mark.parametrize("seed", first_is_quick(SEEDS))
def test_venue_of_real_shells_keeps_every_rule(seed: int) -> None:
    outcome = run_shell(seed)
    assert outcome.approvals > 0 and outcome.durability_checks > 0
    assert outcome.trace_hash == GOLDEN.get(str(seed), outcome.trace_hash)


def test_disk_that_syncs_nothing_is_found_by_the_first_thing_that_is_shown() -> None:
    """That a seed can fail: what devices show is not what their disks would hold."""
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
    """A frame that was queued while the one before broke off met the broken stream, and the whole bar stopped."""
    run_shell(RESET_DURING_GOODBYE)


@pytest.mark.full
def test_wristband_torn_at_two_bars_over_one_record_is_served_again() -> None:
    """Half a key id of one bar and half of another: the wristband was refused everywhere, as of an unknown writer."""
    run_shell(TORN_AT_TWO_BARS)


def test_three_of_these_seeds_have_a_golden_trace_each_its_own() -> None:
    assert {int(seed) for seed in GOLDEN} < set(SEEDS)
    assert len(set(GOLDEN.values())) == len(GOLDEN) == 3
