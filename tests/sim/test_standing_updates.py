"""Scripted episodes in which a bar has the ledger's standing updates, but not the other bars' sales."""

from contextlib import contextmanager
from copy import replace

import pytest

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Operation
from mesh.limits import STANDINGS_INTERVAL_S
from mesh.payments.entries.standings import Standing, StandingState
from mesh.payments.entries.tap_body import TAP_ID_BYTES, TapBody
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, key_id, record_hash
from mesh.replication.events import BatchImported
from mesh.testing.adversaries.swindler import invent_later_record
from mesh.testing.command.packaged import find_scenario
from mesh.testing.run import play
from mesh.testing.scenario import ZoneConfig
from mesh.testing.venue_sim.wristband import wristband_id_of
from reader.card import read_card, seal
from tests.sim.episodes import BAR, FOREST_BAR, TILL, open_episode
from tests.simulators.people.money import checks
from tests.simulators.people.money.festival import Festival
from tests.simulators.people.money.search import parse_history
from tests.simulators.people.runner import open_devices
from tests.simulators.people.venue import Venue
from tests.support.settlement.standings import standings_logs
from tests.support.tiers import seed_sweep

pytestmark = pytest.mark.full

METERED = (
    ZoneConfig("north", readers=1, gateways=1),
    ZoneConfig("forest", readers=1, tills=0, gateways=1, connected=False, metered=True),
)
DERIVE = "gateway.settlement.accounting.standings.derive_standing"


@contextmanager
def open_funded(**settings):
    with open_episode(**settings) as episode:
        assert episode.tap(TILL, Operation.TOP_UP, 50_00)
        wait_for_update(episode)
        yield episode


@pytest.fixture
def metered():
    """An episode in which the forest's own gateway fetches updates, and no sales."""
    with open_funded(zones=METERED) as episode:
        yield episode
        connect_forest(episode)
        assert episode.violations() == []


@pytest.fixture
def cut_off():
    """An episode in which the forest has the top-up, and then gets only what `deliver` brings."""
    with open_funded() as episode:
        episode.disconnect_forest()
        yield episode
        assert episode.violations() == []


def connect_forest(episode):
    world = episode.world
    world.scenario = replace(world.scenario, zones=tuple(replace(one, connected=True) for one in world.scenario.zones))


def wait_for_update(episode):
    episode.wait(STANDINGS_INTERVAL_S + 3)


def buy(episode, bar, band=None):
    """Return True if a purchase is approved with this chip, or with the guest's own."""
    guest = episode.guest
    own, guest.band = guest.band, band or guest.band
    is_paid = episode.tap(bar, Operation.SALE, 1_00) is not None
    guest.band = own
    return is_paid


def forest_standing(episode):
    (standing,) = episode.world.devices[FOREST_BAR].process.views.standings.of(wristband_id_of(episode.guest.band))
    return standing


def counts(episode):
    return episode.world.standings_oracle.counts


def newest_update(episode):
    """Wait for the next update, and return its log's genesis and its entry, as a phone would carry them."""
    wait_for_update(episode)
    ledger = episode.world.settlement.ledger
    log = max(standings_logs(ledger).values(), key=lambda log: log.updates()[-1].number)
    batches = [validate_batch(log.log_id, [entry]) for entry in (log.entries[0], log.entries[-1])]
    return [BatchImported(parse_genesis(log.entries[0], ledger.root), batch) for batch in batches]


def deliver(episode, *updates):
    for update in updates:
        for event in update:
            episode.world.devices[FOREST_BAR].process.post(event)


def sign_sale(device, sealed):
    """Let a stolen reader sign a sale that no chip has seen."""
    device.is_honest = False
    read = decode_record(sealed[:RECORD_BYTES])
    parent, reader = record_hash(sealed)[:8], key_id(device.enrolled.public_key)
    written = replace(read, seq=read.seq + 1, balance=read.balance - 1, parent=parent, reader=reader)
    document = device.process.views.venue.document().digest
    tap = TapBody(bytes(TAP_ID_BYTES), Operation.SALE, 1, sealed, seal(written, device.enrolled), document)
    device.process.append(Lane.MONEY, Kind.TAP, tap.encode())


def revoke(episode, device, at):
    world = episode.world
    world.truth.revoked[device.certificate.serial] = {}
    world.devices[at].process.append(Lane.CONTROL, Kind.REVOCATION, world.authority.revoke(device.enrolled, {}))


def current_record(episode):
    return read_card(episode.guest.band.content, episode.world.office.process.views.devices.sealing_keys).record


@pytest.mark.parametrize("is_online", [True, False])
def test_metered_bar_declines_a_copy_and_serves_the_original(metered, is_online):
    copy = metered.guest.band.clone()
    assert buy(metered, BAR)
    wait_for_update(metered)
    metered.world.uplink_down = not is_online
    assert not metered.world.devices[FOREST_BAR].process.cards.cards()

    assert not buy(metered, FOREST_BAR, copy)
    metered.wait(30)
    assert counts(metered)["declined"] == 1
    assert buy(metered, FOREST_BAR)


def test_void_outdates_the_record_of_its_sale(metered):
    assert buy(metered, BAR)
    copy = metered.guest.band.clone()
    assert metered.tap(BAR, Operation.VOID) == 1_00
    wait_for_update(metered)

    assert not buy(metered, FOREST_BAR, copy)
    assert counts(metered)["declined"] == 1
    assert buy(metered, FOREST_BAR)


