"""Turn a manager's request into a cutoff: the last valid entry of each of a device's logs (docs/spec/revocation.md).

* A position is a moment in the device's history (:mod:`mesh.office.cutoff.moment`). Several positions keep what any of
  them keeps, except that each ends its own log. They replace an earlier cutoff.
* A position in a log that is not stored says nothing about other logs, so alone it is added to the earlier cutoff.
* Without a position, the cutoff covers the stored entries below any fork or bad signature.
* Entries are valid only once their chain to the cutoff is complete. A cutoff therefore goes beyond the stored part of a
  log only on request, or if the ledger has acknowledged the rest, which shows that it left the device.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum

from mesh.core.chain import KnownHead
from mesh.core.entry import ID_BYTES, LOG_ID_BYTES, Position
from mesh.core.lineage import log_number
from mesh.core.log_flags import is_decision_log, stated_log_number
from mesh.errors import LocalError
from mesh.limits import REVOCATION_CUT_LOGS_MAX
from mesh.office.cutoff.history import DeviceHistory, LogHistory
from mesh.office.cutoff.moment import find_moment
from mesh.payments.remedies import Publish, advise, option

type Cutoff = Mapping[bytes, Position]


class CutoffPreset(Enum):
    HELD = "held"
    """Trust the entries that the manager currently stores."""
    NONE = "none"
    """Trust none of the device's entries."""


@dataclass(frozen=True, slots=True)
class CutoffPosition:
    """A position as typed on the command line, LOG:SEQ[:ID]. LOG and ID are hexadecimal prefixes."""

    log: str
    seq: int
    id: str = ""

    def __str__(self) -> str:
        return ":".join(filter(None, (self.log, str(self.seq), self.id)))


type CutoffRequest = CutoffPreset | Sequence[CutoffPosition] | None


class BadCutoffPosition(LocalError):
    """A cutoff position is unknown, ambiguous or in another device's log; nothing was signed."""


class IncompleteHistory(BadCutoffPosition):
    """Earlier money logs are only partly stored. Adding the positions `stored` to the request gives up the rest."""

    def __init__(self, gaps: Sequence[tuple[KnownHead, Position]]) -> None:
        self.stored = [CutoffPosition(head.log_id.hex(), stored.seq) for head, stored in gaps]
        complete = [CutoffPosition(head.log_id.hex(), head.seq, head.id.hex()) for head, _ in gaps]
        super().__init__(
            advise(
                f"this office lacks {sum(head.seq - stored.seq for head, stored in gaps)} earlier entries of the "
                "device, and the ledger has not acknowledged them; nothing was signed. ",
                Publish().phrase("Sync with '{}'", "Sync"),
                f" and try again. If they never left the device, add {as_options(self.stored)}. ",
                naming_entries(f"If another device has them, add {as_options(complete)}"),
            )
        )


@dataclass(frozen=True, slots=True)
class CutoffPlan:
    """A cutoff, and what the manager should know before signing it."""

    cutoff: Cutoff = field(default_factory=dict)
    left_out: int = 0
    """The number of logs that did not fit into the cutoff, and are therefore entirely untrusted."""
    unstored: int = 0
    """The number of entries within the cutoff that are not stored, so that their effect is unknown."""
    lacking: int = 0
    """The number of entries that are known to exist, but are neither stored nor covered."""
    unordered: tuple[KnownHead, ...] = ()
    """Excluded money entries and decisions that are dated before the cutoff. Each is the last such of its log."""
    by_clock: int = 0
    """The number of money entries that are covered only because of their timestamps."""
    forked: int = 0
    """The number of logs that are covered only up to a fork or a bad signature."""


def as_options(positions: Sequence[CutoffPosition]) -> str:
    return " ".join(f"--cut {position}" for position in positions)


def naming_entries(advice: str, end: str = "") -> str:
    """Only the command can name single entries, so a page says whose options these are."""
    return option(advice + end, f"{advice} (see 'tapmesh venue revoke --help').")


def plan_cutoff(history: DeviceHistory, request: CutoffRequest, current: Cutoff | None = None) -> CutoffPlan:
    """Plan a cutoff, or raise :class:`BadCutoffPosition`. Pass `current` if the device is already revoked."""
    match request:
        case CutoffPreset.NONE:
            return CutoffPlan()
        case None | CutoffPreset.HELD:
            return _plan_stored(history, current or {})
        case positions:
            return _plan_moments(history, _resolve_all(history, positions), current)


