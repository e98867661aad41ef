"""The merging, sharing and bounds of peer addresses."""

from copy import replace

import pytest

from mesh.limits import CONFIRMED_CONTACTS_MAX, DISCOVERED_NAMES_MAX, SHARED_CONTACTS_MAX, SHARING_PEERS_MAX
from mesh.replication.address_book import AddressBook, Route, Share
from mesh.replication.contacts import Contact
from mesh.replication.messages import decode_message, encode_message
from mesh.replication.overlay_events import CandidateFound, CandidateLost

PORT = 7420


def contact(number, host=None, zone="north"):
    return Contact(f"{number:016x}", zone, ((host or f"10.0.{number // 256}.{number % 256}", PORT),))


OWN, A, B, C = map(contact, range(4))


def link(book, peer, *, port=None):
    """Link to a peer, under the number of its name."""
    number, route = int(peer.node, 16), Route(peer.addresses[0][0], port, OWN.addresses)
    effects = book.on_ready(number, peer.node, route)
    return effects + book.on_contacts(number, [peer])


def sent(effects, number):
    frames = [encode_message(one.message) for one in effects if isinstance(one, Share) and one.link == number]
    return [one for frame in frames for one in decode_message(frame[4:]).contacts]


def candidates(effects):
    nodes = set()
    for effect in effects:
        if isinstance(effect, CandidateFound):
            nodes.add(effect.node)
        elif isinstance(effect, CandidateLost):
            nodes.remove(effect.node)
    return nodes


def test_earlier_and_later_peers_learn_of_each_other():
    book = AddressBook(OWN)
    effects = link(book, A) + link(book, B)
    assert (sent(effects, 1), sent(effects, 2)) == ([OWN, B], [OWN, A])


def test_linked_peer_survives_a_restart():
    book, restarted = AddressBook(OWN), AddressBook(OWN)
    link(book, A)
    assert candidates(restarted.restore([*book.confirmed(), OWN])) == {A.node}
    assert restarted.addresses(A.node) == [*A.addresses]


def test_shared_contact_survives_a_restart_but_is_not_passed_on():
    book, restarted = AddressBook(OWN), AddressBook(OWN)
    link(book, A)
    book.on_contacts(1, [C])
    assert candidates(restarted.restore_hints(book.hints())) == {C.node}
    assert (restarted.hints(), sent(link(restarted, B), 2)) == ((C,), [OWN])


def test_linked_and_shared_peers_outlive_their_announcements():
    book = AddressBook(OWN)
    effects = [effect for peer in (A, B, C) for effect in book.on_discovered(peer)]
    effects += link(book, A) + book.on_contacts(1, [B])
    effects += [effect for peer in (A, B, C) for effect in book.on_lost(peer.node)]
    assert candidates(effects) == {A.node, B.node}


def test_contacts_are_confirmed_and_passed_on_only_after_a_link():
    book = AddressBook(OWN)
    link(book, A)
    book.on_contacts(1, [contact(8)])
    book.on_discovered(contact(9))
    assert book.confirmed() == (A,)
    assert sent(link(book, B), 2) == [OWN, A]


def test_book_without_discovery_shares_but_offers_nothing():
    book = AddressBook(OWN, discovers=False)
    effects = book.restore([C]) + link(book, A, port=PORT) + book.on_contacts(1, [contact(8)]) + link(book, B)
    assert not candidates(effects)
    assert (sent(effects, 1), sent(effects, 2)) == ([C, B], [OWN, A, C])


def test_transient_device_does_not_introduce_itself():
    assert sent(link(AddressBook(OWN, is_transient=True), A), 1) == []


def test_loopback_addresses_stay_on_their_machine():
    book = AddressBook(OWN)
    local = replace(A, addresses=(("127.0.0.1", PORT), *A.addresses))
    link(book, local)
    assert sent(link(book, B), 2) == [OWN, A]
    assert local in sent(link(book, contact(3, "127.0.0.1")), 3)
    assert book.on_contacts(2, [contact(8, "127.0.0.1"), contact(9, "::1")]) == []


def test_link_outranks_a_stale_announcement_until_the_next_one():
    book, moved = AddressBook(OWN), contact(1, "10.1.0.1", "south")
    book.on_discovered(A)
    link(book, B)
    effects = link(book, moved)
    assert [effect.zone for effect in effects if isinstance(effect, CandidateFound)] == ["south"]
    assert sent(effects, 2) == [moved]
    assert book.addresses(A.node) == [*moved.addresses, *A.addresses]
    assert [effect.zone for effect in book.on_discovered(A)] == ["north"]


def test_only_a_new_address_or_an_announcement_ends_the_backoff():
    book = AddressBook(OWN)
    link(book, A)
    assert book.on_discovered(B) == book.on_discovered(B) != []
    assert book.on_contacts(1, [B]) == []
    assert [effect.zone for effect in book.on_contacts(1, [contact(2, "10.1.0.2", "south")])] == ["north"]
    assert book.addresses(B.node) == [*B.addresses, ("10.1.0.2", PORT)]


def test_peer_introduces_itself_once_per_link():
    book = AddressBook(OWN)
    link(book, A)
    assert book.on_contacts(1, [contact(1, "10.1.0.1")]) == []


def test_swapped_addresses_are_both_recovered():
    book = AddressBook(OWN)
    effects = book.restore([A, B])
    effects += book.on_wrong_address(A.node, A.addresses[0], B.node)
    assert book.addresses(B.node) == [*A.addresses]
    assert book.addresses(A.node) == [*B.addresses]
    assert candidates(effects) == {A.node, B.node}


@pytest.mark.parametrize("responder", [None, OWN.node])
def test_address_of_a_stranger_or_of_this_device_is_forgotten(responder):
    book = AddressBook(OWN)
    assert not candidates(book.restore([A]) + book.on_wrong_address(A.node, A.addresses[0], responder))


def test_revoked_peer_is_forgotten_with_what_it_shared():
    book = AddressBook(OWN)
    effects = link(book, A) + link(book, B) + book.on_contacts(1, [C]) + book.on_contacts(2, [A])
    effects += book.on_revoked(A.node) + book.on_contacts(2, [A])
    assert (candidates(effects), book.confirmed()) == ({B.node}, (B,))


def test_flood_from_one_peer_displaces_only_its_own_contacts():
    book = AddressBook(OWN)
    effects = link(book, A) + link(book, B) + book.on_contacts(2, [C])
    for number in range(100, 1200):
        effects += book.on_contacts(1, [contact(number)])
    assert {A.node, B.node, C.node} <= candidates(effects)
    assert len(candidates(effects)) == 3 + SHARED_CONTACTS_MAX


def test_full_book_leaves_room_for_discovery_and_shares_every_zone():
    book, remote = AddressBook(OWN), contact(600, zone="south")
    effects = book.restore([*map(contact, range(100, 400)), remote, *map(contact, range(400, 500))])
    for number in range(1, 2 * SHARING_PEERS_MAX):
        effects += link(book, contact(number))
        effects += book.on_contacts(number, [contact(1000 * number + one) for one in range(SHARED_CONTACTS_MAX)])
        book.on_closed(number)
    bound = CONFIRMED_CONTACTS_MAX + SHARING_PEERS_MAX * SHARED_CONTACTS_MAX
    assert len(candidates(effects)) == bound < DISCOVERED_NAMES_MAX
    assert remote in sent(effects, 1)
