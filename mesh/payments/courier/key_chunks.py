"""Key chunks: consecutive entries of a manager's control log that distribute keys, certificates and revocations.

A device can decrypt them without the current bundle key (:mod:`.keyring`). Their entries also travel in
ordinary chunks: each key chunk leaves a gap before it, and a node keeps only a few gaps of one log.
"""

from collections.abc import Sequence

from mesh.core.chain import Genesis
from mesh.core.kinds import Kind, Lane, Role
from mesh.courier.snapshot import KeyChunk
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, ENTRY_HEAD_BYTES
from mesh.payments.views.monitoring.priority_entries import KEY_KINDS, PriorityEntry
from mesh.replication.frontier import LogState, Segment


def is_manager_log(genesis: Genesis) -> bool:
    """Return True for a manager's control log, the only kind of log that can distribute keys."""
    return genesis.lane is Lane.CONTROL and Role.MANAGER in genesis.certificate.roles


def key_chunks(log: LogState, priority_entries: Sequence[PriorityEntry]) -> list[KeyChunk]:
    """Return the key chunks on all branches of a log."""
    if not priority_entries or not is_manager_log(log.genesis):
        return []
    entries = list({entry.seq: entry for entry in priority_entries if entry.kind in KEY_KINDS}.values())
    return [
        KeyChunk(Segment(branch.number, group[0].seq, group[-1].seq), _is_urgent({entry.kind for entry in group}))
        for branch in log.branches.values()
        for group in _consecutive([entry for entry in entries if branch.from_seq <= entry.seq <= branch.head.seq])
    ]


def _is_urgent(kinds: set[int]) -> bool:
    """Return True for a revocation or a key rotation, but not for an enrolment."""
    has_keys = not kinds.isdisjoint({Kind.BUNDLE_KEY, Kind.CHIP_KEY})
    return Kind.REVOCATION in kinds or (has_keys and Kind.DEVICE not in kinds)


def _consecutive(entries: list[PriorityEntry]) -> list[list[PriorityEntry]]:
    """Group entries with consecutive seqs, within the limits of a batch."""
    groups: list[list[PriorityEntry]] = []
    group_bytes = 0
    for entry in entries:
        size = entry.size_bytes + ENTRY_HEAD_BYTES
        follows = bool(groups) and groups[-1][-1].seq + 1 == entry.seq
        if not follows or len(groups[-1]) == BATCH_ENTRIES_MAX or group_bytes + size > BATCH_BYTES_MAX:
            groups.append([])
            group_bytes = 0
        groups[-1].append(entry)
        group_bytes += size
    return groups
