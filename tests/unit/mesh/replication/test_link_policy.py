"""Admission of connections, the tie-break between crossing dials, and the choice of overlay."""

from itertools import count, permutations, product

import pytest

from mesh.core.kinds import Role
from mesh.limits import CROSSING_S, LINKS_MAX, REFUSED_PEER_S
from mesh.replication.close_reasons import Cause
from mesh.replication.link_policy import Admitted, Connection, LinkPolicy, Refused, create_overlay
from mesh.replication.node import Node
from mesh.replication.overlay import LINKS_WANTED
from mesh.replication.overlay_events import Drop, LinkClosed
from mesh.testing.virtual.authority import VenueAuthority

AUTHORITY = VenueAuthority("link policy")
SMALLER, LARGER, *BARS = (AUTHORITY.device(f"bar {n}", Role.READER).certificate for n in range(LINKS_MAX + 3))
GATEWAY = AUTHORITY.device("gateway", Role.GATEWAY).certificate
COURIER = AUTHORITY.device("courier", Role.COURIER).certificate
CAPACITY = 2 * LINKS_WANTED


def overlay_of(own, *, zone_bound=False):
    node = Node(own, AUTHORITY.root, "north")
    node.zone_bound = zone_bound
    return create_overlay(own, node, lambda low, high: low, 0.0)


class End:
    """A device just after startup, when every peer counts against its capacity."""

    def __init__(self, own, peers=()):
        self.revoked, self.drops, self._numbers = set(), [], count(1)
        self.policy, self.overlay = LinkPolicy(own, self.revoked), overlay_of(own)
        for peer in peers:
            assert isinstance(self.connect(peer), Admitted)

    def connect(self, peer, *, dialled=False, instance=b"first", now=0.0):
        connection = Connection(peer, instance, peer.node if dialled else None)
        decision = self.policy.admit(next(self._numbers), connection, self.overlay, now)
        if isinstance(decision, Admitted):
            self.drops += self.overlay.handle(decision.opened, now)
        return decision


@pytest.mark.parametrize("orders", list(product(permutations([SMALLER, LARGER]), repeat=2)))
def test_both_ends_of_crossing_dials_keep_the_same_link_in_any_order(orders):
    for (own, peer), diallers in zip(permutations([SMALLER, LARGER]), orders, strict=True):
        end = End(own)
        first, second = (end.connect(peer, dialled=dialler is own) for dialler in diallers)
        if diallers[0] is SMALLER:
            assert second == Refused(Cause.NEWER_LINK)
        else:
            assert second.replaces == Drop(first.opened.link, Cause.NEWER_LINK)
        assert diallers[end.policy.link_to(peer) - 1] is SMALLER


@pytest.mark.parametrize(
    ("second", "reason"),
    [
        ({"now": CROSSING_S}, Cause.NEWER_LINK),
        ({"dialled": True}, Cause.NEWER_LINK),
        ({"instance": b"restarted"}, Cause.OTHER_INSTANCE),
    ],
)
def test_newer_link_wins_unless_the_dials_crossed(second, reason):
    end = End(SMALLER)
    end.connect(LARGER, dialled=True)
    assert end.connect(LARGER, **second).replaces == Drop(1, reason)


def test_closing_link_does_not_win_a_tie_break():
    end = End(SMALLER)
    end.connect(LARGER, dialled=True)
    end.policy.on_closing(1, 0.0)
    assert end.connect(LARGER).replaces is None


def test_own_certificate_is_refused_silently():
    assert End(SMALLER).connect(SMALLER) == Refused()


def test_blamed_peer_is_banned_for_a_while():
    end = End(SMALLER, [LARGER])
    end.policy.on_closing(1, 0.0, blame_peer=True)
    assert end.policy.on_closed(1, Cause.OTHER, 0.0) == LinkClosed(1, blame_peer=True)
    assert end.connect(LARGER, now=REFUSED_PEER_S - 0.1) == Refused()
    assert isinstance(end.connect(LARGER, now=REFUSED_PEER_S), Admitted)


def test_full_device_refuses_bars_but_admits_bridges():
    end = End(SMALLER, BARS[:CAPACITY])
    assert end.connect(LARGER) == Refused(Cause.ENOUGH_LINKS)
    assert end.connect(COURIER).opened.bridges


def test_full_device_keeps_the_new_link_of_a_restarted_peer():
    """The old link is reported as closed only later. Until then, it must not count against the capacity."""
    end = End(SMALLER, BARS[:CAPACITY])
    assert end.connect(BARS[0], instance=b"restarted").replaces == Drop(1, Cause.OTHER_INSTANCE)
    assert end.drops == []


def test_revoked_peer_is_admitted_despite_a_ban_and_the_capacity():
    end = End(SMALLER, BARS[:CAPACITY])
    end.policy.on_closing(1, 0.0, blame_peer=True)
    end.revoked |= {BARS[0].serial, LARGER.serial}
    assert isinstance(end.connect(BARS[0]), Admitted)
    assert isinstance(end.connect(LARGER), Admitted)


def test_gateway_admits_up_to_the_limit_and_then_asks_peers_to_take_turns():
    gateway, bar = End(GATEWAY, BARS[:LINKS_MAX]), End(SMALLER, [GATEWAY])
    gateway.revoked.add(LARGER.serial)
    assert gateway.connect(SMALLER) == gateway.connect(LARGER) == Refused(Cause.TAKE_TURNS)
    assert bar.policy.on_closed(1, Cause.TAKE_TURNS, 0.0) == LinkClosed(1, wait_turn=True)


def test_device_between_zones_has_no_room():
    assert LinkPolicy(COURIER, ()).admit(1, Connection(SMALLER, None, None), None, 0.0) == Refused(Cause.ENOUGH_LINKS)


@pytest.mark.parametrize(
    ("own", "zone_bound", "expected"),
    [
        (SMALLER, False, (False, False, False)),
        (COURIER, False, (False, True, True)),
        (COURIER, True, (False, False, True)),
        (GATEWAY, False, (True, True, False)),
        (GATEWAY, True, (True, False, False)),
    ],
)
def test_overlay_follows_from_the_roles(own, zone_bound, expected):
    overlay = overlay_of(own, zone_bound=zone_bound)
    assert (overlay.is_gateway, overlay.bridges, overlay.is_transient) == expected
