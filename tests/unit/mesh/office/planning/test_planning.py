"""The planning model against venues that can be computed by hand."""

from collections import Counter
from copy import replace
from itertools import pairwise
from math import inf, sqrt

import pytest

from mesh.limits import PLAN_HORIZON_S
from mesh.office.planning.analysis import analyse_plan
from mesh.office.planning.changes import clones_to_compare
from mesh.office.planning.clone import _CloneAttack, sample_seed, simulate_clone
from mesh.office.planning.contacts import ContactGraph, RandomWalk, named_rng
from mesh.office.planning.figures import Quantiles, draw_samples, group_clones, last_zones, money_figures
from mesh.office.planning.plan import (
    CONTACT_SETUP_S,
    GOSSIP_S,
    UPLINK_S,
    BadPlan,
    CourierRoute,
    OutagePattern,
    PlannedZone,
    SpendingModel,
    ThiefModel,
    VenuePlan,
    format_length,
    parse_length,
)
from mesh.office.planning.plan_file import read_plan

MONEY = SpendingModel(balance_minor=5000, sale_minor=800, sales_per_reader_minute=1.5, per_tap_cap_minor=2000)
ACCOMPLICE = ThiefModel(pace_s=60.0, travel_s=0.0)
ROUND_S = 1200.0
STAY_S = 60.0
SAMPLES = 1_000
ALWAYS_DOWN = OutagePattern(600.0, 600.0)
LONE_THIEF = ThiefModel(pace_s=60.0, travel_s=300.0)

ISOLATED = VenuePlan(
    zones=(PlannedZone("north", 1), PlannedZone("south", 1)), networks=(), couriers=(), money=MONEY, thief=ACCOMPLICE
)
WITH_COURIER = replace(ISOLATED, couriers=(CourierRoute(("north", "south"), ROUND_S, STAY_S),))
WIRED = replace(
    ISOLATED, zones=(PlannedZone("north", 2, gateway=True), PlannedZone("south", 2)), networks=(("north", "south"),)
)


def samples(plan, count=SAMPLES):
    return list(draw_samples(plan, 1, count))


def distance_from_uniform(values, low, high):
    """Kolmogorov's distance between the values and the uniform distribution."""
    ranked, count = sorted(values), len(values)
    expected = [(value - low) / (high - low) for value in ranked]
    return max(max(abs(at - rank / count), abs(at - (rank + 1) / count)) for rank, at in enumerate(expected))


def test_propagation_takes_one_hop_in_a_zone_and_two_across_a_network():
    graph = ContactGraph(WIRED, 1)
    assert graph.earliest_arrivals("south", 10.0) == [10.0 + 2 * GOSSIP_S, 10.0 + GOSSIP_S]
    results = samples(replace(WIRED, thief=LONE_THIEF))
    assert all(sample.refused_at_once and sample.taps == 0 and sample.every_reader_s == 0 for sample in results)
    assert {sample.settled_s for sample in results} == {GOSSIP_S, 2 * GOSSIP_S}
    assert {sample.unreplicated_s for sample in results} == {GOSSIP_S}


def test_accomplice_at_another_bar_of_a_connected_venue_makes_one_tap():
    results = [sample for sample in samples(WIRED) if sample.first_zone != sample.second_zone]
    assert all(sample.taps == 1 and sample.spent_minor == 2000 and not sample.refused_at_once for sample in results)
    assert {sample.every_reader_s for sample in results} == {2 * GOSSIP_S}


def test_clone_in_isolated_zones_spends_the_balance_undetected():
    for sample in samples(ISOLATED, 50):
        assert (sample.first_bar_s, sample.both_bars_s, sample.every_reader_s) == (inf, inf, inf)
        assert (sample.taps, sample.spent_minor) == (3, 5000)
        assert (sample.settled_s, sample.unreplicated_s) == (inf, inf)


def test_courier_informs_one_bar_within_a_round_and_the_other_half_a_round_later():
    """The next stop but one is at most a round away; which one is next is uniform in half a round."""
    results = samples(WITH_COURIER)
    earliest = ROUND_S / 2 + CONTACT_SETUP_S + 2 * GOSSIP_S - STAY_S
    first = [sample.first_bar_s for sample in results]
    assert earliest <= min(first) and max(first) <= earliest + ROUND_S / 2 <= ROUND_S
    assert distance_from_uniform(first, earliest, earliest + ROUND_S / 2) < 1.63 / sqrt(len(results))
    for sample in results:
        assert sample.every_reader_s == sample.both_bars_s == pytest.approx(sample.first_bar_s + ROUND_S / 2)