def test_metered_bar_declines_a_replaced_wristband_and_serves_its_replacement(metered):
    lost = metered.guest.band
    metered.replace_wristband()
    wait_for_update(metered)

    assert not buy(metered, FOREST_BAR, lost)
    assert counts(metered)["declined"] == 1
    assert buy(metered, FOREST_BAR)


def test_torn_tap_resolves_after_an_update_has_passed_it(metered):
    band = metered.guest.band
    metered.crowd._config = replace(metered.crowd._config, holds_again=0.0)
    band.tear_offsets = [len(band.slots[0])]  # The write completes, but the reader never learns that.
    metered.crowd.tear_write()
    assert not buy(metered, FOREST_BAR)
    assert current_record(metered).seq == 2
    assert buy(metered, BAR)
    wait_for_update(metered)
    assert forest_standing(metered).seq == 3

    metered.crowd.start_last_round()
    metered.wait()
    assert buy(metered, FOREST_BAR)
    assert not counts(metered)["declined"]


def test_invented_seq_raises_no_standing_and_its_revocation_frees_the_guest(metered):
    stolen = metered.world.devices[BAR]
    sign_sale(stolen, invent_later_record(current_record(metered), stolen.enrolled))
    wait_for_update(metered)
    assert forest_standing(metered).seq == 1
    assert forest_standing(metered).spent

    revoke(metered, stolen, at="office")
    wait_for_update(metered)
    assert not forest_standing(metered).spent
    metered.world.uplink_down = True
    assert buy(metered, FOREST_BAR)


def test_revocation_that_the_ledger_lacks_is_a_late_correction(cut_off):
    stolen = cut_off.world.devices[BAR]
    revoke(cut_off, stolen, at=FOREST_BAR)
    sign_sale(stolen, cut_off.guest.band.slots[0])
    deliver(cut_off, newest_update(cut_off))
    assert forest_standing(cut_off).seq == 2
    assert counts(cut_off)["late_corrections"] == 1
    assert not buy(cut_off, FOREST_BAR)

    cut_off.world.heal()
    cut_off.wait(30)
    assert forest_standing(cut_off).seq == 1
    assert buy(cut_off, FOREST_BAR)


@pytest.mark.parametrize("arriving", [[1], [1, 0], [0, 1]], ids=["first_is_lost", "reversed", "in_order"])
def test_latest_update_wins_whichever_arrive(cut_off, arriving):
    assert buy(cut_off, BAR)
    copy, first = cut_off.guest.band.clone(), newest_update(cut_off)
    assert buy(cut_off, BAR)
    updates = [first, newest_update(cut_off)]

    deliver(cut_off, *(updates[index] for index in arriving))
    assert not buy(cut_off, FOREST_BAR, copy)
    assert counts(cut_off)["declined"] == 1
    assert buy(cut_off, FOREST_BAR)


def test_bar_that_misses_the_latest_update_serves_the_guest(cut_off):
    assert buy(cut_off, BAR)
    deliver(cut_off, newest_update(cut_off))
    assert buy(cut_off, BAR)
    assert forest_standing(cut_off).seq == 2
    assert buy(cut_off, FOREST_BAR)


def test_restored_ledger_corrects_an_update_that_it_had_lost(cut_off):
    world, stolen = cut_off.world, cut_off.world.devices[BAR]
    backup = world.settlement.back_up()
    sign_sale(stolen, cut_off.guest.band.slots[0])
    before_restore = newest_update(cut_off)
    world.uplink_down = True
    revoke(cut_off, stolen, at="office")
    world.settlement.replace_ledger(backup)
    world.settlement.start()
    cut_off.wait()
    world.uplink_down = False
    cut_off.wait(20)

    deliver(cut_off, newest_update(cut_off), before_restore)
    assert forest_standing(cut_off).seq == 1
    assert buy(cut_off, FOREST_BAR)


def test_unblock_lowers_the_seq():
    history = parse_history("top_up=50 copy partition@C buy@C=5 thief.buy=2 thief.buy=2 connect_all ask_at_office#1")
    with open_devices(Venue, history.layout, 0) as (venue, directory):
        festival, published = Festival(venue, 0, directory), []
        for step in history.steps:
            festival.run(step)
            venue.sync()
            (card,) = festival.counters.cards.values()
            published += venue.office.views.standings.of(card)
        checks.check_updates(festival)
    assert not festival.violations
    states = [(standing.state, standing.seq) for standing in published[-3:]]
    assert states == [(StandingState.CURRENT, 3), (StandingState.HELD, 0), (StandingState.CURRENT, 2)]


@pytest.mark.parametrize(
    ("standing", "message"),
    [(Standing(seq=2), "an update calls record 1 of"), (Standing(), "the updates accept record 0 of")],
    ids=["too_strict", "too_lenient"],
)
def test_wrong_updates_violate_the_invariant(monkeypatch, standing, message):
    monkeypatch.setattr(DERIVE, lambda *arguments: standing)
    with open_funded() as episode:
        assert episode.violations()[0].startswith(f"updates-agree: {message}")


@pytest.mark.parametrize("seed", seed_sweep(range(1, 51), quick=0, in_ci=3))
def test_metered_zones_violate_nothing(seed):
    outcome = play(find_scenario("metered-zones"), seed)
    assert outcome.violations == ()
    assert outcome.updates["outdated_records"]


@pytest.mark.soak
def test_updates_alone_decline_copies_in_many_seeds():
    outcomes = [play(find_scenario("metered-zones"), seed) for seed in range(1, 21)]
    assert sum("declined" in outcome.updates for outcome in outcomes) >= len(outcomes) / 4
