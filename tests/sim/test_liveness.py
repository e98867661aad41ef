"""The venue keeps settling after every operator action, and the liveness check notices when it does not."""

from copy import replace

import pytest

from gateway.settlement.accounting.ledger_reports import LedgerReports
from mesh.core.kinds import Role
from mesh.payments.views.config.document import VenueConfigView
from mesh.payments.views.settlement.acknowledgements import AcknowledgementsView
from mesh.testing.command.packaged import find_scenario
from mesh.testing.command.shrink import shrink
from mesh.testing.invariants.checks import Invariant
from mesh.testing.run import play
from mesh.testing.scenario import OperatorAction, ZoneConfig, sample_scenario
from mesh.testing.sweep import replay_command
from mesh.testing.venue_sim.office import SimOffice
from mesh.testing.venue_sim.phones import SimChunkServer
from mesh.testing.virtual.coroutines import run_coroutine, sleep
from tests.support.tiers import seed_sweep
from tools.simulated_mutants import recorded_seeds

SCENARIO = find_scenario("operator-actions")
SEEDS = range(1, 31)
ACTIONS = [action.value for action in OperatorAction]
SMALL = replace(
    SCENARIO,
    zones=(ZoneConfig("north", readers=0, gateways=1), ZoneConfig("forest", readers=1, tills=0, connected=False)),
    duration_s=20,
    settle_s=20,
    liveness_s=40,
    faults={},
    actions={},
    real_signatures=0.0,
)
"""One till beside the gateway, and one bar that only phones reach."""


def play_small(**actions):
    return play(replace(SMALL, actions=actions), 1)


def reported(outcome, check=Invariant.LIVENESS):
    return "\n".join(violation.sentence for violation in outcome.violations if violation.check is check)


@pytest.mark.parametrize("seed", seed_sweep(SEEDS, keep=recorded_seeds(SCENARIO.name)))
def test_operator_actions_violate_no_check(seed):
    assert play(SCENARIO, seed).violations == (), replay_command(SCENARIO.name, seed)


@pytest.mark.soak
def test_tested_seeds_draw_every_action_several_times():
    performed = [name for seed in SEEDS for name in sample_scenario(SCENARIO, seed).actions]
    assert min(map(performed.count, ACTIONS)) >= 5


@pytest.mark.full
@pytest.mark.parametrize("names", [ACTIONS[first::3] for first in range(3)], ids="+".join)
def test_named_actions_violate_no_check(names):
    """test_determinism.py runs all of them together, but there a later action can mask an earlier one's damage."""
    actions = {name: SCENARIO.actions[name] for name in names}
    outcome = play(replace(SCENARIO, actions=actions, actions_at_once=0), 1)
    assert outcome.violations == ()
    assert outcome.fired.items() >= actions.items()


def test_bar_reached_only_by_phones_settles_after_three_key_rotations():
    assert play_small(rotate_bundle_key=3).violations == ()


def test_new_sales_are_acknowledged_after_a_ledger_restore():
    assert play_small(restore_ledger=1).violations == ()


def test_idle_logs_are_acknowledged_after_the_ledger_file_moves_to_a_new_service():
    """The epoch and change numbers are unchanged, so only the signer shows that new acknowledgements are needed."""

    async def move(world):
        settlement, office = world.settlement, SimOffice(world, world.office)
        await sleep(world.clock, 8)
        world.devices["till north 1"].restart()  # Its first log never grows again.
        await sleep(world.clock, 6)
        old = settlement.enrolled
        settlement.replace_ledger(settlement.copy_file())
        settlement.enrolled = world.authority.device("new service", Role.SETTLEMENT)
        settlement.start()
        await office.revoke(old)

    assert (
        play(SMALL, 1, before=lambda world: run_coroutine(move(world), lambda: True, lambda _: None)).violations == ()
    )


def test_shrinking_removes_irrelevant_actions():
    shrunk = shrink(SCENARIO, lambda scenario: "undo_restore" in scenario.actions)
    assert shrunk.scenario.actions == {"undo_restore": 1}


# -- The check fires ---------------------------------------------------------------------------------------------------


def test_missing_acknowledgement_is_reported(monkeypatch):
    monkeypatch.setattr(AcknowledgementsView, "fold_succession", lambda view, body: None)
    outcome = play_small(restore_ledger=1)
    assert "bar forest 1 has no acknowledgement of its new sale" in reported(outcome)
    assert "office does not count all sales of bar forest 1, till north 1 as settled" in reported(outcome)


def test_offline_limits_that_do_not_renew_are_reported(monkeypatch):
    monkeypatch.setattr("reader.wristbands.authorisation._is_confirmed", lambda backing: False)
    assert "bar forest 1 has not renewed the offline limits" in reported(play_small())


def test_sale_posted_twice_is_reported(monkeypatch):
    read_card = LedgerReports.card

    def with_duplicates(reports, card):
        found = read_card(reports, card)
        again = {(posting[::-1], account): amount for (posting, account), amount in found.books.lines.items()}
        return replace(found, books=replace(found.books, lines=found.books.lines | again))

    monkeypatch.setattr(LedgerReports, "card", with_duplicates)
    assert "has not posted the new sale of bar forest 1 exactly once" in reported(play_small())


def test_zone_that_phones_no_longer_serve_is_reported(monkeypatch):
    monkeypatch.setattr(SimChunkServer, "download", lambda place, name: None)
    problems = reported(play_small(replace_service=1, rename_zone=1))
    assert "has not posted the new sale of bar forest 1" in problems
    assert "bar forest 1 lacks 1 of 1 revocations" in problems
    assert "bar forest 1 and the office use different bundle keys" in problems
    assert "bar forest 1 and the office have different venue configurations" in problems


@pytest.mark.full
def test_edits_that_every_device_ignores_are_reported(monkeypatch):
    fold = VenueConfigView.fold
    monkeypatch.setattr(VenueConfigView, "fold", lambda view, *entry: view.changes() or fold(view, *entry))
    problems = reported(play_small(edit_limits=1, rename_zone=1))
    assert "bar forest 1 lacks the edit of offline_ceiling_minor" in problems
    assert "bar forest 1 has the zones forest, north instead of" in problems


def test_acknowledged_entries_that_the_ledger_lost_are_reported():
    def lose_the_ledger(world):
        world.settlement.replace_ledger(None)
        world.settlement.start()

    problems = reported(play(SMALL, 1, after=lose_the_ledger), Invariant.SETTLED_WHOLE)
    assert "bar forest 1 counts entry 0 of a log of till north 1 as settled, but the ledger lacks it" in problems
