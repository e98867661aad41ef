"""Couriers who do only what the page says settle every sale, and leave no zone waiting."""

from copy import replace
from itertools import pairwise
from random import Random

import pytest

from mesh.testing.run import play
from mesh.testing.scenario import parse_scenario
from tests.support.tiers import seed_sweep

SCENARIO = parse_scenario("""
name = "guided"
duration_s = 700
settle_s = 3600
gateway_poll_s = 5
phones = { count = 1, dwell_s = 8, walk_s = 20, killed = 0, follow_page = true }
people = { count = 12, taps_per_s = 0.05 }
faults = { card_cloned = 3 }
zones = [
    { name = "main", readers = 0, tills = 0, gateways = 1, connected = false },
    { name = "camp", readers = 1, tills = 0, connected = false },
    { name = "forest", readers = 1, tills = 0, connected = false },
    { name = "lake", readers = 0, connected = false },
]
""")
WAIT_S_MAX = 550
"""Five minutes until a visit is due, and a round of six slow walks and stays."""
FAST_S = 240
"""Simulated devices do not compare clocks, so a zone whose clock is slightly fast seems to be heard that much later."""
CLOCK_ERRORS_MS = (0, 0, 0, 1000 * FAST_S, 3_600_000, -86_400_000)


@pytest.mark.parametrize("seed", seed_sweep(range(200), quick=0, in_ci=4))
def test_couriers_who_follow_the_page_settle_every_sale_and_reach_every_zone(seed):
    rng = Random(seed)
    dead_zones = {"camp"} if seed % 4 >= 2 else set()
    stays = []
    fast_zones = set()

    def set_up(world):
        world.network.zones_down |= dead_zones
        for device in world.devices.values():
            device.clock_offset_ms = rng.choice(CLOCK_ERRORS_MS)
            if device.clock_offset_ms == 1000 * FAST_S:
                fast_zones.add(device.zone)

    def collect_stays(world):
        stays.extend(stay for phone in world.phones for stay in phone.stays)

    scenario = replace(SCENARIO, phones=replace(SCENARIO.phones, count=1 + seed % 2))
    outcome = play(scenario, seed, before=set_up, after=collect_stays)
    assert outcome.violations == ()
    assert outcome.paid > 5 and outcome.together_after_s is not None
    for zone in {zone.name for zone in scenario.zones} - dead_zones:
        times_s = [time_s for stay in stays if stay.zone == zone for time_s in (stay.start_s, stay.end_s)]
        gaps_s = [later - earlier for earlier, later in pairwise(sorted([0, *times_s, outcome.simulated_s]))]
        assert max(gaps_s) < WAIT_S_MAX + (FAST_S if zone in fast_zones else 0), zone
