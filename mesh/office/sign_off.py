"""Sign a manager's decisions about nights: write-offs, closes, retirements and the end of the event.

Each decision covers only what the manager's device stores (docs/spec/night.md), so callers sync first. Repeating one
signs nothing, unless more of the device's entries have arrived.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.device.own_logs import EntryDraft
from mesh.errors import LocalError
from mesh.payments.entries.night import REASON_CHARS_MAX
from mesh.payments.entries.night_mark import NightEvent, NightMark, SignOff, SignOffType
from mesh.payments.running.device import Device
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.completeness import measure_nights
from mesh.payments.views.night.division import OPEN_STATES, DeviceProgress, Night
from mesh.payments.views.night.nights import current_night, find_nights, opened_night
from mesh.payments.views.night.remedies import Remedies
from mesh.payments.views.night.sign_off import draft_sign_off, sign_off_entries
from mesh.shell.identity.authority import Authority


@dataclass(frozen=True, slots=True)
class SignedOff:
    device: DeviceCertificate
    label: str
    decision: SignOff
    is_new: bool
    missing_entries: int
    """The number of the device's entries that the night still waits for."""


@dataclass(frozen=True, slots=True)
class EventEnd:
    last_night: int | None
    """None if the event goes on."""
    is_new: bool
    corrections: tuple[DeviceCertificate, ...] = ()
    """The devices that have recorded money after the last night."""


class _ManagerLogs:
    """The `LogExtents` of an open device."""

    def __init__(self, manager: Device) -> None:
        self.views, self._logs = manager.views, manager.node.frontier.logs

    def held_seq(self, log_id: bytes) -> int:
        return self._logs[log_id].highest_seq if log_id in self._logs else -1

    def settled_seq(self, log_id: bytes) -> int:
        return self.views.receipts.safe_seq(log_id)


def check_reason(reason: str) -> None:
    if len(reason) > REASON_CHARS_MAX or not reason.isprintable():
        raise LocalError(f"the reason must be one line of at most {REASON_CHARS_MAX} characters; nothing was changed")


async def sign_off(
    manager: Device,
    devices: Sequence[DeviceCertificate],
    sign_off_type: SignOffType,
    night: int | None = None,
    reason: str = "",
) -> list[SignedOff]:
    """Close or write off selling devices, all or none. Raises `LocalError`.

    Without `night`, each decision is for the first night that waits for its device, or else the current one.
    `SignOffType.LOST` takes no night.
    """
    views = manager.views
    check_reason(reason)
    _require_trusted(manager)
    if other := next((device for device in devices if not device.roles & SELLING), None):
        raise LocalError(
            f"{other.name} is not a reader or till, so it is not needed to complete a night; nothing was changed"
        )
    nights = find_nights(views)
    if night is not None:
        _require_begun(night, len(nights))
    before, default = _measure(manager), current_night(nights).number
    decisions = []
    for device in devices:
        awaiting = (number for (number, serial), one in before.items() if serial == device.serial and _is_awaited(one))
        number = None if sign_off_type is SignOffType.LOST else night or next(awaiting, default)
        decisions.append(draft_sign_off(views, device, sign_off_type, number, reason))
    signed = [entry.body for entry in views.closes.sign_offs()]
    await _commit(manager, (entry for one in decisions if one not in signed for entry in sign_off_entries(one)))
    missing = {key: one.missing_entries for key, one in _measure(manager).items() if one.is_lacking}
    label = Remedies(views.devices.all()).label
    return [
        SignedOff(device, label(device), one, one not in signed, missing.get((one.night, one.serial), 0))
        for device, one in zip(devices, decisions, strict=True)
    ]


def _measure(manager: Device) -> dict[tuple[int, int], DeviceProgress]:
    """Return the progress by night and serial, oldest night first."""
    nights = measure_nights(_ManagerLogs(manager), find_nights(manager.views))
    return {(night.night.number, one.part.device.serial): one for night in nights for one in night.devices}


