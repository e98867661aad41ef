"""Tests of the invariant checkers: corrupting a passing simulation must trigger exactly the expected ones.

The simulation includes sales, a double spend, couriers and a ledger. It runs once, and each corruption is applied to
its final state in a forked process. Mutation tests cover whether product bugs trigger the checkers.
"""

import json
import os
import shutil
import sys
import traceback
from collections.abc import Callable
from copy import replace
from typing import Final

import pytest

from mesh.core.chain import validate_batch
from mesh.core.entry import Position, entry_id, sign_entry
from mesh.core.kinds import Lane, Operation
from mesh.limits import (
    BRANCHES_PER_LOG_MAX,
    OPEN_INTENTS_MAX,
    OUTBOX_BYTES_MAX,
    WANTS_IN_FLIGHT_PER_LINK_MAX,
)
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.settlement.standings import StandingsView
from mesh.replication.frontier import Branch, Segment
from mesh.testing.invariants.checks import CHECKERS, Invariant, check_invariants
from mesh.testing.run import play
from mesh.testing.scenario import parse_scenario
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.ground_truth import ObservedPayment
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.venue_sim.world import World
from mesh.testing.venue_sim.wristband import wristband_id_of
from mesh.testing.virtual.store import MemoryStore
from tests.support.processes.programs import run

UNKNOWN_KIND: Final = 900
SCENARIO: Final = """
name = "to-be-broken"
duration_s = 80
settle_s = 60
[[zones]]
name = "north"
tills = 1
gateways = 1
connected = false
[[zones]]
name = "south"
tills = 1
connected = false
[[couriers]]
route = ["north", "south"]
dwell_s = 6
walk_s = 3
[people]
count = 12
moves = 0.3
clone_pace_s = [1, 4]
[faults]
card_cloned = 4
link_reset = 2
late_credit = 1 # a scripted conflict: the credit and the reissue spend the same record
"""

Break = Callable[[World], None]


def seller(world: World) -> SimDevice:
    """A bar that has sold something."""
    return world.devices[next(iter(sorted(paid.device for paid in world.truth.paid.values())))]


def running(device: SimDevice) -> SimProcess:
    assert device.process is not None
    return device.process


def own_log(device: SimDevice) -> bytes:
    """The log of a device that has the most entries."""
    ids = device.storage.own.entry_ids()
    return max(ids, key=lambda log_id: len(ids[log_id]))


# -- Corruptions -------------------------------------------------------------------------------------------------------


def sends_before_its_disk_has_it(world: World) -> None:
    bar, log_id = seller(world), own_log(seller(world))
    height = bar.storage.own.height(log_id)
    assert height is not None
    world.on_batch_sent(bar.name, "office", log_id, height + 1, 1)


def loses_the_newest_entry_of_a_log(world: World) -> None:
    """Only one device loses it, so convergence is violated too."""
    log_id = own_log(seller(world))
    replica = world.office.storage.replica

    def forget(store: MemoryStore) -> None:
        branch = store._logs[log_id][0]
        assert branch.tail is not None
        store._set_branch(log_id, 0, replace(branch, tail=branch.tail.previous))

    replica.transact(forget)


def entry_on_a_disk_reaches_nobody(world: World) -> None:
    """A bar commits an entry during a network outage and then loses power."""
    bar = seller(world)
    world.network.zones_down.add(bar.zone)
    world.network_changed()
    world.clock.run_until(world.clock.now + 5.0)
    running(bar).append(Lane.CONTROL, UNKNOWN_KIND, b"nobody hears of it")
    world.clock.run_until(world.clock.now + 1.0)
    bar.power_cut(3600.0)


def shows_as_paid_what_no_log_has(world: World) -> None:
    bar = seller(world)
    world.truth.paid[bytes(16)] = ObservedPayment(bar.name, bytes(16), Operation.SALE, 500, 1.0)


def shows_another_amount_than_is_counted(world: World) -> None:
    tap_id, paid = next(iter(world.truth.paid.items()))
    world.truth.paid[tap_id] = replace(paid, amount_minor=paid.amount_minor + 1)


def counts_a_debit_that_nobody_was_shown(world: World) -> None:
    world.truth.paid.popitem()


def cups_were_charged_instead_of_credited(world):
    tap_id, paid = next(item for item in world.truth.paid.items() if item[1].operation is Operation.SALE)
    world.truth.deposits_due[tap_id] = paid.amount_minor


def every_device_missed_an_upgrade_of_the_rules(world):
    world.truth.rules += 1


