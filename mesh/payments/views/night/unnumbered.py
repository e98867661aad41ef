"""Give numbers to the closes and money logs of releases that did not state their night (docs/spec/night.md).

Only typed closes count. In doubt, one is taken for the earlier night, so that the later one still waits.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import count

from mesh.limits import NIGHTS_MAX
from mesh.payments.entries.night import EVERY_NIGHT, PREFIX_BYTES, CloseBody, NightEndBody, WriteOffBody, serial_suffix
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.division import WHOLE_LOG, WriteOff
from mesh.payments.views.night.inferred import InferredPart, archived_parts
from mesh.payments.views.night.record import DeviceRecord, close_from


class UnnumberedHistory:
    """Adds the typed closes of earlier releases to `records`. `archives` has the NIGHT_END bodies by night."""

    def __init__(
        self, views: DeviceViews, records: Sequence[DeviceRecord], archives: Mapping[int, Sequence[NightEndBody]]
    ) -> None:
        self._views, self._archives = views, archives
        self._write_offs = [one.body for one in views.closes.write_offs() if views.closes.companion(one) is None]
        self._inferred = archived_parts(views)
        self.fixed = {log_id: night for night, part in self._inferred if part.is_final for log_id in part.logs}
        """The night of each log that an archive of 0.2a has divided."""
        self._rows = {
            (night, row.device): row for night, ends in archives.items() for end in ends for row in end.roster
        }
        self._earliest = {log_id: night for record in records for log_id, night in self._earliest_nights(record)}
        self._seen = {
            serial_suffix(record.device.serial) + log_id[:PREFIX_BYTES]: self._earliest[log_id]
            for record in records
            for log_id in record.logs
            if self._earliest[log_id] > 1 and record.is_trusted(log_id) and views.closes.has_sales(log_id)
        }
        """The night of each log with sales after the first night, by the name that a CLOSE gives it."""
        for record in records:
            self._add_closes(record)

    def _earliest_nights(self, record: DeviceRecord) -> Iterator[tuple[bytes, int]]:
        """A log belongs to a later night than an archive that has its device as closed before it."""
        prefixes, first_later = [log_id[:PREFIX_BYTES] for log_id in record.logs], 0
        earliest = dict.fromkeys(record.logs, 1)
        for night in sorted(self._archives) if len(record.stated) < len(record.logs) else ():
            if (row := self._rows.get((night, serial_suffix(record.device.serial)))) is not None:
                if row.last_log and row.last_log not in prefixes:
                    break
                first_later = prefixes.index(row.last_log) + 1 if row.last_log else first_later
                earliest |= dict.fromkeys(record.logs[first_later:] if row.is_closed else (), _next(night))
        for log_id, night in earliest.items():
            yield log_id, self.fixed.get(log_id) or record.stated.get(log_id) or night

    def _add_closes(self, record: DeviceRecord) -> None:
        """A close counts for a later night than the previous one only if its author had heard of a sale in that."""
        entries, previous, suffix = record.close_entries, 0, serial_suffix(record.device.serial)
        for night, part in self._parts(record):
            if part.close is not None:
                record.add_close(close_from(part.close, night))
                entries, previous = [one for one in entries if one.id not in part.passed_closes], night
        for entry in entries:
            if entry.body.is_final and self._views.closes.companion(entry) is None:
                heard = self._newest_heard(entry.body, suffix)
                due = next(night for night in count(previous + 1) if not self._is_excused(record, night))
                previous = max(previous, min(heard, due))
                record.add_close(close_from(entry, previous))

    def _newest_heard(self, close: CloseBody, suffix: bytes) -> int:
        """Return the newest night in which the author of a close knew of a sale."""
        if not self._seen:
            return 1
        items = close.seen_logs() | {suffix + head.log_id[:PREFIX_BYTES] for head in close.money}
        return max((self._seen[item] for item in self._seen.keys() & items), default=1)

    def _parts(self, record: DeviceRecord) -> Iterator[tuple[int, InferredPart]]:
        return ((night, part) for night, part in self._inferred if part.device.serial == record.device.serial)

    def _is_excused(self, record: DeviceRecord, night: int) -> bool:
        """Return True if a manager has signed for the device's night, or that was archived without the device."""
        is_signed = any(one.body.night == night for one in record.sign_offs if one.body.type is not SignOffType.RETIRED)
        is_absent = night in self._archives and (night, serial_suffix(record.device.serial)) not in self._rows
        return is_signed or is_absent or any(one.night == night for one in self._write_offs_of(record))

    def _write_offs_of(self, record: DeviceRecord) -> Iterator[WriteOffBody]:
        return (body for body in self._write_offs if body.serial == record.device.serial)

    def divide(self, record: DeviceRecord, log_id: bytes, newest: int) -> dict[int, range]:
        """Return the seqs of a log by night: each entry is in the first night that was closed or written off with it.

        The others follow the device's last such night, if that is archived or the next has begun (`newest`). A log
        that the night's archive lists stays in it.
        """
        ends = [(close.night, close.heads) for close in record.closes]
        ends += [
            (one.body.night, one.body.heads) for one in record.sign_offs if one.body.type is SignOffType.WRITTEN_OFF
        ]
        spans, start = dict[int, range](), 0
        for night, heads in sorted(ends, key=lambda end: end[0]):
            if (seq := heads.get(log_id, 0)) >= max(1, start):
                first = spans[night].start if night in spans else start
                spans[night], start = range(first, seq + 1), seq + 1
        if start <= record.known[log_id]:
            excused = (body.night for body in self._write_offs_of(record))
            last = max((*(night for night, _ in ends), *excused), default=0)
            is_over = (last < newest or last in self._archives) and (start or not self._is_listed(record, log_id, last))
            night = _next(last) if is_over else last
            night = max(night, *spans, self._earliest.get(log_id, 1))
            spans[night] = range(spans[night].start if night in spans else start, WHOLE_LOG.stop)
        return spans

    def _is_listed(self, record: DeviceRecord, log_id: bytes, night: int) -> bool:
        """Return True if the archive of a night has this log in it."""
        row = self._rows.get((night, serial_suffix(record.device.serial)))
        later = record.logs[record.logs.index(log_id) :] if log_id in record.logs else ()
        return row is not None and any(one[:PREFIX_BYTES] == row.last_log for one in later)

    def write_off_for(self, record: DeviceRecord, night: int, *, last_sold: int) -> WriteOff | None:
        """Return a write-off without heads. It lapses on any sign that the device may have returned.

        `last_sold` is the last night in which the device has money.
        """
        if not self._write_offs:
            return None
        archived = next((part.write_off for number, part in self._parts(record) if number == night), None)
        last_closed = max((close.night for close in record.closes), default=0)
        has_returned = record.stated_night or (last_closed and not night > last_sold > last_closed)
        for body in self._write_offs_of(record):
            is_for_good = body.night == EVERY_NIGHT
            holds = not has_returned if is_for_good else body.night == night and night not in record.stated.values()
            if holds or (archived is not None and archived.body == body):
                return WriteOff(is_for_good, body.reason)
        return None


def _next(night: int) -> int:
    return min(night + 1, NIGHTS_MAX)
