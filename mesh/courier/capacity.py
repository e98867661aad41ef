"""Limit the number of chunks on a phone, fairly between the authors of logs (docs/spec/bundle.md).

The byte budget (:mod:`mesh.courier.load`) applies only to chunks that the device stores. This limit covers the others.
Amounts are ignored, because a stolen device can invent them. Dropping a chunk from a phone deletes nothing on a device.
"""

from collections import Counter
from collections.abc import Sequence
from enum import IntEnum
from typing import Final

from mesh.core.kinds import Lane
from mesh.courier.chunk_index import Chunk
from mesh.courier.parcels import ChunkName
from mesh.courier.snapshot import Snapshot, Tier, is_key_range, is_settled
from mesh.limits import PARCELS_PER_PHONE_MAX

URGENT_CHUNKS_PER_AUTHOR_MAX: Final = 512
"""Further key chunks count against the manager's ordinary share."""


class _Tier(IntEnum):
    URGENT = 0
    ORDINARY = 1
    TELEMETRY = 2
    SUSPECT = 3


def fill_in_order(carried: set[ChunkName], downloads: Sequence[tuple[Tier, Chunk]]) -> set[ChunkName]:
    """Return `carried` and the first downloads that fit. Urgent ones always do, because they may unlock the others."""
    room = PARCELS_PER_PHONE_MAX - len(carried)
    return carried | {chunk.name for at, (tier, chunk) in enumerate(downloads) if at < room or tier is Tier.URGENT}


def select_chunks(names: set[ChunkName], logs: Snapshot) -> set[ChunkName]:
    """Return the chunks that fit on a phone: by priority tier, and round-robin between authors within a tier."""
    if len(names) <= PARCELS_PER_PHONE_MAX:
        return names
    urgent = {log_id: [chunk for chunk in log.key_chunks if chunk.is_urgent] for log_id, log in logs.items()}

    def preference(name: ChunkName) -> tuple[int, int, int, ChunkName]:
        lane = logs[name.log_id].state.genesis.lane if name.log_id in logs else Lane.MONEY
        if name.last_seq == 0:  # An empty log.
            return 3, 0, 0, name
        if lane is Lane.MONEY and not is_settled(logs, name):
            # Oldest first: the ledger acknowledges a log from its beginning.
            return 0, name.first_seq, -name.last_seq, name
        return 1 if lane is Lane.CONTROL else 2, 0, -name.last_seq, name

    turns: Counter[tuple[_Tier, int | None]] = Counter()
    ranked = []
    for name in sorted(names, key=preference):
        log = logs.get(name.log_id)
        author = None if log is None else log.author
        is_urgent = is_key_range(urgent.get(name.log_id, []), name.first_seq, name.last_seq)
        if log is not None and log.is_suspect:
            tier = _Tier.SUSPECT
        elif is_urgent and turns[_Tier.URGENT, author] < URGENT_CHUNKS_PER_AUTHOR_MAX:
            tier = _Tier.URGENT
        else:
            tier = _Tier.TELEMETRY if log is not None and log.state.genesis.lane is Lane.TELEMETRY else _Tier.ORDINARY
        turns[tier, author] += 1
        ranked.append((tier, turns[tier, author], name))
    return {name for _, _, name in sorted(ranked)[:PARCELS_PER_PHONE_MAX]}