def ledger_posts_a_cent_too_much(world: World) -> None:
    ledger = world.settlement.ledger
    assert ledger is not None
    ledger._db.execute("UPDATE line SET amount_minor = amount_minor + 1 WHERE card = (SELECT min(card) FROM line)")


def settlement_service_stays_down(world: World) -> None:
    assert world.settlement.ledger is not None
    world.settlement.ledger.close()
    world.settlement.ledger = None


def device_did_not_prove_a_conflict(world: World) -> None:
    assert world.truth.proven_conflicts, "there is a conflict in this run"
    proven = running(world.office).prover.proven
    proven.remove(min(proven))


def honest_wristband_is_blocked(world: World) -> None:
    world.truth.cloned_wristbands.clear()


def honest_log_is_untrusted_everywhere(world: World) -> None:
    log_id = own_log(seller(world))
    for device in world.devices.values():
        running(device).node.untrusted_from[log_id] = 3


def honest_device_blames_another(world: World) -> None:
    world.on_peer_blamed("office", seller(world).name, "it sent something that breaks a rule")


def device_lost_its_views(world: World) -> None:
    process = running(world.devices["till south 1"])
    process.views = DeviceViews(process.root)


def every_entry_was_sent_ten_times(world: World) -> None:
    for name in world.devices:
        world.truth.sent[name] += 10 * world.devices[name].accepted


def outbox_was_over_its_bound(world: World) -> None:
    running(world.office).peak_outbox_bytes = OUTBOX_BYTES_MAX + 1


def more_logs_were_served_than_may_be_asked_for(world: World) -> None:
    running(world.office).peak_jobs = 2 * WANTS_IN_FLIGHT_PER_LINK_MAX + 1


def log_has_too_many_branches_everywhere(world: World) -> None:
    """Bypass the frontier's cached digests, so that convergence is unaffected."""
    log = running(world.office).node.frontier.logs[own_log(seller(world))]
    for number in range(100, 101 + BRANCHES_PER_LOG_MAX):
        log.branches[number] = Branch(number, 1, bytes(32), Position(1, bytes(32)), None, attached=False)


def too_many_taps_are_open(world: World) -> None:
    own = seller(world).storage.own
    _, body = (b"", b"") if not own.intents() else own.intents()[0]

    def fill(store: MemoryStore) -> None:
        for at in range(OPEN_INTENTS_MAX + 1):
            store.put_intent(at.to_bytes(16, "big"), body)

    own.transact(fill)


def fault_never_happened(world: World) -> None:
    del world.fired["link_reset"]


def venue_never_converged(world: World) -> None:
    world.converged_at = None


def link_to_a_liar_was_kept(world: World) -> None:
    world.truth.tolerated_violations.append(("office", "bar south 1", "sent a batch with a gap"))


def revoked_device_still_has_its_links(world: World) -> None:
    linked = next(iter(running(world.office).links.values())).end.peer
    world.truth.revoked[linked.serial] = {}


def fork_that_no_view_was_told_of(world: World) -> None:
    """Store a rival for a bar's first entry on every disk, without telling the views."""
    bar, log_id = seller(world), own_log(seller(world))
    bar.is_honest = False
    genesis = bar.storage.own.read_entries(log_id, Segment(0, 0, 0))
    rival = sign_entry(
        bar.enrolled.sign_raw,
        log_id=log_id,
        seq=1,
        prev=entry_id(genesis[0]),
        time_ms=1,
        kind=UNKNOWN_KIND,
        body=b"",
    )
    run = validate_batch(log_id, [rival])

    def write(store: MemoryStore) -> None:
        store.add_branch(log_id, 99, 1, run.prev, parent=0, attached=True)
        store.append_batch(run, 99, verified=True)

    for device in world.honest:
        device.storage.replica.transact(write)


def proof_has_an_invalid_signature(world: World) -> None:
    kept = running(world.office).prover.proofs.taps
    place, (genesis, entry) = next(iter(kept.items()))
    kept[place] = (genesis, entry[:-1] + bytes([entry[-1] ^ 1]))


def published_acknowledgements_are_forged(world: World) -> None:
    assert world.settlement.signed
    world.settlement.signed.clear()


def acknowledged_total_is_a_cent_too_high(world: World) -> None:
    ledger = world.settlement.ledger
    assert ledger is not None
    log = ledger._logs.by_id[own_log(seller(world))]
    log.heads[0].sum_minor += 1


def wristband_is_unreadable(world: World) -> None:
    spoilt = next(band for band in world.truth.bands if wristband_id_of(band) not in copied(world))
    spoilt.slots[:] = [bytes([1]) * len(slot) for slot in spoilt.slots]


