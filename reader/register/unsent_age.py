"""How old a register's oldest unsent sale is, whatever its clock shows. Pure.

Unsent is a sale with a receipt number above that of the newest fiscal mark. Its age decides whether a bar is closed.
The time of day, which anybody can set, never decides that alone:

1. While the machine is on, time is counted by a clock that nobody can set. It goes on while the machine sleeps and
   while its program is stopped. So setting the time of day, forwards or backwards, changes no age.
2. How long the machine was off only the time of day can say: from when it was noted last to when the machine started.
   Of all that it has said since this start the least counts, and never less than nothing. So a clock that is put
   forward after the start adds nothing, and one that is put back takes away what it had added.
3. A clock that was behind before the machine went off is found out where somebody else had signed a later time. Then
   the time off is counted from that later time.
4. What remains is a clock that was wrong when the machine went off and right when it came back, with nobody to compare
   it with. No program can tell that from a machine that was off for long. People can:
   :meth:`UnsentSales.clock_was_wrong`.
5. Without an unsent sale there is no age, however long the machine was off.

Sales within :data:`GROUP_MS` count as old as the first of them.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field, replace
from typing import Final

from mesh.core.codec import Value, decode_array, encode
from mesh.errors import PeerError
from mesh.limits import UNSENT_BYTES_MAX, UNSENT_GROUPS_MAX

GROUP_MS: Final = 300_000
_VERSION: Final = 1


class BadUnsentSales(PeerError):
    """The bytes are not what :meth:`UnsentSales.encode` gave."""


@dataclass(frozen=True, slots=True)
class ClockReading:
    """What a machine's clocks show at one moment."""

    boot_id: str
    """Names this start of the machine."""
    uptime_ms: int
    """How long it has been on since."""
    wall_ms: int
    """The time of day, since 1970: anybody can set it."""


@dataclass(frozen=True, slots=True)
class SaleGroup:
    receipt: int
    """The last one of these sales."""
    counted_ms: int
    """When the first of them was made, by :attr:`UnsentSales.counted_ms`."""
    off_ms: int = 0
    """How long the machine was off since, before its last start."""


@dataclass(slots=True)
class UnsentSales:
    """The unsent sales of one register. Tell it the clocks with :meth:`advance` before you ask."""

    last_reading: ClockReading
    receipt: int
    """The last sale that was counted. Those before the first one have no age: nobody had begun to count."""
    counted_ms: int = 0
    """Time that this machine was on, since the beginning."""
    started_ms: int = 0
    """The same at this start of the machine."""
    shutdown_ms: int | None = None
    """The time of day when the machine went off last, as far as it was noted."""
    last_off_ms: int = 0
    """How long it was off then: see rule 2."""
    groups: deque[SaleGroup] = field(default_factory=deque)

    def advance(self, now: ClockReading) -> None:
        """Time passes."""
        if now.boot_id == self.last_reading.boot_id:
            self.counted_ms += max(0, now.uptime_ms - self.last_reading.uptime_ms)
        else:
            self.groups = deque(replace(one, off_ms=self._off_of(one)) for one in self.groups)
            self.started_ms, self.shutdown_ms = self.counted_ms, self.last_reading.wall_ms
            self.last_off_ms = max(0, now.wall_ms - now.uptime_ms - self.shutdown_ms)
            self.counted_ms += now.uptime_ms
        if self.shutdown_ms is not None:
            self.last_off_ms = min(self.last_off_ms, max(0, now.wall_ms - now.uptime_ms - self.shutdown_ms))
        self.last_reading = now

    def on_sold(self, receipt: int) -> None:
        """Sales up to this receipt number were made by now."""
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
        """The fiscal API has every sale up to this receipt number; True where that is news."""
        before = len(self.groups)
        while self.groups and self.groups[0].receipt <= receipt:
            self.groups.popleft()
        return len(self.groups) != before

    def clock_was_wrong(self) -> bool:
        """Staff says so: no time off counts. True where some did."""
        did_count = self.off_ms > 0
        self.groups = deque(replace(one, off_ms=0) for one in self.groups)
        self.last_off_ms = 0
        return did_count

    @property
    def age_ms(self) -> int | None:
        """Of the oldest unsent sale; None where there is none."""
        return self.counted_ms - self.groups[0].counted_ms + self.off_ms if self.groups else None

    @property
    def off_ms(self) -> int:
        """The part of the age for which the machine was off, as its clock has it."""
        return self._off_of(self.groups[0]) if self.groups else 0

    def _off_of(self, group: SaleGroup) -> int:
        return group.off_ms + (self.last_off_ms if group.counted_ms <= self.started_ms else 0)

    # -- On the disk -----------------------------------------------------------------------------------------------

    def encode(self, heard_ms: int = 0) -> bytes:
        """For the disk. `heard_ms` is the latest time that somebody else has signed: see rule 3."""
        seen = self.last_reading
        groups: list[Value] = [[one.receipt, one.counted_ms, one.off_ms] for one in self.groups]
        clock: list[Value] = [seen.boot_id, seen.uptime_ms, max(seen.wall_ms, heard_ms)]
        counted: list[Value] = [self.counted_ms, self.started_ms, self.shutdown_ms, self.last_off_ms]
        return encode([_VERSION, self.receipt, clock, counted, groups])


def decode_unsent_sales(data: bytes) -> UnsentSales:
    """What :meth:`UnsentSales.encode` gave, or a `PeerError`."""
    match decode_array(data, bytes_max=UNSENT_BYTES_MAX):
        case [
            1,
            int(receipt),
            [str(start), int(on_ms), int(day_ms)],
            [int(counted), int(started), int() | None as left, int(off)],
            list(groups),
        ]:
            clock = ClockReading(start, on_ms, day_ms)
            return UnsentSales(clock, receipt, counted, started, left, off, deque(map(_group, groups)))
        case _:
            raise BadUnsentSales("the ages of unsent sales cannot be read")


def _group(value: Value) -> SaleGroup:
    match value:
        case [int(receipt), int(counted_ms), int(off_ms)]:
            return SaleGroup(receipt, counted_ms, off_ms)
        case _:
            raise BadUnsentSales("a group of unsent sales cannot be read")