def _plan_stored(history: DeviceHistory, current: Cutoff) -> CutoffPlan:
    logs = history.logs
    cutoff = {log_id: trunk[-1].position for log_id, log in logs.items() if (trunk := log.trunk())}
    forked = {log_id for log_id, log in logs.items() if log.untrusted_from is not None}
    claimed = {one: history.settled.get(one, 0) for one, log in logs.items() if log.is_money and one not in forked}
    for head, is_money, is_disputed in _named_heads(history):
        if head.seq <= _seq(cutoff, head.log_id) or head.log_id in forked:
            continue
        is_settled = head.seq == history.settled.get(head.log_id)
        if not is_disputed and (is_settled or (is_money and head.log_id not in logs)):
            cutoff[head.log_id] = Position(head.seq, head.id)
        elif is_money or head.log_id not in logs:
            claimed[head.log_id] = max(head.seq, claimed.get(head.log_id, 0))
    for log_id, position in current.items():  # A later fork must not undo the earlier cutoff.
        if (log_id in forked or log_id not in logs) and position.seq >= _seq(cutoff, log_id):
            cutoff[log_id] = position
            forked.discard(log_id)
    lacking = sum(max(0, seq - max(0, _seq(cutoff, log_id))) for log_id, seq in claimed.items())
    left_out = _drop_excess(history, cutoff, {})
    return CutoffPlan(cutoff, left_out, _count_unstored(history, cutoff), lacking, forked=len(forked))


def _named_heads(history: DeviceHistory) -> Iterator[tuple[KnownHead, bool, bool]]:
    """Yield each head that the device names, whether it is of a money log, and whether its id is disputed."""
    logs = history.logs.values()
    closed = {head for log in logs for entry in log.trunk() for head in entry.closed_heads()}
    heads = closed | {head for log in logs for head in log.genesis.known_heads}
    money = {head.log_id for head in closed} | {log.log_id for log in logs if log.is_money}
    ids = Counter((head.log_id, head.seq) for head in heads)
    for head in sorted(heads, key=lambda head: (head.log_id, head.seq)):
        yield head, head.log_id in money, ids[head.log_id, head.seq] > 1


def _plan_moments(history: DeviceHistory, named: Cutoff, current: Cutoff | None) -> CutoffPlan:
    logs = history.logs
    moments = [find_moment(history, logs[log_id], named[log_id]) for log_id in named if log_id in logs]
    if not moments and current is None and len(named) == 1:
        raise BadCutoffPosition(
            "this office does not have that log, so it cannot tell what the device signed before it; nothing was "
            "signed. Sync with 'tapmesh venue publish' and try again, or give a --cut for each of the device's logs"
        )
    linked = _latest([moment.linked for moment in moments] if moments else [current or {}]) | dict(named)
    cutoff = _latest([linked, *(moment.by_clock for moment in moments)]) | dict(named)
    if moments:
        _require_unbroken_chain(history, cutoff, named)
        _retreat_to_stored(history, cutoff, named)
    money = [log for log in history.oldest_first() if log.is_money]
    by_clock = sum(max(0, _seq(cutoff, log.log_id) - max(0, _seq(linked, log.log_id))) for log in money)
    left_out = _drop_excess(history, cutoff, named)
    until_ms = max((moment.time_ms for moment in moments), default=0)
    weighty = [log for log in history.oldest_first() if log.is_money or is_decision_log(log.genesis)]
    unordered = [head for log in weighty if log.log_id not in named for head in _dated_before(log, cutoff, until_ms)]
    return CutoffPlan(cutoff, left_out, _count_unstored(history, cutoff), 0, tuple(unordered), by_clock)


def _require_unbroken_chain(history: DeviceHistory, cutoff: Cutoff, named: Cutoff) -> None:
    """A chained genesis lists only the last logs, so one that is missing would silently exclude all before it."""
    excluded: LogHistory | None = None
    for log in history.oldest_first():
        if log.log_id not in cutoff:
            excluded = log if log.trunk() and not log.is_background else excluded
        elif excluded is not None and stated_log_number(log.genesis) is not None:
            for head in log.genesis.known_heads:
                if head.log_id not in history.logs and head.log_id not in named:
                    earlier = CutoffPosition(excluded.log_id.hex(), excluded.trunk()[-1].seq)
                    missing = CutoffPosition(head.log_id.hex(), head.seq, head.id.hex())
                    raise BadCutoffPosition(
                        advise(
                            "this office lacks a log of the device, so it cannot tell whether the earlier ones are "
                            "genuine; nothing was signed. ",
                            Publish().phrase("Sync with '{}'", "Sync"),
                            " and try again. ",
                            naming_entries(
                                f"If that log is lost, add {as_options([earlier])} to keep the earlier ones, or "
                                f"{as_options([missing])} to exclude them"
                            ),
                        )
                    )


