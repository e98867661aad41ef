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
from mesh.courier.parcels import TIP_BYTES, Name
from mesh.limits import RUN_BYTES_MAX, RUN_ENTRIES_MAX
from mesh.replication.frontier import LogState, Segment
from mesh.views.monitoring.money_at_risk import Alone, alone_of

KEY_PIECE_KINDS: Final = frozenset({Kind.REVOCATION, Kind.DEVICE, Kind.BUNDLE_KEY, Kind.CARD_KEY})
"""Entries that a revoked device may read: the keys in them are boxed for individual devices."""
_ENTRY_HEAD_BYTES: Final = 8
"""More than the CBOR head of one entry in a run."""


@dataclass(frozen=True, slots=True)
class Piece:
    """Part of one log, and the money that it tells of."""

    name: Name
    lane: Lane
    size_bytes: int
    money: Alone
    key_kinds: frozenset[int] = frozenset()
    """The kinds of entry in a key piece; empty for an ordinary piece."""

    @property
    def is_urgent(self) -> bool:
        """Whether it goes before money: a key piece with a revocation, or with bundle keys outside an enrolment."""
        kinds = self.key_kinds
        return Kind.REVOCATION in kinds or (Kind.BUNDLE_KEY in kinds and Kind.DEVICE not in kinds)


@dataclass(slots=True)
class Chain:
    """One log up to one of its heads, in pieces. Every piece but the last is full."""

    log_id: bytes
    lane: Lane
    pieces: list[Piece] = field(default_factory=list)
    key_pieces: list[Piece] = field(default_factory=list)
    is_manager_log: bool = False
    _previous_entry: bytes = b""

    @property
    def next_seq(self) -> int:
        """The seq from which on :meth:`extend` wants entries."""
        return self.pieces[-1].name.last_seq + 1 if self.pieces else 0

    def extend(self, entries: Sequence[bytes]) -> None:
        """Take in the entries from :attr:`next_seq` on."""
        self._extend_pieces(entries)
        if self.is_manager_log:
            for entry in entries:
                self._extend_key_pieces(entry)
                self._previous_entry = entry

    def _extend_pieces(self, entries: Sequence[bytes]) -> None:
        while entries:
            last = self.pieces[-1] if self.pieces else None
            room = 0 if last is None else _room(last, entries)
            if last is not None and room:
                self.pieces[-1] = self._piece(last.name.first_seq, last, entries[:room])
            else:
                room = _room(None, entries)
                self.pieces.append(self._piece(self.next_seq, None, entries[:room]))
            entries = entries[room:]

    def _extend_key_pieces(self, data: bytes) -> None:
        entry = decode_entry(data)
        if entry.kind not in KEY_PIECE_KINDS:
            return
        last = next((piece for piece in self.key_pieces[-1:] if piece.name.last_seq + 1 == entry.seq), None)
        if last is not None and _room(last, [data]):
            grown = self._piece(last.name.first_seq, last, [data])
            self.key_pieces[-1] = replace(grown, key_kinds=last.key_kinds | {entry.kind})
            return
        if last is not None and any(piece.name.first_seq == entry.seq for piece in self.pieces):
            # Overlap, to get a name of its own: released devices need the ordinary piece under a key that they have.
            new = self._piece(entry.seq - 1, None, [self._previous_entry, data])
        else:
            new = self._piece(entry.seq, None, [data])
        self.key_pieces.append(replace(new, key_kinds=frozenset({entry.kind})))

    def _piece(self, first_seq: int, before: Piece | None, entries: Sequence[bytes]) -> Piece:
        last_seq = (first_seq if before is None else before.name.last_seq + 1) + len(entries) - 1
        money = alone_of(entries) if self.lane is Lane.MONEY else Alone()
        size = sum(map(_size, entries))
        if before is not None:
            money, size = before.money + money, before.size_bytes + size
        name = Name(self.log_id, first_seq, last_seq, entry_id(entries[-1])[:TIP_BYTES])
        return Piece(name, self.lane, size, money)


