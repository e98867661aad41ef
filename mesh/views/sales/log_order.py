"""The order in which a register wrote its money logs."""

from __future__ import annotations

from collections.abc import Iterable
from graphlib import TopologicalSorter
from typing import Protocol, TypeVar

from mesh.core.chain import Genesis
from mesh.core.kinds import Lane


class RegisterLog(Protocol):
    """The attributes needed to order a device's logs."""

    @property
    def log_id(self) -> bytes: ...

    @property
    def genesis(self) -> Genesis: ...


_Log = TypeVar("_Log", bound=RegisterLog)


def money_logs(logs: Iterable[_Log]) -> list[_Log]:
    """Return one device's money logs, oldest first. Each process start that sold something has its own log.

    A genesis lists the device's earlier logs, newest last, but at most `KNOWN_HEADS_MAX` of them. The length of that
    list is therefore not enough, and the logs are first sorted topologically by their immediate predecessors.
    """
    money = {log.log_id: log for log in logs if log.genesis.lane is Lane.MONEY}
    predecessors = {
        log_id: [next((head.log_id for head in reversed(log.genesis.known_heads) if head.log_id in money), log_id)]
        for log_id, log in sorted(money.items())
    }
    order = TopologicalSorter(
        {log_id: set(previous) - {log_id} for log_id, previous in predecessors.items()}
    ).static_order()
    # If a predecessor is missing, the number of earlier logs still shows which of two logs is older.
    return sorted((money[log_id] for log_id in order), key=lambda log: len(log.genesis.known_heads))
