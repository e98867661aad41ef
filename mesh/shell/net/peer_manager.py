"""The I/O driver of the peer selection policy in :mod:`mesh.replication.overlay`.

The policy deals in candidate names. This module maps them to addresses, dials them and runs the policy's timer.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TypeAlias

import trio

from mesh.replication.overlay import Overlay
from mesh.replication.overlay_events import CandidateFound, CandidateLost, Dial, DialFailed, Drop, Event, Tick
from mesh.shell.net.discovery import PeerFound

Address: TypeAlias = tuple[str, int]
"""Host and port."""


@dataclass(frozen=True, slots=True)
class DialResult:
    """The result of one dial: whether it became a link (now ended), and which node responded, if any."""

    linked: bool
    node: str | None = None


@dataclass(slots=True)
class PeerManager:
    """The driver for one stay in a zone."""

    overlay: Overlay
    dial: Callable[[str, Address], Awaitable[DialResult]]
    """Dials a candidate at one address, and returns when the resulting link ends."""
    drop: Callable[[int, str], None]
    """Closes a link, given its number and a reason."""
    addresses: dict[str, Sequence[Address]]
    """Candidate name -> its addresses."""
    nursery: trio.Nursery
    _nodes: dict[str, str] = field(default_factory=dict)
    """mDNS service name -> node name."""
    _changed: trio.Event = field(default_factory=trio.Event)

    async def run(self) -> None:
        """Tick the policy at its deadlines until cancelled."""
        while True:
            self.handle(Tick())
            await self._wait_for_deadline()

    async def _wait_for_deadline(self) -> None:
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
                case Drop(link, reason):
                    self.drop(link, reason)
        self._changed.set()

    def on_discovered(self, peer: PeerFound) -> None:
        self._nodes[peer.name] = peer.node
        self.addresses[peer.node] = [(address, peer.port) for address in peer.addresses]
        self.handle(CandidateFound(peer.node, peer.zone, peer.is_gateway))

    def on_lost(self, name: str) -> None:
        """Forget a peer that is no longer announced. An existing link stays open."""
        node = self._nodes.pop(name, None)
        if node is not None:
            del self.addresses[node]
            self.handle(CandidateLost(node))

    async def _dial(self, candidate: str) -> None:
        node = None
        for address in self.addresses.get(candidate, ()):
            result = await self.dial(candidate, address)
            if result.linked:
                return
            node = result.node or node
            if node == candidate:
                break  # The device answered; its other addresses would give the same result.
        self.handle(DialFailed(candidate, node))


def static_candidates(peers: Sequence[Address]) -> Mapping[str, Sequence[Address]]:
    """Turn configured peer addresses into candidates named `host:port`."""
    return {f"{host}:{port}": [(host, port)] for host, port in peers}
