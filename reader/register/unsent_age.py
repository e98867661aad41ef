"""The age of a register's oldest unsent sale, measured so that a wrong wall clock cannot close a bar.

A sale is unsent if its receipt number is above that of the newest fiscal acknowledgement.

1. While the machine is on, age follows the boot clock, which cannot be set and keeps running during suspend and
   while the reader is stopped.
2. Downtime can only come from the wall clock: from the last saved time to the boot. The smallest non-negative
   estimate since the boot is used, so setting the clock forward adds nothing and setting it back undoes an error.
3. If another device had signed a later time before the shutdown, downtime is measured from that time instead.
4. A clock that was slow at shutdown and right at boot, with no peer to compare, looks like a long downtime. Only
   staff can tell the difference: :meth:`UnsentSales.clock_was_wrong`.
5. Without an unsent sale there is no age, however long the downtime.

Sales within :data:`GROUP_MS` of each other share the age of the first.
"""

from collections import deque
from dataclasses import dataclass, field
from typing import Final

from mesh.core.codec import Value, decode_array, encode
from mesh.errors import PeerError
from mesh.limits import UNSENT_BYTES_MAX, UNSENT_GROUPS_MAX
from mesh.values import replace

GROUP_MS: Final = 300_000
_VERSION: Final = 1


@dataclass(frozen=True, slots=True)
class ClockReading:
    boot_id: str
    uptime_ms: int
    wall_ms: int
    """Unix time, which may be wrong."""


@dataclass(frozen=True, slots=True)
class SaleGroup:
    receipt: int
    """The group's highest receipt number."""
    counted_ms: int
    """The value of :attr:`UnsentSales.counted_ms` at the group's first sale."""
    off_ms: int = 0
    """Downtime since then, excluding the most recent one."""


@dataclass(slots=True)
class UnsentSales:
    """The unsent sales of one register. Call :meth:`advance` before reading an age."""

    last_reading: ClockReading
    receipt: int
    """The latest tracked receipt number. Sales from before tracking began have no age."""
    counted_ms: int = 0
    """Total uptime since tracking began."""
    started_ms: int = 0
    """The value of `counted_ms` at the current boot."""
    shutdown_ms: int | None = None
    """The last wall-clock time that was saved before the current boot."""
    last_off_ms: int = 0
    """The most recent downtime (rule 2)."""
    groups: deque[SaleGroup] = field(default_factory=deque)

    def advance(self, now: ClockReading) -> None:
        if now.boot_id == self.last_reading.boot_id:
            self.counted_ms += max(0, now.uptime_ms - self.last_reading.uptime_ms)
        else:
            self.groups = deque(replace(group, off_ms=self._downtime_of(group)) for group in self.groups)
            self.started_ms, self.shutdown_ms = self.counted_ms, self.last_reading.wall_ms
            self.last_off_ms = max(0, now.wall_ms - now.uptime_ms - self.shutdown_ms)
            self.counted_ms += now.uptime_ms
        if self.shutdown_ms is not None:
            self.last_off_ms = min(self.last_off_ms, max(0, now.wall_ms - now.uptime_ms - self.shutdown_ms))
        self.last_reading = now

    def on_sold(self, receipt: int) -> None:
        """Track the sales up to this receipt number."""
        if receipt <= self.receipt:
            return
        self.receipt = receipt
        last = self.groups[-1] if self.groups else None
        is_recent = last is not None and last.counted_ms > self.started_ms
        if last is not None and (
            len(self.groups) >= UNSENT_GROUPS_MAX or (is_recent and self.counted_ms - last.counted_ms < GROUP_MS)
        ):
            self.groups[-1] = replace(last, receipt=receipt)
        else:
            self.groups.append(SaleGroup(receipt, self.counted_ms))

    def on_acknowledged(self, receipt: int) -> bool:
        """Drop the groups up to this receipt number. Return True if there were any."""
        before = len(self.groups)
        while self.groups and self.groups[0].receipt <= receipt:
            self.groups.popleft()
        return len(self.groups) != before

    def clock_was_wrong(self) -> bool:
        """Discard all downtime. Return True if there was any."""
        had_downtime = self.off_ms > 0
        self.groups = deque(replace(group, off_ms=0) for group in self.groups)
        self.last_off_ms = 0
        return had_downtime

    @property
    def age_ms(self) -> int | None:
        """The age of the oldest unsent sale, or None."""
        return self.counted_ms - self.groups[0].counted_ms + self.off_ms if self.groups else None

    @property
    def off_ms(self) -> int:
        """The part of the age that is downtime."""
        return self._downtime_of(self.groups[0]) if self.groups else 0

    def _downtime_of(self, group: SaleGroup) -> int:
        return group.off_ms + (self.last_off_ms if group.counted_ms <= self.started_ms else 0)

    def encode(self, heard_ms: int = 0) -> bytes:
        """Encode the state. `heard_ms` is the latest time signed by another device (rule 3)."""
        reading = self.last_reading
        groups: list[Value] = [[group.receipt, group.counted_ms, group.off_ms] for group in self.groups]
        clock: list[Value] = [reading.boot_id, reading.uptime_ms, max(reading.wall_ms, heard_ms)]
        counted: list[Value] = [self.counted_ms, self.started_ms, self.shutdown_ms, self.last_off_ms]
        return encode([_VERSION, self.receipt, clock, counted, groups])


def decode_unsent_sales(data: bytes) -> UnsentSales:
    """Invert :meth:`UnsentSales.encode`, or raise a `PeerError`."""
    match decode_array(data, bytes_max=UNSENT_BYTES_MAX):
        case [
            1,
            int(receipt),
            [str(boot_id), int(uptime_ms), int(wall_ms)],
            [int(counted), int(started), int() | None as shutdown, int(off)],
            list(groups),
        ]:
            clock = ClockReading(boot_id, uptime_ms, wall_ms)
            return UnsentSales(clock, receipt, counted, started, shutdown, off, deque(map(_group, groups)))
        case _:
            raise PeerError("the ages of unsent sales cannot be read")


def _group(value: Value) -> SaleGroup:
    match value:
        case [int(receipt), int(counted_ms), int(off_ms)]:
            return SaleGroup(receipt, counted_ms, off_ms)
        case _:
            raise PeerError("a group of unsent sales cannot be read")
