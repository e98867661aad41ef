"""Split logs into chunks for phones, and decide which chunks a phone should download or drop. No I/O.

Chunks are filled greedily from the start of a log, so every device computes the same boundaries. Only a log's last
chunk grows, and its longer version supersedes the one on a phone.

In a manager's control log, consecutive entries that distribute keys, certificates and revocations are also offered as
*key chunks*, which a device can decrypt without the current bundle key (:mod:`mesh.courier.keyring`).
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from mesh.core.chain import Genesis
from mesh.core.entry import decode_entry, entry_id
from mesh.core.kinds import Kind, Lane, Role
from mesh.courier.parcels import TIP_BYTES, ChunkName
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX
from mesh.replication.frontier import LogState, Segment
from mesh.views.monitoring.money_at_risk import MoneyAtRisk, sum_money_at_risk

KEY_CHUNK_KINDS: Final = frozenset({Kind.REVOCATION, Kind.DEVICE, Kind.BUNDLE_KEY, Kind.CARD_KEY})
"""Kinds that a revoked device may safely read: any keys in them are encrypted for individual devices."""
_ENTRY_HEAD_BYTES: Final = 8
"""Upper bound on the CBOR overhead per entry in a batch."""


@dataclass(frozen=True, slots=True)
class Chunk:
    """Metadata of a range of log entries, including the money that they record."""

    name: ChunkName
    lane: Lane
    size_bytes: int
    money: MoneyAtRisk
    key_kinds: frozenset[int] = frozenset()
    """The kinds of entry in a key chunk; empty for an ordinary chunk."""

    @property
    def is_urgent(self) -> bool:
        """True for a key chunk with a revocation or a key rotation (not an enrolment). These travel before money."""
        kinds = self.key_kinds
        return Kind.REVOCATION in kinds or (Kind.BUNDLE_KEY in kinds and Kind.DEVICE not in kinds)


@dataclass(slots=True)
class ChunkedChain:
    """The chunks of one log up to one of its heads. Every chunk except the last is full."""

    log_id: bytes
    lane: Lane
    chunks: list[Chunk] = field(default_factory=list)
    key_chunks: list[Chunk] = field(default_factory=list)
    is_manager_log: bool = False
    _previous_entry: bytes = b""

    @property
    def next_seq(self) -> int:
        return self.chunks[-1].name.last_seq + 1 if self.chunks else 0

    def extend(self, entries: Sequence[bytes]) -> None:
        """Append encoded entries, which must start at :attr:`next_seq`."""
        self._extend_chunks(entries)
        if self.is_manager_log:
            for entry in entries:
                self._extend_key_chunks(entry)
                self._previous_entry = entry

    def _extend_chunks(self, entries: Sequence[bytes]) -> None:
        while entries:
            last = self.chunks[-1] if self.chunks else None
            fitting = 0 if last is None else _count_fitting(last, entries)
            if last is not None and fitting:
                self.chunks[-1] = self._make_chunk(last.name.first_seq, last, entries[:fitting])
            else:
                fitting = _count_fitting(None, entries)
                self.chunks.append(self._make_chunk(self.next_seq, None, entries[:fitting]))
            entries = entries[fitting:]

    def _extend_key_chunks(self, data: bytes) -> None:
        entry = decode_entry(data)
        if entry.kind not in KEY_CHUNK_KINDS:
            return
        last = next((chunk for chunk in self.key_chunks[-1:] if chunk.name.last_seq + 1 == entry.seq), None)
        if last is not None and _count_fitting(last, [data]):
            grown = self._make_chunk(last.name.first_seq, last, [data])
            self.key_chunks[-1] = replace(grown, key_kinds=last.key_kinds | {entry.kind})
            return
        if last is not None and any(chunk.name.first_seq == entry.seq for chunk in self.chunks):
            # Overlap by one entry so that the name differs from the ordinary chunk's. Older releases cannot decrypt key
            # chunks, and still need the ordinary one.
            new = self._make_chunk(entry.seq - 1, None, [self._previous_entry, data])
        else:
            new = self._make_chunk(entry.seq, None, [data])
        self.key_chunks.append(replace(new, key_kinds=frozenset({entry.kind})))

    def _make_chunk(self, first_seq: int, before: Chunk | None, entries: Sequence[bytes]) -> Chunk:
        last_seq = (first_seq if before is None else before.name.last_seq + 1) + len(entries) - 1
        money = sum_money_at_risk(entries) if self.lane is Lane.MONEY else MoneyAtRisk()
        size = sum(map(_encoded_size, entries))
        if before is not None:
            money, size = before.money + money, before.size_bytes + size
        name = ChunkName(self.log_id, first_seq, last_seq, entry_id(entries[-1])[:TIP_BYTES])
        return Chunk(name, self.lane, size, money)


class ChunkIndex:
    """The chunk boundaries of all logs on one device. The caller reads the entries from storage."""

    def __init__(self) -> None:
        self._chains: dict[bytes, dict[int, ChunkedChain]] = {}
        """Chains by log id and branch number."""
        self._current: set[ChunkName] = set()
        self._received: set[ChunkName] = set()
        """Other names that need no upload, such as earlier versions of chunks that have grown."""

    def unindexed_segments(self, log: LogState) -> Iterator[tuple[ChunkedChain, list[Segment]]]:
        """Yield chains with the segments that they lack. The caller must extend each chain before it continues."""
        chains = self._chains.setdefault(log.log_id, {})
        heads = set(log.heads())
        for branch in [branch for branch in log.attached() if branch.head in heads]:
            chain = chains.setdefault(
                branch.number, ChunkedChain(log.log_id, log.genesis.lane, is_manager_log=is_manager_log(log.genesis))
            )
            while chain.next_seq <= branch.head.seq:
                last_seq = min(branch.head.seq, chain.next_seq + BATCH_ENTRIES_MAX - 1)
                yield chain, log.path(branch, chain.next_seq, last_seq)

    def chunks(self) -> list[Chunk]:
        """Return all ordinary chunks, without duplicates from forks, and remember their names for :meth:`is_known`."""
        by_name = {
            chunk.name: chunk for log in self._chains.values() for chain in log.values() for chunk in chain.chunks
        }
        self._current = set(by_name)
        return list(by_name.values())

    def key_chunks(self) -> list[Chunk]:
        return [chunk for log in self._chains.values() for chain in log.values() for chunk in chain.key_chunks]

    def is_key_chunk(self, name: ChunkName) -> bool:
        """Return True if `name` is the current or an earlier version of a key chunk."""
        chains = self._chains.get(name.log_id, {}).values()
        return any(_extends(chunk.name, name) for chain in chains for chunk in chain.key_chunks)

    def paths(self, log: LogState, name: ChunkName) -> list[list[Segment]]:
        """Return a chunk's possible storage locations, one per matching branch. `name.tip` identifies the right one."""
        return [
            log.path(log.branches[number], name.first_seq, name.last_seq)
            for number, chain in self._chains.get(name.log_id, {}).items()
            if number in log.branches and any(_extends(chunk.name, name) for chunk in chain.chunks + chain.key_chunks)
        ]

    @property
    def forked_logs(self) -> set[bytes]:
        return {log_id for log_id, chains in self._chains.items() if len(chains) > 1}

    def is_known(self, name: ChunkName) -> bool:
        """Return True if the chunk needs no upload. False is inconclusive: its entries may be stored anyway."""
        return name in self._current or name in self._received

    def is_on_one_chain(self, name: ChunkName) -> bool:
        """Return True if the chunk is known and its log has not forked."""
        return self.is_known(name) and len(self._chains.get(name.log_id, ())) == 1

    def mark_received(self, name: ChunkName) -> None:
        """Stop requesting a chunk, even if the node chose not to keep its entries."""
        self._received.add(name)


