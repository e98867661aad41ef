"""Frontier summaries, through which a phone tells a device what the devices on its route lack. No I/O.

A summary lists the ranges that a device stores, as one chunk name per line. It is neither encrypted nor signed: chunk
names are public, and a summary affects only what is offered to the phone that presents it. A stale or forged summary
is therefore no worse than a phone that leaves chunks out.
"""

from collections import Counter, deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from mesh.courier.chunk_index import ChunkIndex, Stores
from mesh.courier.parcels import TIP_BYTES, BadParcel, ChunkName, parse_chunk_name
from mesh.courier.snapshot import Snapshot
from mesh.replication.frontier import Branch, LogState, Segment

SUMMARY_BYTES_MAX: Final = 1024 * 1024
"""Room for about 17,000 ranges. Logs that do not fit appear to be missing."""
SUMMARIES_PER_PHONE_MAX: Final = 32
_CACHE_ITEMS_MAX: Final = 1024
_SUPERSEDED_MAX: Final = 64


@dataclass(frozen=True, slots=True)
class Summary:
    """A device's summary as a phone presents it. `text` is None until the phone has uploaded it."""

    zone: str
    text: bytes | None
    narrow: Callable[[Snapshot, Destination], Destination] | None = None
    """Selects from what the device lacks, if it wants only a part of that over mobile data."""


@dataclass(frozen=True, slots=True)
class SummaryDelta:
    """A summary as the lines that are in either it or the summary `base`, but not in both. No base means no lines."""

    id: str
    base: str
    changes: bytes


@dataclass(frozen=True, slots=True)
class Destination:
    """The parts of this device's logs that another device lacks."""

    missing: dict[bytes, list[Segment]] = field(default_factory=dict)
    """By log id. Each list is ascending within a branch."""
    detached: Counter[bytes] = field(default_factory=Counter)
    """The number of detached segments that the device has of each log."""

    def lacks_part_of(self, log_id: bytes, segment: Segment) -> bool:
        return any(
            gap.branch == segment.branch and gap.first_seq <= segment.last_seq and segment.first_seq <= gap.last_seq
            for gap in self.missing.get(log_id, ())
        )


class Frontiers:
    """Compares summaries with the logs of one snapshot."""

    def __init__(self, logs: Snapshot) -> None:
        self._logs = logs
        self._own = {
            str(_range_name(log_id, branch)).encode("ascii"): (log_id, branch)
            for log_id, log in logs.items()
            for branch in log.state.branches.values()
        }

    def summary(self, bytes_max: int = SUMMARY_BYTES_MAX) -> bytes:
        """Return this device's summary."""
        return _join_lines(self._own, bytes_max)

    def compare(self, text: bytes, index: ChunkIndex, stores: Stores) -> Destination:
        """Return what the device with this summary lacks. Malformed lines are ignored."""
        lines, destination = set(text.split()), Destination()
        # Most logs are complete on both devices, and need no parsing.
        differing = {log_id for line, (log_id, _) in self._own.items() if line not in lines}
        prefixes = {log_id.hex().encode("ascii") for log_id in differing}
        covered: dict[bytes, list[Segment]] = {}
        for name in _parse_lines(line for line in lines if line.partition(b".")[0] in prefixes):
            covered.setdefault(name.log_id, []).extend(index.covered_by(stores, self._logs[name.log_id].state, name))
            destination.detached[name.log_id] += name.first_seq > 0
        for log_id in sorted(differing):
            branches = self._logs[log_id].state.branches.values()
            if gaps := [gap for branch in branches for gap in _gaps(branch, covered.get(log_id, ()))]:
                destination.missing[log_id] = gaps
        return destination


