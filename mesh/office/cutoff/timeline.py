"""A device's entries in the order in which it signed them, from which a manager picks a cutoff."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from mesh.core.kinds import Kind
from mesh.errors import PeerError
from mesh.office.cutoff.history import CLOCK_TOLERANCE_MS, DeviceHistory, HistoryEntry, LogHistory
from mesh.office.cutoff.plan import CutoffPosition, CutoffPreset
from mesh.payments.entries.card_refund import RefundState, decode_card_refund
from mesh.payments.entries.supplement import SUPPLEMENT_KINDS

_PREFIX_DIGITS: Final = 12


@dataclass(frozen=True, slots=True)
class TimelineRow:
    position: CutoffPosition
    entry: HistoryEntry
    time_ms: int
    """The entry's timestamp, raised to that of the entries that it provably follows."""
    is_forked: bool
    """True at and after a fork or a bad signature."""
    is_unlinked: bool
    """True in a log that does not list the end of the money log before it."""

    @property
    def is_backdated(self) -> bool:
        return self.entry.time_ms < self.time_ms - CLOCK_TOLERANCE_MS


def cutoff_before(rows: Sequence[TimelineRow], time_ms: int) -> CutoffPosition | CutoffPreset | None:
    """Return the cutoff that keeps the entries before a time, or None if their order is in doubt."""
    earlier = rows[: sum(row.time_ms < time_ms for row in rows)]
    if any(row.is_backdated or row.is_forked or row.is_unlinked for row in earlier):
        return None
    return earlier[-1].position if earlier else CutoffPreset.NONE


def build_timeline(history: DeviceHistory) -> list[TimelineRow]:
    """List a register's money entries and closes, or the control entries of another device, oldest first."""
    has_money = any(log.is_money for log in history.logs.values())
    times: dict[bytes, int] = {}
    rows = []
    previous: LogHistory | None = None
    for log in (log for log in history.oldest_first() if not log.is_background):
        is_unlinked = log.is_money and previous is not None and not _follows(log, previous)
        previous = log if log.is_money else previous
        trunk = {entry.id for entry in log.trunk()}
        for entry in sorted(log.entries.values()):
            earlier = [entry.prev] if entry.seq else [head.id for head in log.genesis.known_heads]
            times[entry.id] = max([entry.time_ms, *(times.get(identifier, 0) for identifier in earlier)])
            if _is_listed(log, entry, has_money=has_money):
                is_forked = entry.id not in trunk and log.untrusted_from is not None
                identifier = entry.id.hex()[:_PREFIX_DIGITS] if is_forked else ""
                position = CutoffPosition(log.log_id.hex()[:_PREFIX_DIGITS], entry.seq, identifier)
                rows.append(TimelineRow(position, entry, times[entry.id], is_forked, is_unlinked))
    return sorted(rows, key=lambda row: row.time_ms)


def _is_listed(log: LogHistory, entry: HistoryEntry, *, has_money: bool) -> bool:
    """Return False for entries that are committed with the next one, and so are no place for a cutoff."""
    if entry.kind in {Kind.GENESIS, Kind.GIVEAWAY, Kind.ADJUSTMENT, *SUPPLEMENT_KINDS, Kind.TICKET_LOAD, Kind.CLOSE}:
        return False
    if entry.kind in {Kind.ABORTED_WRITE, Kind.UNFINISHED_DEPOSITS}:
        return False
    if entry.kind == Kind.CARD_REFUND:
        return _is_refunded(entry)
    return log.is_money or not has_money or entry.kind == Kind.END


def _is_refunded(entry: HistoryEntry) -> bool:
    try:
        return decode_card_refund(entry.body).state is RefundState.REFUNDED
    except PeerError:
        return False


def _follows(log: LogHistory, earlier: LogHistory) -> bool:
    head = log.listed_head(earlier.log_id)
    return head is not None and head.seq >= len(earlier.trunk()) - 1
