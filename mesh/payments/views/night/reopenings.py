"""Sales that reopen a night after its archive or a long break, and the closes in doubt (docs/spec/night.md).

Such a sale is either a last beer, or the first of an evening that nobody has opened. No entry tells which, and in the
second case any other bar may be selling unseen. So each of them has to confirm its close, by naming those sales' logs.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from mesh.payments.entries.night import PREFIX_BYTES, NightEndBody, RosterRow, serial_suffix
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.views.night.division import DeviceNight, Night
from mesh.payments.views.night.record import DeviceRecord
from mesh.values import replace

REOPENINGS_MAX: Final = 256
"""This many log ids fit into any CLOSE entry."""
_BREAK_MS: Final = 6 * 3_600_000
"""If two closes of a device are this far apart, the sales between them may be another evening's."""


def with_reopenings(night: Night, archives: Sequence[NightEndBody], records: Mapping[int, DeviceRecord]) -> Night:
    """Mark the devices that have to confirm their close. `records` are by serial."""
    logs = {
        log_id for part in night.devices for log_id in _after_break(night.number, part, records[part.device.serial])
    }
    for rows in ({row.device: row for row in archive.roster} for archive in archives):
        for part in night.devices:
            serial = part.device.serial
            reopenings = _find_reopenings(night.number, part, records[serial], rows.get(serial_suffix(serial)))
            if reopenings and part.close is None and part.write_off is None:
                return night  # It waits for that bar first: a confirmation must follow the last sale, not the first.
            logs.update(reopenings)
    if not (named := sorted(logs)[:REOPENINGS_MAX]):
        return night
    parts = (_require_confirmation(night.number, part, records[part.device.serial], named) for part in night.devices)
    return replace(night, devices=tuple(parts))


def _after_break(night: int, part: DeviceNight, record: DeviceRecord) -> list[bytes]:
    """Return the reopenings of a device that closed again much later. Without an archive, only its clock shows that."""
    earlier = (one.time_ms for one in record.closes_of(night) if not one.by_manager)
    if part.close is None or part.close.time_ms - min(earlier, default=part.close.time_ms) < _BREAK_MS:
        return []
    return _find_reopenings(night, part, record, None)


def _find_reopenings(night: int, part: DeviceNight, record: DeviceRecord, row: RosterRow | None) -> list[bytes]:
    """Return the logs that may have sales after both an archive and a close or write-off of the device."""
    if record.is_revoked or not record.numbers_nights:
        return []
    logs = record.oldest_first(part.known)
    if row is not None and row.last_log:
        last = next((at for at, log_id in enumerate(logs) if log_id[:PREFIX_BYTES] == row.last_log), len(logs))
        is_finished = row.is_closed or part.close is None  # Otherwise it may have grown since the archive.
        logs = logs[last + is_finished :]
    signed = [close.heads for close in record.closes_of(night)] + _write_offs(record, night)
    unknown_night = night if part.close is None else part.close.night
    return [
        log_id
        for log_id in logs
        if record.stated.get(log_id, unknown_night) == night
        and not all(record.covers(heads, {log_id: part.known[log_id]}) for heads in signed)
    ]


def _require_confirmation(night: int, part: DeviceNight, record: DeviceRecord, logs: Iterable[bytes]) -> DeviceNight:
    """A device that is in a later night, or revoked, has nothing to add to this one."""
    others = tuple(log_id for log_id in logs if log_id not in part.known)
    if not others or part.current_night > night or record.is_revoked:
        return part
    is_confirmed = any(all(map(close.names, others)) for close in record.closes_of(night))
    is_given_up = any(one.body.type is SignOffType.LOST for one in record.sign_offs) or any(
        heads.keys() >= set(others) for heads in _write_offs(record, night)
    )
    write_off = part.write_off if is_given_up else None
    return replace(part, reopenings=others, is_confirmed=is_confirmed, write_off=write_off)


def _write_offs(record: DeviceRecord, night: int) -> list[Mapping[bytes, int]]:
    bodies = (entry.body for entry in record.sign_offs)
    return [body.heads for body in bodies if body.type is SignOffType.WRITTEN_OFF and body.night == night]
