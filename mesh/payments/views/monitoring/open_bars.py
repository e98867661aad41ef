"""Find selling devices that have not shut down, and devices that are running twice.

A device without a clean shutdown (:mod:`.views.monitoring.shutdowns`) may be selling, unreachable, or dead with
unreplicated money. Only the time of its newest stored entry is known.

Each start of a device opens new logs whose geneses list its earlier logs. If neither of two logs lists the other, their
writers did not share a disk. If they also overlap in time, the device's directory was cloned and both clones are
running. Without an overlap, a disk was merely lost.
"""

from collections.abc import Container, Iterable

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import SELLING, Lane
from mesh.core.tables import Table, Tables
from mesh.payments.entries.fields import TIME_MS


class OpenBar(Struct, frozen=True):
    """A selling device that has not shut down. `runs_twice` means that a clone of it has run concurrently."""

    device: DeviceCertificate
    heard_ms: int | None
    """The time of its newest stored entry by its own clock, for display only; None if there is no entry."""
    runs_twice: bool


class _Log(Struct):
    genesis: Genesis
    first_ms: int
    last_ms: int

    def knows_of(self, log_id: bytes) -> bool:
        return any(head.log_id == log_id for head in self.genesis.known_heads)


class OpenBarsView:
    """The time spans of the logs of all selling devices."""

    def __init__(self, tables: Tables | None = None) -> None:
        self._spans: Table[tuple[int, int]] = (tables or Tables()).open("log time spans", decode=tuple)
        self._logs: dict[int, dict[bytes, _Log]] = {}
        """Logs by device serial and log id."""

    def open_log(self, log_id: bytes, genesis: Genesis) -> None:
        """Restore the log's time span, if a checkpoint has it."""
        if (span := self._spans.get(log_id)) is not None:
            self._logs.setdefault(genesis.certificate.serial, {})[log_id] = _Log(genesis, *span)

    def fold(self, run: EntryBatch, genesis: Genesis) -> None:
        """Add a batch of any lane. Devices that do not sell are ignored."""
        if genesis.certificate.roles & SELLING:
            self.hear(run.log_id, genesis, run.fields[0][TIME_MS], run.fields[-1][TIME_MS])

    def hear(self, log_id: bytes, genesis: Genesis, first_ms: int, last_ms: int) -> None:
        """Extend the time span of a selling device's log."""
        logs = self._logs.setdefault(genesis.certificate.serial, {})
        log = logs.setdefault(log_id, _Log(genesis, first_ms, last_ms))
        log.first_ms, log.last_ms = min(log.first_ms, first_ms), max(log.last_ms, last_ms)
        self._spans[log_id] = log.first_ms, log.last_ms

    def heard_ms(self, but_for: int) -> int:
        """Return the newest timestamp of any selling device other than the serial `but_for`, or 0."""
        others = (logs for serial, logs in self._logs.items() if serial != but_for)
        return max((log.last_ms for logs in others for log in logs.values()), default=0)

    def stamps(self) -> list[tuple[int, int]]:
        """Return each selling device's serial and newest timestamp."""
        return [(serial, max(log.last_ms for log in logs.values())) for serial, logs in self._logs.items()]

    def last_payment_ms(self, serial: int) -> int:
        """Return the time of a device's newest known money entry by its own clock, or 0."""
        logs = self._logs.get(serial, {}).values()
        return max((log.last_ms for log in logs if log.genesis.lane is Lane.MONEY), default=0)

    def open_bars(self, devices: Iterable[DeviceCertificate], closed: Container[int]) -> list[OpenBar]:
        """Return the selling devices whose serials are not in `closed`, longest silent first."""
        bars = []
        for device in devices:
            if device.roles & SELLING and device.serial not in closed:
                logs = self._logs.get(device.serial, {})
                heard_ms = max((log.last_ms for log in logs.values()), default=None)
                bars.append(OpenBar(device, heard_ms, self.has_concurrent_logs(device.serial)))
        return sorted(bars, key=lambda bar: (bar.heard_ms or 0, bar.device.name))

    def has_concurrent_logs(self, serial: int, since_ms: int = 0, *, ignored: Container[bytes] = ()) -> bool:
        """Return True if two logs with entries from `since_ms` on overlap in time, and neither lists the other."""
        recent = (item for item in self._logs.get(serial, {}).items() if item[1].last_ms >= since_ms)
        logs = [(log_id, log) for log_id, log in recent if log_id not in ignored]
        running: list[tuple[bytes, _Log]] = []
        for log_id, log in sorted(logs, key=lambda item: (item[1].first_ms, item[0])):
            running = [item for item in running if item[1].last_ms > log.first_ms]
            if any(not log.knows_of(other_id) and not other.knows_of(log_id) for other_id, other in running):
                return True
            running.append((log_id, log))
        return False
