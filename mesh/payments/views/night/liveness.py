"""Decide which devices are running, from their own entries and their peers' heartbeats (docs/spec/heartbeat.md).

Each sign of life has a time and promises another within an interval. A device is active until its last promise is
overdue. The loss of a link voids all earlier promises: a device that survived it reports that loss too.

Timestamps are converted to the observer's clock. Those that are still implausible prove nothing.
"""

import math
from collections import defaultdict
from collections.abc import Collection, Iterable
from statistics import median_low
from typing import Final, NamedTuple

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.core.lineage import is_successor, log_number
from mesh.limits import UPSTREAM_WAIT_S
from mesh.payments.entries.clocks import LEDGER
from mesh.payments.entries.heartbeat import ContactType
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.heartbeats import LogHeartbeats
from mesh.payments.views.night.clock_offsets import find_offsets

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


class DeviceLiveness(Struct, frozen=True):
    is_active: bool
    heard_ms: int | None
    """None if it was never heard. If no time is plausible, this is what its own clock claims."""
    last_peer: tuple[DeviceCertificate, int] | None
    """The last device that was linked to it, and when."""
    has_wrong_clock: bool = False
    """True if it may be running although it is not active, because its timestamps could not be used."""
    is_lost: bool = False
    """True if the last sign of it is the loss of a link."""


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
        self.newest = newest_by_device(self.logs)
        """The log with each device's newest heartbeat, by serial."""
        own = self.newest.get(observer)
        is_current = own is not None and -GRACE_MS <= now_ms - own.signed_ms <= _OWN_SKEW_MS_MAX
        self._own_skew_ms = 1000 * own.newest.skew_s if own is not None and is_current else 0
        self._serials = {key_id(device.log_key): device.serial for device in views.devices.all()}
        self._parties = {serial: party for party, serial in self._serials.items()}
        self._offsets_ms = self._measure_offsets(views.devices.by_serial(observer), linked or ())
        self._signs: defaultdict[int, list[_Sign]] = defaultdict(list)
        self._add_heartbeats()
        self._claims_ms: dict[int, int] = {}
        for serial, stamp_ms in stamps:
            claim_ms = stamp_ms - self.offset_ms(serial)
            self._claims_ms[serial] = max(claim_ms, self._claims_ms.get(serial, claim_ms))
            promise_s = self.newest[serial].newest.next_s if serial in self.newest else DEFAULT_PROMISE_S
            self._add(serial, claim_ms, promise_s)
        for serial, poll_ms in polls:  # An uplink always has a long poll open, so a longer pause is a lost link.
            sign = _Sign(min(poll_ms, now_ms), True, UPSTREAM_WAIT_S, views.devices.by_serial(observer))
            self._signs[serial].append(sign)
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
            is_lost=all(sign.time_ms <= lost_ms for sign in signs),
        )

    def serial_of(self, peer: bytes) -> int | None:
        """Return the serial of the device with this key id."""
        return self._serials.get(peer)

    def offset_ms(self, serial: int) -> int:
        """Return how far a device's clock is ahead of the observer's."""
        measured_ms = self._offsets_ms.get(self._parties[serial]) if serial in self._parties else None
        return self._reported_skew_ms(serial) - self._own_skew_ms if measured_ms is None else measured_ms

    def clock_error_ms(self, serial: int) -> int:
        """Return how far a device's clock is ahead of the ledger's if that is known, or else of most others."""
        if self._parties.get(serial) not in self._offsets_ms:
            return self._reported_skew_ms(serial)
        return self.offset_ms(serial) - self._offsets_ms.get(LEDGER, median_low(self._offsets_ms.values()))

    def local_ms(self, serial: int, signed_ms: int) -> int | None:
        """Convert a time on a device's clock to the observer's clock; None if it is implausible."""
        time_ms = signed_ms - self.offset_ms(serial)
        return min(time_ms, self._now_ms) if self._is_plausible(time_ms) else None

    def logged_ms(self, log: LogHeartbeats, corrected_ms: int) -> int | None:
        """Convert a time that is corrected for the skew in a log's heartbeats likewise."""
        return self.local_ms(log.device.serial, corrected_ms + self._reported_skew_ms(log.device.serial))

    def _reported_skew_ms(self, serial: int) -> int:
        return 1000 * self.newest[serial].newest.skew_s if serial in self.newest else 0

    def _measure_offsets(self, observer: DeviceCertificate | None, linked: Iterable[int]) -> dict[bytes, int]:
        if not any(log.clocks for log in self.newest.values()):
            return {}
        newest = {key_id(log.device.log_key): log for log in self.newest.values()}
        start = LEDGER if observer is None or Role.SETTLEMENT in observer.roles else key_id(observer.log_key)
        peers = [self._parties[serial] for serial in linked if serial in self._parties]
        return find_offsets(newest, start, peers, self._now_ms)

    def _add_heartbeats(self) -> None:
        # Most reports are superseded by their subject's own heartbeat. Skipping them keeps a status query short.
        since_ms = dict.fromkeys(self._serials, -math.inf)
        for serial, log in self.newest.items():
            time_ms = log.signed_ms - self.offset_ms(serial)
            self._add(serial, time_ms, log.newest.next_s)
            if self._is_plausible(time_ms):
                since_ms[key_id(log.device.log_key)] = time_ms - 1000 * log.newest.next_s
        for log in self.logs:
            witness = log.device
            shift_ms = self._reported_skew_ms(witness.serial) - self.offset_ms(witness.serial)
            if log is not self.newest[witness.serial]:  # Its clock may have changed since, so take the earlier time.
                shift_ms = min(shift_ms, self._own_skew_ms)
            time_ms = log.time_ms + shift_ms
            for peer, _ in log.newest.links:
                if time_ms >= since_ms.get(peer, math.inf):
                    self._add(self._serials[peer], time_ms, log.newest.next_s, witness)
            for peer, ended_ms, kind in log.contacts:
                if ended_ms + shift_ms >= since_ms.get(peer, math.inf):
                    promise_s = 0 if kind is ContactType.LOST else DEFAULT_PROMISE_S
                    self._add(self._serials[peer], ended_ms + shift_ms, promise_s, witness)

    def _add(self, serial: int, time_ms: int, promise_s: int, witness: DeviceCertificate | None = None) -> None:
        """Add a sign of life, if its time is plausible. One that promises nothing is the loss of a link."""
        if self._is_plausible(time_ms):
            self._signs[serial].append(_Sign(time_ms, not promise_s, promise_s, witness))

    def _is_plausible(self, time_ms: int) -> bool:
        return -GRACE_MS <= self._now_ms - time_ms <= _PAST_MS_MAX