def bar_sold_to_a_forged_wristband(world: World) -> None:
    world.truth.sold_to_forged.append(seller(world).name)


def tap_beyond_the_cutoff_is_accepted(world: World) -> None:
    """Revoke a bar with an empty cutoff without telling the views. Power it off so that it has no links."""
    bar = seller(world)
    bar.is_honest = False
    bar.power_cut(3600.0)
    world.clock.run_until(world.clock.now + 5.0)
    world.truth.revoked[bar.certificate.serial] = {}


def used_wristband_is_overwritten(world: World) -> None:
    band = next(
        band for band in world.truth.bands if any(map(any, band.slots)) and wristband_id_of(band) not in copied(world)
    )
    for slot, data in enumerate(band.slots):
        band.write(slot, bytes([255] * len(data)))


def copied(world: World) -> set[bytes]:
    return world.truth.cloned_wristbands


def wristband_exceeded_its_offline_ceiling(world: World) -> None:
    world.truth.limit_violations.append((seller(world).name, "approved a tap that brought offline spending to 99999"))


def drawer_has_a_cent_too_much(world: World) -> None:
    world.truth.drawers[seller(world).name].cash_minor += 1


def card_was_charged_and_nobody_told(world: World) -> None:
    seller(world).card_terminal.charge_manually(650)


def order_was_served_that_no_log_has(world: World) -> None:
    world.truth.drawers[seller(world).name].served[bytes(16)] = 650


def night_was_reported_complete_too_early(world: World) -> None:
    world.truth.false_verdicts.add("a gateway reported night 1 as complete, but lacked a sale")


def new_sale_was_never_acknowledged(world: World) -> None:
    """tests/sim/test_liveness.py makes the product stall at each step."""
    world.truth.stalled.append(f"{seller(world).name} has no acknowledgement of its new sale")


def path_was_not_used(world):
    """tests/sim/test_reachability.py makes a device ignore its peers."""
    world.truth.unreached.append(f"{seller(world).name} can reach office, but lacks entries that it has")


def till_claimed_to_be_online(world: World) -> None:
    """tests/sim/test_no_ledger.py makes a till take a peer for the ledger."""
    world.truth.false_claims.add("a till said online instead of no_ledger")


def ledger_approved_an_outdated_record(world: World) -> None:
    world.truth.outdated_grants.append("the ledger approved a record, which its own logs outdate")


def device_lost_its_updates(world: World) -> None:
    views = world.office.process.views
    views.standings = StandingsView(views.trust)


BREAKS: Final[list[tuple[Break, set[Invariant]]]] = [
    (sends_before_its_disk_has_it, {Invariant.DURABLE_BEFORE_VISIBLE}),
    (loses_the_newest_entry_of_a_log, {Invariant.NOTHING_ACKNOWLEDGED_IS_LOST, Invariant.CONVERGENCE}),
    (entry_on_a_disk_reaches_nobody, {Invariant.NOTHING_ACKNOWLEDGED_IS_LOST}),
    (shows_as_paid_what_no_log_has, {Invariant.NOTHING_ACKNOWLEDGED_IS_LOST, Invariant.MONEY_CONSERVED}),
    (shows_another_amount_than_is_counted, {Invariant.MONEY_CONSERVED}),
    (counts_a_debit_that_nobody_was_shown, {Invariant.MONEY_CONSERVED}),
    (cups_were_charged_instead_of_credited, {Invariant.MONEY_CONSERVED}),
    (every_device_missed_an_upgrade_of_the_rules, {Invariant.CONVERGENCE}),
    (ledger_posts_a_cent_too_much, {Invariant.MONEY_CONSERVED}),
    (settlement_service_stays_down, {Invariant.MONEY_CONSERVED}),
    (device_did_not_prove_a_conflict, {Invariant.CONFLICTS_SURFACED}),
    (honest_wristband_is_blocked, {Invariant.NOBODY_FRAMED, Invariant.UPDATES_AGREE}),
    (honest_log_is_untrusted_everywhere, {Invariant.NOBODY_FRAMED}),
    (honest_device_blames_another, {Invariant.NOBODY_FRAMED}),
    (device_lost_its_views, {Invariant.CONVERGENCE, Invariant.UPDATES_AGREE}),
    (every_entry_was_sent_ten_times, {Invariant.REDUNDANCY}),
    (outbox_was_over_its_bound, {Invariant.BOUNDED}),
    (more_logs_were_served_than_may_be_asked_for, {Invariant.BOUNDED}),
    (log_has_too_many_branches_everywhere, {Invariant.BOUNDED}),
    (too_many_taps_are_open, {Invariant.BOUNDED}),
    (fault_never_happened, {Invariant.FAULTS_FIRED}),
    (venue_never_converged, {Invariant.IN_TIME}),
    (bar_sold_to_a_forged_wristband, {Invariant.RULES_ENFORCED}),
    (tap_beyond_the_cutoff_is_accepted, {Invariant.COUNTED_RIGHTLY}),
    (used_wristband_is_overwritten, {Invariant.WRISTBANDS_GOOD}),
    (link_to_a_liar_was_kept, {Invariant.RULES_ENFORCED}),
    (revoked_device_still_has_its_links, {Invariant.RULES_ENFORCED}),
    (fork_that_no_view_was_told_of, {Invariant.COUNTED_RIGHTLY}),
    (proof_has_an_invalid_signature, {Invariant.EVIDENCE_SIGNED}),
    (published_acknowledgements_are_forged, {Invariant.SETTLED_WHOLE}),
    (acknowledged_total_is_a_cent_too_high, {Invariant.SETTLED_WHOLE}),
    (wristband_is_unreadable, {Invariant.WRISTBANDS_GOOD}),
    (wristband_exceeded_its_offline_ceiling, {Invariant.LIMITS_KEPT}),
    (drawer_has_a_cent_too_much, {Invariant.REGISTERS_AGREE}),
    (card_was_charged_and_nobody_told, {Invariant.REGISTERS_AGREE}),
    (order_was_served_that_no_log_has, {Invariant.REGISTERS_AGREE}),
    (path_was_not_used, {Invariant.REACHABILITY}),
    (new_sale_was_never_acknowledged, {Invariant.LIVENESS}),
    (night_was_reported_complete_too_early, {Invariant.NIGHT_COMPLETE}),
    (till_claimed_to_be_online, {Invariant.CLAIMS_TRUE}),
    (ledger_approved_an_outdated_record, {Invariant.GRANTS_CURRENT}),
    (device_lost_its_updates, {Invariant.UPDATES_AGREE}),
]


