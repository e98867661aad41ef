"""Every check can speak: a run that held is broken on purpose in one way, and exactly that is noticed.

The run is one in which everything a check looks at has happened: sales, a copied wristband in conflict, couriers, a
ledger. What is broken is what the world holds when all is over; whether the product can break it is for the mutants.
The run is played once, in a process that forks for each break: what a break does ends with its process.
"""

from __future__ import annotations

import json
import os
import shutil
import sys
import traceback
from collections.abc import Callable
from dataclasses import replace
from typing import Final, TypeAlias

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
from mesh.views.device_views import DeviceViews
from tests.programs import run

SEEDS: Final = range(1, 30)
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
    """On one device only: it also differs from the others now."""
    log_id = own_log(seller(world))
    replica = world.office.storage.replica

    def forget(store: MemoryStore) -> None:
        branch = store._logs[log_id][0]
        assert branch.tail is not None
        store._set_branch(log_id, 0, replace(branch, tail=branch.tail.previous))

    replica.transact(forget)


def entry_on_a_disk_reaches_nobody(world: World) -> None:
    """The zone's access point fails, a bar writes an entry, and its power goes."""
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


def ledger_books_a_cent_too_much(world: World) -> None:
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


def card_that_nobody_copied_is_held(world: World) -> None:
    world.truth.cloned_wristbands.clear()


def honest_log_is_contested_everywhere(world: World) -> None:
    log_id = own_log(seller(world))
    for device in world.devices.values():
        running(device).node.untrusted_from[log_id] = 3


def honest_device_hung_up_on_another(world: World) -> None:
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
    """In what is compared with nobody: the frontier of one node, behind its digests."""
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


def venue_never_came_together(world: World) -> None:
    world.converged_at = None


def link_to_a_liar_was_kept(world: World) -> None:
    world.truth.tolerated_violations.append(("office", "bar south 1", "sent a batch with a gap"))


def revoked_device_still_has_its_links(world: World) -> None:
    linked = next(iter(running(world.office).links.values())).end.peer
    world.truth.revoked[linked.serial] = {}


def wristband_that_no_reader_sealed_was_good_for_money(world: World) -> None:
    world.truth.sold_to_forged.append("bar south 1")


def fork_that_no_view_was_told_of(world: World) -> None:
    """A bar is a liar after all: every disk holds a second entry at the seq of its first."""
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


def case_holds_what_nobody_signed(world: World) -> None:
    kept = running(world.office).prover.proofs.taps
    place, (genesis, entry) = next(iter(kept.items()))
    kept[place] = (genesis, entry[:-1] + bytes([entry[-1] ^ 1]))


def service_signed_none_of_its_receipts(world: World) -> None:
    assert world.settlement.signed
    world.settlement.signed.clear()


def receipt_says_a_cent_too_much(world: World) -> None:
    ledger = world.settlement.ledger
    assert ledger is not None
    log = ledger._logs.by_id[own_log(seller(world))]
    log.heads[0].sum_minor += 1


def wristband_is_unreadable(world: World) -> None:
    spoilt = world.truth.bands[0]
    spoilt.slots[:] = [bytes([1]) * len(slot) for slot in spoilt.slots]
    world.truth.cloned_wristbands -= {wristband_id_of(spoilt)}


def rule_breaker_was_not_hung_up_on(world: World) -> None:
    world.truth.tolerated_violations.append(
        (seller(world).name, "rule breaker 1", "sent a frame of a kind that there is not")
    )


def bar_sold_to_a_forged_wristband(world: World) -> None:
    world.truth.sold_to_forged.append(seller(world).name)


def liar_whose_cut_is_empty_counts(world: World) -> None:
    """A bar that sold was dishonest and revoked, so that nothing of it counts; it is off, with no link to anybody."""
    bar = seller(world)
    bar.is_honest = False
    bar.power_cut(3600.0)
    world.clock.run_until(world.clock.now + 5.0)
    world.truth.revoked[bar.certificate.serial] = {}


