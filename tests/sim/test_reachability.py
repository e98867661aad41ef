"""Devices that can reach each other converge, however the network is laid out."""

import pytest

from mesh.testing.command.packaged import find_scenario
from mesh.testing.invariants.reachability import ReachabilityProbe, reachable_groups, write_markers
from mesh.testing.run import play
from mesh.testing.venue_sim.world import POWER_ON_S, World
from tests.support.tiers import seed_sweep

SCENARIO = find_scenario("every-path")


@pytest.fixture
def world():
    with World(SCENARIO, 1) as world:
        world.switch_on()
        world.clock.run_until(POWER_ON_S)
        yield world


def sites(world):
    return sorted(sorted({device.zone for device in group}) for group in reachable_groups(world))


@pytest.mark.parametrize("seed", seed_sweep(range(1, 501)))
def test_devices_within_reach_converge(seed):
    outcome = play(SCENARIO, seed)
    assert outcome.violations == ()
    assert outcome.paid


def test_sites_are_joined_by_the_backbone_or_the_ledger(world):
    world.network.isolated_zones = {"lake"}
    assert sites(world) == [["camp", "lake", "main"]]
    world.network.uplinks_down = {"main"}
    assert sites(world) == [["camp", "lake", "main"]]
    world.devices["gateway camp 1"].switch_off()
    assert sites(world) == [["camp", "main"], ["lake"]]


def test_device_that_ignores_a_path_is_reported(world):
    bar = world.devices["bar lake 1"]
    bar.restart()
    bar.peer_manager = None
    write_markers(world)
    world.clock.run_until(world.clock.now + 1)
    probe = ReachabilityProbe(world)
    world.clock.run_until(world.clock.now + 10)
    assert "office can reach bar lake 1, but lacks entries that it has" in probe.problems()
