"""A selling device's own decisions about its night: which one it is in, and what it signs (docs/spec/night.md)."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import KnownHead
from mesh.core.entry import ID_BYTES
from mesh.core.kinds import Kind, Lane
from mesh.device.own_logs import EntryDraft
from mesh.limits import KNOWN_HEADS_MAX, NIGHTS_MAX
from mesh.payments.entries.end import UnfinishedTap, deposit_bodies, end_bodies
from mesh.payments.entries.night import PREFIX_BYTES, CloseBody, NightEndBody, serial_suffix
from mesh.payments.entries.night_mark import NightEvent, NightMark, SignOffType
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.division import Close, Night
from mesh.payments.views.night.nights import find_nights, opened_night
from mesh.payments.views.night.record import DeviceRecord

CONFIRMATIONS_MAX: Final = 20
"""After this many closes of one night, only staff can confirm it. A stolen key could otherwise use up the quota."""


@dataclass(frozen=True, slots=True)
class ReaderNight:
    """The night that a reader is in."""

    number: int
    closed_ms: int | None = None
    """When it closed this night, by its own clock; None if it has not, or has sold since."""
    is_event_over: bool = False
    """True if a manager has ended the event before this night, so that whatever it records is a correction."""
    is_archived: bool = field(default=False, compare=False)
    """True if this night is archived, so that staff may open the next one without closing it again."""

    @property
    def is_closed(self) -> bool:
        return self.closed_ms is not None


class Step(Struct, frozen=True):
    """What a reader signs next: the close of one night, the mark of entering another, or both."""

    close: int | None = None
    enter: NightMark | None = None
    confirms: tuple[bytes, ...] = ()
    """If the close only repeats an earlier one, the logs with which others have reopened the night since."""


def reader_night(views: DeviceViews, device: DeviceCertificate) -> ReaderNight:
    """Return the newest night of the device's own history, from whichever store."""
    own, close = _last_night(views, device)
    number = max(1, own)
    is_over = number > (views.closes.last_night() or NIGHTS_MAX)
    return ReaderNight(number, None if close is None else close.time_ms, is_over, number <= _archived_night(views))


def follow_step(views: DeviceViews, device: DeviceCertificate, nights: Sequence[Night] = ()) -> Step | None:
    """Return how a reader moves on by itself, after what it has heard; None if it stays.

    It leaves a night that it has finished and that others have left. It has finished a night that it has closed once,
    that is archived or that a manager has signed for, and any night before its first entry. An archive alone only
    makes it close, once: a last sale must not begin the next night. Pass `nights` if they have just been found.
    """
    archived, first = _archived_night(views), views.closes.first_nights().get(device.serial, 1)
    opened = opened_night(views)
    target = max(opened, archived, first, min((views.closes.last_night() or 0) + 1, NIGHTS_MAX))
    if target == 1 and not archived and not views.closes.closes(device.serial):
        return None
    own, close = _last_night(views, device)
    record = DeviceRecord(views, device, ())
    if target <= own:
        if close is not None:
            has_room = sum(one.night == own for one in record.closes) < CONFIRMATIONS_MAX
            return _confirm_step(views, device, own, nights) if has_room else None
        return Step(close=own) if own == archived and not record.has_closed(own) else None
    enter = NightMark(NightEvent.ENTERED, target)
    if archived >= max(1, own):
        return Step(None if close is not None and own == archived else archived, enter)
    if close is not None or not own:
        return Step(None, enter)
    is_early_sale = record.has_closed(own) and opened > own
    return Step(own, enter) if is_early_sale or _is_signed_off(views, device.serial, own) else None


def _confirm_step(
    views: DeviceViews, device: DeviceCertificate, night: int, nights: Sequence[Night] = ()
) -> Step | None:
    part = next((one.part_of(device.serial) for one in nights or find_nights(views) if one.number == night), None)
    return None if part is None or part.is_confirmed else Step(close=night, confirms=part.reopenings)


def open_step(views: DeviceViews, device: DeviceCertificate) -> Step | None:
    """Return what staff's request to open a night signs; None if the reader is in a night that is known to be open."""
    night = reader_night(views, device)
    if night.is_archived and not night.is_closed:
        return Step(night.number, NightMark(NightEvent.OPENED, night.number + 1))
    number = min(night.number + night.is_closed, NIGHTS_MAX)
    is_news = number > night.number or number > max(1, opened_night(views))
    return Step(enter=NightMark(NightEvent.OPENED, number)) if is_news else None


def night_to_close(views: DeviceViews, device: DeviceCertificate) -> int:
    """Return the night that `close` is about: the reader's own, or the one before if that is not known to have begun.

    The event's end moves readers on while their staff may still be closing, and nobody may close a night in advance.
    """
    number = reader_night(views, device).number
    return number if number <= max(1, opened_night(views)) else min(number, find_nights(views)[-1].number)


