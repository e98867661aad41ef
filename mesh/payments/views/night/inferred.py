"""The rule by which 0.2a inferred nights from stops, restarts and clocks (docs/spec/night.md).

It is kept only to verify that release's archives, and to divide the nights that it archived. Its results must not
change.

A device's night ends at its next close or shutdown. A shutdown is passed over if the close of another device, or a
NIGHT_END entry, names a log that the device opened after it. A night is the earliest consistent cut of closes.
"""

from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from itertools import count

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Lane
from mesh.payments.entries.end import EndBody
from mesh.payments.entries.night import EVERY_NIGHT, PREFIX_BYTES, CloseBody, RosterRow, WriteOffBody, serial_suffix
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.closes import Signed
from mesh.payments.views.night.division import (
    WHOLE_LOG,
    Close,
    DeviceNight,
    DeviceProgress,
    Night,
    NightProgress,
    WriteOff,
)
from mesh.payments.views.night.holdings import LogExtents, has_ledger
from mesh.payments.views.night.terms import DeviceState


class InferredPart(Struct, frozen=True):
    """One selling device's part of one night."""

    device: DeviceCertificate
    close: Signed[CloseBody] | None
    passed_closes: frozenset[bytes]
    """The ids of the closes that this night has used up."""
    heads: Mapping[bytes, int]
    """The last seq of each money log that its closes have named, in this night or an earlier one."""
    logs: tuple[bytes, ...]
    has_later_sales: bool
    write_off: Signed[WriteOffBody] | None

    @property
    def is_final(self) -> bool:
        """True if the device's further logs belong to later nights."""
        return self.close is not None or (self.write_off is not None and self.write_off.body.night != EVERY_NIGHT)


def archived_parts(views: DeviceViews) -> list[tuple[int, InferredPart]]:
    """Return the devices' parts of all nights up to the last one that 0.2a archived, each with its number."""
    ends = (end for end in views.closes.night_ends() if views.closes.companion(end) is None)
    last = max((end.body.night for end in ends), default=0)
    nights = _infer_nights(views, ())[:last] if last else []
    return [(number, part) for number, parts in enumerate(nights, 1) for part in parts]


def inferred_nights(views: DeviceViews, active: Container[int] = ()) -> list[Night]:
    """Return all nights as an archive of 0.2a divides them."""
    ended = {end.body.night for end in views.closes.night_ends()}
    return [
        Night(number, tuple(_as_device_night(number, part) for part in parts), number in ended)
        for number, parts in enumerate(_infer_nights(views, active), 1)
    ]


def measure_inferred_nights(holdings: LogExtents, active: Container[int]) -> list[NightProgress]:
    """Return all nights as an archive of 0.2a reports them."""
    views = holdings.views
    excused = defaultdict[int, set[bytes]](set)
    return [
        NightProgress(
            night, tuple(_measure(holdings, night.number, part, excused[part.device.serial], active) for part in parts)
        )
        for night, parts in zip(inferred_nights(views, active), _infer_nights(views, active), strict=True)
    ]


def _measure(
    holdings: LogExtents, night: int, part: InferredPart, excused: set[bytes], active: Container[int]
) -> DeviceProgress:
    """`excused` collects the device's logs that a write-off has given up, for the following nights."""
    serial = part.device.serial
    trust = holdings.views.trust
    is_revoked = serial in trust.revocations
    known = dict(part.heads)
    for log_id, seq in _cutoffs(holdings, part):
        known[log_id] = max(seq, known.get(log_id, 0))
    held = {log_id: max(0, holdings.held_seq(log_id)) for log_id in (*known, *part.logs)}
    missing = sum(max(0, seq - held[log_id]) for log_id, seq in known.items() if log_id not in excused)
    unsettled = sum(max(0, seq - max(0, holdings.settled_seq(log_id))) for log_id, seq in held.items())
    is_unaccounted = False
    if part.close is not None and not is_revoked:
        is_unaccounted = any(
            held[log_id] > known.get(log_id, 0) or trust.contested_from(log_id) is not None for log_id in part.logs
        )
    if part.close is not None:
        state = DeviceState.CLOSED
    elif is_revoked:
        state = DeviceState.REVOKED
    elif serial in active:
        state = DeviceState.ACTIVE
    else:
        state = DeviceState.SILENT
    if _is_written_off(part, state, is_incomplete=missing > 0 or is_unaccounted):
        state = DeviceState.WRITTEN_OFF
        excused.update(held)
    if not has_ledger(holdings.views):
        unsettled = 0
    return DeviceProgress(_as_device_night(night, part), state, missing, unsettled, is_unaccounted)