def case_is_kept_with_a_signature_that_is_none(world: World) -> None:
    kept = running(world.office).prover.proofs.taps
    key = min(kept)
    genesis, entry = kept[key]
    kept[key] = genesis, bytes([*entry[:-1], entry[-1] ^ 1])


def receipt_is_published_that_the_service_did_not_sign(world: World) -> None:
    world.settlement.signed.clear()


def wristband_holds_nothing_that_can_be_read(world: World) -> None:
    band = next(
        band for band in world.truth.bands if any(map(any, band.slots)) and wristband_id_of(band) not in copied(world)
    )
    for slot, data in enumerate(band.slots):
        band.write(slot, bytes([255] * len(data)))


def copied(world: World) -> set[bytes]:
    return world.truth.cloned_wristbands


def wristband_went_on_past_its_ceiling(world: World) -> None:
    world.truth.limit_violations.append((seller(world).name, "approved a tap that brought offline spending to 99999"))


def drawer_has_a_cent_too_much(world: World) -> None:
    world.truth.drawers[seller(world).name].cash_minor += 1


def card_was_charged_and_nobody_told(world: World) -> None:
    seller(world).card_terminal.charge_manually(650)


def order_was_served_that_no_log_has(world: World) -> None:
    world.truth.drawers[seller(world).name].served[bytes(16)] = 650


def new_sale_was_never_acknowledged(world: World) -> None:
    """tests/sim/test_liveness.py makes the product stall at each step."""
    world.truth.stalled.append(f"{seller(world).name} has no acknowledgement of its new sale")


BREAKS: Final[list[tuple[Break, set[Invariant]]]] = [
    (sends_before_its_disk_has_it, {Invariant.DURABLE_BEFORE_VISIBLE}),
    (loses_the_newest_entry_of_a_log, {Invariant.NOTHING_ACKNOWLEDGED_IS_LOST, Invariant.CONVERGENCE}),
    (entry_on_a_disk_reaches_nobody, {Invariant.NOTHING_ACKNOWLEDGED_IS_LOST}),
    (shows_as_paid_what_no_log_has, {Invariant.NOTHING_ACKNOWLEDGED_IS_LOST, Invariant.MONEY_CONSERVED}),
    (shows_another_amount_than_is_counted, {Invariant.MONEY_CONSERVED}),
    (counts_a_debit_that_nobody_was_shown, {Invariant.MONEY_CONSERVED}),
    (ledger_books_a_cent_too_much, {Invariant.MONEY_CONSERVED}),
    (settlement_service_stays_down, {Invariant.MONEY_CONSERVED}),
    (device_did_not_prove_a_conflict, {Invariant.CONFLICTS_SURFACED}),
    (card_that_nobody_copied_is_held, {Invariant.NOBODY_FRAMED}),
    (honest_log_is_contested_everywhere, {Invariant.NOBODY_FRAMED}),
    (honest_device_hung_up_on_another, {Invariant.NOBODY_FRAMED}),
    (device_lost_its_views, {Invariant.CONVERGENCE}),
    (every_entry_was_sent_ten_times, {Invariant.REDUNDANCY}),
    (outbox_was_over_its_bound, {Invariant.BOUNDED}),
    (more_logs_were_served_than_may_be_asked_for, {Invariant.BOUNDED}),
    (log_has_too_many_branches_everywhere, {Invariant.BOUNDED}),
    (too_many_taps_are_open, {Invariant.BOUNDED}),
    (fault_never_happened, {Invariant.FAULTS_FIRED}),
    (venue_never_came_together, {Invariant.IN_TIME}),
    (rule_breaker_was_not_hung_up_on, {Invariant.RULES_ENFORCED}),
    (bar_sold_to_a_forged_wristband, {Invariant.RULES_ENFORCED}),
    (liar_whose_cut_is_empty_counts, {Invariant.COUNTED_RIGHTLY}),
    (case_is_kept_with_a_signature_that_is_none, {Invariant.EVIDENCE_SIGNED}),
    (receipt_is_published_that_the_service_did_not_sign, {Invariant.SETTLED_WHOLE}),
    (wristband_holds_nothing_that_can_be_read, {Invariant.WRISTBANDS_GOOD}),
    (link_to_a_liar_was_kept, {Invariant.RULES_ENFORCED}),
    (revoked_device_still_has_its_links, {Invariant.RULES_ENFORCED}),
    (wristband_that_no_reader_sealed_was_good_for_money, {Invariant.RULES_ENFORCED}),
    (fork_that_no_view_was_told_of, {Invariant.COUNTED_RIGHTLY}),
    (case_holds_what_nobody_signed, {Invariant.EVIDENCE_SIGNED}),
    (service_signed_none_of_its_receipts, {Invariant.SETTLED_WHOLE}),
    (receipt_says_a_cent_too_much, {Invariant.SETTLED_WHOLE}),
    (wristband_is_unreadable, {Invariant.WRISTBANDS_GOOD}),
    (wristband_went_on_past_its_ceiling, {Invariant.LIMITS_KEPT}),
    (drawer_has_a_cent_too_much, {Invariant.REGISTERS_AGREE}),
    (card_was_charged_and_nobody_told, {Invariant.REGISTERS_AGREE}),
    (order_was_served_that_no_log_has, {Invariant.REGISTERS_AGREE}),
    (new_sale_was_never_acknowledged, {Invariant.LIVENESS}),
]