def _retreat_to_stored(history: DeviceHistory, cutoff: dict[bytes, Position], named: Cutoff) -> None:
    """End partly stored logs at their stored part if the rest may never arrive. For money, the manager must choose."""
    gaps = []
    for log_id, position in cutoff.items():
        log = history.logs.get(log_id)
        if log is None or log_id in named or history.settled.get(log_id, -1) >= position.seq:
            continue
        if not log.chain_to(position.id) and (trunk := log.trunk()):
            stored = trunk[: max(1, position.seq)][-1].position
            cutoff[log_id] = stored
            if log.is_money:
                gaps.append((KnownHead(log_id, position.seq, position.id), stored))
    if gaps:
        raise IncompleteHistory(gaps)


def _dated_before(log: LogHistory, cutoff: Cutoff, until_ms: int) -> Iterator[KnownHead]:
    """Yield the last excluded entry that claims to be older: the device was restored from a backup, or it is forged."""
    excluded = log.successors(cutoff[log.log_id].id) if log.log_id in cutoff else log.trunk()[1:]
    for entry in [entry for entry in excluded if entry.time_ms < until_ms][-1:]:
        yield KnownHead(log.log_id, entry.seq, entry.id)


def _seq(cutoff: Cutoff, log_id: bytes) -> int:
    return cutoff[log_id].seq if log_id in cutoff else -1


def _latest(cutoffs: Sequence[Cutoff]) -> dict[bytes, Position]:
    return dict(sorted(item for cutoff in cutoffs for item in cutoff.items()))


def _count_unstored(history: DeviceHistory, cutoff: Cutoff) -> int:
    count = 0
    for log_id, position in cutoff.items():
        if (log := history.logs.get(log_id)) is None:
            count += position.seq
        elif not log.chain_to(position.id):
            count += max(1, position.seq + 1 - len(log.trunk()))
    return count


def _drop_excess(history: DeviceHistory, cutoff: dict[bytes, Position], named: Cutoff) -> int:
    """Remove the least important logs until the cutoff fits into a statement. Return how many of them had entries."""
    if len(named) > REVOCATION_CUT_LOGS_MAX:
        raise BadCutoffPosition(f"a cutoff can cover at most {REVOCATION_CUT_LOGS_MAX} logs; nothing was signed")
    if history.chained_positions(cutoff) is not None:
        return 0

    def priority(log_id: bytes) -> tuple[int, int, bytes]:
        log, seq = history.logs.get(log_id), cutoff[log_id].seq
        if not seq:
            return 4, 0, log_id
        if log is None:
            return 2, -seq, log_id
        if log.is_money:
            return 0, -seq, log_id
        # Oldest first, because changes to the venue configuration depend on earlier ones.
        return (3 if log.is_background else 1), log_number(log.genesis), log_id

    others = sorted(cutoff.keys() - named.keys(), key=priority)
    return sum(cutoff.pop(log_id).seq > 0 for log_id in others[REVOCATION_CUT_LOGS_MAX - len(named) :])


def _resolve_all(history: DeviceHistory, positions: Sequence[CutoffPosition]) -> dict[bytes, Position]:
    named: dict[bytes, Position] = {}
    for position in positions:
        log_id, resolved = _resolve(history, position)
        if named.setdefault(log_id, resolved) != resolved:
            raise BadCutoffPosition(f"log {position.log} has two different --cut positions; nothing was signed")
    return named


def _resolve(history: DeviceHistory, position: CutoffPosition) -> tuple[bytes, Position]:
    """Expand prefixes to a single stored entry. A position with complete ids need not be stored."""
    found = [log for log_id, log in history.logs.items() if log_id.hex().startswith(position.log)]
    has_full_id = len(position.id) == 2 * ID_BYTES
    if not found and has_full_id and len(position.log) == 2 * LOG_ID_BYTES:
        return bytes.fromhex(position.log), Position(position.seq, bytes.fromhex(position.id))
    if len(found) != 1:
        raise BadCutoffPosition(
            f"{position.log!r} matches {'more than one' if found else 'no'} log of this device at this office; nothing "
            "was signed. Use --list to see its entries, or sync with 'tapmesh venue publish'"
        )
    (log,) = found
    ids = [one.id for one in log.entries.values() if one.seq == position.seq and one.id.hex().startswith(position.id)]
    if not ids and has_full_id and bytes.fromhex(position.id) not in log.entries:
        return log.log_id, Position(position.seq, bytes.fromhex(position.id))
    if len(ids) != 1:
        choice = ", ".join(identifier.hex() for identifier in ids) or "none is stored"
        raise BadCutoffPosition(
            f"{position} does not identify exactly one entry ({choice}); nothing was signed. If the log forked, select "
            "an entry with LOG:SEQ:ID"
        )
    return log.log_id, Position(position.seq, ids[0])
