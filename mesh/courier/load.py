"""Choose the chunks that a phone should hold within its byte budget. No I/O: the caller supplies the store.

The tiers (:mod:`mesh.courier.priorities`) are filled in order. Each first takes at most `TIER_SHARE` of the remaining
room, so that a long backlog cannot starve the tiers below it; a second pass hands out the rest. Within a tier,
destinations get equal shares of bytes, and so do the authors within a destination's share.

One load serves both the ledger, which needs the oldest unsettled money, and zones without one, which need the newest.
So the oldest gets `OLDEST_SHARE` of a tier's room, and the rest goes by age, so that a busy bar is covered as far back
as a quiet one. Of 20 MB, that is about 5 MB and 11 MB. An hour at three sales a second has 5 MB.

A chunk that the phone already has counts like a new one. The load is therefore bounded, and planning it reads at most
`COMPRESSION_RATIO_MAX` times the budget, which counts compressed bytes.
"""

import heapq
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain
from typing import Final

from mesh.courier.ages import EntryAges
from mesh.courier.chunk_index import Chunk, ChunkIndex, Stores
from mesh.courier.parcels import ChunkName
from mesh.courier.priorities import CELL_ENTRIES, Queue, queues_by_tier
from mesh.courier.snapshot import UNSETTLED_TIERS, LogSnapshot, Snapshot, Tier, is_key_range
from mesh.courier.summaries import Destination
from mesh.limits import PARCELS_PER_PHONE_MAX
from mesh.replication.frontier import Segment
from mesh.values import replace

LOAD_BYTES_MAX: Final = 20_000_000
TIER_SHARE: Final = 0.75
OLDEST_SHARE: Final = 1 / 3
"""On a walk, unsettled money that goes oldest first gets this much of what another tier would."""
STANDINGS_SHARE: Final = 0.05
"""At most this much of the budget goes to standing updates before money. For a walk, that is hours of them."""
SPARE_SHARE: Final = 1 / 3
"""Once the needs of another zone are known, at most this much of the budget goes to guesses."""
_AUTHOR_BYTES_PER_S_MAX: Final = 1500
"""The rate of the whole reference event. Faster sales count as older, so false timestamps cannot claim all the room."""
_SHORT_ENTRIES: Final = 32
"""A shorter chunk is replaced when its log grows, and so is one that is less than twice as long as the new entries."""
_BULK_TIERS: Final = (Tier.NEWEST_TAPS, Tier.UNSETTLED, Tier.TELEMETRY, Tier.TAPS, Tier.SUSPECT)
_REMOTE_ORDER: Final = (*(tier for tier in Tier if tier not in (*_BULK_TIERS, Tier.RECENT)), *_BULK_TIERS)
"""A festival can sell faster than a slow link carries, and that must not hold up acknowledgements or online checks.

One end of such a link is a gateway, so the oldest unsettled money does not share its room with the recent.
"""
_SPARE_TIERS: Final = tuple(tier for tier in Tier if tier > Tier.RECENT and tier is not Tier.OLDER_STANDINGS)
"""Most zones have the history of the standing updates, so it is the last guess, made only if no zone is known."""

type _Steps = Iterator[int]
"""Adds one chunk to the load in each step, and yields the bytes that it took."""


@dataclass(frozen=True, slots=True)
class _Stage:
    """The steps of one tier. It gets `weight` times the share of a pass."""

    steps: _Steps
    weight: float = 1.0


@dataclass(frozen=True, slots=True)
class _Part:
    """The part of a chunk on the phone that lies on one stored branch."""

    name: ChunkName
    segment: Segment


