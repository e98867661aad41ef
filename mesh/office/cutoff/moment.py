"""Find where each of a device's logs stood when it signed one entry, the *anchor*.

Hash links are proof: the anchor's ancestors, the heads that their genesis, CLOSE and END entries name, and so on. They
were signed before the anchor, so a later holder of the key cannot add to them. They order all money entries before an
anchor that is itself a money entry or a close.

Logs of other lanes are written at the same time as the anchor's, and no link orders their last entries. The device's
clock decides there, within the limits of :class:`_ClockOrder`. Links in such entries are never followed.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import pairwise

from mesh.core.chain import KnownHead
from mesh.core.entry import Position
from mesh.office.cutoff.history import CLOCK_TOLERANCE_MS, CLOSING_KINDS, DeviceHistory, HistoryEntry, LogHistory


@dataclass(frozen=True, slots=True)
class Moment:
    """Positions by log id. Those in `by_clock` lie beyond `linked`, and rest on the device's clock alone."""

    linked: Mapping[bytes, Position]
    by_clock: Mapping[bytes, Position]
    time_ms: int
    """The anchor's timestamp, or that of its log's genesis if the anchor is not stored."""


def find_moment(history: DeviceHistory, log: LogHistory, anchor: Position) -> Moment:
    linked, closed = _follow_links(history, KnownHead(log.log_id, anchor.seq, anchor.id))
    entry = log.entries.get(anchor.id)
    if entry is None:
        return Moment(linked, {}, log.genesis.time_ms)
    return Moment(linked, dict(_ClockOrder(history, log, entry, linked, closed).positions()), entry.time_ms)


def _follow_links(history: DeviceHistory, anchor: KnownHead) -> tuple[dict[bytes, Position], set[bytes]]:
    """Return the last position that the anchor leads to in each log, and the money logs that were closed by then."""
    linked: dict[bytes, Position] = {}
    closed: set[bytes] = set()
    pending = [anchor]
    for head in pending:
        known = linked.get(head.log_id)
        if known is not None and (known.seq >= head.seq or head.log_id == anchor.log_id):
            continue
        linked[head.log_id] = Position(head.seq, head.id)
        if (log := history.logs.get(head.log_id)) is not None:
            chain = () if log.is_money else log.chain_to(head.id)
            named = [named for entry in chain for named in entry.closed_heads()]
            closed.update(one.log_id for one in named)
            pending += (*log.genesis.known_heads, *named)
    return linked, closed


class _ClockOrder:
    """The entries that no link orders, and that the anchor's process can have signed before the anchor."""

    def __init__(
        self,
        history: DeviceHistory,
        log: LogHistory,
        anchor: HistoryEntry,
        linked: Mapping[bytes, Position],
        closed: set[bytes],
    ) -> None:
        self._log, self._anchor, self._linked, self._closed = log, anchor, linked, closed
        self._ancestors = {entry.id: entry for entry in log.chain_to(anchor.id)[:-1]}
        is_money_linked = log.is_money or anchor.kind in CLOSING_KINDS
        others = [one for one in history.oldest_first() if one.slot != log.slot]
        self._others = [one for one in others if not (one.is_money and is_money_linked)]

    def positions(self) -> Iterator[tuple[bytes, Position]]:
        for slot in sorted({log.slot for log in self._others}):
            logs = [log for log in self._others if log.slot == slot]
            # Only the newest linked log of a slot can still have been open.
            for log in [log for log in logs if log.log_id in self._linked][-1:]:
                start = log.entries.get(self._linked[log.log_id].id)
                if start is not None and log.log_id not in self._closed:
                    yield from self._last_before_anchor(log, log.successors(start.id), start.time_ms)
            opened = [log for log in logs if log.log_id not in self._linked and self._was_opened_meanwhile(log)]
            if all(new.listed_head(old.log_id) for old, new in pairwise(opened)):  # Otherwise one is forged.
                for log in opened:
                    yield from self._last_before_anchor(log, log.trunk(), log.genesis.time_ms)

    def _was_opened_meanwhile(self, log: LogHistory) -> bool:
        """Return True if the log's list of heads and its timestamp both place it within the anchor's log."""
        head = log.listed_head(self._log.log_id)
        after = None if head is None else self._ancestors.get(head.id)
        return after is not None and after.time_ms - CLOCK_TOLERANCE_MS <= log.genesis.time_ms <= self._anchor.time_ms

    def _last_before_anchor(
        self, log: LogHistory, entries: Iterable[HistoryEntry], since_ms: int
    ) -> Iterator[tuple[bytes, Position]]:
        """Yield the end of the leading `entries` whose timestamps run forwards up to the anchor's, if there are any."""
        last = None
        for entry in entries:
            is_in_time = since_ms - CLOCK_TOLERANCE_MS <= entry.time_ms <= self._anchor.time_ms
            if not is_in_time or self._closes_anchor_log(log, entry):
                break
            last, since_ms = entry, max(since_ms, entry.time_ms)
        if last is not None:
            yield log.log_id, last.position

    def _closes_anchor_log(self, log: LogHistory, entry: HistoryEntry) -> bool:
        """Return True for a close that follows the anchor, whatever its timestamp: a close ends the open money log."""
        if not self._log.is_money or entry.kind not in CLOSING_KINDS:
            return False
        return log.log_id not in self._linked or any(head.log_id == self._log.log_id for head in entry.closed_heads())
