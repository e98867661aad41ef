"""Decide whether a night is complete: nothing that a selling device recorded in it is missing or unsettled."""

from collections.abc import Container, Mapping, Sequence

from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.views.night.division import DeviceNight, DeviceProgress, Night, NightProgress
from mesh.payments.views.night.holdings import LogExtents, has_ledger
from mesh.payments.views.night.inferred import measure_inferred_nights
from mesh.payments.views.night.nights import current_night
from mesh.payments.views.night.terms import DeviceState
from mesh.values import replace


def measure_nights(
    holdings: LogExtents, nights: Sequence[Night], active: Container[int] = (), doubted: Mapping[int, int] | None = None
) -> list[NightProgress]:
    """Compare all nights of :func:`~mesh.payments.views.night.nights.find_nights` with the stored and settled entries.

    `active` has the serials of the running devices, and `doubted` those of the devices whose taps wristbands show
    without an entry, each with the night in which the last one was seen. Such taps, and managers' decisions, state no
    night, so they hold up the newest.
    """
    if not holdings.views.archive_format.has_numbered_nights:
        return measure_inferred_nights(holdings, active)
    gauge, newest = _Gauge(holdings, active), current_night(nights).number
    suspects = {serial for serial, seen in (doubted or {}).items() if not gauge.is_given_up(serial, seen, newest)}
    return [
        NightProgress(
            night,
            tuple(gauge.measure(night, part, suspects if night.number == newest else ()) for part in night.devices),
            gauge.unsettled_decisions() if night is nights[-1] else 0,
        )
        for night in nights
    ]


class _Gauge:
    def __init__(self, holdings: LogExtents, active: Container[int]) -> None:
        self._holdings, self._active, self._has_ledger = holdings, active, has_ledger(holdings.views)
        closes = holdings.views.closes
        sign_offs = [entry.body for entry in closes.sign_offs()]
        self._retired = {one.serial for one in sign_offs if one.type is SignOffType.RETIRED}
        write_offs = (one for one in sign_offs if one.type in {SignOffType.WRITTEN_OFF, SignOffType.LOST})
        unnumbered = (entry.body for entry in closes.write_offs() if closes.companion(entry) is None)
        self._write_offs = {(one.serial, one.night) for one in write_offs} | {(x.serial, x.night) for x in unnumbered}

    def is_given_up(self, serial: int, seen: int, newest: int) -> bool:
        """Return True if an earlier night's write-off gave up the missing taps that had turned up by night `seen`."""
        return any((serial, night) in self._write_offs for night in range(seen, newest))

    def unsettled_decisions(self) -> int:
        postings = self._holdings.views.closes.awaited_postings()
        return sum(self._has_ledger and self._holdings.settled_seq(log_id) < seq for log_id, seq in postings.items())

    def measure(self, night: Night, part: DeviceNight, doubted: Container[int]) -> DeviceProgress:
        holdings, serial, trust = self._holdings, part.device.serial, self._holdings.views.trust
        held = {log_id: min(seq, max(0, holdings.held_seq(log_id))) for log_id, seq in part.known.items()}
        missing = sum(seq - held[log_id] for log_id, seq in part.known.items())
        if serial in trust.revocations:
            missing = sum(max(0, self._trusted_seq(part, log_id) - seq) for log_id, seq in held.items())
        unsettled = sum(
            max(0, seq - max(0, holdings.settled_seq(log))) for log, seq in held.items() if self._has_ledger
        )
        is_trusted = serial not in trust.revocations
        is_forked = is_trusted and any(trust.contested_from(log_id) is not None for log_id in part.spans)
        has_missing_money = is_trusted and serial in doubted
        progress = DeviceProgress(
            part,
            self._state(night, part, is_doubted=has_missing_money),
            missing,
            unsettled,
            is_forked,
            has_missing_money,
        )
        return replace(progress, state=DeviceState.WRITTEN_OFF) if self._is_written_off(night, progress) else progress

    def _trusted_seq(self, part: DeviceNight, log_id: bytes) -> int:
        """Nobody waits for the entries of a revoked device beyond its cutoff."""
        cutoffs = self._holdings.views.trust.revocations.cuts(part.device.serial, log_id)
        return min(part.known[log_id], max((cutoff.seq for cutoff in cutoffs if cutoff is not None), default=0))

    def _state(self, night: Night, part: DeviceNight, *, is_doubted: bool) -> DeviceState:
        serial = part.device.serial
        if (part.close is not None and part.is_confirmed) or night.is_corrections:
            return DeviceState.CLOSED
        if serial in self._holdings.views.trust.revocations:
            return DeviceState.REVOKED
        if serial in self._active:
            return DeviceState.ACTIVE
        if serial in self._retired:
            return DeviceState.RETIRED
        return DeviceState.SILENT if part.has_opened or is_doubted or part.close else DeviceState.NOT_OPENED

    def _is_written_off(self, night: Night, progress: DeviceProgress) -> bool:
        """A device that was lost for good is awaited again while it runs, except in the nights that it has left."""
        part = progress.part
        if part.write_off is None:
            return False
        if progress.state is DeviceState.ACTIVE:
            return not part.write_off.is_for_good or part.current_night > night.number
        return progress.is_lacking or progress.state not in {DeviceState.CLOSED, DeviceState.REVOKED}


def mark_unknown(progress: NightProgress, unknown: Container[int]) -> NightProgress:
    """Withdraw the verdicts on the `unknown` serials. Even one that has closed may have sold again unseen."""
    devices = (
        DeviceProgress(device.part, DeviceState.UNKNOWN, 0, 0) if device.part.device.serial in unknown else device
        for device in progress.devices
    )
    return replace(progress, devices=tuple(devices))


def awaited_devices(progress: Sequence[NightProgress]) -> list[DeviceProgress]:
    """Return the devices that keep a report of these nights provisional, each with its first incomplete night."""
    awaited: dict[int, DeviceProgress] = {}
    for device in (device for night in progress for device in night.devices if not device.is_complete):
        awaited.setdefault(device.part.device.serial, device)
    return list(awaited.values())
