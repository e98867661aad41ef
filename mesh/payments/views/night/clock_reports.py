"""What a device's heartbeats have reported about its clock at some time in the past (docs/spec/time.md).

A bar without a network reads no other clock until its next contact, which may be hours after a tap. Its error stays
the same until it restarts or its clock is set, so a report applies to all of such a *run*. Each report repeats the
latest reading of every clock that the device has met, so the last one of a run is the best informed.
"""

from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from statistics import median_high
from typing import Final

from msgspec import Struct, field

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Role
from mesh.errors import PeerError
from mesh.payments.entries.clocks import decode_clocks
from mesh.payments.entries.heartbeat import decode_heartbeat
from mesh.payments.entries.wristband_record import KEY_ID_BYTES, key_id
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.presence import CLOCK_SKEW_MS_MAX

_START_MS: Final = 15_000
"""A register can sell before it opens its telemetry log."""
_PEERS: Final = bytes(KEY_ID_BYTES)
"""The party for a heartbeat that has only a skew."""


class _Run(Struct):
    first_ms: int
    last_ms: int
    offsets_ms: dict[bytes, int] = field(default_factory=dict)
    """How far each party's clock was ahead of this one, in the last report."""
    leads_ms: dict[bytes, int] = field(default_factory=dict)
    """The same, at its highest in any report."""
    medians_ms: set[int] = field(default_factory=set)

    def add(self, offsets_ms: dict[bytes, int]) -> None:
        self.offsets_ms = offsets_ms
        if offsets_ms:
            self.medians_ms.add(median_high(offsets_ms.values()))
        for party, offset_ms in offsets_ms.items():
            self.leads_ms[party] = max(offset_ms, self.leads_ms.get(party, 0))


class ClockReports:
    """Each time is by that device's own clock. The views keep only the newest report, which may follow a correction."""

    def __init__(self, holdings: Holdings) -> None:
        self._holdings = holdings
        self._runs = cache(self._find_runs)
        devices = holdings.views.devices.all()
        self._managers = {key_id(device.log_key) for device in devices if Role.MANAGER in device.roles}

    def behind_ms(self, device: DeviceCertificate, time_ms: int, *, has_restarted: bool = False) -> int:
        """Linked registers share their time, so after a power cut they may all be wrong together."""
        behind_ms = 0
        for run in self._runs_at(device, time_ms):
            independent_ms = [offset_ms for party, offset_ms in run.offsets_ms.items() if self._is_independent(party)]
            if any(abs(offset_ms) <= CLOCK_SKEW_MS_MAX for offset_ms in independent_ms):
                continue  # Two wrong clocks do not agree by chance.
            votes_ms = independent_ms if has_restarted and independent_ms else run.offsets_ms.values()
            behind_ms = max(behind_ms, median_high(votes_ms or [0]))
        return behind_ms

    def ahead_ms(self, device: DeviceCertificate, time_ms: int) -> int:
        """Only if every report says so. A right clock also seems ahead while its only peer's has stood still."""
        return max([0, *(-max(run.medians_ms, default=0) for run in self._runs_at(device, time_ms))])

    def lead_ms(self, device: DeviceCertificate, time_ms: int, other: DeviceCertificate) -> int:
        """Return how far the device has itself seen the other's clock ahead."""
        return max((run.leads_ms.get(key_id(other.log_key), 0) for run in self._runs_at(device, time_ms)), default=0)

    def _is_independent(self, party: bytes) -> bool:
        """Return True for a phone, the settlement service or a manager."""
        return len(party) != KEY_ID_BYTES or party in self._managers

    def _runs_at(self, device: DeviceCertificate, time_ms: int) -> Iterator[_Run]:
        """Yield several if the clock has shown that time more than once."""
        return (run for run in self._runs(device.serial) if run.first_ms <= time_ms <= run.last_ms)

    def _find_runs(self, serial: int) -> list[_Run]:
        logs = self._holdings.views.heartbeats.logs_with_offsets(serial)
        return [run for log_id, genesis in logs for run in self._read_runs(log_id, genesis.time_ms)]

    def _read_runs(self, log_id: bytes, started_ms: int) -> list[_Run]:
        runs = [_Run(started_ms - _START_MS, started_ms)]
        previous_ms = started_ms
        for time_ms, next_s, offsets_ms in self._read_reports(log_id):
            has_jumped = not previous_ms - CLOCK_SKEW_MS_MAX <= time_ms <= runs[-1].last_ms + CLOCK_SKEW_MS_MAX
            # A step that fits between two heartbeats shows only in their reports.
            step_ms = _largest_ms(runs[-1].offsets_ms) - _largest_ms(offsets_ms)
            if has_jumped or CLOCK_SKEW_MS_MAX < step_ms <= time_ms - previous_ms + CLOCK_SKEW_MS_MAX:
                runs.append(_Run(time_ms, time_ms))
            runs[-1].add(offsets_ms)
            runs[-1].last_ms = time_ms + 1000 * next_s
            previous_ms = time_ms
        return runs

    def _read_reports(self, log_id: bytes) -> Iterator[tuple[int, int, dict[bytes, int]]]:
        """Leave out those after a revocation's cutoff, with which a thief could have honest purchases reimbursed."""
        trust, batches = self._holdings.views.trust, self._holdings.batches(log_id, 1, self._holdings.held_seq(log_id))
        entries = [
            (seq, time_ms, kind, body)
            for batch in batches
            for (_, _, seq, _, time_ms, kind, body), entry_id in zip(batch.fields, batch.ids, strict=True)
            if not trust.is_cut_off(log_id, seq, entry_id)
        ]
        reports = {seq + 1: _decode_offsets_ms(body) for seq, _, kind, body in entries if kind == Kind.CLOCKS}
        if reports and max(map(_largest_ms, reports.values())) <= CLOCK_SKEW_MS_MAX:
            return  # A peer that is a few seconds off is in every report, and the heartbeats need not be decoded.
        for seq, time_ms, kind, body in entries:
            if kind == Kind.HEARTBEAT:
                with suppress(PeerError):
                    heartbeat = decode_heartbeat(body)
                    skew = {_PEERS: -1000 * heartbeat.skew_s} if heartbeat.links or heartbeat.skew_s else {}
                    yield time_ms, heartbeat.next_s, reports.get(seq) or skew


def _decode_offsets_ms(body: bytes) -> dict[bytes, int]:
    with suppress(PeerError):
        return {party: 1000 * offset_s for party, offset_s, _ in decode_clocks(body)}
    return {}


def _largest_ms(offsets_ms: dict[bytes, int]) -> int:
    return max(map(abs, offsets_ms.values()), default=0)
