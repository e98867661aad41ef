"""The device's decisions during a phone's visit. No I/O: the HTTP server and the simulator share this code."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from mesh.core.entry import verify_signature
from mesh.core.kinds import Lane
from mesh.courier.ages import EntryAges
from mesh.courier.capacity import fill_in_order, select_chunks
from mesh.courier.chunk_index import Chunk, ChunkIndex, ReadLimitReached, Stores
from mesh.courier.load import LOAD_BYTES_MAX, Load
from mesh.courier.parcels import ChunkName
from mesh.courier.policy import Amount, Keys
from mesh.courier.snapshot import UNSETTLED_TIERS, Snapshot, Tier, is_key_range, is_settled
from mesh.courier.summaries import Destination, Frontiers, Summary
from mesh.errors import PeerError
from mesh.replication.events import BatchImported
from mesh.replication.frontier import Frontier, LogState
from mesh.replication.node import Node

ROUND_BYTES_MAX: Final = 1_500_000
"""A plan lists downloads up to this size, because summing up their money means decoding them."""
PLAN_READ_BYTES_MAX: Final = 4_000_000
"""A chunk's size is known only once it has been read and compressed, which takes seconds for a whole load.

So a plan stops after reading this much. It has the most urgent chunks by then, and the next plan finds them cached.
"""
_REMOTE_ROUNDS: Final = 4
"""Over mobile data a round is one response, which nothing urgent can overtake. So it has only a part of the budget."""


@dataclass(frozen=True, slots=True)
class Inventory:
    """A phone's chunks, and the summaries of other devices, newest first."""

    names: Collection[ChunkName]
    summaries: Sequence[Summary] = ()
    budget_bytes: int = LOAD_BYTES_MAX
    is_remote: bool = False
    """True if the chunks travel over mobile data. The phone then gets only what one of its summaries lacks."""
    round_bytes: int | None = None
    """The size of a round that suits the link of a relaying phone. Chunks are cut to fit."""
    sizes: Mapping[ChunkName, int] = field(default_factory=dict)
    """The bytes with which chunks were offered. They save reading those, and a false one harms only this phone."""


@dataclass(frozen=True, slots=True)
class DeviceState:
    """The state of the visited device. It is not modified while a plan is made."""

    logs: Snapshot
    zone: str
    can_encrypt: bool
    has_rotated: bool
    keeps_order: bool = False
    """If True, a full phone takes fewer chunks instead of dropping any that it has yet to deliver."""
    silence_ms: Mapping[int, int] = field(default_factory=dict)
    """How long each author has not been heard, by serial, as far as that is known."""


@dataclass(frozen=True, slots=True)
class Offer:
    """A chunk to download. It is *open* if it has unsettled money."""

    chunk: Chunk
    amount: Amount
    tier: Tier
    is_open: bool
    replaces: Sequence[ChunkName]
    """Shorter chunks that the phone can delete once it has this one."""
    settled_minor: int = 0
    """The part of an open chunk's money that is already settled."""

    @property
    def rank(self) -> int:
        """Lower ranks travel first, in both directions. From unsettled money on, whether a chunk is open decides."""
        return min(self.tier, Tier.UNSETTLED).value


@dataclass(frozen=True, slots=True)
class VisitPlan:
    """The chunks that a phone should upload (`want`), download (`take`) and delete (`drop`)."""

    want: list[ChunkName]
    take: list[Offer]
    drop: list[ChunkName]
    has_more: bool = False
    """True if the next plan may list further downloads."""
    leaves_unsettled: bool = False
    """True if the budget has no room for all unsettled money."""
    settled: Collection[ChunkName] = ()
    """The phone's chunks of money logs that have no unsettled money."""
    partly_settled: Mapping[ChunkName, int] = field(default_factory=dict)
    """The settled amount of each open chunk on the phone that begins with acknowledged entries."""


