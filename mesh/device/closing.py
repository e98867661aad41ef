"""A selling device's own decisions about closing its night (docs/spec/night.md)."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from mesh.core.chain import KnownHead
from mesh.core.kinds import Kind, Lane
from mesh.device.own_logs import EntryDraft
from mesh.entries.end import UnfinishedTap, end_bodies
from mesh.entries.night import CloseBody
from mesh.limits import KNOWN_HEADS_MAX
from mesh.views.device_views import DeviceViews
from mesh.views.night.nights import DeviceNight, current_night, find_nights, reopened_logs


def closing_drafts(
    views: DeviceViews, serial: int, unfinished: Sequence[UnfinishedTap], *, is_final: bool
) -> Callable[[Sequence[KnownHead], KnownHead | None], list[EntryDraft]]:
    """Return a function from the heads of the device's finished logs and of its open money log to CLOSE and END.

    The views are read now, so that the function can run in the writer's thread.
    """
    seen = reopened_logs(find_nights(views), views, serial)
    money_logs = set(views.closes.money_logs(serial))

    def drafts(earlier: Sequence[KnownHead], current: KnownHead | None) -> list[EntryDraft]:
        newest = [current] if current is not None and current.seq else []
        heads = [*(head for head in earlier if head.seq and head.log_id in money_logs), *newest]
        close = CloseBody(is_final, tuple(heads[-KNOWN_HEADS_MAX:]), bool(newest), seen)
        ends = [EntryDraft(Lane.CONTROL, Kind.END, body.encode()) for body in end_bodies(current, unfinished)]
        return [EntryDraft(Lane.CONTROL, Kind.CLOSE, close.encode()), *ends]

    return drafts


def is_closed(views: DeviceViews, serial: int) -> bool:
    """Return True if another close would add nothing, and could be mistaken for that of the next night."""
    part = _current_part(views, serial)
    return part is not None and part.close is not None and not part.has_later_sales


def is_close_final(views: DeviceViews, serial: int) -> bool:
    """Return False if the device has already closed a night that is still running: it must not close the next one."""
    part = _current_part(views, serial)
    return part is None or part.close is None


def is_close_overdue(views: DeviceViews, serial: int) -> bool:
    """Return True if a night has been archived without the device's close."""
    parts = (night.part_of(serial) for night in find_nights(views) if night.is_ended)
    return any(part is not None and part.close is None and part.write_off is None for part in parts)


def has_unknown_night_ended(views: DeviceViews) -> bool:
    """Return True if a night has been archived whose sales have not arrived yet."""
    return max((end.night for end in views.closes.night_ends()), default=0) > len(find_nights(views))


def _current_part(views: DeviceViews, serial: int) -> DeviceNight | None:
    """A reader cannot tell which devices are running, so it assumes that all are, unless they were given up."""
    given_up = {*views.trust.revocations.serials(), *(entry.body.serial for entry in views.closes.write_offs())}
    active = {device.serial for device in views.devices.all()} - given_up
    return current_night(find_nights(views, active), active).part_of(serial)
