"""A virtual-time network of overlays, for testing the graph that they form.

Discovery reaches each device after a random delay. A dial takes milliseconds, or times out if the peer is unreachable.
A device without power is detected only by the idle timeout. The production `LinkPolicy` admits the links.
"""

import heapq
import random
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.limits import DIAL_S_MAX
from mesh.replication import overlay_events
from mesh.replication.close_reasons import Cause
from mesh.replication.link_policy import Admitted, Connection, LinkPolicy
from mesh.replication.overlay import LINKS_WANTED, Overlay
from mesh.replication.overlay_polling import PollingOverlay

HEARD_S: Final = (0.1, 1.3)
HANDSHAKE_S: Final = (0.005, 0.03)
HELLO_S: Final = 0.005
IN_STEP_S: Final = 0.5
SILENCE_S: Final = 5.0
TRADE_S: Final = 0.4


@dataclass
class Node:
    """A device's overlay and its open links."""

    name: str
    zone: str
    overlay: Overlay
    bridges: bool
    certificate: DeviceCertificate
    policy: LinkPolicy
    on: bool = True
    links: dict[int, str] = field(default_factory=dict)
    dialled: list[tuple[float, str]] = field(default_factory=list)
    dropped: list[float] = field(default_factory=list)
    most: int = 0
    wakes_at: float | None = None


def zones_apart(one: Node, other: Node) -> bool:
    """The default partition: only bridges reach other zones."""
    return one.zone != other.zone and not (one.bridges or other.bridges)


