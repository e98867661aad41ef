"""Peer selection of one device: targets, capacity, backoff and rotation."""

import random
from dataclasses import dataclass, field
from itertools import pairwise

import pytest

from mesh.limits import DIALS_MAX, DISCOVERED_NAMES_MAX, LINKS_MAX, REFUSED_PEER_S
from mesh.replication import overlay_events
from mesh.replication.close_reasons import Cause
from mesh.replication.overlay import (
    LINKS_ACROSS_WANTED,
    LINKS_WANTED,
    RETRY_LACKING_S_MAX,
    ROTATE_S,
    SETTLE_S,
    SLOW_DIAL_S,
    SPREAD_S,
    STABLE_LINK_S,
    TIE_BREAK_S,
    Overlay,
)

OWN = "0" * 16
CAPACITY = 2 * LINKS_WANTED


def name(number):
    """Return a node name above ours, so that we dial first."""
    return f"{number + 1:016x}"


@dataclass
class OverlayDriver:
    """An overlay on a fake network. Dials succeed unless the peer is in `refuse` or `silent`."""

    overlay: Overlay = field(default_factory=lambda: Overlay(OWN, "north", random.Random(1).uniform, 0.0))
    now: float = 0.0
    zones: dict[str, str] = field(default_factory=dict)
    refuse: set[str] = field(default_factory=set)
    silent: set[str] = field(default_factory=set)
    nodes: dict[str, str] = field(default_factory=dict)
    """Node name by static address."""
    links: dict[int, str] = field(default_factory=dict)
    dials: list[tuple[float, str]] = field(default_factory=list)
    drops: list[tuple[float, str, str]] = field(default_factory=list)
    numbers: int = 0

    def say(self, event):
        effects = self.overlay.handle(event, self.now)
        for effect in effects:
            match effect:
                case overlay_events.Dial(candidate):
                    self.dials.append((self.now, candidate))
                    self._dialled(candidate)
                case overlay_events.Drop(link, reason):
                    self.drops.append((self.now, self.links[link], reason))
                    self.part(self.links[link])

    def _dialled(self, candidate):
        if candidate in self.silent:
            return
        if candidate in self.refuse:
            self.say(overlay_events.DialFailed(candidate))
        else:
            self.link(self.nodes.get(candidate, candidate), candidate)

    def found(self, *nodes, zone="north"):
        for node in nodes:
            self.zones[node] = zone
            self.say(overlay_events.CandidateFound(node, zone))

    def link(self, node, candidate=None, *, bridges=False):
        self.numbers += 1
        number = self.numbers
        self.links[number] = node
        self.say(overlay_events.LinkOpened(number, node, bridges, candidate))
        self.say(overlay_events.LinkReady(number, self.zones.get(node, "north")))
        self.say(overlay_events.LinkInSync(number))
        return number

    def part(self, node, *, blame_peer=False):
        (number,) = (number for number, peer in self.links.items() if peer == node)
        del self.links[number]
        self.say(overlay_events.LinkClosed(number, blame_peer))

    def has_room(self, node, *, bridges=False, candidate=None):
        return self.overlay.has_room(node, self.now, bridges=bridges, candidate=candidate)

    def run(self, seconds):
        end = self.now + seconds
        while (deadline := self.overlay.deadline()) <= end:
            self.now = max(self.now, deadline)
            self.say(overlay_events.Tick())
        self.now = end

    @property
    def dialled(self):
        return [candidate for _, candidate in self.dials]


def settled(count):
    """Return a device that has discovered `count` peers and finished starting up."""
    device = OverlayDriver()
    device.found(*map(name, range(count)))
    device.run(2 * SETTLE_S)
    return device


def with_inbound(count):
    """Return a device that discovered twenty peers, of which `count` have dialled it."""
    device = OverlayDriver()
    device.found(*map(name, range(20)))
    for number in range(count):
        device.link(name(number))
    return device


# -- Capacity ------------------------------------------------------------------------------------------------------


def test_device_dials_up_to_its_target():
    device = settled(50)
    assert len(device.dials) == len(device.links) == LINKS_WANTED
    assert sorted(settled(3).links.values()) == [name(0), name(1), name(2)]


def test_inbound_links_count_but_half_must_be_outbound():
    device = with_inbound(LINKS_WANTED)
    device.run(10)
    assert len(device.dials) == LINKS_WANTED // 2


def test_peer_over_capacity_is_refused():
    device = with_inbound(CAPACITY - 1)
    assert device.has_room(name(18))
    device.link(name(18))
    assert not device.has_room(name(19))
    assert device.has_room(name(18)), "a new link replaces the old one"
    assert device.has_room(name(19), bridges=True), "couriers and gateways are exempt"


def test_undiscovered_peer_is_exempt_after_startup():
    device = with_inbound(CAPACITY)
    assert not device.has_room(name(99)), "discovery may be late"
    device.run(SETTLE_S + 1)
    assert device.has_room(name(99)), "assumed to be a static peer"
    device.say(overlay_events.CandidateFound(name(99), "north", is_announced=False))
    assert device.has_room(name(99)), "also once its address is known"