def _is_awaited(progress: DeviceProgress) -> bool:
    """Entries that only the ledger lacks do not count: no decision gives those up."""
    return progress.state in OPEN_STATES or progress.is_lacking


async def record_retirements(manager: Device, authority: Authority) -> None:
    """Sign each retirement that only the registry has. A revocation needs none."""
    views = manager.views
    if manager.certificate.serial in views.trust.revocations:
        return
    exempt = {one.serial for one in authority.active_devices()} | {one.serial for one in authority.revocations()}
    retired = (one for one in authority.issued() if one.serial not in exempt)
    pending = (one for one in retired if not views.closes.is_retired(one.serial))
    decisions = (draft_sign_off(views, device, SignOffType.RETIRED) for device in pending)
    await _commit(manager, (entry for decision in decisions for entry in sign_off_entries(decision)))


async def end_event(manager: Device, night: int | None = None) -> EventEnd:
    """Make a night the last, by default the current one, in place of any other. Raises `LocalError`."""
    _require_trusted(manager)
    views = manager.views
    nights = find_nights(views)
    current = current_night(nights).number
    night = night or current
    _require_begun(night, max(current, opened_night(views)))
    if archived := [one.number for one in nights[night:] if one.is_ended and not one.is_corrections]:
        raise LocalError(
            f"night {archived[-1]} is archived, so the event cannot end with night {night}; nothing was changed"
        )
    is_new = await _commit(manager, _end_marks(views, night))
    return EventEnd(night, is_new, _corrections(find_nights(views)))


async def resume_event(manager: Device, night: int | None = None) -> EventEnd:
    """Withdraw the end of the event, which must be `night` if that is given. Raises `LocalError`."""
    _require_trusted(manager)
    last = manager.views.closes.last_night()
    if last is not None and night not in {None, last}:
        raise LocalError(f"the event ended with night {last}, not with night {night}; nothing was changed")
    return EventEnd(None, await _commit(manager, _end_marks(manager.views, None)))


def _end_marks(views: DeviceViews, last_night: int | None) -> list[tuple[Kind, bytes]]:
    """Return the marks that leave only `last_night` ended. Two offices may have signed the same mark."""
    signed = Counter((mark.body.event, mark.body.night) for mark in views.closes.marks())
    ended = {night for event, night in signed if event is NightEvent.EVENT_ENDED}
    marks: list[NightMark] = []
    for night in sorted(ended if last_night is None else ended | {last_night}):
        surplus = signed[NightEvent.EVENT_ENDED, night] - signed[NightEvent.EVENT_RESUMED, night]
        if night == last_night:
            marks += [NightMark(NightEvent.EVENT_ENDED, night)] * (1 - surplus)
        else:
            marks += [NightMark(NightEvent.EVENT_RESUMED, night)] * surplus
    return [(Kind.NIGHT_MARK, mark.encode()) for mark in marks]


def _corrections(nights: Sequence[Night]) -> tuple[DeviceCertificate, ...]:
    return tuple(part.device for night in nights if night.is_corrections for part in night.devices)


def _require_begun(night: int, newest: int) -> None:
    if night > newest:
        raise LocalError(
            f"night {night} has not begun: the latest night known to this office is night {newest}. Nothing was changed"
        )


def _require_trusted(manager: Device) -> None:
    if manager.certificate.serial in manager.trust.revocations:
        raise LocalError(f"{manager.certificate.name} is revoked, so its decision would have no effect")


async def _commit(manager: Device, entries: Iterable[tuple[Kind, bytes]]) -> bool:
    """Append the entries in one transaction. Return False if there are none."""
    drafts = [EntryDraft(Lane.CONTROL, kind, body) for kind, body in entries]
    if drafts:
        await manager.with_pen(lambda writer: writer.append_all(drafts))
    return bool(drafts)
