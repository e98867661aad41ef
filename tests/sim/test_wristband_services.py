"""The simulator exercises every wristband operation without violating an invariant."""

from collections import Counter
from typing import Final

import pytest

from mesh.core.kinds import Operation
from mesh.testing.run import play
from mesh.testing.scenario import parse_scenario
from mesh.testing.venue_sim.world import World
from tests.sim.episodes import BAR, TILL, open_episode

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
returns_cups = 0.1

[faults]
zone_down = 1
power_cut = 1
reader_lost = 1
"""


@pytest.mark.proves("B8", "S1.20")
def test_every_operation_occurs_and_the_ledger_agrees():
    with open_episode() as episode:
        episode.tap(TILL, Operation.ISSUE)
        episode.tap(TILL, Operation.TOP_UP, 2000)
        episode.tap(BAR, Operation.SALE, 500)
        episode.tap(BAR, Operation.VOID)
        episode.tap(BAR, Operation.SALE, 800)
        episode.tap(BAR, Operation.DEPOSIT_RETURN, 200)
        episode.tap(TILL, Operation.REFUND, 100)
        episode.replace_wristband()
        assert episode.tap(TILL, Operation.PAYOUT) == 1500
        assert episode.violations() == []
        assert {paid.operation for paid in episode.world.truth.paid.values()} == set(Operation)


@pytest.mark.soak
@pytest.mark.parametrize("seed", [1, 2, 3])
def test_random_guests_reach_every_operation(seed: int) -> None:
    done: Counter[Operation] = Counter()

    def count(world: World) -> None:
        done.update(paid.operation for paid in world.truth.paid.values())

    outcome = play(parse_scenario(EVENING), seed, after=count)
    assert not outcome.violations
    assert done.keys() == set(Operation)
