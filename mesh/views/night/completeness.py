"""Decide whether a night is complete: nothing that a selling device recorded in it is missing or unsettled."""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence
from dataclasses import dataclass

from mesh.core.kinds import Lane, Role
from mesh.views.night.holdings import LogExtents
from mesh.views.night.nights import DeviceNight, Night
from mesh.views.night.report import DeviceState


@dataclass(frozen=True, slots=True)
class DeviceProgress:
    part: DeviceNight
    state: DeviceState
    missing_entries: int
    unsettled_entries: int
    unaccounted_logs: int
    """The money logs whose end is unknown although the device has closed: it lost its disk, or was copied."""

    @property
    def is_complete(self) -> bool:
        is_open = self.state in {DeviceState.ACTIVE, DeviceState.SILENT}
        is_lacking = self.state is not DeviceState.WRITTEN_OFF and bool(self.missing_entries or self.unaccounted_logs)
        return not (is_open or is_lacking or self.unsettled_entries)


@dataclass(frozen=True, slots=True)
class NightProgress:
    night: Night
    devices: tuple[DeviceProgress, ...]

    @property
    def is_complete(self) -> bool:
        return bool(self.devices) and all(device.is_complete for device in self.devices)


def measure_nights(holdings: LogExtents, nights: Sequence[Night], active: Container[int] = ()) -> list[NightProgress]:
    """Compare each night of :func:`~mesh.views.night.nights.find_nights` with the stored and settled entries."""
    revoked = holdings.views.trust.revocations
    has_ledger = any(Role.SETTLEMENT in one.roles and one.serial not in revoked for one in holdings.views.devices.all())
    excused: dict[int, set[bytes]] = {}
    return [
        NightProgress(
            night,
            tuple(
                _measure(holdings, part, excused.setdefault(part.device.serial, set()), active, has_ledger=has_ledger)
                for part in night.devices
            ),
        )
        for night in nights
    ]


def _measure(
    holdings: LogExtents, part: DeviceNight, excused: set[bytes], active: Container[int], *, has_ledger: bool
) -> DeviceProgress:
    """`excused` collects the device's logs that a write-off has given up, for the following nights."""
    serial, trust = part.device.serial, holdings.views.trust
    is_revoked = serial in trust.revocations
    known = dict(part.heads)
    for log_id, seq in _cutoffs(holdings, part):
        known[log_id] = max(seq, known.get(log_id, 0))
    held = {log_id: max(0, holdings.held_seq(log_id)) for log_id in (*known, *part.logs)}
    missing = sum(max(0, seq - held[log_id]) for log_id, seq in known.items() if log_id not in excused)
    unsettled = sum(max(0, seq - max(0, holdings.settled_seq(log_id))) for log_id, seq in held.items() if has_ledger)
    unaccounted = sum(
        held[log_id] > known.get(log_id, 0) or trust.contested_from(log_id) is not None
        for log_id in part.logs
        if part.close is not None and not is_revoked
    )
    if part.close is not None:
        state = DeviceState.CLOSED
    else:
        state = DeviceState.REVOKED if is_revoked else DeviceState.ACTIVE if serial in active else DeviceState.SILENT
    is_awaited = state is DeviceState.SILENT or (state is not DeviceState.ACTIVE and bool(missing or unaccounted))
    if part.write_off is not None and (is_awaited or (state is DeviceState.ACTIVE and part.write_off.body.night)):
        state = DeviceState.WRITTEN_OFF
        excused.update(held)
    return DeviceProgress(part, state, missing, unsettled, unaccounted)


def _cutoffs(holdings: LogExtents, part: DeviceNight) -> Iterator[tuple[bytes, int]]:
    """Yield the last trusted seq of the money logs of a device that was revoked before it closed."""
    statements = () if part.close else holdings.views.trust.revocations.holding(part.device.serial)
    for log_id, position in (item for statement in statements for item in statement.cut.items()):
        genesis = holdings.views.closes.geneses.get(log_id)
        if genesis is None or genesis.lane is Lane.MONEY:
            yield log_id, position.seq


def awaited_devices(progress: Sequence[NightProgress]) -> list[DeviceProgress]:
    """Return the devices that keep a report of the whole event provisional, each with its first incomplete night."""
    awaited: dict[int, DeviceProgress] = {}
    for device in (device for night in progress for device in night.devices if not device.is_complete):
        awaited.setdefault(device.part.device.serial, device)
    return list(awaited.values())
