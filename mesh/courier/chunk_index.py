"""Logs cut into pieces for phones, and which of them a phone should take or leave. Pure.

A chain is cut where a piece is full, from its beginning on, so every device cuts it at the same places. Only the last
piece of a log grows; what a phone has of it is replaced by the longer one.

In a manager's control log, each run of entries that distribute keys and trust is also offered as a *key piece*,
which a device can open without the current bundle key (mesh.courier.keyring).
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
"""Entries that a revoked device may read: the keys in them are boxed for individual devices."""
_ENTRY_HEAD_BYTES: Final = 8
"""More than the CBOR head of one entry in a run."""


@dataclass(frozen=True, slots=True)
class Chunk:
    """Part of one log, and the money that it tells of."""

    name: ChunkName
    lane: Lane
    size_bytes: int
    money: MoneyAtRisk
    key_kinds: frozenset[int] = frozenset()
    """The kinds of entry in a key piece; empty for an ordinary piece."""

    @property
    def is_urgent(self) -> bool:
        """Whether it goes before money: a key piece with a revocation, or with bundle keys outside an enrolment."""
        kinds = self.key_kinds
        return Kind.REVOCATION in kinds or (Kind.BUNDLE_KEY in kinds and Kind.DEVICE not in kinds)


@dataclass(slots=True)
class ChunkedChain:
    """One log up to one of its heads, in pieces. Every piece but the last is full."""

    log_id: bytes
    lane: Lane
    chunks: list[Chunk] = field(default_factory=list)
    key_chunks: list[Chunk] = field(default_factory=list)
    is_manager_log: bool = False
    _previous_entry: bytes = b""

    @property
    def next_seq(self) -> int:
        """The seq from which on :meth:`extend` wants entries."""
        return self.chunks[-1].name.last_seq + 1 if self.chunks else 0

    def extend(self, entries: Sequence[bytes]) -> None:
        """Take in the entries from :attr:`next_seq` on."""
        self._extend_chunks(entries)
        if self.is_manager_log:
            for entry in entries:
                self._extend_key_chunks(entry)
                self._previous_entry = entry

    def _extend_chunks(self, entries: Sequence[bytes]) -> None:
        while entries:
            last = self.chunks[-1] if self.chunks else None
            room = 0 if last is None else _count_fitting(last, entries)
            if last is not None and room:
                self.chunks[-1] = self._make_chunk(last.name.first_seq, last, entries[:room])
            else:
                room = _count_fitting(None, entries)
                self.chunks.append(self._make_chunk(self.next_seq, None, entries[:room]))
            entries = entries[room:]

    def _extend_key_chunks(self, data: bytes) -> None:
        entry = decode_entry(data)
        if entry.kind not in KEY_CHUNK_KINDS:
            return
        last = next((piece for piece in self.key_chunks[-1:] if piece.name.last_seq + 1 == entry.seq), None)
        if last is not None and _count_fitting(last, [data]):
            grown = self._make_chunk(last.name.first_seq, last, [data])
            self.key_chunks[-1] = replace(grown, key_kinds=last.key_kinds | {entry.kind})
            return
        if last is not None and any(piece.name.first_seq == entry.seq for piece in self.chunks):
            # Overlap, to get a name of its own: released devices need the ordinary piece under a key that they have.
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
    """Every log that one device holds, in pieces. Who reads its stores brings it the entries."""

    def __init__(self) -> None:
        self._chains: dict[bytes, dict[int, ChunkedChain]] = {}
        """By log, and by the number of the branch that a chain ends in."""
        self._current: set[ChunkName] = set()
        self._received: set[ChunkName] = set()
        """Names that phones still use of pieces that have grown since: what is held stays held."""

    def unindexed_segments(self, log: LogState) -> Iterator[tuple[ChunkedChain, list[Segment]]]:
        """What came since the last time: :meth:`ChunkedChain.extend` each by its entries before asking for the next."""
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
        """Everything, each piece once, whatever forked after it."""
        found = {one.name: one for log in self._chains.values() for chain in log.values() for one in chain.chunks}
        self._current = set(found)
        return list(found.values())

    def key_chunks(self) -> list[Chunk]:
        """The key pieces of all managers' logs."""
        return [piece for log in self._chains.values() for chain in log.values() for piece in chain.key_chunks]

    def is_key_chunk(self, name: ChunkName) -> bool:
        """Whether a name is that of a key piece, which may have grown since."""
        chains = self._chains.get(name.log_id, {}).values()
        return any(_extends(piece.name, name) for chain in chains for piece in chain.key_chunks)

    def paths(self, log: LogState, name: ChunkName) -> list[list[Segment]]:
        """Where a piece may be read, one path for each chain of its log that is cut there; its tip says which is it."""
        return [
            log.path(log.branches[number], name.first_seq, name.last_seq)
            for number, chain in self._chains.get(name.log_id, {}).items()
            if number in log.branches and any(_extends(piece.name, name) for piece in chain.chunks + chain.key_chunks)
        ]

    @property
    def forked_logs(self) -> set[bytes]:
        """Logs that have several heads here."""
        return {log_id for log_id, chains in self._chains.items() if len(chains) > 1}

    def is_known(self, name: ChunkName) -> bool:
        """Whether a piece is known to be held; if not, it may be held all the same."""
        return name in self._current or name in self._received

    def is_on_one_chain(self, name: ChunkName) -> bool:
        """Whether it is known to be held, of a log that did not fork."""
        return self.is_known(name) and len(self._chains.get(name.log_id, ())) == 1

    def mark_received(self, name: ChunkName) -> None:
        """It was found, or handed over: also where the node keeps nothing of it, nobody need bring it again."""
        self._received.add(name)


