"""Divide the selling devices' money logs into nights (docs/spec/night.md).

A device's night ends at its next close, and the logs that it opens afterwards belong to the following night. A mere
shutdown is passed over if the night demonstrably went on: the close of another device, or a NIGHT_END entry, names a
log that the device opened after it. A night is therefore the earliest consistent cut of closes. Whoever has all the
closes of that cut computes the same one, whatever else arrives later.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import count

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING
from mesh.entries.night import (
    EVERY_NIGHT,
    PREFIX_BYTES,
    CloseBody,
    NightEndBody,
    RosterRow,
    WriteOffBody,
    serial_suffix,
)
from mesh.views.device_views import DeviceViews
from mesh.views.monitoring.closes import Signed


@dataclass(frozen=True, slots=True)
class DeviceNight:
    """One selling device's part of one night."""

    device: DeviceCertificate
    close: Signed[CloseBody] | None
    heads: Mapping[bytes, int]
    """The last seq of each money log that its closes have named, in this night or an earlier one."""
    logs: tuple[bytes, ...]
    """The ids of its stored money logs that belong to this night, oldest first."""
    has_later_sales: bool
    write_off: Signed[WriteOffBody] | None


@dataclass(frozen=True, slots=True)
class Night:
    number: int
    devices: tuple[DeviceNight, ...]
    is_ended: bool
    """True once `tapmesh night close` has archived it."""

    def part_of(self, serial: int) -> DeviceNight | None:
        return next((part for part in self.devices if part.device.serial == serial), None)

    def is_running(self, active: Container[int]) -> bool:
        return not self.is_ended and any(part.close is None and part.device.serial in active for part in self.devices)

    def end_body(self) -> NightEndBody:
        """Return the statement that ends this night with its present devices and logs."""
        rows = (
            RosterRow(serial_suffix(part.device.serial), b"".join(part.logs[-1:])[:PREFIX_BYTES], bool(part.close))
            for part in self.devices
        )
        return NightEndBody(self.number, tuple(rows))


def find_nights(views: DeviceViews, active: Container[int] = ()) -> list[Night]:
    """Return the nights that have begun, oldest first; always at least one. A night begins with a sale or a tap.

    `active` has the serials of the devices that are running. If one of them has yet to close, it is going to name the
    logs of restarted devices, so those count as open already.
    """
    write_offs, ends = views.closes.write_offs(), views.closes.night_ends()
    histories = [
        _History(views, device, [entry for entry in write_offs if entry.body.serial == device.serial])
        for device in views.devices.all()
        if device.roles & SELLING
    ]
    nights: list[Night] = []
    for attempt in count():
        number = len(nights) + 1
        night_ends = [end for end in ends if end.night == number]
        roster = [row for end in night_ends for row in end.roster]
        named = {row.device for row in roster}
        members = [history for history in histories if not night_ends or history.suffix in named]
        begun = {item for history in histories for item in history.seen_items()}
        cursors = [_Cursor(history, number, begun if attempt else None) for history in members]
        _find_cut(cursors, roster, () if night_ends else active)
        night = Night(number, tuple(cursor.finish() for cursor in cursors), bool(night_ends))
        is_last = not any(history.has_more() for history in histories)
        # Devices that were merely started and stopped before the event make no night.
        if is_last or night.is_ended or any(map(_has_business, night.devices)):
            nights.append(night)
        if is_last:
            break
    return nights


def _has_business(part: DeviceNight) -> bool:
    is_excused = part.write_off is not None and part.write_off.body.night != EVERY_NIGHT
    return bool(part.logs or part.heads or is_excused or (part.close and part.close.body.is_final))


def current_night(nights: Sequence[Night], active: Container[int]) -> Night:
    """Return the first night in which a device is still selling, or else the newest."""
    return next((night for night in nights if night.is_running(active)), nights[-1])


def reopened_logs(nights: Sequence[Night], views: DeviceViews, own_serial: int) -> bytes:
    """Return the `seen` field of a CLOSE: the newest money log of each other device that has closed before."""
    newest = {
        part.device.serial: part.logs[-1][:PREFIX_BYTES] for night in nights for part in night.devices if part.logs
    }
    reopened = (serial for serial in newest if serial != own_serial and views.closes.closes(serial))
    return b"".join(serial_suffix(serial) + newest[serial] for serial in reopened)


class _History:
    """The closes and money logs of a device that no night has taken yet."""

    def __init__(
        self, views: DeviceViews, device: DeviceCertificate, write_offs: Sequence[Signed[WriteOffBody]]
    ) -> None:
        self.device, self.write_offs = device, write_offs
        self.geneses, self.has_sales = views.closes.geneses, views.closes.has_sales
        self.closes, self.logs = views.closes.closes(device.serial), views.closes.money_logs(device.serial)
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
        self._write_off = next((one for one in history.write_offs if one.body.night in {night, EVERY_NIGHT}), None)
        self._until_ms = next((one.time_ms for one in history.write_offs if one.body.night == night), None)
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
        before = self.close
        while prefix not in self.history.taken and (close := self.close) is not None and not close.body.is_final:
            if any(head.log_id.startswith(prefix) for head in close.body.money):
                break
            self.close = next(self._candidates, None)
        return self.close is not before

    def finish(self) -> DeviceNight:
        """Remove this night's closes and logs from the history, and return them."""
        history, close, until_ms = self.history, self.close, self._until_ms
        if close is not None:
            later, end = history.logs_after(close), history.closes.index(close) + 1
        elif until_ms is not None:
            later = [log_id for log_id in history.logs if history.geneses[log_id].time_ms > until_ms]
            end = sum(one.time_ms <= until_ms for one in history.closes)
        else:
            later, end = [], len(history.closes)
        heads = dict(history.heads)
        for head in (head for taken in history.closes[:end] for head in taken.body.money):
            heads[head.log_id] = max(head.seq, heads.get(head.log_id, 0))
        history.heads, history.closes = heads, history.closes[end:]
        logs, history.logs = tuple(log_id for log_id in history.logs if log_id not in later), later
        history.taken |= {log_id[:PREFIX_BYTES] for log_id in (*logs, *history.heads)}
        has_later_sales = any(map(history.has_sales, later))
        return DeviceNight(history.device, close, history.heads, logs, has_later_sales, self._write_off)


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
