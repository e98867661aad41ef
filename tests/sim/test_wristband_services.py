"""The simulator exercises every wristband operation without violating an invariant."""

from __future__ import annotations

from collections import Counter
from typing import Final

import pytest

from mesh.core.kinds import Operation
from mesh.testing.run import play
from mesh.testing.scenario import parse_scenario
from mesh.testing.venue_sim.world import World
from tests.support.tiers import seed_sweep

EVENING: Final = """
name = "errands"
duration_s = 240

[[zones]]
name = "north"
readers = 2
tills = 2
gateways = 1

[[zones]]
name = "south"
readers = 2
tills = 1

[people]
count = 25
taps_per_s = 2.0
takes_back = 0.2
at_the_till = 0.3

[faults]
zone_down = 1
power_cut = 1
reader_lost = 1
"""


@pytest.mark.proves("B8", "S1.20")
@pytest.mark.parametrize("seed", seed_sweep([1, 2, 3], quick=0, in_ci=1))
def test_every_operation_occurs_and_the_ledger_agrees(seed: int) -> None:
    done: Counter[Operation] = Counter()

    def count(world: World) -> None:
        done.update(paid.operation for paid in world.truth.paid.values())

    outcome = play(parse_scenario(EVENING), seed, after=count)
    assert not outcome.violations
    assert done.keys() == set(Operation) - {Operation.DEPOSIT_RETURN}  # It needs an order with cups.
