"""A device's history: every entry that it signed and holds, in own.db or returned by peers.

A device that has lost the end of own.db gets its entries back by ordinary replication. A log that own.db lacks is
stored in replica.db, and the lost end of a log in own.db becomes a branch that continues the first one.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet

from mesh.core.chain import Genesis, KnownHead
from mesh.core.kinds import Lane
from mesh.device.own_logs import RecoveredLogs
from mesh.payments.views.sales.log_order import money_logs
from mesh.replication.frontier import Branch, LogState


def main_branches(log: LogState) -> list[Branch]:
    """Return a log's first branch and those that continue it without a fork, oldest first."""
    chain = [log.branches[0]]
    successors = {branch.prev: branch for branch in reversed(list(log.attached())) if branch.parent is not None}
    while (branch := successors.pop(chain[-1].head.id, None)) is not None:
        chain.append(branch)
    return chain


def head_of(log: LogState) -> KnownHead:
    """Return the last entry up to which a log is stored without a gap."""
    head = main_branches(log)[-1].head
    return KnownHead(log.log_id, head.seq, head.id)


def signed_heads(logs: Iterable[LogState], serial: int) -> Iterator[tuple[Genesis, KnownHead]]:
    """Yield the genesis and :func:`head_of` each of the logs that the device with this serial number signed."""
    return ((log.genesis, head_of(log)) for log in logs if log.genesis.certificate.serial == serial)


def returned_branches(log: LogState, *, is_in_own_store: bool) -> list[Branch]:
    """Return the branches that came from peers. The other side of a fork is not part of the history."""
    detached = [branch for branch in log.branches.values() if not branch.attached]
    return [*main_branches(log)[1 if is_in_own_store else 0 :], *detached]


def ordered_money_logs(logs: Sequence[LogState], own_store: AbstractSet[bytes]) -> list[LogState]:
    """Return a device's money logs, oldest first. Lost logs precede those that it wrote without knowing them."""
    returned = money_logs(log for log in logs if log.log_id not in own_store)
    return money_logs(logs, [log.log_id for log in returned])


def find_recovered(logs: Sequence[LogState], own_store: AbstractSet[bytes]) -> RecoveredLogs:
    """Find the returned entries in a device's logs. `own_store` has the ids of the logs in own.db."""
    counts = {
        log.log_id: sum(branch.head.seq - branch.from_seq + 1 for branch in branches)
        for log in logs
        if (branches := returned_branches(log, is_in_own_store=log.log_id in own_store))
    }
    if not counts:
        return RecoveredLogs()
    money = [log for log in ordered_money_logs(logs, own_store) if log.log_id in counts]
    others = [log for log in logs if log.log_id in counts and log.genesis.lane is not Lane.MONEY]
    return RecoveredLogs(
        tuple(map(head_of, (*others, *money))),
        frozenset(map(head_of, money)),
        frozenset(head.log_id for log in (*others, *money) for head in log.genesis.known_heads),
        sum(counts.values()),
        sum(counts[log.log_id] for log in money),
    )


def lacks_money_entries(logs: Mapping[bytes, LogState], lost: Iterable[KnownHead]) -> bool:
    """Return True if a gap, a genesis or `lost` shows that a device's money entries may be missing from its `logs`."""
    stored = {log_id: head_of(log).seq for log_id, log in logs.items() if log.genesis.lane is Lane.MONEY}
    named = (*lost, *(head for log in logs.values() for head in log.genesis.known_heads))
    return any(logs[log_id].detached() for log_id in stored) or any(
        head.log_id not in logs or stored.get(head.log_id, head.seq) < head.seq for head in named
    )