def test_total_links_are_bounded():
    device = OverlayDriver(Overlay(OWN, "north", random.Random(1).uniform, 0.0, discovers=False))
    for number in range(LINKS_MAX):
        assert device.has_room(name(number))
        device.link(name(number))
    assert not device.has_room(name(LINKS_MAX), bridges=True)


def test_late_discovery_drops_the_newest_excess_links():
    device = OverlayDriver()
    device.now = SETTLE_S
    for number in range(CAPACITY + 2):
        device.link(name(number))
    assert not device.drops
    device.found(*map(name, range(CAPACITY + 2)))
    assert [(node, reason) for _, node, reason in device.drops] == [
        (name(CAPACITY), Cause.ENOUGH_LINKS),
        (name(CAPACITY + 1), Cause.ENOUGH_LINKS),
    ]


# -- Timing --------------------------------------------------------------------------------------------------------


def test_lower_node_name_dials_first():
    smaller, larger = OverlayDriver(), OverlayDriver(Overlay("f" * 16, "north", random.Random(1).uniform, 0.0))
    smaller.found(name(1))
    larger.found(name(1))
    smaller.run(TIE_BREAK_S - 0.01)
    larger.run(TIE_BREAK_S - 0.01)
    assert (len(smaller.dials), len(larger.dials)) == (1, 0)
    larger.run(SPREAD_S)
    assert len(larger.dials) == 1


def test_transient_courier_dials_its_own_zone_without_delay():
    courier = OverlayDriver(Overlay("f" * 16, "north", random.Random(1).uniform, 0.0, is_transient=True))
    courier.found(name(1))
    courier.found(name(2), zone="south")
    courier.run(SPREAD_S)
    assert courier.dialled == [name(1)]


def test_lost_link_is_replaced_within_a_fifth_of_a_second():
    device = settled(50)
    lost, before = device.links[1], len(device.dials)
    device.part(lost)
    device.run(SPREAD_S)
    assert len(device.dials) == before + 1
    assert device.dialled[-1] != lost
    assert len(device.links) == LINKS_WANTED


def test_dial_backoff_resets_after_a_stable_link():
    device = OverlayDriver()
    device.refuse = {name(1)}
    device.found(name(1), name(2))
    device.run(1200)
    tries = [at for at, candidate in device.dials if candidate == name(1)]
    pauses = [later - earlier for earlier, later in pairwise(tries)]
    assert len(tries) < 200
    assert pauses[0] < 2
    assert pauses[:5] == sorted(pauses[:5])
    assert max(pauses) <= RETRY_LACKING_S_MAX + SPREAD_S
    assert pauses[-1] > RETRY_LACKING_S_MAX / 2

    device.refuse = set()
    device.run(RETRY_LACKING_S_MAX)
    assert name(1) in device.links.values()
    device.run(STABLE_LINK_S)
    before = len(device.dials)
    device.part(name(1))
    device.run(SPREAD_S)
    assert device.dialled[before:] == [name(1)]


def test_flapping_link_backs_off():
    device = OverlayDriver()
    device.found(name(1), name(2))
    for _ in range(400):
        device.run(0.5)
        if name(1) in device.links.values():
            device.part(name(1))
    tries = [at for at, candidate in device.dials if candidate == name(1)]
    assert len(tries) < 40
    assert tries[-1] - tries[-2] > RETRY_LACKING_S_MAX / 2


def test_peer_that_broke_a_rule_is_not_dialled_for_a_while():
    device = settled(1)
    device.part(name(0), blame_peer=True)
    broke = device.now
    device.run(60)
    assert [at >= broke + REFUSED_PEER_S for at, _ in device.dials[1:]] == [True]


def test_dial_that_hangs_is_not_waited_for():
    device = settled(50)
    device.silent = {name(number) for number in range(50)}
    device.part(device.links[1])
    device.run(SLOW_DIAL_S - 0.01)
    assert len(device.dials) == LINKS_WANTED + 1
    device.silent = set()
    device.run(SLOW_DIAL_S)
    assert len(device.links) == LINKS_WANTED


def test_dials_that_hang_do_not_pile_up():
    gateway = OverlayDriver(Overlay(OWN, "north", random.Random(1).uniform, 0.0, bridges=True))
    gateway.silent = set(map(name, range(100)))
    for number in range(100):
        gateway.found(name(number), zone=f"zone {number}")
    gateway.run(300)
    assert len(gateway.dials) == DIALS_MAX


@pytest.mark.full
def test_names_beyond_the_bound_are_not_followed():
    device = OverlayDriver()
    device.refuse = {name(number) for number in range(DISCOVERED_NAMES_MAX + 10)}
    device.found(*map(name, range(DISCOVERED_NAMES_MAX + 10)))
    device.run(3600)
    assert set(device.dialled) == set(map(name, range(DISCOVERED_NAMES_MAX)))


