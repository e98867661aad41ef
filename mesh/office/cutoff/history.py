"""The stored logs of one device, in the form that cutoffs are planned from."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, Protocol

from mesh.core.chain import Genesis, KnownHead
from mesh.core.entry import NO_PREV, Position, decode_entry
from mesh.core.kinds import Kind, Lane
from mesh.core.lineage import is_office, log_number
from mesh.core.log_flags import is_acknowledgement_log, is_standings_log
from mesh.core.revocation import chain_cutoff
from mesh.errors import PeerError
from mesh.payments.entries.end import decode_end
from mesh.payments.entries.night import decode_close
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.device_views import DeviceViews
from mesh.replication.frontier import Segment
from mesh.replication.node import Node

_ENTRIES_PER_READ: Final = 2048
CLOSING_KINDS: Final = frozenset({Kind.CLOSE, Kind.END})
CLOCK_TOLERANCE_MS: Final = 60_000
"""The largest step backwards that counts as an ordinary correction of a device's clock."""


@dataclass(frozen=True, slots=True, order=True)
class HistoryEntry:
    seq: int
    id: bytes
    prev: bytes
    time_ms: int
    kind: int
    body: bytes
    """Empty in logs of telemetry and acknowledgements, which are long and affect no cutoff."""

    @property
    def position(self) -> Position:
        return Position(self.seq, self.id)

    def closed_heads(self) -> tuple[KnownHead, ...]:
        """Return the heads of the money logs that a CLOSE or END entry names."""
        with suppress(PeerError):
            if self.kind == Kind.CLOSE:
                return decode_close(self.body).money
            if self.kind == Kind.END and (head := decode_end(self.body).money) is not None:
                return (head,)
        return ()


@dataclass(slots=True)
class LogHistory:
    """The stored entries of one log, on all branches."""

    log_id: bytes
    genesis: Genesis
    untrusted_from: int | None = None
    """The seq of its first fork or bad signature."""
    entries: dict[bytes, HistoryEntry] = field(default_factory=dict)
    """By entry id."""
    _children: dict[bytes, list[HistoryEntry]] = field(default_factory=dict)

    def add(self, encoded: Iterable[bytes]) -> None:
        """Add stored entries, in any order."""
        for stored in map(decode_entry, encoded):
            body = b"" if self.is_background else stored.body
            entry = HistoryEntry(stored.seq, stored.id, stored.prev, stored.time_ms, stored.kind, body)
            if self.entries.setdefault(entry.id, entry) is entry:
                self._children.setdefault(entry.prev, []).append(entry)

    @property
    def slot(self) -> tuple[Lane, bool]:
        """The lane, and whether the log is in the background. A device appends to one log per slot at a time."""
        return self.genesis.lane, self.is_background

    @property
    def is_money(self) -> bool:
        return self.genesis.lane is Lane.MONEY

    @property
    def is_background(self) -> bool:
        """True for a log that is no place for a cutoff. A Server's standings log is linked to none of its others."""
        genesis = self.genesis
        return genesis.lane is Lane.TELEMETRY or is_acknowledgement_log(genesis) or is_standings_log(genesis)

    def listed_head(self, log_id: bytes) -> KnownHead | None:
        """Return the head that this log's genesis lists for another log."""
        return next((head for head in self.genesis.known_heads if head.log_id == log_id), None)

    def chain_to(self, entry_id: bytes) -> list[HistoryEntry]:
        """Return an entry and its ancestors, oldest first; empty unless all of them are stored."""
        chain = []
        while (entry := self.entries.get(entry_id)) is not None:
            chain.append(entry)
            entry_id = entry.prev
        return chain[::-1] if chain and chain[-1].seq == 0 else []

    def successors(self, entry_id: bytes) -> Iterator[HistoryEntry]:
        """Yield the entries after this one, up to the next gap, fork or bad signature."""
        while len(children := self._children.get(entry_id, [])) == 1 and children[0].seq != self.untrusted_from:
            yield children[0]
            entry_id = children[0].id

    def trunk(self) -> list[HistoryEntry]:
        """Return the entries from the genesis up to the first gap, fork or bad signature."""
        return list(self.successors(NO_PREV))


@dataclass(frozen=True, slots=True)
class DeviceHistory:
    """What one replica knows of a device's logs."""

    logs: Mapping[bytes, LogHistory]
    settled: Mapping[bytes, int] = field(default_factory=dict)
    """The last seq that the ledger has acknowledged, for the stored logs and those that they refer to."""
    may_chain: bool = False
    """True if a revocation of the device may be a chained statement."""

    def chained_positions(self, cutoff: Mapping[bytes, Position]) -> dict[bytes, Position] | None:
        """Return the positions of a chained statement that keeps `cutoff`, or None if there can be none."""
        if not self.may_chain:
            return None
        chains = (log.chain_to(cutoff[log_id].id) for log_id, log in self.logs.items() if log_id in cutoff)
        geneses = {log_id: log.genesis for log_id, log in self.logs.items()}
        return chain_cutoff(cutoff, geneses, {entry.id for chain in chains for entry in chain})

    def oldest_first(self) -> list[LogHistory]:
        """Return the logs so that each follows those that its genesis lists, if the lists are genuine."""
        return sorted(self.logs.values(), key=lambda log: (log_number(log.genesis), log.genesis.time_ms))


class LogSource(Protocol):
    """An open device, real or simulated."""

    @property
    def node(self) -> Node: ...

    @property
    def views(self) -> DeviceViews: ...

    async def read_entries(self, log_id: bytes, segments: Sequence[Segment]) -> list[bytes]: ...


async def read_history(source: LogSource, serial: int) -> DeviceHistory:
    """Return the stored logs of the device with this serial number, and how far each is settled."""
    trust, stored = source.views.trust, source.node.frontier.logs
    logs, settled = {}, {}
    for log_id in sorted(stored.keys() & trust.logs_of(serial)):
        log = logs[log_id] = LogHistory(log_id, stored[log_id].genesis, trust.contested_from(log_id))
        for branch in list(stored[log_id].branches.values()):
            for first in range(branch.from_seq, branch.head.seq + 1, _ENTRIES_PER_READ):
                last = min(branch.head.seq, first + _ENTRIES_PER_READ - 1)
                log.add(await source.read_entries(log_id, [Segment(branch.number, first, last)]))
    for log_id in sorted(logs.keys() | {head.log_id for log in logs.values() for head in log.genesis.known_heads}):
        source.views.receipts.verify(log_id)
        settled[log_id] = source.views.receipts.safe_seq(log_id)
    # Only an office's logs are chained, and devices with earlier rules would ignore the statement.
    is_chained = any(is_office(log.genesis.certificate) for log in logs.values())
    return DeviceHistory(logs, settled, is_chained and rules_of(source.views.money_rules()).chains_revocations)