class Overlays:
    """The simulated network."""

    def __init__(self, seed: int, *, wanted: int = LINKS_WANTED) -> None:
        self.chance = random.Random(seed)
        self.now = 0.0
        self.nodes: dict[str, Node] = {}
        self.apart: Callable[[Node, Node], bool] = zones_apart
        self._wanted = wanted
        self._due: list[tuple[float, int, Callable[[], None]]] = []
        self._asked = 0
        self._numbers = 0

    # -- Devices ---------------------------------------------------------------------------------------------------

    def add(self, zone: str = "north", *, bridges: bool = False, kept: tuple[str, ...] = ()) -> Node:
        roles, key = frozenset({Role.COURIER if bridges else Role.READER}), self.chance.randbytes(8)
        certificate = DeviceCertificate(b"", len(self.nodes), "", roles, key, key)
        name = certificate.node
        jitter = random.Random(name).uniform
        overlay = Overlay(name, zone, jitter, self.now, bridges, kept, self._wanted)
        node = self.nodes[name] = Node(name, zone, overlay, bridges, certificate, LinkPolicy(certificate, ()))
        self.feed(node, overlay_events.Tick())
        return node

    def add_device(self, zone, *, is_gateway=False, kept=()) -> Node:
        """Add a device with the whole link policy. Call `trade` to let it hear of the others' entries."""
        node = self.add(zone, bridges=is_gateway)
        arguments = node.name, zone, node.overlay.jitter, self.now, is_gateway, kept
        node.overlay = PollingOverlay(*arguments, is_gateway=is_gateway, heard_at={})
        self.feed(node, overlay_events.Tick())
        return node

    def trade(self, seconds) -> None:
        """Run while every device keeps writing entries, which reach those that it has a path to."""
        for _ in range(round(seconds / TRADE_S)):
            self.run(TRADE_S)
            for part in self.parts():
                for name in part:
                    getattr(self.nodes[name].overlay, "heard_at", {}).update(dict.fromkeys(part, self.now))

    def announce(self, node: Node, to: Iterable[Node] | None = None) -> None:
        """Let other devices discover `node`, each after a random delay."""
        for other in list(self.nodes.values() if to is None else to):
            if other is not node:
                self.after(self.chance.uniform(*HEARD_S), partial(self._discover, other, node))

    def all_together(self, count: int, zone: str = "north") -> list[Node]:
        """Start `count` devices in one zone and let them discover each other."""
        nodes = [self.add(zone) for _ in range(count)]
        for node in nodes:
            self.announce(node, nodes)
        return nodes

    def cut_power(self, node: Node) -> None:
        node.on = False
        for number, peer in list(node.links.items()):
            self.after(SILENCE_S, partial(self._close, self.nodes[peer], number))
        node.links.clear()

    def separate(self, apart: Callable[[Node, Node], bool]) -> None:
        """Partition the network. Links across the partition time out."""
        self.apart = apart
        for node in self.nodes.values():
            for number, peer in list(node.links.items()):
                if apart(node, self.nodes[peer]):
                    self.after(SILENCE_S, partial(self._close, node, number))

    def _discover(self, node: Node, of: Node) -> None:
        if node.on and of.on and not self.apart(node, of):
            self.feed(node, overlay_events.CandidateFound(of.name, of.zone))

    # -- Time ------------------------------------------------------------------------------------------------------

    def after(self, pause_s: float, action: Callable[[], None]) -> None:
        self._asked += 1
        heapq.heappush(self._due, (self.now + pause_s, self._asked, action))

    def run(self, seconds: float) -> None:
        end = self.now + seconds
        while self._due and self._due[0][0] <= end:
            self.now, _, action = heapq.heappop(self._due)
            action()
        self.now = end

    def feed(self, node: Node, event: overlay_events.Event) -> None:
        """Deliver an event and carry out its effects."""
        if not node.on:
            return
        for effect in node.overlay.handle(event, self.now):
            self._carry_out(node, effect)
        deadline = node.overlay.deadline()
        if deadline != node.wakes_at and deadline < float("inf"):
            node.wakes_at = deadline
            self.after(max(0.0, deadline - self.now), lambda: self._wake(node, deadline))

    def _wake(self, node: Node, deadline: float) -> None:
        if node.wakes_at == deadline:
            node.wakes_at = None
            self.feed(node, overlay_events.Tick())

    # -- Links -----------------------------------------------------------------------------------------------------

    def _carry_out(self, node: Node, effect: overlay_events.Effect) -> None:
        match effect:
            case overlay_events.Dial(candidate):
                node.dialled.append((self.now, candidate))
                peer = self.nodes.get(candidate)
                if peer is None or not peer.on or self.apart(node, peer):
                    self.after(DIAL_S_MAX, lambda: self.feed(node, overlay_events.DialFailed(candidate)))
                else:
                    self.after(self.chance.uniform(*HANDSHAKE_S), lambda: self._connect(node, peer, candidate))
            case overlay_events.Drop(number, cause):
                node.dropped.append(self.now)
                self._close(node, number, cause)

    def _connect(self, node: Node, peer: Node, candidate: str) -> None:
        if not (node.on and peer.on):
            self.feed(node, overlay_events.DialFailed(candidate))
            return
        self._numbers += 1
        number = self._numbers
        if not isinstance(self._admit(node, peer, number, candidate), Admitted):
            self.feed(node, overlay_events.DialFailed(candidate, peer.name))
        elif not isinstance(decision := self._admit(peer, node, number, None), Admitted):
            self._close(node, number, decision.cause)
        else:
            for one, other in ((node, peer), (peer, node)):
                one.most = max(one.most, sum(self.nodes[name].zone == one.zone for name in one.links.values()))
                self.after(HELLO_S, partial(self._notify, one, overlay_events.LinkReady(number, other.zone)))
                self.after(IN_STEP_S, partial(self._notify, one, overlay_events.LinkInSync(number)))

    def _admit(self, node: Node, peer: Node, number: int, candidate: str | None):
        decision = node.policy.admit(number, Connection(peer.certificate, None, candidate), node.overlay, self.now)
        if isinstance(decision, Admitted):
            node.links[number] = peer.name
            self.feed(node, decision.opened)
            if decision.replaces is not None:
                self._close(node, decision.replaces.link, decision.replaces.cause)
        return decision

    def _notify(self, node: Node, event: overlay_events.LinkReady | overlay_events.LinkInSync) -> None:
        if event.link in node.links:
            self.feed(node, event)

    def _close(self, node: Node, number: int, cause: Cause | None = None) -> None:
        peer = node.links.pop(number, None)
        if peer is None:
            return
        other = self.nodes[peer]
        if other.links.get(number) == node.name:
            self.after(HELLO_S, lambda: self._close(other, number, cause))
        self.feed(node, node.policy.on_closed(number, cause or Cause.WENT_AWAY, self.now))

    def lose(self, node: Node, of: Node) -> None:
        """Discovery tells a device that another left."""
        self.feed(node, overlay_events.CandidateLost(of.name))

    # -- Results ---------------------------------------------------------------------------------------------------

    @property
    def running(self) -> list[Node]:
        return [node for node in self.nodes.values() if node.on]

    def degrees(self, nodes: Iterable[Node] | None = None) -> list[int]:
        return [len(set(node.links.values())) for node in (self.running if nodes is None else nodes)]

    def parts(self) -> list[set[str]]:
        """Return the connected components of running devices."""
        left, found = {node.name for node in self.running}, []
        while left:
            part, edge = set(), {min(left)}
            while edge:
                part |= edge
                edge = {peer for name in edge for peer in self.nodes[name].links.values()} & left - part
            found.append(part)
            left -= part
        return found