def _is_written_off(part: InferredPart, state: DeviceState, *, is_incomplete: bool) -> bool:
    """Return True if a write-off applies. For an active device, it must name this night."""
    if part.write_off is None:
        return False
    if state is DeviceState.ACTIVE:
        return part.write_off.body.night != EVERY_NIGHT
    return state is DeviceState.SILENT or is_incomplete


def _as_device_night(night: int, part: InferredPart) -> DeviceNight:
    write_off = None if part.write_off is None else part.write_off.body
    return DeviceNight(
        device=part.device,
        spans=dict.fromkeys(part.logs, WHOLE_LOG),
        known=part.heads,
        close=None if part.close is None else Close(night, part.heads, part.close.time_ms),
        write_off=None if write_off is None else WriteOff(write_off.night == EVERY_NIGHT, write_off.reason),
        has_later_sales=part.has_later_sales,
    )


def _cutoffs(holdings: LogExtents, part: InferredPart) -> Iterator[tuple[bytes, int]]:
    """Yield the last trusted seq of the money logs of a device that was revoked before it closed."""
    if part.close is not None:
        return
    statements = holdings.views.trust.revocations.holding(part.device.serial)
    for log_id, position in (item for statement in statements for item in statement.cut.items()):
        genesis = holdings.views.closes.geneses.get(log_id)
        if genesis is None or genesis.lane is Lane.MONEY:
            yield log_id, position.seq


def _infer_nights(views: DeviceViews, active: Container[int]) -> list[list[InferredPart]]:
    """While a device in `active` has yet to close, restarted devices count as open: it is going to name their logs."""
    write_offs = views.closes.write_offs()
    ends = [end.body for end in views.closes.night_ends()]
    histories = [
        _History(views, device, [entry for entry in write_offs if entry.body.serial == device.serial])
        for device in views.devices.all()
        if device.roles & SELLING
    ]
    nights: list[list[InferredPart]] = []
    for attempt in count():
        number = len(nights) + 1
        night_ends = [end for end in ends if end.night == number]
        roster = [row for end in night_ends for row in end.roster]
        named = {row.device for row in roster}
        members = [history for history in histories if not night_ends or history.suffix in named]
        begun = {item for history in histories for item in history.seen_items()}
        cursors = [_Cursor(history, number, begun if attempt else None) for history in members]
        _find_cut(cursors, roster, () if night_ends else active)
        parts = [cursor.finish() for cursor in cursors]
        is_last = not any(history.has_more() for history in histories)
        # Devices that were merely started and stopped before the event make no night.
        if is_last or night_ends or any(map(_has_business, parts)):
            nights.append(parts)
        if is_last:
            break
    return nights


def _has_business(part: InferredPart) -> bool:
    is_excused = part.write_off is not None and part.write_off.body.night != EVERY_NIGHT
    return bool(part.logs or part.heads or is_excused or (part.close and part.close.body.is_final))


def _closes(views: DeviceViews, serial: int) -> list[Signed[CloseBody]]:
    """Return a device's closes, oldest first. The shutdown of a log without a CLOSE entry is one too."""
    closes = views.closes.closes(serial)
    with_close = {close.log_id for close in closes}
    shutdowns = {end.log_id: end for end in views.closes.shutdowns(serial)}
    closes += [_as_close(views, end) for log_id, end in shutdowns.items() if log_id not in with_close]
    return views.closes.in_order(closes)


def _as_close(views: DeviceViews, end: Signed[EndBody]) -> Signed[CloseBody]:
    """An END names only its own process's money log. The genesis of its log names the earlier ones."""
    geneses = views.closes.geneses
    last = () if end.body.money is None else (end.body.money,)
    heads = {head.log_id: head for head in (*geneses[end.log_id].known_heads, *last) if head.seq}
    money = tuple(head for log_id, head in heads.items() if log_id not in geneses or geneses[log_id].lane is Lane.MONEY)
    return Signed(end.log_id, end.seq, end.id, end.time_ms, CloseBody(False, money, was_selling=False, seen=b""))


