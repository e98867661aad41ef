"""What a metered zone receives over mobile data (docs/spec/phone-uplink.md). No I/O.

Its cost should follow its own sales, and not those of the event. So it gets:

* the logs that the ledger serves a metered uplink: control logs other than acknowledgement logs, and its own;
* single urgent entries of the other logs, such as the acknowledgements of its unsettled sales.

A metered device states its needs in its summary. They thereby reach the gateway with any phone, at once or after a
walk. A phone that forges them only withholds entries, which it can do anyway.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from mesh.core.chain import Genesis
from mesh.core.kinds import Lane
from mesh.core.log_flags import is_acknowledgement_log
from mesh.courier.priorities import DETACHED_MAX
from mesh.courier.snapshot import LogSnapshot, Snapshot
from mesh.courier.summaries import Destination
from mesh.limits import BRANCHES_PER_LOG_MAX
from mesh.replication.frontier import Segment
from mesh.replication.priority import Priority, initial_priority
from mesh.values import replace

UNSETTLED_LOGS_MAX: Final = 256
"""Further logs are listed once these are settled."""
_SEGMENTS_MAX: Final = BRANCHES_PER_LOG_MAX - 2
"""The detached segments of a log that a zone is sent. One branch has the genesis, and one is left for couriers."""
_JOINED_GAP_MAX: Final = 2
"""So few entries are not worth a detached segment to skip."""
_METERED_LINE: Final = re.compile(rb"^metered:([0-9a-f]{1,40})$", re.MULTILINE)
_UNSETTLED_LINE: Final = re.compile(rb"^unsettled:([0-9a-f]{32}):(-1|[0-9]{1,10})$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class MeteredNeeds:
    """What the metered device with this serial asks for."""

    serial: int
    unsettled: Mapping[bytes, int]
    """The last settled seq, or -1, of each money log of which it has later entries."""

    def encode(self) -> bytes:
        """Return the lines that begin the device's summary."""
        lines = (f"unsettled:{log_id.hex()}:{seq}\n" for log_id, seq in self.unsettled.items())
        return f"metered:{self.serial:x}\n{''.join(lines)}".encode("ascii")

    def includes_whole(self, genesis: Genesis) -> bool:
        return is_essential(genesis) or genesis.certificate.serial == self.serial

    def narrow(self, logs: Snapshot, destination: Destination) -> Destination:
        """Return the part of what the device lacks that it needs."""
        missing = {}
        for log_id, gaps in destination.missing.items():
            log = logs[log_id]
            if self.includes_whole(log.state.genesis):
                missing[log_id] = gaps
            elif segments := _select_segments(log, gaps, destination.detached[log_id]):
                missing[log_id] = segments
        return replace(destination, missing=missing)


def is_essential(genesis: Genesis) -> bool:
    """Return True for a log that every metered zone needs."""
    return initial_priority(genesis) is Priority.CONTROL


def find_needs(serial: int, logs: Snapshot) -> MeteredNeeds:
    """Return the needs of a metered device that has these logs."""
    unsettled = [log for log in logs.values() if _has_unsettled_money(log)]
    unsettled.sort(key=lambda log: (log.author != serial, -log.state.genesis.time_ms))
    return MeteredNeeds(serial, {log.state.log_id: log.settled_seq for log in unsettled[:UNSETTLED_LOGS_MAX]})


def parse_needs(summary: bytes) -> MeteredNeeds | None:
    """Return the needs in a summary, or None if its device is not metered. Malformed lines are ignored."""
    metered = _METERED_LINE.search(summary)
    if metered is None:
        return None
    lines = sorted(_UNSETTLED_LINE.findall(summary))[:UNSETTLED_LOGS_MAX]
    return MeteredNeeds(int(metered[1], 16), {bytes.fromhex(log_id.decode()): int(seq) for log_id, seq in lines})


def mark_urgent(logs: Snapshot, seqs: Mapping[bytes, Collection[int]]) -> Snapshot:
    """Return the snapshot with these further urgent entries, by log id."""
    marked = {
        log_id: replace(logs[log_id], urgent_seqs=logs[log_id].urgent_seqs.union(seqs[log_id]))
        for log_id in seqs.keys() & logs.keys()
    }
    return {**logs, **marked}


def _has_unsettled_money(log: LogSnapshot) -> bool:
    if log.state.genesis.lane is not Lane.MONEY:
        return False
    # A genesis alone has no money.
    return any(branch.head.seq > max(0, log.settled_seq) for branch in log.state.branches.values())


def _select_segments(log: LogSnapshot, gaps: Sequence[Segment], detached: int) -> list[Segment]:
    """Choose from the `gaps` of a log that the zone does not need as a whole, and of which it has `detached` segments.

    Each skipped range costs the zone one of its few branches of that log. To keep room for the next acknowledgement,
    it also gets the shortest ranges that it has skipped. It thus never pays for the longest, such as a night.
    """
    segments = list(_urgent_segments(log.urgent_seqs, gaps, _SEGMENTS_MAX - detached))
    if is_acknowledgement_log(log.state.genesis) and detached > DETACHED_MAX:
        skipped = [gap for gap in gaps if gap.last_seq < log.state.branches[gap.branch].head.seq]
        skipped.sort(key=lambda gap: gap.last_seq - gap.first_seq)
        segments += skipped[: detached - DETACHED_MAX]
    return sorted(set(segments), key=lambda segment: (segment.branch, segment.first_seq))


def _urgent_segments(seqs: Collection[int], gaps: Sequence[Segment], room: int) -> Iterator[Segment]:
    """Yield a segment for each missing seq, newest first, while the zone has `room` for more detached ones."""
    for seq in sorted(seqs, reverse=True):
        for gap in gaps:
            if not gap.first_seq <= seq <= gap.last_seq:
                continue
            if seq - gap.first_seq <= _JOINED_GAP_MAX:
                yield Segment(gap.branch, gap.first_seq, seq)
            elif room > 0:
                room -= 1
                yield Segment(gap.branch, seq, seq)