@pytest.mark.parametrize(
    "courier", [*WITH_COURIER.couriers, CourierRoute((), ROUND_S / 2, STAY_S)], ids=["round", "random"]
)
def test_arrival_in_the_other_zone_is_uniform_over_a_round(courier):
    plan = replace(ISOLATED, couriers=(courier,))
    arrivals = [ContactGraph(plan, sample_seed(1, n)).earliest_arrivals("north", 0.0)[1] for n in range(SAMPLES)]
    earliest = ROUND_S / 2 + CONTACT_SETUP_S + 2 * GOSSIP_S - STAY_S
    assert distance_from_uniform(arrivals, earliest, earliest + ROUND_S) < 1.63 / sqrt(SAMPLES)


def test_random_walk_chooses_uniformly_among_other_zones():
    walk = RandomWalk(5, CourierRoute((), 300.0, 60.0), named_rng(1, "somebody"))
    stays = []
    for zone in range(5):
        at_s = 0.0
        while at_s < PLAN_HORIZON_S / 2:
            start, at_s = walk.interval(zone, at_s)
            stays.append((start, zone))
            assert at_s - start == pytest.approx(60.0)
    stays.sort()
    assert all(later - sooner == pytest.approx(300.0) for (sooner, _), (later, _) in pairwise(stays[1:-5]))
    assert all(zone != following for (_, zone), (_, following) in pairwise(stays[:-5]))
    visits = Counter(zone for _, zone in stays)
    assert min(visits.values()) > 0.75 * max(visits.values())


def test_tap_is_unreplicated_until_the_courier_arrives():
    """The courier is the second device: at once where present, else at the next stay, a round at most."""
    alone = [sample.unreplicated_s for sample in samples(WITH_COURIER)]
    assert max(alone) <= ROUND_S - STAY_S + CONTACT_SETUP_S + 2 * GOSSIP_S
    present = sum(delay == 2 * GOSSIP_S for delay in alone) / len(alone)
    assert present == pytest.approx((STAY_S - CONTACT_SETUP_S) / ROUND_S, abs=0.02)


def test_outages_delay_their_part_of_the_taps_by_their_mean_length():
    """At any moment the zone is cut off with probability 6/40, and for an exponential 6 minutes more."""
    plan = replace(
        WIRED,
        zones=(PlannedZone("hub", 0, gateway=True), PlannedZone("bars", 2, OutagePattern(360.0, 2400.0))),
        networks=(("hub", "bars"),),
    )
    results = [sample.settled_s for sample in samples(plan, 4_000)]
    late = [delay for delay in results if delay > 2 * GOSSIP_S + CONTACT_SETUP_S]
    assert len(late) / len(results) == pytest.approx(0.15, abs=0.01)
    assert sum(late) / len(late) == pytest.approx(360.0, rel=0.1)


@pytest.mark.parametrize(
    "zones",
    [
        (PlannedZone("north", 2, gateway=True), PlannedZone("south", 2, ALWAYS_DOWN)),
        (PlannedZone("north", 2, ALWAYS_DOWN, gateway=True), PlannedZone("south", 2)),
    ],
)
def test_outage_at_either_end_cuts_a_network(zones):
    assert ContactGraph(replace(WIRED, zones=zones), 1).earliest_arrivals("south", 0.0) == [inf, GOSSIP_S]


def test_zones_on_one_network_need_no_gateway():
    plan = replace(WIRED, zones=ISOLATED.zones)
    assert ContactGraph(plan, 1).earliest_arrivals("south", 0.0) == [2 * GOSSIP_S, GOSSIP_S]
    gate = PlannedZone("gate", 0, gateway=True)
    chain = replace(plan, zones=(*plan.zones, gate), networks=(*plan.networks, ("north", "gate")))
    assert chain.is_online("south") and not plan.is_online("south")


def test_sites_exchange_sales_through_the_ledger_but_a_metered_one_only_sends():
    site = '[[zone]]\nname = "{}"\nreaders = 1\ngateway = true\n'
    text = site.format("north") + site.format("south") + "metered = true"
    graph = ContactGraph(read_plan("sites", text.encode()).draft.plan(), 1)
    assert graph.earliest_arrivals("south", 0.0) == [GOSSIP_S + 2 * UPLINK_S, GOSSIP_S]
    assert graph.earliest_arrivals("north", 0.0) == [GOSSIP_S, inf]


