"""Divide the selling devices' money logs into nights (docs/spec/night.md).

Each money log states its night, and so does each close. No clock takes part, and neither does a stop or a restart.
"""

from collections import defaultdict
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Final

from mesh.core.kinds import SELLING
from mesh.limits import NIGHTS_MAX
from mesh.payments.entries.night import NightEndBody, serial_suffix
from mesh.payments.entries.night_mark import NightEvent
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.division import WHOLE_LOG, DeviceNight, Night
from mesh.payments.views.night.inferred import inferred_nights
from mesh.payments.views.night.record import DeviceRecord, merge_heads
from mesh.payments.views.night.reopenings import with_reopenings
from mesh.payments.views.night.unnumbered import UnnumberedHistory

DEVICES_PER_STEP: Final = 32
_BETWEEN_NIGHTS_MS: Final = 4 * 3_600_000
"""Sooner after the last close, a new device may be replacing a bar that goes on selling."""
type _Spans = dict[int, dict[bytes, range]]
"""The seqs of one device's money logs, by night and log id."""


def find_nights(views: DeviceViews) -> list[Night]:
    """Return the nights that have begun, oldest first; always at least one. Any corrections come last."""
    *_, nights = find_nights_in_steps(views)
    assert nights is not None
    return nights


def find_nights_in_steps(views: DeviceViews) -> Iterator[list[Night] | None]:
    """Yield None after each short step, and then the result. Start again if closes or trust change in between."""
    if not views.archive_format.has_numbered_nights:
        yield inferred_nights(views)
        return
    sign_offs, archives = defaultdict(list), defaultdict[int, list[NightEndBody]](list)
    for entry in views.closes.sign_offs():
        sign_offs[entry.body.serial].append(entry)
    for end in views.closes.night_ends():
        archives[min(end.body.night, NIGHTS_MAX)].append(end.body)
    sellers = [device for device in views.devices.all() if device.roles & SELLING]
    records = yield from _in_steps(DeviceRecord(views, device, sign_offs[device.serial]) for device in sellers)
    unnumbered = UnnumberedHistory(views, records, archives)
    newest = max(opened_night(views), *archives, *(close.night for one in records for close in one.closes), 1)
    sold = yield from _in_steps(max(_nights_with_sales(views, one, unnumbered, newest), default=0) for one in records)
    newest = max([newest, *sold])
    last, first = views.closes.last_night(), views.closes.first_nights()
    total = newest if last is None else last + 1
    devices = yield from _in_steps(_DeviceNights(views, record, unnumbered, newest, total) for record in records)
    nights = []
    for number in range(1, (last or newest) + 1):
        nights.append((yield from _night(number, devices, archives.get(number, ()), first)))  # noqa: PERF401
    if rules_of(views.money_rules()).confirms_reopenings:
        by_serial = {record.device.serial: record for record in records}
        nights = yield from _in_steps(
            (with_reopenings(one, archives.get(one.number, ()), by_serial) for one in nights), 1
        )
    if last is not None and (late := tuple(one.part(total) for one in devices if one.spans[total])):
        nights.append(Night(total, late, total in archives, is_corrections=True))
    yield nights


def _in_steps[Item](items: Iterator[Item], count: int = DEVICES_PER_STEP) -> Generator[None, None, list[Item]]:
    """Collect lazily computed items, and yield before each `count` of them."""
    collected: list[Item] = []
    while True:
        yield
        if not (step := list(islice(items, count))):
            return collected
        collected += step


def current_night(nights: Sequence[Night]) -> Night:
    """Return the newest night that has begun, which is the last one once the event has ended."""
    return next(night for night in reversed(nights) if not night.is_corrections)


def night_for_new_device(views: DeviceViews, now_ms: int) -> int:
    """Return the current night, or the next if that is over. In doubt it is not, so that it waits for the device."""
    night = current_night(find_nights(views))
    is_closed = all(one.close or one.write_off or one.device.serial in views.trust.revocations for one in night.devices)
    closed_ms = max((one.close.time_ms for one in night.devices if one.close), default=now_ms)
    is_declared_over = night.is_ended or views.closes.last_night() is not None
    is_over = is_declared_over or (is_closed and now_ms - closed_ms >= _BETWEEN_NIGHTS_MS)
    return min(night.number + is_over, NIGHTS_MAX)


