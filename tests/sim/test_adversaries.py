"""Each kind of adversary in isolation: the invariants hold, and the defence against it takes effect."""

from collections.abc import Iterator

import pytest

from mesh.core.chain import KnownHead
from mesh.core.entry import decode_entry
from mesh.core.fork import check_fork_proof
from mesh.core.kinds import Kind, Lane
from mesh.limits import BRANCHES_PER_LOG_MAX
from mesh.replication.frontier import LogState, Segment
from mesh.testing.run import SimulationResult, play
from mesh.testing.scenario import Adversary, Scenario, parse_scenario
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.venue_sim.world import World
from tests.support.tiers import seed_sweep

SEEDS = (1, 2)
WITH_ONE = """
name = "bad-company"
duration_s = 60
settle_s = 60
real_signatures = 1
[[zones]]
name = "north"
readers = 2
tills = 1
gateways = 1
[[zones]]
name = "south"
readers = 1
tills = 1
[people]
count = 16
taps_per_s = 1.5
[adversaries]
"""
EVERY_KIND = "\n".join(f"{kind.value} = 1" for kind in Adversary)

pytestmark = pytest.mark.parametrize("seed", seed_sweep(SEEDS, in_ci=1))


def scenario_with(kind: Adversary) -> Scenario:
    return parse_scenario(f"{WITH_ONE}{kind.value} = 1\n")


def simulate_with(kind: Adversary, seed: int) -> World:
    """Simulate one adversary, assert that it attacked without violating an invariant, and return the world."""
    worlds: list[World] = []
    outcome = play(scenario_with(kind), seed, before=worlds.append)
    assert outcome.violations == ()
    assert outcome.fired[kind.value] > 0
    return worlds[0]


def processes(world: World) -> Iterator[SimProcess]:
    """Yield the final processes of the honest devices, of which there must be at least six."""
    running = [device.process for device in world.honest if device.process is not None]
    assert len(running) >= 6
    yield from running


def adversary_of(world: World) -> SimDevice:
    ((_, enrolled),) = world.adversaries
    return world.devices[enrolled.certificate.name]


def logs_of(process: SimProcess, author: SimDevice) -> dict[bytes, LogState]:
    serial = author.certificate.serial
    return {i: log for i, log in process.node.frontier.logs.items() if log.genesis.certificate.serial == serial}


def forks_proven(process: SimProcess) -> set[bytes]:
    """Return the ids of the logs with a stored fork proof that verifies against the root certificate."""
    proven = set()
    for log in process.node.frontier.logs.values():
        if log.genesis.lane is Lane.CONTROL:
            store = process.store_of(log.log_id)
            for branch in log.branches.values():
                for data in store.read_entries(log.log_id, Segment(branch.number, branch.from_seq, branch.head.seq)):
                    entry = decode_entry(data)
                    if entry.kind == Kind.FORK_PROOF:
                        proven.add(check_fork_proof(entry.body, process.root).log_id)
    return proven


@pytest.mark.full
@pytest.mark.proves("B2")
def test_every_device_proves_the_equivocators_fork_and_keeps_both_branches(seed: int) -> None:
    world = simulate_with(Adversary.EQUIVOCATOR, seed)
    for process in processes(world):
        forked = [log for log in logs_of(process, adversary_of(world)).values() if len(log.heads()) > 1]
        assert forked, "somebody showed it the other branch"
        for log in forked:
            assert log.log_id in process.node.untrusted_from
            assert log.log_id in forks_proven(process)


@pytest.mark.proves("B1", "M4", "B10")
@pytest.mark.full
def test_forged_tap_blocks_the_wristband_everywhere_and_names_the_forger(seed: int) -> None:
    world = simulate_with(Adversary.FORGER, seed)
    for process in processes(world):
        conflicts = process.cards.all_conflicts()
        assert conflicts
        for conflict in conflicts:
            assert adversary_of(world).name in {process.name_of(tap.log_id) for tap in conflict.taps}
            assert process.cards.conflicts(conflict.card) and conflict.card in process.prover.proven
    assert world.truth.declined["held"] + world.truth.declined["older_state"] > 0