def test_courier_meets_nobody_behind_a_dead_access_point():
    dark = replace(WITH_COURIER, zones=(PlannedZone("north", 1), PlannedZone("south", 1, blackout=ALWAYS_DOWN)))
    reached = ContactGraph(dark, 1).earliest_arrivals("north", 0.0)
    assert reached[1] == inf
    assert reached[2] < ROUND_S


def test_readers_behind_a_dead_access_point_do_not_hear_each_other():
    dark = replace(ISOLATED, zones=(PlannedZone("north", 5, blackout=ALWAYS_DOWN),), thief=LONE_THIEF)
    for sample in samples(dark, 50):
        assert not sample.refused_at_once
        assert (sample.both_bars_s, sample.unreplicated_s, sample.spent_minor) == (inf, inf, 5000)


def test_declined_thief_moves_to_an_uninformed_zone():
    """The main zone declines the clone immediately, but the unreachable forest accepts it."""
    forest = replace(ISOLATED, zones=(PlannedZone("main", 2), PlannedZone("forest", 1)), thief=LONE_THIEF)
    refused = [sample for sample in samples(forest, 100) if sample.refused_at_once]
    assert refused
    assert all((sample.taps, sample.spent_minor, sample.both_bars_s) == (3, 5000, 0.0) for sample in refused)


def test_thief_stays_while_approved_then_moves_to_the_slowest_zone():
    plan = replace(
        ISOLATED,
        zones=(PlannedZone("main", 2), PlannedZone("camp", 1), PlannedZone("forest", 1)),
        thief=LONE_THIEF,
    )
    graph = ContactGraph(plan, 1)
    attack = _CloneAttack(plan, graph, graph.earliest_arrivals("main", 0.0))
    assert attack._next_approved_tap("main", 0.0, {"main": 61.0, "camp": 700.0, "forest": 900.0}) == ("main", 60.0)
    assert attack._next_approved_tap("main", 0.0, {"main": 60.0, "camp": 700.0, "forest": 900.0}) == ("forest", 300.0)
    assert attack._next_approved_tap("main", 0.0, {"main": 60.0, "camp": 900.0, "forest": 700.0}) == ("camp", 300.0)
    assert attack._next_approved_tap("main", 0.0, {"main": 60.0, "camp": 300.0, "forest": 300.0}) is None


