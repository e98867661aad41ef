"""Explains failed connections, attributes them to peers, and withdraws an error once any route reaches its peer."""

from __future__ import annotations

import socket
from dataclasses import dataclass, field
from typing import Protocol

import trio

from mesh.replication.node import Node
from mesh.shell.system.sockets import describe_errno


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


def root_cause(error: BaseException) -> BaseException:
    """Return the error beneath the wrappers of httpx2 and trio."""
    match error:
        case BaseExceptionGroup(exceptions=[first, *_]):  # The group has one error per IP address of the host.
            return root_cause(first)
        case BaseException(__cause__=BaseException() as cause) | BaseException(args=[BaseException() as cause]):
            return root_cause(cause)
        case _:
            return error


def describe_dial_error(error: Exception) -> str:
    if isinstance(error, trio.TooSlowError):
        return "the connection timed out"
    match root_cause(error):
        case socket.gaierror():
            return "the host name cannot be resolved"
        case OSError(errno=int(number)):
            return describe_errno(number).lower()
        case cause:
            return str(cause)