@pytest.mark.full
def test_frontier_liar_does_not_prevent_convergence(seed: int) -> None:
    world = simulate_with(Adversary.FRONTIER_LIAR, seed)
    assert world.fired["frontier_liar"] > 20
    assert world.converged_at is not None
    assert len({process.node.frontier.digest() for process in processes(world)}) == 1


@pytest.mark.full
def test_silent_announcer_does_not_prevent_convergence(seed: int) -> None:
    world = simulate_with(Adversary.SILENT_ANNOUNCER, seed)
    assert world.converged_at is not None
    for process in processes(world):
        assert logs_of(process, adversary_of(world)) == {}, "it served its own log to somebody"


@pytest.mark.full
def test_flooder_is_disconnected(seed: int) -> None:
    world = simulate_with(Adversary.FLOODER, seed)
    flooder = adversary_of(world).name
    reasons = [reason for _, blamed, reason in world.truth.blamed if blamed == flooder]
    assert any("wants open at once" in reason for reason in reasons)
    assert world.truth.paid and not world.truth.declined, "the flood must not affect sales"


@pytest.mark.proves("B2")
@pytest.mark.full
def test_brancher_is_untrusted_and_limited_to_the_branch_quota(seed: int) -> None:
    world = simulate_with(Adversary.BRANCHER, seed)
    overflowing = world.overflowing_logs()
    assert overflowing
    for process in processes(world):
        for log_id in overflowing & process.node.frontier.logs.keys():
            assert log_id in process.node.untrusted_from
            assert len(process.node.frontier.logs[log_id].branches) <= BRANCHES_PER_LOG_MAX


@pytest.mark.proves("M7")
@pytest.mark.full
def test_revoked_device_is_disconnected_and_its_later_sales_are_invalid(seed: int) -> None:
    world = simulate_with(Adversary.REVOKED, seed)
    revoked = adversary_of(world)
    for process in processes(world):
        (statement,) = process.node.revocations.holding(revoked.certificate.serial)
        assert revoked.certificate.serial not in {peer.serial for peer in process.node.links.values()}
        logs = logs_of(process, revoked)
        for transaction in process.cards.counted():
            log_id = process.cards.log_ids()[transaction.log]
            assert log_id not in logs or transaction.seq <= statement.cut[log_id].seq
    sold = [paid for paid in world.truth.paid.values() if paid.device == revoked.name]
    assert sold, "it sold nothing at all"


@pytest.mark.full
def test_restored_backup_causes_no_fork_and_recovers_from_peers(seed: int) -> None:
    world = simulate_with(Adversary.RESTORED_BACKUP, seed)
    restored = adversary_of(world)
    assert restored.is_honest and restored.boots >= 2
    for process in processes(world):
        assert len([log for log in logs_of(process, restored).values() if log.genesis.lane is Lane.MONEY]) >= 2
        assert process.node.untrusted_from == {}
    assert len({process.node.frontier.digest() for process in processes(world)}) == 1


@pytest.mark.full
def test_cloned_sd_card_opens_new_logs_and_causes_no_fork(seed: int) -> None:
    world = simulate_with(Adversary.CLONED_CARD_STORAGE, seed)
    assert len([device for device in world.honest if device.certificate == adversary_of(world).certificate]) == 2
    for process in processes(world):
        assert process.node.untrusted_from == {}
        named: list[KnownHead] = [
            head for log in logs_of(process, adversary_of(world)).values() for head in log.genesis.known_heads
        ]
        assert named, "the copy knows of the logs before it"


@pytest.mark.full
def test_honest_gateway_settles_the_logs_that_another_withholds(seed: int) -> None:
    world = simulate_with(Adversary.WITHHOLDING_GATEWAY, seed)
    dishonest = world.gateways[adversary_of(world).name]
    honest = world.running_gateways()
    assert dishonest not in honest
    assert sum(gateway.remaining() for gateway in honest) == 0


@pytest.mark.soak
def test_all_adversaries_together_violate_no_invariant(seed: int) -> None:
    """CI runs seed 3, from failed_seeds.toml."""
    outcome: SimulationResult = play(parse_scenario(WITH_ONE + EVERY_KIND), seed)
    assert outcome.violations == ()
    assert {kind.value for kind in Adversary} <= outcome.fired.keys()