def test_clone_is_approved_at_the_thiefs_pace_until_detected():
    """The clone taps at time 0, then at the thief's pace at least until its bar receives the genuine tap."""
    poor = replace(WITH_COURIER, money=replace(MONEY, balance_minor=1_000_000, per_tap_cap_minor=100))
    for number in range(200):
        seed = sample_seed(1, number)
        sample = simulate_clone(poor, seed)
        second = poor.zones.index(poor.zone(sample.second_zone))
        heard = ContactGraph(poor, seed).earliest_arrivals(sample.first_zone, 0.0)[second]
        assert sample.taps >= 1 + int(heard // 60.0)
        assert sample.spent_minor == sample.taps * 100


def test_genuine_tap_alone_exposes_the_clones_second_tap():
    """The clone then presents a record whose parent another known tap consumed (`WristbandStanding.sibling`)."""
    plan = replace(
        ISOLATED,
        zones=(PlannedZone("north", 2, gateway=True), PlannedZone("south", 2), PlannedZone("forest", 2)),
        networks=(("north", "south"),),
        couriers=(CourierRoute(("north", "forest"), 2400.0, 60.0),),
        thief=ThiefModel(pace_s=1500.0, travel_s=0.0),
    )
    moved = []
    for number in range(300):
        seed = sample_seed(1, number)
        sample = simulate_clone(plan, seed)
        if sample.second_zone == "forest" != sample.first_zone:
            graph = ContactGraph(plan, seed)
            heard_here = graph.earliest_arrivals(sample.first_zone, 0.0)[2] <= 1500.0
            copy_unheard_there = min(graph.earliest_arrivals("forest", 0.0)[:2]) > 1500.0
            if heard_here and copy_unheard_there:
                moved.append(sample.taps)
    assert moved
    assert set(moved) == {1}


def test_amount_is_bounded_by_the_cap_of_each_tap_and_by_the_balance():
    uncapped = replace(ISOLATED, money=replace(MONEY, per_tap_cap_minor=None))
    assert {(sample.taps, sample.spent_minor) for sample in samples(uncapped, 20)} == {(1, 5000)}
    odd = replace(ISOLATED, money=replace(MONEY, balance_minor=5001))
    assert {(sample.taps, sample.spent_minor) for sample in samples(odd, 20)} == {(3, 5001)}


def test_unsettled_money_is_the_rate_times_the_delay():
    figures = money_figures(WIRED, samples(WIRED))
    assert figures.hour_minor == 4 * 90 * 800
    assert figures.on_one_device == pytest.approx(GOSSIP_S / 3600)
    assert figures.not_at_gateway == pytest.approx(1.5 * GOSSIP_S / 3600, rel=0.05)
    lost = money_figures(ISOLATED, samples(ISOLATED, 20))
    assert (lost.not_at_gateway_minor, lost.never_at_gateway) == (lost.hour_minor, 1.0)


def test_quantiles_use_nearest_rank_and_allow_infinity():
    assert Quantiles.of(range(1, 101)) == Quantiles(50, 99, 100)
    assert Quantiles.of([inf, 1.0]) == Quantiles(1.0, inf, inf)
    assert Quantiles.of([3.0]) == Quantiles(3.0, 3.0, 3.0)


def test_classes_split_the_clones_by_their_two_bars():
    classes = group_clones(samples(WIRED))
    assert classes.same_zone is not None and classes.across_zones is not None
    assert classes.same_zone.clones + classes.across_zones.clones == classes.overall.clones == SAMPLES
    assert classes.across_zones.clones / SAMPLES == pytest.approx(2 / 3, abs=0.04)
    assert group_clones(samples(ISOLATED, 20)).same_zone is None


def test_slowest_zone_is_reported():
    forest = PlannedZone("forest", 1)
    plan = replace(
        WIRED,
        zones=(*WIRED.zones, forest),
        couriers=(CourierRoute(("north", "forest"), ROUND_S, STAY_S),),
        thief=LONE_THIEF,
    )
    only_wired = [sample for sample in samples(plan) if "forest" not in {sample.first_zone, sample.second_zone}]
    assert last_zones(only_wired)[0].zone == "forest"
    assert last_zones(only_wired)[0].fraction == 1.0


def test_comparison_recommends_a_network_over_more_couriers():
    plan = replace(
        WITH_COURIER, zones=(PlannedZone("north", 2, gateway=True), PlannedZone("south", 2)), thief=LONE_THIEF
    )
    comparison = analyse_plan(plan, 1, 300).comparison
    tried = {effect.text for effect in comparison.changes}
    assert {"one more courier on the round north,south:20m", "the round north,south:15m instead of 20m"} <= tried
    assert comparison.best_change is not None
    assert comparison.best_change.text == "a network from south to the gateway in north"
    assert comparison.best_change.every_reader_s.worst == 0
    assert comparison.main_cause is not None
    assert comparison.main_cause.text == "the lack of a network in south"


def test_venue_that_only_gossips_has_no_cause_and_needs_no_change():
    comparison = analyse_plan(replace(WIRED, thief=LONE_THIEF), 1, 100).comparison
    assert (comparison.main_cause, comparison.best_change) == (None, None)


def test_more_variants_get_fewer_samples():
    assert [clones_to_compare(venues) for venues in (0, 13, 32, 10_000)] == [4_000, 4_000, 1_625, 500]
    assert analyse_plan(WITH_COURIER, 1, 40).comparison.clones == 40


def test_progress_is_monotonic_and_completes():
    heard = []
    analyse_plan(WITH_COURIER, 1, 1000, heard.append)
    assert heard == sorted(heard)
    assert heard[-1] == 1.0


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("90s", 90),
        ("20m", 1200),
        ("1h30m", 5400),
        ("0.5s", 0.5),
        ("1.5h", 5400),
        ("1h0m5s", 3605),
        ("20 min", 1200),
        ("1h 30m", 5400),
    ],
)
def test_durations_are_parsed(text, seconds):
    assert parse_length(text) == seconds


@pytest.mark.parametrize("text", ["", "20", "m", "20 mi", "20 m in", "-5m", "5m1h", "25h", "1e9s", "٣m"])
def test_invalid_durations_are_rejected(text):
    with pytest.raises(BadPlan):
        parse_length(text)


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(0, "0s"), (0.25, "0.25s"), (9.999, "10s"), (59.6, "1m"), (90, "1m30s"), (3599.7, "1h"), (5400, "1h30m")],
)
def test_lengths_of_time_are_written_in_their_two_largest_units(seconds, text):
    assert format_length(seconds) == text