class Load:
    """The selection for one phone, which has the chunks `carried`. This device has those in `stored` too.

    `carried` has their sizes. Where the phone has stated none, the chunk is read and compressed to learn it.
    A phone that `is_remote` pays for its data, so no new chunk repeats entries that it has.
    """

    def __init__(
        self,
        logs: Snapshot,
        index: ChunkIndex,
        stores: Stores,
        ages: EntryAges,
        *,
        carried: Mapping[ChunkName, int | None],
        stored: Collection[ChunkName],
        budget_bytes: int,
        is_remote: bool = False,
    ) -> None:
        self.selected: dict[ChunkName, int] = {}
        """The bytes charged for each chunk of the load."""
        self.downloads: list[tuple[Tier, Chunk]] = []
        """The selected chunks that the phone lacks, in download order."""
        self.replaces: dict[ChunkName, list[ChunkName]] = {}
        """The carried chunks that each download makes redundant."""
        self.leaves_unsettled = False
        """True if unsettled money did not fit."""
        self._logs, self._index, self._stores, self._ages = logs, index, stores, ages
        self._carried, self._stored = carried, stored
        self._is_remote = is_remote
        self._room_bytes = budget_bytes
        self._spare_bytes_max = int(budget_bytes * SPARE_SHARE)
        self._standings_bytes_max = int(budget_bytes * STANDINGS_SHARE)
        self._ranks: dict[ChunkName, int] = {}
        """The number of the stage that selected each download."""
        self._cost_min = budget_bytes // PARCELS_PER_PHONE_MAX + 1
        """Charging at least this much for a chunk also limits their number."""
        self._key_chunks = {log_id: chunks for log_id, log in logs.items() if (chunks := log.key_chunks)}
        self._parts: dict[tuple[bytes, int], list[_Part]] = {}
        for name in sorted(carried):
            if name.log_id in logs and not self._is_key_chunk(name):
                for segment in index.covered_by(stores, logs[name.log_id].state, name):
                    self._add_part(name, segment)

    def fill(self, known: Sequence[Destination], others: Sequence[Destination], *, offer_keys: bool) -> None:
        """Select the load. The needs of `others` rank below those of `known`, in the tiers after unsettled money."""
        first, second = ([queues_by_tier(self._logs, each) for each in group] for group in (known, others))
        key_recipients = [*known, *others] if offer_keys else []
        stages: list[_Stage] = []
        for tier in _REMOTE_ORDER if self._is_remote else Tier:
            destinations = first + second if tier <= Tier.RECENT else first
            steps = chain(self._add_key_chunks(tier, key_recipients), self._add_tier(tier, destinations))
            stages.append(_Stage(steps, OLDEST_SHARE if self._is_rationed(tier) else 1.0))
        spare_tiers = _SPARE_TIERS if known else (*_SPARE_TIERS, Tier.OLDER_STANDINGS)
        spare_stages = [_Stage(self._add_tier(tier, second)) for tier in spare_tiers]
        self._run(stages, TIER_SHARE)
        withheld = max(0, self._room_bytes - self._spare_bytes_max) if known else 0
        self._room_bytes -= withheld
        for share in (TIER_SHARE, 1.0):
            self._run(spare_stages, share, len(stages))
        self._room_bytes += withheld
        self._run(stages, 1.0)
        self.downloads.sort(key=lambda download: self._ranks[download[1].name])

    def _is_rationed(self, tier: Tier) -> bool:
        return tier is Tier.UNSETTLED and not self._is_remote

    def _run(self, stages: Sequence[_Stage], share: float, first_rank: int = 0) -> None:
        """Let each stage in turn take `share` of the remaining room."""
        for rank, stage in enumerate(stages, first_rank):
            reserved, earlier = self._room_bytes * (1 - share * stage.weight), len(self.downloads)
            while self._room_bytes >= reserved and next(stage.steps, None) is not None:
                pass
            self._ranks.update((chunk.name, rank) for _, chunk in self.downloads[earlier:])

    def _add_key_chunks(self, tier: Tier, recipients: Sequence[Destination]) -> _Steps:
        for log_id, chunks in self._key_chunks.items():
            log = self._logs[log_id]
            for key_chunk in chunks:
                own_tier = (
                    Tier.SUSPECT if log.is_suspect else Tier.URGENT if key_chunk.is_urgent else Tier.CONFIGURATION
                )
                chunk = self._index.chunk_at(self._stores, log.state, key_chunk.segment) if own_tier is tier else None
                if chunk is None:
                    continue
                is_needed = any(recipient.lacks_part_of(log_id, key_chunk.segment) for recipient in recipients)
                if (is_needed or chunk.name in self._carried) and self._select(tier, chunk):
                    yield chunk.size_bytes

    def _add_tier(self, tier: Tier, destinations: Sequence[dict[Tier, list[Queue]]]) -> _Steps:
        steps = _fair_share(self._add_authors(tier, each[tier]) for each in destinations)
        return _until_taken(steps, self._standings_bytes_max) if tier is Tier.STANDINGS else steps

    def _add_authors(self, tier: Tier, queues: Sequence[Queue]) -> _Steps:
        if tier is Tier.RECENT:
            return self._add_by_age(queues)
        if self._is_rationed(tier):
            queues = self._sort_by_wait(queues)
        return _fair_share(self._add_ranges(tier, queue) for queue in queues)

    def _sort_by_wait(self, queues: Iterable[Queue]) -> list[Queue]:
        """Put the queue with the earliest entry first. The room may end before all have had a turn on this trip."""
        dated: list[tuple[int, Queue]] = []
        for queue in queues:
            if (first := next(queue, None)) is not None:
                log, segment = first
                time_ms = self._index.time_at(self._stores, log.state, segment.branch, segment.first_seq)
                dated.append((time_ms, chain([first], queue)))
        return [queue for _, queue in sorted(dated, key=lambda item: item[0])]

    def _add_by_age(self, queues: Sequence[Queue]) -> _Steps:
        """Cover the youngest of the queues' next ranges, again and again. A queue ends when a chunk does not fit."""
        heap: list[tuple[float, int, LogSnapshot, Segment]] = []
        taken_bytes = [0] * len(queues)

        def push(number: int, log: LogSnapshot, segment: Segment) -> None:
            age_s = max(self._ages.age_s(log, segment), taken_bytes[number] / _AUTHOR_BYTES_PER_S_MAX)
            heapq.heappush(heap, (age_s, number, log, segment))

        for number, queue in enumerate(queues):
            if following := next(queue, None):
                push(number, *following)
        while heap:
            _, number, log, segment = heapq.heappop(heap)
            room_before = self._room_bytes
            last_seq = self._cover(Tier.RECENT, log, segment)
            if last_seq is None:
                self.leaves_unsettled = True
                continue
            size_bytes = room_before - self._room_bytes
            taken_bytes[number] += size_bytes
            if last_seq < segment.last_seq:
                push(number, log, replace(segment, first_seq=last_seq + 1))
            elif following := next(queues[number], None):
                push(number, *following)
            yield size_bytes

    def _add_ranges(self, tier: Tier, queue: Queue) -> _Steps:
        """Cover a queue's ranges with carried or new chunks, until one does not fit."""
        for log, segment in queue:
            seq = segment.first_seq
            is_unsettled = tier in UNSETTLED_TIERS and segment.last_seq > log.settled_seq
            while seq <= segment.last_seq:
                room_before = self._room_bytes
                last_seq = self._cover(tier, log, Segment(segment.branch, seq, segment.last_seq))
                if last_seq is None:
                    self.leaves_unsettled |= is_unsettled
                    return
                if self._room_bytes != room_before:
                    yield room_before - self._room_bytes
                seq = last_seq + 1

    def _cover(self, tier: Tier, log: LogSnapshot, segment: Segment) -> int | None:
        """Select a chunk with the segment's first entry. Return the last seq covered, or None if there is no room."""
        seq, parts = segment.first_seq, self._parts.get((log.state.log_id, segment.branch), [])
        if covering := [part for part in parts if part.segment.first_seq <= seq <= part.segment.last_seq]:
            part = max(covering, key=lambda part: (part.segment.last_seq, -part.segment.first_seq))
            return part.segment.last_seq if self._keep(tier, log, part) else None
        if self._room_bytes < self._cost_min:
            return None
        last_seq = min(
            [segment.last_seq, *(part.segment.first_seq - 1 for part in parts if part.segment.first_seq > seq)]
        )
        chunk = self._new_chunk(log, Segment(segment.branch, seq, last_seq), parts)
        if chunk is not None and not self._index.is_servable(chunk.name):
            # It ends at an invalid signature. Read on to the end of a stored batch, whose last signature is valid.
            rest = Segment(segment.branch, seq, log.state.branches[segment.branch].head.seq)
            chunk = self._index.chunk_at(self._stores, log.state, rest)
        if chunk is None:
            return last_seq
        name = chunk.name
        if self._index.is_servable(name):
            replaced = [
                part for part in parts if name.first_seq <= part.segment.first_seq <= part.segment.last_seq < seq
            ]
            if not self._select(tier, chunk, [part.name for part in replaced]):
                return None
            self._add_part(name, Segment(segment.branch, name.first_seq, name.last_seq))
        return name.last_seq

    def _new_chunk(self, log: LogSnapshot, segment: Segment, parts: list[_Part]) -> Chunk | None:
        """Return a chunk with the start of `segment`. It repeats short preceding chunks, so that few accumulate."""
        first_seq, lowest = segment.first_seq, log.state.branches[segment.branch].from_seq
        before = {part.segment.last_seq + 1: part.segment.first_seq for part in parts if part.name in self._stored}
        while (start := before.get(first_seq)) is not None and start // CELL_ENTRIES == first_seq // CELL_ENTRIES:
            if self._is_remote or first_seq - start >= max(_SHORT_ENTRIES, 2 * (segment.last_seq + 1 - first_seq)):
                break
            first_seq = start

        read = partial(self._index.chunk_at, self._stores, log.state)
        chunk = read(Segment(segment.branch, first_seq, segment.last_seq))
        if chunk and (chunk.name.last_seq < segment.first_seq or self._is_key_chunk(chunk.name)):
            chunk = read(segment)
        if chunk and segment.first_seq > lowest and self._is_key_chunk(chunk.name):
            # Start one entry earlier to get another name. Any two entries fit into a chunk.
            chunk = read(Segment(segment.branch, segment.first_seq - 1, segment.first_seq))
        return chunk

    def _keep(self, tier: Tier, log: LogSnapshot, part: _Part) -> bool:
        """Select a chunk that is on the phone. One that this device lacks is kept anyway, and is not charged."""
        if part.name in self.selected or part.name not in self._stored:
            return True
        if (size := self._carried[part.name]) is None:
            segments = self._index.covered_by(self._stores, log.state, part.name)
            size = self._index.size_of(self._stores, log.state, segments)
        return self._select(tier, Chunk(part.name, size))

    def _select(self, tier: Tier, chunk: Chunk, replaced: Collection[ChunkName] = ()) -> bool:
        if chunk.name in self.selected:
            return True
        replaced = [name for name in replaced if name in self._stored]
        cost, refund = max(chunk.size_bytes, self._cost_min), sum(self.selected.get(name, 0) for name in replaced)
        if cost - refund > self._room_bytes:
            return False
        self._room_bytes -= cost - refund
        self.selected[chunk.name] = cost
        self.selected.update(dict.fromkeys(replaced, 0))
        if chunk.name not in self._carried:
            self.replaces[chunk.name] = replaced
            self.downloads.append((tier, chunk))
        return True

    def _add_part(self, name: ChunkName, segment: Segment) -> None:
        self._parts.setdefault((name.log_id, segment.branch), []).append(_Part(name, segment))

    def _is_key_chunk(self, name: ChunkName) -> bool:
        return is_key_range(self._key_chunks.get(name.log_id, []), name.first_seq, name.last_seq)


def _until_taken(steps: _Steps, bytes_max: int) -> _Steps:
    """Stop after the step that reaches `bytes_max`."""
    for size in steps:
        yield size
        bytes_max -= size
        if bytes_max <= 0:
            return


def _fair_share(queues: Iterable[_Steps]) -> _Steps:
    """Interleave queues, always advancing the one that has taken the fewest bytes."""
    heap = [(0, number, queue) for number, queue in enumerate(queues)]
    while heap:
        taken, number, queue = heap[0]
        if (size := next(queue, None)) is None:
            heapq.heappop(heap)
        else:
            heapq.heapreplace(heap, (taken + size, number, queue))
            yield size
