"""What a device's heartbeats have reported about its clock at some time in the past (docs/spec/time.md).

A bar without a network reads no other clock until its next contact, which may be hours after a tap. Its error stays
the same until it restarts or its clock is set, so every report of such a *run* applies to all of it.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from statistics import median_high
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.payments.entries.clocks import ClockOffset, decode_clocks
from mesh.payments.entries.heartbeat import Heartbeat, decode_heartbeat
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.presence import CLOCK_SKEW_MS_MAX

_START_MS: Final = 15_000
"""A register can sell before it opens its telemetry log."""


@dataclass(slots=True)
class _Run:
    first_ms: int
    last_ms: int
    offsets_ms: set[int] = field(default_factory=set)
    """How far most other clocks were ahead of this one, in each report."""
    leads_ms: dict[bytes, int] = field(default_factory=dict)
    """The most that each party's clock was ahead of this one."""

    def add(self, heartbeat: Heartbeat, readings: tuple[ClockOffset, ...]) -> None:
        if readings:
            self.offsets_ms.add(1000 * median_high(reading.offset_s for reading in readings))
        elif heartbeat.links or heartbeat.skew_s:
            self.offsets_ms.add(-1000 * heartbeat.skew_s)
        for party, offset_s, _ in readings:
            self.leads_ms[party] = max(1000 * offset_s, self.leads_ms.get(party, 0))

    @property
    def behind_ms(self) -> int:
        return max([0, *self.offsets_ms])

    @property
    def ahead_ms(self) -> int:
        """Only if every report says so. A right clock also seems ahead while its only peer's has stood still."""
        return max(0, -max(self.offsets_ms, default=0))


class ClockReports:
    """Reads a device's telemetry at most once. The views keep only the newest report, which may follow a correction."""

    def __init__(self, holdings: Holdings) -> None:
        self._holdings = holdings
        self._runs: dict[int, list[_Run]] = {}

    def lag_ms(self, device: DeviceCertificate, time_ms: int, other: DeviceCertificate, other_ms: int) -> int:
        """Return how far a device's clock may have been behind another's. Each time is by that device's own clock."""
        runs = list(self._runs_at(device, time_ms))
        behind_ms = max((run.behind_ms for run in runs), default=0)
        ahead_ms = max((run.ahead_ms for run in self._runs_at(other, other_ms)), default=0)
        measured_ms = (run.leads_ms.get(key_id(other.log_key), 0) for run in runs)
        return max([behind_ms + ahead_ms, *measured_ms])

    def _runs_at(self, device: DeviceCertificate, time_ms: int) -> Iterator[_Run]:
        """Yield several if the clock has shown that time more than once."""
        if device.serial not in self._runs:
            self._runs[device.serial] = [
                run
                for log_id, genesis in self._holdings.geneses.items()
                if genesis.lane is Lane.TELEMETRY and genesis.certificate.serial == device.serial
                for run in self._read_runs(log_id, genesis.time_ms)
            ]
        return (run for run in self._runs[device.serial] if run.first_ms <= time_ms <= run.last_ms)

    def _read_runs(self, log_id: bytes, started_ms: int) -> list[_Run]:
        runs = [_Run(started_ms - _START_MS, started_ms)]
        previous_ms = started_ms
        for time_ms, heartbeat, readings in self._read_heartbeats(log_id):
            was_set = not previous_ms - CLOCK_SKEW_MS_MAX <= time_ms <= runs[-1].last_ms + CLOCK_SKEW_MS_MAX
            if was_set:
                runs.append(_Run(time_ms, time_ms))
            runs[-1].add(heartbeat, readings)
            runs[-1].last_ms = time_ms + 1000 * heartbeat.next_s
            previous_ms = time_ms
        return runs

    def _read_heartbeats(self, log_id: bytes) -> Iterator[tuple[int, Heartbeat, tuple[ClockOffset, ...]]]:
        """Those after a revocation's cutoff count too: a report changes no amount, and only raises a doubt."""
        batches = self._holdings.batches(log_id, 1, self._holdings.held_seq(log_id))
        entries = [(time_ms, kind, body) for batch in batches for *_, time_ms, kind, body in batch.fields]
        heartbeats = self._holdings.views.heartbeats.of(log_id)
        has_skew = heartbeats is not None and heartbeats.newest.skew_s != 0
        if not (has_skew or any(kind == Kind.CLOCKS for _, kind, _ in entries)):
            return  # Most logs report no difference, and need not be decoded.
        readings: tuple[ClockOffset, ...] = ()
        for time_ms, kind, body in entries:
            with suppress(PeerError):
                if kind == Kind.CLOCKS:
                    readings = decode_clocks(body)
                elif kind == Kind.HEARTBEAT:
                    yield time_ms, decode_heartbeat(body), readings
                    readings = ()