def is_manager_log(genesis: Genesis) -> bool:
    """Whether a log can distribute keys."""
    return genesis.lane is Lane.CONTROL and Role.MANAGER in genesis.certificate.roles


def _extends(piece: ChunkName, name: ChunkName) -> bool:
    """Whether a piece begins like this one and goes at least as far: it may have grown since a phone was told of it."""
    return piece.first_seq == name.first_seq and piece.last_seq >= name.last_seq


def _encoded_size(entry: bytes) -> int:
    return len(entry) + _ENTRY_HEAD_BYTES


def _count_fitting(piece: Chunk | None, entries: Sequence[bytes]) -> int:
    """How many of these entries still fit; at least one into a new piece."""
    count, size = (0, 0) if piece is None else (piece.name.last_seq - piece.name.first_seq + 1, piece.size_bytes)
    fit = 0
    for entry in entries:
        size += _encoded_size(entry)
        if count + fit >= BATCH_ENTRIES_MAX or (size > BATCH_BYTES_MAX and count + fit > 0):
            break
        fit += 1
    return fit


# -- What a phone and a device exchange --------------------------------------------------------------------------------


def chunks_to_offer(
    pieces: Iterable[Chunk],
    held: Collection[ChunkName],
    forked: Collection[bytes],
    is_safe: Callable[[ChunkName], bool],
) -> list[Chunk]:
    """What a phone lacks, in the order in which it should take it: money that no receipt covers, most of it first.

    Then what couriers bring back: revocations, receipts, answers to checks. Then the rest, latency last. Of a log that
    did not fork the phone may have more than is here.
    """
    reach: dict[tuple[bytes, int], int] = {}
    for name in held:
        reach[name.start] = max(name.last_seq, reach.get(name.start, 0))

    def lacks(name: ChunkName) -> bool:
        return name not in held and (name.log_id in forked or reach.get(name.start, -1) < name.last_seq)

    lacking = [piece for piece in pieces if lacks(piece.name)]
    at_stake: dict[bytes, int] = {}
    for piece in lacking:
        if piece.money.has_money and not is_safe(piece.name):
            at_stake[piece.name.log_id] = at_stake.get(piece.name.log_id, 0) + piece.money.amount_minor

    def urgency(piece: Chunk) -> tuple[bool, int, int, ChunkName]:
        is_open = piece.name.log_id in at_stake and not is_safe(piece.name)
        return not is_open, -at_stake[piece.name.log_id] if is_open else 0, piece.lane, piece.name

    return sorted(lacking, key=urgency)


def superseded_chunks(held: Iterable[ChunkName], is_known: Callable[[ChunkName], bool]) -> Iterator[ChunkName]:
    """What a phone need not carry any more: a longer piece with the same beginning is on it too.

    `is_known` says whether a piece is held here of a log that did not fork: else the two may be different branches.
    """
    by_beginning: dict[tuple[bytes, int], list[ChunkName]] = {}
    for name in held:
        by_beginning.setdefault(name.start, []).append(name)
    for alike in by_beginning.values():
        if len(alike) > 1 and all(map(is_known, alike)):
            longest = max(alike, key=lambda name: name.last_seq)
            yield from (name for name in alike if name.last_seq < longest.last_seq)