def is_manager_log(genesis: Genesis) -> bool:
    """Return True for a manager's control log, the only kind of log that can distribute keys."""
    return genesis.lane is Lane.CONTROL and Role.MANAGER in genesis.certificate.roles


def _extends(chunk: ChunkName, name: ChunkName) -> bool:
    """Return True if `chunk` starts at the same seq as `name` and is at least as long."""
    return chunk.first_seq == name.first_seq and chunk.last_seq >= name.last_seq


def _encoded_size(entry: bytes) -> int:
    return len(entry) + _ENTRY_HEAD_BYTES


def _count_fitting(chunk: Chunk | None, entries: Sequence[bytes]) -> int:
    """Return how many of the entries fit into `chunk`. A new chunk (None) always takes at least one."""
    count, size = (0, 0) if chunk is None else (chunk.name.last_seq - chunk.name.first_seq + 1, chunk.size_bytes)
    fit = 0
    for entry in entries:
        size += _encoded_size(entry)
        if count + fit >= BATCH_ENTRIES_MAX or (size > BATCH_BYTES_MAX and count + fit > 0):
            break
        fit += 1
    return fit


def chunks_to_offer(
    chunks: Iterable[Chunk],
    carried: Collection[ChunkName],
    forked: Collection[bytes],
    is_settled: Callable[[ChunkName], bool],
) -> list[Chunk]:
    """Return the chunks that a phone lacks, in download order.

    Unsettled money comes first, starting with the log that has the most. Then come control logs (revocations,
    acknowledgements, online check responses), other money logs and telemetry. A chunk is skipped if the phone carries a
    longer version, unless its log has forked.
    """
    carried_up_to: dict[tuple[bytes, int], int] = {}
    for name in carried:
        carried_up_to[name.start] = max(name.last_seq, carried_up_to.get(name.start, 0))

    def lacks(name: ChunkName) -> bool:
        return name not in carried and (name.log_id in forked or carried_up_to.get(name.start, -1) < name.last_seq)

    lacking = [chunk for chunk in chunks if lacks(chunk.name)]
    unsettled_minor: dict[bytes, int] = {}
    for chunk in lacking:
        if chunk.money.has_money and not is_settled(chunk.name):
            unsettled_minor[chunk.name.log_id] = unsettled_minor.get(chunk.name.log_id, 0) + chunk.money.amount_minor

    def urgency(chunk: Chunk) -> tuple[bool, int, int, ChunkName]:
        is_unsettled = chunk.name.log_id in unsettled_minor and not is_settled(chunk.name)
        return not is_unsettled, -unsettled_minor[chunk.name.log_id] if is_unsettled else 0, chunk.lane, chunk.name

    return sorted(lacking, key=urgency)


def superseded_chunks(
    carried: Iterable[ChunkName], is_on_one_chain: Callable[[ChunkName], bool]
) -> Iterator[ChunkName]:
    """Yield the carried chunks of which the phone also has a longer version.

    All versions must be known to lie on one chain; otherwise they could be different branches of a fork.
    """
    by_start: dict[tuple[bytes, int], list[ChunkName]] = {}
    for name in carried:
        by_start.setdefault(name.start, []).append(name)
    for versions in by_start.values():
        if len(versions) > 1 and all(map(is_on_one_chain, versions)):
            longest = max(versions, key=lambda name: name.last_seq)
            yield from (name for name in versions if name.last_seq < longest.last_seq)
