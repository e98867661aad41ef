"""The order in which a register wrote its money logs."""

import heapq
from collections.abc import Iterable, Mapping, Sequence
from graphlib import TopologicalSorter
from itertools import pairwise
from typing import NamedTuple, Protocol

from mesh.core.chain import Genesis
from mesh.core.kinds import Lane


class RegisterLog(Protocol):
    """The attributes needed to order a device's logs."""

    @property
    def log_id(self) -> bytes: ...

    @property
    def genesis(self) -> Genesis: ...


class KnownLog(NamedTuple):
    log_id: bytes
    genesis: Genesis


def money_logs[Log: RegisterLog](logs: Iterable[Log], preferred: Sequence[bytes] = ()) -> list[Log]:
    """Return one device's money logs, oldest first. Each process start that sold something has its own log.

    A log follows those that its genesis lists. After a restore from a backup, some logs do not list each other. Those
    with ids in `preferred` then come first. Without it, a later genesis that lists them all decides, or else the clock.
    """
    money = {log.log_id: log for log in logs if log.genesis.lane is Lane.MONEY}
    by_age = sorted(money.values(), key=lambda log: (len(log.genesis.known_heads), log.genesis.time_ms, log.log_id))
    if all(_lists(later, earlier) for earlier, later in pairwise(by_age)):
        return by_age
    earlier_logs = {
        log_id: [head.log_id for head in log.genesis.known_heads if head.log_id in money]
        for log_id, log in money.items()
    }
    listed = preferred or next((ids for ids in earlier_logs.values() if len(ids) == len(money) - 1), ())
    rank = {log_id: index for index, log_id in enumerate(listed)}
    sorter = TopologicalSorter(earlier_logs)
    sorter.prepare()
    ready: list[tuple[int, int, int, bytes]] = []
    ordered = []
    while sorter.is_active():
        for log_id in sorter.get_ready():
            genesis = money[log_id].genesis
            heapq.heappush(ready, (rank.get(log_id, len(rank)), genesis.time_ms, len(genesis.known_heads), log_id))
        *_, log_id = heapq.heappop(ready)
        ordered.append(money[log_id])
        sorter.done(log_id)
    return ordered


def money_logs_by_id(log_ids: Iterable[bytes], geneses: Mapping[bytes, Genesis]) -> list[KnownLog]:
    return money_logs(KnownLog(log_id, geneses[log_id]) for log_id in log_ids)


def _lists(log: RegisterLog, other: RegisterLog) -> bool:
    return any(head.log_id == other.log_id for head in reversed(log.genesis.known_heads))
