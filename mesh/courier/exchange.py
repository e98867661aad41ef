"""The device's decisions during a phone's visit. No I/O: the HTTP server and the simulator share this code."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass

from mesh.courier.capacity import select_chunks
from mesh.courier.chunk_index import Chunk, ChunkIndex, chunks_to_offer, superseded_chunks
from mesh.courier.keyring import Keyring
from mesh.courier.parcels import ChunkName
from mesh.replication.events import BatchImported
from mesh.replication.frontier import Frontier
from mesh.replication.node import Node


@dataclass(frozen=True, slots=True)
class VisitPlan:
    """The chunks that a phone should upload (`want`), download (`take`) and delete (`drop`)."""

    want: list[ChunkName]
    take: list[Chunk]
    drop: list[ChunkName]


def plan_visit(
    node: Node,
    index: ChunkIndex,
    keyring: Keyring,
    *,
    carried: Collection[ChunkName],
    missing: Collection[ChunkName],
    is_settled: Callable[[ChunkName], bool],
) -> VisitPlan:
    """Plan the visit of a phone that has the chunks `carried`, of which this device lacks `missing`."""
    key_chunks = {chunk.name: chunk for chunk in index.key_chunks()}
    chunks = chunks_to_offer(index.chunks(), carried, index.forked_logs, is_settled)
    offered_keys = (
        {name: chunk for name, chunk in key_chunks.items() if name not in carried} if keyring.has_rotated else {}
    )
    take = [
        *(chunk for chunk in offered_keys.values() if chunk.is_urgent),
        *(chunk for chunk in chunks if chunk.name not in offered_keys),
        *(chunk for chunk in offered_keys.values() if not chunk.is_urgent),
    ]
    if not keyring.can_encrypt:
        take = []
    superseded = set(superseded_chunks(carried, index.is_on_one_chain)) - key_chunks.keys()
    urgent = {name for name, chunk in key_chunks.items() if chunk.is_urgent}
    kept = select_chunks({*carried, *(chunk.name for chunk in take)} - superseded, urgent, node, is_settled)
    return VisitPlan(
        # Key chunks usually begin at seq 1, and unlock the others. Any other order costs one more round.
        want=sorted(missing, key=lambda name: (name.first_seq != 1, name)),
        take=[chunk for chunk in take if chunk.name in kept],
        drop=[name for name in carried if name not in kept],
    )


def store_chunk(
    name: ChunkName, imported: BatchImported, node: Node, post: Callable[[BatchImported], None], keyring: Keyring
) -> bool:
    """Pass a verified chunk to the node. Return False if the node has no room for it yet and needs it again.

    A later revocation cutoff can admit what a quota refuses, and a node keeps only a few chunks beyond a gap in a log.
    """
    is_admitted = node.quotas.admit(imported.genesis, imported.run)
    post(imported)
    if is_admitted and (name.log_id in node.frontier.quarantined or has_seq_range(node.frontier, name)):
        return True
    keyring.learn_keys(imported)
    return False


def has_seq_range(frontier: Frontier, name: ChunkName) -> bool:
    """Return True if the device has entries at all seqs of a chunk. A key chunk may have supplied only the last one."""
    log = frontier.logs.get(name.log_id)
    return log is not None and any(
        name.last_seq <= branch.head.seq and (branch.attached or branch.from_seq <= name.first_seq)
        for branch in log.branches.values()
    )
