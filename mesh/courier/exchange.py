"""What a device and a phone exchange on one visit. Pure; the page's server and the simulator both carry it out."""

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
    """A device's response to the list of pieces on a phone: see docs/spec/bundle.md."""

    want: list[ChunkName]
    take: list[Chunk]
    drop: list[ChunkName]


def plan_visit(
    node: Node,
    shelf: ChunkIndex,
    keyring: Keyring,
    *,
    held: Collection[ChunkName],
    missing: Collection[ChunkName],
    is_safe: Callable[[ChunkName], bool],
) -> VisitPlan:
    """Plan for a phone that holds the pieces `held`, of which the device lacks `missing`."""
    key_pieces = {piece.name: piece for piece in shelf.key_chunks()}
    pieces = chunks_to_offer(shelf.chunks(), held, shelf.forked_logs, is_safe)
    keys = {name: piece for name, piece in key_pieces.items() if name not in held} if keyring.has_rotated else {}
    take = [
        *(piece for piece in keys.values() if piece.is_urgent),
        *(piece for piece in pieces if piece.name not in keys),
        *(piece for piece in keys.values() if not piece.is_urgent),
    ]
    if not keyring.can_encrypt:
        take = []
    superseded = set(superseded_chunks(held, shelf.is_on_one_chain)) - key_pieces.keys()
    urgent = {name for name, piece in key_pieces.items() if piece.is_urgent}
    kept = select_chunks({*held, *(piece.name for piece in take)} - superseded, urgent, node, is_safe)
    return VisitPlan(
        # Key pieces usually begin at seq 1, and unlock the others. Any other order costs one more round.
        want=sorted(missing, key=lambda name: (name.first_seq != 1, name)),
        take=[piece for piece in take if piece.name in kept],
        drop=[name for name in held if name not in kept],
    )


def store_chunk(
    name: ChunkName, brought: BatchImported, node: Node, post: Callable[[BatchImported], None], keyring: Keyring
) -> bool:
    """Post an opened parcel to the node. Return False if the node has no room for it yet, so it is still wanted.

    A later revocation cutoff can admit what a quota refuses, and a node keeps only a few pieces beyond a gap in a log.
    """
    is_admitted = node.quotas.admit(brought.genesis, brought.run)
    post(brought)
    if is_admitted and (name.log_id in node.frontier.quarantined or has_seq_range(node.frontier, name)):
        return True
    keyring.learn_keys(brought)
    return False


def has_seq_range(frontier: Frontier, name: ChunkName) -> bool:
    """Whether a device has entries at all seqs of a piece. The last one alone may have come in a key piece."""
    log = frontier.logs.get(name.log_id)
    return log is not None and any(
        name.last_seq <= branch.head.seq and (branch.attached or branch.from_seq <= name.first_seq)
        for branch in log.branches.values()
    )
