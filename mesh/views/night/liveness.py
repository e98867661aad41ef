"""Decide which devices are running, from their own entries and their peers' heartbeats (docs/spec/heartbeat.md).

Each sign of life has a time and promises another within an interval. A device is active until its last promise is
overdue. The loss of a link voids all earlier promises: a device that survived it reports that loss too.

Timestamps are corrected for their authors' clock skew, and converted to the observer's clock. Those that are still
implausible prove nothing.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.entries.heartbeat import ContactType
from mesh.entries.wristband_record import key_id
from mesh.views.device_views import DeviceViews
from mesh.views.monitoring.heartbeats import LogHeartbeats

GRACE_MS: Final = 12_000
"""The time allowed for a heartbeat to be signed and replicated, and for the errors of clocks."""
DEFAULT_PROMISE_S: Final = 20
"""Applies to the entries of a device without heartbeats, and to the orderly end of a link."""
_PAST_MS_MAX: Final = 365 * 86_400_000
_OWN_SKEW_MS_MAX: Final = 86_400_000
"""The observer's own skew is assumed to last this long after it has stopped."""


class _Sign(NamedTuple):
    time_ms: int
    is_loss: bool
    promise_s: int
    witness: DeviceCertificate | None = None


@dataclass(frozen=True, slots=True)
class DeviceLiveness:
    is_active: bool
    heard_ms: int | None
    """None if it was never heard. If no time is plausible, this is what its own clock claims."""
    last_peer: tuple[DeviceCertificate, int] | None
    """The last device that was linked to it, and when."""
    has_wrong_clock: bool = False
    """True if it may be running although it is not active, because its timestamps could not be used."""