# -- Running the checkers ----------------------------------------------------------------------------------------------

type Findings = list[list[str]]
"""The invariant name and message of each violation."""
UNBROKEN: Final = "unbroken"


def play_and_break() -> None:
    """Print a JSON line for each corruption, then one for the intact run."""
    outcome = play(parse_scenario(SCENARIO), 1, after=break_copies)
    assert outcome.conflicts
    assert outcome.paid > 30
    tell(UNBROKEN, [[violation.check.value, violation.sentence] for violation in outcome.violations])


def tell(name: str, findings: Findings) -> None:
    sys.stdout.write(json.dumps([name, findings]) + "\n")
    sys.stdout.flush()


def break_copies(world: World) -> None:
    """Apply each corruption in a forked process."""
    settlement = world.settlement
    assert settlement.ledger is not None
    # SQLite forbids using a connection in a forked process: each opens a copy of the closed file.
    settlement.ledger.close()
    settlement.ledger = None
    for breaks, _ in BREAKS:
        pid = os.fork()
        if not pid:
            findings: Findings = []
            try:
                settlement._path = shutil.copyfile(settlement._path, settlement._path.with_name(breaks.__name__))
                settlement.start()
                breaks(world)
                findings = [[violation.check.value, violation.sentence] for violation in check_invariants(world)]
            finally:
                if sys.exc_info()[0] is not None:
                    findings = [["error", traceback.format_exc()]]
                tell(breaks.__name__, findings)
                os._exit(0)  # The world's files belong to the process that forked.
        os.waitpid(pid, 0)
    settlement.start()


@pytest.fixture(scope="module")
def noticed() -> dict[str, Findings]:
    done = run("tests.sim.test_checks:play_and_break")
    assert done.returncode == 0, done.stderr
    return dict(map(json.loads, done.stdout.splitlines()))


def test_uncorrupted_run_passes(noticed: dict[str, Findings]) -> None:
    assert noticed[UNBROKEN] == []


@pytest.mark.parametrize(("breaks", "checks"), BREAKS, ids=lambda value: getattr(value, "__name__", ""))
def test_corruption_triggers_exactly_the_expected_invariants(
    noticed: dict[str, Findings], breaks: Break, checks: set[Invariant]
) -> None:
    findings = noticed[breaks.__name__]
    assert {check for check, _ in findings} == {check.value for check in checks}, findings
    assert all(len(sentence.split()) > 3 for _, sentence in findings)


def test_every_invariant_has_a_corruption() -> None:
    assert {check for _, checks in BREAKS for check in checks} == set(CHECKERS) == set(Invariant)
