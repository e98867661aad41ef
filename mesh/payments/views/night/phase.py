"""Decide which advice is timely: whether a night is being closed, and which bars are not due yet.

None of this affects whether the night is complete (docs/spec/night.md).
"""

from enum import Enum, auto
from typing import Final

from mesh.core.zone import plain_zone
from mesh.payments.entries.night_mark import NightEvent, NightMark
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.division import DeviceProgress, Night, NightProgress
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.presence import CLOCK_SKEW_MS_MAX, PresenceSection
from mesh.payments.views.night.report import Presence
from mesh.payments.views.night.terms import DeviceState
from mesh.values import replace

SETTLING_MS: Final = 60_000
"""The time allowed for the ledger's acknowledgement of a close that has arrived."""


class Phase(Enum):
    SELLING = auto()
    """No closing remedy is offered."""
    WINDING_DOWN = auto()
    """Most bars have closed. Bars with a problem get closing remedies."""
    CLOSING = auto()
    """Someone wants to finish the night, or it is over. Every bar that it waits for gets a next step."""


class NightTiming:
    """The phase of one night, and its bars' deadlines."""

    def __init__(
        self, holdings: Holdings, progress: NightProgress, section: PresenceSection, now_ms: int, *, closing: bool
    ) -> None:
        config = holdings.views.venue.document()
        self._minutes = {} if config is None else {plain_zone(zone): minutes for zone, minutes in config.courier_zones}
        self._section, self._now_ms, self._observer = section, now_ms, holdings.certificate.serial
        self._last_ms, self._enrolled_ms = holdings.last_ms, holdings.views.list_updates.enrolled_ms
        self._start_ms = _start_ms(holdings.views, progress.night, section, now_ms)
        self.phase = Phase.CLOSING if closing else self._observed_phase(progress)
        opened = (
            self.presence(bar) for bar in progress.devices if bar.state in {DeviceState.ACTIVE, DeviceState.SILENT}
        )
        self._selling_zones = {plain_zone(one.zone or "") for one in opened if one.is_active or one.awaits_courier}

    def presence(self, bar: DeviceProgress) -> Presence:
        """Return a bar's presence. Its first courier is due one interval after the night began or it was enrolled."""
        presence, interval_ms = self._section.devices[bar.part.device.serial], self._courier_interval_ms(bar)
        if presence.is_unknown or not interval_ms or (bar.part.has_opened and presence.heard_ms is not None):
            return presence
        if self._start_ms is None:
            return replace(presence, courier_due_ms=None, awaits_courier=True)
        if (presence.heard_ms or 0) > self._start_ms:
            return presence
        enrolled_ms = self._enrolled_ms(bar.part.device)
        is_new = self._start_ms < enrolled_ms <= self._now_ms + CLOCK_SKEW_MS_MAX
        due_ms = (enrolled_ms if is_new else self._start_ms) + interval_ms
        return replace(presence, courier_due_ms=due_ms, awaits_courier=self._now_ms <= due_ms)

    def offers_closing(self, bar: DeviceProgress) -> bool:
        """Return True if a manager may be advised to write this bar off, or to close the night for it."""
        return self.phase is not Phase.SELLING and not self.presence(bar).awaits_courier

    def is_late_to_open(self, bar: DeviceProgress) -> bool:
        """While others sell, a bar may open at any time. But a courier zone without updates may be selling unseen."""
        presence = self.presence(bar)
        if bar.state is not DeviceState.NOT_OPENED or presence.awaits_courier:
            return False
        if self.phase is not Phase.SELLING or not self._selling_zones:
            return True
        return bool(self._courier_interval_ms(bar)) and plain_zone(presence.zone or "") not in self._selling_zones

    def is_settling(self, bar: DeviceProgress) -> bool:
        """Return True if a gateway is uploading, and a closed bar's last entries may have only just arrived."""
        is_uploading = any(one.presence.is_active and one.uplink_up is not False for one in self._section.gateways)
        if bar.part.close is None or self.phase is Phase.CLOSING or not is_uploading:
            return False
        # A cashier who signs in to open the next night still writes to this one.
        signed_ms = max([bar.part.close.time_ms, *(self._last_ms.get(log_id, 0) for log_id in bar.part.spans)])
        last_ms = signed_ms - self._section.clock_offsets_ms[bar.part.device.serial]
        return abs(self._now_ms - last_ms) <= self._courier_interval_ms(bar) + SETTLING_MS

    def _observed_phase(self, progress: NightProgress) -> Phase:
        """A bar that closes early does not start the close. Spares that never ran do not delay it."""
        closed = selling = others = 0
        for bar in progress.devices:
            presence = self.presence(bar)
            if presence.is_unknown:
                continue
            if bar.state is DeviceState.CLOSED or bar.part.is_reopened:
                closed += 1
            elif bar.state in {DeviceState.ACTIVE, DeviceState.SILENT, DeviceState.NOT_OPENED}:
                if bar.part.numbers_nights and (presence.is_active or presence.awaits_courier):
                    selling += 1
                elif presence.heard_ms is not None:
                    others += 1
        return Phase.WINDING_DOWN if closed > selling and closed >= selling + others else Phase.SELLING

    def _courier_interval_ms(self, bar: DeviceProgress) -> int:
        own, zone = (
            plain_zone(self._section.devices[one].zone or "") for one in (self._observer, bar.part.device.serial)
        )
        return 0 if zone in {own, ""} else 60_000 * max(self._minutes.get(zone, 0), self._minutes.get(own, 0))


def _start_ms(views: DeviceViews, night: Night, section: PresenceSection, now_ms: int) -> int | None:
    """Return when staff first opened the night, or else when its first money log began, by the observer's clock."""
    geneses, opened = views.closes.geneses, NightMark(NightEvent.OPENED, night.number)
    stamps = [(mark.log_id, mark.time_ms) for mark in views.closes.marks() if mark.body == opened]
    stamps = stamps or [(log_id, geneses[log_id].time_ms) for log_id in night.spans]
    times = [ms - section.clock_offsets_ms.get(geneses[log_id].certificate.serial, 0) for log_id, ms in stamps]
    return min(now_ms, *times) if times else None
