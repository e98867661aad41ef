"""Attributes failed connections to peers, and withdraws an error once any route reaches its peer."""

from dataclasses import dataclass, field
from typing import Protocol

from mesh.replication.node import Node


class ErrorLog(Protocol):
    def report(self, source: str, text: str, *, expires: bool = False) -> None: ...
    def clear(self, source: str) -> None: ...


@dataclass(slots=True)
class ConnectionErrors:
    """A `peer` is a node name or a configured address. Errors expire, because it may never be dialled again."""

    log: ErrorLog | None
    own: Node
    responders: dict[str, str] = field(default_factory=dict)
    """The node that last answered at each configured address."""

    def report(self, peer: str, text: str) -> None:
        node = self.responders.get(peer, peer)
        if self.log is not None and all(linked.node != node for linked in self.own.links.values()):
            self.log.report(self._sources(peer)[0], text, expires=True)

    def clear(self, node: str) -> None:
        if self.log is not None:
            for source in self._sources(node):
                self.log.clear(source)

    def _sources(self, peer: str) -> list[str]:
        return [f"peer {name}" for name in (*(at for at, node in self.responders.items() if node == peer), peer)]