def plan_visit(device: DeviceState, phone: Inventory, index: ChunkIndex, stores: Stores) -> VisitPlan:
    """Plan one round of a visit. A chunk that this device lacks is dropped only if the phone has too many."""
    logs, carried = device.logs, set(phone.names)
    stored = {
        name for name in carried if name.log_id in logs and index.is_stored(stores, logs[name.log_id].state, name)
    }
    load = Load(
        logs,
        index.with_read_limit(PLAN_READ_BYTES_MAX),
        stores,
        EntryAges(logs, index, stores, device.silence_ms),
        carried={name: phone.sizes.get(name) for name in carried},
        stored=stored,
        budget_bytes=phone.budget_bytes,
        is_remote=phone.is_remote,
    )
    is_complete = True
    if device.can_encrypt:
        try:
            load.fill(*_destinations(device, phone, index, stores), offer_keys=device.has_rotated)
        except ReadLimitReached:
            is_complete = False
    # Until all summaries have arrived, the device cannot tell which of the less urgent chunks are needed.
    is_informed = all(summary.text is not None for summary in phone.summaries)
    downloads = [(tier, chunk) for tier, chunk in load.downloads if is_informed or tier <= Tier.RECENT]
    unselected = stored - load.selected.keys()
    if unselected and not is_complete:
        # These may fill the phone, and the rest of the plan may want them. Only what is small and urgent cannot wait.
        downloads = [(tier, chunk) for tier, chunk in downloads if tier <= Tier.NEWEST_TAPS]
    is_final = is_informed and is_complete
    unneeded = unselected if is_final and device.can_encrypt else set()
    if device.keeps_order:
        kept = fill_in_order(carried - unneeded, downloads)
    else:
        kept = select_chunks({*carried, *(chunk.name for _, chunk in downloads)} - unneeded, logs)
    downloads = [(tier, chunk) for tier, chunk in downloads if chunk.name in kept]
    round_bytes = min(ROUND_BYTES_MAX, phone.budget_bytes // _REMOTE_ROUNDS) if phone.is_remote else ROUND_BYTES_MAX
    if phone.round_bytes is None:
        this_round = list(_first_downloads(downloads, round_bytes))
    else:
        this_round = _fit_round(logs, downloads, min(phone.round_bytes, round_bytes), index, stores)
    money = [name for name in carried if name.log_id in logs and logs[name.log_id].state.genesis.lane is Lane.MONEY]
    straddling = (name for name in money if name.first_seq <= logs[name.log_id].settled_seq < name.last_seq)
    parts = {name: index.split_amount(stores, logs[name.log_id], name) for name in straddling if name in stored}
    return VisitPlan(
        # Key chunks usually begin at seq 1, and unlock the others. Any other order costs one more round.
        want=sorted(
            (name for name in carried - stored if not index.was_received(name)),
            key=lambda name: (name.first_seq != 1, name),
        ),
        take=_describe_downloads(logs, this_round, load.replaces, index, stores),
        drop=sorted(carried - kept),
        has_more=set(this_round) != set(downloads) or not is_final,
        leaves_unsettled=load.leaves_unsettled,
        settled={name for name in money if is_settled(logs, name) or (name in parts and not parts[name][1])},
        partly_settled={name: settled.total for name, (settled, rest) in parts.items() if rest},
    )


def _destinations(
    device: DeviceState, phone: Inventory, index: ChunkIndex, stores: Stores
) -> tuple[list[Destination], list[Destination]]:
    """Return the needs of the other zones, by their newest summaries, and those of less certain destinations.

    The latter are further devices of a zone, which have probably caught up with their peers, and a device that the
    phone has yet to meet, which may lack everything.
    """
    if phone.is_remote:
        return list(_remote_destinations(device.logs, phone.summaries, index, stores)), []
    frontiers, zones = Frontiers(device.logs), {device.zone}
    known: list[Destination] = []
    others: list[Destination] = []
    for summary in phone.summaries:
        if summary.text is not None:
            (others if summary.zone in zones else known).append(frontiers.compare(summary.text, index, stores))
            zones.add(summary.zone)
    return known, [*others, frontiers.compare(b"", index, stores)]


def _remote_destinations(
    logs: Snapshot, summaries: Iterable[Summary], index: ChunkIndex, stores: Stores
) -> Iterator[Destination]:
    frontiers = Frontiers(logs)
    for summary in summaries:
        if summary.text is not None:
            destination = frontiers.compare(summary.text, index, stores)
            yield destination if summary.narrow is None else summary.narrow(logs, destination)


def _fit_round(
    logs: Snapshot, downloads: Sequence[tuple[Tier, Chunk]], round_bytes: int, index: ChunkIndex, stores: Stores
) -> list[tuple[Tier, Chunk]]:
    """Return the downloads for one response on a slow link. The phone can use none until all have arrived.

    Online checks are always included. They take no room from the rest, because other zones may make them without pause.
    """
    checks = [(tier, chunk) for tier, chunk in downloads if tier is Tier.CHECKS]
    others = [(tier, chunk) for tier, chunk in downloads if tier is not Tier.CHECKS]
    selected: list[tuple[Tier, Chunk]] = []
    room_bytes = round_bytes
    for tier, chunk in others:
        if chunk.size_bytes > room_bytes:
            # Each chunk repeats its log's genesis, so a small remainder is not worth one.
            if room_bytes >= round_bytes // 2:
                selected.append((tier, _shorten(logs, chunk, room_bytes, index, stores)))
            break
        selected.append((tier, chunk))
        room_bytes -= chunk.size_bytes
    return [*selected, *checks]


def _shorten(logs: Snapshot, chunk: Chunk, bytes_max: int, index: ChunkIndex, stores: Stores) -> Chunk:
    """Cut a chunk, unless that makes or cuts a key chunk: its name selects its key, and its rest would need another."""
    log = logs[chunk.name.log_id]
    shorter = index.shorten(stores, log.state, chunk, bytes_max)
    is_key_chunk = is_key_range(log.key_chunks, shorter.name.first_seq, shorter.name.last_seq)
    return shorter if index.is_servable(shorter.name) and not is_key_chunk else chunk


def _first_downloads(downloads: Iterable[tuple[Tier, Chunk]], room_bytes: int) -> Iterator[tuple[Tier, Chunk]]:
    for tier, chunk in downloads:
        yield tier, chunk
        room_bytes -= chunk.size_bytes
        if room_bytes <= 0:
            return


def _describe_downloads(
    logs: Snapshot,
    downloads: Iterable[tuple[Tier, Chunk]],
    replaces: Mapping[ChunkName, Sequence[ChunkName]],
    index: ChunkIndex,
    stores: Stores,
) -> list[Offer]:
    """Return the offers by rank. Unsettled money starts with the log that has the most."""
    offers: list[Offer] = []
    open_minor: Counter[bytes] = Counter()
    for tier, chunk in downloads:
        settled, unsettled = index.split_amount(stores, logs[chunk.name.log_id], chunk.name)
        is_open = bool(unsettled)
        settled_minor = settled.total if is_open else 0
        replaced = replaces.get(chunk.name, ())  # A shortened chunk replaces nothing.
        offers.append(Offer(chunk, settled + unsettled, tier, is_open, replaced, settled_minor))
        if tier in UNSETTLED_TIERS:
            open_minor[chunk.name.log_id] += unsettled.total
    return sorted(offers, key=lambda offer: (offer.rank, -open_minor[offer.chunk.name.log_id] * offer.is_open))


def read_servable(index: ChunkIndex, stores: Stores, log: LogState, name: ChunkName) -> list[bytes] | None:
    """Return a chunk's encoded entries, or None if it is not stored or receivers would reject its last signature."""
    entries = index.read(stores, log, name)
    if entries is not None:
        try:
            verify_signature(entries[-1], log.genesis.certificate.log_key)
        except PeerError:
            index.mark_unservable(name)
            return None
    return entries


def store_chunk(
    name: ChunkName, imported: BatchImported, node: Node, post: Callable[[BatchImported], None], keys: Keys
) -> bool:
    """Pass a verified chunk to the node in one step, and return the result of :func:`finish_chunk`."""
    is_admitted = node.quotas.admit(imported.genesis, imported.run)
    post(imported)
    return finish_chunk(name, imported, node, keys, is_admitted=is_admitted)


def finish_chunk(name: ChunkName, imported: BatchImported, node: Node, keys: Keys, *, is_admitted: bool) -> bool:
    """Return True if a chunk that was passed to the node should never be requested again, even if it is not stored.

    A later revocation cutoff can admit what a quota refuses, and a node keeps only a few chunks beyond a gap in a log.
    """
    if is_admitted and (name.log_id in node.frontier.quarantined or _has_seq_range(node.frontier, name)):
        return True
    keys.learn_keys(imported)
    return False


def _has_seq_range(frontier: Frontier, name: ChunkName) -> bool:
    """Return True if the device has entries at all seqs of a chunk. A key chunk may have supplied only the last one."""
    log = frontier.logs.get(name.log_id)
    return log is not None and any(
        name.last_seq <= branch.head.seq and (branch.attached or branch.from_seq <= name.first_seq)
        for branch in log.branches.values()
    )
