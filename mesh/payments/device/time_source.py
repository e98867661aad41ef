"""The best time that a device knows, and the rule by which devices agree on it (docs/spec/time.md). No I/O.

Every device keeps the highest-ranking time that it has read from its own machine or heard from a peer. A copy keeps the
rank of its original, so it can be passed on, and cannot come back as an improvement.

1. The better source wins. A person's correction is the best, so that no machine can undo it.
2. Then the higher revision wins. Whoever sets the time by hand raises the revision.
3. Then the later time wins, because a delay can only make a time earlier. Two battery clocks leave each other alone.

The office and a machine with network time also raise the revision, to overrule copies of their own earlier time.
"""

from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final

from mesh.payments.device.clock_check import LIFETIME_MS
from mesh.payments.device.neighbours import RELEASE_MS
from mesh.values import replace

STEP_MS_MIN: Final = 5000
"""Times that differ by less agree."""
OVERRULE_MS_MIN: Final = 120_000
"""More than a slow link delays a message, so that a delay is not mistaken for a wrong clock."""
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
    received_from: str = field(default="", compare=False)

    @property
    def rank(self) -> tuple[bool, TimeSource, int]:
        return self.source is TimeSource.CORRECTION, self.source, self.revision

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
    if own.source is TimeSource.NETWORK or known.agrees_with(own.boot_ms):  # A time server's step is no correction.
        return best
    if was_set:
        return enter_time(best, own.boot_ms)
    return own if own.source is best.source is TimeSource.BATTERY else best


def overrule_earlier_time(known: KnownTime, own: KnownTime) -> KnownTime:
    """Replace a time that the office or a time server may have given out before its own clock was corrected."""
    if own.source < TimeSource.OFFICE or own.source is not known.source:
        return known
    return known if abs(known.boot_ms - own.boot_ms) < OVERRULE_MS_MIN else replace(own, revision=_next_revision(known))


def _next_revision(known: KnownTime) -> int:
    return min(known.revision + 1, _REVISION_MAX)
