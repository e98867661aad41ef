"""Which selling devices have not closed, when each was last heard of, and which run twice. Pure.

A device that stops in good order says so with its last entry (mesh.views.monitoring.shutdowns). One that does not may
be selling, out
of reach, or dead with money that is on its disk only: all that is known is when its newest entry held here was signed.

Every start of a device opens new logs, and each names the device's earlier ones. So two logs of one device, neither of
which names the other, were written by two programs that did not share a disk. Where they were also written at the same
time, the device's directory was copied, and both copies run. One after the other they are no fault: a disk was lost.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from dataclasses import dataclass

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import SELLING


@dataclass(frozen=True, slots=True)
class OpenBar:
    """A device that may sell, and has not closed."""

    device: DeviceCertificate
    heard_ms: int | None
    """When its newest entry held here was signed, by its own clock: for people. None: nothing of it was ever held."""
    runs_twice: bool


@dataclass(slots=True)
class _Log:
    genesis: Genesis
    first_ms: int
    last_ms: int

    def names(self, log_id: bytes) -> bool:
        return any(head.log_id == log_id for head in self.genesis.known_heads)


class OpenBarsView:
    """Folds runs of every lane, in any order and any number of times."""

    def __init__(self) -> None:
        self._logs: dict[int, dict[bytes, _Log]] = {}
        """By serial number."""

    def fold(self, run: EntryBatch, genesis: Genesis) -> None:
        """Take in one run of a log; runs of devices that do not sell are passed over."""
        if genesis.certificate.roles & SELLING:
            self.hear(run.log_id, genesis, run.fields[0][4], run.fields[-1][4])

    def hear(self, log_id: bytes, genesis: Genesis, first_ms: int, last_ms: int) -> None:
        """Entries of a selling device's log were signed at these times."""
        logs = self._logs.setdefault(genesis.certificate.serial, {})
        log = logs.setdefault(log_id, _Log(genesis, first_ms, last_ms))
        log.first_ms, log.last_ms = min(log.first_ms, first_ms), max(log.last_ms, last_ms)

    def heard_ms(self, but_for: int) -> int:
        """The latest time that a selling device has signed, but for the one with this serial number; 0 for none."""
        others = (logs for serial, logs in self._logs.items() if serial != but_for)
        return max((log.last_ms for logs in others for log in logs.values()), default=0)

    def open_bars(self, devices: Iterable[DeviceCertificate], closed: Container[int]) -> list[OpenBar]:
        """Those of the venue's devices that may sell and are not closed (serial numbers); longest silent first."""
        found = []
        for device in devices:
            if device.roles & SELLING and device.serial not in closed:
                logs = self._logs.get(device.serial, {})
                heard_ms = max((log.last_ms for log in logs.values()), default=None)
                found.append(OpenBar(device, heard_ms, _has_concurrent_logs(logs.items())))
        return sorted(found, key=lambda bar: (bar.heard_ms or 0, bar.device.name))


def _has_concurrent_logs(logs: Iterable[tuple[bytes, _Log]]) -> bool:
    """Whether two of these logs were written at the same time by programs that did not know of each other."""
    running: list[tuple[bytes, _Log]] = []
    for log_id, log in sorted(logs, key=lambda one: (one[1].first_ms, one[0])):
        running = [one for one in running if one[1].last_ms > log.first_ms]
        if any(not log.names(other_id) and not other.names(log_id) for other_id, other in running):
            return True
        running.append((log_id, log))
    return False