def opened_night(views: DeviceViews) -> int:
    """Return the newest night that a device has said it opened, closed or sold in, or 0."""
    view = views.closes
    marks = (mark.body for mark in view.marks())
    newest = max((mark.night for mark in marks if mark.event in {NightEvent.OPENED, NightEvent.CLOSED}), default=0)
    for log_id, night in view.stated_nights.items():
        if night > newest and view.has_sales(log_id) and not _is_cut_off(views, log_id):
            newest = night
    return newest


def _is_cut_off(views: DeviceViews, log_id: bytes) -> bool:
    return views.trust.is_revoked(log_id) and not views.trust.log_trust(log_id).counted_to


def _divide(record: DeviceRecord, unnumbered: UnnumberedHistory, newest: int) -> Iterator[tuple[int, bytes, range]]:
    for log_id in record.known:
        night = unnumbered.fixed.get(log_id) or record.stated.get(log_id)
        for number, span in ({night: WHOLE_LOG} if night else unnumbered.divide(record, log_id, newest)).items():
            yield number, log_id, span


def _nights_with_sales(
    views: DeviceViews, record: DeviceRecord, unnumbered: UnnumberedHistory, newest: int
) -> Iterator[int]:
    """A thief's sales begin no night."""
    for night, log_id, span in _divide(record, unnumbered, newest):
        if views.closes.has_sales(log_id) and record.is_trusted(log_id) and not (record.is_revoked and span.start):
            yield night


def _night(
    number: int, devices: Sequence[_DeviceNights], ends: Sequence[NightEndBody], first: Mapping[int, int]
) -> Generator[None, None, Night]:
    """A night waits for the devices that were enrolled by then, or that its archive lists, and any with money in it."""
    listed = {row.device for end in ends for row in end.roster}
    if not ends:
        listed = {one.suffix for one in devices if first.get(one.serial, 1) <= number or one.known(1, number)}
    members = (one for one in devices if one.suffix in listed or one.spans[number])
    parts = yield from _in_steps(one.part(number) for one in members)
    return Night(number, tuple(parts), bool(ends))


class _DeviceNights:
    """One device's money logs by night. Whatever lies beyond night `total` counts in that one."""

    def __init__(
        self, views: DeviceViews, record: DeviceRecord, unnumbered: UnnumberedHistory, newest: int, total: int
    ) -> None:
        self._record, self._unnumbered = record, unnumbered
        self.serial, self.suffix = record.device.serial, serial_suffix(record.device.serial)
        self.spans: _Spans = defaultdict(dict)
        for night, log_id, span in _divide(record, unnumbered, newest):
            spans = self.spans[min(night, total)]
            spans[log_id] = range(spans.get(log_id, span).start, span.stop)
        self._last_sold = max(
            (night for night, spans in self.spans.items() if any(map(views.closes.has_sales, spans))), default=0
        )
        own_closes = (close.night for close in record.closes if not close.by_manager)
        self._current = max(record.stated_night, self._last_sold, *own_closes)
        self._opened = {mark.night for mark in record.marks if mark.event is NightEvent.OPENED}

    def known(self, first: int, last: int) -> dict[bytes, int]:
        return self._heads(spans for night, spans in self.spans.items() if first <= night <= last)

    def _heads(self, nights: Iterable[Mapping[bytes, range]]) -> dict[bytes, int]:
        return merge_heads((log, min(self._record.known[log], span[-1])) for one in nights for log, span in one.items())

    def part(self, night: int) -> DeviceNight:
        record, spans = self._record, self.spans[night]
        known = self._heads([spans])
        close = record.close_for(night, known)
        write_off = record.write_off_for(night, known)
        write_off = write_off or self._unnumbered.write_off_for(record, night, last_sold=self._last_sold)
        if close is not None and close.night > night:  # It may have moved on before the evening was over.
            known = self.known(night, close.night)
        is_reopened = close is None and record.has_closed(night)
        return DeviceNight(
            device=record.device,
            spans={log_id: span for log_id, span in spans.items() if log_id in record.logs},
            known=known,
            close=close,
            write_off=write_off,
            is_reopened=is_reopened,
            has_later_sales=is_reopened or self._last_sold > night,
            current_night=self._current,
            has_opened=bool(spans) or night in self._opened or not any(record.closes_of(night - 1)),
            numbers_nights=record.numbers_nights,
        )