# -- Running the checkers ----------------------------------------------------------------------------------------------

Said: TypeAlias = list[list[str]]
"""For each violation its check and its sentence."""
UNBROKEN: Final = "unbroken"


def play_and_break() -> None:
    """Play the first seed in which a copied wristband came to a conflict, and print JSON [break, Said] for each break.

    The last line is for the run as it was, and is printed after all the breaks.
    """
    scenario = parse_scenario(SCENARIO)
    for seed in SEEDS:
        outcome = play(scenario, seed, after=break_copies)
        if outcome.conflicts:
            assert outcome.paid > 30
            tell(UNBROKEN, [[violation.check.value, violation.sentence] for violation in outcome.violations])
            return


def tell(name: str, said: Said) -> None:
    sys.stdout.write(json.dumps([name, said]) + "\n")
    sys.stdout.flush()


def break_copies(world: World) -> None:
    """Fork for each break if there was a conflict; this world stays as it is."""
    if not world.truth.proven_conflicts:
        return
    settlement = world.settlement
    assert settlement.ledger is not None
    # SQLite forbids using a connection in a forked process: each opens a copy of the closed file.
    settlement.ledger.close()
    settlement.ledger = None
    for breaks, _ in BREAKS:
        pid = os.fork()
        if not pid:
            said: Said = []
            try:
                settlement._path = shutil.copyfile(settlement._path, settlement._path.with_name(breaks.__name__))
                settlement.start()
                breaks(world)
                said = [[violation.check.value, violation.sentence] for violation in check_invariants(world)]
            finally:
                if sys.exc_info()[0] is not None:
                    said = [["error", traceback.format_exc()]]
                tell(breaks.__name__, said)
                os._exit(0)  # The world's files belong to the process that forked.
        os.waitpid(pid, 0)
    settlement.start()


@pytest.fixture(scope="module")
def noticed() -> dict[str, Said]:
    """By the name of the break."""
    done = run("tests.sim.test_checks:play_and_break")
    assert done.returncode == 0, done.stderr
    return dict(map(json.loads, done.stdout.splitlines()))


def test_run_that_is_broken_below_holds(noticed: dict[str, Said]) -> None:
    assert noticed[UNBROKEN] == []


@pytest.mark.parametrize(("breaks", "checks"), BREAKS, ids=lambda value: getattr(value, "__name__", ""))
def test_what_is_broken_on_purpose_is_noticed_by_its_check_alone(
    noticed: dict[str, Said], breaks: Break, checks: set[Invariant]
) -> None:
    said = noticed[breaks.__name__]
    assert {check for check, _ in said} == {check.value for check in checks}, said
    assert all(len(sentence.split()) > 3 for _, sentence in said)


def test_every_check_is_seen_to_speak() -> None:
    assert {check for _, checks in BREAKS for check in checks} == set(CHECKERS) == set(Invariant)
