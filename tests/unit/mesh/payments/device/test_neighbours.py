"""A device's record of lost peers, and its estimate of its own clock's skew."""

import pytest

from mesh.core.kinds import Role
from mesh.payments.device.neighbours import RELEASE_MS, Neighbours
from mesh.payments.entries.heartbeat import ContactType, Heartbeat, PastContact, decode_heartbeat
from mesh.payments.entries.wristband_record import key_id
from tests.support.factory import Venue

VENUE = Venue()
OWN, *PEERS = (VENUE.device(f"bar {number}", Role.READER).certificate for number in range(5))
NOW_S = RELEASE_MS // 1000 + 10**6


def having_heard(own_s, peers_s):
    neighbours = Neighbours(OWN)
    for peer, time_s in zip(PEERS, peers_s, strict=False):
        neighbours.on_in_sync(peer)
        neighbours.on_entry(peer.serial, 1000 * time_s, 1000 * own_s, 0)
    return neighbours


@pytest.mark.parametrize(
    ("own_s", "peers_s", "skew_s"),
    [
        (NOW_S, [], 0),
        (NOW_S, [NOW_S - 1], 0),
        (NOW_S + 7200, [NOW_S, NOW_S], 7200),
        (NOW_S, [NOW_S - 7200, NOW_S, NOW_S + 7200], 0),
        (50, [NOW_S], 50 - NOW_S),
        (NOW_S, [50, 60, 70], 0),
        (50, [20, 10], 30),
    ],
)
def test_skew_is_the_distance_from_the_median_of_the_plausible_clocks(own_s, peers_s, skew_s):
    assert having_heard(own_s, peers_s).skew_s(1000 * (own_s + 9), 9) == skew_s


def test_setting_the_clock_discards_the_readings():
    assert having_heard(50, [NOW_S]).skew_s(1000 * NOW_S, 1) == 0


def test_backlog_is_no_clock_reading():
    neighbours = Neighbours(OWN)
    neighbours.on_entry(PEERS[0].serial, 1000 * (NOW_S - 600), 1000 * NOW_S, 0)
    assert neighbours.skew_s(1000 * NOW_S, 0) == 0


def test_only_a_broken_link_to_a_stationary_peer_is_a_loss():
    neighbours, peer = Neighbours(OWN), key_id(PEERS[0].log_key)
    for role in (Role.COURIER, Role.MANAGER):
        neighbours.on_link_ended(VENUE.device(role.value, role).certificate, 1, has_failed=True)
    neighbours.on_link_ended(PEERS[1], 1, has_failed=False)
    assert not neighbours.has_lost(())
    neighbours.on_link_ended(PEERS[0], 2, has_failed=True)
    assert (neighbours.has_lost(()), neighbours.has_lost({peer})) == (True, False)
    assert PastContact(ContactType.LOST, peer, 3) in neighbours.take_contacts((), 5)
    assert neighbours.take_contacts((), 6) == ()


def test_many_phones_cannot_displace_a_lost_peer():
    neighbours = Neighbours(OWN)
    neighbours.on_link_ended(PEERS[0], 0, has_failed=True)
    for number in range(1000):
        neighbours.on_phone(number.to_bytes(8), 1)
    heartbeat = decode_heartbeat(Heartbeat(10, "north", contacts=neighbours.take_contacts((), 2)).encode())
    assert [contact.type for contact in heartbeat.contacts] == [ContactType.LOST, *[ContactType.PHONE] * 4]
