"""Devices rely on the ledger's attestations while an author plants invalid signatures below valid ones."""

import pytest

from mesh.payments.formats.acknowledgement import Acknowledgement
from mesh.testing.command.packaged import find_scenario
from mesh.testing.invariants.checks import Invariant
from mesh.testing.run import play
from mesh.testing.scenario import BadScenario, parse_scenario
from tests.support.tiers import seed_sweep


@pytest.mark.parametrize("seed", seed_sweep(range(2, 52), quick=0, in_ci=3))
def test_devices_skip_only_valid_signatures_and_converge(seed):
    scenario, worlds = find_scenario("bad-signatures"), []
    assert play(scenario, seed, before=worlds.append).violations == ()
    assert worlds[0].truth.planted_logs == scenario.planted_logs


@pytest.mark.full
def test_simulator_notices_a_skipped_bad_signature(monkeypatch):
    monkeypatch.setattr(Acknowledgement, "is_attestation", True)
    violations = play(find_scenario("bad-signatures"), 5).violations
    assert any(one.check is Invariant.COUNTED_RIGHTLY and "skipped" in one.sentence for one in violations)


def test_planted_logs_need_a_swindler():
    with pytest.raises(BadScenario, match="planted_logs needs the adversary swindler"):
        parse_scenario('name = "alone"\nplanted_logs = 1\n[[zones]]\nname = "north"\n')