class Shelf:
    """Every log that one device holds, in pieces. Who reads its stores brings it the entries."""

    def __init__(self) -> None:
        self._chains: dict[bytes, dict[int, Chain]] = {}
        """By log, and by the number of the branch that a chain ends in."""
        self._now: set[Name] = set()
        self._held: set[Name] = set()
        """Names that phones still use of pieces that have grown since: what is held stays held."""

    def uncut(self, log: LogState) -> Iterator[tuple[Chain, list[Segment]]]:
        """What came since the last time: :meth:`Chain.extend` each by its entries before asking for the next."""
        chains = self._chains.setdefault(log.log_id, {})
        heads = set(log.heads())
        for branch in [branch for branch in log.attached() if branch.head in heads]:
            chain = chains.setdefault(
                branch.number, Chain(log.log_id, log.genesis.lane, is_manager_log=is_manager_log(log.genesis))
            )
            while chain.next_seq <= branch.head.seq:
                last_seq = min(branch.head.seq, chain.next_seq + RUN_ENTRIES_MAX - 1)
                yield chain, log.path(branch, chain.next_seq, last_seq)

    def pieces(self) -> list[Piece]:
        """Everything, each piece once, whatever forked after it."""
        found = {one.name: one for log in self._chains.values() for chain in log.values() for one in chain.pieces}
        self._now = set(found)
        return list(found.values())

    def key_pieces(self) -> list[Piece]:
        """The key pieces of all managers' logs."""
        return [piece for log in self._chains.values() for chain in log.values() for piece in chain.key_pieces]

    def is_key_piece(self, name: Name) -> bool:
        """Whether a name is that of a key piece, which may have grown since."""
        chains = self._chains.get(name.log_id, {}).values()
        return any(_begins(piece.name, name) for chain in chains for piece in chain.key_pieces)

    def paths(self, log: LogState, name: Name) -> list[list[Segment]]:
        """Where a piece may be read, one path for each chain of its log that is cut there; its tip says which is it."""
        return [
            log.path(log.branches[number], name.first_seq, name.last_seq)
            for number, chain in self._chains.get(name.log_id, {}).items()
            if number in log.branches and any(_begins(piece.name, name) for piece in chain.pieces + chain.key_pieces)
        ]

    @property
    def forked(self) -> set[bytes]:
        """Logs that have several heads here."""
        return {log_id for log_id, chains in self._chains.items() if len(chains) > 1}

    def knows(self, name: Name) -> bool:
        """Whether a piece is known to be held; if not, it may be held all the same."""
        return name in self._now or name in self._held

    def is_on_one_chain(self, name: Name) -> bool:
        """Whether it is known to be held, of a log that did not fork."""
        return self.knows(name) and len(self._chains.get(name.log_id, ())) == 1

    def took(self, name: Name) -> None:
        """It was found, or handed over: also where the node keeps nothing of it, nobody need bring it again."""
        self._held.add(name)


def is_manager_log(genesis: Genesis) -> bool:
    """Whether a log can distribute keys."""
    return genesis.lane is Lane.CONTROL and Role.MANAGER in genesis.certificate.roles


def _begins(piece: Name, name: Name) -> bool:
    """Whether a piece begins like this one and goes at least as far: it may have grown since a phone was told of it."""
    return piece.first_seq == name.first_seq and piece.last_seq >= name.last_seq


def _size(entry: bytes) -> int:
    return len(entry) + _ENTRY_HEAD_BYTES


def _room(piece: Piece | None, entries: Sequence[bytes]) -> int:
    """How many of these entries still fit; at least one into a new piece."""
    count, size = (0, 0) if piece is None else (piece.name.last_seq - piece.name.first_seq + 1, piece.size_bytes)
    fit = 0
    for entry in entries:
        size += _size(entry)
        if count + fit >= RUN_ENTRIES_MAX or (size > RUN_BYTES_MAX and count + fit > 0):
            break
        fit += 1
    return fit


# -- What a phone and a device exchange --------------------------------------------------------------------------------


def to_take(
    pieces: Iterable[Piece], held: Collection[Name], forked: Collection[bytes], is_safe: Callable[[Name], bool]
) -> list[Piece]:
    """What a phone lacks, in the order in which it should take it: money that no receipt covers, most of it first.

    Then what couriers bring back: revocations, receipts, answers to checks. Then the rest, latency last. Of a log that
    did not fork the phone may have more than is here.
    """
    reach: dict[tuple[bytes, int], int] = {}
    for name in held:
        reach[name.beginning] = max(name.last_seq, reach.get(name.beginning, 0))

    def lacks(name: Name) -> bool:
        return name not in held and (name.log_id in forked or reach.get(name.beginning, -1) < name.last_seq)

    lacking = [piece for piece in pieces if lacks(piece.name)]
    at_stake: dict[bytes, int] = {}
    for piece in lacking:
        if piece.money.has_money and not is_safe(piece.name):
            at_stake[piece.name.log_id] = at_stake.get(piece.name.log_id, 0) + piece.money.amount_minor

    def urgency(piece: Piece) -> tuple[bool, int, int, Name]:
        is_open = piece.name.log_id in at_stake and not is_safe(piece.name)
        return not is_open, -at_stake[piece.name.log_id] if is_open else 0, piece.lane, piece.name

    return sorted(lacking, key=urgency)


def outdated(held: Iterable[Name], is_known: Callable[[Name], bool]) -> Iterator[Name]:
    """What a phone need not carry any more: a longer piece with the same beginning is on it too.

    `is_known` says whether a piece is held here of a log that did not fork: else the two may be different branches.
    """
    by_beginning: dict[tuple[bytes, int], list[Name]] = {}
    for name in held:
        by_beginning.setdefault(name.beginning, []).append(name)
    for alike in by_beginning.values():
        if len(alike) > 1 and all(map(is_known, alike)):
            longest = max(alike, key=lambda name: name.last_seq)
            yield from (name for name in alike if name.last_seq < longest.last_seq)
