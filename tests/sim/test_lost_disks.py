"""Recovery reports for readers lost in courier-only zones, compared with the contents of the lost disks."""

from collections.abc import Iterator
from copy import replace
from dataclasses import dataclass, field
from typing import Final

import pytest

from mesh.core.chain import EntryBatch, parse_genesis, split_batch, validate_batch
from mesh.core.kinds import Kind, Lane, Operation
from mesh.payments.entries.tap_body import TapBody, decode_tap
from mesh.payments.entries.wristband_record import RECORD_BYTES, WristbandRecord, decode_record
from mesh.payments.views.membership.devices import DevicesView
from mesh.payments.views.monitoring.lost_devices import RecoveryView
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.testing.command.packaged import find_scenario
from mesh.testing.invariants.checks import running_devices
from mesh.testing.run import play
from mesh.testing.scenario import Fault, Scenario
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.world import World
from tests.sim.episodes import BAR, FOREST_BAR, TILL, open_episode

SEEDS: Final = range(1, 13)
LOST: Final = 3


@dataclass
class RecoveryTotals:
    """Totals of the recovery reports over several seeds."""

    held: int = 0
    shown: int = 0
    together: int = 0
    unseen: int = 0
    wrong: list[str] = field(default_factory=list)


def scenario() -> Scenario:
    """Return a scenario with isolated bars, mobile guests, no thieves and three lost readers."""
    packaged = find_scenario("couriers-only")
    north, forest, lake = packaged.zones
    zones = (replace(north, tills=2), replace(forest, readers=1, tills=0), replace(lake, readers=1, tills=0))
    faults = {Fault.READER_LOST.value: LOST, Fault.WALK_AWAY.value: 2, Fault.REPLICA_LOST.value: 1}
    people = replace(packaged.people, moves=0.4, taps_per_s=1.5)
    return replace(packaged, faults=faults, zones=zones, people=people, real_signatures=1.0, duration_s=120.0)


def batches_of(device: SimDevice) -> Iterator[tuple[bytes, EntryBatch]]:
    """Yield each stored batch with its log's genesis entry."""
    for store in (device.storage.own, device.storage.replica):
        for log in store.logs():
            for row in store.stored_batches(log.log_id):
                entries = split_batch(row.last_seq - row.first_seq + 1, row.blob)
                yield log.genesis, validate_batch(log.log_id, entries)


def view_at(world: World, device: SimDevice) -> RecoveryView:
    root = world.authority.root
    cards, devices = WristbandsView(rules=lambda: world.truth.rules), DevicesView(root)
    view = RecoveryView(cards, devices, root)
    for other in world.devices.values():
        devices.add(other.certificate)
    for data, batch in batches_of(device):
        genesis = parse_genesis(data, root)
        cards.open_log(batch.log_id, genesis)
        view.open_log(batch.log_id, genesis)
        if genesis.lane is Lane.MONEY:
            cards.fold(batch)
        view.fold(batch)
    return view


def taps_in(device: SimDevice, *, own: bool) -> dict[bytes, TapBody]:
    """Return the taps that a device stores, or only its own, by entry id."""
    logs = device.storage.own.log_ids()
    return {
        identifier: decode_tap(fields[6])
        for _, batch in batches_of(device)
        if not own or batch.log_id in logs
        for identifier, fields in zip(batch.ids, batch.fields, strict=True)
        if fields[5] == Kind.TAP
    }


def written(tap: TapBody) -> WristbandRecord:
    return decode_record(tap.written[:RECORD_BYTES])


def without_amount(last: WristbandRecord, survived: dict[bytes, TapBody]) -> range:
    """Return the writes in the gap before `last` whose amounts are unknowable because the offline counters reset."""
    records = (written(tap) for tap in survived.values())
    below = max((item for item in records if item.card == last.card and item.seq < last.seq), key=lambda item: item.seq)
    is_renewed = below.seq < last.seq - 1 and last.allowance_seq > max(below.allowance_seq, 1)
    return range(below.seq + 1, last.seq) if is_renewed else range(0)


def examine(world: World, totals: RecoveryTotals) -> None:
    """Compare a survivor's report on each lost reader with that reader's disk."""
    survivor = next(device for device in running_devices(world) if device.sells)
    view, survived = view_at(world, survivor), taps_in(survivor, own=False)
    newest: dict[bytes, int] = {}
    for tap in survived.values():
        newest[written(tap).card] = max(written(tap).seq, newest.get(written(tap).card, 0))
    for dead in (device for device in world.devices.values() if device.is_lost):
        lost = {entry: tap for entry, tap in taps_in(dead, own=True).items() if entry not in survived}
        left = view.recover({dead.certificate.serial})
        totals.held += sum(held.taps for held in left.held)
        truth = {(written(tap).card, written(tap).seq): tap for tap in lost.values()}
        hidden: set[tuple[bytes, int]] = set()
        for item in left.shown:
            actual = truth.get((item.card, item.gap.last_seq))
            totals.shown += 1
            if (
                actual is not None
                and item.gap.spent_minor is None
                and (writes := without_amount(written(actual), survived))
            ):
                hidden |= {(item.card, write) for write in writes}
            elif actual is not None and actual.amount_minor != (item.gap.spent_minor or item.gap.credited_minor or 0):
                totals.wrong.append(f"{actual.amount_minor} was reported as {item.gap}")
        totals.together += len(left.together)
        covered = {
            (item.card, write)
            for item in (*left.shown, *left.together, *left.perhaps, *left.given_up)
            for write in range(item.gap.first_seq, item.gap.last_seq + 1)
        }
        for place in truth.keys() - covered - hidden:
            totals.unseen += 1
            if place[1] < newest.get(place[0], 0):
                totals.wrong.append(f"write {place[1]} of {place[0].hex()} was seen again and is not reported")


@pytest.mark.proves("B6", "B8")
def test_recovery_report_has_the_lost_sale_that_a_later_tap_reveals():
    totals = RecoveryTotals()
    with open_episode(real_signatures=1.0) as episode:
        episode.tap(TILL, Operation.TOP_UP, 2000)
        episode.tap(FOREST_BAR, Operation.SALE, 100)
        episode.disconnect_forest()
        episode.tap(FOREST_BAR, Operation.SALE, 200)
        episode.tap(BAR, Operation.SALE, 300)
        episode.tap(FOREST_BAR, Operation.SALE, 400)
        episode.world.devices[FOREST_BAR].power_cut(None)
        assert episode.violations() == []
        examine(episode.world, totals)
    assert totals == RecoveryTotals(held=1, shown=1, unseen=1)


@pytest.mark.soak
def test_recovery_reports_match_the_lost_disks() -> None:
    totals = RecoveryTotals()
    for seed in SEEDS:
        outcome = play(scenario(), seed, after=lambda world: examine(world, totals))
        assert outcome.holds, outcome.violations
        assert outcome.fired[Fault.READER_LOST.value] == LOST
    assert totals.wrong == []
    assert totals.held > 200
    assert totals.shown > 3
    assert totals.unseen > 0
