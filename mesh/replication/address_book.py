"""The address book: where other devices can be dialled, with or without multicast. It performs no I/O.

It merges three sources into the overlay's candidates (docs/spec/addresses.md):

* **Discovered** contacts come from mDNS, and last as long as their records.
* **Confirmed** contacts come from a link to the device itself. They are saved across restarts. Only these are passed
  on to peers, so a stale or invented address never circulates.
* **Shared** contacts are those that a peer has confirmed. Each peer has a bounded list of its own, so it cannot
  displace or overwrite what came from anybody else. A few are saved as *hints*.

A device that does not answer is not forgotten, because it may be switched on again tomorrow.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from itertools import filterfalse, zip_longest

from mesh import limits
from mesh.core.zone import plain_zone
from mesh.replication.contacts import Address, Contact
from mesh.replication.messages import Contacts
from mesh.replication.overlay_events import CandidateFound, CandidateLost
from mesh.values import replace


@dataclass(frozen=True, slots=True)
class Route:
    """What the transport knows about a link."""

    host: str
    """The peer's IP address, without an IPv6 scope."""
    port: int | None
    """The port that was dialled, or None for an inbound link."""
    own: tuple[Address, ...]
    """This device's listening addresses on the link's network."""


@dataclass(frozen=True, slots=True)
class Share:
    """Send a message on a link."""

    link: int
    message: Contacts


type Effect = CandidateFound | CandidateLost | Share


@dataclass(slots=True)
class _Link:
    node: str
    route: Route
    is_introduced: bool = False