def close_step(views: DeviceViews, device: DeviceCertificate, unfinished: Sequence[UnfinishedTap] = ()) -> Step | None:
    """Return what `close` signs; None if another close would add nothing."""
    night, number = reader_night(views, device), night_to_close(views, device)
    again = Step(close=number) if unlisted_taps(views, device, unfinished) else None
    if number == night.number:
        return (_confirm_step(views, device, number) or again) if night.is_closed else Step(close=number)
    part = find_nights(views)[number - 1].part_of(device.serial)
    return again if part is None or part.close is not None else Step(close=number)


def unlisted_taps(views: DeviceViews, device: DeviceCertificate, taps: Sequence[UnfinishedTap]) -> set[UnfinishedTap]:
    """A torn tap has no entry, so the office knows of it only once an END entry lists it."""
    return set(taps).difference(*(end.body.unfinished for end in views.closes.shutdowns(device.serial)))


def archive_drafts(end: NightEndBody) -> list[EntryDraft]:
    """Return the entries with which a gateway or a manager announces the archive of a night."""
    mark = NightMark(NightEvent.ARCHIVED, end.night)
    return [
        EntryDraft(Lane.CONTROL, Kind.NIGHT_MARK, mark.encode()),
        EntryDraft(Lane.CONTROL, Kind.NIGHT_END, end.encode()),
    ]


def _archived_night(views: DeviceViews) -> int:
    return min(max((end.body.night for end in views.closes.night_ends()), default=0), NIGHTS_MAX - 1)


def _last_night(views: DeviceViews, device: DeviceCertificate) -> tuple[int, Close | None]:
    """Return the newest night in which the device has recorded anything, or 0, and its close of all that."""
    record = DeviceRecord(views, device, ())
    has_stated = any(mark.event.is_by_reader for mark in record.marks) or any(
        map(views.closes.has_sales, record.stated)
    )
    if has_stated or (len(record.stated) == len(record.logs) and not record.close_entries):
        return record.stated_night, record.close_for(record.stated_night, record.known)
    # It has just been upgraded, so its history has to be numbered first.
    parts = {night.number: part for night in find_nights(views) if (part := night.part_of(device.serial)) is not None}
    own = max((part.current_night for part in parts.values()), default=0)
    return own, parts[own].close if own in parts else None


def _is_signed_off(views: DeviceViews, serial: int, night: int) -> bool:
    lost = (entry.body for entry in views.closes.sign_offs() if entry.body.type is SignOffType.LOST)
    return any(one.serial == serial and one.night >= night for one in lost) or any(
        (entry.body.serial, entry.body.night) == (serial, night) for entry in views.closes.write_offs()
    )


class StepWriter:
    """Turns a step into entries. The views are read at once, so that :meth:`drafts` can run in the writer's thread."""

    def __init__(
        self, views: DeviceViews, device: DeviceCertificate, step: Step, unfinished: Sequence[UnfinishedTap]
    ) -> None:
        self._step, self._unfinished = step, unfinished
        self._known = DeviceRecord(views, device, ()).known
        self._seen = b"" if step.close is None else b"".join(step.confirms) + _newest_logs(views, device.serial)

    def drafts(self, earlier: Sequence[KnownHead], current: KnownHead | None) -> list[EntryDraft]:
        """Return the entries, given the heads of the device's finished logs and of its open money log."""
        entries: list[tuple[Kind, bytes]] = []
        if self._step.close is not None:
            close = CloseBody(True, self._heads(earlier, current), bool(current and current.seq), self._seen)
            entries += [(Kind.UNFINISHED_DEPOSITS, body.encode()) for body in deposit_bodies(self._unfinished)]
            entries += [(Kind.NIGHT_MARK, NightMark(NightEvent.CLOSED, self._step.close).encode())]
            entries += [(Kind.CLOSE, close.encode())]
            entries += [(Kind.END, body.encode()) for body in end_bodies(current, self._unfinished)]
        if self._step.enter is not None:
            entries += [(Kind.NIGHT_MARK, self._step.enter.encode())]
        return [EntryDraft(Lane.CONTROL, kind, body) for kind, body in entries]

    def _heads(self, earlier: Sequence[KnownHead], current: KnownHead | None) -> tuple[KnownHead, ...]:
        """Name every money log that the device knows of. One that own.db has lost is named without an entry id."""
        written = {head.log_id: head for head in earlier if head.log_id in self._known}
        written |= {current.log_id: current} if current and current.seq else {}
        heads = {log_id: KnownHead(log_id, seq, bytes(ID_BYTES)) for log_id, seq in self._known.items()}
        heads |= {log_id: head for log_id, head in written.items() if head.seq >= self._known.get(log_id, 0)}
        return tuple(heads.values())[-KNOWN_HEADS_MAX:]


def _newest_logs(views: DeviceViews, own_serial: int) -> bytes:
    """Return the `seen` field of a CLOSE, from which earlier releases infer nights."""
    others = (device.serial for device in views.devices.all() if device.serial != own_serial)
    stopped = (serial for serial in others if views.closes.shutdowns(serial))
    newest = ((serial, log_id) for serial in stopped for log_id in views.closes.money_logs(serial)[-1:])
    return b"".join(serial_suffix(serial) + log_id[:PREFIX_BYTES] for serial, log_id in newest)
