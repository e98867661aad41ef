"""The I/O driver of the peer selection policy in :mod:`mesh.replication.overlay`.

The policy deals in candidate names. This module looks them up in the address book, dials them and runs the timer.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import trio

from mesh.replication.address_book import AddressBook, Effect, Share
from mesh.replication.close_reasons import Cause
from mesh.replication.contacts import Address, Contact
from mesh.replication.messages import encode_message
from mesh.replication.overlay import Overlay
from mesh.replication.overlay_events import Dial, DialFailed, Drop, Event, Tick
from mesh.shell.net.routes import without_scope

if TYPE_CHECKING:
    from mesh.shell.net.discovery_events import PeerFound


@dataclass(frozen=True, slots=True)
class DialResult:
    """The result of one dial: whether it became a link (now ended), and which node responded, if any."""

    linked: bool
    node: str | None = None
    is_misdirected: bool = False
    """True if a device other than the expected one responded, of this venue or another."""


@dataclass(slots=True)
class PeerManager:
    """The driver for one stay in a zone."""

    overlay: Overlay
    dial: Callable[[str, Address], Awaitable[DialResult]]
    """Dials a candidate at one address, and returns when the resulting link ends."""
    drop: Callable[[int, Cause], None]
    """Closes a link, given its number and a cause."""
    addresses: dict[str, Sequence[Address]]
    """The static peers' addresses, by candidate name."""
    nursery: trio.Nursery
    book: AddressBook
    resolve: Callable[[Address], list[Address]]
    """See :meth:`AddressBook.addresses`."""
    send: Callable[[int, bytes], None]
    save: Callable[[tuple[Contact, ...], tuple[Contact, ...]], None]
    """Receives the confirmed contacts and the hints."""
    _nodes: dict[str, str] = field(default_factory=dict)
    """mDNS service name -> node name."""
    _changed: trio.Event = field(default_factory=trio.Event)

    async def run(self) -> None:
        """Tick the policy at its deadlines until cancelled."""
        while True:
            self.handle(Tick())
            await trio.lowlevel.checkpoint()
            while trio.current_time() < (deadline := self.overlay.deadline()):
                self._changed = trio.Event()
                with trio.move_on_at(deadline):
                    await self._changed.wait()

    def handle(self, event: Event) -> None:
        """Pass an event to the policy and apply its effects."""
        for effect in self.overlay.handle(event, trio.current_time()):
            match effect:
                case Dial(candidate):
                    self.nursery.start_soon(self._dial, candidate)
                case Drop(link, cause):
                    self.drop(link, cause)
        self._changed.set()

    def apply(self, effects: Sequence[Effect]) -> None:
        """Carry out the effects of a call to the address book."""
        for effect in effects:
            if isinstance(effect, Share):
                self.send(effect.link, encode_message(effect.message))
            else:
                self.handle(effect)
        self.save(self.book.confirmed(), self.book.hints())

    def on_discovered(self, peer: PeerFound) -> None:
        self._nodes[peer.name] = peer.node
        addresses = tuple((address, peer.port) for address in peer.addresses)
        self.apply(self.book.on_discovered(Contact(peer.node, peer.zone, addresses, peer.is_gateway)))

    def on_lost(self, name: str) -> None:
        """Forget an announcement. An existing link stays open."""
        node = self._nodes.pop(name, None)
        if node is not None:
            self.apply(self.book.on_lost(node))

    async def _dial(self, candidate: str) -> None:
        node = None
        for address in self.addresses.get(candidate) or self.book.addresses(candidate, self.resolve):
            result = await self.dial(candidate, address)
            if result.linked:
                return
            if result.is_misdirected:
                self.apply(self.book.on_wrong_address(candidate, (without_scope(address[0]), address[1]), result.node))
            node = result.node or node
            if node == candidate:
                break  # The device answered; its other addresses would give the same result.
        self.handle(DialFailed(candidate, node))


def static_candidates(peers: Sequence[Address]) -> Mapping[str, Sequence[Address]]:
    """Turn configured peer addresses into candidates named `host:port`."""
    return {f"{host}:{port}": [(host, port)] for host, port in peers}
