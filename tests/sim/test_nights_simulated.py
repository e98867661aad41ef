"""The night verdict in the venue simulator, and proof that its check notices a verdict that is too eager."""

import pytest

from mesh.payments.views.night.completeness import DeviceProgress
from mesh.payments.views.night.terms import DeviceState
from mesh.testing.command.packaged import find_scenario
from mesh.testing.invariants.checks import Invariant
from mesh.testing.run import play
from mesh.testing.sweep import replay_command
from mesh.testing.venue_sim.holdings import ProcessHoldings
from tests.support.tiers import seed_sweep

SCENARIO = find_scenario("three-nights")
SEEDS = range(1, 21)


@pytest.mark.proves("B7")
@pytest.mark.parametrize("seed", seed_sweep(SEEDS))
def test_complete_is_never_reported_while_a_sale_is_missing(seed):
    result = play(SCENARIO, seed)
    assert result.violations == (), replay_command(SCENARIO.name, seed)
    assert result.fired["close"] and result.fired["clean_restart"]


def false_verdicts(before):
    violations = play(SCENARIO, 1, before=before).violations
    return "\n".join(violation.sentence for violation in violations if violation.check is Invariant.NIGHT_COMPLETE)


def cut_uplinks(world):
    world.network.uplinks_down.update(zone.name for zone in SCENARIO.zones)


def silence_a_zone(world):
    world.network.zones_down.add(SCENARIO.zones[-1].name)


@pytest.mark.full
def test_check_notices_a_verdict_that_ignores_the_ledger(monkeypatch):
    monkeypatch.setattr(ProcessHoldings, "settled_seq", ProcessHoldings.held_seq)
    assert "the ledger lacked a sale" in false_verdicts(cut_uplinks)


@pytest.mark.full
def test_check_notices_a_verdict_that_ignores_silent_bars(monkeypatch):
    monkeypatch.setattr(DeviceProgress, "is_complete", property(lambda device: device.state is not DeviceState.ACTIVE))
    assert "as complete" in false_verdicts(silence_a_zone)
