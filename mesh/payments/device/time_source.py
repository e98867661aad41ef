"""The best time that a device knows, and the rule by which devices agree on it (docs/spec/time.md). No I/O.

Every device keeps the highest-ranking time that it has read from its own machine or heard from a peer. A copy keeps the
rank of its original, so it can be passed on, and cannot come back as an improvement.

1. The office's time, network time and corrections of these rank above all others.
2. Within either group, the higher revision wins. Whoever sets the time by hand raises the revision.
3. Then the better source wins.
4. Then the later time wins, because a delay can only make a time earlier. Two battery clocks leave each other alone.

A machine with network time raises the revision to overrule any other time. The office does so to overrule copies of
its own earlier time.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Final

from mesh.payments.device.clock_check import LIFETIME_MS
from mesh.payments.device.neighbours import RELEASE_MS

STEP_MS_MIN: Final = 5000
"""Times that differ by less agree."""
OVERRULE_MS_MIN: Final = 120_000
"""More than a slow link delays a message, so that two machines with network time do not overrule each other."""
_REVISION_MAX: Final = 2**63 - 1


class TimeSource(IntEnum):
    """Where a time originally came from. The values are sent to peers."""

    NONE = 0
    BATTERY = 1
    MANUAL = 2
    """Entered by a person, on a device that knew none of the following."""
    OFFICE = 3
    """The battery clock of a machine that runs the office or the ledger."""
    CORRECTION = 4
    """Entered by a person, in place of the office's time or a better one."""
    NETWORK = 5


@dataclass(frozen=True, slots=True)
class KnownTime:
    source: TimeSource = TimeSource.NONE
    boot_ms: int = 0
    """The Unix time at which this machine's uptime was zero. It stays valid when the wall clock is set."""
    revision: int = 0

    @property
    def rank(self) -> tuple[bool, int, TimeSource]:
        return self.source >= TimeSource.OFFICE, self.revision, self.source

    def agrees_with(self, boot_ms: int) -> bool:
        return abs(self.boot_ms - boot_ms) < STEP_MS_MIN


def is_plausible(unix_ms: int) -> bool:
    return RELEASE_MS <= unix_ms <= RELEASE_MS + LIFETIME_MS


def merge_time(known: KnownTime, offered: KnownTime) -> KnownTime:
    """Return the better of two times."""
    if offered.source is TimeSource.NONE:
        return known
    is_later = offered.source > TimeSource.BATTERY and offered.boot_ms - known.boot_ms >= STEP_MS_MIN
    return offered if offered.rank > known.rank or (offered.rank == known.rank and is_later) else known


def enter_time(known: KnownTime, boot_ms: int) -> KnownTime:
    """Return the time that a person has entered, which outranks `known`."""
    source = TimeSource.CORRECTION if known.source >= TimeSource.OFFICE else TimeSource.MANUAL
    return KnownTime(source, boot_ms, _next_revision(known))


def merge_own_clock(known: KnownTime, own: KnownTime, *, was_set: bool) -> KnownTime:
    """Take in a reading of the machine's clock. `was_set` is True if something else has stepped it since the last."""
    best = merge_time(known, own)
    if own.source is TimeSource.NETWORK:
        is_contradicted = abs(best.boot_ms - own.boot_ms) >= OVERRULE_MS_MIN
        return replace(own, revision=_next_revision(best)) if is_contradicted else best
    if known.agrees_with(own.boot_ms):
        return best
    if was_set:
        return enter_time(best, own.boot_ms)
    return own if own.source is best.source is TimeSource.BATTERY else best


def overrule_earlier_office_time(known: KnownTime, own: KnownTime) -> KnownTime:
    """Replace a time that the office gave out before its clock was corrected, while its program did not run."""
    is_outdated = (
        own.source is known.source is TimeSource.OFFICE and abs(known.boot_ms - own.boot_ms) >= OVERRULE_MS_MIN
    )
    return replace(own, revision=_next_revision(known)) if is_outdated else known


def _next_revision(known: KnownTime) -> int:
    return min(known.revision + 1, _REVISION_MAX)