def bars_out_of_touch(
    views: DeviceViews, observer: int, now_ms: int, linked: Collection[int]
) -> list[DeviceCertificate]:
    """Return the devices that may be selling without the observer hearing of it."""
    closed = {reader.device.serial for reader in views.ends.ended(views.trust.counts)}
    in_service = (one for one in views.devices.all() if not views.closes.is_retired(one.serial))
    bars = views.open_bars.open_bars(in_service, {observer, *closed, *views.trust.revocations.serials()})
    stamps = [(bar.device.serial, bar.heard_ms) for bar in bars if bar.heard_ms is not None]
    liveness = Liveness(views, observer, now_ms, linked, stamps)
    return [bar.device for bar in bars if not (linked and liveness.of(bar.device.serial).is_active)]


def newest_by_device(logs: Iterable[LogHeartbeats]) -> dict[int, LogHeartbeats]:
    """A genesis lists the device's earlier logs, so time decides only between clones or after the loss of a disk."""
    newest: dict[int, LogHeartbeats] = {}
    for log in sorted(logs, key=lambda log: (log_number(log.genesis), log.log_id)):
        other = newest.setdefault(log.device.serial, log)
        if is_successor(log.genesis, other.log_id, other.genesis) or log.time_ms > other.time_ms:
            newest[log.device.serial] = log
    return newest