class AddressBook:
    """The contacts of the device `own`, whose addresses are ignored. Create it together with an overlay.

    Args:
        discovers: False if discovery is disabled. The book then offers no candidates, but still shares contacts.
        is_transient: True for a device that will soon stop listening, so that peers should not remember it.
    """

    def __init__(self, own: Contact, *, discovers: bool = True, is_transient: bool = False) -> None:
        self._own, self._discovers, self._is_transient = own, discovers, is_transient
        self._discovered: dict[str, Contact] = {}
        self._confirmed: dict[str, Contact] = {}
        self._shared: dict[str, dict[str, Contact]] = {}
        """By the node that shared them. Like `_confirmed`, both levels are ordered oldest first."""
        self._announced_last: set[str] = set()
        """Nodes whose announcement is newer than their last link."""
        self._excluded = {own.node}
        self._offered: dict[str, tuple[CandidateFound, set[Address]]] = {}
        self._links: dict[int, _Link] = {}

    # -- Queries ---------------------------------------------------------------------------------------------------

    def confirmed(self) -> tuple[Contact, ...]:
        """Return the contacts to save and pass to :meth:`restore` after a restart, oldest first."""
        return tuple(self._confirmed.values())

    def is_announced(self, node: str) -> bool:
        return node in self._discovered

    def hints(self) -> tuple[Contact, ...]:
        """Return the newest shared contacts of other devices, to save in case no former peer is running."""
        found: dict[str, Contact] = {}
        for shared in reversed(self._shared.values()):
            for node in filterfalse(self._confirmed.__contains__, reversed(shared)):
                if len(found) == limits.SHARED_CONTACTS_MAX:
                    break
                found.setdefault(node, shared[node])
        return tuple(found.values())

    def addresses(self, node: str, resolve: Callable[[Address], list[Address]] = lambda one: [one]) -> list[Address]:
        """Return the addresses to try, in order. The sources take turns, so that none hides another.

        `resolve` maps a saved or shared address to those that this machine may dial for it.
        """
        sources = [
            contact.addresses
            if contact is self._discovered.get(node)
            else [local for address in contact.addresses for local in resolve(address)]
            for contact in self._contacts(node)
        ]
        return list(dict.fromkeys(_interleave(sources)))[: limits.DIAL_ADDRESSES_MAX]

    # -- Events ----------------------------------------------------------------------------------------------------

    def restore(self, saved: Iterable[Contact]) -> list[Effect]:
        return [effect for contact in saved for effect in self._confirm(contact)]

    def restore_hints(self, hints: Iterable[Contact]) -> list[Effect]:
        return self._offer([node for contact in hints for node in self._add_shared(self._own.node, contact)])

    def on_discovered(self, contact: Contact) -> list[Effect]:
        self._discovered[contact.node] = contact
        self._announced_last.add(contact.node)
        self._offered.pop(contact.node, None)  # Even an unchanged announcement ends the overlay's backoff.
        return self._offer([contact.node])

    def on_lost(self, node: str) -> list[Effect]:
        """Handle an announcement that was withdrawn or has expired."""
        self._discovered.pop(node, None)
        self._announced_last.discard(node)
        return self._offer([node])

    def on_ready(self, link: int, node: str, route: Route) -> list[Effect]:
        """Handle an accepted hello."""
        self._links[link] = _Link(node, route)
        is_public = not self._is_transient and (self._discovers or route.port is None)
        own = [replace(self._own, addresses=route.own[: limits.CONTACT_ADDRESSES_MAX])] if is_public else []
        by_zone: dict[str, list[Contact]] = {}
        for contact in sorted(self.confirmed(), key=lambda contact: contact.is_gateway)[::-1]:
            by_zone.setdefault(contact.zone, []).append(contact)
        return self._share(link, [*own, *_interleave(by_zone.values())])

    def on_contacts(self, link: int, contacts: Iterable[Contact]) -> list[Effect]:
        """Handle a peer's `Contacts` message."""
        if (state := self._links.get(link)) is None:
            return []
        effects: list[Effect] = []
        changed: list[str] = []
        # The best contacts come first, and should be evicted last.
        for contact in reversed(list(_valid_on(state.route, contacts))):
            if contact.node != state.node:
                changed += self._add_shared(state.node, contact)
            elif not state.is_introduced:  # Only once, because each change is sent to all peers.
                state.is_introduced = True
                observed = state.route.host, state.route.port or contact.addresses[0][1]
                effects += self._confirm(replace(contact, addresses=(observed, *contact.addresses)))
        return effects + self._offer(changed)

    def on_closed(self, link: int) -> None:
        self._links.pop(link, None)

    def on_wrong_address(self, node: str, address: Address, responder: str | None) -> list[Effect]:
        """Handle a dial of `node` that `responder` answered instead; None stands for a device of another venue."""
        effects: list[Effect] = []
        if responder is not None and (known := self._contacts(responder) or self._contacts(node)):
            # Addresses are often swapped, so the responder's previous ones become a guess for `node`.
            if (old := self._confirmed.get(responder)) and address not in old.addresses and self._contacts(node):
                guess = replace(self._contacts(node)[0], addresses=old.addresses)
                effects += self._offer(self._add_shared(self._own.node, guess))
            effects += self._confirm(replace(known[0], node=responder, addresses=(address,)))
        for source in (self._confirmed, *self._shared.values()):
            if node in source:
                if others := tuple(other for other in source[node].addresses if other != address):
                    source[node] = replace(source[node], addresses=others)
                else:
                    del source[node]
        return effects + self._offer([node])

    def on_revoked(self, node: str) -> list[Effect]:
        """Forget a revoked device and the contacts that it shared."""
        self._excluded.add(node)
        for source in (self._confirmed, *self._shared.values()):
            source.pop(node, None)
        return self._offer([node, *self._shared.pop(node, ())])

    # -- Rules -----------------------------------------------------------------------------------------------------

    def _contacts(self, node: str) -> list[Contact]:
        """Return what each source says about a node: first-hand before shared, and then newest first."""
        first_hand = [self._confirmed, self._discovered]
        if node in self._announced_last:
            first_hand.reverse()
        return [source[node] for source in (*first_hand, *reversed(self._shared.values())) if node in source]

    def _confirm(self, contact: Contact) -> list[Effect]:
        if contact.node in self._excluded:
            return []
        addresses = tuple(dict.fromkeys(contact.addresses))[: limits.CONTACT_ADDRESSES_MAX]
        old = self._confirmed.get(contact.node)
        if old is not None and set(old.addresses) == set(addresses):
            addresses = old.addresses  # Another order is not worth a message or a write.
        contact = replace(contact, zone=plain_zone(contact.zone), addresses=addresses)
        evicted = _insert(self._confirmed, contact.node, contact, limits.CONFIRMED_CONTACTS_MAX)
        self._announced_last.discard(contact.node)
        shares = [share for link in self._links for share in self._share(link, [contact])] if contact != old else []
        return self._offer([*evicted, contact.node]) + shares

    def _add_shared(self, sharer: str, contact: Contact) -> list[str]:
        """Add a contact to a peer's list, and return the nodes that this affects."""
        if contact.node in self._excluded:
            return []
        shared = self._shared.get(sharer, {})
        evicted = _insert(shared, contact.node, contact, limits.SHARED_CONTACTS_MAX)
        for oldest in _insert(self._shared, sharer, shared, limits.SHARING_PEERS_MAX).values():
            evicted |= oldest
        return [*evicted, contact.node]

    def _share(self, link: int, contacts: Iterable[Contact]) -> list[Effect]:
        state = self._links[link]
        useful = tuple(contact for contact in _valid_on(state.route, contacts) if contact.node != state.node)
        return [Share(link, Contacts(useful[: limits.SHARED_CONTACTS_MAX]))] if useful else []

    def _offer(self, nodes: Iterable[str]) -> list[Effect]:
        """Return the overlay's events for nodes that may have changed. A repeated address must not end a backoff."""
        effects: list[Effect] = []
        for node in nodes if self._discovers else ():
            previous, tried = self._offered.pop(node, (None, set()))
            if contacts := self._contacts(node):
                best, addresses = contacts[0], {address for contact in contacts for address in contact.addresses}
                found = CandidateFound(node, plain_zone(best.zone), best.is_gateway, self.is_announced(node))
                self._offered[node] = found, addresses
                if found != previous or not addresses <= tried:
                    effects.append(found)
            elif previous is not None:
                effects.append(CandidateLost(node))
        return effects


def _valid_on(route: Route, contacts: Iterable[Contact]) -> Iterator[Contact]:
    """Leave out loopback addresses, unless both ends of the link are on one machine."""
    is_local = _is_loopback(route.host)
    for contact in contacts:
        if addresses := tuple(address for address in contact.addresses if is_local or not _is_loopback(address[0])):
            yield replace(contact, addresses=addresses)


def _is_loopback(host: str) -> bool:
    return host.startswith("127.") or host == "::1"


def _insert[Item](cache: dict[str, Item], key: str, item: Item, size_max: int) -> dict[str, Item]:
    """Make `item` the newest of a least-recently-used cache, and return what that evicts."""
    cache.pop(key, None)
    cache[key] = item
    return {oldest: cache.pop(oldest) for oldest in list(cache)[:-size_max]}


def _interleave[Item](sequences: Iterable[Iterable[Item]]) -> Iterator[Item]:
    return (item for row in zip_longest(*sequences) for item in row if item is not None)