class _History:
    """The closes and money logs of a device that no night has taken yet."""

    def __init__(
        self, views: DeviceViews, device: DeviceCertificate, write_offs: Sequence[Signed[WriteOffBody]]
    ) -> None:
        self.device = device
        self.write_offs = write_offs
        self.geneses = views.closes.geneses
        self.has_sales = views.closes.has_sales
        self.closes = _closes(views, device.serial)
        self.logs = views.closes.money_logs(device.serial)
        if device.serial in views.trust.revocations:  # A thief's sales begin no night.
            self.logs = [log_id for log_id in self.logs if views.trust.log_trust(log_id).counted_to]
        self.suffix = serial_suffix(device.serial)
        self.heads: dict[bytes, int] = {}
        self.taken: set[bytes] = set()
        """The prefixes of the logs that belong to earlier nights."""

    def seen_items(self) -> set[bytes]:
        """Return the remaining logs as a CLOSE would name them."""
        return {self.suffix + log_id[:PREFIX_BYTES] for log_id in self.logs}

    def names_sales(self, close: Signed[CloseBody]) -> bool:
        """Return True if a close names a remaining log that has sales, or that has not arrived."""
        new = (head.log_id for head in close.body.money if head.log_id[:PREFIX_BYTES] not in self.taken)
        return any(self.has_sales(log_id) or log_id not in self.logs for log_id in new)

    def has_more(self) -> bool:
        return any(map(self.has_sales, self.logs)) or any(map(self.names_sales, self.closes))

    def logs_after(self, close: Signed[CloseBody]) -> list[bytes]:
        """Return the remaining logs that were opened after a close. Only after the loss of a disk does time decide."""
        named = {head.log_id for head in close.body.money}
        return [
            log_id
            for log_id in self.logs
            if log_id not in named
            and (
                any(head.log_id == close.log_id for head in self.geneses[log_id].known_heads)
                or self.geneses[log_id].time_ms > close.time_ms
            )
        ]


class _Cursor:
    """The search for a device's close in one night. `begun` names the remaining logs; None in the first night."""

    def __init__(self, history: _History, night: int, begun: set[bytes] | None) -> None:
        self.history = history
        write_offs = history.write_offs
        self._write_off = next((entry for entry in write_offs if entry.body.night in {night, EVERY_NIGHT}), None)
        self._until_ms = next((entry.time_ms for entry in write_offs if entry.body.night == night), None)
        """A device that is written off for this night only does its further business in the next."""
        self._candidates = (close for close in history.closes if self._may_close(close, begun))
        self.close = next(self._candidates, None)

    def _may_close(self, close: Signed[CloseBody], begun: set[bytes] | None) -> bool:
        """An idle shutdown between two nights must not pass for the close of the second."""
        if self._until_ms is not None and close.time_ms > self._until_ms:
            return False
        has_sold = self.history.names_sales(close)
        return begun is None or close.body.is_final or has_sold or not begun.isdisjoint(close.body.seen_logs())

    def include(self, prefix: bytes) -> bool:
        """Pass over the shutdowns that do not name a log, which need not be stored. Return True if there was one."""
        if prefix in self.history.taken:
            return False
        before = self.close
        while self.close is not None and not self.close.body.is_final:
            if any(head.log_id.startswith(prefix) for head in self.close.body.money):
                break
            self.close = next(self._candidates, None)
        return self.close is not before

    def finish(self) -> InferredPart:
        """Remove this night's closes and logs from the history, and return them."""
        history = self.history
        if self.close is not None:
            later_logs = history.logs_after(self.close)
            passed_count = history.closes.index(self.close) + 1
        elif self._until_ms is not None:
            later_logs = [log_id for log_id in history.logs if history.geneses[log_id].time_ms > self._until_ms]
            passed_count = sum(1 for close in history.closes if close.time_ms <= self._until_ms)
        else:
            later_logs = []
            passed_count = len(history.closes)
        passed = history.closes[:passed_count]
        logs = tuple(log_id for log_id in history.logs if log_id not in later_logs)
        heads = dict(history.heads)
        for head in (head for close in passed for head in close.body.money):
            heads[head.log_id] = max(head.seq, heads.get(head.log_id, 0))

        history.heads = heads
        history.closes = history.closes[passed_count:]
        history.logs = later_logs
        history.taken |= {log_id[:PREFIX_BYTES] for log_id in (*logs, *heads)}
        return InferredPart(
            device=history.device,
            close=self.close,
            passed_closes=frozenset(close.id for close in passed),
            heads=heads,
            logs=logs,
            has_later_sales=any(map(history.has_sales, later_logs)),
            write_off=self._write_off,
        )


def _find_cut(cursors: Sequence[_Cursor], roster: Iterable[RosterRow], active: Container[int]) -> None:
    """Advance the cursors until no close names a log beyond another device's close."""
    by_suffix = {cursor.history.suffix: cursor for cursor in cursors}
    movable = dict(by_suffix)
    for row in roster:
        if row.last_log and row.device in by_suffix:
            by_suffix[row.device].include(row.last_log)
        if row.is_closed:
            movable.pop(row.device, None)
    has_moved = True
    while has_moved:
        witnesses = [cursor.close.body for cursor in cursors if cursor.close and cursor.close.body.was_selling]
        seen = set[bytes]().union(*(close.seen_logs() for close in witnesses))
        if any(cursor.close is None and cursor.history.device.serial in active for cursor in cursors):
            seen |= {item for cursor in cursors for item in cursor.history.seen_items()}
        has_moved = False
        for item in seen:
            if (cursor := movable.get(item[:PREFIX_BYTES])) is not None:
                has_moved |= cursor.include(item[PREFIX_BYTES:])