class SummaryCache:
    """The summaries that were exchanged with phones, by their random ids. The least recently used go first."""

    def __init__(self, summary_bytes_max: int) -> None:
        self._summary_bytes_max = summary_bytes_max
        self._bytes_max = SUMMARIES_PER_PHONE_MAX * summary_bytes_max
        self._texts: dict[str, bytes] = {}
        self._size_bytes = 0
        self._superseded: deque[str] = deque()

    def get(self, summary_id: str) -> bytes | None:
        if summary_id in self._texts:
            self._texts[summary_id] = self._texts.pop(summary_id)
        return self._texts.get(summary_id)

    def put(self, summary_id: str, text: bytes) -> None:
        self._size_bytes += len(text) - len(self._texts.pop(summary_id, b""))
        self._texts[summary_id] = text
        while self._size_bytes > self._bytes_max or len(self._texts) > _CACHE_ITEMS_MAX:
            self._size_bytes -= len(self._texts.pop(next(iter(self._texts))))

    def apply_deltas(self, deltas: Iterable[SummaryDelta]) -> None:
        """Store a phone's summaries. If a base is unknown, the next plan asks for that whole summary.

        Short deltas can name large bases, so their total is limited: beyond it, this raises `BadParcel`.
        """
        room_bytes = self._summary_bytes_max
        for delta in deltas:
            base = self._supersede(delta.base) if delta.base else b""
            text = self.get(delta.id) if base is None else _differing_lines(base, delta.changes)
            room_bytes -= max(len(base or b""), len(text or b""))
            if room_bytes < 0:
                raise BadParcel(f"the summaries of a round may have at most {self._summary_bytes_max} bytes in all")
            if text is not None:
                self.put(delta.id, text)

    def make_delta(self, summary_id: str, text: bytes, base_id: str) -> SummaryDelta:
        """Store this device's summary, and return it for a phone that has the summary `base_id`."""
        base = self._supersede(base_id)
        self.put(summary_id, text)
        if base is None:
            return SummaryDelta(summary_id, "", text)
        return SummaryDelta(summary_id, base_id, _differing_lines(base, text))

    def _supersede(self, summary_id: str) -> bytes | None:
        """Return a delta's base. It is kept briefly, in case the response is lost, but must not displace others."""
        text = self._texts.get(summary_id)
        if text is not None:
            self._superseded.append(summary_id)
        if len(self._superseded) > _SUPERSEDED_MAX:
            self._size_bytes -= len(self._texts.pop(self._superseded.popleft(), b""))
        return text


def refresh_summary(
    previous: bytes, logs: Mapping[bytes, LogState], *, peer: bytes, exchanged: Collection[bytes], bytes_max: int
) -> bytes:
    """Return a summary of `logs` for one peer, which has the summary `peer` and was last sent `previous`.

    The peer only needs to know what not to send. So a log's lines are left out, or left as they were, until the peer
    has more than they list or the log is among those just `exchanged`. Logs that grow elsewhere then cost nothing.
    """
    lines = _group_by_log(previous)
    due = {log_id.hex().encode("ascii") for log_id in exchanged}
    for prefix, peer_lines in _group_by_log(peer).items():
        listed = lines.get(prefix, [])
        if peer_lines != listed and _highest_seq(peer_lines) > _highest_seq(listed):
            due.add(prefix)
    for prefix in due:
        log = logs.get(bytes.fromhex(prefix.decode("ascii")))
        if log is not None:
            lines[prefix] = [str(_range_name(log.log_id, branch)).encode("ascii") for branch in log.branches.values()]
    return _join_lines((line for group in lines.values() for line in group), bytes_max)


def _join_lines(lines: Iterable[bytes], bytes_max: int) -> bytes:
    text = b"".join(line + b"\n" for line in lines)
    return text[: text.rfind(b"\n", 0, bytes_max) + 1]


def _group_by_log(text: bytes) -> dict[bytes, list[bytes]]:
    """Return a summary's lines by the hexadecimal log id with which they begin, if they are well-formed."""
    groups: dict[bytes, list[bytes]] = {}
    for line in text.split():
        groups.setdefault(line.partition(b".")[0], []).append(line)
    return groups


def _highest_seq(lines: Iterable[bytes]) -> int:
    return max((name.last_seq for name in _parse_lines(lines)), default=-1)


def _differing_lines(first: bytes, second: bytes) -> bytes:
    return b"\n".join(set(first.split()) ^ set(second.split()))


def _range_name(log_id: bytes, branch: Branch) -> ChunkName:
    return ChunkName(log_id, 0 if branch.attached else branch.from_seq, branch.head.seq, branch.head.id[:TIP_BYTES])


def _parse_lines(lines: Iterable[bytes]) -> Iterator[ChunkName]:
    for line in lines:
        with suppress(BadParcel):
            yield parse_chunk_name(line.decode("latin-1"))


def _gaps(branch: Branch, covered: Iterable[Segment]) -> Iterator[Segment]:
    seq = branch.from_seq
    for first, last in sorted((part.first_seq, part.last_seq) for part in covered if part.branch == branch.number):
        if seq < first:
            yield Segment(branch.number, seq, first - 1)
        seq = max(seq, last + 1)
    if seq <= branch.head.seq:
        yield Segment(branch.number, seq, branch.head.seq)