# -- Peer selection ------------------------------------------------------------------------------------------------


def test_only_gateways_dial_other_zones():
    reader = OverlayDriver()
    gateway = OverlayDriver(Overlay(OWN, "north", random.Random(1).uniform, 0.0, bridges=True))
    for device in (reader, gateway):
        for number, zone in enumerate(("south", "east") * 5):
            device.found(name(number), zone=zone)
        device.run(30)
    assert not reader.dials
    zones = [gateway.zones[node] for node in gateway.links.values()]
    assert sorted(zones) == ["east"] * LINKS_ACROSS_WANTED + ["south"] * LINKS_ACROSS_WANTED


def test_lost_candidate_keeps_its_link_but_is_not_redialled():
    device = settled(2)
    device.say(overlay_events.CandidateLost(name(1)))
    assert name(1) in device.links.values()
    before = len(device.dials)
    device.part(name(1))
    device.run(300)
    assert name(1) not in device.dialled[before:]


def test_static_peer_is_dialled_whenever_disconnected():
    device = OverlayDriver(Overlay(OWN, "north", random.Random(1).uniform, 0.0, static_peers=("10.0.0.9:7000",)))
    device.nodes["10.0.0.9:7000"] = name(7)
    device.found(*map(name, range(20)))
    device.run(ROTATE_S * 5)
    assert device.dialled.count("10.0.0.9:7000") == 1
    assert name(7) in device.links.values()
    assert name(7) not in {node for _, node, _ in device.drops}

    device.part(name(7))
    device.run(1)
    assert name(7) in device.links.values()


def test_connected_static_peer_is_not_redialled():
    device = OverlayDriver(Overlay(OWN, "north", random.Random(1).uniform, 0.0, static_peers=("10.0.0.9:7000",)))
    device.silent = {"10.0.0.9:7000"}
    device.say(overlay_events.Tick())
    device.link(name(7))
    device.say(overlay_events.DialFailed("10.0.0.9:7000", name(7)))
    device.run(300)
    assert device.dialled == ["10.0.0.9:7000"]


# -- Rotation ------------------------------------------------------------------------------------------------------


def test_rotation_connects_before_it_disconnects():
    device = settled(50)
    first = set(device.links.values())
    device.run(ROTATE_S * 1.5)
    (at, dropped, reason) = device.drops[0]
    assert reason == Cause.ROTATED
    assert dropped in first
    newest_at, newest = device.dials[LINKS_WANTED]
    assert newest_at <= at
    assert newest not in first
    assert len(device.links) == LINKS_WANTED


def test_failed_rotation_closes_nothing():
    device = settled(50)
    before = set(device.links.values())
    device.refuse = {name(number) for number in range(50)} - before
    device.run(ROTATE_S * 5)
    assert len(device.dials) > LINKS_WANTED
    assert set(device.links.values()) == before


@pytest.mark.parametrize("in_step", [False, True])
def test_link_that_is_not_in_sync_yet_is_not_dropped(in_step):
    device = settled(0)
    device.silent = {name(number) for number in range(50)}
    device.found(*device.silent)
    device.run(0.95)
    assert len(device.dials) == LINKS_WANTED
    for number, candidate in enumerate(device.dialled, 100):
        device.links[number] = candidate
        device.say(overlay_events.LinkOpened(number, candidate, False, candidate))
        device.say(overlay_events.LinkReady(number, "north"))
        if in_step:
            device.say(overlay_events.LinkInSync(number))
    device.silent = set()
    device.run(ROTATE_S * 3)
    assert bool(device.drops) is in_step


def test_only_outbound_surplus_links_are_dropped():
    device = settled(50)
    inbound = [name(number) for number in range(50) if name(number) not in device.links.values()][:2]
    for node in inbound:
        device.link(node)
    device.run(ROTATE_S * 1.5)
    assert len(device.links) == LINKS_WANTED + 1
    assert device.drops[0][2] == Cause.ENOUGH_LINKS
    device.run(ROTATE_S * 10)
    assert set(inbound) <= set(device.links.values()), "inbound links stay"
    assert len(device.links) >= LINKS_WANTED


def test_rotation_gives_nothing_up_where_a_link_was_lost_meanwhile():
    device = settled(50)
    device.silent = {name(number) for number in range(50)}
    while len(device.dials) == LINKS_WANTED:
        device.run(1)
    newcomer = device.dialled[-1]
    device.part(device.links[1])
    device.link(newcomer, newcomer)
    assert len(device.links) == LINKS_WANTED
    assert not device.drops


def test_minimum_of_outbound_links_is_kept():
    device = with_inbound(LINKS_WANTED)
    device.run(ROTATE_S * 10)
    outbound = set(device.dialled) & set(device.links.values())
    assert len(outbound) == LINKS_WANTED // 2
