"""The order in which logs are advertised and transferred, so that a device that is far behind is useful early.

1. Control logs: revocations, keys, the configuration and double-spend proofs.
2. The ledger's standing updates, and then money logs, most recently written first. Both expose outdated copies of
   wristbands.
3. Settlement acknowledgements and telemetry, in the same order. This includes control logs that are full of
   the application's background kinds.
4. Quarantined logs.

Summaries do not name a log's lane, so the sender decides the order and the receiver follows it. *Live* transfers, which
carry a few entries that have just been written, overtake the backlogs of classes 2 and 3.
"""

import math
from collections.abc import Iterable, Mapping
from enum import IntEnum
from typing import Final

from mesh.core.chain import Genesis
from mesh.core.kinds import Lane, Role
from mesh.core.lineage import log_number, log_order
from mesh.core.log_flags import is_acknowledgement_log, is_standings_log
from mesh.replication.frontier import Frontier, LogState

LIVE_ENTRIES_MAX: Final = 64
"""A push, or a request that follows an announcement, is live up to this size."""
BACKGROUND_LOG_ENTRIES: Final = 32
"""A control log with this many entries of the application's background kinds has the background priority."""


class Priority(IntEnum):
    """The transfer class of a log, lowest value first. A ledger's list of changes carries these values."""

    CONTROL = 0
    MONEY = 1
    BACKGROUND = 2
    QUARANTINE = 3


_BY_LANE: Final = {Lane.CONTROL: Priority.CONTROL, Lane.MONEY: Priority.MONEY, Lane.TELEMETRY: Priority.BACKGROUND}


def priority_of(frontier: Frontier, log: LogState) -> Priority:
    if log.log_id in frontier.quarantined:
        return Priority.QUARANTINE
    if log.background_entries >= BACKGROUND_LOG_ENTRIES:
        return Priority.BACKGROUND
    if is_standings_log(log.genesis):
        return Priority.MONEY  # A link serves each priority in turn, and a revocation must not wait for megabytes.
    return initial_priority(log.genesis)


def initial_priority(genesis: Genesis) -> Priority:
    """Return a log's priority as far as its genesis shows it."""
    return Priority.BACKGROUND if is_acknowledgement_log(genesis) else _BY_LANE[genesis.lane]


def transfer_rank(priority: int, *, is_live: bool) -> tuple[int, int]:
    """Return the sort key of a transfer: control logs, then live entries, then backlogs."""
    is_urgent = priority == Priority.CONTROL or (is_live and priority != Priority.QUARANTINE)
    return (0 if is_urgent else 1), priority


def in_transfer_order(frontier: Frontier, log_ids: Iterable[bytes], *, oldest_first: bool = False) -> list[LogState]:
    """Apply :func:`sort_for_transfer` to stored logs, or put each author's `oldest_first` within a priority."""
    logs = (frontier.logs[log_id] for log_id in log_ids)
    if oldest_first:
        return sorted(logs, key=lambda log: (priority_of(frontier, log), log_order(log.genesis)))
    order = sort_for_transfer({log.log_id: (log.genesis, priority_of(frontier, log)) for log in logs})
    return [frontier.logs[log_id] for log_id in order]


def sort_for_transfer(logs: Mapping[bytes, tuple[Genesis, Priority]]) -> list[bytes]:
    """Sort log ids by priority and, within a priority, by their estimated last write, newest first.

    A log was last written when its author opened the next one of its class. An author's newest log may still grow, so
    it comes first, however old it is and whatever the author's clock says. Standing updates go between the other
    control logs and money, whichever of the two priorities they are given.
    """
    newest_first = sorted(logs, key=lambda log_id: _age(logs[log_id][0]))
    successor_ms: dict[tuple[int, Priority], float] = {}
    keys: dict[bytes, tuple[Priority, int, float, int]] = {}
    for log_id in newest_first:
        genesis, priority = logs[log_id]
        if is_standings_log(genesis) and priority <= Priority.MONEY:
            keys[log_id] = Priority.MONEY, -1, 0.0, 0  # The sort is stable, so the newest stays first.
            continue
        author = genesis.certificate
        closed_ms = successor_ms.get((author.serial, priority), math.inf)
        successor_ms[author.serial, priority] = genesis.time_ms
        # The office publishes revocations, and gateways publish acknowledgements.
        role_rank = 0 if Role.MANAGER in author.roles else 1 if Role.GATEWAY in author.roles else 2
        keys[log_id] = priority, role_rank, -closed_ms, -genesis.time_ms
    return sorted(newest_first, key=keys.__getitem__)


def _age(genesis: Genesis) -> tuple[int, int]:
    """Order one author's logs, newest first, even if its clock was reset."""
    return -log_number(genesis), -genesis.time_ms