class Liveness:
    """The evidence at one moment.

    Args:
        observer: The serial of the device that holds `views`.
        now_ms: The observer's clock.
        linked: The serials of its current peers; None if it is not running.
        stamps: A device's serial and the timestamp of its newest entry, for each log or for each device.
        polls: A device's serial and the time of its last request, if the observer is a settlement service.
    """

    def __init__(
        self,
        views: DeviceViews,
        observer: int,
        now_ms: int,
        linked: Collection[int] | None,
        stamps: Iterable[tuple[int, int]],
        polls: Iterable[tuple[int, int]] = (),
    ) -> None:
        self._now_ms = now_ms
        self.logs = list(views.heartbeats.logs())
        self.newest = _newest_by_device(self.logs)
        """The log with each device's newest heartbeat, by serial."""
        own = self.newest.get(observer)
        is_current = own is not None and -GRACE_MS <= now_ms - own.signed_ms <= _OWN_SKEW_MS_MAX
        self._own_skew_ms = 1000 * own.newest.skew_s if own is not None and is_current else 0
        self._serials = {key_id(device.log_key): device.serial for device in views.devices.all()}
        self._signs: defaultdict[int, list[_Sign]] = defaultdict(list)
        self._add_heartbeats()
        self._claims_ms: dict[int, int] = {}
        for serial, stamp_ms in stamps:
            claim_ms = stamp_ms - self.skew_ms(serial) + self._own_skew_ms
            self._claims_ms[serial] = max(claim_ms, self._claims_ms.get(serial, claim_ms))
            promise_s = self.newest[serial].newest.next_s if serial in self.newest else DEFAULT_PROMISE_S
            self._add(serial, stamp_ms - self.skew_ms(serial), promise_s)
        for serial, poll_ms in polls:  # An uplink polls every second, so a longer pause is the loss of a link.
            self._signs[serial].append(_Sign(min(poll_ms, now_ms), True, 0, views.devices.by_serial(observer)))
        self._stopped = observer if linked is None else None
        if linked is not None:
            self._signs[observer].append(_Sign(now_ms + 1, False, 0))
            for serial in linked:
                self._signs[serial].append(_Sign(now_ms + 1, False, 0, views.devices.by_serial(observer)))

    def of(self, serial: int) -> DeviceLiveness:
        signs, claim_ms = self._signs.get(serial, ()), self._claims_ms.get(serial)
        has_wrong_clock = claim_ms is not None and not self._is_plausible(claim_ms)
        if not signs:
            return DeviceLiveness(False, claim_ms, None, has_wrong_clock)
        lost_ms = max((sign.time_ms for sign in signs if sign.is_loss), default=-1)
        valid = (sign for sign in signs if sign.time_ms > lost_ms or sign.is_loss)
        due_ms = max(sign.time_ms + 1000 * sign.promise_s for sign in valid)
        witnessed = [(sign.witness, min(self._now_ms, sign.time_ms)) for sign in signs if sign.witness is not None]
        is_active = serial != self._stopped and self._now_ms <= due_ms + GRACE_MS
        return DeviceLiveness(
            is_active=is_active,
            heard_ms=min(self._now_ms, max(sign.time_ms for sign in signs)),
            last_peer=max(witnessed, key=lambda contact: (contact[1], contact[0].name), default=None),
            has_wrong_clock=has_wrong_clock and not is_active,
        )

    def serial_of(self, peer: bytes) -> int | None:
        """Return the serial of the device with this key id."""
        return self._serials.get(peer)

    def skew_ms(self, serial: int) -> int:
        """Return the clock skew that a device reported last."""
        return 1000 * self.newest[serial].newest.skew_s if serial in self.newest else 0

    def local_ms(self, corrected_ms: int) -> int | None:
        """Convert a time that is corrected for its author's skew to the observer's clock; None if it is implausible."""
        time_ms = corrected_ms + self._own_skew_ms
        return min(time_ms, self._now_ms) if self._is_plausible(time_ms) else None

    def _add_heartbeats(self) -> None:
        # Most reports are superseded by their subject's own heartbeat. Skipping them keeps a status query short.
        since_ms = dict.fromkeys(self._serials, 0)
        for serial, log in self.newest.items():
            self._add(serial, log.time_ms, log.newest.next_s)
            if self.local_ms(log.time_ms) is not None:
                since_ms[key_id(log.device.log_key)] = log.time_ms - 1000 * log.newest.next_s
        for log in self.logs:
            witness, time_ms = log.device, log.time_ms
            for peer, _ in log.newest.links:
                if time_ms >= since_ms.get(peer, math.inf):
                    self._add(self._serials[peer], time_ms, log.newest.next_s, witness)
            for peer, ended_ms, kind in log.contacts:
                if ended_ms >= since_ms.get(peer, math.inf):
                    promise_s = 0 if kind is ContactType.LOST else DEFAULT_PROMISE_S
                    self._add(self._serials[peer], ended_ms, promise_s, witness)

    def _add(self, serial: int, corrected_ms: int, promise_s: int, witness: DeviceCertificate | None = None) -> None:
        """Add a sign of life, if its time is plausible. One that promises nothing is the loss of a link."""
        time_ms = corrected_ms + self._own_skew_ms
        if self._is_plausible(time_ms):
            self._signs[serial].append(_Sign(time_ms, not promise_s, promise_s, witness))

    def _is_plausible(self, time_ms: int) -> bool:
        return -GRACE_MS <= self._now_ms - time_ms <= _PAST_MS_MAX


def _newest_by_device(logs: Iterable[LogHeartbeats]) -> dict[int, LogHeartbeats]:
    """A genesis lists the device's earlier logs, so time decides only between clones or after the loss of a disk."""
    newest: dict[int, LogHeartbeats] = {}
    for log in sorted(logs, key=lambda log: (len(log.genesis.known_heads), log.log_id)):
        other = newest.setdefault(log.device.serial, log)
        if any(head.log_id == other.log_id for head in log.genesis.known_heads) or log.time_ms > other.time_ms:
            newest[log.device.serial] = log
    return newest
